//! Measures how fast each vendor sends and receives moves. The rates determine the choice of a source and the
//! number of moves in flight.
//!
//! A rate is the bytes that arrived divided by the time during which the vendor had moves in flight. A move
//! is only as fast as its slower end, so a vendor on the local network would look slow whenever its partner
//! is. Only vendors that report a long round trip are therefore measured. The others count as fast, unless
//! their owner has limited their rate.

use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::ids::VendorId;
use ullage_model::limits::BATCHED_MOVES_MAX;
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::link::DISTANT_ALLOWANCE;

/// At or above this rate, in bytes per second, all vendors count as equally fast: 100 Mbit/s.
const FAST_RATE: u64 = 12_500_000;
/// The rate, in bytes per second, that is assumed for a distant vendor until it is measured.
const ASSUMED_RATE: u64 = 800_000;
/// The busy time of one sample.
const SAMPLE_TIME: Duration = Duration::from_secs(5);
/// A rate is forgotten after this time, so that a vendor that was avoided as slow is measured again.
const RATE_TTL: Duration = Duration::from_secs(600);
/// Smaller chunks are not measured, because their time is mostly latency.
pub(super) const MEASURED_BYTES_MIN: u64 = 256 * 1024;
/// A vendor gets more moves while it could finish those in flight within this many seconds.
const QUEUED_SECONDS: u64 = 10;
/// The number of moves that any vendor may have in flight, so that its link is not idle between two
/// heartbeats.
const IN_FLIGHT_MIN: usize = 2;
/// Limits the window that a vendor can claim.
const WINDOW_BYTES_MAX: u64 = 1 << 30;
/// A source is not used when another is more than this many times as fast.
const SLOWER_FACTOR: u64 = 4;

/// The rate of one vendor in one direction.
#[derive(Debug, Default)]
struct Meter {
    bytes: u64,
    busy: Duration,
    counted_until: MonotonicTime,
    rate: Option<u64>,
}

impl Meter {
    fn add(&mut self, bytes: u64, since: MonotonicTime, now: MonotonicTime) {
        self.rate = self.rate(now);
        self.bytes = self.bytes.saturating_add(bytes);
        self.busy += now.since(self.counted_until.max(since));
        self.counted_until = now;
        if self.busy >= SAMPLE_TIME {
            let sample = u128::from(self.bytes) * 1000 / self.busy.as_millis();
            let sample = u64::try_from(sample).unwrap_or(u64::MAX);
            self.rate = Some(self.rate.map_or(sample, |rate| rate.midpoint(sample)));
            (self.bytes, self.busy) = (0, Duration::ZERO);
        }
    }

    fn rate(&self, now: MonotonicTime) -> Option<u64> {
        self.rate.filter(|_| now.since(self.counted_until) < RATE_TTL)
    }
}

#[derive(Debug, Default)]
struct VendorLink {
    is_distant: bool,
    move_window: u64,
    traffic: TrafficReport,
    sent: Meter,
    received: Meter,
}

impl VendorLink {
    fn rate(&self, meter: &Meter, limit: Option<u64>, now: MonotonicTime) -> u64 {
        let unmeasured = if self.is_distant { ASSUMED_RATE } else { FAST_RATE };
        let rate = meter.rate(now).unwrap_or(unmeasured);
        rate.min(limit.unwrap_or(u64::MAX)).min(FAST_RATE)
    }
}

/// The moves in flight from or to one vendor.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Load {
    pub(crate) moves: usize,
    /// Bytes that have not arrived yet or, within a window, that are not committed yet.
    pub(crate) bytes: u64,
}

impl Load {
    pub(super) fn fits_window(self, window: u64) -> bool {
        self.moves < BATCHED_MOVES_MAX && self.bytes < window
    }

    fn fits(self, rate: u64) -> bool {
        rate >= FAST_RATE || self.moves < IN_FLIGHT_MIN || self.bytes < rate * QUEUED_SECONDS
    }
}

/// A vendor that has a good copy of a chunk.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Candidate {
    pub(crate) vendor: VendorId,
    pub(crate) is_online: bool,
    /// The vendor is being drained, or this move takes its copy away.
    pub(crate) is_leaving: bool,
}

