//! The traffic of the current calendar month, and the task that keeps it in the data directory.
//!
//! The file is written at shutdown and at intervals, so a crash loses at most the traffic of one interval.

use super::{Meter, Traffic};
use crate::error::AgentError;
use crate::storage::Storage;
use crate::storage::device::data_dir::DataDir;
use chrono::{DateTime, Datelike as _};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_transport::credentials::WallClock;

/// How often the meter is read.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How much longer an idle vendor without a monthly limit waits.
const IDLE_DELAY: Duration = Duration::from_secs(5);
/// The shortest time between two writes of the file, with a monthly limit and without one.
const SAVE_INTERVAL_WITH_LIMIT: Duration = Duration::from_secs(2);
const SAVE_INTERVAL: Duration = Duration::from_secs(60);
/// Less new traffic than this is not worth a write.
const SAVE_BYTES_MIN: u64 = 1 << 20;
/// Heartbeats and probes cause less traffic than this, in bytes per second. It is saved only when it adds up to
/// [`UNSAVED_BYTES_MAX`], so that an idle disk can sleep.
const IDLE_RATE: u64 = 8 * 1024;
const UNSAVED_BYTES_MAX: u64 = 64 << 20;
/// A clock that shows an earlier year has not been set since the machine started.
const YEAR_MIN: u64 = 2025;

/// The content of the file `traffic`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Usage {
    year: u64,
    /// 1 to 12.
    month: u64,
    pub(super) sent_bytes: u64,
    pub(super) received_bytes: u64,
    /// The part of both that was backups of the metadata.
    #[serde(default)]
    pub(super) backup_bytes: u64,
    /// The month that the clock showed before, in case it returns there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    other: Option<OtherMonth>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct OtherMonth {
    date: (u64, u64),
    /// Sent, received, and for backups.
    bytes: [u64; 3],
}

/// Returns the traffic for backups in the month of `now`, as last saved in the data directory `data`. Blocks.
///
/// # Errors
/// Fails if the saved totals cannot be read.
pub fn saved_backup_traffic(data: &Path, now: SystemTime) -> Result<u64, AgentError> {
    let mut usage: Usage = DataDir::read_traffic(data)?.unwrap_or_default();
    usage.add(now, (0, 0));
    Ok(usage.backup_bytes)
}

impl Usage {
    /// Adds traffic at `now`. A later month starts from zero, and a clock that returns to a month continues that month's count.
    pub(super) fn add(&mut self, now: SystemTime, (sent, received): (u64, u64)) {
        let (current, date) = (month_of(now), (self.year, self.month));
        if current > date || (current < date && current.0 >= YEAR_MIN) {
            let bytes = [self.sent_bytes, self.received_bytes, self.backup_bytes];
            [self.sent_bytes, self.received_bytes, self.backup_bytes] = match self.other {
                Some(other) if other.date == current => other.bytes,
                _ if current > date => [0; 3],
                _ => bytes,
            };
            self.other = (date.0 > 0).then_some(OtherMonth { date, bytes });
            (self.year, self.month) = current;
        }
        self.sent_bytes = self.sent_bytes.saturating_add(sent);
        self.received_bytes = self.received_bytes.saturating_add(received);
    }

    /// How much the total differs from that of `other`, in bytes.
    fn difference(&self, other: &Self) -> u64 {
        let sent = self.sent_bytes.abs_diff(other.sent_bytes);
        sent.saturating_add(self.received_bytes.abs_diff(other.received_bytes))
    }
}

/// The year and the month in UTC. A time before 1970 counts as January 1970.
fn month_of(time: SystemTime) -> (u64, u64) {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let date = DateTime::from_timestamp(seconds.cast_signed(), 0).unwrap_or_default();
    (u64::from(date.year().unsigned_abs()), u64::from(date.month()))
}

/// Adds what `meter` counts to the agent's usage until `stop`.
pub(crate) async fn record_usage(
    traffic: Arc<Traffic>,
    storage: Arc<Storage>,
    meter: Arc<Meter>,
    wall: WallClock,
    stop: CancellationToken,
) {
    let (interval, extension) = match traffic.limits.monthly_limit {
        None => (SAVE_INTERVAL, IDLE_DELAY),
        Some(_) => (SAVE_INTERVAL_WITH_LIMIT, Duration::ZERO),
    };
    let (mut saved, mut saved_at) = (*traffic.usage.lock(), Instant::now());
    loop {
        let is_last = stop.is_cancelled();
        let usage = traffic.record(wall(), meter.take());
        let threshold = (IDLE_RATE * saved_at.elapsed().as_secs()).clamp(SAVE_BYTES_MIN, UNSAVED_BYTES_MAX);
        if is_last || (saved_at.elapsed() >= interval && usage.difference(&saved) >= threshold) {
            saved_at = Instant::now();
            match storage.save(move |data_dir| data_dir.save_traffic(&usage)).await {
                Ok(()) => saved = usage,
                Err(error) => {
                    tracing::warn!(%error, "cannot save this month's traffic; a restart would forget some of it");
                    saved_at += SAVE_INTERVAL;
                }
            }
        }
        if is_last {
            return;
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => {}
            () = storage.devices.idleness.pause(POLL_INTERVAL, extension) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, SystemTime, UNIX_EPOCH, Usage, month_of};

    /// 2028-03-01T00:00:00Z, after a leap day.
    const MARCH: u64 = 1_835_481_600;
    const DAY: u64 = 86_400;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(seconds)
    }

    #[test]
    fn months_begin_at_midnight_utc() {
        assert_eq!(month_of(at(0)), (1970, 1));
        assert_eq!(month_of(at(MARCH - 1)), (2028, 2));
        assert_eq!(month_of(at(MARCH)), (2028, 3));
        assert_eq!(month_of(at(MARCH - 60 * DAY)), (2028, 1));
        assert_eq!(month_of(at(MARCH - 60 * DAY - 1)), (2027, 12));
    }

    #[test]
    fn only_a_new_month_resets_the_count() {
        let mut usage = Usage::default();
        let mut sent_after = |seconds| {
            usage.add(at(seconds), (1, 0));
            usage.sent_bytes
        };
        assert_eq!([MARCH - DAY, MARCH - 1, MARCH].map(&mut sent_after), [1, 2, 1]);
        // The clock steps back across midnight, and then the machine starts without a clock.
        assert_eq!([MARCH - 1, MARCH, 0, MARCH].map(&mut sent_after), [3, 2, 3, 4]);
    }

    #[test]
    fn count_survives_a_clock_that_was_wrong() {
        for wrong in [MARCH + 40 * DAY, MARCH - 90 * DAY] {
            let mut usage = Usage::default();
            usage.add(at(MARCH), (5, 0));
            usage.add(at(wrong), (0, 0));
            usage.add(at(MARCH), (1, 0));
            assert_eq!(usage.sent_bytes, 6);
            usage.add(at(MARCH + 31 * DAY), (1, 0));
            assert_eq!(usage.sent_bytes, 1);
        }
    }

    #[test]
    fn monthly_reset_works_after_clock_was_years_ahead() {
        let mut usage = Usage::default();
        usage.add(at(MARCH + 1000 * DAY), (5, 0));
        usage.add(at(MARCH - 1), (1, 0));
        assert_eq!(usage.sent_bytes, 6);
        usage.add(at(MARCH), (1, 0));
        assert_eq!(usage.sent_bytes, 1);
    }
}
