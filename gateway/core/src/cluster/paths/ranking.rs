//! Ranks vendors, explains why a vendor is avoided, and builds the view of paths that operators see.

use super::averages::to_f64;
use super::score::{self, PeerBaseline};
use super::{Direction, Path, PathTable};
use crate::cluster::flow::Flows;
use std::collections::BTreeSet;
use std::fmt;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::traffic::TrafficState;

/// Why a vendor is avoided as long as others are available.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AvoidReason {
    /// The metadata service does not consider it healthy.
    State(VendorState),
    /// It failed recently.
    CoolingDown,
    /// It is online, but was recently too busy to accept requests.
    Busy,
    /// It fails too often, or too many probes to it are lost.
    Failing,
    /// It is much slower than the others.
    Outlier,
    /// Its throughput is too low for chunks to arrive in time.
    TooSlow,
    /// It is near or at its monthly traffic limit.
    TrafficLimit(TrafficState),
    /// It has already been tried for this transfer.
    AlreadyTried,
}

impl AvoidReason {
    /// Whether the vendor seems to be offline, as opposed to slow or busy.
    #[must_use]
    pub fn implies_offline(&self) -> bool {
        match self {
            Self::State(_) | Self::CoolingDown | Self::Failing => true,
            Self::Busy | Self::Outlier | Self::TooSlow | Self::TrafficLimit(_) | Self::AlreadyTried => false,
        }
    }
}

impl fmt::Display for AvoidReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::State(VendorState::Healthy) => "healthy",
            Self::State(VendorState::Stale) => {
                "stale: the metadata service has not received a recent heartbeat"
            }
            Self::State(VendorState::Dead) => {
                "dead: the metadata service has received no heartbeat for the whole dead interval"
            }
            Self::State(VendorState::Revoked) => "revoked: an operator has revoked its access",
            Self::CoolingDown => "cooling down after a failure",
            Self::Busy => "recently overloaded",
            Self::Failing => "high failure rate",
            Self::Outlier => "much slower than other vendors",
            Self::TooSlow => "throughput too low",
            Self::TrafficLimit(TrafficState::NearLimit) => "near its monthly traffic limit",
            Self::TrafficLimit(_) => "at its monthly traffic limit",
            Self::AlreadyTried => "already tried",
        })
    }
}

/// Vendors in the order in which they should be used.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Ranking {
    /// The preferred vendors, best first, with their scores from 0 to [`super::SCORE_MAX`].
    pub chosen: Vec<(VendorId, u16)>,
    /// The other vendors, each with the reason to avoid it. Those at the front may be used if `chosen` has
    /// too few.
    pub avoided: Vec<(VendorId, u16, AvoidReason)>,
}

impl Ranking {
    /// Lowers the scores of the vendors in the gateway's own process to the best score of the others. Their paths are always the
    /// shortest, and they would fill first if placement rewarded that.
    pub fn remove_local_advantage(&mut self, is_local: impl Fn(VendorId) -> bool) {
        if let Some(&(_, best_remote)) = self.chosen.iter().find(|(vendor, _)| !is_local(*vendor)) {
            for (_, score) in &mut self.chosen {
                *score = best_remote.min(*score);
            }
        }
    }
}

/// The path to a vendor, as shown to operators.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct PathView {
    pub vendor: VendorId,
    /// From 0 to [`super::SCORE_MAX`].
    pub score: u16,
    /// The mean round trip of probes.
    pub round_trip_ms: Option<f64>,
    /// The hop count that was measured most recently.
    pub hops: Option<u8>,
    /// The moving average of probe loss, from 0 to 1.
    pub loss: f64,
    /// The mean time from the first byte sent to the receipt.
    pub write_ms: f64,
    /// The mean duration of a read.
    pub read_ms: f64,
    /// The rate of the whole link if it was measured recently, and otherwise that of individual large
    /// transfers.
    pub write_bytes_per_s: f64,
    /// As `write_bytes_per_s`, for reads.
    pub read_bytes_per_s: f64,
    /// The moving average of the failure rate, from 0 to 1.
    pub failures: f64,
    pub in_flight: u32,
    /// Whether the vendor is in a cooldown after a failure.
    pub cooling_down: bool,
    /// Whether the vendor gets its chunks directly, because forwarding through other vendors failed or was
    /// slow.
    pub direct: bool,
    /// Why writes avoid the vendor while others are available.
    pub avoided: Option<AvoidReason>,
}

impl PathView {
    /// Replaces the rates of single transfers with those of the whole link, where `flows` has measured them.
    #[must_use]
    pub fn with_link_rates(self, flows: &Flows) -> Self {
        let rate = |direction| flows.rate(self.vendor, direction).map(to_f64);
        Self {
            write_bytes_per_s: rate(Direction::Write).unwrap_or(self.write_bytes_per_s),
            read_bytes_per_s: rate(Direction::Read).unwrap_or(self.read_bytes_per_s),
            ..self
        }
    }
}

