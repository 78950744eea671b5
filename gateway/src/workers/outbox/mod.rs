//! Delivers notifications and replicas in the background, from the queues of
//! `ullage_model::namespace::outbox`.
//!
//! Every gateway polls all queues once per second, and claims those that have entries and are not claimed by
//! a live session. Each claimed queue gets its own task (`worker`), so a target that hangs does not block the
//! others.

mod backlog;
mod metrics;
pub mod sender;
mod worker;

use super::context::WorkerContext;
use futures::future::BoxFuture;
use metrics::OutboxMetrics;
use prometheus::Registry;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::task::AbortOnDropHandle;
use tracing::debug;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::ids::TargetId;
use ullage_model::namespace::outbox::{OutboxCommand, Target};
use ullage_transport::ticks;

/// How often the queues are polled, which is the longest that a new entry goes unnoticed.
const QUEUE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The further delay while the store has no target. The gateway that adds the first one does not wait for it.
const UNUSED_DELAY: Duration = Duration::from_secs(9);
/// The delay between the steps of a resync.
const RESYNC_STEP_DELAY: Duration = Duration::from_millis(50);

/// Returns the future that processes the queues. It never completes.
pub(crate) fn run_workers(
    shared: &Arc<WorkerContext>,
    registry: &Registry,
) -> prometheus::Result<BoxFuture<'static, ()>> {
    let mut queues = Queues {
        shared: Arc::clone(shared),
        metrics: OutboxMetrics::register(registry)?,
        workers: BTreeMap::new(),
    };
    Ok(Box::pin(async move {
        loop {
            let pause = match queues.shared.host.serving().cloned() {
                Some(store) => queues.poll(&store).await,
                None => {
                    queues.workers.clear();
                    Ok(QUEUE_POLL_INTERVAL)
                }
            };
            // Debug level is enough, because the session keeper already logs an unavailable metadata service.
            let pause = pause.inspect_err(|error| debug!(%error, "cannot poll the outbox queues"));
            ticks::pause(pause.unwrap_or(QUEUE_POLL_INTERVAL)).await;
        }
    }))
}

struct Queues {
    shared: Arc<WorkerContext>,
    metrics: OutboxMetrics,
    /// The running workers, each with the state of its target when it started.
    workers: BTreeMap<TargetId, (Target, AbortOnDropHandle<()>)>,
}

impl Queues {
    /// Stops and starts workers, and runs the resync steps that are due. Returns the delay until the next
    /// poll.
    async fn poll(&mut self, store: &Arc<Store>) -> Result<Duration, Error> {
        let overview = store.outbox().await?;
        self.metrics.update(&overview.targets);
        self.workers.retain(|id, (before, task)| {
            let is_still_valid = |now: &Target| {
                (now.id, &now.row, now.queue.is_removed) == (*id, &before.row, before.queue.is_removed)
                    // A worker that has released its queue stays listed until it exits, which keeps this
                    // gateway from claiming the queue again.
                    && (now.queue.claimed_by.is_none() || store.holds_claim(now.queue.claimed_by))
            };
            !task.is_finished() && overview.targets.iter().any(is_still_valid)
        });
        if overview.targets.is_empty() && overview.resyncs.is_empty() {
            let changed = tokio::time::timeout(UNUSED_DELAY, store.outbox_changed());
            changed.await.unwrap_or_default();
        }
        for target in overview.targets {
            if target.queue.waiting > 0
                && !self.workers.contains_key(&target.id)
                && claim(store, &target).await?
            {
                let work = worker::run(
                    Arc::clone(&self.shared),
                    Arc::clone(store),
                    self.metrics.clone(),
                    target.clone(),
                );
                self.workers
                    .insert(target.id, (target, AbortOnDropHandle::new(tokio::spawn(work))));
            }
        }
        let mut pause = QUEUE_POLL_INTERVAL;
        for resync in overview.resyncs {
            if resync.is_due {
                store
                    .change_outbox(OutboxCommand::ContinueResync(resync.bucket))
                    .await?;
                pause = RESYNC_STEP_DELAY;
            }
        }
        Ok(pause)
    }
}

/// Tries to claim the queue, and returns whether this gateway holds the claim.
async fn claim(store: &Store, target: &Target) -> Result<bool, Error> {
    if target.gateway.is_some() {
        return Ok(store.holds_claim(target.queue.claimed_by));
    }
    match store.change_outbox(OutboxCommand::Claim(target.id)).await {
        Ok(()) => Ok(true),
        Err(Error::Rejected(_)) => Ok(false),
        Err(error) => Err(error),
    }
}
