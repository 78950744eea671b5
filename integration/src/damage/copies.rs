//! Counts the intact copies of each chunk by reading the vendors' segment files, as `storage/device/record.rs` specifies them.
//! This works while the store is stopped, and does not depend on what a damaged store believes.

use crate::layout::segment_files;
use crate::process::read_sparse;
use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use ullage_model::ids::{ChunkId, CopyId, LeaseId};

const HEADER_BYTES: usize = 112;
const RECORD_ALIGNMENT: usize = 8;
/// The plaintext, its tag and a checksum.
const STORED_FRAME_BYTES: usize = 32_768 + 16 + 4;
const KIND_PIECE: u8 = 1;
const KIND_TOMBSTONE: u8 = 2;

/// The number of vendors with a complete, valid and undeleted copy, by the chunk's name in the admin API.
#[derive(Default)]
pub struct Copies(BTreeMap<String, usize>);

impl Copies {
    /// Reads the segments under the directory of each vendor.
    pub fn count(vendors: &[PathBuf]) -> anyhow::Result<Self> {
        let mut copies = Self::default();
        for vendor in vendors {
            for chunk in intact_chunks(vendor)? {
                *copies
                    .0
                    .entry(format!("{}.{}", chunk.lease.0, chunk.counter))
                    .or_default() += 1;
            }
        }
        Ok(copies)
    }

    #[must_use]
    pub fn of(&self, chunk: &str) -> usize {
        self.0.get(chunk).copied().unwrap_or(0)
    }
}

fn intact_chunks(vendor: &Path) -> anyhow::Result<BTreeSet<ChunkId>> {
    let mut records = Records::default();
    for segment in segment_files(vendor) {
        let parts = match read_sparse(&segment) {
            // Compaction has removed the segment, so its records may be in one that was not listed.
            Err(error) if error.kind() == ErrorKind::NotFound => return intact_chunks(vendor),
            parts => parts?,
        };
        for (_, bytes) in parts {
            let mut offset = 0;
            while offset < bytes.len() {
                if bytes[offset..].starts_with(&[0; 4096]) {
                    offset += 4096;
                    continue;
                }
                let length = records.read(&bytes[offset..]).unwrap_or(1);
                offset += length.next_multiple_of(RECORD_ALIGNMENT);
            }
        }
    }
    let copies = records.missing_pieces.iter();
    let intact = copies.filter(|(copy, missing)| missing.is_empty() && !records.deleted.contains(copy));
    Ok(intact.map(|(copy, _)| copy.chunk).collect())
}

#[derive(Default)]
struct Records {
    missing_pieces: BTreeMap<CopyId, BTreeSet<u16>>,
    deleted: BTreeSet<CopyId>,
}

impl Records {
    /// Returns the length of the record at the start of `bytes`, or `None` if there is no valid one.
    fn read(&mut self, bytes: &[u8]) -> Option<usize> {
        let header = bytes.get(..HEADER_BYTES).filter(|it| it.starts_with(b"ULGR"))?;
        if crc32c(&[&header[..8], &header[12..]]) != header[8..12] {
            return None;
        }
        let length = HEADER_BYTES + usize::try_from(u32::from_le_bytes(field(header, 12)?)).ok()?;
        let payload = bytes.get(HEADER_BYTES..length)?;
        match header[5] {
            KIND_PIECE => self.read_piece(header, payload)?,
            KIND_TOMBSTONE => self.read_tombstones(verified(&[], payload)?)?,
            _ => {}
        }
        Some(length)
    }

    fn read_piece(&mut self, header: &[u8], payload: &[u8]) -> Option<()> {
        let copy: [u8; CopyId::BYTES] = field(header, 24)?;
        let first_frame = u32::from_le_bytes(field(header, 52)?);
        for (number, frame) in (first_frame..).zip(payload.chunks(STORED_FRAME_BYTES)) {
            verified(&[&copy[..], &number.to_le_bytes()].concat(), frame)?;
        }
        let pieces = u16::from_le_bytes(field(header, 48)?);
        let missing = self.missing_pieces.entry(CopyId::from_bytes(&copy));
        let missing = missing.or_insert_with(|| (0..pieces).collect());
        missing.remove(&u16::from_le_bytes(field(header, 46)?));
        Some(())
    }

    /// In postcard, the list consists only of variable-length integers.
    fn read_tombstones(&mut self, list: &[u8]) -> Option<()> {
        let mut numbers = list.split_inclusive(|byte| byte & 0x80 == 0).map(|bytes| {
            let digits = bytes.iter().rev();
            digits.fold(0, |number, byte| (number << 7) | u64::from(byte & 0x7f))
        });
        for _ in 0..numbers.next()? {
            let chunk = ChunkId {
                lease: LeaseId(numbers.next()?),
                counter: u32::try_from(numbers.next()?).ok()?,
            };
            let lease = LeaseId(numbers.next()?);
            self.deleted.insert(CopyId { chunk, lease });
            // Skip the pairs of a device and a segment.
            for _ in 0..numbers.next()? {
                numbers.nth(1)?;
            }
        }
        Some(())
    }
}

fn field<const N: usize>(header: &[u8], offset: usize) -> Option<[u8; N]> {
    header[offset..].first_chunk().copied()
}

/// Returns `bytes` without their trailing checksum, which also covers `prefix`, if it matches.
fn verified<'a>(prefix: &[u8], bytes: &'a [u8]) -> Option<&'a [u8]> {
    let (body, checksum) = bytes.split_last_chunk::<4>()?;
    (crc32c(&[prefix, body]) == *checksum).then_some(body)
}

fn crc32c(parts: &[&[u8]]) -> [u8; 4] {
    static TABLE: LazyLock<Vec<u32>> = LazyLock::new(|| {
        let shift = |crc: u32, _| (crc >> 1) ^ ((crc & 1) * 0x82f6_3b78);
        (0..256).map(|byte| (0..8).fold(byte, shift)).collect()
    });
    let table = TABLE.as_slice();
    let mut crc = u32::MAX;
    for part in parts {
        for byte in *part {
            crc = table[((crc ^ u32::from(*byte)) & 0xff) as usize] ^ (crc >> 8);
        }
    }
    (!crc).to_le_bytes()
}
