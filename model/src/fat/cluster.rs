//! Cluster-wide rows: identity, cluster time, KEK check values, inline settings and id counters.

use crate::cluster_time::ClusterTime;
use crate::fat::legacy::ClassRow1;
use crate::fat::rows::{ClassRow, ClusterRow, CountersRow, InlineRow};
use crate::fat::{class, keys, query};
use crate::ids::{COUNTER_BITS, ClusterId, Epoch, KekId};
use crate::levels::FIRST_FORMAT_LEVEL;
use crate::limits::{CLASSES_MAX, INLINE_BYTES_MAX, KEK_VALUE_BYTES_MAX, NAME_BYTES_MAX};
use crate::rejection::{ClusterReason, ClusterState, Field, FieldReason, Rejection};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

/// The class that exists in every cluster.
pub const STANDARD: &str = "STANDARD";

/// Applies the first command of a cluster, which stores its id, its counters and its initial classes.
///
/// # Errors
/// Rejected if the cluster is already initialised, or if a class or the inline settings are out of range.
pub fn initialise(
    step: &mut Step<'_>,
    cluster: ClusterId,
    classes: &[ClassRow1],
    inline: &InlineRow,
) -> Result<Reply, TransitionError> {
    if query::cluster(step)?.is_some() {
        return Err(ClusterState::Initialised.into());
    }
    if !classes.iter().any(|class| class.name == STANDARD) || classes.len() > CLASSES_MAX {
        return Err(ClusterReason::InitialClasses {
            standard: STANDARD.to_owned(),
        }
        .into());
    }
    let row = ClusterRow {
        cluster,
        epoch: Epoch::default(),
        format_level: FIRST_FORMAT_LEVEL,
    };
    step.put(Column::System, Bytes::from_static(keys::CLUSTER), &row);
    let counters = CountersRow {
        // Ids start at 1, because a default id must not refer to anything, and user 0 is the root user.
        vendor: 1,
        bucket: 1,
        user: 1,
        session: 1,
        lease: 1,
        manifest: 1,
        upload: 1,
    };
    step.put(Column::System, Bytes::from_static(keys::COUNTERS), &counters);
    put_time(step, ClusterTime::default());
    put_inline(step, inline, 0)?;
    for class in classes {
        class::set(step, &ClassRow::from(class.clone()))?;
    }
    Ok(Reply::Done)
}

/// Advances cluster time to `to` unless it is already later, and returns the new time.
pub(crate) fn advance_time(step: &mut Step<'_>, to: ClusterTime) -> Result<ClusterTime, TransitionError> {
    epoch(step)?;
    let before = query::cluster_time(step)?;
    if to > before {
        put_time(step, to);
    }
    Ok(before.max(to))
}

/// Registers the check value of a KEK on first use, and returns the stored value.
///
/// # Errors
/// Rejected if the value is empty or too long, or before the cluster is initialised.
pub fn check_kek(step: &mut Step<'_>, kek: KekId, value: &Bytes) -> Result<Reply, TransitionError> {
    epoch(step)?;
    let key = keys::kek_check(kek);
    if let Some(stored) = query::kek_value(step, kek)? {
        return Ok(Reply::KekValue(stored));
    }
    if value.is_empty() || value.len() > KEK_VALUE_BYTES_MAX {
        return Err(ClusterReason::KekCheckLength.into());
    }
    step.put_bytes(Column::System, key, value.clone());
    Ok(Reply::KekValue(value.clone()))
}

/// Changes the size cap and the total budget for inline blobs. Existing inline blobs are not affected.
///
/// # Errors
/// Rejected if the cap is above its limit, or before the cluster is initialised.
pub fn set_inline(step: &mut Step<'_>, settings: &InlineRow) -> Result<Reply, TransitionError> {
    epoch(step)?;
    let used_bytes = query::inline(step)?.used_bytes;
    put_inline(step, settings, used_bytes)?;
    Ok(Reply::Done)
}

/// Allocates an id from the next value of `counter`, prefixed with the epoch. The counters are one small row,
/// which the store keeps in memory and writes once per batch.
///
/// # Errors
/// Rejected before the cluster is initialised.
pub fn mint(step: &mut Step<'_>, counter: fn(&mut CountersRow) -> &mut u64) -> Result<u64, TransitionError> {
    let epoch = epoch(step)?;
    let mut counters = query::counters(step)?
        .ok_or_else(|| StoreError::Inconsistent("the cluster's counters row is missing".to_owned()))?;
    let next = counter(&mut counters);
    let id = epoch.id(*next);
    *next += 1;
    step.put(Column::System, Bytes::from_static(keys::COUNTERS), &counters);
    Ok(id)
}

/// Returns the version for changed settings. It is greater than `previous` (0 for new settings), and is
/// prefixed with the epoch so that no version is reused after a restore.
///
/// # Errors
/// Rejected before the cluster is initialised.
pub fn next_settings_version(step: &Step<'_>, previous: u64) -> Result<u64, TransitionError> {
    let counter = previous & ((1 << COUNTER_BITS) - 1);
    Ok(epoch(step)?.id(counter + 1))
}

/// Returns the current epoch.
///
/// # Errors
/// Rejected before the cluster is initialised.
pub fn epoch(rows: &dyn Read) -> Result<Epoch, TransitionError> {
    match query::cluster(rows)? {
        Some(cluster) => Ok(cluster.epoch),
        None => Err(ClusterState::NotInitialised.into()),
    }
}

/// Rejects a name or other short text that is too long or contains control characters.
pub fn check_text(field: Field, text: &str) -> Result<(), Rejection> {
    if text.len() > NAME_BYTES_MAX || text.chars().any(char::is_control) {
        return Err(FieldReason::Malformed { field }.into());
    }
    Ok(())
}

/// Like [`check_text`], but also rejects empty text.
pub fn check_name(field: Field, text: &str) -> Result<(), Rejection> {
    if text.is_empty() {
        return Err(FieldReason::Empty { field }.into());
    }
    check_text(field, text)
}

fn put_inline(step: &mut Step<'_>, settings: &InlineRow, used_bytes: u64) -> Result<(), Rejection> {
    let bytes = settings.cap_bytes;
    if bytes > INLINE_BYTES_MAX {
        return Err(ClusterReason::InlineCap { bytes }.into());
    }
    let row = InlineRow {
        used_bytes,
        ..settings.clone()
    };
    step.put(Column::System, Bytes::from_static(keys::INLINE), &row);
    Ok(())
}

fn put_time(step: &mut Step<'_>, time: ClusterTime) {
    step.put(Column::System, Bytes::from_static(keys::CLUSTER_TIME), &time);
}
