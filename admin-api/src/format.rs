//! Formatting of times and IDs in responses.

use chrono::{DateTime, SecondsFormat};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::ChunkId;

/// The last moment with a four-digit year: 9999-12-31T23:59:59.999Z.
const LAST_MS: i64 = 253_402_300_799_999;

/// Formats a time like `2015-10-21T07:28:00.000Z`.
pub(crate) fn timestamp(time: WallTime) -> String {
    let unix_ms = i64::try_from(time.0).unwrap_or(LAST_MS).min(LAST_MS);
    let time = DateTime::from_timestamp_millis(unix_ms).unwrap_or_default();
    time.to_rfc3339_opts(SecondsFormat::Millis, true)
}

pub(crate) fn chunk_name(chunk: ChunkId) -> String {
    format!("{}.{}", chunk.lease.0, chunk.counter)
}

/// Formats a metadata node's ID as its certificate does.
pub(crate) fn node_name(node: u64) -> String {
    format!("{node:016x}")
}

#[cfg(test)]
mod tests {
    use super::timestamp;
    use ullage_model::cluster_time::WallTime;

    #[test]
    fn timestamps_have_milliseconds_and_a_four_digit_year() {
        assert_eq!(timestamp(WallTime(0)), "1970-01-01T00:00:00.000Z");
        assert_eq!(timestamp(WallTime(1_445_412_480_123)), "2015-10-21T07:28:00.123Z");
        assert_eq!(timestamp(WallTime(u64::MAX)), "9999-12-31T23:59:59.999Z");
    }
}
