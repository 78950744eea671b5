//! Spreads the chunk transfers of one direction over time, so that together they stay below a rate.
//!
//! A transfer reserves time on the link for one small slice, sleeps until that time, and then reserves the
//! next. Each transfer has at most one reservation, so all of them advance in turn. Nothing is locked while a
//! transfer waits, so one whose peer has stopped reading blocks no other. An urgent transfer reserves larger
//! slices, so that the urgent transfers together get about half of the rate however many others there are.

use bytes::Bytes;
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::cluster_time::MonotonicTime;
use ullage_transport::rate_limiter::RateLimiter;

/// A slice takes this fraction of a second on the link.
const SLICES_PER_SECOND: u64 = 50;
/// The smallest slice, in bytes. Smaller ones would consist mostly of headers.
const SLICE_BYTES_MIN: u64 = 1024;
/// How much unused time a transfer may make up for. It covers timers that fire late.
const BURST: Duration = Duration::from_millis(50);

/// The rate limit of one direction.
pub(super) struct Pacer {
    /// Bytes per second; never zero.
    rate: u64,
    created: Instant,
    state: Mutex<State>,
}

struct State {
    limiter: RateLimiter,
    /// Transfers that wait for their slices: the ordinary ones, then the urgent ones.
    waiting: [usize; 2],
}

/// Counts a transfer as waiting until it is dropped.
struct WaitGuard<'a> {
    pacer: &'a Pacer,
    is_urgent: bool,
}

impl Drop for WaitGuard<'_> {
    fn drop(&mut self) {
        self.pacer.state.lock().waiting[usize::from(self.is_urgent)] -= 1;
    }
}

impl Pacer {
    /// Returns `None` if `rate` is 0, which means no limit.
    pub(super) fn new(rate: u64) -> Option<Self> {
        (rate > 0).then(|| Self {
            rate,
            created: Instant::now(),
            state: Mutex::new(State {
                limiter: RateLimiter::full(rate, BURST),
                waiting: [0; 2],
            }),
        })
    }

    /// Splits the next slice off `bytes`, and returns it when it may be transferred.
    pub(super) async fn next_slice(&self, bytes: &mut Bytes, is_urgent: bool) -> Bytes {
        let (slice, delay) = self.reserve(bytes, is_urgent);
        let _waiting = WaitGuard {
            pacer: self,
            is_urgent,
        };
        if !delay.is_zero() {
            sleep(delay).await;
        }
        slice
    }

    fn reserve(&self, bytes: &mut Bytes, is_urgent: bool) -> (Bytes, Duration) {
        let mut state = self.state.lock();
        state.waiting[usize::from(is_urgent)] += 1;
        let [ordinary, urgent] = state.waiting;
        let weight = if is_urgent {
            ordinary.div_ceil(urgent).max(1)
        } else {
            1
        };
        let max_bytes = (self.rate / SLICES_PER_SECOND).max(SLICE_BYTES_MIN);
        let max_bytes = usize::try_from(max_bytes)
            .unwrap_or(usize::MAX)
            .saturating_mul(weight);
        let slice = bytes.split_to(bytes.len().min(max_bytes));
        state
            .limiter
            .refill(MonotonicTime::after_origin(self.created.elapsed()));
        let delay = state.limiter.delay();
        state.limiter.charge(slice.len() as u64);
        (slice, delay)
    }
}

#[cfg(test)]
mod tests {
    use super::{Bytes, Duration, Instant, Pacer};
    use futures::FutureExt as _;
    use futures::future::join_all;

    const RATE: u64 = 100_000;

    /// Returns how long `length` bytes took, and the longest pause between two slices.
    async fn transfer(pacer: &Pacer, length: usize, is_urgent: bool) -> (f64, Duration) {
        let mut bytes = Bytes::from(vec![0; length]);
        let began = Instant::now();
        let mut longest_pause = Duration::ZERO;
        while !bytes.is_empty() {
            let requested_at = Instant::now();
            pacer.next_slice(&mut bytes, is_urgent).await;
            longest_pause = longest_pause.max(requested_at.elapsed());
        }
        (began.elapsed().as_secs_f64(), longest_pause)
    }

    #[tokio::test(start_paused = true)]
    async fn transfers_share_rate_equally_without_long_pauses() {
        let pacer = Pacer::new(RATE).unwrap();
        let began = Instant::now();
        for (seconds, pause) in join_all((0..20).map(|_| transfer(&pacer, 100_000, false))).await {
            // The first transfer has the initial burst to itself, and so ends four rounds early.
            assert!((18.0..20.1).contains(&seconds), "{seconds}");
            assert!(pause < Duration::from_millis(500), "{pause:?}");
        }
        assert!(began.elapsed() >= Duration::from_millis(19_900));
    }

    #[tokio::test(start_paused = true)]
    async fn idle_time_is_not_saved_up_for_a_burst() {
        let pacer = Pacer::new(RATE).unwrap();
        transfer(&pacer, 1000, false).await;
        tokio::time::sleep(Duration::from_secs(3600)).await;
        let (seconds, _) = transfer(&pacer, 100_000, false).await;
        assert!((0.9..1.0).contains(&seconds), "{seconds}");
    }

    #[tokio::test(start_paused = true)]
    async fn urgent_transfer_gets_half_of_rate() {
        let pacer = Pacer::new(RATE).unwrap();
        let ordinary = join_all((0..20).map(|_| transfer(&pacer, 100_000, false)));
        let (_, (seconds, _)) = tokio::join!(ordinary, transfer(&pacer, 500_000, true));
        assert!((9.0..11.0).contains(&seconds), "{seconds}");
    }

    #[tokio::test(start_paused = true)]
    async fn unpolled_transfer_does_not_block_others() {
        let pacer = Pacer::new(RATE).unwrap();
        let mut stuck = Box::pin(transfer(&pacer, 100_000, false));
        assert!((&mut stuck).now_or_never().is_none());
        let (seconds, _) = transfer(&pacer, 100_000, false).await;
        assert!(seconds < 1.1, "{seconds}");
    }
}
