//! Weights vendors for placement by how soon they could store a chunk, given the rate and backlog of their
//! network links.

use crate::cluster::flow::{Flows, Load};
use crate::cluster::paths::{Direction, Ranking};
use crate::limits::FAN_OUT_BYTES;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::ids::VendorId;

/// Added to every estimate so that smaller differences have little effect. Vendors on a fast network then
/// share the load according to their scores and free space.
const NOISE: Duration = Duration::from_secs(1);
/// The minimum weight, so that even the slowest vendor still receives data.
const WEIGHT_MIN: f64 = 0.05;

/// A factor for each vendor's weight in the random choice. It is 1 for the vendor that would finish first.
#[derive(Debug, Default)]
pub(super) struct LoadWeights(BTreeMap<VendorId, f64>);

impl LoadWeights {
    /// Compares the eligible vendors for a chunk of `bytes`. For a small chunk only latency matters, which
    /// the score covers.
    pub(super) fn of(flows: &Flows, ranking: &Ranking, bytes: u64) -> Self {
        if bytes <= 2 * FAN_OUT_BYTES {
            return Self::default();
        }
        let vendors = ranking.chosen.iter().map(|(vendor, _)| *vendor);
        let loads: Vec<_> = vendors
            .map(|vendor| (vendor, flows.load(vendor, Direction::Write)))
            .collect();
        Self::from_loads(&loads, bytes)
    }

    fn from_loads(loads: &[(VendorId, Load)], bytes: u64) -> Self {
        // Treat an unmeasured link as the fastest one. Otherwise it would never be used, and so never
        // measured.
        let best_rate = loads.iter().filter_map(|(_, load)| load.rate).max();
        let time = |load: &Load| {
            let rate = load.rate.or(best_rate);
            Load { rate, ..*load }.expected(bytes) + NOISE
        };
        let soonest = loads.iter().map(|(_, load)| time(load)).min().unwrap_or(NOISE);
        let weight = |load: &Load| soonest.div_duration_f64(time(load)).powi(2).max(WEIGHT_MIN);
        Self(
            loads
                .iter()
                .map(|(vendor, load)| (*vendor, weight(load)))
                .collect(),
        )
    }

    pub(super) fn weight(&self, vendor: VendorId) -> f64 {
        self.0.get(&vendor).copied().unwrap_or(1.0)
    }
}

#[cfg(test)]
mod tests {
    use super::{Load, LoadWeights, VendorId};

    #[test]
    fn backlog_or_slow_link_lowers_weight_but_never_to_zero() {
        let load = |rate, queued| Load {
            rate,
            queued,
            ..Load::default()
        };
        let loads = [
            load(Some(1000), 0),
            load(None, 0),
            load(Some(1000), 2000),
            load(Some(1), 0),
        ];
        let loads: Vec<_> = (1..).map(VendorId).zip(loads).collect();
        let weights = LoadWeights::from_loads(&loads, 1000);
        for (vendor, expected) in [(1, 1.0), (2, 1.0), (3, 0.25), (4, 0.05)] {
            assert!(
                (weights.weight(VendorId(vendor)) - expected).abs() < 1e-9,
                "{weights:?}"
            );
        }
    }
}
