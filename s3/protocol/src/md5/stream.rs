//! The hash state of a single message, and its queued input.

use super::Md5Digest;
use super::kernel::{self, BLOCK_BYTES, INITIAL_STATE, SIMD_WIDTH};
use bytes::Bytes;
use std::collections::VecDeque;

/// The running MD5 state of one message.
#[derive(Clone, Debug)]
pub(super) struct Stream {
    state: [u32; 4],
    /// The current partial block.
    block: [u8; BLOCK_BYTES],
    /// The total number of bytes consumed, including those in `block`.
    bytes: u64,
    /// The number of bytes in `block`.
    filled: usize,
}

impl Default for Stream {
    fn default() -> Self {
        Self {
            state: INITIAL_STATE,
            block: [0; BLOCK_BYTES],
            bytes: 0,
            filled: 0,
        }
    }
}

impl Stream {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Fills the partial block, if there is one, from the start of `bytes`, and returns the remaining bytes.
    fn fill<'a>(&mut self, bytes: &'a [u8]) -> &'a [u8] {
        if self.filled == 0 {
            return bytes;
        }
        let (taken, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.filled));
        self.block[self.filled..][..taken.len()].copy_from_slice(taken);
        self.bytes += taken.len() as u64;
        self.filled += taken.len();
        if self.filled == BLOCK_BYTES {
            kernel::compress_scalar(&mut self.state, &self.block);
            self.filled = 0;
        }
        rest
    }

    /// Starts a partial block with `bytes`, unless it is empty. `bytes` must be shorter than a block, and
    /// there must be no partial block yet.
    fn start_partial_block(&mut self, bytes: &[u8]) {
        if bytes.is_empty() {
            return;
        }
        self.block[..bytes.len()].copy_from_slice(bytes);
        self.filled = bytes.len();
        self.bytes += bytes.len() as u64;
    }

    pub(super) fn update(&mut self, bytes: &[u8]) {
        let bytes = self.fill(bytes);
        let (blocks, rest) = bytes.split_at(bytes.len() - bytes.len() % BLOCK_BYTES);
        kernel::compress_scalar(&mut self.state, blocks);
        self.bytes += blocks.len() as u64;
        self.start_partial_block(rest);
    }

    /// Pads the message and returns its digest (RFC 1321, sections 3.1, 3.2 and 3.5).
    pub(super) fn finish(mut self) -> Md5Digest {
        let bits = self.bytes.wrapping_mul(8).to_le_bytes();
        let zeros = (2 * BLOCK_BYTES - 9 - self.filled) % BLOCK_BYTES;
        let mut padding = [0; 2 * BLOCK_BYTES];
        padding[0] = 0x80;
        padding[1 + zeros..][..8].copy_from_slice(&bits);
        self.update(&padding[..1 + zeros + 8]);
        let mut digest = [0; 16];
        for (bytes, word) in digest.as_chunks_mut().0.iter_mut().zip(self.state) {
            *bytes = word.to_le_bytes();
        }
        digest
    }
}

/// A message's state and the bytes to hash next.
#[derive(Debug)]
pub(super) struct QueuedInput<'a> {
    pub(super) stream: &'a mut Stream,
    pub(super) bytes: VecDeque<Bytes>,
}

impl QueuedInput<'_> {
    /// Consumes input until the state is at a block boundary and the first slice, if any remains, contains at
    /// least one whole block.
    fn align(&mut self) {
        while let Some(mut first) = self.bytes.pop_front() {
            let left = self.stream.fill(&first).len();
            if left >= BLOCK_BYTES {
                let taken = first.len() - left;
                self.bytes.push_front(first.split_off(taken));
                return;
            }
            let taken = first.len() - left;
            self.stream.start_partial_block(&first[taken..]);
        }
    }

    fn blocks(&self) -> usize {
        self.bytes.front().map_or(0, |first| first.len() / BLOCK_BYTES)
    }

    /// Marks the first `bytes` bytes of the first slice as hashed.
    fn advance(&mut self, bytes: usize) {
        self.stream.bytes += bytes as u64;
        if let Some(first) = self.bytes.front_mut() {
            drop(first.split_to(bytes));
        }
    }
}

/// Hashes a batch of up to `SIMD_WIDTH` messages: all input of the first message, and as much of the others
/// as can be hashed in parallel with it. The remainder is left for later batches, which keeps the SIMD lanes
/// mostly full and each batch short.
pub(super) fn hash_batch(inputs: &mut [QueuedInput<'_>]) {
    debug_assert!(inputs.len() <= SIMD_WIDTH);
    loop {
        inputs.iter_mut().for_each(QueuedInput::align);
        let first_has_blocks = inputs.first().is_some_and(|first| first.blocks() > 0);
        let mut active: Vec<&mut QueuedInput<'_>> =
            inputs.iter_mut().filter(|input| input.blocks() > 0).collect();
        // With AVX2, a pass over 2, 4, 8 or 16 lanes takes as long as 1.2, 1.6, 2 or 4 single messages.
        match active.len() {
            _ if !first_has_blocks => break,
            0 | 1 => break,
            2 => hash_in_lanes::<2>(&mut active),
            3 | 4 => hash_in_lanes::<4>(&mut active),
            5..=8 => hash_in_lanes::<8>(&mut active),
            9..=12 => hash_in_lanes::<8>(&mut active[..8]),
            _ => hash_in_lanes::<SIMD_WIDTH>(&mut active),
        }
    }
    if let Some(first) = inputs.first_mut() {
        for bytes in std::mem::take(&mut first.bytes) {
            first.stream.update(&bytes);
        }
    }
}

/// Hashes as many blocks of each of up to `L` inputs as all their first slices contain.
fn hash_in_lanes<const L: usize>(inputs: &mut [&mut QueuedInput<'_>]) {
    let bytes = inputs.iter().map(|input| input.blocks()).min().unwrap_or(0) * BLOCK_BYTES;
    let mut states = [[0; L]; 4];
    // Unused lanes hash the first message's bytes again.
    let mut messages: [&[u8]; L] = [&inputs[0].bytes[0][..bytes]; L];
    for (index, input) in inputs.iter().enumerate() {
        messages[index] = &input.bytes[0][..bytes];
        for (words, word) in states.iter_mut().zip(input.stream.state) {
            words[index] = word;
        }
    }
    kernel::compress_simd(&mut states, &messages);
    for (index, input) in inputs.iter_mut().enumerate() {
        input.stream.state = states.map(|words| words[index]);
        input.advance(bytes);
    }
}
