//! Withholds deletions that may destroy the only copy, until the operator confirms them.
//!
//! A source is often emptied once its data has moved. An import that is still active then, or is active again
//! after a restore, would repeat that here. Each version that is kept becomes a problem of the pass.

use super::bucket::BucketImport;
use super::failure::{Failure, Result};
use super::listing::{Listing, Side};
use ullage_model::namespace::import::PassKind;

/// A smaller bucket often loses half of its versions in normal use, so only losing all of them counts.
const LARGE_BUCKET_VERSIONS: u64 = 100;

/// Returns a problem if the versions that the source no longer has must be kept.
pub(super) async fn check_allowed(bucket: &BucketImport) -> Result<()> {
    let job = &bucket.job;
    let cause = if matches!(job.kind, PassKind::FinalWithDeletions { .. }) {
        return Ok(());
    } else if job.store.is_restored_import(job.run.import) {
        "this store was restored during the import"
    } else if *bucket.is_emptied.get_or_try_init(|| is_emptied(bucket)).await? {
        "it has lost most of this bucket"
    } else {
        return Ok(());
    };
    Err(Failure::Problem(format!(
        "the source no longer has it, and {cause}: this may be the only copy. `import cancel` keeps it, and \
         `import finish --allow-deletions` deletes it"
    )))
}

/// Whether the source has fewer than half as many versions as this store. Lists no more than that half.
async fn is_emptied(bucket: &BucketImport) -> Result<bool> {
    let usage = bucket.job.store.usage(bucket.local().await?.bucket).await?;
    let local = usage.versions + usage.delete_markers;
    let expected = if local >= LARGE_BUCKET_VERSIONS {
        local.div_ceil(2)
    } else {
        1
    };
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
