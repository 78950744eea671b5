//! Working one queue off: a window of its oldest entries, of which those of different keys are delivered side by side.
//!
//! An entry is begun only when all earlier ones of its key are acknowledged. So whoever takes the queue over repeats at most the
//! last one of each key, and the order holds.

use super::LOOK;
use super::metrics::OutboxMetrics;
use super::sender::{Failure, Sender};
use crate::api::context::ApiContext;
use crate::data::store::Store;
use crate::error::Error;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use tracing::{debug, error, info, warn};
use ullage_model::namespace::outbox::{
    ENTRIES_PER_PAGE, Entry, OutboxCommand, Outcome, TEXT_BYTES_MAX, Target,
};

/// Deliveries to one target at one time.
const IN_FLIGHT: usize = 16;
/// The pause after a first failure. It doubles with each further one.
const BACKOFF_FIRST: Duration = Duration::from_millis(250);
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// After so many failures in a row, some five minutes, the queue is left to other gateways, which may reach the target.
const FAILURES_PER_CLAIM: u32 = 16;
/// Between looks at a queue that was busy just now. The pause grows to [`LOOK`].
const LOOK_BUSY: Duration = Duration::from_millis(20);
/// A worker that had nothing to do for so long ends, and its connections with it.
const IDLE_MAX: Duration = Duration::from_secs(60);

/// Delivers until the queue is idle or no longer this gateway's.
pub(super) async fn run(shared: Arc<ApiContext>, store: Arc<Store>, metrics: OutboxMetrics, target: Target) {
    let mut worker = Worker {
        sender: Sender::new(&shared, &store, &target).map(Arc::new),
        error: target.queue.error.clone(),
        store,
        metrics,
        target,
        window: BTreeMap::new(),
        next: 0,
        running: JoinSet::new(),
        backoff: Backoff::none(),
    };
    let ended = if worker.target.queue.is_removed {
        worker.discard().await
    } else {
        worker.deliver().await
    };
    if let Err(error) = ended {
        debug!(%error, name = worker.target.row.name, "a target's queue is left until the next look");
    }
}

/// Failures in a row, and when to try again.
#[derive(Clone, Copy)]
struct Backoff {
    failures: u32,
    until: Instant,
}

impl Backoff {
    fn none() -> Self {
        Self {
            failures: 0,
            until: Instant::now(),
        }
    }

    /// Tries that fail together count once.
    fn fail(&mut self) {
        let now = Instant::now();
        if now >= self.until {
            self.until = now
                + BACKOFF_FIRST
                    .saturating_mul(2_u32.saturating_pow(self.failures))
                    .min(BACKOFF_MAX);
            self.failures = self.failures.saturating_add(1);
        }
    }
}

struct Slot {
    entry: Arc<Entry>,
    is_running: bool,
    backoff: Backoff,
    /// Why its last try failed.
    error: Option<String>,
}

struct Worker {
    store: Arc<Store>,
    metrics: OutboxMetrics,
    target: Target,
    sender: Result<Arc<Sender>, Failure>,
    /// By number; `ENTRIES_PER_PAGE` at most.
    window: BTreeMap<u64, Slot>,
    /// Entries below this number have been read.
    next: u64,
    running: JoinSet<(u64, Result<Outcome, Failure>)>,
    /// Of the target as a whole.
    backoff: Backoff,
    /// The error that the queue's row shows.
    error: Option<String>,
}

impl Worker {
    async fn deliver(&mut self) -> Result<(), Error> {
        let mut busy = Instant::now();
        while self.backoff.failures < FAILURES_PER_CLAIM || !self.running.is_empty() {
            self.fill().await?;
            if self.window.is_empty() && busy.elapsed() > IDLE_MAX {
                return Ok(());
            }
            self.begin();
            let mut ended = tokio::select! {
                Some(ended) = self.running.join_next() => Some(ended),
                () = sleep((busy.elapsed() / 4).clamp(LOOK_BUSY, LOOK)) => continue,
            };
            let mut outcomes = Vec::new();
            while let Some(joined) = ended {
                let Ok((number, result)) = joined else {
                    if joined.is_err_and(|it| it.is_panic()) {
                        error!(name = self.target.row.name, "a delivery panicked");
                    }
                    return Ok(());
                };
                outcomes.extend(self.note(number, result).map(|outcome| (number, outcome)));
                ended = self.running.try_join_next();
            }
            self.acknowledge(outcomes).await?;
            busy = Instant::now();
        }
        self.store
            .change_outbox(OutboxCommand::Release(self.target.id))
            .await?;
        sleep(LOOK * 3).await;
        Ok(())
    }

