//! The buckets that belong to an import. An import deletes whatever its source does not have, so it never takes over
//! a bucket that holds data. Nor does it take over a user's bucket, which would give that user the source's data.

use super::rows::{JobState, Run};
use super::{ImportCommand, job, keys};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::{BucketId, ImportId};
use crate::namespace::bucket::{self, NewBucket};
use crate::namespace::request::Actor;
use crate::namespace::rows::{BucketAccess, BucketUsageRow, ROOT_USER};
use crate::namespace::{self, lifecycle};
use crate::rejection::{ImportProblem, Rejection};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImportedBucket {
    pub import: ImportId,
    pub bucket: BucketId,
    pub name: String,
    /// For each setting that was copied, the digest of the source's document. One entry encodes [`Self::peak_versions`].
    pub settings: BTreeMap<String, [u8; 32]>,
}

versioned!(ImportedBucket);

/// The entry of [`ImportedBucket::settings`] whose first 8 bytes are the peak. No setting has this name.
const PEAK_VERSIONS: &str = "peak versions";

impl ImportedBucket {
    /// Returns the largest number of versions that the bucket has had before the import deleted any.
    #[must_use]
    pub fn peak_versions(&self) -> u64 {
        let stored = self
            .settings
            .get(PEAK_VERSIONS)
            .and_then(|entry| entry.first_chunk());
        stored.map_or(0, |bytes| u64::from_be_bytes(*bytes))
    }
}

impl ImportCommand {
    /// Returns the command that sets [`ImportedBucket::peak_versions`].
    #[must_use]
    pub fn record_peak_versions(run: Run, bucket: BucketId, versions: u64) -> Self {
        let mut entry = [0; 32];
        entry[..8].copy_from_slice(&versions.to_be_bytes());
        Self::RecordSetting {
            run,
            bucket,
            name: PEAK_VERSIONS.to_owned(),
            digest: Some(entry),
        }
    }
}

pub(super) fn adopt(
    step: &mut Step<'_>,
    import: ImportId,
    name: &str,
    region: &str,
    now: WallTime,
) -> Result<(), TransitionError> {
    if bucket::by_name(step, name)?.is_none() {
        let access = BucketAccess::default();
        bucket::create(
            step,
            Actor::ROOT,
            &NewBucket {
                name,
                region,
                access,
                now,
            },
        )?;
    }
    let row = bucket::by_name(step, name)?.ok_or(Rejection::NoSuchBucket)?;
    let bucket = row.bucket;
    let usage: Option<BucketUsageRow> = step.row(Column::Buckets, &namespace::keys::bucket_usage(bucket))?;
    if row.creator != ROOT_USER
        || usage.unwrap_or_default() != BucketUsageRow::default()
        || lifecycle::of_bucket(step, bucket)?.is_some()
        || active(step, bucket)?.is_some()
    {
        return Err(ImportProblem::BucketInUse(row.name).into());
    }
    let imported = ImportedBucket {
        import,
        bucket,
        name: row.name,
        settings: BTreeMap::new(),
    };
    step.put(Column::Buckets, keys::bucket(bucket), &imported);
    Ok(())
}

pub(super) fn record_setting(
    step: &mut Step<'_>,
    import: ImportId,
    bucket: BucketId,
    name: &str,
    digest: Option<[u8; 32]>,
) -> Result<(), TransitionError> {
    let mut row = owned(step, import, bucket)?;
    match digest {
        Some(digest) => row.settings.insert(name.to_owned(), digest),
        None => row.settings.remove(name),
    };
    step.put(Column::Buckets, keys::bucket(bucket), job::bounded(&row)?);
    Ok(())
}

/// Returns the bucket's row if `import` may change the bucket.
pub(super) fn owned(
    rows: &dyn Read,
    import: ImportId,
    bucket: BucketId,
) -> Result<ImportedBucket, TransitionError> {
    let row = active(rows, bucket)?.filter(|row| row.import == import);
    Ok(row.ok_or(ImportProblem::NotClaimed)?)
}

/// Returns the bucket's row if it belongs to an import that has not ended.
pub(super) fn active(rows: &dyn Read, bucket: BucketId) -> Result<Option<ImportedBucket>, StoreError> {
    let Some(row) = rows.row::<ImportedBucket>(Column::Buckets, &keys::bucket(bucket))? else {
        return Ok(None);
    };
    let is_active = job::get(rows, row.import)?.is_some_and(|job| job.state == JobState::Active);
    Ok(is_active.then_some(row))
}

/// The root user's bucket limit bounds the number of these rows.
pub(super) fn of_import(rows: &dyn Read, import: ImportId) -> Result<Vec<ImportedBucket>, StoreError> {
    let all = rows.all_rows::<ImportedBucket>(Column::Buckets, keys::BUCKETS)?;
    Ok(all.into_iter().filter(|row| row.import == import).collect())
}

pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), StoreError> {
    step.delete_if_present(Column::Buckets, keys::bucket(bucket))
}
