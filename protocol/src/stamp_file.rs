//! The file in which a device keeps the last signed position of the metadata. Its vendor writes it, and a node reads it before it starts.
//!
//! The file has two slots, which are overwritten in turn. That works on a full disk, and a torn write leaves the previous stamp. Each
//! slot is a line of JSON and a line with its BLAKE3 hash, padded with newlines.

use crate::witness::SignedPosition;
use serde::{Deserialize, Serialize};

/// The name of the file in a device's directory.
pub const FILE: &str = "ullage-stamp";
pub const SLOT_BYTES: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Slot {
    /// Counts the writes. Even numbers are stored in the first slot.
    pub sequence: u64,
    pub seen: SignedPosition,
}

impl Slot {
    /// Returns the newest intact slot of a file.
    #[must_use]
    pub fn newest(file: &[u8]) -> Option<Self> {
        let decode = |slot: &[u8]| {
            let mut lines = slot.split(|byte| *byte == b'\n');
            let json = lines.next()?;
            let is_intact = lines.next()? == blake3::hash(json).to_hex().as_bytes();
            serde_json::from_slice::<Self>(json).ok().filter(|_| is_intact)
        };
        file.chunks(SLOT_BYTES)
            .filter_map(decode)
            .max_by_key(|slot| slot.sequence)
    }

    #[must_use]
    pub fn offset(&self) -> u64 {
        self.sequence % 2 * SLOT_BYTES as u64
    }

    pub fn encode(&self) -> serde_json::Result<Vec<u8>> {
        let json = serde_json::to_string(self)?;
        let mut bytes = format!("{json}\n{}", blake3::hash(json.as_bytes()).to_hex()).into_bytes();
        bytes.resize(SLOT_BYTES, b'\n');
        Ok(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::{SignedPosition, Slot};
    use ullage_model::fat::lineage::HistoryPosition;
    use ullage_model::ids::ClusterId;
    use ullage_model::signature::{PublicKey, Signature};

    #[test]
    fn damaged_slot_leaves_the_previous_stamp() {
        let slot = |sequence| Slot {
            sequence,
            seen: SignedPosition {
                cluster: ClusterId(u128::MAX),
                founded: u64::MAX,
                position: HistoryPosition {
                    leadership: u64::MAX,
                    index: sequence,
                },
                issuer: PublicKey([255; 32]),
                signature: Signature(vec![255; 64].into()),
            },
        };
        let newer = slot(2).encode().unwrap();
        let file = [newer.clone(), slot(1).encode().unwrap()].concat();
        assert_eq!(Slot::newest(&file), Some(slot(2)));
        for offset in 0..newer.trim_ascii_end().len() {
            let mut damaged = file.clone();
            damaged[offset] ^= 1;
            assert_eq!(Slot::newest(&damaged), Some(slot(1)), "{offset}");
        }
    }
}
