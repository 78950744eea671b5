//! Limits the memory for chunks in flight, and queues the chunks that wait for it. This module only does the
//! accounting; it does not hold the data.
//!
//! The agents of a node share one budget, and each may use only a part of it. Several hung disks could still
//! hold all of it, and so could chunks that wait to be forwarded to another agent of the node. Each agent
//! therefore has one spare slot outside the budget for every length of the remaining route. A chunk waits only
//! for hops with a shorter route, so a working disk always makes progress.

use futures::FutureExt as _;
use prometheus::IntGauge;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{AcquireError, OwnedSemaphorePermit, Semaphore};
use ullage_model::limits::COPIES_MAX;
use ullage_protocol::chunk::ChunkRejection;

/// How long a chunk waits for memory before it is rejected. This is well below its sender's timeout. The wait
/// applies backpressure, because a chunk's bytes are not read until there is memory for them.
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum number of waiting chunks. Only their headers are in memory.
const WAITERS_MAX: usize = 1024;
/// Bytes per semaphore permit, because permit counts are 32-bit.
const BYTES_PER_PERMIT: u64 = 1024;
/// One agent may use a shared budget divided by this.
const AGENT_SHARE: u64 = 4;

/// The budget of several agents.
#[derive(Clone)]
pub(crate) struct SharedIntake {
    permits: Arc<Semaphore>,
    bytes: u64,
    agents: Arc<AtomicU64>,
}

impl SharedIntake {
    pub(crate) fn new(bytes: u64) -> Self {
        Self {
            permits: Arc::new(Semaphore::new(permits_in(bytes) as usize)),
            bytes,
            agents: Arc::default(),
        }
    }

    /// Returns the budget of one agent, whose usage is exported in `gauge`.
    pub(crate) fn part(&self, gauge: IntGauge) -> Intake {
        self.agents.fetch_add(1, Ordering::Relaxed);
        let mut part = Intake::new(self.bytes / AGENT_SHARE, gauge);
        part.shared = Some(Arc::clone(&self.permits));
        part.agents = Arc::clone(&self.agents);
        part.spare_slots = (0..=COPIES_MAX).map(|_| Arc::new(Semaphore::new(1))).collect();
        part
    }
}

fn permits_in(bytes: u64) -> u32 {
    u32::try_from(bytes / BYTES_PER_PERMIT).unwrap_or(u32::MAX).max(1)
}

/// Either a spare slot, or permits of the agent's budget and of the shared one, if there is one.
type Permits = (OwnedSemaphorePermit, Option<OwnedSemaphorePermit>);

/// The agent's memory budget for chunks that are being received or written.
pub(crate) struct Intake {
    permits: Arc<Semaphore>,
    total: u32,
    shared: Option<Arc<Semaphore>>,
    /// The number of agents that share the budget.
    agents: Arc<AtomicU64>,
    /// Indexed by the length of the remaining route. Empty without a shared budget.
    spare_slots: Vec<Arc<Semaphore>>,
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
    permits: Permits,
}

impl MemoryPermit {
    /// Releases all but `bytes`.
    pub(crate) fn shrink_to(&mut self, bytes: u64) {
        let released = self.bytes.saturating_sub(bytes);
        self.bytes -= released;
        self.gauge.sub(released.cast_signed());
        let kept = usize::try_from(self.bytes.div_ceil(BYTES_PER_PERMIT)).unwrap_or(usize::MAX);
        let (own, shared) = &mut self.permits;
        for permit in std::iter::once(own).chain(shared) {
            drop(permit.split(permit.num_permits().saturating_sub(kept)));
        }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }
}

impl Drop for MemoryPermit {
    fn drop(&mut self) {
        self.gauge.sub(self.bytes.cast_signed());
    }
}

