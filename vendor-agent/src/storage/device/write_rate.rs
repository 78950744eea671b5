//! Detects whether a device is receiving large records in bulk. Bulk writes bypass the page cache, which is
//! faster. At lower rates, writes use the page cache, so that a read of recently written data does not wait
//! for the disk. The kernel limits that memory.

use std::time::Instant;

/// The size up to which a burst of writes is not bulk.
const BURST_BYTES: u64 = 32 * 1024 * 1024;
/// The sustained rate up to which writes are not bulk. Allocating pages at this rate costs up to 1.5 % of a core for each device
/// (docs/internals/decisions/performance.md).
const BYTES_PER_SECOND: u64 = 8 * 1024 * 1024;

/// A leaky bucket that measures the bytes written.
#[derive(Debug, Default)]
pub(super) struct WriteRate {
    /// At most twice [`BURST_BYTES`], so the bucket is empty eight seconds after any burst.
    level: u64,
    counted_at: Option<Instant>,
}

impl WriteRate {
    /// Counts `bytes` written at `now`, and returns whether they are a bulk write.
    pub(super) fn count(&mut self, bytes: u64, now: Instant) -> bool {
        let before = self.counted_at.unwrap_or(now);
        self.counted_at = Some(before.max(now));
        let leaked =
            now.saturating_duration_since(before).as_micros() * u128::from(BYTES_PER_SECOND) / 1_000_000;
        let left = self
            .level
            .saturating_sub(u64::try_from(leaked).unwrap_or(u64::MAX));
        self.level = left.saturating_add(bytes).min(2 * BURST_BYTES);
        self.level > BURST_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::WriteRate;
    use std::time::{Duration, Instant};

    #[test]
    fn bulk_mode_follows_write_rate_and_resets_after_pause() {
        let (mut write_rate, mut now) = (WriteRate::default(), Instant::now());
        let mut cached_of = |mebibytes, every_ms| {
            let cached = (0..mebibytes).filter(|_| {
                now += Duration::from_millis(every_ms);
                !write_rate.count(1 << 20, now)
            });
            cached.count()
        };
        assert_eq!(cached_of(1000, 0), 32, "a single burst");
        assert_eq!(cached_of(1000, 100), 0, "10 MiB/s");
        assert_eq!(cached_of(1, 8000), 1, "after a pause");
        assert_eq!(cached_of(1000, 200), 1000, "5 MiB/s");
    }
}
