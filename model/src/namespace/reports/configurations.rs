//! Stores configurations by id, as documents that only gateways interpret. Requests are not evaluated against
//! them, so they are not returned with their bucket, and changing one does not increment the bucket's
//! settings version.

use super::schedule::{self, Frequency, Schedule};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::BucketId;
use crate::limits::{CONFIGURATIONS_MAX, ROWS_PER_COMMAND};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::revalidate;
use crate::rejection::{FeatureReason, Rejection, ReportsProblem};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// The maximum size of one document.
pub const CONFIGURATION_BYTES_MAX: usize = 16 * 1024;
/// The maximum size of an id, as in S3.
pub const ID_BYTES_MAX: usize = 64;
/// The maximum number of configurations in one response.
const LISTED_MAX: usize = 128;

const _: () = assert!(
    CONFIGURATIONS_MAX * 2 <= ROWS_PER_COMMAND / 2,
    "deleting a bucket deletes two rows for each configuration, in addition to its other rows"
);

/// The kind of a configuration. The discriminants are used in row keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConfigurationKind {
    /// Reports that list the bucket's objects.
    Inventory = 1,
    /// Request metrics. This kind and the following ones are stored but have no effect.
    Metrics = 2,
    /// Storage class analysis.
    Analytics = 3,
    /// Archive tiers.
    IntelligentTiering = 4,
    /// Transfer acceleration. A bucket has at most one such configuration.
    Accelerate = 5,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigurationRow {
    pub id: String,
    /// The document as the gateway wrote it.
    pub document: String,
    /// Present only for an enabled inventory.
    pub schedule: Option<Schedule>,
}

versioned!(ConfigurationRow);

/// Sets or deletes a configuration.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetConfiguration {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub kind: ConfigurationKind,
    /// 1 to [`ID_BYTES_MAX`] bytes.
    pub id: String,
    /// At most [`CONFIGURATION_BYTES_MAX`] bytes. `None` deletes the configuration.
    pub document: Option<String>,
    /// How often reports are generated. Present only for an enabled inventory.
    pub frequency: Option<Frequency>,
    /// The gateway's time, at which the first report is due.
    pub now: WallTime,
}

pub(super) fn set(step: &mut Step<'_>, set: &SetConfiguration) -> Result<Reply, TransitionError> {
    let (id_bytes, bytes) = (set.id.len(), set.document.as_ref().map_or(0, String::len));
    if !(1..=ID_BYTES_MAX).contains(&id_bytes) || bytes > CONFIGURATION_BYTES_MAX {
        return Err(FeatureReason::ReportConfigurationSize { bytes, id_bytes }.into());
    }
    if set.frequency.is_some() && set.kind != ConfigurationKind::Inventory {
        return Err(FeatureReason::ScheduleWithoutInventory.into());
    }
    let bucket = revalidate::check_write(step, set.actor, set.bucket)?.bucket;
    let key = key(bucket, set.kind, &set.id);
    let before: Option<ConfigurationRow> = step.row(Column::Uploads, &key)?;
    let Some(document) = &set.document else {
        let before = before.ok_or(Rejection::Reports(ReportsProblem::NoSuchConfiguration))?;
        schedule::dequeue(step, bucket, &before);
        step.delete(Column::Uploads, key);
        return Ok(Reply::Done);
    };
    if let Some(before) = &before {
        // Tools that repeatedly set the same configuration must not trigger a report each time. After a
        // failure, setting it again does trigger one, because the user may have fixed the cause.
        let has_failed = before.schedule.as_ref().is_some_and(|it| it.failure.is_some());
        if before.document == *document && !has_failed {
            return Ok(Reply::Done);
        }
        schedule::dequeue(step, bucket, before);
    } else if is_full(step, bucket)? {
        return Err(Rejection::Reports(ReportsProblem::TooManyConfigurations).into());
    }
    let row = ConfigurationRow {
        id: set.id.clone(),
        document: document.clone(),
        schedule: set.frequency.map(|frequency| Schedule::new(frequency, set.now)),
    };
    schedule::enqueue(step, bucket, &row);
    step.put(Column::Uploads, key, &row);
    Ok(Reply::Done)
}

pub(super) fn list(
    rows: &dyn Read,
    bucket: BucketId,
    kind: ConfigurationKind,
    from: &str,
    limit: usize,
) -> Result<Vec<(String, String)>, StoreError> {
    let range = KeyRange::prefix(&key(bucket, kind, "")).from(Bound::Included(key(bucket, kind, from)));
    let found = rows.rows::<ConfigurationRow>(Column::Uploads, &range, limit.min(LISTED_MAX))?;
    Ok(found.into_iter().map(|(_, row)| (row.id, row.document)).collect())
}

/// Deletes the configurations of a bucket that is being deleted.
pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), TransitionError> {
    let range = KeyRange::prefix(&prefix(bucket));
    for (key, row) in step.rows::<ConfigurationRow>(Column::Uploads, &range, CONFIGURATIONS_MAX)? {
        schedule::dequeue(step, bucket, &row);
        step.delete(Column::Uploads, key);
    }
    Ok(())
}

fn is_full(rows: &dyn Read, bucket: BucketId) -> Result<bool, StoreError> {
    let limit = CONFIGURATIONS_MAX as u64;
    Ok(rows.count_rows(Column::Uploads, &KeyRange::prefix(&prefix(bucket)), limit)? >= limit)
}

/// The key in `Column::Uploads`: `Rc`, bucket, kind, id.
pub(crate) fn key(bucket: BucketId, kind: ConfigurationKind, id: &str) -> Bytes {
    [&prefix(bucket)[..], &[kind as u8], id.as_bytes()]
        .concat()
        .into()
}

fn prefix(bucket: BucketId) -> Vec<u8> {
    [&b"Rc"[..], &bucket.0.to_be_bytes()].concat()
}
