//! Decrypts stored bytes. Every frame is authenticated before any of its bytes are delivered. This module is
//! pure.

use crate::error::VerifyError;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::units::frames;
use ullage_protocol::frames::frame_position;
use ullage_protocol::frames::{BlobKey, CryptError, FRAME, FramePosition, STORED_FRAME, TAG};

/// A range of frames in one chunk, and that chunk's position in its blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FrameSpan {
    /// The chunk's index in its blob.
    pub index: u32,
    pub chunk_plaintext_bytes: u64,
    /// The plaintext size of every chunk of the blob except the last.
    pub chunk_bytes: u64,
    /// The plaintext size of the whole blob.
    pub blob_bytes: u64,
    /// The index of the first frame within the chunk.
    pub first: u64,
    /// The number of frames.
    pub count: u64,
}

impl FrameSpan {
    /// Returns the total plaintext size of the frames.
    #[must_use]
    pub fn plaintext_bytes(&self) -> u64 {
        let end = ((self.first + self.count) * FRAME_BYTES).min(self.chunk_plaintext_bytes);
        end.saturating_sub(self.first * FRAME_BYTES)
    }

    /// Whether the frames are within the chunk, and the chunk is within the blob.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        let start = u64::from(self.index).checked_mul(self.chunk_bytes);
        let end = start.and_then(|start| start.checked_add(self.chunk_plaintext_bytes));
        self.count > 0
            && self
                .first
                .checked_add(self.count)
                .is_some_and(|end| end <= frames(self.chunk_plaintext_bytes))
            && self.chunk_bytes.is_multiple_of(FRAME_BYTES)
            && self.chunk_plaintext_bytes <= self.chunk_bytes
            && end.is_some_and(|end| end <= self.blob_bytes)
    }

    fn frame_bytes(&self, frame: u64) -> usize {
        let rest = self.chunk_plaintext_bytes - (self.first + frame) * FRAME_BYTES;
        usize::try_from(rest.min(FRAME_BYTES)).unwrap_or(FRAME)
    }
}

/// The destination of a span's frames.
pub trait Plaintext {
    fn verified_bytes(&self) -> u64;

    /// Decrypts and appends the next frame.
    ///
    /// # Errors
    /// If the frame fails authentication. Nothing is appended then.
    fn open(&mut self, key: &BlobKey, position: FramePosition, stored: &[u8]) -> Result<(), CryptError>;
}

impl Plaintext for Vec<u8> {
    fn verified_bytes(&self) -> u64 {
        self.len() as u64
    }

    fn open(&mut self, key: &BlobKey, position: FramePosition, stored: &[u8]) -> Result<(), CryptError> {
        key.open(position, stored, self)
    }
}

/// Decrypts the frames of a span as their stored bytes arrive, in buffers of any size.
#[derive(Debug)]
pub struct FrameDecryptor<'a> {
    key: &'a BlobKey,
    span: FrameSpan,
    opened: u64,
    pending: Vec<u8>,
}

impl<'a> FrameDecryptor<'a> {
    /// `span` must be valid; see [`FrameSpan::is_valid`].
    #[must_use]
    pub fn new(key: &'a BlobKey, span: FrameSpan) -> Self {
        Self {
            key,
            span,
            opened: 0,
            pending: Vec::new(),
        }
    }

    /// As [`FrameDecryptor::new`], for stored bytes that begin after the first `frames` of the span.
    #[must_use]
    pub fn after(key: &'a BlobKey, span: FrameSpan, frames: u64) -> Self {
        Self {
            opened: frames,
            ..Self::new(key, span)
        }
    }

    /// Returns the number of completed frames, including those before the first stored byte.
    #[must_use]
    pub fn frames_done(&self) -> u64 {
        self.opened
    }

    /// Decrypts the frames that `stored` completes, and appends their plaintext to `plain`. Frames that
    /// `plain` already holds are skipped, so several requests for one span can fill the same buffer.
    ///
    /// # Errors
    /// If a frame fails authentication or too many bytes arrive. The bytes appended before the error are
    /// verified.
    pub fn push(&mut self, mut stored: &[u8], plain: &mut impl Plaintext) -> Result<(), VerifyError> {
        while !stored.is_empty() {
            if self.opened == self.span.count {
                return Err(VerifyError::TooLong);
            }
            let whole = self.span.frame_bytes(self.opened) + TAG;
            if self.pending.is_empty() && stored.len() >= whole {
                let (frame, rest) = stored.split_at(whole);
                self.open(frame, plain)?;
                stored = rest;
                continue;
            }
            let taken = (whole - self.pending.len()).min(stored.len());
            if self.pending.capacity() == 0 {
                self.pending.reserve_exact(STORED_FRAME);
            }
            self.pending.extend_from_slice(&stored[..taken]);
            stored = &stored[taken..];
            if self.pending.len() == whole {
                let mut frame = std::mem::take(&mut self.pending);
                self.open(&frame, plain)?;
                frame.clear();
                self.pending = frame;
            }
        }
        Ok(())
    }

