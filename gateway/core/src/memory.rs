//! Memory budgets for request and response bodies, and a pool of buffers to hold them. This module only
//! accounts for bytes and never inspects them.

use crate::error::Error;
use crate::limits::{ADMISSION_QUEUE, ADMISSION_TIMEOUT, POOLED_BUFFER_BYTES_MIN, POOLED_BYTES};
use bytes::Bytes;
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// The number of bytes that one semaphore permit represents. Permit counts are 32-bit, so single bytes would
/// not do.
const BYTES_PER_PERMIT: u64 = 1024;

/// A memory budget in bytes. An admitted request reserves everything that it needs to make progress up front,
/// so holders never wait for each other.
#[derive(Debug)]
pub struct Budget {
    permits: Arc<Semaphore>,
    total: u32,
    waiting: AtomicUsize,
    pressure: Mutex<Pressure>,
    rejection_reason: &'static str,
}

/// The unmet demand of the waiting requests.
#[derive(Debug, Default)]
struct Pressure {
    /// The permits that they are waiting for.
    wanted: u64,
    /// How many of those permits holders have been instructed to release.
    promised: u64,
}

/// Reserved memory, which is released on drop.
#[derive(Debug)]
pub struct MemoryPermit {
    permits: Option<OwnedSemaphorePermit>,
}

impl MemoryPermit {
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.permits.as_ref().map_or(0, OwnedSemaphorePermit::num_permits) as u64 * BYTES_PER_PERMIT
    }

    /// Moves up to `bytes` into a separate permit.
    #[must_use]
    pub fn split(&mut self, bytes: u64) -> Self {
        let permits = usize::try_from(bytes.div_ceil(BYTES_PER_PERMIT)).unwrap_or(usize::MAX);
        Self {
            permits: self
                .permits
                .as_mut()
                .and_then(|held| held.split(permits.min(held.num_permits()))),
        }
    }

    /// Attaches as much of this permit as `bytes` needs to it, until its last clone is dropped. The rest
    /// is released immediately.
    #[must_use]
    pub fn hold(mut self, bytes: Bytes) -> Bytes {
        struct ReservedBytes(Bytes, #[expect(dead_code, reason = "held")] MemoryPermit);
        impl AsRef<[u8]> for ReservedBytes {
            fn as_ref(&self) -> &[u8] {
                &self.0
            }
        }
        if let Some(permits) = &mut self.permits {
            let needed =
                usize::try_from((bytes.len() as u64).div_ceil(BYTES_PER_PERMIT)).unwrap_or(usize::MAX);
            drop(permits.split(permits.num_permits().saturating_sub(needed)));
        }
        Bytes::from_owner(ReservedBytes(bytes, self))
    }
}

impl Budget {
    /// Creates a budget of `bytes`. `rejection_reason` is the error text for requests that are not admitted.
    #[must_use]
    pub fn new(bytes: u64, rejection_reason: &'static str) -> Self {
        let total = u32::try_from(bytes / BYTES_PER_PERMIT).unwrap_or(u32::MAX).max(1);
        Self {
            permits: Arc::new(Semaphore::new(total as usize)),
            total,
            waiting: AtomicUsize::new(0),
            pressure: Mutex::default(),
            rejection_reason,
        }
    }

    /// Returns whether a holder that is making no progress must release its permit now because other
    /// requests are waiting. Only as many holders get `true` as the waiting requests need.
    #[must_use]
    pub fn must_yield(&self, held: &MemoryPermit) -> bool {
        let permits = held.bytes() / BYTES_PER_PERMIT;
        let mut pressure = self.pressure.lock();
        let must = permits > 0 && pressure.promised < pressure.wanted;
        if must {
            pressure.promised += permits;
        }
        must
    }

    /// Reserves `bytes`, waiting briefly in FIFO order if necessary. The caller must hold no other
    /// permit from this budget.
    ///
    /// # Errors
    /// `Error::SlowDown` if the wait times out or too many requests are already waiting.
    pub async fn admit(&self, bytes: u64) -> Result<MemoryPermit, Error> {
        if let Some(permit) = self.try_reserve(bytes) {
            return Ok(permit);
        }
        let permits = self.permits_for(bytes);
        let _waiting = AdmissionWaiter::enter(self, permits).ok_or(Error::SlowDown(self.rejection_reason))?;
        let admitted = Arc::clone(&self.permits).acquire_many_owned(permits);
        match tokio::time::timeout(ADMISSION_TIMEOUT, admitted).await {
            Ok(Ok(permits)) => Ok(MemoryPermit {
                permits: Some(permits),
            }),
            Ok(Err(_)) | Err(_) => Err(Error::SlowDown(self.rejection_reason)),
        }
    }

