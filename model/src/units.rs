//! Size calculations, from plaintext bytes to stored bytes and disk space, and the parsing and formatting of
//! sizes and durations. `disk_space` is the only rule for how much space a chunk uses.

mod human_readable;
mod rate;
mod share;

use crate::limits::{
    ALIGNED_RECORD_BYTES, BLOCK_BYTES, FRAME_BYTES, FRAME_CRC_BYTES, FRAME_TAG_BYTES, RECORD_HEADER_BYTES,
};
pub use human_readable::{
    Amount, bytes, count, format_bytes, milliseconds, money, parse_bytes, parse_duration, parse_milliseconds,
    parse_seconds, reject_forgotten_unit, seconds,
};
pub use rate::{format_rate, parse_byte_rate, parse_rate, rate};
pub use share::{PARTS, as_share, parse_share, percent, share};
use std::time::Duration;

/// Returns the number of frames in a chunk of `plaintext_bytes`. An empty chunk has none.
#[must_use]
pub fn frames(plaintext_bytes: u64) -> u64 {
    plaintext_bytes.div_ceil(FRAME_BYTES)
}

/// Returns the size of a chunk as it is sent and stored: its frames, each with its tag.
#[must_use]
pub fn stored_bytes(plaintext_bytes: u64) -> u64 {
    // A peer may send any length. Saturate, so that the limit checks reject it instead of the sum panicking.
    plaintext_bytes.saturating_add(frames(plaintext_bytes).saturating_mul(FRAME_TAG_BYTES))
}

/// Returns the device space, in bytes, that a chunk of `plaintext_bytes` uses on one vendor when it is split
/// into `pieces`. Each piece is a record with a header, a checksum per frame and, if it is large, block
/// alignment. Gateways, metad and agents all use this rule. It is an upper bound: the records never use more.
///
/// A chunk may be split into fewer pieces than requested; a chunk of one frame is always one piece. Callers
/// pass the class's number when they reserve space, and the number from the receipt when they commit it.
#[must_use]
pub fn disk_space(plaintext_bytes: u64, pieces: u32) -> u64 {
    let pieces = u64::from(pieces.max(1)).min(frames(plaintext_bytes).max(1));
    let checks = frames(plaintext_bytes).saturating_mul(FRAME_CRC_BYTES);
    let payload = stored_bytes(plaintext_bytes).saturating_add(checks);
    let bytes = payload.saturating_add(pieces * RECORD_HEADER_BYTES);
    if bytes < ALIGNED_RECORD_BYTES {
        bytes
    } else {
        // Each piece may be padded at its start, because its first block is kept when a hole is punched, and
        // at its end.
        bytes.saturating_add(pieces * 2 * BLOCK_BYTES)
    }
}

/// Returns how long the rest of `total` takes if `done` took `elapsed`, or `None` while the rate is unknown.
#[must_use]
pub fn remaining_time(elapsed: Duration, done: u64, total: u64) -> Option<Duration> {
    let rest = u128::from(total.saturating_sub(done));
    let milliseconds = elapsed
        .as_millis()
        .checked_mul(rest)?
        .checked_div(u128::from(done))?;
    u64::try_from(milliseconds).ok().map(Duration::from_millis)
}

#[cfg(test)]
mod tests {
    use super::{disk_space, frames, stored_bytes};
    use crate::limits::{CHUNK_BYTES_DEFAULT, FRAME_BYTES};

    #[test]
    fn disk_space_covers_stored_bytes_and_grows_with_length_and_pieces() {
        let mut last = 0;
        for len in [
            0,
            1,
            4096,
            FRAME_BYTES - 1,
            FRAME_BYTES,
            FRAME_BYTES + 1,
            CHUNK_BYTES_DEFAULT,
        ] {
            assert!(disk_space(len, 1) >= stored_bytes(len));
            assert!(disk_space(len, 1) >= last);
            assert!(disk_space(len, 4) >= disk_space(len, 1));
            last = disk_space(len, 1);
        }
        assert_eq!(frames(FRAME_BYTES + 1), 2);
    }

    #[test]
    fn sizes_saturate_for_huge_lengths() {
        for pieces in [0, 1, u32::MAX] {
            assert_eq!(stored_bytes(u64::MAX), u64::MAX);
            assert_eq!(disk_space(u64::MAX, pieces), u64::MAX);
        }
    }
}
