//! The clock abstraction. The service receives its clock through its constructor, so that tests can replace
//! it.

use std::time::{Duration, Instant, SystemTime};
use ullage_model::cluster_time::WallTime;

/// A monotonic clock.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    /// Returns the time since an arbitrary fixed point. Never decreases.
    fn now(&self) -> Duration;

    /// Returns the wall-clock time, for dates that users see. It may be wrong and may go backwards.
    fn wall(&self) -> WallTime {
        WallTime(wall_ms())
    }
}

#[derive(Clone, Copy, Debug)]
pub struct SystemClock(Instant);

impl Default for SystemClock {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Clock for SystemClock {
    fn now(&self) -> Duration {
        self.0.elapsed()
    }
}

/// Returns the system's wall-clock time in ms since the Unix epoch. It is used for dates that users see, and
/// to distinguish incarnations of a cluster that were restored from the same backup.
pub(crate) fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX))
}
