//! Collects the verified plaintext of a read block, and passes it on to the client in parts.
//!
//! A streamed block delivers each part while the rest is still being fetched. A read from a vendor in this process also pauses
//! until its previous part has been taken, so that bytes are read, decrypted and sent while they are in the processor's cache.
//! The last part is always held back until the block ends; otherwise a finished read would cancel its own request.

use super::verify::Plaintext;
use crate::limits::READ_BLOCK_BYTES;
use crate::memory::{BufferPool, MemoryPermit, PooledBuffer};
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use ullage_protocol::frames::{BlobKey, CryptError, FRAME, FramePosition, TAG};

/// The size of a streamed part, as vendors send it.
const PART_BYTES: usize = 8 * FRAME;

/// The parts of a streamed block that its client has not taken yet. The block's memory permit bounds them.
#[derive(Debug, Default)]
pub struct PartQueue(Mutex<QueueState>);

#[derive(Debug, Default)]
struct QueueState {
    parts: VecDeque<Bytes>,
    is_eager: bool,
    producer: Option<Waker>,
    consumer: Option<Waker>,
}

impl PartQueue {
    pub(super) fn poll_pop(&self, cx: &Context<'_>) -> Poll<Bytes> {
        let mut state = self.0.lock();
        let Some(part) = state.parts.pop_front() else {
            state.consumer = Some(cx.waker().clone());
            return Poll::Pending;
        };
        if let Some(producer) = state.producer.take() {
            producer.wake();
        }
        Poll::Ready(part)
    }

    pub(super) fn take_all(&self) -> VecDeque<Bytes> {
        std::mem::take(&mut self.0.lock().parts)
    }

    /// Records that the block has moved to its own task, where it no longer waits for the client.
    pub(super) fn set_eager(&self) {
        self.0.lock().is_eager = true;
    }

    fn push(&self, part: Bytes) {
        let mut state = self.0.lock();
        state.parts.push_back(part);
        // Until then the consumer itself polls the block.
        if state.is_eager
            && let Some(consumer) = state.consumer.take()
        {
            consumer.wake();
        }
    }
}

/// The plaintext of one block. All offsets count from the start of its first frame.
pub(super) struct BlockOutput {
    pool: Arc<BufferPool>,
    /// Each part takes its own share of `permit`, so that a stalled client holds only the parts that it was given.
    splits_permit: bool,
    permit: Arc<MemoryPermit>,
    queue: Option<Arc<PartQueue>>,
    total_bytes: usize,
    /// The bytes that the client has requested.
    wanted: Range<usize>,
    verified_bytes: usize,
    /// The part that is being filled, and its offset. It is exposed only when it is full.
    filling: Option<(PooledBuffer, usize)>,
    held_back: Vec<Bytes>,
}

/// A vendor's buffer, charged to the gateway's read memory.
struct ReservedPart {
    plain: Bytes,
    _permit: Arc<MemoryPermit>,
}

impl AsRef<[u8]> for ReservedPart {
    fn as_ref(&self) -> &[u8] {
        &self.plain
    }
}

impl BlockOutput {
    pub(super) fn new(
        pool: &Arc<BufferPool>,
        permit: Arc<MemoryPermit>,
        queue: Option<Arc<PartQueue>>,
        total_bytes: usize,
        wanted: Range<usize>,
    ) -> Self {
        Self {
            pool: Arc::clone(pool),
            // A smaller permit may be the read's own memory, which its next block uses again.
            splits_permit: queue.is_some() && permit.bytes() > READ_BLOCK_BYTES.short,
            permit,
            queue,
            total_bytes,
            wanted,
            verified_bytes: 0,
            filling: None,
            held_back: Vec::new(),
        }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.verified_bytes == self.total_bytes
    }

    /// Returns the parts that have not been streamed.
    pub(super) fn finish(self) -> Vec<Bytes> {
        self.held_back
    }

    /// Ready when the client needs another part.
    pub(super) fn poll_demand(&self, cx: &Context<'_>) -> Poll<()> {
        let Some(queue) = &self.queue else {
            return Poll::Ready(());
        };
        let mut state = queue.0.lock();
        if state.is_eager || state.parts.is_empty() {
            return Poll::Ready(());
        }
        state.producer = Some(cx.waker().clone());
        Poll::Pending
    }

