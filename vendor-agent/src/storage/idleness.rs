//! Suspends the vendor's polling while nothing changes.
//!
//! Several tasks poll the devices about once a second. Once all devices are idle (see `device::monitor`), the
//! heartbeat is the only task that keeps its interval. It reports the devices from their last space queries, and
//! resumes the other tasks when a device is written to, changes or stops responding.

use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until, timeout_at};
use ullage_transport::ticks;

/// How long a polling task is suspended at most.
pub(crate) const IDLE_POLL_INTERVAL: Duration = Duration::from_secs(30);

/// Whether all devices were idle at the last heartbeat.
#[derive(Default)]
pub(crate) struct Idleness(watch::Sender<bool>);

impl Idleness {
    pub(crate) fn is_idle(&self) -> bool {
        *self.0.borrow()
    }

    pub(super) fn set(&self, is_idle: bool) {
        self.0
            .send_if_modified(|old| std::mem::replace(old, is_idle) != is_idle);
    }

    /// Waits for `interval`, and for up to `extension` longer if the vendor is idle all the time.
    pub(crate) async fn pause(&self, interval: Duration, extension: Duration) {
        let due = Instant::now() + interval;
        if self.is_idle() {
            let mut changes = self.0.subscribe();
            // Both the timeout and a change end the wait.
            drop(
                timeout_at(
                    ticks::round_down(due + extension),
                    changes.wait_for(|is_idle| !is_idle),
                )
                .await,
            );
        }
        sleep_until(due).await;
    }
}
