//! One bucket's part of a pass: finds out what the source supports, merges the two listings, and runs a bounded
//! number of keys concurrently. Keys finish in any order, but the cursor passes them in key order.

use super::activity::Activity;
use super::copy::PARTS_IN_FLIGHT;
use super::cross_check::CheckedListing;
use super::failure::{Failure, Result};
use super::job::Job;
use super::key::{self, KeyOutcome};
use super::listing::{History, Listing, NULL, Side};
use super::page::{Dialect, Query, SourceBucket};
use super::policy;
use super::source::lacks_subresource;
use http::Method;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use tokio::sync::{OnceCell, Semaphore, mpsc};
use tokio_util::task::AbortOnDropHandle;
use ullage_gateway_core::cluster::session::importing;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::import::{Amount, Cursor, Progress};
use ullage_model::namespace::rows::ObjectOwnership;
use ullage_s3_client::Request;

/// The number of small transfers that run at once.
const SLOTS: u64 = 32;
/// Under a rate limit each slot gets at least this rate, so that the source does not close slow connections.
const SLOT_BYTES_PER_SECOND_MIN: u64 = 256 * 1024;
/// A key with a larger version takes one slot for each part in flight.
const SMALL_BYTES_MAX: u64 = 1 << 20;
/// A key takes a further slot for this many versions, which bounds the memory of their listings.
const VERSIONS_PER_SLOT: usize = 4096;
/// How many keys may be finished while an earlier one is still running.
const KEYS_AHEAD_MAX: usize = 4096;
/// A key that is not expected to exist. Stores check permissions before they look a key up.
const PROBE_KEY: &str = "ullage-import-permission-check";

pub(super) struct BucketImport {
    pub(super) job: Arc<Job>,
    pub(super) name: String,
    pub(super) source: SourceBucket,
    /// The creation date of the source's bucket, if it is later than that of its copy.
    pub(super) recreated: Option<WallTime>,
    /// Whether the source has versions from before that date. It is determined before the first deletion.
    pub(super) has_older_versions: OnceCell<bool>,
    /// How many more versions may be deleted without confirmation. It is determined before the first deletion.
    pub(super) deletions_left: OnceCell<AtomicU64>,
    /// Whether the source's objects can have tags, ACLs and locks.
    pub(super) has_tags: bool,
    pub(super) has_acls: bool,
    has_lock: bool,
    /// Other stores without ACLs look the same, and ignore MinIO's extension of listings.
    may_be_minio: bool,
}

struct StartedKey {
    key: String,
    amount: Amount,
    /// `None` if there is nothing to do.
    task: Option<AbortOnDropHandle<Result<KeyOutcome>>>,
}

impl BucketImport {
    /// Call this after the bucket's settings have been copied.
    pub(super) async fn probe(job: &Arc<Job>, name: &str, created: Option<WallTime>) -> Result<Self> {
        let local = job.store.settings_cache().bucket(name).await?;
        let source = SourceBucket::probe(job, name).await?;
        let has_lock = local.features.lock.is_some();
        if has_lock {
            supports(job, &source, "retention").await?;
            supports(job, &source, "legal-hold").await?;
        }
        let may_be_minio = match job.source.may_be_minio(name).await {
            // That has been reported with the bucket's settings.
            Err(failure) if failure.status() == Some(403) => false,
            result => result?,
        };
        let may_have_acls = !may_be_minio && local.access.ownership != ObjectOwnership::BucketOwnerEnforced;
        Ok(Self {
            job: Arc::clone(job),
            name: name.to_owned(),
            has_tags: supports(job, &source, "tagging").await?,
            has_acls: may_have_acls
                && !policy::replaces_acls(&job.source, name).await?
                && supports(job, &source, "acl").await?,
            has_lock,
            recreated: created.filter(|created| *created > local.created),
            deletions_left: OnceCell::new(),
            has_older_versions: OnceCell::new(),
            may_be_minio,
            source,
        })
    }

    pub(super) async fn local(&self) -> Result<Arc<Bucket>> {
        Ok(self.job.store.settings_cache().bucket(&self.name).await?)
    }

    pub(super) fn compares_metadata(&self) -> bool {
        self.job.compares_metadata() && (self.has_tags || self.has_acls || self.has_lock)
    }

    /// Processes the keys after `after`.
    pub(super) async fn run(self: Arc<Self>, after: Option<String>) -> Result<Activity> {
        let (sender, receiver) = mpsc::channel(KEYS_AHEAD_MAX);
        // If a listing fails, the keys that have started still finish.
        let listing = async { Ok(Box::pin(self.start_keys(after, sender)).await) };
        let (listed, ()) = futures::future::try_join(listing, self.finish_keys(receiver)).await?;
        listed
    }

