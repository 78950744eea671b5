//! Delivers one target's queue. Entries of different keys are delivered concurrently.
//!
//! An entry starts only when all earlier ones of its key are acknowledged, so a gateway that takes over the
//! queue repeats at most the last entry of each key, and the order holds.
//!
//! Failing entries must not delay the others. Retries get at most half of the concurrent deliveries, and
//! while the target responds, new entries start without regard to earlier failures. During an outage the
//! worker sends one probe for each backoff pause. It probes with the newest entry, in case the apparent
//! outage is caused by the older entries themselves.

use super::QUEUE_POLL_INTERVAL;
use super::backlog::{Attempt, Backlog, RetryState};
use super::metrics::OutboxMetrics;
use super::sender::Sender;
use crate::workers::context::WorkerContext;
use crate::workers::failure::Failure;
use futures::FutureExt as _;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{debug, info, warn};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::outbox::{ENTRIES_PER_PAGE, OutboxCommand, Outcome, TEXT_BYTES_MAX, Target};

/// The maximum number of concurrent deliveries to one target.
const IN_FLIGHT: usize = 16;
const RETRIES_IN_FLIGHT: usize = IN_FLIGHT / 2;
/// When every attempt has failed for this long, the queue is released to other gateways, which may do better.
const FAILING_PER_CLAIM: Duration = Duration::from_secs(300);
/// An entry that keeps failing is logged once, when it fails again after this many failures.
const FAILURES_BEFORE_WARNING: u32 = 2;
/// The poll interval of a queue that was recently busy. It grows to [`QUEUE_POLL_INTERVAL`] while the queue
/// is idle.
const BUSY_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A worker that has been idle for this long exits and closes its connections.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Delivers entries until the queue is idle or this gateway no longer holds its claim.
pub(super) async fn run(
    shared: Arc<WorkerContext>,
    store: Arc<Store>,
    metrics: OutboxMetrics,
    target: Target,
) {
    let mut worker = Worker {
        delivery: Arc::new(DeliveryContext {
            sender: Sender::new(&shared.region, &shared.clock, &store, &target),
            store: Arc::clone(&store),
            target: target.clone(),
        }),
        reported_error: target.queue.error.clone(),
        store,
        metrics,
        target,
        backlog: Backlog::default(),
        running: JoinSet::new(),
        running_retries: 0,
        backoff: RetryState::none(),
        outage_since: None,
        failing_since: None,
        error: None,
    };
    let ended = if worker.target.queue.is_removed {
        worker.discard().await
    } else {
        worker.deliver().await
    };
    if let Err(error) = ended {
        debug!(%error, name = worker.target.row.name, "outbox worker stopped; the queue will be retried at the next poll");
    }
}

/// What the delivery tasks share.
struct DeliveryContext {
    store: Arc<Store>,
    target: Target,
    sender: Result<Sender, Failure>,
}

impl DeliveryContext {
    /// Loads an entry and tries once to deliver it. A permanent failure becomes [`Outcome::Failed`].
    async fn deliver(&self, attempt: &Attempt) -> Result<Outcome, Failure> {
        let sender = self.sender.as_ref().map_err(Failure::clone)?;
        let mut found = self
            .store
            .outbox_entries(self.target.id, attempt.number, 1)
            .await?;
        let Some((_, entry)) = found.pop().filter(|(number, _)| *number == attempt.number) else {
            // Another gateway has acknowledged it, and acknowledging it again has no effect.
            return Ok(Outcome::Delivered);
        };
        let result = AssertUnwindSafe(sender.deliver(&entry)).catch_unwind().await;
        let result = result.unwrap_or_else(|_| Err(Failure::Entry("the delivery panicked".to_owned())));
        let (name, bucket, key) = (&self.target.row.name, &entry.bucket_name, &entry.key);
        match &result {
            Err(Failure::Permanent(reason)) => {
                warn!(
                    name,
                    bucket,
                    ?key,
                    ?reason,
                    "replication of an object failed permanently"
                );
                return Ok(Outcome::Failed(truncate_text(format!(
                    "{reason} ({bucket}/{key})"
                ))));
            }
            Err(Failure::Entry(reason)) if attempt.backoff.failures == FAILURES_BEFORE_WARNING => {
                warn!(
                    name,
                    bucket,
                    ?key,
                    ?reason,
                    "delivery for one key keeps failing; still retrying"
                );
            }
            _ => {}
        }
        result
    }
}

