//! Splits plaintext into chunks and encrypts it frame by frame into one buffer per chunk. Only a frame that
//! arrives in several parts is copied first. The module is pure apart from its buffers, and does not know where chunks are sent.

use crate::memory::PooledBuffer;
use bytes::{Buf, Bytes};
use ullage_model::ids::Digest;
use ullage_protocol::frames::{BlobKey, CryptError, FRAME, FramePosition};

/// An encrypted chunk, in the form in which it is sent and stored.
#[derive(Clone, Debug)]
pub struct SealedChunk {
    /// The chunk's index in its blob.
    pub index: u32,
    pub plaintext_bytes: u64,
    /// The encrypted frames with their authentication tags.
    pub stored: Bytes,
}

impl SealedChunk {
    /// Computes the BLAKE3 digest of the stored bytes, which takes one pass over them.
    #[must_use]
    pub fn digest(&self) -> Digest {
        Digest::of(&self.stored)
    }
}

/// Splits one blob into chunks.
#[derive(Debug)]
pub struct Chunker {
    key: BlobKey,
    chunk_bytes: u64,
    frame: u64,
    index: u32,
    total: u64,
    filling: Option<PartialChunk>,
}

#[derive(Debug)]
struct PartialChunk {
    /// Beyond `written`, it may hold another request's data.
    buffer: PooledBuffer,
    written: usize,
    /// The offset in the buffer of the frame that is being filled, which is still plaintext.
    frame_start: usize,
    plaintext_bytes: u64,
}

impl Chunker {
    /// Creates a chunker that encrypts with `key`. `chunk_bytes` must be a whole number of frames.
    #[must_use]
    pub fn new(key: BlobKey, chunk_bytes: u64) -> Self {
        Self {
            key,
            chunk_bytes,
            frame: 0,
            index: 0,
            total: 0,
            filling: None,
        }
    }

    /// Returns the number of plaintext bytes pushed so far.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.total
    }

    /// Returns the number of plaintext bytes in the current chunk.
    #[must_use]
    pub fn filled(&self) -> u64 {
        self.filling.as_ref().map_or(0, |filling| filling.plaintext_bytes)
    }

    /// Supplies the buffer for the next chunk, or moves the current chunk into it.
    pub fn fill(&mut self, buffer: PooledBuffer) {
        let mut filling = PartialChunk {
            buffer,
            written: 0,
            frame_start: 0,
            plaintext_bytes: 0,
        };
        if let Some(old) = &self.filling {
            filling.append(&old.buffer.bytes[..old.written]);
            (filling.frame_start, filling.plaintext_bytes) = (old.frame_start, old.plaintext_bytes);
        }
        self.filling = Some(filling);
    }

    /// Consumes `data`. If a chunk is full and more bytes follow, returns that chunk and leaves the remaining
    /// bytes in `data`. A frame is sealed only when the next byte has arrived, because the last frame of a
    /// blob is sealed differently.
    ///
    /// # Errors
    /// Only for a frame of the wrong length; see [`BlobKey::seal`].
    ///
    /// # Panics
    /// If [`Chunker::fill`] was not called for this chunk.
    pub fn push(&mut self, data: &mut Bytes) -> Result<Option<SealedChunk>, CryptError> {
        while data.has_remaining() {
            let filling = self
                .filling
                .as_mut()
                .expect("fill() must supply a buffer before push()");
            if filling.plaintext_bytes == self.chunk_bytes {
                return self.seal_chunk(false).map(Some);
            }
            let in_frame = filling.written - filling.frame_start;
            let position = FramePosition {
                index: self.frame,
                last: false,
            };
            if in_frame == FRAME {
                filling.seal_frame(&self.key, position)?;
                self.frame += 1;
                continue;
            }
            if in_frame == 0
                && filling.plaintext_bytes + (FRAME as u64) < self.chunk_bytes
                && let Some((frame, [_, ..])) = data.split_first_chunk::<FRAME>()
            {
                let tag = self.key.seal_into(position, frame, filling.grow(FRAME))?;
                filling.end_frame(&tag);
                filling.plaintext_bytes += FRAME as u64;
                self.total += FRAME as u64;
                self.frame += 1;
                data.advance(FRAME);
                continue;
            }
            let frame_left = (FRAME - in_frame) as u64;
            let taken = frame_left
                .min(self.chunk_bytes - filling.plaintext_bytes)
                .min(data.len() as u64);
            // The length fits: it is limited by the frame size, which is below 2^32, and by the length of a
            // slice in memory.
            let part = data.split_to(usize::try_from(taken).unwrap_or(usize::MAX));
            filling.append(&part);
            filling.plaintext_bytes += taken;
            self.total += taken;
        }
        Ok(None)
    }

    /// Seals and returns the last chunk, or `None` for an empty blob.
    ///
    /// # Errors
    /// As [`Chunker::push`].
    pub fn finish(&mut self) -> Result<Option<SealedChunk>, CryptError> {
        match &self.filling {
            Some(filling) if filling.plaintext_bytes > 0 => self.seal_chunk(true).map(Some),
            _ => Ok(None),
        }
    }

    fn seal_chunk(&mut self, last: bool) -> Result<SealedChunk, CryptError> {
        let mut filling = self
            .filling
            .take()
            .expect("a chunk must have a buffer when it is sealed");
        filling.seal_frame(
            &self.key,
            FramePosition {
                index: self.frame,
                last,
            },
        )?;
        self.frame += 1;
        filling.buffer.bytes.truncate(filling.written);
        let chunk = SealedChunk {
            index: self.index,
            plaintext_bytes: filling.plaintext_bytes,
            stored: Bytes::from_owner(filling.buffer),
        };
        self.index += 1;
        Ok(chunk)
    }
}

