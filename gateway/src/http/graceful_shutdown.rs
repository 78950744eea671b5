//! Graceful shutdown of the listeners, in three phases. First the gateway reports that it is not ready, so
//! that load balancers choose another gateway, but continues to serve. Then it stops accepting connections
//! and gives requests in progress time to finish. Finally it aborts the remaining requests.

use crate::api::context::Readiness;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// The duration of each shutdown phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShutdownTiming {
    /// How long new connections are still accepted after the shutdown signal.
    pub delay: Duration,
    /// How long requests may continue after that.
    pub grace: Duration,
}

/// The signals for the shutdown phases, in the order in which they fire.
#[derive(Clone, Debug, Default)]
pub(super) struct ShutdownSignals {
    /// Each connection closes after its current request. Every request checks this, so it is lock-free.
    pub(super) draining: Arc<AtomicBool>,
    /// No new connections are accepted, and idle ones are closed.
    pub(super) closing: CancellationToken,
    /// Requests that are still in progress are aborted.
    pub(super) abort: CancellationToken,
}

impl ShutdownSignals {
    /// Waits for `shutdown`, and then fires each signal on schedule. A gateway that is not ready skips the
    /// delay, because no clients are being sent to it.
    pub(super) async fn run(&self, timing: ShutdownTiming, ready: &Readiness, shutdown: &CancellationToken) {
        shutdown.cancelled().await;
        if ready.get() {
            ready.leave();
            self.draining.store(true, Ordering::Release);
            sleep(timing.delay).await;
        }
        ready.set(false);
        self.closing.cancel();
        sleep(timing.grace).await;
        self.abort.cancel();
    }
}