struct Worker {
    store: Arc<Store>,
    metrics: OutboxMetrics,
    target: Target,
    delivery: Arc<DeliveryContext>,
    backlog: Backlog,
    running: JoinSet<(Attempt, Result<Outcome, Failure>)>,
    running_retries: usize,
    /// The backoff of the whole target. Any failure extends it, and any finished entry resets it.
    backoff: RetryState,
    /// The start of the current run of attempts that all ended in a failure of the whole target.
    outage_since: Option<Instant>,
    /// The start of the current run of attempts that all failed, for any reason.
    failing_since: Option<Instant>,
    /// The latest failure, while any entry is being retried.
    error: Option<String>,
    /// The error that is stored in the queue's row.
    reported_error: Option<String>,
}

impl Worker {
    async fn deliver(&mut self) -> Result<(), Error> {
        let mut busy = Instant::now();
        let is_recent = |since: Option<Instant>| since.is_none_or(|it| it.elapsed() < FAILING_PER_CLAIM);
        while is_recent(self.failing_since) || !self.running.is_empty() {
            if self.scan().await? {
                busy = Instant::now();
            }
            if self.backlog.is_empty() && busy.elapsed() > IDLE_MAX {
                return Ok(());
            }
            // Probes of a target that hangs overlap, so they must stop before the queue can be released.
            if is_recent(self.outage_since) {
                self.start_due();
            }
            let mut ended = tokio::select! {
                Some(ended) = self.running.join_next() => Some(ended),
                () = sleep((busy.elapsed() / 4).clamp(BUSY_POLL_INTERVAL, QUEUE_POLL_INTERVAL)) => continue,
            };
            let mut outcomes = Vec::new();
            while let Some(joined) = ended {
                // The runtime is shutting down, or the task panicked while loading its entry.
                let Ok((attempt, result)) = joined else {
                    return Ok(());
                };
                outcomes.extend(self.record(attempt, result));
                ended = self.running.try_join_next();
            }
            self.acknowledge(outcomes).await?;
            busy = Instant::now();
        }
        self.store
            .change_outbox(OutboxCommand::Release(self.target.id))
            .await?;
        sleep(QUEUE_POLL_INTERVAL * 3).await;
        Ok(())
    }

    /// Discards all queued entries of a target that was removed.
    async fn discard(&mut self) -> Result<(), Error> {
        warn!(
            name = self.target.row.name,
            entries = self.target.queue.waiting,
            "discarding the queued entries of a removed target"
        );
        self.reported_error = None;
        let mut next = 0;
        loop {
            let page = self
                .store
                .outbox_entries(self.target.id, next, ENTRIES_PER_PAGE)
                .await?;
            let Some((last, _)) = page.last() else {
                return Ok(());
            };
            next = last + 1;
            let failed = Outcome::Failed("the target was removed".to_owned());
            let outcomes = page.iter().map(|(number, _)| (*number, failed.clone())).collect();
            self.acknowledge(outcomes).await?;
            sleep(BUSY_POLL_INTERVAL).await;
        }
    }

    /// Indexes one more page of the queue if that could help, and returns whether it found entries.
    async fn scan(&mut self) -> Result<bool, Error> {
        let (from, space) = self.backlog.scan_position();
        let has_enough = self.outage_since.is_none() && self.backlog.untried() >= ENTRIES_PER_PAGE;
        if space == 0 || has_enough {
            return Ok(false);
        }
        let limit = space.min(ENTRIES_PER_PAGE);
        let page = self.store.outbox_entries(self.target.id, from, limit).await?;
        for (number, entry) in &page {
            self.backlog.add(*number, entry.bucket, &entry.key);
        }
        Ok(!page.is_empty())
    }

