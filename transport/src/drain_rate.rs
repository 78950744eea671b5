//! Classifies a connection as slow or fast by how quickly it accepts writes.
//!
//! Large frames and buffers save system calls on a fast network. On a slow link they take seconds to drain:
//! the receiver sees no progress, pings wait behind them, and a cancelled stream has already queued bytes
//! that are not needed. So a connection starts with small ones and switches when it proves to be fast. The
//! two thresholds are far enough apart that a steady rate does not switch back and forth.

use std::time::Duration;
use tokio::time::Instant;

/// A connection is fast once it accepts this much within [`FAST_WITHIN`], which is 35 Mbit/s.
const FAST_BYTES: usize = 256 * 1024;
const FAST_WITHIN: Duration = Duration::from_millis(60);
/// A connection is slow once a write has been blocked for this long.
const SLOW_AFTER: Duration = Duration::from_millis(250);

/// Observes the writes to one connection.
#[derive(Debug, Default)]
pub(crate) struct DrainRate {
    is_fast: bool,
    blocked_since: Option<Instant>,
    /// While the connection is slow: when the current sample began, and the bytes written since.
    sample: Option<(Instant, usize)>,
}

impl DrainRate {
    pub(crate) fn is_fast(&self) -> bool {
        self.is_fast
    }

    /// Records that the connection did not accept a write.
    pub(crate) fn blocked(&mut self) {
        self.blocked_since.get_or_insert_with(Instant::now);
    }

    /// Records a write. Returns whether it had been blocked, which means that the peer has acknowledged data
    /// since.
    pub(crate) fn wrote(&mut self, bytes: usize) -> bool {
        let blocked_since = self.blocked_since.take();
        if blocked_since.is_some_and(|since| since.elapsed() >= SLOW_AFTER) {
            (self.is_fast, self.sample) = (false, None);
        } else if !self.is_fast {
            let now = Instant::now();
            let sample = self.sample.filter(|(since, _)| now - *since <= FAST_WITHIN);
            let (since, written) = sample.unwrap_or((now, 0));
            self.sample = Some((since, written + bytes));
            self.is_fast = written + bytes >= FAST_BYTES;
        }
        blocked_since.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::{DrainRate, Duration};

    async fn write(rate: &mut DrainRate, times: usize, every_ms: u64) {
        for _ in 0..times {
            rate.blocked();
            tokio::time::advance(Duration::from_millis(every_ms)).await;
            assert!(rate.wrote(16 * 1024));
        }
    }

    #[tokio::test(start_paused = true)]
    async fn connection_starts_slow_becomes_fast_and_is_slow_again_after_blocking() {
        let mut rate = DrainRate::default();
        assert!(!rate.wrote(100));
        write(&mut rate, 100, 13).await;
        assert!(!rate.is_fast(), "10 Mbit/s");
        write(&mut rate, 40, 1).await;
        assert!(rate.is_fast());
        write(&mut rate, 1, 100).await;
        assert!(rate.is_fast(), "a short block must not make the connection slow");
        write(&mut rate, 1, 300).await;
        assert!(!rate.is_fast());
    }
}
