//! Points in time, with one type per clock. Cluster time is the replicated clock that dates leases and access
//! tokens, and must never depend on a wall clock. Wall time is for dates, and monotonic time is for timeouts
//! within one process.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Add;
use std::time::Duration;

/// Milliseconds of cluster time since the cluster was created. It advances only when a tick is applied.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct ClusterTime(pub u64);

impl ClusterTime {
    /// Adds `duration_ms`, saturating on overflow.
    #[must_use]
    pub fn plus(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }

    /// Returns the milliseconds from `earlier` to this time, or 0 if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

impl fmt::Display for ClusterTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{:03}s", self.0 / 1000, self.0 % 1000)
    }
}

/// Milliseconds since the Unix epoch according to some node's wall clock. Used only for Last-Modified and log
/// lines; safety never depends on comparing these.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct WallTime(pub u64);

impl WallTime {
    pub const MAX: Self = Self(u64::MAX);

    /// Adds `duration_ms`, saturating on overflow.
    #[must_use]
    pub fn plus(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_add(duration_ms))
    }

    /// Subtracts `duration_ms`, stopping at the epoch.
    #[must_use]
    pub fn minus(self, duration_ms: u64) -> Self {
        Self(self.0.saturating_sub(duration_ms))
    }

    /// Returns the milliseconds from `earlier` to this time, or 0 if `earlier` is later.
    #[must_use]
    pub fn since(self, earlier: Self) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// Whether this date is so far after `now` that one of the two clocks was wrong, and not merely skewed.
    #[must_use]
    pub fn is_far_after(self, now: Self) -> bool {
        const SKEW_MS_MAX: u64 = 2 * 3_600_000;
        self.since(now) > SKEW_MS_MAX
    }

    /// Returns the age of this date. A date far in the future counts as equally old, so that it cannot pass for a recent one.
    #[must_use]
    pub fn age_ms(self, now: Self) -> u64 {
        if self.is_far_after(now) {
            self.since(now)
        } else {
            now.since(self)
        }
    }
}

/// A reading of a process's monotonic clock. Its origin is arbitrary, so it is never stored or sent. Unlike an
/// `Instant`, it can be created without reading a clock, which tests and the simulator need.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct MonotonicTime(Duration);

impl MonotonicTime {
    /// The earliest reading, and the default.
    pub const ORIGIN: Self = Self(Duration::ZERO);
    pub const MAX: Self = Self(Duration::MAX);

    #[must_use]
    pub const fn after_origin(elapsed: Duration) -> Self {
        Self(elapsed)
    }

    #[must_use]
    pub const fn from_secs(seconds: u64) -> Self {
        Self(Duration::from_secs(seconds))
    }

    #[must_use]
    pub const fn from_millis(milliseconds: u64) -> Self {
        Self(Duration::from_millis(milliseconds))
    }

    #[must_use]
    pub const fn since_origin(self) -> Duration {
        self.0
    }

    /// Returns the time from `earlier` to this time, or zero if `earlier` is later.
    #[must_use]
    pub const fn since(self, earlier: Self) -> Duration {
        self.0.saturating_sub(earlier.0)
    }

    /// Subtracts `duration`, stopping at the origin.
    #[must_use]
    pub const fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(duration))
    }
}

impl Add<Duration> for MonotonicTime {
    type Output = Self;

    fn add(self, duration: Duration) -> Self {
        Self(self.0 + duration)
    }
}

crate::codec::versioned!(ClusterTime);
