//! Tracks the quality of the network path from this gateway to each vendor, and ranks vendors for reads and
//! writes.
//!
//! Measurements come from two sources: probes give the round trip, hop count and packet loss, and transfers
//! give latency, throughput and failures. They are kept as exponentially decaying averages, from which
//! `score.rs` computes a score.
//!
//! A vendor that fails enters a cooldown, which doubles with each consecutive failure. A vendor that is
//! cooling down, fails often, or is much slower than the others is avoided, which means that it is used only
//! if no other vendor is available. Failures decay and slow measurements expire, because a vendor that is
//! never used would never be measured again.
//!
//! Only `liveness.rs` does I/O. Callers pass in the time.

mod averages;
mod chains;
mod distance;
mod liveness;
mod ranking;
mod score;

pub use ranking::{AvoidReason, PathView, Ranking};

use crate::limits::{HEDGE_DELAY_DEFAULT, HEDGE_DELAY_RANGE, StallTimeouts, TRANSFER_STALL_TIMEOUT};
use averages::{Averages, Mean, to_f64};
use parking_lot::Mutex;
use score::PeerBaseline;
use std::collections::HashMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::traffic::{TrafficReport, TrafficState};
use ullage_protocol::backoff::Backoff;

pub const SCORE_MAX: u16 = 1000;
/// The weight of the newest sample in a moving average.
const EWMA_WEIGHT: f64 = 0.2;
/// After a failure, a vendor is used only as a last resort for this long.
const COOLDOWN: Backoff = Backoff {
    first: Duration::from_secs(1),
    max: Duration::from_secs(30),
};
/// The minimum cooldown after a vendor was unresponsive.
const UNRESPONSIVE_COOLDOWN_MIN: Duration = Duration::from_secs(8);
/// A vendor that sent nothing at all while a hedge overtook it becomes the last choice for reads. That lasts
/// for this multiple of the time spent waiting for it, up to the given duration.
const READ_LAST: Penalty = Penalty {
    factor: 20,
    max: Duration::from_secs(10),
};
struct Penalty {
    factor: u32,
    max: Duration,
}
/// The half-life of the failure rate, in seconds.
const FAILURE_HALF_LIFE_S: f64 = 30.0;
/// A vendor is an outlier if its latency exceeds the median by this factor and also by [`OUTLIER_MS`].
const OUTLIER_FACTOR: f64 = 8.0;
const OUTLIER_MS: f64 = 100.0;
/// A vendor below this throughput is too slow, unless all others are too. It is the rate that a chunk needs
/// to arrive in time, plus a margin.
const SLOW_BYTES_PER_S: f64 = 512.0 * 1024.0;
/// A vendor whose success rate is below this is considered to be failing.
const AVAILABLE_MIN: f64 = 0.5;
/// A vendor that has been too busy to accept anything for this long is treated as offline, and writes
/// continue without it.
const BUSY_IS_OFFLINE_AFTER: Duration = Duration::from_secs(5);
/// Older measurements do not cause a vendor to be avoided, because a vendor that is never used would never be
/// measured again.
const MEASUREMENT_TTL: Duration = Duration::from_secs(60);
/// If a vendor is slower through a chain than directly, by this factor and by this many milliseconds, it gets
/// its chunks directly.
const RELAYED_SLOWER: Slowdown = Slowdown {
    times: 4.0,
    more_ms: 500.0,
};
struct Slowdown {
    times: f64,
    more_ms: f64,
}
/// The number of chained transfers needed for that comparison. The first ones are slow because they wait for
/// connections.
const RELAYED_SAMPLES: u32 = 8;
/// Smaller transfers are not used to measure throughput.
const THROUGHPUT_SAMPLE_BYTES: u64 = 256 * 1024;
/// The number of samples needed to derive the stall timeout from a path's own measurements.
const TIMEOUT_SAMPLES_MIN: usize = 4;
/// The number of samples needed for a meaningful 95th percentile.
const P95_SAMPLES: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// To a vendor, measured until its receipt arrives.
    Write,
    Read,
}

/// The measurement of one completed transfer.
#[derive(Clone, Copy, Debug)]
pub struct TransferSample {
    pub direction: Direction,
    /// In stored bytes.
    pub bytes: u64,
    /// The time from the first message to the last.
    pub took: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The vendor was overloaded, full or not ready, but is otherwise healthy.
    Busy,
    /// The vendor failed or was unreachable.
    Failed,
    /// The vendor accepted a transfer and then stopped responding. Detecting that again would cost another
    /// timeout.
    Unresponsive,
    /// The vendor sent a receipt or data that failed verification.
    InvalidData,
}

