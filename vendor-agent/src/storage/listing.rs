//! The format in which the local FAT is listed to operators and gateways.

use super::local_fat::CopyEntry;
use serde::{Deserialize, Serialize};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_protocol::chunk::LocalFatCopy;

/// A copy in the listing of the local FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalCopy {
    pub copy: CopyId,
    /// The plaintext size of its chunk.
    pub plaintext_bytes: u64,
    /// All pieces are present.
    pub complete: bool,
    /// Its lease is closed and the FAT lists it.
    pub kept: bool,
    /// Its deletion has started.
    pub erased: bool,
    pub pieces: Vec<LocalPiece>,
}

/// A piece in the listing of the local FAT.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocalPiece {
    pub device: DeviceId,
    /// The index within the chunk of the piece's first frame.
    pub first_frame: u32,
    /// The number of frames in the piece.
    pub frames: u32,
    /// The segment that contains its record.
    pub segment: u64,
    /// The offset of its record in the segment.
    pub offset: u32,
    /// The size of its record.
    pub bytes: u32,
}

impl From<LocalCopy> for LocalFatCopy {
    fn from(copy: LocalCopy) -> Self {
        Self {
            copy: copy.copy,
            plaintext_bytes: copy.plaintext_bytes,
            devices: copy.pieces.iter().map(|piece| piece.device).collect(),
            complete: copy.complete,
        }
    }
}

impl From<CopyEntry> for LocalCopy {
    fn from(entry: CopyEntry) -> Self {
        Self {
            copy: entry.copy,
            plaintext_bytes: entry.pieces.first().map_or(0, |(_, piece)| piece.plaintext_bytes),
            complete: entry.is_complete(),
            kept: !entry.kept.is_empty(),
            erased: !entry.tombstones.is_empty(),
            pieces: entry
                .pieces
                .into_iter()
                .map(|(first_frame, piece)| LocalPiece {
                    device: piece.device,
                    first_frame,
                    frames: piece.frames,
                    segment: piece.segment,
                    offset: piece.offset,
                    bytes: piece.bytes,
                })
                .collect(),
        }
    }
}
