//! Withholds deletions that may destroy the only copy, until the operator confirms them.
//!
//! A source is often emptied once its data has moved. An import that is still active then, or is active again
//! after a restore, would repeat that here. Each version that is kept becomes a problem of the pass.

use super::bucket::BucketImport;
use super::failure::{Failure, Result};
use super::listing::{Listing, Side};
use std::sync::atomic::{AtomicU64, Ordering};
use ullage_model::namespace::import::PassKind;

/// A smaller bucket often loses half of its versions in normal use, so only losing all of them counts.
const LARGE_BUCKET_VERSIONS: u64 = 100;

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
    let is_large = local >= LARGE_BUCKET_VERSIONS;
    let expected = if is_large { local.div_ceil(2) } else { 1 };
    Ok(AtomicU64::new(match source_has_fewer(bucket, expected).await? {
        true => 0,
        false if is_large => local / 2,
        false => local,
    }))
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