/// The network links of all vendors that have sent a heartbeat to this leader. Rates are in bytes per second.
#[derive(Debug, Default)]
pub(crate) struct VendorLinks(BTreeMap<VendorId, VendorLink>);

impl VendorLinks {
    pub(super) fn heartbeat(&mut self, heartbeat: &Heartbeat) {
        let link = self.0.entry(heartbeat.vendor).or_default();
        link.is_distant = heartbeat.line.allowance() >= DISTANT_ALLOWANCE;
        link.traffic = heartbeat.traffic;
        link.move_window = heartbeat.move_window.unwrap_or_default();
    }

    pub(crate) fn has_reported(&self, vendor: VendorId) -> bool {
        self.0.contains_key(&vendor)
    }

    /// Returns the bytes that `vendor` may have in flight in each direction, if its moves can be batched.
    pub(crate) fn window(&self, vendor: VendorId) -> Option<u64> {
        let bytes = self.0.get(&vendor)?.move_window;
        (bytes > 0).then_some(bytes.min(WINDOW_BYTES_MAX))
    }

    /// Records that another `bytes` have arrived for a move that was planned at `since`.
    pub(super) fn arrived(
        &mut self,
        (from, to): (VendorId, VendorId),
        bytes: u64,
        since: MonotonicTime,
        now: MonotonicTime,
    ) {
        if let Some(link) = self.0.get_mut(&from).filter(|link| link.is_distant) {
            link.sent.add(bytes, since, now);
        }
        self.received(to, bytes, since, now);
    }

    /// Like [`VendorLinks::arrived`], for bytes whose sender is not known.
    pub(super) fn received(&mut self, to: VendorId, bytes: u64, since: MonotonicTime, now: MonotonicTime) {
        if let Some(link) = self.0.get_mut(&to).filter(|link| link.is_distant) {
            link.received.add(bytes, since, now);
        }
    }

    pub(super) fn send_rate(&self, vendor: VendorId, now: MonotonicTime) -> u64 {
        let link = self.0.get(&vendor);
        link.map_or(FAST_RATE, |link| {
            link.rate(&link.sent, link.traffic.upload_rate, now)
        })
    }

    /// Whether `vendor`, which is sending `load`, may be given another move.
    pub(super) fn can_send(&self, vendor: VendorId, load: Load, now: MonotonicTime) -> bool {
        load.fits(self.send_rate(vendor, now))
    }

    /// Whether `vendor`, which is receiving `load` from sources whose rates add up to `offered`, may be given
    /// another move. While slow sources are the bottleneck, its measured rate says nothing about its own
    /// link.
    pub(super) fn can_receive(&self, vendor: VendorId, load: Load, offered: u64, now: MonotonicTime) -> bool {
        self.0.get(&vendor).is_none_or(|link| {
            let rate = link.rate(&link.received, link.traffic.download_rate, now);
            load.fits(rate) || offered < 2 * rate
        })
    }

    /// Keeps the best sources. It is better to wait for one of them than to occupy a slow link for minutes.
    pub(crate) fn keep_best(&self, candidates: &mut Vec<Candidate>, now: MonotonicTime) {
        let rate = |candidate: &Candidate| self.send_rate(candidate.vendor, now);
        let has_limits = |it: &Candidate| {
            self.0
                .get(&it.vendor)
                .is_some_and(|link| link.traffic.has_limits())
        };
        prefer(candidates, |it| it.is_online);
        prefer(candidates, |it| !has_limits(it));
        let fastest = candidates.iter().map(rate).max().unwrap_or(0);
        prefer(candidates, |it| rate(it) * SLOWER_FACTOR >= fastest);
        prefer(candidates, |it| !it.is_leaving || rate(it) >= FAST_RATE);
    }
}

/// Keeps the candidates that are `good`, if there are any.
fn prefer(candidates: &mut Vec<Candidate>, good: impl Fn(&Candidate) -> bool) {
    if candidates.iter().any(&good) {
        candidates.retain(good);
    }
}