    /// Counts the next frames, which were decrypted elsewhere into `bytes` of plaintext, and returns their offset in the span.
    ///
    /// # Errors
    /// If they exceed the span.
    pub fn skip(&mut self, bytes: u64) -> Result<u64, VerifyError> {
        let offset = self.opened * FRAME_BYTES;
        if offset + bytes > self.span.plaintext_bytes() {
            return Err(VerifyError::TooLong);
        }
        self.opened += frames(bytes);
        Ok(offset)
    }

    /// Checks that the span is complete after all bytes have been pushed.
    ///
    /// # Errors
    /// If frames are missing.
    pub fn finish(&self) -> Result<(), VerifyError> {
        let missing = self.span.count - self.opened;
        if missing > 0 {
            Err(VerifyError::TooShort { missing })
        } else {
            Ok(())
        }
    }

    fn open(&mut self, stored: &[u8], plain: &mut impl Plaintext) -> Result<(), VerifyError> {
        if plain.verified_bytes() > self.opened * FRAME_BYTES {
            self.opened += 1;
            return Ok(());
        }
        let frame = self.span.first + self.opened;
        let name = frame_position(
            self.span.index,
            frame,
            self.span.chunk_bytes,
            self.span.blob_bytes,
        );
        plain.open(self.key, name, stored)?;
        self.opened += 1;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::{FrameDecryptor, FrameSpan, VerifyError};
    use crate::data::chunker::Chunker;
    use crate::memory::BufferPool;
    use bytes::Bytes;
    use std::sync::Arc;
    use ullage_model::ids::BlobId;
    use ullage_protocol::frames::{BlobKey, FRAME, STORED_FRAME};

    const CHUNK: u64 = 4 * FRAME as u64;

    fn key() -> BlobKey {
        BlobKey::new(BlobId::default(), &[5; 32])
    }

    fn body(len: usize) -> Vec<u8> {
        (0..len).map(|at| u8::try_from(at % 241).unwrap()).collect()
    }

    fn sealed(len: usize) -> Bytes {
        let pool = Arc::new(BufferPool::default());
        let mut chunker = Chunker::new(key(), CHUNK);
        chunker.fill(pool.take(1024, None));
        assert!(chunker.push(&mut Bytes::from(body(len))).unwrap().is_none());
        chunker.finish().unwrap().unwrap().stored
    }

    fn span(len: usize, first: u64, count: u64) -> FrameSpan {
        FrameSpan {
            index: 0,
            chunk_plaintext_bytes: len as u64,
            chunk_bytes: CHUNK,
            blob_bytes: len as u64,
            first,
            count,
        }
    }

    fn open(stored: &[u8], span: FrameSpan, step: usize) -> Result<Vec<u8>, VerifyError> {
        let key = key();
        let mut decryptor = FrameDecryptor::new(&key, span);
        let mut plain = Vec::new();
        for part in stored.chunks(step) {
            decryptor.push(part, &mut plain)?;
        }
        decryptor.finish().map(|()| plain)
    }

    #[test]
    fn decrypts_frames_regardless_of_buffer_boundaries() {
        let len = 2 * FRAME + 100;
        let stored = sealed(len);
        for step in [1000, FRAME, STORED_FRAME, STORED_FRAME + 1, stored.len()] {
            assert_eq!(open(&stored, span(len, 0, 3), step).unwrap(), body(len));
            let tail = open(&stored[STORED_FRAME..], span(len, 1, 2), step).unwrap();
            assert_eq!(tail, body(len)[FRAME..]);
        }
        assert_eq!(span(len, 1, 2).plaintext_bytes(), (FRAME + 100) as u64);
    }

    #[test]
    fn detects_missing_swapped_and_surplus_frames() {
        let len = 2 * FRAME + 100;
        let stored = sealed(len);
        let cut = open(&stored[..2 * STORED_FRAME], span(len, 0, 3), 1000);
        assert_eq!(cut.unwrap_err(), VerifyError::TooShort { missing: 1 });
        assert!(
            open(&stored[..STORED_FRAME], span(len, 1, 1), 1000).is_err(),
            "a frame at the wrong position is rejected"
        );
        assert_eq!(
            open(&stored, span(len, 0, 1), 1000).unwrap_err(),
            VerifyError::TooLong
        );
        let shorter = FrameSpan {
            blob_bytes: 2 * FRAME as u64,
            ..span(2 * FRAME, 0, 2)
        };
        assert!(
            open(&stored[..2 * STORED_FRAME], shorter, 1000).is_err(),
            "a blob truncated at a frame boundary is rejected"
        );
    }

    #[test]
    fn detects_invalid_spans() {
        assert!(span(FRAME + 1, 0, 2).is_valid());
        assert!(!span(FRAME + 1, 0, 3).is_valid());
        assert!(!span(FRAME + 1, 0, 0).is_valid());
        assert!(
            !FrameSpan {
                blob_bytes: 1,
                ..span(FRAME, 0, 1)
            }
            .is_valid()
        );
        assert!(
            !FrameSpan {
                first: u64::MAX,
                ..span(FRAME, 0, 1)
            }
            .is_valid()
        );
    }
}
