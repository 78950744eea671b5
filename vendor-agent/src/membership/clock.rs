//! Cluster time, extrapolated from the last heartbeat response.

use crate::environment::MonotonicClock;
use parking_lot::Mutex;
use std::sync::Arc;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};

/// The limit for extrapolating cluster time past the last heartbeat response. After that, the agent's cluster
/// time stops by design.
const MAX_EXTRAPOLATION_MS: u64 = 10_000;
/// A leader that crashes continues from its last checkpoint. The agent stays at most this far ahead of it, because it would
/// otherwise end up rejecting new access tokens as expired.
const MAX_LEAD_MS: u64 = 600_000;

/// This agent's estimate of cluster time.
pub struct ClusterClock {
    clock: Arc<dyn MonotonicClock>,
    /// The cluster time of the last response, and the monotonic time at which it arrived.
    last: Mutex<(ClusterTime, MonotonicTime)>,
}

impl ClusterClock {
    /// Creates a clock that stays at 0 until the first response.
    #[must_use]
    pub fn new(clock: Arc<dyn MonotonicClock>) -> Self {
        Self {
            clock,
            last: Mutex::default(),
        }
    }

    /// Updates the clock from a heartbeat response. It moves backwards only to stay within `MAX_LEAD_MS`.
    pub fn advance_to(&self, time: ClusterTime) {
        let now = self.now();
        let mut last = self.last.lock();
        *last = (now.clamp(time, time.plus(MAX_LEAD_MS)), self.clock.now());
    }

    /// Resets the clock to the time of a new incarnation of the metadata. That time may be much earlier if an
    /// old backup was restored, and the incarnation's access tokens are dated in it.
    pub(crate) fn reset_to(&self, time: ClusterTime) {
        *self.last.lock() = (time, self.clock.now());
    }

    /// Returns the current cluster time, extrapolated at most [`MAX_EXTRAPOLATION_MS`] past the last
    /// response.
    #[must_use]
    pub fn now(&self) -> ClusterTime {
        let (time, at) = *self.last.lock();
        if time == ClusterTime::default() {
            return time;
        }
        // Rounding the readings, not their difference, keeps heartbeats from losing fractions of a millisecond.
        let millis =
            |reading: MonotonicTime| u64::try_from(reading.since_origin().as_millis()).unwrap_or(u64::MAX);
        let elapsed_ms = millis(self.clock.now()).saturating_sub(millis(at));
        time.plus(elapsed_ms.min(MAX_EXTRAPOLATION_MS))
    }
}