impl PathTable {
    /// Whether `vendor` seems to be offline, given its `state` according to the metadata service.
    #[must_use]
    pub fn seems_offline(&self, vendor: VendorId, state: VendorState, now: MonotonicTime) -> bool {
        let ranking = self.rank(&[(vendor, state)], Direction::Write, now);
        ranking
            .avoided
            .iter()
            .any(|(_, _, reason)| reason.implies_offline())
    }

    /// Returns the vendors that seem to be offline even if the metadata service considers them healthy.
    #[must_use]
    pub fn unreachable(&self, now: MonotonicTime) -> BTreeSet<VendorId> {
        // A comparison with its peers can make a vendor slow, but never offline.
        let no_peers = PeerBaseline::of(std::iter::empty(), Direction::Write);
        let is_unreachable = |path: &Path| {
            path.avoid_reason(VendorState::Healthy, Direction::Write, &no_peers, now)
                .is_some_and(|reason| reason.implies_offline())
        };
        let paths = self.paths.lock();
        let unreachable = paths.iter().filter(|(_, path)| is_unreachable(path));
        unreachable.map(|(vendor, _)| *vendor).collect()
    }

    /// Ranks `vendors` by their scores in one direction. Each is passed with its state according to the
    /// metadata service.
    #[must_use]
    pub fn rank(
        &self,
        vendors: &[(VendorId, VendorState)],
        direction: Direction,
        now: MonotonicTime,
    ) -> Ranking {
        let paths = self.paths.lock();
        let unknown = Path::default();
        let path_of = |vendor: &VendorId| paths.get(vendor).unwrap_or(&unknown);
        let baseline = PeerBaseline::of(vendors.iter().map(|(vendor, _)| path_of(vendor)), direction);
        let mut ranking = Ranking::default();
        for &(vendor, state) in vendors {
            let path = path_of(&vendor);
            let score = score::score(path, direction, &baseline, now);
            match path.avoid_reason(state, direction, &baseline, now) {
                Some(reason) => ranking.avoided.push((vendor, score, reason)),
                None => ranking.chosen.push((vendor, score)),
            }
        }
        ranking
            .chosen
            .sort_by_key(|&(vendor, score)| (std::cmp::Reverse(score), vendor));
        ranking.avoided.sort_by_key(|(vendor, score, reason)| {
            let dead = matches!(
                reason,
                AvoidReason::State(VendorState::Dead | VendorState::Revoked)
            );
            // A vendor near its traffic limit still serves reads, whereas one that has failed may not.
            let by_traffic = match reason {
                AvoidReason::TrafficLimit(TrafficState::NearLimit) if direction == Direction::Read => 0,
                AvoidReason::TrafficLimit(_) => 2,
                _ => 1,
            };
            (dead, by_traffic, std::cmp::Reverse(*score), *vendor)
        });
        ranking
    }

    /// Sorts `items` by the hop counts of their vendors, and keeps the order of those with equal counts. An unmeasured path
    /// counts as the shortest, because an outbound-only vendor cannot be measured and must still get its share.
    pub fn sort_by_hops<T>(&self, items: &mut [T], vendor: impl Fn(&T) -> VendorId) {
        let paths = self.paths.lock();
        let hops = |item: &T| paths.get(&vendor(item)).and_then(|path| path.hops);
        let fewest = items.iter().filter_map(hops).min();
        items.sort_by_key(|item| hops(item).or(fewest));
    }

    /// Returns the paths to `vendors` for display to operators.
    #[must_use]
    pub fn view(&self, vendors: &[(VendorId, VendorState)], now: MonotonicTime) -> Vec<PathView> {
        let paths = self.paths.lock();
        let unknown = Path::default();
        let path_of = |vendor: &VendorId| paths.get(vendor).unwrap_or(&unknown);
        let baseline = PeerBaseline::of(
            vendors.iter().map(|(vendor, _)| path_of(vendor)),
            Direction::Write,
        );
        let view = |&(vendor, state): &(VendorId, VendorState)| {
            let path = path_of(&vendor);
            PathView {
                vendor,
                score: score::score(path, Direction::Write, &baseline, now),
                round_trip_ms: path.round_trip_ms.0,
                hops: path.hops,
                loss: 1.0 - path.reachability.0.unwrap_or(1.0),
                write_ms: path.write.ms.0.unwrap_or_default(),
                read_ms: path.read.ms.0.unwrap_or_default(),
                write_bytes_per_s: path.write.bytes_per_s.0.unwrap_or_default(),
                read_bytes_per_s: path.read.bytes_per_s.0.unwrap_or_default(),
                failures: path.failures(now),
                in_flight: path.in_flight,
                cooling_down: path.cooldown_until > now,
                direct: path.relay_trouble_until > now,
                avoided: path.avoid_reason(state, Direction::Write, &baseline, now),
            }
        };
        vendors.iter().map(view).collect()
    }
}
