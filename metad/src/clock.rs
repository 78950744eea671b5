//! The clock abstraction. The service receives its clock through its constructor, so that tests can replace
//! it.

use crate::backup::wall_time;
use std::time::Instant;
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
