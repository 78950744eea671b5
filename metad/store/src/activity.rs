//! Slows the periodic checks of a node down while nothing changes.
//!
//! Most checks react to a committed change, and the others to timeouts of many seconds. An idle node therefore runs all of
//! them together and rarely, and returns to their own intervals with the next change.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use ullage_transport::ticks;

const IDLE_AFTER: Duration = Duration::from_secs(30);
/// The interval of all checks on an idle node.
pub const IDLE_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Activity {
    last: Mutex<Instant>,
    resumed: Notify,
}

impl Default for Activity {
    fn default() -> Self {
        Self {
            last: Mutex::new(Instant::now()),
            resumed: Notify::new(),
        }
    }
}

impl Activity {
    pub fn record(&self) {
        let mut last = self.last.lock();
        let previous = std::mem::replace(&mut *last, Instant::now());
        if *last >= previous + IDLE_AFTER {
            self.resumed.notify_waiters();
        }
    }

    pub fn idle_since(&self) -> Option<Instant> {
        let last = self.last.lock();
        Some(*last + IDLE_AFTER).filter(|since| *since <= Instant::now())
    }

    pub fn is_idle(&self) -> bool {
        self.idle_since().is_some()
    }

    /// Sleeps for `interval`. On an idle node, it sleeps until the next common check after that, or until the next change.
    pub async fn pause(&self, interval: Duration) {
        let resumed = self.resumed.notified();
        let Some(since) = self.idle_since().map(ticks::round_down) else {
            return sleep(interval).await;
        };
        let seconds = ((since.elapsed() + interval).as_secs() + 1).next_multiple_of(IDLE_INTERVAL.as_secs());
        timeout_at(since + Duration::from_secs(seconds), resumed)
            .await
            .unwrap_or_default();
    }
}

#[cfg(test)]
mod tests {
    use super::{Activity, Duration, IDLE_AFTER, IDLE_INTERVAL, Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn pauses_are_long_only_until_the_next_change() {
        let activity = Activity::default();
        let interval = Duration::from_millis(200);
        let pause = async || {
            let started = Instant::now();
            activity.pause(interval).await;
            started.elapsed()
        };
        sleep(IDLE_AFTER).await;
        assert_eq!([pause().await, pause().await], [IDLE_INTERVAL; 2]);
        let change = async {
            sleep(interval * 3).await;
            activity.record();
        };
        assert_eq!(tokio::join!(pause(), change).0, interval * 3);
        assert_eq!(pause().await, interval);
    }
}