#[derive(Clone, Debug, Default)]
struct Path {
    write: Averages,
    read: Averages,
    /// Milliseconds from the first byte sent until the receipt, for chunks that other vendors forwarded to
    /// this one.
    relayed_ms: Mean,
    relayed: u32,
    round_trip_ms: Mean,
    distance: chains::Distance,
    hops: Option<u8>,
    /// The fraction of probes that got a reply.
    reachability: Mean,
    failures: f64,
    failures_at: MonotonicTime,
    consecutive_failures: u32,
    /// Since when the vendor has been too busy to accept anything.
    busy_since: Option<MonotonicTime>,
    cooldown_until: MonotonicTime,
    read_last_until: MonotonicTime,
    write_last_until: MonotonicTime,
    last_ping: liveness::LastPing,
    in_flight: u32,
    relay_trouble_until: MonotonicTime,
    last_direct_transfer: Option<MonotonicTime>,
    traffic: TrafficState,
}

impl Path {
    fn failures(&self, now: MonotonicTime) -> f64 {
        let age = now.since(self.failures_at).as_secs_f64();
        self.failures * 0.5_f64.powf(age / FAILURE_HALF_LIFE_S)
    }

    /// Returns the fraction of requests that are expected to succeed.
    fn available(&self, now: MonotonicTime) -> f64 {
        (1.0 - self.failures(now)).clamp(0.0, 1.0) * self.reachability.0.unwrap_or(1.0)
    }

    fn direction(&self, direction: Direction) -> &Averages {
        match direction {
            Direction::Write => &self.write,
            Direction::Read => &self.read,
        }
    }

    fn direction_mut(&mut self, direction: Direction) -> &mut Averages {
        match direction {
            Direction::Write => &mut self.write,
            Direction::Read => &mut self.read,
        }
    }

    fn record_success(&mut self, now: MonotonicTime) {
        self.failures = self.failures(now) * (1.0 - EWMA_WEIGHT);
        self.failures_at = now;
        self.consecutive_failures = 0;
        self.busy_since = None;
        self.cooldown_until = MonotonicTime::ORIGIN;
        self.read_last_until = MonotonicTime::ORIGIN;
        self.write_last_until = MonotonicTime::ORIGIN;
    }

    /// Whether the vendor is online but temporarily busy. One that stays busy is treated as offline.
    fn is_only_busy(&self, now: MonotonicTime) -> bool {
        self.busy_since
            .is_some_and(|since| now.since(since) < BUSY_IS_OFFLINE_AFTER)
    }

    /// Returns the reason, if any, to avoid the vendor while others are available.
    fn avoid_reason(
        &self,
        state: VendorState,
        direction: Direction,
        baseline: &PeerBaseline,
        now: MonotonicTime,
    ) -> Option<AvoidReason> {
        let averages = self.direction(direction);
        let is_fresh = now.since(averages.at) < MEASUREMENT_TTL;
        match state {
            VendorState::Dead | VendorState::Stale | VendorState::Revoked => Some(AvoidReason::State(state)),
            VendorState::Healthy if self.traffic != TrafficState::Normal => {
                Some(AvoidReason::TrafficLimit(self.traffic))
            }
            VendorState::Healthy if self.cooldown_until > now || self.available(now) < AVAILABLE_MIN => {
                Some(if self.is_only_busy(now) {
                    AvoidReason::Busy
                } else if self.cooldown_until > now {
                    AvoidReason::CoolingDown
                } else {
                    AvoidReason::Failing
                })
            }
            VendorState::Healthy if direction == Direction::Read && self.read_last_until > now => {
                Some(AvoidReason::Busy)
            }
            VendorState::Healthy if direction == Direction::Write && self.write_last_until > now => {
                Some(AvoidReason::Busy)
            }
            VendorState::Healthy if !is_fresh => None,
            VendorState::Healthy if baseline.is_outlier(averages) => Some(AvoidReason::Outlier),
            VendorState::Healthy if baseline.is_too_slow(averages) => Some(AvoidReason::TooSlow),
            VendorState::Healthy => None,
        }
    }
}

#[derive(Debug, Default)]
pub struct PathTable {
    paths: Mutex<HashMap<VendorId, Path>>,
}

impl PathTable {
    /// Records the start of a transfer. The caller must call [`PathTable::ended`] afterwards.
    pub fn began(&self, vendor: VendorId) {
        self.with(vendor, |path| path.in_flight += 1);
    }

