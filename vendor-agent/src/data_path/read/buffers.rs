//! A pool of read buffers. Newly allocated memory would have to be zeroed and faulted in page by page.

use super::PART_BYTES;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;
use ullage_protocol::frames::{FRAME, STORED_FRAME};

/// The maximum number of idle buffers: 8 MiB in total.
const IDLE_MAX: usize = 32;
/// Smaller buffers are not worth pooling.
const POOLED_BYTES_MIN: usize = 4 * FRAME;

/// Idle buffers of whole frames and at most `PART_BYTES`, oldest first.
#[derive(Default)]
pub(crate) struct Buffers {
    idle: Mutex<VecDeque<Vec<u8>>>,
}

/// A buffer for one part. It initially contains data from its previous use.
pub(super) struct Buffer {
    memory: Vec<u8>,
    bytes: usize,
    pool: Arc<Buffers>,
}

impl Buffers {
    /// Returns a buffer of length `bytes`.
    pub(super) fn take(self: &Arc<Self>, bytes: usize) -> Buffer {
        let memory = if bytes < POOLED_BYTES_MIN {
            vec![0; bytes]
        } else {
            // A longer buffer would exceed the memory that a gateway in this process has reserved for the part.
            let length = bytes.next_multiple_of(STORED_FRAME);
            let mut idle = self.idle.lock();
            let newest = idle.iter().rposition(|memory| memory.len() == length);
            let reused = newest.and_then(|at| idle.remove(at));
            drop(idle);
            reused.unwrap_or_else(|| vec![0; length])
        };
        Buffer {
            memory,
            bytes,
            pool: Arc::clone(self),
        }
    }
}

impl AsRef<[u8]> for Buffer {
    fn as_ref(&self) -> &[u8] {
        &self.memory[..self.bytes]
    }
}

impl AsMut<[u8]> for Buffer {
    fn as_mut(&mut self) -> &mut [u8] {
        &mut self.memory[..self.bytes]
    }
}

impl From<Buffer> for Bytes {
    fn from(buffer: Buffer) -> Self {
        Self::from_owner(buffer)
    }
}

impl Drop for Buffer {
    fn drop(&mut self) {
        let memory = std::mem::take(&mut self.memory);
        if (POOLED_BYTES_MIN..=PART_BYTES).contains(&memory.len()) {
            let mut idle = self.pool.idle.lock();
            if idle.len() == IDLE_MAX {
                idle.pop_front();
            }
            idle.push_back(memory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn idle(buffers: &Buffers) -> usize {
        buffers.idle.lock().len()
    }

    #[test]
    fn large_buffers_return_to_bounded_pool_after_last_reference_is_dropped() {
        let buffers = Arc::new(Buffers::default());
        let mut buffer = buffers.take(PART_BYTES - 7);
        buffer.as_mut().fill(1);
        let bytes = Bytes::from(buffer);
        let tail = bytes.slice(100..);
        drop(bytes);
        assert_eq!(idle(&buffers), 0, "the tail slice still references the buffer");
        assert_eq!(tail.len(), PART_BYTES - 107);
        drop(tail);
        assert_eq!(idle(&buffers), 1);
        drop(buffers.take(100));
        assert_eq!(idle(&buffers), 1, "a small buffer must not be pooled");
        let many: Vec<_> = (0..2 * IDLE_MAX).map(|_| buffers.take(PART_BYTES)).collect();
        assert_eq!(idle(&buffers), 0);
        drop(many);
        assert_eq!(idle(&buffers), IDLE_MAX);
    }
}
