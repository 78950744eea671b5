//! Reads consecutive frames of one record from a device, and verifies them.

use super::{Buffers, PART_FRAMES};
use crate::error::DeviceError;
use crate::storage::device::record::{FRAME_STRIDE, HEADER_BYTES, PieceHeader, finish, frame_crc};
use crate::storage::device::{Device, Location, Wait};
use bytes::Bytes;
use std::io::IoSliceMut;
use std::sync::Arc;
use ullage_model::ids::DeviceId;
use ullage_protocol::frames::{CopyKey, CryptError, STORED_FRAME, TAG};

/// Frames of one piece that are read together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Window {
    pub(super) device: DeviceId,
    pub(super) location: Location,
    pub(super) piece: PieceHeader,
    pub(super) first_frame: u32,
    pub(super) frames: u32,
}

impl Window {
    fn offset(&self) -> u64 {
        let skipped = u64::from(self.first_frame - self.piece.first_frame) * FRAME_STRIDE;
        u64::from(self.location.offset) + HEADER_BYTES as u64 + skipped
    }

    /// Returns the window's frame numbers within the chunk.
    pub(super) fn frames(&self) -> std::ops::Range<u32> {
        self.first_frame..self.first_frame + self.frames
    }

    /// Returns the stored size of one frame.
    fn frame_bytes(&self, frame: u32) -> usize {
        usize::try_from(self.piece.frame_bytes(frame)).unwrap_or(usize::MAX)
    }

    /// Returns the window truncated to at most `frames` frames.
    pub(super) fn truncate(self, frames: u32) -> Self {
        Self {
            frames: self.frames.min(frames),
            ..self
        }
    }

    /// A gateway that splits a chunk into several requests usually sends the others next, so a window at the start of a record
    /// announces all of it.
    pub(super) fn prefetch(&self, device: &dyn Device) -> Result<bool, DeviceError> {
        let needed = self.offset()..self.offset() + self.bytes() as u64;
        let likely_end = if self.first_frame == self.piece.first_frame {
            needed.start + self.piece.payload_bytes()
        } else {
            needed.end
        };
        device.prefetch(self.location.segment, needed, likely_end)
    }

    /// Returns the window's size on disk, in bytes.
    pub(super) fn bytes(&self) -> usize {
        let frames = PieceHeader {
            first_frame: self.first_frame,
            frames: self.frames,
            ..self.piece
        };
        usize::try_from(frames.payload_bytes()).unwrap_or(usize::MAX)
    }
}

/// The reason why a window could not be read.
#[derive(Debug, thiserror::Error)]
pub(super) enum WindowError {
    #[error(transparent)]
    Device(#[from] DeviceError),
    #[error("frame checksum mismatch")]
    Damaged,
    #[error(transparent)]
    Unauthentic(#[from] CryptError),
}

/// The size of a frame's checksum on disk.
const CHECKSUM_BYTES: usize = 4;

/// Reads and verifies the frames of a window. Returns their plaintext if there is a `key`, and otherwise their stored bytes.
/// The checksums between them, and with a key also the tags, are scattered into a separate buffer.
pub(super) fn read_frames(
    device: &dyn Device,
    window: &Window,
    wait: Wait,
    buffers: &Arc<Buffers>,
    key: Option<&CopyKey>,
) -> Result<Vec<Bytes>, WindowError> {
    let tag_bytes = if key.is_some() { TAG } else { 0 };
    let stride = STORED_FRAME - tag_bytes;
    let trailer_bytes = tag_bytes + CHECKSUM_BYTES;
    let mut parts: Vec<_> = window
        .frames()
        .step_by(PART_FRAMES as usize)
        .map(|first| {
            let frames = first..window.frames().end.min(first.saturating_add(PART_FRAMES));
            buffers.take(frames.map(|frame| window.frame_bytes(frame) - tag_bytes).sum())
        })
        .collect();
    let mut trailers = vec![[0; TAG + CHECKSUM_BYTES]; window.frames as usize];
    let mut slices = Vec::with_capacity(2 * trailers.len());
    let frames = parts.iter_mut().flat_map(|part| part.as_mut().chunks_mut(stride));
    for (data, trailer) in frames.zip(&mut trailers) {
        slices.extend([
            IoSliceMut::new(data),
            IoSliceMut::new(&mut trailer[..trailer_bytes]),
        ]);
    }
    device.read_into(window.location.segment, window.offset(), &mut slices, wait)?;
    let frames = parts.iter_mut().flat_map(|part| part.as_mut().chunks_mut(stride));
    for ((data, trailer), frame) in frames.zip(&trailers).zip(window.frames()) {
        if let Some(key) = key {
            let [tag @ .., _, _, _, _] = trailer;
            if let Err(error) = key.open(frame, data, tag) {
                // Decryption has overwritten the bytes, so they are read again for their checksums.
                read_frames(device, window, wait, buffers, None)?;
                return Err(error.into());
            }
        } else {
            let mut crc = frame_crc(window.piece.copy, frame);
            crc.update(data);
            if finish(&crc).to_le_bytes() != trailer[..CHECKSUM_BYTES] {
                return Err(WindowError::Damaged);
            }
        }
    }
    Ok(parts.into_iter().map(Bytes::from).collect())
}
