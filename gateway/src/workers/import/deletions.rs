//! Withholds deletions that may destroy the only copy, until the operator confirms them.
//!
//! A source is often emptied once its data has moved. An import that is still active then, or is active again
//! after a restore, would repeat that here. Each version that is kept becomes a problem of the pass.
//! The source is compared with the largest size that the bucket has had here, so that many small losses add up.

use super::bucket::BucketImport;
use super::cross_check::CheckedListing;
use super::failure::{Failure, Result};
use super::listing::{History, Version};
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::import::{ImportCommand, ImportedBucket, PassKind};

/// A smaller bucket often loses half of its versions in normal use, so only losing all of them counts.
const LARGE_BUCKET_VERSIONS: u64 = 100;

/// Returns a problem if a version that the source no longer has must be kept.
pub(super) async fn check_deletion(bucket: &BucketImport, version: &Version) -> Result<()> {
    check_replacement(bucket)?;
    if is_confirmed(bucket) {
        return Ok(());
    }
    if let Some(date) = bucket.recreated.filter(|date| version.modified < *date)
        && !*bucket
            .has_older_versions
            .get_or_try_init(|| source_predates(bucket, date))
            .await?
    {
        return Err(withheld(
            "its bucket was created again, perhaps after a loss of data",
        ));
    }
    let left = bucket.deletions_left.get_or_try_init(|| budget(bucket)).await?;
    left.try_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
        .map(drop)
        .map_err(|_| withheld("it has lost most of this bucket"))
}

/// Returns a problem if a version that the source has overwritten must be kept.
pub(super) fn check_replacement(bucket: &BucketImport) -> Result<()> {
    if !is_confirmed(bucket) && bucket.job.store.is_restored_import(bucket.job.run.import) {
        return Err(withheld("this store was restored during the import"));
    }
    Ok(())
}

fn is_confirmed(bucket: &BucketImport) -> bool {
    matches!(bucket.job.kind, PassKind::FinalWithDeletions { .. })
}

fn withheld(cause: &str) -> Failure {
    Failure::Problem(format!(
        "the source has deleted or overwritten it, and {cause}: this may be the only copy. `import cancel` and \
         `import finish --accept-problems` keep it; `import finish --allow-deletions` follows the source"
    ))
}

/// Returns how many versions this pass may delete. The limit matters if the source is emptied during the pass.
async fn budget(bucket: &BucketImport) -> Result<AtomicU64> {
    let usage = bucket.job.store.usage(bucket.local().await?.bucket).await?;
    let local = usage.versions + usage.delete_markers;
    let peak = record_peak(bucket, local).await?;
    let is_large = peak >= LARGE_BUCKET_VERSIONS;
    let expected = if is_large { peak.div_ceil(2) } else { 1 };
    let mut found = 0;
    let mut is_enough = |history: &History| {
        found += history.amount().versions;
        found >= expected
    };
    Ok(AtomicU64::new(match any_key(bucket, &mut is_enough).await? {
        false => 0,
        true if is_large => local.saturating_sub(expected),
        true => local,
    }))
}

/// Returns the largest number of versions that the bucket has had before a deletion, including its `current` one.
async fn record_peak(bucket: &BucketImport, current: u64) -> Result<u64> {
    let job = &bucket.job;
    let id = bucket.local().await?.bucket;
    let imported = job.store.imported_buckets(job.run.import).await?;
    let row = imported.iter().find(|row| row.bucket == id);
    let peak = row.map_or(0, ImportedBucket::peak_versions);
    if current > peak {
        let command = ImportCommand::record_peak_versions(job.run, id, current);
        job.store.change_import(command).await?;
    }
    Ok(peak.max(current))
}

/// Amazon also changes the creation date along with a bucket's settings. An older version proves that it is the same bucket.
async fn source_predates(bucket: &BucketImport, created: WallTime) -> Result<bool> {
    // Elsewhere, older versions may come from an incomplete restore of a replica, which keeps their dates.
    if !bucket.source.is_amazon {
        return Ok(false);
    }
    // Some stores round the dates of versions down to seconds.
    let is_older = |version: &Version| version.modified.0 / 1000 < created.0 / 1000;
    any_key(bucket, &mut |history| history.versions.iter().any(is_older)).await
}

/// Lists the source until a key meets the condition.
async fn any_key(
    bucket: &BucketImport,
    condition: &mut (dyn FnMut(&History) -> bool + Send),
) -> Result<bool> {
    let mut listing = CheckedListing::new(&bucket.job, bucket.source.query(), None);
    while let Some(key) = listing.peek().await?.map(str::to_owned) {
        if condition(&listing.take(&key).await?) {
            return Ok(true);
        }
    }
    Ok(false)
}
