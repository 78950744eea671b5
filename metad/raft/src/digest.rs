//! A running digest of everything that the state machine has written: a hash chain over the changes of each
//! entry. Replicas with the same digest at the same index hold the same state.

use parking_lot::Mutex;
use std::collections::VecDeque;
use ullage_model::store::Change;

/// The number of entries between two digests that are kept for comparison.
pub const DIGEST_EVERY_ENTRIES: u64 = 4096;
/// The number of digests that are kept.
const DIGESTS_KEPT: usize = 32;

/// The bytes that [`extend`] adds to the key and value of a change: four lengths, the column's name and a
/// flag byte.
const CHANGE_FRAMING_BYTES: usize = 4 * 8 + 16;

/// A BLAKE3 hash of the chain.
pub type Digest = [u8; 32];

/// Returns the digest after an entry, computed from the previous digest, the entry's index and its changes.
pub fn extend(before: &Digest, index: u64, changes: &[Change]) -> Digest {
    let bytes = |change: &Change| change.key.len() + change.value.as_ref().map_or(0, |value| value.len());
    let bytes: usize = changes
        .iter()
        .map(|change| bytes(change) + CHANGE_FRAMING_BYTES)
        .sum();
    // Hash one buffer, because hashing piece by piece takes twice as long.
    let mut hashed = Vec::with_capacity(before.len() + 8 + bytes);
    hashed.extend_from_slice(before);
    hashed.extend_from_slice(&index.to_le_bytes());
    let mut sized = |bytes: &[u8]| {
        hashed.extend_from_slice(&(bytes.len() as u64).to_le_bytes());
        hashed.extend_from_slice(bytes);
    };
    for Change { column, key, value } in changes {
        sized(column.name().as_bytes());
        sized(key);
        match value {
            Some(value) => {
                sized(&[1]);
                sized(value);
            }
            None => sized(&[0]),
        }
    }
    *blake3::hash(&hashed).as_bytes()
}

/// The most recent digests at indexes that are multiples of an interval, which is [`DIGEST_EVERY_ENTRIES`] by
/// default.
#[derive(Debug)]
pub struct DigestPoints {
    every: u64,
    points: Mutex<VecDeque<(u64, Digest)>>,
}

impl Default for DigestPoints {
    fn default() -> Self {
        Self::every(DIGEST_EVERY_ENTRIES)
    }
}

impl DigestPoints {
    /// Records a digest every `entries` entries.
    #[must_use]
    pub fn every(entries: u64) -> Self {
        Self {
            every: entries.max(1),
            points: Mutex::default(),
        }
    }

    pub fn record(&self, index: u64, digest: &Digest) {
        if !index.is_multiple_of(self.every) {
            return;
        }
        let mut points = self.points.lock();
        points.push_back((index, *digest));
        if points.len() > DIGESTS_KEPT {
            points.pop_front();
        }
    }

    /// Returns the kept (index, digest) pairs, oldest first.
    #[must_use]
    pub fn all(&self) -> Vec<(u64, Digest)> {
        self.points.lock().iter().copied().collect()
    }
}