    /// Reserves `bytes` if they are free now and no request is waiting.
    #[must_use]
    pub fn try_reserve(&self, bytes: u64) -> Option<MemoryPermit> {
        let permits = self.permits_for(bytes);
        if permits == 0 {
            return Some(MemoryPermit { permits: None });
        }
        if self.waiting.load(Ordering::Relaxed) > 0 {
            return None;
        }
        let permits = Arc::clone(&self.permits).try_acquire_many_owned(permits).ok()?;
        Some(MemoryPermit {
            permits: Some(permits),
        })
    }

    /// Like [`Budget::try_reserve`], but only if half of the budget remains free. Memory that is borrowed
    /// only for speed may be held for a long time, and must not block the admission of other requests.
    #[must_use]
    pub fn try_borrow(&self, bytes: u64) -> Option<MemoryPermit> {
        let free = u64::try_from(self.permits.available_permits()).unwrap_or(u64::MAX);
        let left = free.checked_sub(self.permits_for(bytes).into())?;
        (left >= u64::from(self.total) / 2)
            .then(|| self.try_reserve(bytes))
            .flatten()
    }

    /// Returns whether less than a quarter of the budget is free, which is half of what borrowers leave.
    #[must_use]
    pub fn is_scarce(&self) -> bool {
        self.permits.available_permits() < self.total as usize / 4
    }

    /// Returns the size of the budget in bytes.
    #[must_use]
    pub fn total(&self) -> u64 {
        u64::from(self.total) * BYTES_PER_PERMIT
    }

    /// Returns the number of bytes that are currently reserved.
    #[must_use]
    pub fn in_use(&self) -> u64 {
        let free = self.permits.available_permits() as u64;
        u64::from(self.total).saturating_sub(free) * BYTES_PER_PERMIT
    }

    fn permits_for(&self, bytes: u64) -> u32 {
        u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT))
            .unwrap_or(u32::MAX)
            .min(self.total)
    }
}

struct AdmissionWaiter<'a> {
    budget: &'a Budget,
    permits: u64,
}

impl<'a> AdmissionWaiter<'a> {
    fn enter(budget: &'a Budget, permits: u32) -> Option<Self> {
        if budget.waiting.fetch_add(1, Ordering::Relaxed) >= ADMISSION_QUEUE {
            budget.waiting.fetch_sub(1, Ordering::Relaxed);
            return None;
        }
        let permits = u64::from(permits);
        budget.pressure.lock().wanted += permits;
        Some(Self { budget, permits })
    }
}

