//! The measured round-trip time to one peer, and the timeouts and windows derived from it.
//!
//! Every timeout in this crate is chosen for a local network. A [`Link`] adds an *allowance* to it, which is
//! zero on such a network, so that a frozen peer is still detected quickly there. The allowance has two
//! parts. One grows with the lowest round trip seen: a distant peer is probably behind a router whose queue
//! can add seconds at any moment, before a measurement shows it. The other grows with the current round trip,
//! which includes that queue: TCP needs several round trips to recover from a lost packet. A peer can delay
//! its responses on purpose, so the sum is capped.

use parking_lot::Mutex;
use std::time::Duration;

/// The most that a slow link adds to a timeout.
pub const ALLOWANCE_MAX: Duration = Duration::from_secs(20);
/// A peer whose lowest round trip is at most this is on the local network.
const LOCAL_ROUND_TRIP: Duration = Duration::from_millis(5);
/// A peer that has looked distant in this many pings is distant, and not merely on a busy machine.
const CONCLUSIVE_PINGS: u32 = 16;
/// The allowance for queues that are not measured yet, as a multiple of the lowest round trip.
const QUEUE_FACTOR: u32 = 100;
/// The upper limit of that allowance.
const QUEUE_ALLOWANCE_MAX: Duration = Duration::from_secs(6);
/// A busy machine delays responses by this much on any network.
pub(crate) const SCHEDULING_DELAY: Duration = Duration::from_millis(50);
/// Round trips that TCP may need to deliver a packet that was lost twice.
const RECOVERY_ROUND_TRIPS: u32 = 4;
/// Bytes that a connection delivers per round trip even on a congested link.
const BYTES_PER_ROUND_TRIP_MIN: usize = 8 * 1024;
/// From this round trip on, the configured stream window limits a stream to less than half of 1 Gbit/s.
const LONG_ROUND_TRIP: Duration = Duration::from_millis(40);

/// Measurements of the network path to one peer. All connections to the peer share them.
#[derive(Debug, Default)]
pub(crate) struct Link(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    /// The round trip with empty queues; `None` before the first measurement.
    lowest: Option<Duration>,
    current: Duration,
    pings: u32,
    /// The last attempt to connect timed out before the peer responded at all.
    connect_timed_out: bool,
}

impl State {
    fn is_distant(&self) -> bool {
        self.lowest.is_some_and(|lowest| lowest > LOCAL_ROUND_TRIP)
    }

    fn delay(&self) -> Duration {
        self.current.saturating_sub(SCHEDULING_DELAY)
    }

    fn allowance(&self) -> Duration {
        let distance = self.lowest.unwrap_or_default().saturating_sub(LOCAL_ROUND_TRIP);
        let queue = (distance * QUEUE_FACTOR).min(QUEUE_ALLOWANCE_MAX);
        (queue + self.delay() * RECOVERY_ROUND_TRIPS).min(ALLOWANCE_MAX)
    }
}

impl Link {
    /// Records the duration of a TLS handshake. That is one round trip plus computation, so it is only an
    /// upper bound.
    pub(crate) fn record_handshake(&self, elapsed: Duration) {
        let mut state = self.0.lock();
        if state.lowest.is_none() {
            state.current = elapsed;
        }
        state.lowest = Some(state.lowest.map_or(elapsed, |lowest| lowest.min(elapsed)));
    }

    /// Records the last two pings of one connection. A single slow one is a pause of either process, not a
    /// queue.
    pub(crate) fn record_pings(&self, previous: Option<Duration>, latest: Duration) {
        let mut state = self.0.lock();
        state.lowest = Some(state.lowest.map_or(latest, |lowest| lowest.min(latest)));
        state.current = latest.min(previous.unwrap_or(state.current));
        state.pings = state.pings.saturating_add(1);
    }

    /// Records whether an attempt to connect timed out before the peer responded at all.
    pub(crate) fn record_connect(&self, timed_out: bool) {
        self.0.lock().connect_timed_out = timed_out;
    }

    /// Whether the peer is distant and `elapsed` is at most one round trip to it.
    pub(crate) fn is_within_round_trip(&self, elapsed: Duration) -> bool {
        let state = self.0.lock();
        state.is_distant() && state.lowest.is_some_and(|lowest| elapsed <= lowest)
    }

    /// Whether the peer is beyond the local network.
    pub(crate) fn is_distant(&self) -> bool {
        self.0.lock().is_distant()
    }

    /// Whether the peer looks distant after so few pings that a busy machine could be the cause. Mistaking a
    /// local peer for a distant one would delay detecting that it has frozen.
    pub(crate) fn needs_more_pings(&self) -> bool {
        let state = self.0.lock();
        state.is_distant() && state.pings < CONCLUSIVE_PINGS
    }

