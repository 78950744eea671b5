//! What the tasks of one run share: the two stores, the rate limit, and the policy for retries.

use super::failure::{Failure, Result};
use super::source::Source;
use super::tracker::Tracker;
use crate::workers::context::WorkerContext;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::import::{Import, ImportRow, JobState, PassKind, Run};
use ullage_model::rejection::{ImportProblem, Rejection};
use ullage_s3_protocol::sse::RequestedEncryption;

const RETRY_DELAYS: [Duration; 3] = [
    Duration::from_millis(100),
    Duration::from_millis(500),
    Duration::from_secs(2),
];
const OUTAGE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// For this long a run waits for the source, and keeps the parts of its unfinished objects.
const OUTAGE_WAIT_MAX: Duration = Duration::from_secs(600);
/// Time in which nothing was read may be made up for, up to this much.
const BURST: Duration = Duration::from_millis(100);

pub(super) struct Job {
    pub(super) shared: Arc<WorkerContext>,
    pub(super) store: Arc<Store>,
    pub(super) source: Source,
    pub(super) row: ImportRow,
    pub(super) run: Run,
    pub(super) kind: PassKind,
    pub(super) state: JobState,
    pub(super) tracker: Tracker,
    /// The numbers of the last complete copy and final passes.
    pub(super) reported_passes: BTreeSet<u64>,
    /// When the rate limit allows the next read.
    next_read: Mutex<Instant>,
}

impl Job {
    pub(super) fn new(shared: Arc<WorkerContext>, store: Arc<Store>, import: &Import) -> Result<Self> {
        let Import { row, job, .. } = import;
        let pass = job
            .pass
            .clone()
            .ok_or(Error::Rejected(Rejection::Import(ImportProblem::NotClaimed)))?;
        let complete = job.last_copy.iter().chain(&job.last_check);
        Ok(Self {
            source: Source::new(row, &store, &shared.clock)?,
            kind: pass.kind,
            tracker: Tracker::new(Arc::clone(&store), job.run, pass, job.error.clone()),
            shared,
            store,
            row: row.clone(),
            run: job.run,
            state: job.state,
            reported_passes: complete
                .filter(|it| it.kind != PassKind::Verify)
                .map(|it| it.number)
                .collect(),
            next_read: Mutex::new(Instant::now()),
        })
    }

    pub(super) fn is_verification(&self) -> bool {
        self.kind == PassKind::Verify
    }

    /// Whether the pass also compares what can change without a new version: tags, locks and ACLs.
    pub(super) fn compares_metadata(&self) -> bool {
        self.kind != PassKind::Copy
    }

    /// Chooses the keys of a new object, which fails if it needs a KMS key that this store does not have.
    pub(super) async fn seal(&self, bucket: &Bucket, requested: &RequestedEncryption) -> Result<Sealing> {
        Ok(self.shared.host.sealing(bucket, requested).await?)
    }

    /// Waits for as long as `bytes` take at the rate limit.
    pub(super) async fn throttle(&self, bytes: u64) {
        let nanoseconds = bytes.saturating_mul(1_000_000_000);
        let Some(cost) = self
            .row
            .limit_bytes_per_second
            .and_then(|limit| nanoseconds.checked_div(limit))
        else {
            return;
        };
        let until = {
            let mut next = self.next_read.lock();
            *next = (*next).max(Instant::now() - BURST) + Duration::from_nanos(cost);
            *next
        };
        sleep_until(until).await;
    }

    /// Repeats a step that concerns part of `bucket`. A status alone does not tell a damaged object from an outage or
    /// revoked keys. The step is therefore blamed only if it keeps failing while the bucket can be listed.
    pub(super) async fn with_retries<T, F: Future<Output = Result<T>>>(
        &self,
        bucket: &str,
        step: impl Fn() -> F,
    ) -> Result<T> {
        let mut failures = 0;
        loop {
            let failure = match Box::pin(step()).await {
                Ok(value) => return Ok(value),
                Err(failure) => failure,
            };
            let delays = match &failure {
                Failure::Source(_) if self.wait_out_outage(bucket).await? => continue,
                Failure::Source(error) if !error.is_transient() => &[Duration::ZERO][..],
                Failure::Source(_) | Failure::Mismatch(_) => &RETRY_DELAYS,
                // The write may have been applied, so the next run must compare the listings again.
                Failure::Store(Error::OutcomeUnknown(_) | Error::Rejected(Rejection::Import(_))) => {
                    return Err(failure);
                }
                Failure::Store(_) => &RETRY_DELAYS,
                Failure::Changed
                | Failure::UnreadablePart
                | Failure::Problem(_)
                | Failure::Interrupted(_) => return Err(failure),
            };
            match (delays.get(failures), failure) {
                (Some(delay), _) => sleep(*delay).await,
                (None, Failure::Store(error)) => return Err(Failure::Interrupted(error.to_string())),
                (None, failure) => return Err(Failure::Problem(failure.to_string())),
            }
            failures += 1;
        }
    }

    /// Waits until the bucket can be listed, and returns whether that was not possible at first.
    async fn wait_out_outage(&self, bucket: &str) -> Result<bool> {
        let (started, mut was_down) = (Instant::now(), false);
        while let Err(error) = self.source.check_bucket(bucket).await {
            let should_wait = error.is_transient() && started.elapsed() < OUTAGE_WAIT_MAX;
            let text = Failure::Source(error).to_string();
            if !should_wait {
                return Err(Failure::Interrupted(text));
            }
            self.tracker.set_error(Some(text));
            was_down = true;
            sleep(OUTAGE_POLL_INTERVAL).await;
        }
        if was_down {
            self.tracker.set_error(None);
        }
        Ok(was_down)
    }
}
