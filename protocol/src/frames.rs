//! Frame encryption and decryption: AES-256-GCM with a key that belongs to one blob. This module handles no
//! other keys and does no network I/O.
//!
//! A frame is up to 32 KiB of plaintext followed by its 16-byte tag. The nonce is the frame's index in its
//! *blob* as a 96-bit big-endian number (chunk n starts at n × frames per chunk). A nonce is never reused,
//! because each blob has a fresh key and is encrypted only once.
//!
//! The associated data is 25 bytes: the blob's id (16), the frame index (8, big-endian), and 1 for the blob's
//! last frame or 0 for any other. A frame therefore decrypts only at its own position in its own blob, and a
//! blob that is truncated at a frame boundary is detected.

pub use crate::aes_gcm::KEY_BYTES;
use crate::aes_gcm::{Key, Library, Nonce};
use std::sync::Arc;
use ullage_model::ids::BlobId;
use ullage_model::limits::{FRAME_BYTES, FRAME_TAG_BYTES};
use ullage_model::units::frames;

/// The plaintext size of a full frame.
#[expect(clippy::cast_possible_truncation, reason = "32 KiB")]
pub const FRAME: usize = FRAME_BYTES as usize;
/// The size of a frame's tag.
#[expect(clippy::cast_possible_truncation, reason = "16")]
pub const TAG: usize = FRAME_TAG_BYTES as usize;
/// The stored size of a full frame.
pub const STORED_FRAME: usize = FRAME + TAG;
const AAD_BYTES: usize = 25;

/// Why a frame could not be decrypted or encrypted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CryptError {
    /// The frame was modified, or belongs to a different position or blob.
    #[error("frame {frame} of {blob} failed authentication")]
    Damaged {
        /// The blob that the frame should belong to.
        blob: BlobId,
        /// The frame's index in the blob.
        frame: u64,
    },
    /// The frame's length is invalid for the cipher.
    #[error("frame {frame} of {blob} has an invalid length")]
    Length { blob: BlobId, frame: u64 },
}

/// The position of a frame in its blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FramePosition {
    /// The index in the blob, counted from 0.
    pub index: u64,
    /// Whether this is the blob's last frame.
    pub last: bool,
}

/// Returns the position in the whole blob of frame `frame_in_chunk` of chunk `index`, for a blob of
/// `blob_bytes`.
#[must_use]
pub fn frame_position(index: u32, frame_in_chunk: u64, chunk_bytes: u64, blob_bytes: u64) -> FramePosition {
    let frame = u64::from(index) * frames(chunk_bytes) + frame_in_chunk;
    FramePosition {
        index: frame,
        last: frame + 1 == frames(blob_bytes),
    }
}

/// A blob's data key, ready to encrypt and decrypt its frames.
#[derive(derive_more::Debug)]
#[debug("BlobKey({blob})")]
pub struct BlobKey {
    blob: BlobId,
    key: Key,
}

impl BlobKey {
    #[must_use]
    pub fn new(blob: BlobId, key: &[u8; KEY_BYTES]) -> Self {
        Self {
            blob,
            key: Key::new(Library::fastest(), key),
        }
    }

    #[must_use]
    pub fn blob(&self) -> BlobId {
        self.blob
    }

    /// Encrypts `frame` in place and returns its tag.
    ///
    /// # Errors
    /// Fails if the frame exceeds the maximum frame size.
    pub fn seal(&self, position: FramePosition, frame: &mut [u8]) -> Result<[u8; TAG], CryptError> {
        let invalid_length = CryptError::Length {
            blob: self.blob,
            frame: position.index,
        };
        if frame.len() > FRAME {
            return Err(invalid_length);
        }
        self.key
            .seal(nonce(position.index), &self.associated_data(position), frame)
            .ok_or(invalid_length)
    }

    /// Like [`BlobKey::seal`], but encrypts `plain` into `sealed`, which saves a copy.
    ///
    /// # Errors
    /// As [`BlobKey::seal`].
    pub fn seal_into(
        &self,
        position: FramePosition,
        plain: &[u8; FRAME],
        sealed: &mut [u8],
    ) -> Result<[u8; TAG], CryptError> {
        let (blob, frame) = (self.blob, position.index);
        self.key
            .seal_into(nonce(frame), &self.associated_data(position), plain, sealed)
            .ok_or(CryptError::Length { blob, frame })
    }

    /// Decrypts `stored`, a frame with its tag, and appends the plaintext to `plain`.
    ///
    /// # Errors
    /// Fails if the data is not that frame of this blob. `plain` is then unchanged.
    pub fn open(
        &self,
        position: FramePosition,
        stored: &[u8],
        plain: &mut Vec<u8>,
    ) -> Result<(), CryptError> {
        let damaged = self.damaged(position);
        let (ciphertext, tag) = stored.split_last_chunk::<TAG>().ok_or(damaged)?;
        let start = plain.len();
        plain.extend_from_slice(ciphertext);
        let associated = self.associated_data(position);
        if !self
            .key
            .open(nonce(position.index), &associated, &mut plain[start..], tag)
        {
            plain.truncate(start);
            return Err(damaged);
        }
        Ok(())
    }

