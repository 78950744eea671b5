//! Reuses the large buffers that hold bodies.

use super::MemoryPermit;
use crate::limits::{POOLED_BUFFER_BYTES_MIN, POOLED_BYTES};
use parking_lot::Mutex;
use std::collections::VecDeque;
use std::sync::Arc;

/// A pool of idle buffers. A newly allocated buffer of several MiB costs a page fault for every page.
///
/// It keeps [`POOLED_BYTES`], and more only as far as the buffers in use leave the uploads' memory unused.
#[derive(Debug, Default)]
pub struct BufferPool {
    idle: Mutex<IdleBuffers>,
    upload_bytes: usize,
}

#[derive(Debug, Default)]
struct IdleBuffers {
    /// Oldest first.
    buffers: VecDeque<Vec<u8>>,
    bytes: usize,
    /// The size of the large buffers that are in use.
    taken_bytes: usize,
}

impl BufferPool {
    /// Creates the pool for a gateway whose fast uploads may fill `upload_bytes`.
    #[must_use]
    pub fn new(upload_bytes: u64) -> Self {
        Self {
            idle: Mutex::default(),
            upload_bytes: usize::try_from(upload_bytes).unwrap_or(usize::MAX),
        }
    }

    /// Returns an empty buffer for `capacity` bytes, which goes back to the pool on drop. It holds
    /// `permit` for as long as the buffer or any `Bytes` created from it exists.
    #[must_use]
    pub fn take(self: &Arc<Self>, capacity: usize, permit: Option<Arc<MemoryPermit>>) -> PooledBuffer {
        let mut buffer = self.take_dirty(capacity, permit);
        buffer.bytes.clear();
        buffer
    }

    /// Like [`BufferPool::take`], but the buffer keeps the contents of its previous use, so it need not be zeroed before it is
    /// overwritten. The caller must expose only bytes that it has written.
    #[must_use]
    pub fn take_dirty(self: &Arc<Self>, capacity: usize, permit: Option<Arc<MemoryPermit>>) -> PooledBuffer {
        let bytes = self
            .reuse(capacity)
            .unwrap_or_else(|| Vec::with_capacity(capacity));
        let counted_bytes = if capacity < POOLED_BUFFER_BYTES_MIN {
            0
        } else {
            bytes.capacity()
        };
        if counted_bytes > 0 {
            self.update(|idle| idle.taken_bytes += counted_bytes);
        }
        PooledBuffer {
            bytes,
            counted_bytes,
            pool: Arc::clone(self),
            _permit: permit,
        }
    }

    /// Frees all idle buffers.
    pub fn clear(&self) {
        let mut idle = self.idle.lock();
        idle.bytes = 0;
        let buffers = std::mem::take(&mut idle.buffers);
        drop((idle, buffers));
    }

    fn reuse(&self, capacity: usize) -> Option<Vec<u8>> {
        if capacity < POOLED_BUFFER_BYTES_MIN {
            return None;
        }
        let mut idle = self.idle.lock();
        // Skip buffers that are twice as large, because the permit covers only the requested size. The parity of
        // 4+2 shards would also take the buffers that whole chunks need.
        let fits = |buffer: &Vec<u8>| (capacity..capacity * 2).contains(&buffer.capacity());
        let at = idle.buffers.iter().rposition(fits)?;
        let buffer = idle.buffers.remove(at)?;
        idle.bytes -= buffer.capacity();
        Some(buffer)
    }

    fn update(&self, change: impl FnOnce(&mut IdleBuffers)) {
        let mut idle = self.idle.lock();
        change(&mut idle);
        let bytes_max = self
            .upload_bytes
            .saturating_sub(idle.taken_bytes)
            .clamp(POOLED_BYTES, POOLED_BYTES.max(self.upload_bytes / 2));
        // Evict the oldest, or buffers of a size that is no longer requested would occupy the pool.
        let mut evicted = Vec::new();
        while idle.bytes > bytes_max
            && let Some(oldest) = idle.buffers.pop_front()
        {
            idle.bytes -= oldest.capacity();
            evicted.push(oldest);
        }
        // Freeing them may take system calls, so unlock first.
        drop(idle);
    }
}

/// A buffer from the pool. `Bytes::from_owner` makes it cheap to clone, and dropping the last clone returns
/// it to the pool.
#[derive(derive_more::Debug)]
#[debug("PooledBuffer({} of {} bytes)", bytes.len(), bytes.capacity())]
pub struct PooledBuffer {
    pub bytes: Vec<u8>,
    /// Zero for a buffer that is too small to be pooled.
    counted_bytes: usize,
    pool: Arc<BufferPool>,
    _permit: Option<Arc<MemoryPermit>>,
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        if self.counted_bytes > 0 {
            self.pool.update(|idle| {
                idle.taken_bytes -= self.counted_bytes;
                idle.bytes += self.bytes.capacity();
                idle.buffers.push_back(std::mem::take(&mut self.bytes));
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::BufferPool;
    use crate::memory::Budget;
    use bytes::Bytes;
    use std::sync::Arc;

    #[test]
    fn buffer_stays_reserved_until_its_last_slice_is_dropped() {
        let budget = Budget::new(1 << 20, "full");
        let pool = Arc::new(BufferPool::default());
        let permit = budget.try_reserve(1 << 20).map(Arc::new);
        let mut buffer = pool.take(1 << 20, permit);
        buffer.bytes.extend_from_slice(b"abc");
        let at = buffer.bytes.as_ptr();
        let bytes = Bytes::from_owner(buffer);
        let slice = bytes.slice(1..2);
        drop(bytes);
        assert!(budget.try_reserve(1024).is_none());
        drop(slice);
        assert!(budget.try_reserve(1024).is_some());
        assert_eq!(
            pool.take(1 << 20, None).bytes.as_ptr(),
            at,
            "the buffer is reused"
        );
    }

    #[test]
    fn large_pool_yields_to_the_buffers_in_use() {
        let pool = Arc::new(BufferPool::new(256 << 20));
        let take = |count, mib: usize| Vec::from_iter((0..count).map(|_| pool.take(mib << 20, None)));
        drop(take(64, 4));
        assert_eq!(pool.idle.lock().bytes, 128 << 20);
        let mut other_size = take(12, 16);
        assert_eq!(pool.idle.lock().bytes, 64 << 20);
        other_size.extend(take(4, 16));
        assert_eq!(pool.idle.lock().bytes, super::POOLED_BYTES);
    }

    #[test]
    fn full_pool_makes_space_for_a_new_size() {
        let pool = Arc::new(BufferPool::default());
        let read_blocks: Vec<_> = (0..super::POOLED_BYTES >> 20)
            .map(|_| pool.take(1 << 20, None))
            .collect();
        drop(read_blocks);
        drop(pool.take(4 << 20, None));
        assert_eq!(pool.idle.lock().bytes, super::POOLED_BYTES);
        assert!(pool.reuse(2 << 20).is_none());
        assert!(pool.reuse(4 << 20).is_some());
    }
}
