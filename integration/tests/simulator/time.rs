//! The clocks and randomness that the simulation provides to the services. Time comes from the simulated
//! host, and random bytes are derived from the seed.

use parking_lot::Mutex;
use rand::rngs::StdRng;
use rand::{Rng, SeedableRng};
use std::sync::Arc;
use std::time::{Duration, SystemTime};
use ullage_model::cluster_time::{MonotonicTime, WallTime};
use ullage_transport::credentials::WallClock;

/// A host's clock, which starts with the host and runs at its own rate.
#[derive(Clone, Copy, Debug)]
pub struct HostClock {
    start: tokio::time::Instant,
    /// How fast the clock runs, in parts per thousand. A negative value makes it slow.
    drift_permille: i32,
}

impl HostClock {
    /// Creates a clock that starts now. Must be called on the simulated host.
    #[must_use]
    pub fn starting(drift_permille: i32) -> Self {
        Self {
            start: tokio::time::Instant::now(),
            drift_permille,
        }
    }

    fn elapsed(&self) -> Duration {
        let elapsed = self.start.elapsed();
        let drift = elapsed / 1000 * self.drift_permille.unsigned_abs();
        if self.drift_permille < 0 {
            elapsed.saturating_sub(drift)
        } else {
            elapsed + drift
        }
    }
}

impl ullage_metad::clock::Clock for HostClock {
    fn now(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.elapsed())
    }

    fn wall(&self) -> WallTime {
        wall()
    }
}

impl ullage_vendor_agent::MonotonicClock for HostClock {
    fn now(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.elapsed())
    }
}

impl ullage_gateway_core::environment::Clock for HostClock {
    fn monotonic(&self) -> MonotonicTime {
        MonotonicTime::after_origin(self.elapsed())
    }

    fn wall(&self) -> WallTime {
        wall()
    }
}

fn wall() -> WallTime {
    let since_epoch = turmoil::since_epoch().unwrap_or_default();
    WallTime(u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX))
}

/// Returns the wall clock of a simulated host. It is used only for certificate validity and timestamps.
#[must_use]
pub fn wall_clock() -> WallClock {
    Arc::new(|| {
        let since_epoch = turmoil::since_epoch().unwrap_or_default();
        SystemTime::UNIX_EPOCH + since_epoch
    })
}

/// Randomness that is derived from a seed.
#[derive(Debug)]
pub struct SeededRandomness(Mutex<StdRng>);

impl SeededRandomness {
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self(Mutex::new(StdRng::seed_from_u64(seed)))
    }
}

impl ullage_gateway_core::environment::Randomness for SeededRandomness {
    fn fill(&self, bytes: &mut [u8]) {
        self.0.lock().fill_bytes(bytes);
    }
}