    /// Like [`BlobKey::open`], but overwrites `plain`, which saves a copy.
    ///
    /// # Errors
    /// Fails if the data is not that frame, or `plain` does not have its length. `plain` must then be discarded.
    pub fn open_into(
        &self,
        position: FramePosition,
        stored: &[u8],
        plain: &mut [u8],
    ) -> Result<(), CryptError> {
        let associated = self.associated_data(position);
        let is_authentic = stored.split_last_chunk::<TAG>().is_some_and(|(sealed, tag)| {
            sealed.len() == plain.len()
                && self
                    .key
                    .open_into(nonce(position.index), &associated, sealed, tag, plain)
        });
        is_authentic.then_some(()).ok_or(self.damaged(position))
    }

    fn damaged(&self, position: FramePosition) -> CryptError {
        CryptError::Damaged {
            blob: self.blob,
            frame: position.index,
        }
    }

    fn associated_data(&self, position: FramePosition) -> [u8; AAD_BYTES] {
        let mut bytes = [0; AAD_BYTES];
        bytes[..16].copy_from_slice(&self.blob.to_bytes());
        bytes[16..24].copy_from_slice(&position.index.to_be_bytes());
        bytes[24] = u8::from(position.last);
        bytes
    }
}

/// Decrypts the frames of one copy or data shard. A gateway passes it to a vendor in its own process, so that frames are
/// decrypted in the buffer into which they were read. It cannot be serialized.
#[derive(Clone, Debug)]
pub struct CopyKey {
    pub key: Arc<BlobKey>,
    /// The index in the blob of the copy's first frame.
    pub first_frame: u64,
    pub blob_frames: u64,
}

impl CopyKey {
    /// Decrypts `data`, which is frame `frame` of the copy, in place.
    ///
    /// # Errors
    /// Fails if the data is not that frame. `data` must then be discarded.
    pub fn open(&self, frame: u32, data: &mut [u8], tag: &[u8; TAG]) -> Result<(), CryptError> {
        let index = self.first_frame + u64::from(frame);
        let position = FramePosition {
            index,
            last: index + 1 == self.blob_frames,
        };
        let associated = self.key.associated_data(position);
        let is_authentic = self.key.key.open(nonce(index), &associated, data, tag);
        is_authentic.then_some(()).ok_or(self.key.damaged(position))
    }
}

fn nonce(frame: u64) -> Nonce {
    let mut bytes = Nonce::default();
    bytes[4..].copy_from_slice(&frame.to_be_bytes());
    bytes
}

#[cfg(test)]
mod tests {
    use super::{BlobKey, FramePosition, TAG};
    use ullage_model::ids::{BlobId, SessionId};

    fn key(counter: u64) -> BlobKey {
        let session = SessionId(1);
        BlobKey::new(BlobId { session, counter }, &[3; 32])
    }

    fn name(index: u64, last: bool) -> FramePosition {
        FramePosition { index, last }
    }

    fn check(
        sealed_as: FramePosition,
        opened_as: FramePosition,
        by: &BlobKey,
        change: impl Fn(&mut Vec<u8>),
    ) -> bool {
        let mut stored = b"some plaintext".to_vec();
        let tag = key(1).seal(sealed_as, &mut stored).unwrap();
        stored.extend_from_slice(&tag);
        change(&mut stored);
        let mut plain = b"earlier, ".to_vec();
        let opened = by.open(opened_as, &stored, &mut plain).is_ok();
        let expected = if opened {
            "earlier, some plaintext"
        } else {
            "earlier, "
        };
        assert_eq!(plain, expected.as_bytes());
        opened
    }

    #[test]
    fn frame_decrypts_only_at_its_own_position_in_its_own_blob() {
        let same = |_: &mut Vec<u8>| {};
        assert!(check(name(0, true), name(0, true), &key(1), same));
        assert!(
            !check(name(0, true), name(0, false), &key(1), same),
            "truncated blob"
        );
        assert!(
            !check(name(0, false), name(1, false), &key(1), same),
            "swapped frame"
        );
        assert!(
            !check(name(0, false), name(0, false), &key(2), same),
            "another blob's frame"
        );
    }

    #[test]
    fn detects_any_changed_or_missing_byte() {
        for at in 0..14 + TAG {
            assert!(
                !check(name(4, false), name(4, false), &key(1), |stored| stored[at] ^=
                    0x80),
                "byte {at}"
            );
        }
        for len in 0..14 + TAG {
            assert!(
                !check(name(4, false), name(4, false), &key(1), |stored| stored
                    .truncate(len)),
                "{len}"
            );
        }
    }
}