    /// Records the end of a transfer, regardless of its outcome.
    pub fn ended(&self, vendor: VendorId) {
        self.with(vendor, |path| path.in_flight = path.in_flight.saturating_sub(1));
    }

    /// Replaces the traffic states with those in the reports of the vendors that have traffic limits.
    pub fn update_traffic(&self, reports: &[(VendorId, TrafficReport)]) {
        let mut paths = self.paths.lock();
        paths
            .values_mut()
            .for_each(|path| path.traffic = TrafficState::Normal);
        for (vendor, report) in reports {
            paths.entry(*vendor).or_default().traffic = report.state();
        }
    }

    /// Records a successful direct transfer.
    pub fn succeeded(&self, vendor: VendorId, now: MonotonicTime, transfer: TransferSample) {
        self.with(vendor, |path| {
            path.record_success(now);
            path.last_direct_transfer = Some(now);
            let averages = path.direction_mut(transfer.direction);
            averages.add(transfer.took, now);
            if transfer.bytes >= THROUGHPUT_SAMPLE_BYTES {
                let seconds = transfer.took.as_secs_f64().max(1e-6);
                averages.bytes_per_s.add(to_f64(transfer.bytes) / seconds);
            }
        });
    }

    /// When a transfer between this gateway and the vendor last succeeded.
    #[must_use]
    pub fn last_direct_transfer(&self, vendor: VendorId) -> Option<MonotonicTime> {
        let paths = self.paths.lock();
        paths.get(&vendor)?.last_direct_transfer
    }

    /// Records a successful transfer through other vendors. It says little about this gateway's own path to
    /// the vendor, but if such transfers are much slower than direct ones, the vendor gets its chunks
    /// directly for a while.
    pub fn succeeded_by_relay(&self, vendor: VendorId, now: MonotonicTime, took: Duration) {
        self.with(vendor, |path| {
            path.record_success(now);
            path.relayed_ms.add(took.as_secs_f64() * 1000.0);
            path.relayed = path.relayed.saturating_add(1);
            let (Some(relayed), Some(direct)) = (path.relayed_ms.0, path.write.ms.0) else {
                return;
            };
            let Slowdown { times, more_ms } = RELAYED_SLOWER;
            let is_slower = relayed > direct * times && relayed > direct + more_ms;
            if is_slower && path.relayed >= RELAYED_SAMPLES {
                path.relay_trouble_until = now + COOLDOWN.max;
                (path.relayed_ms, path.relayed) = (Mean::default(), 0);
            }
        });
    }

    /// Records that a transfer timed out after `waited`. This lengthens later timeouts somewhat, in case the
    /// vendor is only slow.
    pub fn timed_out(&self, vendor: VendorId, direction: Direction, now: MonotonicTime, waited: Duration) {
        self.with(vendor, |path| {
            let averages = path.direction_mut(direction);
            averages.ms.add(waited.as_secs_f64() * 1000.0);
            averages.recent.add(waited / 3);
            averages.at = now;
        });
    }

    /// Records that a read from another vendor overtook this one after `waited`. `was_silent` means that the
    /// vendor sent nothing in that time, for this read or any other.
    pub fn overtaken(&self, vendor: VendorId, now: MonotonicTime, waited: Duration, was_silent: bool) {
        self.with(vendor, |path| {
            if was_silent {
                let until = now + waited.saturating_mul(READ_LAST.factor).min(READ_LAST.max);
                path.read_last_until = path.read_last_until.max(until);
            }
            let ms = waited.as_secs_f64() * 1000.0;
            if path.read.ms.0.is_none_or(|mean| ms > mean) {
                path.read.add(waited, now);
            }
        });
    }

    /// Records a failed transfer, and starts or extends the vendor's cooldown unless it was only briefly
    /// busy.
    pub fn failed(&self, vendor: VendorId, now: MonotonicTime, fault: Fault) {
        self.with(vendor, |path| {
            let weight = match fault {
                Fault::Busy => EWMA_WEIGHT / 2.0,
                Fault::Failed | Fault::Unresponsive => EWMA_WEIGHT,
                Fault::InvalidData => 1.0,
            };
            let failures = path.failures(now);
            path.failures = failures + weight * (1.0 - failures);
            path.failures_at = now;
            path.consecutive_failures = path.consecutive_failures.saturating_add(1);
            path.busy_since = match fault {
                Fault::Busy => path.busy_since.or(Some(now)),
                Fault::Failed | Fault::Unresponsive | Fault::InvalidData => None,
            };
            if fault != Fault::Busy || path.consecutive_failures > 2 {
                let cooldown = COOLDOWN.delay(path.consecutive_failures - 1);
                let cooldown = match fault {
                    Fault::InvalidData => COOLDOWN.max,
                    Fault::Unresponsive => cooldown.max(UNRESPONSIVE_COOLDOWN_MIN),
                    Fault::Busy | Fault::Failed => cooldown,
                };
                path.cooldown_until = path.cooldown_until.max(now + cooldown);
            }
        });
    }