impl PartialChunk {
    fn seal_frame(&mut self, key: &BlobKey, name: FramePosition) -> Result<(), CryptError> {
        let tag = key.seal(name, &mut self.buffer.bytes[self.frame_start..self.written])?;
        self.end_frame(&tag);
        Ok(())
    }

    fn end_frame(&mut self, tag: &[u8]) {
        self.append(tag);
        self.frame_start = self.written;
    }

    fn append(&mut self, bytes: &[u8]) {
        self.grow(bytes.len()).copy_from_slice(bytes);
    }

    /// Returns the next `bytes` of the buffer, which the caller must overwrite.
    fn grow(&mut self, bytes: usize) -> &mut [u8] {
        let start = self.written;
        self.written += bytes;
        if self.buffer.bytes.len() < self.written {
            self.buffer.bytes.resize(self.written, 0);
        }
        &mut self.buffer.bytes[start..self.written]
    }
}

#[cfg(test)]
mod tests {
    use super::Chunker;
    use crate::memory::BufferPool;
    use bytes::Bytes;
    use std::sync::Arc;
    use ullage_model::ids::BlobId;
    use ullage_model::units::stored_bytes;
    use ullage_protocol::frames::{BlobKey, FRAME, STORED_FRAME, frame_position};

    const CHUNK: u64 = 3 * FRAME as u64;

    fn key() -> BlobKey {
        BlobKey::new(BlobId::default(), &[5; 32])
    }

    fn check(len: usize, step: usize) {
        let body: Vec<u8> = (0..len).map(|at| u8::try_from(at % 251).unwrap()).collect();
        let pool = Arc::new(BufferPool::default());
        let mut chunker = Chunker::new(key(), CHUNK);
        let mut chunks = Vec::new();
        for part in body.chunks(step.max(1)) {
            let mut part = Bytes::copy_from_slice(part);
            while !part.is_empty() {
                if chunker.filling.is_none() {
                    let mut used = pool.take(1024, None);
                    used.bytes.resize(2 * FRAME + 5, 0xee);
                    chunker.fill(used);
                }
                chunks.extend(chunker.push(&mut part).unwrap());
            }
        }
        chunks.extend(chunker.finish().unwrap());
        assert_eq!(chunker.total(), len as u64);
        let mut opened = Vec::new();
        for (at, chunk) in chunks.iter().enumerate() {
            assert_eq!(chunk.index as usize, at);
            assert_eq!(chunk.stored.len() as u64, stored_bytes(chunk.plaintext_bytes));
            assert!(chunk.plaintext_bytes == CHUNK || at + 1 == chunks.len());
            for (frame, stored) in chunk.stored.chunks(STORED_FRAME).enumerate() {
                let name = frame_position(chunk.index, frame as u64, CHUNK, len as u64);
                key().open(name, stored, &mut opened).unwrap();
            }
        }
        assert_eq!(opened, body, "{len} bytes pushed in steps of {step}");
    }

    #[test]
    fn bodies_of_all_boundary_lengths_round_trip() {
        let chunk = usize::try_from(CHUNK).unwrap();
        for len in [
            0,
            1,
            FRAME - 1,
            FRAME,
            FRAME + 1,
            chunk - 1,
            chunk,
            chunk + 1,
            2 * chunk,
            2 * chunk + FRAME,
        ] {
            for step in [len, 1000, FRAME, FRAME + 1] {
                check(len, step);
            }
        }
    }
}
