//! The clock abstraction. The service receives its clock through its constructor, so that tests can replace
//! it.

use std::time::{Instant, SystemTime};
use ullage_model::cluster_time::{MonotonicTime, WallTime};

/// A monotonic clock.
pub trait Clock: Send + Sync + std::fmt::Debug + 'static {
    /// Returns the time for timeouts and ages. It never decreases.
    fn now(&self) -> MonotonicTime;

    /// Returns the wall-clock time, for dates that users see. It may be wrong and may go backwards.
    fn wall(&self) -> WallTime {
        wall_time()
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
    fn now(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.0.elapsed())
    }
}

/// Returns the system's wall-clock time. It is used for dates that users see, and
/// to distinguish incarnations of a cluster that were restored from the same backup.
pub(crate) fn wall_time() -> WallTime {
    let since = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
    WallTime(since.map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX)))
}
