//! Group commit: one thread syncs the log for all waiting appends, and then completes them in order. When
//! syncs are simulated, a task replaces the thread.
//!
//! Appends that arrive during a sync are queued, and the next sync covers all of them.

use super::metrics::Metrics;
use super::recovery::LogMirror;
use super::types::TypeConfig;
use futures::FutureExt as _;
use openraft::storage::IOFlushed;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::io;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::Notify;
use ullage_metad_store::{Error, HighWater, LogDatabase};
use ullage_transport::supervisor::Supervisor;

const NAME: &str = "raft-log-sync";

type Completion = IOFlushed<TypeConfig>;

#[derive(Default)]
struct Queue {
    waiting: Vec<Completion>,
    closed: bool,
}

#[derive(Default)]
struct Shared {
    queue: Mutex<Queue>,
    /// Wakes the thread.
    changed: Condvar,
    /// Wakes the task.
    notify: Notify,
}

impl Shared {
    fn queue(&self) -> MutexGuard<'_, Queue> {
        self.queue.lock()
    }

    /// Waits for appends and returns all that are queued, oldest first. Returns `None` once the queue is
    /// closed and empty.
    fn take(&self) -> Option<Vec<Completion>> {
        let idle = |queue: &mut Queue| queue.waiting.is_empty() && !queue.closed;
        let mut queue = self.queue();
        self.changed.wait_while(&mut queue, idle);
        let waiting = std::mem::take(&mut queue.waiting);
        (!waiting.is_empty()).then_some(waiting)
    }

    /// The asynchronous version of [`Shared::take`].
    async fn take_async(&self) -> Option<Vec<Completion>> {
        loop {
            {
                let mut queue = self.queue();
                if !queue.waiting.is_empty() {
                    return Some(std::mem::take(&mut queue.waiting));
                }
                if queue.closed {
                    return None;
                }
            }
            self.notify.notified().await;
        }
    }

    fn changed(&self) {
        self.changed.notify_one();
        self.notify.notify_one();
    }
}

/// The sync thread and its queue. Dropping it completes the queued appends and then stops the thread.
pub(super) struct Flusher {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<Option<()>>>,
}

impl Flusher {
    pub(super) fn start(
        log: Arc<LogDatabase>,
        high_water: Arc<HighWater>,
        mirrors: Option<Arc<dyn LogMirror>>,
        metrics: Metrics,
        supervisor: &Supervisor,
    ) -> Result<Self, Error> {
        let shared = Arc::new(Shared::default());
        let worker_shared = Arc::clone(&shared);
        if log.sync_delay().is_some() {
            let run = flush_simulated(worker_shared, log, high_water, mirrors, metrics);
            supervisor.spawn_detached(NAME, Box::pin(run));
            return Ok(Self { shared, thread: None });
        }
        let run = async move {
            while let Some(waiting) = worker_shared.take() {
                let started = Instant::now();
                metrics.sync_watch.start(mirrors.is_some());
                let appended = high_water.appended();
                let synced = mirrors
                    .as_ref()
                    .map_or_else(|| log.sync(), |mirrors| mirrors.sync(&log))
                    .and_then(|()| high_water.record_sync(appended));
                metrics.sync_watch.finish(started.elapsed());
                complete(&metrics, started.elapsed(), &synced, waiting);
            }
        };
        let run = supervisor.supervise(NAME, Box::pin(run));
        // The loop blocks instead of awaiting, so one poll runs it to its end.
        let thread = std::thread::Builder::new()
            .name(NAME.to_owned())
            .spawn(move || run.now_or_never());
        let thread = thread.map_err(|error| Error::Stopped {
            reason: error.to_string(),
        })?;
        Ok(Self {
            shared,
            thread: Some(thread),
        })
    }

    /// Queues the completion of an append whose entries have been written. Completions are called in the
    /// order in which they were queued, each after a sync that started after it was queued.
    pub(super) fn push(&self, completion: Completion) {
        self.shared.queue().waiting.push(completion);
        self.shared.changed();
    }
}

impl Drop for Flusher {
    fn drop(&mut self) {
        self.shared.queue().closed = true;
        self.shared.changed();
        if let Some(thread) = self.thread.take() {
            // The supervisor has already caught any panic.
            drop(thread.join());
        }
    }
}

/// Simulates syncs. Each takes the delay of the simulated medium, and makes durable the data that had been
/// written when it started.
async fn flush_simulated(
    shared: Arc<Shared>,
    log: Arc<LogDatabase>,
    high_water: Arc<HighWater>,
    mirrors: Option<Arc<dyn LogMirror>>,
    metrics: Metrics,
) {
    while let Some(waiting) = shared.take_async().await {
        let (written, delay) = (log.written(), log.sync_delay().unwrap_or_default());
        let appended = high_water.appended();
        tokio::time::sleep(delay).await;
        let synced = mirrors
            .as_ref()
            .map_or_else(|| log.sync_written(written), |mirrors| mirrors.sync(&log))
            .and_then(|()| high_water.record_sync(appended));
        complete(&metrics, delay, &synced, waiting);
    }
}

fn complete(metrics: &Metrics, took: Duration, synced: &Result<(), Error>, waiting: Vec<Completion>) {
    metrics.syncs.inc();
    metrics.sync_seconds.observe(took.as_secs_f64());
    metrics
        .sync_appends
        .observe(f64::from(u32::try_from(waiting.len()).unwrap_or(u32::MAX)));
    if let Err(error) = synced {
        tracing::error!(%error, "cannot sync the Raft log; stopping this node");
    }
    for completion in waiting {
        let result = match synced {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::other(error.to_string())),
        };
        completion.io_completed(result);
    }
}
