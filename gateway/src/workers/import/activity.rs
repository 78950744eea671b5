//! Detects writers that the operator forgot to stop. Their later writes would be left behind, because a finished import
//! cannot be resumed. The final pass lists each recently changed bucket a second time, and compares the two listings.

use super::cross_check::CheckedListing;
use super::failure::{Failure, Result};
use super::job::Job;
use super::listing::History;
use super::page::SourceBucket;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::time::Duration;
use ullage_model::cluster_time::WallTime;

/// A bucket with a younger version is listed again, even if an earlier pass has already copied that version.
const RECENT_MS: u64 = 10_000;
/// The second listing starts at least this long after the newest version was written.
const QUIET_MS: u64 = 3000;

/// A summary of the source's listing of one bucket.
pub(super) struct Activity {
    pub(super) bucket: SourceBucket,
    /// The key after which the listing started.
    after: Option<String>,
    digest: DefaultHasher,
    newest: Option<WallTime>,
    /// Whether the listing differed from this store's.
    pub(super) had_changes: bool,
}

impl Activity {
    pub(super) fn new(bucket: &SourceBucket, after: Option<String>) -> Self {
        Self {
            bucket: bucket.clone(),
            after,
            digest: DefaultHasher::new(),
            newest: None,
            had_changes: false,
        }
    }

    pub(super) fn add(&mut self, history: &History) {
        for version in &history.versions {
            (&history.key, &version.id, version.modified.0, version.bytes).hash(&mut self.digest);
            self.newest = self.newest.max(Some(version.modified));
        }
    }

    /// Returns a problem if the bucket has changed since it was listed.
    pub(super) async fn check_stopped(&self, job: &Job) -> Result<()> {
        let now = job.shared.clock.wall();
        let age_ms = self
            .newest
            .map_or(u64::MAX, |newest| now.0.saturating_sub(newest.0));
        if !self.had_changes && age_ms > RECENT_MS {
            return Ok(());
        }
        tokio::time::sleep(Duration::from_millis(QUIET_MS.saturating_sub(age_ms))).await;
        let mut listing = CheckedListing::new(job, self.bucket.query(), self.after.clone());
        let mut again = Self::new(&self.bucket, None);
        while let Some(key) = listing.peek().await?.map(str::to_owned) {
            again.add(&listing.take(&key).await?);
        }
        if again.digest.finish() == self.digest.finish() {
            return Ok(());
        }
        Err(Failure::Problem(
            "it was written to during the final pass; stop all writes to the source, and finish again"
                .to_owned(),
        ))
    }
}