    fn start_due(&mut self) {
        let is_outage = self.outage_since.is_some();
        if self.backoff.failures == 0 {
            while let Some(attempt) = self.take_retry() {
                self.start(attempt);
            }
        } else if self.backoff.until <= Instant::now() && self.running.len() < IN_FLIGHT {
            let newest = is_outage.then(|| self.backlog.take_newest()).flatten();
            if let Some(probe) = newest.or_else(|| self.take_retry()) {
                // The next pause starts now, because a probe with a large object may run for hours.
                self.backoff.fail();
                self.start(probe);
            }
        }
        while !is_outage
            && self.running.len() < IN_FLIGHT
            && let Some(attempt) = self.backlog.take_oldest()
        {
            self.start(attempt);
        }
    }

    fn take_retry(&mut self) -> Option<Attempt> {
        let has_slot = self.running.len() < IN_FLIGHT && self.running_retries < RETRIES_IN_FLIGHT;
        has_slot.then(|| self.backlog.take_retry()).flatten()
    }

    fn start(&mut self, attempt: Attempt) {
        self.running_retries += usize::from(attempt.backoff.failures > 0);
        let delivery = Arc::clone(&self.delivery);
        self.running.spawn(async move {
            let result = delivery.deliver(&attempt).await;
            (attempt, result)
        });
    }

    /// Records how an attempt ended, and returns the outcome to acknowledge unless the entry will be retried.
    fn record(&mut self, attempt: Attempt, result: Result<Outcome, Failure>) -> Option<(u64, Outcome)> {
        self.running_retries -= usize::from(attempt.backoff.failures > 0);
        self.metrics.record_attempt(&self.target, result.as_ref().ok());
        self.failing_since = result
            .is_err()
            .then(|| self.failing_since.unwrap_or_else(Instant::now));
        self.outage_since = match result {
            Err(Failure::Temporary(_)) => self.outage_since.or_else(|| Some(Instant::now())),
            _ => None,
        };
        match result {
            Ok(outcome) => {
                self.backlog.finish(&attempt);
                self.backoff = RetryState::none();
                if self.running_retries == 0 && !self.backlog.has_retries() {
                    self.error = None;
                }
                Some((attempt.number, outcome))
            }
            Err(failure) => {
                self.backlog.retry_later(attempt);
                self.backoff.fail();
                self.error = Some(truncate_text(failure.to_string()));
                None
            }
        }
    }

    /// Reports the outcomes and the current error. Submits no command if there are no outcomes and the error
    /// is unchanged.
    async fn acknowledge(&mut self, outcomes: Vec<(u64, Outcome)>) -> Result<(), Error> {
        match (&self.reported_error, &self.error) {
            (before, now) if before == now && outcomes.is_empty() => return Ok(()),
            (None, Some(reason)) => warn!(
                name = self.target.row.name,
                ?reason,
                "delivery to a target is failing; its entries remain queued"
            ),
            (Some(_), None) => info!(name = self.target.row.name, "delivery to a target has recovered"),
            _ => {}
        }
        self.reported_error.clone_from(&self.error);
        let command = OutboxCommand::Acknowledge {
            target: self.target.id,
            outcomes,
            error: self.error.clone(),
        };
        // Keep retrying, because returning an error would cause the entries to be delivered again.
        // Acknowledging twice is harmless.
        loop {
            match self.store.change_outbox(command.clone()).await {
                Err(Error::Unavailable(_) | Error::OutcomeUnknown(_) | Error::SlowDown(_)) => {
                    sleep(QUEUE_POLL_INTERVAL).await
                }
                result => return result,
            }
        }
    }
}

fn truncate_text(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}
