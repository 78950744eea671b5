//! Intervals that grow with the cluster, so that the leader's routine work stays within fixed rates.

use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_protocol::agent::{COMPARE_INTERVAL_MS, Heartbeat};

/// The longest interval of an idle vendor's heartbeats, per vendor. It yields about 1,300 heartbeats a second.
const HEARTBEAT_PER_VENDOR: Duration = Duration::from_micros(800);
/// An agent's cluster time stops 10 s after its last heartbeat.
const HEARTBEAT_MAX: Duration = Duration::from_secs(8);
/// Heartbeats are much of an idle store's CPU time. On one machine, its vendors cannot disappear on their own.
pub(crate) const IDLE_HEARTBEAT_STRETCH: Duration = Duration::from_secs(2);
/// How long after an election the arrival of a vendor still extends the wait for the others.
const RECONNECT_MAX: Duration = Duration::from_secs(60);
/// The time between two passes over all vendors, per vendor.
const PASS_PER_VENDOR: Duration = Duration::from_micros(300);
const PASS_MIN: Duration = Duration::from_millis(500);
/// The same for evaluations of health, which read several rows per vendor.
const HEALTH_PER_VENDOR: Duration = Duration::from_micros(1500);
const HEALTH_MIN: Duration = Duration::from_secs(1);
/// The total pauses of a throttled scan, per vendor. A metrics scrape makes three scans, and usually has 10 s.
const SCAN_PAUSES_PER_VENDOR: Duration = Duration::from_micros(150);
const SCAN_PAUSES_MAX: Duration = Duration::from_millis(1500);
/// The mean rate at which all vendors together compare copies with the FAT.
const COMPARED_COPIES_PER_MS: u64 = 20;

/// Returns the most that is added to the `configured` heartbeat interval.
pub(crate) fn heartbeat_stretch(vendors: usize, configured: Duration) -> Duration {
    scaled(HEARTBEAT_PER_VENDOR, vendors)
        .min(HEARTBEAT_MAX)
        .saturating_sub(configured)
}

/// Returns the time before which a new leader does not count any vendor's silence.
///
/// Thousands of vendors that reconnect at once delay each other. Marking them stale would add to the load, because
/// each change is a Raft entry and stale vendors send heartbeats faster. The leader therefore waits while vendors
/// keep arriving.
pub(crate) fn reconnect_deadline(
    elected: MonotonicTime,
    last_arrival: MonotonicTime,
    stretch: Duration,
) -> MonotonicTime {
    if stretch.is_zero() {
        return elected;
    }
    last_arrival.clamp(elected, elected + RECONNECT_MAX) + stretch
}

/// Whether the vendor's next heartbeat may be delayed. A vendor that has finished moves or requests an offload is
/// about to get orders.
pub(crate) fn may_wait(heartbeat: &Heartbeat) -> bool {
    heartbeat
        .rebuilds
        .as_ref()
        .is_none_or(|rebuilds| rebuilds.finished.is_empty())
        && heartbeat.sent.is_empty()
        && heartbeat.offload.is_none()
        && !heartbeat.leaving
        && !heartbeat.is_unready
}

pub(crate) fn pass_interval(vendors: usize) -> Duration {
    scaled(PASS_PER_VENDOR, vendors).max(PASS_MIN)
}

pub(crate) fn health_interval(vendors: usize) -> Duration {
    scaled(HEALTH_PER_VENDOR, vendors).max(HEALTH_MIN)
}

pub(crate) fn scan_pause_budget(vendors: usize) -> Duration {
    scaled(SCAN_PAUSES_PER_VENDOR, vendors).min(SCAN_PAUSES_MAX)
}

/// Returns the most that is added to the interval of comparisons. It allows for [`jittered_ms`].
pub(crate) fn compare_delay(copies: u64) -> Duration {
    Duration::from_millis((copies / COMPARED_COPIES_PER_MS).saturating_sub(COMPARE_INTERVAL_MS)) * 4 / 3
}

/// Returns between half and all of `longest`, so that vendors that started together drift apart.
pub(crate) fn jittered_ms(longest: Duration, random: impl FnOnce() -> u64) -> u64 {
    match u64::try_from(longest.as_millis()).unwrap_or(u64::MAX) {
        0 => 0,
        longest => longest - random() % (longest / 2 + 1),
    }
}

/// Returns between seven eighths and all of `stretch`. More jitter would mean more heartbeats.
pub(crate) fn heartbeat_delay_ms(stretch: Duration, random: impl FnOnce() -> u64) -> u64 {
    let fixed = u64::try_from((stretch * 3 / 4).as_millis()).unwrap_or(u64::MAX);
    fixed.saturating_add(jittered_ms(stretch / 4, random))
}

fn scaled(per_vendor: Duration, vendors: usize) -> Duration {
    per_vendor.saturating_mul(u32::try_from(vendors).unwrap_or(u32::MAX))
}

#[cfg(test)]
mod tests {
    use super::{
        COMPARE_INTERVAL_MS, Duration, compare_delay, heartbeat_stretch, jittered_ms, reconnect_deadline,
    };
    use ullage_model::cluster_time::MonotonicTime;

    #[test]
    fn heartbeats_slow_down_only_with_thousands_of_vendors() {
        let stretch = |vendors| heartbeat_stretch(vendors, Duration::from_secs(1)).as_millis();
        assert_eq!([10, 1250, 5000, 32_768].map(stretch), [0, 0, 3000, 7000]);
    }

    #[test]
    fn wait_for_reconnecting_vendors_is_bounded_and_absent_in_small_clusters() {
        let at = MonotonicTime::from_secs;
        let deadline =
            |(arrival, stretch)| reconnect_deadline(at(100), at(arrival), Duration::from_secs(stretch));
        assert_eq!(
            [(0, 7), (120, 7), (900, 7), (120, 0)].map(deadline),
            [107, 127, 167, 100].map(at)
        );
    }

    #[test]
    fn comparisons_average_twenty_thousand_copies_per_second() {
        assert_eq!(compare_delay(72_000_000), Duration::ZERO);
        let (copies, delay) = (3_000_000_000, compare_delay(3_000_000_000));
        let longest = jittered_ms(delay, || 0);
        let mean = longest.midpoint(jittered_ms(delay, || longest / 2));
        assert_eq!(copies * 1000 / (COMPARE_INTERVAL_MS + mean), 20_000);
    }
}