    async fn start_keys(
        self: &Arc<Self>,
        after: Option<String>,
        started: mpsc::Sender<StartedKey>,
    ) -> Result<Activity> {
        let (job, local) = (&*self.job, self.local().await?);
        let query = Query {
            with_metadata: self.may_be_minio && self.compares_metadata(),
            ..self.source.query()
        };
        let mut activity = Activity::new(&self.source, after.clone());
        let mut theirs = CheckedListing::new(job, query, after.clone());
        let mut ours = Listing::new(job, Side::Local(&local.row), after);
        let limit = job.row.limit_bytes_per_second.unwrap_or(u64::MAX);
        let slots = (limit / SLOT_BYTES_PER_SECOND_MIN).clamp(PARTS_IN_FLIGHT as u64, SLOTS);
        let slots = u32::try_from(slots).unwrap_or(1);
        let free_slots = Arc::new(Semaphore::new(slots as usize));
        loop {
            let next = [theirs.peek().await?, ours.peek().await?];
            let Some(key) = next.into_iter().flatten().min().map(str::to_owned) else {
                return Ok(activity);
            };
            let (source, local) = (theirs.take(&key).await?, ours.take(&key).await?);
            let (amount, mut task) = (source.amount(), None);
            let differs = !key::is_in_sync(&source, &local);
            activity.add(&source);
            activity.had_changes |= differs;
            if self.compares_metadata() || differs {
                let needed = slots_for(&source, &local).min(slots);
                let permit = Arc::clone(&free_slots).acquire_many_owned(needed).await;
                let bucket = Arc::clone(self);
                let work = async move {
                    let _permit = permit;
                    key::reconcile(&bucket, &source, &local).await
                };
                task = Some(AbortOnDropHandle::new(tokio::spawn(importing::scope(
                    job.run, None, work,
                ))));
            }
            if started.send(StartedKey { key, amount, task }).await.is_err() {
                // The receiver has failed, and returns the cause.
                return Ok(activity);
            }
        }
    }

    async fn finish_keys(&self, mut started: mpsc::Receiver<StartedKey>) -> Result<()> {
        while let Some(StartedKey { key, amount, task }) = started.recv().await {
            let outcome = match task {
                Some(task) => task
                    .await
                    .map_err(|error| Failure::Interrupted(error.to_string()))??,
                None => KeyOutcome::default(),
            };
            let advance = |progress: &mut Progress| {
                progress.cursor = Some(Cursor {
                    bucket: self.name.clone(),
                    key: Some(key),
                });
                progress.checked += amount;
                progress.bytes_in_flight -= outcome.bytes_read;
            };
            self.job.tracker.advance(outcome.problems, advance).await?;
        }
        Ok(())
    }
}

fn slots_for(source: &History, local: &History) -> u32 {
    let is_large = source.versions.iter().any(|it| it.bytes > SMALL_BYTES_MAX);
    let for_listings = (source.versions.len() + local.versions.len()) / VERSIONS_PER_SLOT;
    let slots = if is_large { PARTS_IN_FLIGHT } else { 1 } + for_listings;
    slots.try_into().unwrap_or(u32::MAX)
}

/// Returns whether objects of the source have this subresource. Stores silently omit the tags and locks that the
/// caller may not read from their responses, so a missing permission is an error.
async fn supports(job: &Job, bucket: &SourceBucket, subresource: &str) -> Result<bool> {
    let request = |key| Request::new(Method::GET, &bucket.name, key).query(subresource, "");
    // SeaweedFS searches for the latest version of a missing key for 13 seconds.
    let version = (bucket.is_versioned && bucket.dialect == Dialect::SeaweedFs).then_some(NULL);
    let probe = request(PROBE_KEY).optional_query("versionId", version);
    let mut result = job.source.client.call(&probe).await;
    // SeaweedFS returns 500 for the tags of a missing key in an unversioned bucket.
    if result
        .as_ref()
        .is_err_and(|error| error.code() == Some("InternalError"))
    {
        match &bucket.sample_key {
            Some(key) => result = job.source.client.call(&request(key)).await,
            None if !bucket.is_versioned => return Ok(true),
            None => {}
        }
    }
    match result {
        Err(error) if lacks_subresource(&error) => Ok(false),
        Err(error) if error.code() == Some("AccessDenied") => Err(Failure::Problem(format!(
            "the source's access key may not read the `{subresource}` of objects; allow it s3:Get* and s3:List*"
        ))),
        Err(error) if error.is_transient() => Err(error.into()),
        _ => Ok(true),
    }
}