impl Drop for Intake {
    fn drop(&mut self) {
        self.agents.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Intake {
    /// Creates a budget of `bytes`, whose usage is exported in `gauge`.
    pub(crate) fn new(bytes: u64, gauge: IntGauge) -> Self {
        let total = permits_in(bytes);
        Self {
            permits: Arc::new(Semaphore::new(total as usize)),
            total,
            shared: None,
            agents: Arc::new(AtomicU64::new(1)),
            spare_slots: Vec::new(),
            waiters: Arc::new(Semaphore::new(WAITERS_MAX)),
            gauge,
            arrived: AtomicU64::new(0),
        }
    }

    /// Counts bytes that have arrived, and returns the total of all chunks so far.
    pub(super) fn count_arrived(&self, bytes: u64) -> u64 {
        self.arrived.fetch_add(bytes, Ordering::Relaxed) + bytes
    }

    /// Returns how much of the budget a window of moves may fill: half of the agent's, and three quarters of a shared one for
    /// all its agents together.
    pub(crate) fn move_bytes(&self) -> u64 {
        let own = u64::from(self.total) * BYTES_PER_PERMIT;
        let agents = self.agents.load(Ordering::Relaxed).max(1);
        (own / 2).min(own * AGENT_SHARE * 3 / 4 / agents)
    }

    /// Returns the bytes currently reserved.
    pub(crate) fn in_use(&self) -> u64 {
        self.gauge.get().cast_unsigned()
    }

    /// Returns whether less than a quarter of this agent's budget is available to it.
    pub(super) fn is_scarce(&self) -> bool {
        let mut budgets = self.shared.iter().chain([&self.permits]);
        budgets.any(|budget| budget.available_permits() < self.total as usize / 4)
    }

    /// Reserves `bytes` of memory, in order of arrival. A request larger than the whole budget gets the whole
    /// budget. `hops` is the length of the remaining route, or 0 for the sources of a rebuild.
    pub(crate) async fn reserve(&self, bytes: u64, hops: usize) -> Result<MemoryPermit, ChunkRejection> {
        let permits = u32::try_from(bytes.div_ceil(BYTES_PER_PERMIT))
            .unwrap_or(u32::MAX)
            .min(self.total);
        let mut acquiring = std::pin::pin!(self.acquire(permits, hops));
        let taken = match acquiring.as_mut().now_or_never() {
            Some(taken) => taken,
            None => {
                let _waiting = self
                    .waiters
                    .try_acquire()
                    .map_err(|_| ChunkRejection::Overloaded)?;
                let waited = tokio::time::timeout(WAIT_TIMEOUT, acquiring).await;
                waited.map_err(|_| ChunkRejection::Overloaded)?
            }
        };
        let taken = taken.map_err(|_| ChunkRejection::NotReady)?;
        self.gauge.add(bytes.cast_signed());
        Ok(MemoryPermit {
            bytes,
            gauge: self.gauge.clone(),
            permits: taken,
        })
    }

    async fn acquire(&self, permits: u32, hops: usize) -> Result<Permits, AcquireError> {
        let budgeted = async {
            let own = Arc::clone(&self.permits).acquire_many_owned(permits).await?;
            match self.shared.clone() {
                Some(shared) => Ok((own, Some(shared.acquire_many_owned(permits).await?))),
                None => Ok((own, None)),
            }
        };
        let Some(spare_slot) = self.spare_slots.get(hops) else {
            return budgeted.await;
        };
        tokio::select! {
            biased;
            taken = budgeted => taken,
            slot = Arc::clone(spare_slot).acquire_owned() => Ok((slot?, None)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Intake, SharedIntake, WAIT_TIMEOUT};
    use prometheus::IntGauge;
    use std::time::Duration;
    use tokio::time::Instant;
    use ullage_protocol::chunk::ChunkRejection;

    #[tokio::test(start_paused = true)]
    async fn agents_that_never_release_memory_cannot_block_another() {
        let shared = SharedIntake::new(16 * 1024);
        let mut held = Vec::new();
        for expected_chunks in [5, 5, 5, 5, 1] {
            let intake = shared.part(IntGauge::new("in_flight_bytes", "x").unwrap());
            while let Ok(permit) = intake.reserve(1024, 2).await {
                held.push(permit);
            }
            assert_eq!(intake.in_use(), expected_chunks * 1024);
            assert!(
                intake.reserve(1024, 1).await.is_ok(),
                "a last hop must not wait for earlier ones"
            );
        }
        drop(held);
        assert_eq!(shared.permits.available_permits(), 16);
    }

    #[tokio::test(start_paused = true)]
    async fn chunk_waits_for_memory_and_is_rejected_after_timeout() {
        let intake = Intake::new(4096, IntGauge::new("in_flight_bytes", "x").unwrap());
        let first = intake.reserve(3000, 1).await.unwrap();
        assert_eq!(intake.in_use(), 3000);
        let began = Instant::now();
        assert_eq!(
            intake.reserve(2000, 1).await.unwrap_err(),
            ChunkRejection::Overloaded
        );
        assert_eq!(began.elapsed(), WAIT_TIMEOUT);
        let (second, ()) = tokio::join!(intake.reserve(2000, 1), async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            drop(first);
        });
        assert_eq!(intake.in_use(), 2000);
        drop(second.unwrap());
        assert_eq!(intake.in_use(), 0);
        assert!(
            intake.reserve(1 << 30, 1).await.is_ok(),
            "a chunk larger than the budget must get the whole budget"
        );
    }
}
