//! Lets periodic tasks share their wake-ups. On an idle node, waking a thread costs more than most checks do.

use std::sync::OnceLock;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

static SHARED_ORIGIN: OnceLock<Instant> = OnceLock::new();

/// Gives all later [`Ticks`] of this process the same origin. A simulation must not call this, because each of its
/// hosts has its own clock.
pub fn share_origin() {
    SHARED_ORIGIN.get_or_init(Instant::now);
}

/// Moves `deadline` back to a whole second since the shared origin, if there is one.
#[must_use]
pub fn round_down(deadline: Instant) -> Instant {
    SHARED_ORIGIN.get().map_or(deadline, |&origin| {
        origin + Duration::from_secs((deadline - origin).as_secs())
    })
}

/// Sleeps between two rounds of a periodic task: until the next multiple of `interval` since the shared origin, or for all of it if
/// there is none.
pub fn pause(interval: Duration) -> Sleep {
    sleep_until(Ticks::start().next_multiple(interval))
}

/// The origin from which intervals are counted.
#[derive(Clone, Copy, Debug)]
pub struct Ticks(Instant);

impl Ticks {
    /// Counts from the shared origin, or from now if there is none.
    #[must_use]
    pub fn start() -> Self {
        Self(SHARED_ORIGIN.get().copied().unwrap_or_else(Instant::now))
    }

    /// Returns the next multiple of `interval` since the origin, which is at most `interval` from now.
    #[must_use]
    pub fn next_multiple(self, interval: Duration) -> Instant {
        let now = Instant::now();
        let passed_ns = (now - self.0).as_nanos() % interval.as_nanos().max(1);
        now + interval.saturating_sub(Duration::from_nanos(u64::try_from(passed_ns).unwrap_or(0)))
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, Instant, Ticks};

    #[tokio::test(start_paused = true)]
    async fn ticks_neither_drift_nor_repeat() {
        let (origin, second) = (Instant::now(), Duration::from_secs(1));
        let ticks = Ticks(origin);
        assert_eq!(ticks.next_multiple(second), origin + second);
        tokio::time::sleep(Duration::from_millis(2300)).await;
        assert_eq!(ticks.next_multiple(second), origin + 3 * second);
    }
}
