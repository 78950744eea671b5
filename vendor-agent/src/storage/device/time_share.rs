//! Divides a device's time between clients and background work.
//!
//! A spinning disk does one thing at a time, and every switch costs a seek. Repair, scrubs, audits and
//! compaction therefore take *turns*: one at a time in the order of their requests, each with a few MiB of
//! sequential I/O. Clients never wait for a turn. While they use the device, each turn is followed by a pause
//! in proportion to its length, so the same rule suits a device of any speed. Without clients there is no
//! pause.
//!
//! The share is that of the most important recent work, so the long pauses of a scrub do not delay a repair,
//! and a repair does not starve a scrub.

use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep_until};

/// The amount to read or write in one turn. It takes a spinning disk about 110 ms, of which the seek is 7%.
pub(crate) const TURN_BYTES: u64 = 16 * 1024 * 1024;
/// Clients count as active for this long after their last read or write.
const CLIENT_WINDOW: Duration = Duration::from_millis(500);
/// A priority applies to all turns for this long after its last request.
const PRIORITY_WINDOW: Duration = Duration::from_secs(1);
/// Limits the pause after a turn during which the device or the process was frozen.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// Shorter pauses are accumulated, because timers have a resolution of 1 ms.
const PAUSE_MIN: Duration = Duration::from_millis(5);

/// How much of a device's time background work gets while clients are active.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// No data is at risk: periodic scrubs, audits, compaction and rebalancing.
    Routine,
    /// Data has less redundancy than its class requires, or may have.
    #[default]
    Repair,
    /// One more failure would lose data, or the device is running out of space.
    Urgent,
}

impl Priority {
    /// Returns how long to leave a resource to clients after using it for `used`.
    pub(crate) fn pause_after(self, used: Duration) -> Duration {
        let percent = match self {
            Self::Routine => 25,
            Self::Repair => 75,
            Self::Urgent => 90,
        };
        (used * (100 - percent) / percent).min(PAUSE_MAX)
    }
}

/// The turns of one device.
#[derive(Default)]
pub(crate) struct TimeShare {
    usage: Arc<tokio::sync::Mutex<Usage>>,
    last_client: Mutex<Option<Instant>>,
    highest: Mutex<Option<(Priority, Instant)>>,
}

/// The turns since the last pause.
#[derive(Default)]
struct Usage {
    used: Duration,
    ended_at: Option<Instant>,
}

/// The right to use the device for background work, until it is dropped. Its holder must not wait for the
/// network or for another turn.
#[must_use]
pub(crate) struct Turn {
    usage: OwnedMutexGuard<Usage>,
    started_at: Instant,
}

impl TimeShare {
    /// Records that a client reads from or writes to the device.
    pub(crate) fn record_client(&self) {
        *self.last_client.lock() = Some(Instant::now());
    }

    /// Returns the amount for the next turn. It is larger while no client would have to wait for it.
    pub(crate) fn turn_bytes(&self) -> u64 {
        if self.has_client_within(CLIENT_WINDOW) {
            TURN_BYTES
        } else {
            2 * TURN_BYTES
        }
    }

    /// Waits for the earlier turns and for the clients' share of the time. Can be cancelled.
    pub(crate) async fn turn(&self, priority: Priority) -> Turn {
        self.raise(priority);
        let mut usage = Arc::clone(&self.usage).lock_owned().await;
        let pause = self.raise(priority).pause_after(usage.used);
        // A client whose request was delayed by the last turn is still active.
        let has_clients = self.has_client_within(CLIENT_WINDOW + usage.used);
        match usage.ended_at.filter(|_| has_clients) {
            Some(_) if pause < PAUSE_MIN => {}
            Some(ended_at) => {
                sleep_until(ended_at + pause).await;
                usage.used = Duration::ZERO;
            }
            None => usage.used = Duration::ZERO,
        }
        Turn {
            usage,
            started_at: Instant::now(),
        }
    }

    fn has_client_within(&self, window: Duration) -> bool {
        self.last_client.lock().is_some_and(|at| at.elapsed() < window)
    }

    /// Records a request, and returns the highest recent priority.
    fn raise(&self, priority: Priority) -> Priority {
        let mut highest = self.highest.lock();
        match *highest {
            Some((higher, at)) if higher > priority && at.elapsed() < PRIORITY_WINDOW => higher,
            _ => highest.insert((priority, Instant::now())).0,
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        self.usage.used += self.started_at.elapsed();
        self.usage.ended_at = Some(Instant::now());
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Instant, Priority, TimeShare};

    /// Returns the percentage of the time that each of the concurrent tasks gets.
    async fn shares(priorities: &[Priority], has_clients: bool) -> Vec<u64> {
        let share = &TimeShare::default();
        let end = Instant::now() + Duration::from_secs(90);
        let tasks = priorities.iter().map(|&priority| async move {
            let mut turns = 0;
            while Instant::now() < end {
                let _turn = share.turn(priority).await;
                tokio::time::sleep(Duration::from_millis(90)).await;
                if has_clients {
                    share.record_client();
                }
                turns += 1;
            }
            turns / 10
        });
        futures::future::join_all(tasks).await
    }

    #[tokio::test(start_paused = true)]
    async fn share_depends_on_risk_and_on_clients() {
        assert_eq!(shares(&[Priority::Routine], false).await, [100]);
        assert_eq!(shares(&[Priority::Routine], true).await, [25]);
        assert_eq!(shares(&[Priority::Repair], true).await, [75]);
        assert_eq!(shares(&[Priority::Urgent], true).await, [90]);
        assert_eq!(
            shares(&[Priority::Routine, Priority::Urgent], true).await,
            [45, 45]
        );
    }
}