impl Drop for AdmissionWaiter<'_> {
    fn drop(&mut self) {
        let mut pressure = self.budget.pressure.lock();
        pressure.wanted -= self.permits;
        pressure.promised = pressure.promised.saturating_sub(self.permits);
        drop(pressure);
        self.budget.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A pool of idle buffers. A newly allocated buffer of several MiB costs a page fault for every page.
#[derive(Debug, Default)]
pub struct BufferPool {
    idle: Mutex<IdleBuffers>,
}

#[derive(Debug, Default)]
struct IdleBuffers {
    buffers: Vec<Vec<u8>>,
    bytes: usize,
}

impl BufferPool {
    /// Returns an empty buffer for `capacity` bytes, which goes back to the pool on drop. It holds
    /// `permit` for as long as the buffer or any `Bytes` created from it exists.
    #[must_use]
    pub fn take(self: &Arc<Self>, capacity: usize, permit: Option<Arc<MemoryPermit>>) -> PooledBuffer {
        PooledBuffer {
            bytes: self
                .reuse(capacity)
                .unwrap_or_else(|| Vec::with_capacity(capacity)),
            pool: Arc::clone(self),
            _permit: permit,
        }
    }

    /// Frees all idle buffers.
    pub fn clear(&self) {
        let idle = std::mem::take(&mut *self.idle.lock());
        drop(idle);
    }

    fn reuse(&self, capacity: usize) -> Option<Vec<u8>> {
        if capacity < POOLED_BUFFER_BYTES_MIN {
            return None;
        }
        let mut idle = self.idle.lock();
        // Skip buffers that are more than twice as large, because the permit covers only the requested
        // size.
        let fits = |buffer: &Vec<u8>| (capacity..=capacity * 2).contains(&buffer.capacity());
        let at = idle.buffers.iter().rposition(fits)?;
        let buffer = idle.buffers.swap_remove(at);
        idle.bytes -= buffer.capacity();
        Some(buffer)
    }

    fn recycle(&self, mut buffer: Vec<u8>) {
        if buffer.capacity() < POOLED_BUFFER_BYTES_MIN {
            return;
        }
        buffer.clear();
        let mut idle = self.idle.lock();
        if idle.bytes + buffer.capacity() <= POOLED_BYTES {
            idle.bytes += buffer.capacity();
            idle.buffers.push(buffer);
        }
    }
}

/// A buffer from the pool. `Bytes::from_owner` makes it cheap to clone, and dropping the last clone returns
/// it to the pool.
pub struct PooledBuffer {
    pub bytes: Vec<u8>,
    pool: Arc<BufferPool>,
    _permit: Option<Arc<MemoryPermit>>,
}

impl fmt::Debug for PooledBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "PooledBuffer({} of {} bytes)",
            self.bytes.len(),
            self.bytes.capacity()
        )
    }
}

impl AsRef<[u8]> for PooledBuffer {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for PooledBuffer {
    fn drop(&mut self) {
        self.pool.recycle(std::mem::take(&mut self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::{Budget, BufferPool};
    use crate::error::Error;
    use bytes::Bytes;
    use std::sync::Arc;

    #[tokio::test(start_paused = true)]
    async fn full_budget_waits_and_then_rejects() {
        let budget = Budget::new(4096, "full");
        let held = budget.admit(4096).await.unwrap();
        assert_eq!(budget.in_use(), 4096);
        assert_eq!(budget.admit(1).await.unwrap_err(), Error::SlowDown("full"));
        assert!(!budget.must_yield(&held), "no request is waiting any more");
        drop(held);
        assert!(budget.admit(1).await.is_ok());
        assert!(
            budget.admit(1 << 40).await.is_ok(),
            "an oversized request is capped at the whole budget"
        );
    }

    #[test]
    fn hold_keeps_only_the_memory_that_the_bytes_need() {
        let budget = Budget::new(4096, "full");
        let held = budget.try_reserve(3072).unwrap().hold(Bytes::from(vec![7; 1500]));
        assert_eq!((budget.in_use(), held.len()), (2048, 1500));
        let slice = held.slice(..1);
        drop(held);
        assert_eq!(budget.in_use(), 2048);
        drop(slice);
        assert_eq!(budget.in_use(), 0);
    }

    #[tokio::test]
    async fn borrowing_leaves_half_of_the_budget_free() {
        let budget = Budget::new(4096, "full");
        let borrowed: Vec<_> = std::iter::from_fn(|| budget.try_borrow(1024)).collect();
        assert_eq!(borrowed.len(), 2);
        assert!(budget.admit(2048).await.is_ok());
        let _admitted = budget.admit(1024).await.unwrap();
        drop(borrowed);
        assert!(budget.try_borrow(1024).is_some());
        assert!(budget.try_borrow(2048).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn only_as_many_holders_yield_as_waiters_need() {
        let budget = Budget::new(4096, "full");
        let mut held = Vec::new();
        for _ in 0..4 {
            held.push(budget.admit(1024).await.unwrap());
        }
        assert!(!budget.must_yield(&held[0]), "no request is waiting");
        let (admitted, ()) = tokio::join!(budget.admit(2048), async {
            let must = held.iter().map(|held| budget.must_yield(held));
            assert_eq!(must.collect::<Vec<_>>(), [true, true, false, false]);
            held.drain(..2);
        });
        assert!(admitted.is_ok());
        assert!(!budget.must_yield(&held[0]));
        assert!(
            budget.admit(1024).await.is_err(),
            "no holder was instructed to yield"
        );
        assert!(!budget.must_yield(&held[0]), "the waiting request has timed out");
    }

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
}