    /// Like [`BlockOutput::copy`], but keeps the buffer unless another request has delivered some of the same part.
    pub(super) fn adopt(&mut self, offset: u64, plain: Bytes) {
        if self.filling.is_some() || offset != self.verified_bytes() {
            return self.copy(offset, &plain);
        }
        self.verified_bytes += plain.len();
        let permit = part_permit(&self.permit, self.splits_permit, plain.len());
        self.deliver(&Bytes::from_owner(ReservedPart {
            plain,
            _permit: permit,
        }));
    }

    /// Appends those of the verified frames `plain` that are new. They start at `offset`, leave no gap, and end within the block.
    pub(super) fn copy(&mut self, offset: u64, plain: &[u8]) {
        let known = usize::try_from(self.verified_bytes() - offset).unwrap_or(usize::MAX);
        for frame in plain.get(known..).unwrap_or_default().chunks(FRAME) {
            self.next_frame(frame.len()).copy_from_slice(frame);
            self.advance(frame.len());
        }
    }

    fn next_frame(&mut self, bytes: usize) -> &mut [u8] {
        let (buffer, start) = self.filling.get_or_insert_with(|| {
            let left = self.total_bytes - self.verified_bytes;
            let length = if self.queue.is_some() {
                left.min(PART_BYTES)
            } else {
                left
            };
            let permit = part_permit(&self.permit, self.splits_permit, length);
            let mut buffer = self.pool.take_dirty(length, Some(permit));
            buffer.bytes.resize(length, 0);
            (buffer, self.verified_bytes)
        });
        &mut buffer.bytes[self.verified_bytes - *start..][..bytes]
    }

    fn advance(&mut self, bytes: usize) {
        self.verified_bytes += bytes;
        let end = self.verified_bytes;
        if let Some((buffer, _)) = self
            .filling
            .take_if(|(buffer, start)| *start + buffer.bytes.len() == end)
        {
            self.deliver(&Bytes::from_owner(buffer));
        }
    }

    /// `part` ends at `verified_bytes`.
    fn deliver(&mut self, part: &Bytes) {
        let start = self.verified_bytes - part.len();
        let within = |offset: usize| offset.saturating_sub(start).min(part.len());
        let wanted = part.slice(within(self.wanted.start)..within(self.wanted.end));
        match &self.queue {
            Some(queue) if !self.is_complete() => queue.push(wanted),
            _ => self.held_back.push(wanted),
        }
    }
}

fn part_permit(block: &Arc<MemoryPermit>, splits: bool, bytes: usize) -> Arc<MemoryPermit> {
    if splits {
        Arc::new(block.split_shared(bytes as u64))
    } else {
        Arc::clone(block)
    }
}

impl Plaintext for BlockOutput {
    fn verified_bytes(&self) -> u64 {
        self.verified_bytes as u64
    }

    fn open(&mut self, key: &BlobKey, position: FramePosition, stored: &[u8]) -> Result<(), CryptError> {
        let bytes = stored.len() - TAG;
        key.open_into(position, stored, self.next_frame(bytes))?;
        self.advance(bytes);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::Budget;

    #[test]
    fn racing_requests_deliver_each_wanted_byte_once_and_keep_it_reserved() {
        let body: Bytes = (0..=250).cycle().take(30 * FRAME + 9).collect();
        let wanted = 5..body.len() - 3;
        let budget = Budget::new(1 << 20, "full");
        let cx = Context::from_waker(Waker::noop());
        for is_streamed in [false, true] {
            let queue = Arc::new(PartQueue::default());
            let permit = Arc::new(budget.try_reserve(1 << 20).unwrap());
            let streamed = is_streamed.then(|| Arc::clone(&queue));
            let mut output = BlockOutput::new(&Arc::default(), permit, streamed, body.len(), wanted.clone());
            for (first, end) in [(0, 8), (0, 3), (3, 11), (11, 12), (8, 16), (16, 24), (24, 31)] {
                output.adopt(
                    (first * FRAME) as u64,
                    body.slice(first * FRAME..body.len().min(end * FRAME)),
                );
            }
            assert_eq!(output.poll_demand(&cx).is_pending(), is_streamed);
            let mut parts = Vec::from(queue.take_all());
            parts.extend(output.finish());
            assert!(parts.concat() == body[wanted.clone()]);
            assert_eq!(
                parts[0].as_ptr(),
                body[5..].as_ptr(),
                "the first part is not copied"
            );
            parts.truncate(1);
            let held = if is_streamed { PART_BYTES as u64 } else { 1 << 20 };
            assert_eq!(budget.in_use(), held);
        }
    }
}
