//! The keys and row types of the local FAT's index. Other modules read and write them.
//!
//! All rows are in one column family, so that a flush is atomic: the data on disk is always a prefix of the
//! batches written. Numbers in keys are big-endian.
//!
//! | key | row |
//! |---|---|
//! | `c` copy(20) `p` first frame(4) | [`PieceRow`] |
//! | `c` copy(20) `e` device(4) | [`TombstoneRow`]: the copy is deleted, and the tombstone is on that device |
//! | `c` copy(20) `k` device(4) | empty: the copy is to be kept, and the record of that decision is on that device |
//! | `l` lease(8) | empty: the copies under this lease have not all been evaluated |
//! | `m` device(4) | [`PositionRow`]: all records of the device before this position are in the index |
//! | `s` device(4) segment(8) | [`SegmentRow`] |
//! | `x` device(4) | [`ClosedRow`]: the device's newest record of closed leases |
//!
//! Rows are encoded by [`ullage_model::codec`].

use crate::storage::device::record::{ClosedState, PieceHeader, Tombstone};
use crate::storage::device::{Location, Position};
use serde::{Deserialize, Serialize};
use ullage_model::ids::{CopyId, DeviceId, Digest, LeaseId, SessionId};

/// The length of the prefix that all rows of a copy share: `c` and the copy id.
pub const COPY_PREFIX: usize = 1 + CopyId::BYTES;

/// A piece of a copy, and its location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PieceRow {
    pub device: DeviceId,
    pub segment: u64,
    /// The offset of the record in the segment.
    pub offset: u32,
    /// The size of the record.
    pub bytes: u32,
    /// The index of the piece within the copy.
    pub piece: u16,
    /// The number of pieces in the copy.
    pub pieces: u16,
    /// The number of frames in the piece.
    pub frames: u32,
    /// The plaintext size of the whole chunk.
    pub plaintext_bytes: u64,
    /// BLAKE3 of the whole chunk's stored bytes.
    pub digest: Digest,
    /// The session that sent the chunk.
    pub session: SessionId,
    /// The segments that may still contain dead records of the same piece.
    pub stale: Vec<(DeviceId, u64)>,
}

impl PieceRow {
    #[must_use]
    pub fn new(device: DeviceId, location: Location, piece: &PieceHeader) -> Self {
        Self {
            device,
            segment: location.segment,
            offset: location.offset,
            bytes: location.bytes,
            piece: piece.piece,
            pieces: piece.pieces,
            frames: piece.frames,
            plaintext_bytes: piece.plaintext_bytes,
            digest: piece.digest,
            session: piece.session,
            stale: Vec::new(),
        }
    }

    /// Returns the location of the record on its device.
    #[must_use]
    pub fn location(&self) -> Location {
        Location {
            segment: self.segment,
            offset: self.offset,
            bytes: self.bytes,
        }
    }

    /// Reconstructs the piece's record header.
    #[must_use]
    pub fn header(&self, copy: CopyId, first_frame: u32) -> PieceHeader {
        PieceHeader {
            copy,
            piece: self.piece,
            pieces: self.pieces,
            first_frame,
            frames: self.frames,
            plaintext_bytes: self.plaintext_bytes,
            digest: self.digest,
            session: self.session,
        }
    }
}

/// A tombstone: the location of its record, and the records that it deletes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TombstoneRow {
    /// The segment that contains the tombstone's record.
    pub segment: u64,
    /// The offset of that record.
    pub offset: u32,
    /// The segments that contain dead records of the copy.
    pub killed: Vec<(DeviceId, u64)>,
}

impl TombstoneRow {
    /// Creates the row for one entry of a tombstone record.
    #[must_use]
    pub fn new(location: Location, item: &Tombstone) -> Self {
        Self {
            segment: location.segment,
            offset: location.offset,
            killed: item.killed.clone(),
        }
    }
}

/// The position up to which a device's records are indexed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PositionRow {
    pub segment: u64,
    pub offset: u64,
}

impl From<Position> for PositionRow {
    fn from(position: Position) -> Self {
        Self {
            segment: position.segment,
            offset: position.offset,
        }
    }
}

/// The number of bytes in a segment that are still needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SegmentRow {
    /// The bytes of pieces that the local FAT lists.
    pub live: u64,
    /// The bytes of control records. Whether they are still needed is determined when the segment is
    /// compacted.
    pub control: u64,
}

/// The newest record of closed leases on a device, with its location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClosedRow {
    pub segment: u64,
    pub offset: u32,
    pub state: ClosedState,
}

/// Returns the key prefix of all rows of a copy.
#[must_use]
pub fn copy_prefix(copy: CopyId) -> [u8; COPY_PREFIX] {
    let mut key = [b'c'; COPY_PREFIX];
    key[1..].copy_from_slice(&copy.to_bytes());
    key
}

fn copy_key(copy: CopyId, kind: u8, number: u32) -> [u8; COPY_PREFIX + 5] {
    let mut key = [kind; COPY_PREFIX + 5];
    key[..COPY_PREFIX].copy_from_slice(&copy_prefix(copy));
    key[COPY_PREFIX + 1..].copy_from_slice(&number.to_be_bytes());
    key
}

/// Returns the key of a [`PieceRow`].
#[must_use]
pub fn piece_key(copy: CopyId, first_frame: u32) -> [u8; COPY_PREFIX + 5] {
    copy_key(copy, b'p', first_frame)
}

/// Returns the key of a [`TombstoneRow`].
#[must_use]
pub fn tombstone_key(copy: CopyId, device: DeviceId) -> [u8; COPY_PREFIX + 5] {
    copy_key(copy, b'e', device.0)
}

/// Returns the key of a keep mark.
#[must_use]
pub fn kept_key(copy: CopyId, device: DeviceId) -> [u8; COPY_PREFIX + 5] {
    copy_key(copy, b'k', device.0)
}

/// Parses the key of a copy's row into the copy, the kind and the number.
#[must_use]
pub fn parse_copy_key(key: &[u8]) -> Option<(CopyId, u8, u32)> {
    let key: &[u8; COPY_PREFIX + 5] = key.try_into().ok()?;
    let copy: &[u8; CopyId::BYTES] = key[1..COPY_PREFIX].try_into().ok()?;
    let number = u32::from_be_bytes(key[COPY_PREFIX + 1..].try_into().ok()?);
    (key[0] == b'c').then(|| (CopyId::from_bytes(copy), key[COPY_PREFIX], number))
}

/// Returns the key that marks a lease as not fully evaluated.
#[must_use]
pub fn lease_key(lease: LeaseId) -> [u8; 9] {
    let mut key = [b'l'; 9];
    key[1..].copy_from_slice(&lease.0.to_be_bytes());
    key
}

/// Returns the key of a device's [`PositionRow`] (`m`) or [`ClosedRow`] (`x`).
#[must_use]
pub fn device_key(kind: u8, device: DeviceId) -> [u8; 5] {
    let mut key = [kind; 5];
    key[1..].copy_from_slice(&device.0.to_be_bytes());
    key
}

/// Returns the key of a [`SegmentRow`].
#[must_use]
pub fn segment_key(device: DeviceId, segment: u64) -> [u8; 13] {
    let mut key = [b's'; 13];
    key[1..5].copy_from_slice(&device.0.to_be_bytes());
    key[5..].copy_from_slice(&segment.to_be_bytes());
    key
}

ullage_model::codec::versioned!(PieceRow, TombstoneRow as "ErasedRow", PositionRow, SegmentRow, ClosedRow);
