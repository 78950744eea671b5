//! Cluster-wide queries: identity, members, keys, classes and status counts.

use super::garbage::garbage_range;
use super::live_sessions;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::class::{BUILT_IN, built_in};
use crate::fat::cluster::STANDARD;
use crate::fat::keys;
use crate::fat::rows::{
    BackupRow, ClassRow, ClusterRow, CountersRow, IncarnationRow, InlineRow, InviteRow, MemberRow,
    QuarantineRow,
};
use crate::ids::{ClusterIncarnation, Digest, Epoch, KekId};
use crate::levels::BUILT_IN_LEVEL;
use crate::limits::BACKLOG_COUNTED_MAX;
use crate::signature::PublicKey;
use crate::step::ReadRows;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;

/// Returns the cluster's row, or `None` before the cluster is initialised.
pub fn cluster(rows: &dyn Read) -> Result<Option<ClusterRow>, StoreError> {
    rows.row(Column::System, keys::CLUSTER)
}

/// Returns the current cluster time, or 0 before the cluster is initialised.
pub fn cluster_time(rows: &dyn Read) -> Result<ClusterTime, StoreError> {
    // It is read first, because it is reset once the row has caught up.
    let uncommitted = rows.uncommitted_time();
    Ok(committed_time(rows)?.max(uncommitted))
}

/// Returns the cluster time of the last applied tick.
pub fn committed_time(rows: &dyn Read) -> Result<ClusterTime, StoreError> {
    Ok(rows.row(Column::System, keys::CLUSTER_TIME)?.unwrap_or_default())
}

/// Returns the id counters, or `None` before the cluster is initialised.
pub fn counters(rows: &dyn Read) -> Result<Option<CountersRow>, StoreError> {
    rows.row(Column::System, keys::COUNTERS)
}

/// Returns whether the cluster has never had a vendor, a bucket or a user, so that there is no reason to roll
/// back to an earlier release.
pub fn is_unused(rows: &dyn Read) -> Result<bool, StoreError> {
    let counters = counters(rows)?;
    Ok(counters.is_none_or(|next| (next.vendor, next.bucket, next.user) == (1, 1, 1)))
}

/// Returns the cluster's current incarnation.
pub fn incarnation(rows: &dyn Read) -> Result<ClusterIncarnation, StoreError> {
    let founded: Option<IncarnationRow> = rows.row(Column::System, keys::INCARNATION_START)?;
    Ok(ClusterIncarnation {
        founded: founded.map_or(0, |row| row.time.0),
        epoch: cluster(rows)?.map_or(Epoch::default(), |row| row.epoch),
    })
}

/// Returns the time of the last backup, if there has been one.
pub fn backup_time(rows: &dyn Read) -> Result<Option<WallTime>, StoreError> {
    let row: Option<BackupRow> = rows.row(Column::System, keys::BACKUP)?;
    Ok(row.map(|row| row.time))
}

/// Returns the epoch below which copies that the FAT does not reference may be deleted: see
/// [`crate::fat::epoch`].
pub fn quarantine_ends(rows: &dyn Read) -> Result<Epoch, StoreError> {
    let row: Option<QuarantineRow> = rows.row(Column::System, keys::QUARANTINE_ENDS)?;
    Ok(row.map_or(Epoch::default(), |row| row.ends))
}

/// Whether the metadata was restored or recovered, and the operator has not ended the quarantine since.
pub fn is_quarantining(rows: &dyn Read) -> Result<bool, StoreError> {
    Ok(quarantine_ends(rows)? < incarnation(rows)?.epoch)
}

/// Returns the inline settings and usage. Inlining is off before the cluster is initialised.
pub fn inline(rows: &dyn Read) -> Result<InlineRow, StoreError> {
    let off = InlineRow {
        cap_bytes: 0,
        budget_bytes: 0,
        used_bytes: 0,
    };
    Ok(rows.row(Column::System, keys::INLINE)?.unwrap_or(off))
}

/// Returns the check value of a KEK, if it is registered.
pub fn kek_value(rows: &dyn Read, kek: KekId) -> Result<Option<Bytes>, StoreError> {
    rows.get(Column::System, &keys::kek_check(kek))
}

