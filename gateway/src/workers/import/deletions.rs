//! Withholds deletions that may destroy the only copy, until the operator confirms them.
//!
//! A source is often emptied once its data has moved. An import that is still active then, or is active again
//! after a restore, would repeat that here. Each version that is kept becomes a problem of the pass.
//! The source is compared with the largest size that the bucket has had here, so that many small losses add up.

use super::bucket::BucketImport;
use super::failure::{Failure, Result};
use super::listing::{Listing, Side};
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_model::namespace::import::{ImportCommand, PassKind};

/// A smaller bucket often loses half of its versions in normal use, so only losing all of them counts.
const LARGE_BUCKET_VERSIONS: u64 = 100;
/// The entry in `ImportedBucket::settings` whose first 8 bytes are the bucket's largest number of versions.
/// No setting has this name, so older gateways ignore it.
const PEAK_VERSIONS: &str = "peak versions";

/// Returns a problem if a version that the source no longer has must be kept.
pub(super) async fn check_deletion(bucket: &BucketImport) -> Result<()> {
    check_replacement(bucket)?;
    if is_confirmed(bucket) {
        return Ok(());
    }
    let left = bucket.deletions_left.get_or_try_init(|| budget(bucket)).await?;
    left.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1))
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
    Ok(AtomicU64::new(match source_has_fewer(bucket, expected).await? {
        true => 0,
        false if is_large => local.saturating_sub(expected),
        false => local,
    }))
}

/// Returns the largest number of versions that the bucket has had before a deletion, including its `current` one.
async fn record_peak(bucket: &BucketImport, current: u64) -> Result<u64> {
    let job = &bucket.job;
    let id = bucket.local().await?.bucket;
    let imported = job.store.imported_buckets(job.run.import).await?;
    let row = imported.iter().find(|row| row.bucket == id);
    let stored = row.and_then(|row| row.settings.get(PEAK_VERSIONS)?.first_chunk());
    let peak = stored.map_or(0, |bytes| u64::from_be_bytes(*bytes));
    if current > peak {
        let mut value = [0; 32];
        value[..8].copy_from_slice(&current.to_be_bytes());
        let command = ImportCommand::RecordSetting {
            run: job.run,
            bucket: id,
            name: PEAK_VERSIONS.to_owned(),
            digest: Some(value),
        };
        job.store.change_import(command).await?;
    }
    Ok(peak.max(current))
}

/// Lists no more than `expected` versions, rounded up to a page.
async fn source_has_fewer(bucket: &BucketImport, expected: u64) -> Result<bool> {
    let side = Side::Source {
        bucket: &bucket.name,
        is_versioned: bucket.is_versioned,
        with_metadata: false,
    };
    let mut listing = Listing::new(&bucket.job, side, None);
    let mut found = 0;
    while found < expected {
        let Some(key) = listing.peek().await?.map(str::to_owned) else {
            return Ok(true);
        };
        found += listing.take(&key).await?.amount().versions;
    }
    Ok(false)
}