    /// Returns the time to add to a timeout for a short message.
    pub(crate) fn allowance(&self) -> Duration {
        self.0.lock().allowance()
    }

    /// Returns the time to add to a timeout for a request of `bytes`.
    pub(crate) fn allowance_for(&self, bytes: usize) -> Duration {
        let state = self.0.lock();
        let round_trips = u32::try_from(bytes / BYTES_PER_ROUND_TRIP_MIN).unwrap_or(u32::MAX);
        let transfer = state.delay().saturating_mul(round_trips);
        state.allowance() + transfer.min(ALLOWANCE_MAX)
    }

    /// How long to wait for the first response of the peer, given the timeout for a local network. Nothing
    /// can be measured without a connection, so the wait is longer after a timeout, unless the peer is known
    /// to be local.
    pub(crate) fn connect_timeout(&self, local: Duration) -> Duration {
        let state = self.0.lock();
        let may_be_slow = state.lowest.is_none() || state.is_distant();
        let factor = if state.connect_timed_out && may_be_slow {
            3
        } else {
            1
        };
        local.saturating_mul(factor) + state.allowance()
    }

    /// How long connecting and all handshakes may take together, when the connection itself took `connected`.
    pub(crate) fn handshake_timeout(&self, local: Duration, connected: Duration) -> Duration {
        // Two more round trips follow, and either may lose a packet.
        let measured = connected.saturating_sub(SCHEDULING_DELAY) * 2 * RECOVERY_ROUND_TRIPS;
        local + measured.max(self.allowance()).min(ALLOWANCE_MAX)
    }

    /// The receive window of a stream. It at most doubles: a socket has no more in flight with default kernel
    /// settings.
    pub(crate) fn stream_window(&self, configured: u32) -> u32 {
        match self.0.lock().lowest {
            Some(lowest) if lowest >= LONG_ROUND_TRIP => configured.saturating_mul(2),
            _ => configured,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{ALLOWANCE_MAX, CONCLUSIVE_PINGS, Duration, Link};

    const fn ms(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn link(round_trip: Duration) -> Link {
        let link = Link::default();
        link.record_handshake(round_trip);
        link
    }

    #[test]
    fn local_peer_gets_no_allowance_even_after_pause() {
        let link = link(ms(80));
        link.record_pings(None, ms(1));
        link.record_pings(Some(ms(1)), ms(1900));
        link.record_connect(true);
        assert_eq!(link.allowance_for(1 << 20), Duration::ZERO);
        assert_eq!(link.connect_timeout(ms(2000)), ms(2000));
        assert_eq!(link.handshake_timeout(ms(2000), ms(1)), ms(2000));
        assert_eq!(link.stream_window(100), 100);
    }

    #[test]
    fn seemingly_distant_peer_is_pinged_until_result_is_conclusive() {
        let (busy, distant) = (link(ms(80)), link(ms(80)));
        busy.record_pings(None, ms(30));
        assert!(busy.needs_more_pings());
        busy.record_pings(Some(ms(30)), ms(1));
        assert!(!busy.needs_more_pings() && !busy.is_distant());
        for _ in 0..CONCLUSIVE_PINGS {
            assert!(distant.needs_more_pings());
            distant.record_pings(Some(ms(30)), ms(30));
        }
        assert!(!distant.needs_more_pings() && distant.is_distant());
    }

    #[test]
    fn allowance_follows_queueing_delay_and_is_capped() {
        let link = link(ms(300));
        assert_eq!(link.allowance(), ms(7000));
        link.record_pings(Some(ms(1300)), ms(1500));
        assert_eq!(link.allowance(), ms(11_000));
        assert_eq!(link.allowance_for(16 * 1024), ms(13_500));
        link.record_pings(Some(ms(60_000)), ms(60_000));
        assert_eq!(link.allowance(), ALLOWANCE_MAX);
        link.record_pings(Some(ms(60_000)), ms(300));
        assert_eq!(link.allowance(), ms(7000));
        assert_eq!(link.stream_window(100), 200);
    }

    #[test]
    fn unknown_peer_gets_longer_connect_timeout_after_timing_out() {
        let link = Link::default();
        assert_eq!(link.connect_timeout(ms(2000)), ms(2000));
        link.record_connect(true);
        assert_eq!(link.connect_timeout(ms(2000)), ms(6000));
        assert_eq!(link.handshake_timeout(ms(2000), ms(1050)), ms(10_000));
    }

    #[test]
    fn burst_must_fit_into_one_round_trip_of_distant_link() {
        assert!(!link(ms(1)).is_within_round_trip(Duration::ZERO));
        assert!(!link(ms(100)).is_within_round_trip(ms(800)));
        assert!(link(ms(100)).is_within_round_trip(ms(40)));
    }
}
