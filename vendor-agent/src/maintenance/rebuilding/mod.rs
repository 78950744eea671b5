//! Rebuilds lost shards of erasure-coded chunks on the leader's orders.
//!
//! The agent reads as many other shards as the stripe has data shards (`sources.rs`), decodes the missing
//! one, compares it with the digest that was recorded at the write, and stores it through the normal write
//! path, which signs a receipt. The shards are ciphertext, so no key is involved.
//!
//! The buffers count against `intake_memory`, and the reads against the owner's traffic limits. Like other
//! moves, rebuilds yield to clients.

mod queue;
mod sources;

pub(super) use queue::RebuildQueue;

use crate::data_path::DataPath;
use crate::data_path::clients::ClientActivity;
use crate::data_path::ingest::{Ingest, Intake};
use crate::data_path::traffic::Traffic;
use crate::environment::PeerSender;
use crate::metrics::Metrics;
use crate::storage::Storage;
use bytes::Bytes;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::sync::Arc;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use tokio::time::Instant;
use ullage_model::fat::rows::ErasureCode;
use ullage_model::ids::{CopyId, Digest};
use ullage_model::limits::CHUNK_BYTES_MAX;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkRejection, SignedReceipts};
use ullage_protocol::erasure;
use ullage_protocol::rebuild::{RebuildFailure, RebuildOrder, RebuildResult, SourceFault};

/// The number of concurrent rebuilds while no client is active.
const CONCURRENT_REBUILDS: usize = 2;
/// The number of concurrent reads of all rebuilds. Together with the agent's sends, it stays within the
/// number of relays that a gateway allows one vendor.
const CONCURRENT_READS: usize = 4;

/// Carries out rebuild orders.
pub(crate) struct Rebuilder {
    pub(crate) queue: RebuildQueue,
    reads: Semaphore,
    storage: Arc<Storage>,
    ingest: Arc<Ingest>,
    intake: Arc<Intake>,
    traffic: Arc<Traffic>,
    clients: Arc<ClientActivity>,
    peers: Arc<dyn PeerSender>,
    metrics: Arc<Metrics>,
    report: Arc<Notify>,
}

impl Rebuilder {
    pub(super) fn new(
        storage: &Arc<Storage>,
        data_path: &DataPath,
        peers: &Arc<dyn PeerSender>,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        Self {
            queue: RebuildQueue::default(),
            reads: Semaphore::new(CONCURRENT_READS),
            storage: Arc::clone(storage),
            ingest: Arc::clone(&data_path.ingest),
            intake: Arc::clone(&data_path.intake),
            traffic: Arc::clone(&data_path.traffic),
            clients: Arc::clone(&data_path.clients),
            peers: Arc::clone(peers),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        }
    }

    /// Carries out orders as they arrive, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut running = FuturesUnordered::new();
        loop {
            let limit = if self.clients.has_priority() {
                1
            } else {
                CONCURRENT_REBUILDS
            };
            // An order that could not read yet stays in the queue. Once started, the leader would abort it for
            // lack of progress.
            while running.len() < limit
                && let Ok(mut reads) = self.reads.try_acquire()
                && let Some((copy, order)) = self.queue.start_next(&self.traffic)
            {
                for more in (1..order.shape.data_shards).map_while(|_| self.reads.try_acquire().ok()) {
                    reads.merge(more);
                }
                running.push(self.carry_out(copy, order, reads));
            }
            tokio::select! {
                biased;
                Some(()) = running.next(), if !running.is_empty() => {}
                () = self.queue.work.notified() => {}
            }
        }
    }

    async fn carry_out(&self, copy: CopyId, order: RebuildOrder, reads: SemaphorePermit<'_>) {
        let (started, mut faults) = (Instant::now(), Vec::new());
        let result = self.rebuild(copy, order, reads, &mut faults).await;
        let outcome = if result.is_ok() { "rebuilt" } else { "failed" };
        self.metrics.rebuilds.with_label_values(&[outcome]).inc();
        self.queue.finish(RebuildResult { copy, faults, result });
        self.report.notify_one();
        self.clients.yield_after(started).await;
    }

    async fn rebuild(
        &self,
        copy: CopyId,
        order: RebuildOrder,
        reads: SemaphorePermit<'_>,
        faults: &mut Vec<(u8, SourceFault)>,
    ) -> Result<SignedReceipts, RebuildFailure> {
        let header = order.header.clone();
        self.traffic
            .check_write(&header)
            .map_err(RebuildFailure::NotStored)?;
        let memory = self.intake.reserve(memory_needed(&order)?, 0).await;
        let memory = memory.map_err(RebuildFailure::NotStored)?;
        let shards = self
            .read_sources(copy, &order, reads.num_permits(), faults)
            .await?;
        drop(reads);
        self.queue.work.notify_one();
        let digest = order.digest;
        let decoded = self.storage.workers.blocking(move || decode(&order, &shards));
        let stopped = |_| RebuildFailure::NotStored(ChunkRejection::NotReady);
        let shard = decoded.await.map_err(stopped)??;
        // The write path reserves memory for the shard itself, and must not wait for this permit.
        drop(memory);
        let stored = self.ingest.store_rebuilt(header, shard, digest).await;
        stored.map_err(RebuildFailure::NotStored)
    }
}

/// Returns the bytes of the buffers for the sources and the result.
fn memory_needed(order: &RebuildOrder) -> Result<u64, RebuildFailure> {
    let lengths = order.sources.iter().map(|source| source.plaintext_bytes);
    let longest = lengths.fold(order.header.plaintext_bytes, u64::max);
    if longest > CHUNK_BYTES_MAX {
        return Err(RebuildFailure::Decoding(
            "a shard exceeds the maximum chunk size".to_owned(),
        ));
    }
    Ok(stored_bytes(longest) * (u64::from(order.shape.data_shards) + 1))
}

/// Decodes the ordered shard from verified `shards`, and checks its digest.
fn decode(order: &RebuildOrder, shards: &[(u8, Vec<u8>)]) -> Result<Bytes, RebuildFailure> {
    let failed = |reason: &dyn ToString| RebuildFailure::Decoding(reason.to_string());
    let length =
        usize::try_from(stored_bytes(order.header.plaintext_bytes)).map_err(|error| failed(&error))?;
    let sources: Vec<(u8, &[u8])> = shards
        .iter()
        .map(|(number, bytes)| (*number, bytes.as_slice()))
        .collect();
    let mut shard = vec![0; length];
    match order.code {
        ErasureCode::CauchyGf256 => erasure::reconstruct(order.shape, &sources, order.shard, &mut shard),
    }
    .map_err(|error| failed(&error))?;
    if Digest::of(&shard) != order.digest {
        return Err(failed(
            &"the result does not match the digest recorded at the write",
        ));
    }
    Ok(shard.into())
}
