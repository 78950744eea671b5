//! What this gateway has observed about a vendor's fitness for chains: its distance, and chains that were
//! slow.

use super::{Path, PathTable};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OnceCell;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;

/// The vendors at both ends of a slow link get their chunks directly for this long.
const SLOW_LINK_AVOIDED: Duration = Duration::from_secs(300);
/// Each probe can raise the lowest round trip by this much, so that it follows a vendor that has moved.
const ROUND_TRIP_DRIFT: Duration = Duration::from_micros(500);

/// The distance of one vendor. The mean round trip does not show it, because load on either machine inflates
/// the mean.
#[derive(Clone, Debug, Default)]
pub(super) struct Distance {
    lowest_round_trip: Option<Duration>,
    first_probe: Arc<OnceCell<()>>,
}

impl Distance {
    pub(super) fn probed(&mut self, round_trip: Duration) {
        let drifted = self.lowest_round_trip.map(|lowest| lowest + ROUND_TRIP_DRIFT);
        self.lowest_round_trip = Some(drifted.map_or(round_trip, |lowest| lowest.min(round_trip)));
    }
}

impl PathTable {
    /// The round trip to `vendor` without queueing delay, if it has responded to a probe.
    #[must_use]
    pub fn lowest_round_trip(&self, vendor: VendorId) -> Option<Duration> {
        let paths = self.paths.lock();
        paths.get(&vendor)?.distance.lowest_round_trip
    }

    /// The cell that lets the first writes to `vendor` share one measurement of its distance.
    #[must_use]
    pub fn first_probe(&self, vendor: VendorId) -> Arc<OnceCell<()>> {
        let mut paths = self.paths.lock();
        let path: &Path = paths.entry(vendor).or_default();
        Arc::clone(&path.distance.first_probe)
    }

    /// Records that `vendor` was at one end of a link that slowed a chain down.
    pub fn relay_was_slow(&self, vendor: VendorId, now: MonotonicTime) {
        self.with(vendor, |path| path.relay_trouble_until = now + SLOW_LINK_AVOIDED);
    }
}
