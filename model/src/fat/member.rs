//! The rows in which metadata nodes describe themselves: their address, the key that verifies their access
//! tokens, and the highest format level that they support. Raft manages the membership itself; these rows
//! hold what other components need to know.

use crate::cluster_time::ClusterTime;
use crate::codec::FORMAT_LEVEL;
use crate::fat::rows::{ClusterRow, MemberRow};
use crate::fat::{cluster, keys, placement_scan, plan, prices, query};
use crate::levels::{
    DELETION_DELAY_LEVEL, DISKS_LEVEL, FIRST_FORMAT_LEVEL, HOSTS_LEVEL, STORE_WIDE_OFF_SITE_LEVEL,
};
use crate::limits::{ACCESS_TOKEN_TTL_MS, MEMBERS_MAX};
use crate::rejection::{ClusterReason, ClusterState, Field};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

/// Stores a node's description of itself. A node that had left becomes a member again.
///
/// # Errors
/// Rejected if a value is invalid, there are too many nodes, the node's release is too old for the cluster,
/// or the cluster is not initialised.
pub fn set(step: &mut Step<'_>, member: MemberRow) -> Result<Reply, TransitionError> {
    cluster::check_text(Field::NodeAddress, &member.address)?;
    cluster::check_text(Field::NodeRelease, &member.release)?;
    let (node, format_level) = (member.node, member.format_level);
    let level = row(step)?.format_level;
    if format_level < level {
        return Err(ClusterReason::NodeTooOld {
            node,
            supported: format_level,
            level,
        }
        .into());
    }
    if query::member(step, node)?.is_none() && query::members(step)?.len() >= MEMBERS_MAX {
        return Err(ClusterReason::TooManyNodes.into());
    }
    step.put(
        Column::System,
        keys::member(node),
        &MemberRow { left: None, ..member },
    );
    Ok(Reply::Done)
}

/// Records that a node has left. Its row, including its key, is kept until its last access token has expired.
pub fn remove(step: &mut Step<'_>, node: u64) -> Result<Reply, TransitionError> {
    if let Some(row) = query::member(step, node)?.filter(|row| row.left.is_none()) {
        let left = Some(step.at.cluster_time);
        step.put(Column::System, keys::member(node), &MemberRow { left, ..row });
    }
    Ok(Reply::Done)
}

/// Raises the cluster's format level.
///
/// # Errors
/// Rejected if the level would decrease, if there are no current members, or if any of them does not support
/// it.
///
/// If all members claim to support the level but this release does not, it returns a store error. That stops
/// this replica, which could not apply commands in the same way as the others.
pub fn raise_format(step: &mut Step<'_>, to: u32) -> Result<Reply, TransitionError> {
    let cluster = row(step)?;
    if to < cluster.format_level {
        return Err(ClusterReason::LevelDecrease {
            level: cluster.format_level,
        }
        .into());
    }
    let members = query::members(step)?;
    let current_members = || members.iter().filter(|row| row.left.is_none());
    if current_members().next().is_none() || current_members().any(|row| row.format_level < to) {
        return Err(ClusterReason::LevelUnsupported { level: to }.into());
    }
    if to > FORMAT_LEVEL {
        let message = format!(
            "cannot raise the format level to {to}: this release supports levels up to {FORMAT_LEVEL}. \
         Upgrade this node"
        );
        return Err(StoreError::Inconsistent(message).into());
    }
    let raised = ClusterRow {
        format_level: to,
        ..cluster
    };
    step.put(Column::System, Bytes::from_static(keys::CLUSTER), &raised);
    prices::set_first_default(step, cluster.format_level, to)?;
    let reaches_delay = cluster.format_level < DELETION_DELAY_LEVEL && to >= DELETION_DELAY_LEVEL;
    // A store that has been used keeps its behaviour until the operator changes it.
    if reaches_delay && query::is_unused(step)? {
        super::retained::on_new_store(step)?;
        super::vendor_backup::enable(step)?;
    }
    super::retained::on_raised_level(step, cluster.format_level, to)?;
    if placement_scan::is_due(cluster.format_level, to) {
        placement_scan::begin(step)?;
        plan::backfill(step)?;
    }
    if cluster.format_level < DISKS_LEVEL && to >= DISKS_LEVEL {
        plan::rescan_revoked(step)?;
    }
    if cluster.format_level < STORE_WIDE_OFF_SITE_LEVEL && to >= STORE_WIDE_OFF_SITE_LEVEL {
        super::at_home::on_upgrade(step)?;
    }
    if cluster.format_level < HOSTS_LEVEL && to >= HOSTS_LEVEL {
        super::machines::adopt_hosts(step)?;
    }
    Ok(Reply::Done)
}

/// Returns the format level at which commands are applied to `rows`.
///
/// # Errors
/// Fails if this release does not support that level. This happens with a snapshot or a data directory
/// written by a newer release.
pub fn supported_level(rows: &dyn Read) -> Result<u32, StoreError> {
    match query::cluster(rows)? {
        Some(row) if row.format_level > FORMAT_LEVEL => Err(StoreError::Inconsistent(format!(
            "the cluster is at format level {}, but this release supports levels up to {FORMAT_LEVEL}. \
             Upgrade this node",
            row.format_level
        ))),
        Some(row) => Ok(row.format_level),
        None => Ok(FIRST_FORMAT_LEVEL),
    }
}

/// Deletes the rows of nodes that left so long before `now` that all their access tokens have expired.
pub(crate) fn prune_departed(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    // An access token may have been dated by a tick that was applied after the node's removal.
    let is_expired = |row: &MemberRow| {
        row.left
            .is_some_and(|left| now.since(left) > 2 * ACCESS_TOKEN_TTL_MS)
    };
    for row in query::members(step)?.into_iter().filter(is_expired) {
        step.delete(Column::System, keys::member(row.node));
    }
    Ok(())
}

fn row(rows: &dyn Read) -> Result<ClusterRow, TransitionError> {
    query::cluster(rows)?.ok_or_else(|| ClusterState::NotInitialised.into())
}