/// Returns all registered KEKs. A gateway that presents any other KEK has the wrong key.
pub fn keks(rows: &dyn Read) -> Result<Vec<KekId>, StoreError> {
    let range = KeyRange::prefix(keys::KEK_CHECK);
    let found = rows.row_keys(Column::System, &range, Direction::Forward, usize::MAX)?;
    let ids = found.iter().filter_map(|key| keys::tail::<8>(key));
    Ok(ids.map(|id| KekId(u64::from_be_bytes(id))).collect())
}

/// Returns the registered metadata nodes, including those that left recently.
pub fn members(rows: &dyn Read) -> Result<Vec<MemberRow>, StoreError> {
    rows.all_rows(Column::System, keys::MEMBERS)
}

pub fn member(rows: &dyn Read, node: u64) -> Result<Option<MemberRow>, StoreError> {
    rows.row(Column::System, &keys::member(node))
}

/// Returns the keys that verify access tokens: those of all metadata nodes, including departed nodes whose
/// tokens may still be valid.
pub fn issuers(rows: &dyn Read) -> Result<Vec<PublicKey>, StoreError> {
    Ok(members(rows)?.into_iter().map(|row| row.issuer).collect())
}

/// Returns the invitation whose secret has this digest.
pub fn invite(rows: &dyn Read, secret: &Digest) -> Result<Option<InviteRow>, StoreError> {
    rows.row(Column::System, &keys::invite(secret))
}

/// Returns up to `limit` invitations that satisfy `keep`, with their keys.
pub fn invites(
    rows: &dyn Read,
    keep: impl Fn(&InviteRow) -> bool,
    limit: usize,
) -> Result<Vec<(Bytes, InviteRow)>, StoreError> {
    let all: Vec<(Bytes, InviteRow)> =
        rows.rows(Column::System, &KeyRange::prefix(keys::INVITES), usize::MAX)?;
    Ok(all.into_iter().filter(|(_, row)| keep(row)).take(limit).collect())
}

/// Returns the class with this name, whether defined or built in.
pub fn class(rows: &dyn Read, name: &str) -> Result<Option<ClassRow>, StoreError> {
    let defined = defined_class(rows, name)?;
    if defined.is_some()
        || !BUILT_IN.contains(&name)
        || cluster(rows)?.is_none_or(|row| row.format_level < BUILT_IN_LEVEL)
    {
        return Ok(defined);
    }
    Ok(defined_class(rows, STANDARD)?.map(|standard| built_in(name, &standard)))
}

/// Returns the class with this name, if it has its own definition.
pub fn defined_class(rows: &dyn Read, name: &str) -> Result<Option<ClassRow>, StoreError> {
    rows.row(Column::Classes, name.as_bytes())
}

/// Returns all defined classes, sorted by name. They include `STANDARD`, whose rule applies to every other
/// class.
pub fn classes(rows: &dyn Read) -> Result<Vec<ClassRow>, StoreError> {
    rows.all_rows(Column::Classes, b"")
}

/// Returns the addresses of the current metadata nodes.
pub fn member_addresses(rows: &dyn Read) -> Result<Vec<String>, StoreError> {
    let nodes = members(rows)?
        .into_iter()
        .filter(|row| row.left.is_none() && !row.address.is_empty());
    Ok(nodes.map(|row| row.address).collect())
}

/// Counts for the cluster status.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub live_sessions: u64,
    /// Open and closing leases.
    pub leases: u64,
    /// Unacknowledged deletion orders, counted up to the requested limit.
    pub deletion_orders: u64,
    /// Entries in the garbage queue, counted up to the requested limit.
    pub garbage_entries: u64,
}

/// Returns the counts for the cluster status. Backlogs are counted up to `limit`, which is capped at
/// `limits::BACKLOG_COUNTED_MAX`.
pub fn counts(rows: &dyn Read, limit: u64) -> Result<Counts, StoreError> {
    let limit = limit.min(BACKLOG_COUNTED_MAX);
    Ok(Counts {
        live_sessions: live_sessions(rows)?,
        leases: rows.count_rows(Column::Leases, &KeyRange::prefix(b"l"), u64::MAX)?,
        deletion_orders: rows.count_rows(Column::DeletionOrders, &KeyRange::all(), limit)?,
        garbage_entries: rows.count_rows(Column::GarbageQueue, &garbage_range(rows)?, limit)?,
    })
}