#[cfg(test)]
mod tests {
    use super::{Candidate, FAST_RATE, Heartbeat, Load, RATE_TTL, VendorId, VendorLinks};
    use ullage_model::cluster_time::MonotonicTime;

    const LOCAL: VendorId = VendorId(1);
    const SLOW: VendorId = VendorId(2);
    const UNMEASURED: VendorId = VendorId(3);
    const LIMITED: VendorId = VendorId(4);
    const OTHER_SLOW: VendorId = VendorId(5);
    const NOW: MonotonicTime = MonotonicTime::from_secs(10);
    const MIB: u64 = 1024 * 1024;

    /// Returns links on which `SLOW` and `OTHER_SLOW` have sent to `LOCAL` at 1 Mbit/s.
    fn links() -> VendorLinks {
        let mut links = VendorLinks::default();
        for vendor in [LOCAL, SLOW, UNMEASURED, LIMITED, OTHER_SLOW] {
            let mut heartbeat = Heartbeat::new(vendor, Vec::new());
            heartbeat.line.allowance_ms = if [LOCAL, LIMITED].contains(&vendor) {
                0
            } else {
                7000
            };
            heartbeat.traffic.monthly_limit = (vendor == LIMITED).then_some(1 << 40);
            links.heartbeat(&heartbeat);
        }
        for second in 1..=10 {
            // Two moves at a time share each link.
            for from in [SLOW, SLOW, OTHER_SLOW, OTHER_SLOW] {
                links.arrived(
                    (from, LOCAL),
                    62_500,
                    MonotonicTime::ORIGIN,
                    MonotonicTime::from_secs(second),
                );
            }
        }
        links
    }

    #[test]
    fn moves_in_flight_are_bounded_by_the_measured_rate() {
        let links = links();
        let load = |moves, bytes| Load { moves, bytes };
        assert!((110_000..=130_000).contains(&links.send_rate(SLOW, NOW)));
        assert!(links.can_send(SLOW, load(1, 4 * MIB), NOW));
        assert!(!links.can_send(SLOW, load(2, 8 * MIB), NOW));
        assert!(links.can_send(SLOW, load(10, MIB / 2), NOW), "small chunks");
        assert!(
            links.can_receive(LOCAL, load(15, 240 * MIB), FAST_RATE, NOW),
            "slow sources do not make it slow"
        );
        assert!(!links.can_receive(UNMEASURED, load(2, 8 * MIB), FAST_RATE, NOW));
        assert!(
            links.can_receive(UNMEASURED, load(4, 16 * MIB), 250_000, NOW),
            "its link is not saturated"
        );
        assert_eq!(
            links.send_rate(SLOW, NOW + RATE_TTL),
            links.send_rate(UNMEASURED, NOW)
        );
    }

    #[test]
    fn slow_leaving_and_limited_vendors_are_the_last_choice_as_sources() {
        let best = |vendors: &[VendorId], leaving: &[VendorId], offline: &[VendorId]| {
            let candidate = |vendor: &VendorId| Candidate {
                vendor: *vendor,
                is_online: !offline.contains(vendor),
                is_leaving: leaving.contains(vendor),
            };
            let mut candidates: Vec<Candidate> = vendors.iter().map(candidate).collect();
            links().keep_best(&mut candidates, NOW);
            candidates.iter().map(|it| it.vendor).collect::<Vec<_>>()
        };
        assert_eq!(best(&[SLOW, UNMEASURED, LOCAL], &[LOCAL], &[]), [LOCAL]);
        assert_eq!(best(&[SLOW, LOCAL], &[], &[LOCAL]), [SLOW]);
        assert_eq!(best(&[SLOW, OTHER_SLOW], &[], &[]), [SLOW, OTHER_SLOW]);
        assert_eq!(best(&[SLOW, OTHER_SLOW], &[SLOW], &[]), [OTHER_SLOW]);
        assert_eq!(best(&[SLOW], &[SLOW], &[]), [SLOW]);
        assert_eq!(best(&[LIMITED, SLOW], &[], &[]), [SLOW]);
    }
}