    /// Records a successful probe that followed `lost` probes without a reply.
    pub fn probed(&self, vendor: VendorId, round_trip: Duration, hops: Option<u8>, lost: u32) {
        self.with(vendor, |path| {
            path.round_trip_ms.add(round_trip.as_secs_f64() * 1000.0);
            path.distance.probed(round_trip);
            path.hops = hops.or(path.hops);
            (0..lost).for_each(|_| path.reachability.add(0.0));
            path.reachability.add(1.0);
        });
    }

    /// Records that no kind of probe reached the vendor.
    pub fn probe_failed(&self, vendor: VendorId) {
        self.with(vendor, |path| path.reachability.add(0.0));
    }

    /// Returns the vendors that are in a cooldown, in no particular order.
    #[must_use]
    pub fn cooling_down(&self, now: MonotonicTime) -> Vec<VendorId> {
        let paths = self.paths.lock();
        let cooling = paths.iter().filter(|(_, path)| path.cooldown_until > now);
        cooling.map(|(vendor, _)| *vendor).collect()
    }

    /// Forgets the failed probes and transfers of an outage that has ended.
    pub fn forget_outage(&self, vendor: VendorId, now: MonotonicTime) {
        self.with(vendor, |path| {
            path.reachability = Mean(Some(1.0));
            path.failures = 0.0;
            path.record_success(now);
        });
    }

    /// Records that another vendor could not forward a chunk to `vendor`. That may be the sender's fault, so
    /// `vendor` gets its chunks directly for a while.
    pub fn relay_failed(&self, vendor: VendorId, now: MonotonicTime) {
        self.with(vendor, |path| {
            path.relay_trouble_until = path.relay_trouble_until.max(now + COOLDOWN.max)
        });
    }

    /// Whether any of `vendors` should get its chunks directly instead of through a chain.
    #[must_use]
    pub fn has_relay_trouble(&self, vendors: &[VendorId], now: MonotonicTime) -> bool {
        let paths = self.paths.lock();
        vendors.iter().any(|vendor| {
            paths
                .get(vendor)
                .is_some_and(|path| path.relay_trouble_until > now)
        })
    }

    /// Returns how long a transfer may go without moving bytes or receiving a message. This is a multiple of
    /// the path's recent transfer times, within fixed limits.
    #[must_use]
    pub fn stall_timeout(&self, vendor: VendorId, direction: Direction) -> Duration {
        let StallTimeouts { initial, min, max } = TRANSFER_STALL_TIMEOUT;
        let p95 = self.p95(vendor, direction, TIMEOUT_SAMPLES_MIN);
        p95.map_or(initial, |p95| p95.saturating_mul(4).clamp(min, max))
    }

    /// Returns how long a read may take before it is hedged to another copy.
    #[must_use]
    pub fn hedge_after(&self, vendor: VendorId) -> Duration {
        let p95 = self.p95(vendor, Direction::Read, P95_SAMPLES);
        p95.map_or(HEDGE_DELAY_DEFAULT, |p95| {
            p95.clamp(HEDGE_DELAY_RANGE.min, HEDGE_DELAY_RANGE.max)
        })
    }

    /// Forgets the vendors for which `should_keep` returns false, unless they have transfers in flight.
    pub fn retain_vendors(&self, should_keep: impl Fn(VendorId) -> bool) {
        let mut paths = self.paths.lock();
        paths.retain(|vendor, path| path.in_flight > 0 || should_keep(*vendor));
    }

    /// Returns the 95th percentile of recent transfer times, if there are at least `samples` of them.
    fn p95(&self, vendor: VendorId, direction: Direction, samples: usize) -> Option<Duration> {
        let paths = self.paths.lock();
        paths.get(&vendor)?.direction(direction).recent.p95(samples)
    }

    fn with(&self, vendor: VendorId, change: impl FnOnce(&mut Path)) {
        let mut paths = self.paths.lock();
        change(paths.entry(vendor).or_default());
    }
}

#[cfg(test)]
mod tests;