    /// Gives up all that waits for a target that was removed.
    async fn discard(&mut self) -> Result<(), Error> {
        warn!(
            name = self.target.row.name,
            entries = self.target.queue.waiting,
            "entries of a removed target are given up"
        );
        loop {
            self.fill().await?;
            if self.window.is_empty() {
                return Ok(());
            }
            let numbers = std::mem::take(&mut self.window).into_keys();
            let outcomes = numbers
                .map(|number| (number, Outcome::Failed("the target was removed".to_owned())))
                .collect();
            self.error = None;
            self.acknowledge(outcomes).await?;
            sleep(LOOK_BUSY).await;
        }
    }

    async fn fill(&mut self) -> Result<(), Error> {
        let room = ENTRIES_PER_PAGE.saturating_sub(self.window.len());
        if room > 0 {
            for (number, entry) in self.store.outbox_entries(self.target.id, self.next, room).await? {
                let slot = Slot {
                    entry: Arc::new(entry),
                    is_running: false,
                    backoff: Backoff::none(),
                    error: None,
                };
                self.window.insert(number, slot);
                self.next = number + 1;
            }
        }
        Ok(())
    }

    /// Begins what is due. A target that fails gets one entry at a time, and those first that have failed least: it may be the
    /// entry that it does not take.
    fn begin(&mut self) {
        let now = Instant::now();
        let most = match self.backoff.failures {
            0 => IN_FLIGHT,
            _ if now < self.backoff.until => return,
            _ => 1,
        };
        let mut keys = BTreeSet::new();
        let mut due = Vec::new();
        for (number, slot) in &self.window {
            if keys.insert((slot.entry.bucket, &slot.entry.key))
                && !slot.is_running
                && slot.backoff.until <= now
            {
                due.push((slot.backoff.failures.min(self.backoff.failures), *number));
            }
        }
        due.sort_unstable();
        for (_, number) in due.into_iter().take(most.saturating_sub(self.running.len())) {
            let Some(slot) = self.window.get_mut(&number) else {
                continue;
            };
            slot.is_running = true;
            let (sender, entry) = (self.sender.clone(), Arc::clone(&slot.entry));
            self.running.spawn(async move {
                match sender {
                    Ok(sender) => (number, sender.deliver(&entry).await),
                    Err(failure) => (number, Err(failure)),
                }
            });
        }
    }

    /// Takes in how a try ended, and answers the entry's outcome unless it is tried again.
    fn note(&mut self, number: u64, result: Result<Outcome, Failure>) -> Option<Outcome> {
        let slot = self.window.get_mut(&number)?;
        let outcome = match result {
            Ok(outcome) => outcome,
            Err(Failure::Permanent(reason)) => {
                let Entry { bucket_name, key, .. } = &*slot.entry;
                warn!(
                    name = self.target.row.name,
                    bucket = bucket_name,
                    ?key,
                    ?reason,
                    "a replica is given up"
                );
                Outcome::Failed(bounded(format!("{reason} ({bucket_name}/{key})")))
            }
            Err(Failure::Temporary(reason)) => {
                (slot.is_running, slot.error) = (false, Some(bounded(reason)));
                slot.backoff.fail();
                self.backoff.fail();
                self.metrics.tried(&self.target, None);
                return None;
            }
        };
        self.window.remove(&number);
        self.backoff = Backoff::none();
        self.metrics.tried(&self.target, Some(&outcome));
        Some(outcome)
    }

    /// Proposes nothing while the same failure goes on.
    async fn acknowledge(&mut self, outcomes: Vec<(u64, Outcome)>) -> Result<(), Error> {
        let error = self.window.values().find_map(|slot| slot.error.clone());
        match (&self.error, &error) {
            (before, now) if before == now && outcomes.is_empty() => return Ok(()),
            (None, Some(reason)) => warn!(
                name = self.target.row.name,
                ?reason,
                "a target fails; its entries wait"
            ),
            (Some(_), None) => info!(name = self.target.row.name, "a target works again"),
            _ => {}
        }
        self.error.clone_from(&error);
        let command = OutboxCommand::Acknowledge {
            target: self.target.id,
            outcomes,
            error,
        };
        // Giving up here would repeat what was delivered. Acknowledging twice does no harm.
        loop {
            match self.store.change_outbox(command.clone()).await {
                Err(Error::Unavailable(_) | Error::OutcomeUnknown(_) | Error::SlowDown(_)) => {
                    sleep(LOOK).await
                }
                done => return done,
            }
        }
    }
}

fn bounded(mut text: String) -> String {
    text.truncate(text.floor_char_boundary(TEXT_BYTES_MAX));
    text
}
