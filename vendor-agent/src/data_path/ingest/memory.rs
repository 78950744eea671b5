//! Limits the memory for chunks in flight, and queues the chunks that wait for it. This module only does the
//! accounting; it does not hold the data.

use prometheus::IntGauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, TryAcquireError};
use ullage_protocol::chunk::ChunkRejection;

/// How long a chunk waits for memory before it is rejected. This is well below its sender's timeout. The wait
/// applies backpressure, because a chunk's bytes are not read until there is memory for them.
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of waiting chunks. Only their headers are in memory.
const WAITERS_MAX: usize = 1024;
/// Bytes per semaphore permit, because permit counts are 32-bit.
const BYTES_PER_PERMIT: u64 = 1024;

/// The agent's memory budget for chunks that are being received or written.
pub(crate) struct Intake {
    permits: Arc<Semaphore>,
    total: u32,
    waiters: Arc<Semaphore>,
    gauge: IntGauge,
    /// Bytes that have arrived for all chunks together.
    arrived: AtomicU64,
}

/// Memory reserved for a chunk in flight. It is released on drop.
#[derive(Debug)]
pub(crate) struct MemoryPermit {
    bytes: u64,
    gauge: IntGauge,
    _permits: OwnedSemaphorePermit,
}

impl MemoryPermit {
    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.gauge.sub(self.bytes.cast_signed());
    }
}

impl Intake {
    /// Creates a budget of `bytes`, whose usage is exported in `gauge`.
    pub(crate) fn new(bytes: u64, gauge: IntGauge) -> Self {
        let total = u32::try_from(bytes / BYTES_PER_PERMIT).unwrap_or(u32::MAX).max(1);
        Self {
            permits: Arc::new(Semaphore::new(total as usize)),
            total,
            waiters: Arc::new(Semaphore::new(WAITERS_MAX)),
            gauge,
            arrived: AtomicU64::new(0),
        }
    }

    /// Counts bytes that have arrived, and returns the total of all chunks so far.
    pub(super) fn count_arrived(&self, bytes: u64) -> u64 {
        self.arrived.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Returns the bytes currently reserved.
    pub(crate) fn in_use(&self) -> u64 {
        self.gauge.get().cast_unsigned()
    }

    /// Reserves `bytes` of memory, in order of arrival. A request larger than the whole budget gets the whole
    /// budget.
    pub(crate) async fn reserve(&self, bytes: u64) -> Result<MemoryPermit, ChunkRejection> {
        let permits = u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT))
            .unwrap_or(u32::MAX)
            .min(self.total);
        let now = Arc::clone(&self.permits).try_acquire_many_owned(permits);
        let taken = match now {
            Ok(taken) => taken,
            Err(TryAcquireError::Closed) => return Err(ChunkRejection::NotReady),
            Err(TryAcquireError::NoPermits) => self.wait(permits).await?,
        };
        self.gauge.add(bytes.cast_signed());
        Ok(MemoryPermit {
            bytes,
            gauge: self.gauge.clone(),
            _permits: taken,
        })
    }

    async fn wait(&self, permits: u32) -> Result<OwnedSemaphorePermit, ChunkRejection> {
        let _waiting = self
            .waiters
            .try_acquire()
            .map_err(|_| ChunkRejection::Overloaded)?;
        let taken = Arc::clone(&self.permits).acquire_many_owned(permits);
        match tokio::time::timeout(WAIT_TIMEOUT, taken).await {
            Ok(Ok(taken)) => Ok(taken),
            Ok(Err(_)) => Err(ChunkRejection::NotReady),
            Err(_) => Err(ChunkRejection::Overloaded),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Intake, WAIT_TIMEOUT};
    use prometheus::IntGauge;
    use std::time::Duration;
    use tokio::time::Instant;
    use ullage_protocol::chunk::ChunkRejection;

    #[tokio::test(start_paused = true)]
    async fn chunk_waits_for_memory_and_is_rejected_after_timeout() {
        let intake = Intake::new(4096, IntGauge::new("in_flight_bytes", "x").unwrap());
        let first = intake.reserve(3000).await.unwrap();
        assert_eq!(intake.in_use(), 3000);
        let began = Instant::now();
        assert_eq!(
            intake.reserve(2000).await.unwrap_err(),
            ChunkRejection::Overloaded
        );
        assert_eq!(began.elapsed(), WAIT_TIMEOUT);
        let (second, ()) = tokio::join!(intake.reserve(2000), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            drop(first);
        });
        assert_eq!(intake.in_use(), 2000);
        drop(second.unwrap());
        assert_eq!(intake.in_use(), 0);
        assert!(
            intake.reserve(1 << 30).await.is_ok(),
            "a chunk larger than the budget must get the whole budget"
        );
    }
}
