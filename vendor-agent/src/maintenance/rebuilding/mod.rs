//! Rebuilds lost shards of erasure-coded chunks on the leader's orders.
//!
//! The agent reads as many other shards as the stripe has data shards (`sources.rs`), decodes the missing
//! one, compares it with the digest that was recorded at the write, and stores it through the normal write
//! path, which signs a receipt. The shards are ciphertext, so no key is involved.
//!
//! The buffers count against `intake_memory`, and the reads against the owner's traffic limits. `move_window`
//! decides how many rebuilds run at once.
//!
//! If the chunk lacks further shards, they are decoded from the same sources and forwarded to their vendors.
//! A friend fetches an off-site copy in the same way, but joins the sources into the whole chunk.

mod queue;
mod sources;

pub(super) use queue::RebuildQueue;

use super::move_window::{MoveSlot, MoveWindow};
use super::sending::wait_for_outcome;
use crate::data_path::DataPath;
use crate::data_path::clients::ClientActivity;
use crate::data_path::ingest::{Ingest, Intake, MemoryPermit};
use crate::data_path::traffic::Traffic;
use crate::environment::PeerSender;
use crate::metrics::Metrics;
use crate::storage::Storage;
use bytes::Bytes;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use queue::Rebuild;
use std::sync::Arc;
use tokio::sync::{Notify, Semaphore, SemaphorePermit};
use ullage_model::fat::rows::ErasureCode;
use ullage_model::ids::{CopyId, Digest};
use ullage_model::limits::CHUNK_BYTES_MAX;
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::{ChunkPart, ChunkRejection, SignedReceipts};
use ullage_protocol::erasure;
use ullage_protocol::rebuild::{RebuildFailure, RebuildOrder, RebuildResult, SourceFault, WHOLE_CHUNK};

/// The number of concurrent rebuilds over slow links while no client is active.
const PACED_REBUILDS: usize = 2;
/// The number of concurrent reads of all those rebuilds.
const PACED_READS: usize = 4;
/// A shard is forwarded in parts of this size, by which the connection measures its progress.
const PART_BYTES: usize = 256 * 1024;

/// Carries out rebuild orders.
pub(crate) struct Rebuilder {
    pub(crate) queue: RebuildQueue,
    pub(crate) window: MoveWindow,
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

/// The shards of a [`Rebuild`].
struct Decoded {
    own: Bytes,
    forwarded: Vec<Result<Bytes, RebuildFailure>>,
    /// Covers `forwarded`.
    memory: MemoryPermit,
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
            reads: Semaphore::new(PACED_READS),
            window: MoveWindow::new(PACED_REBUILDS, &data_path.clients),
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
            for (rebuild, (slot, reads)) in self.queue.start(|rebuild| self.admit(rebuild)) {
                running.push(self.carry_out(Arc::new(rebuild), slot, reads));
            }
            tokio::select! {
                biased;
                Some(()) = running.next(), if !running.is_empty() => {}
                () = self.queue.work.notified() => {}
            }
            // The rebuilds of a batch finish together, and the next batch starts together.
            while running.next().now_or_never().flatten().is_some() {}
        }
    }

    /// Returns a slot, and the reads of a paced rebuild. An order that could not read yet stays in the queue.
    /// Once started, the leader would abort it for lack of progress.
    fn admit(&self, rebuild: &Rebuild) -> Option<(MoveSlot<'_>, Option<SemaphorePermit<'_>>)> {
        let slot = self
            .window
            .try_start(rebuild.copy.chunk, memory_needed(rebuild).unwrap_or(0))?;
        if slot.is_batched() {
            return Some((slot, None));
        }
        let mut reads = self.reads.try_acquire().ok()?;
        for more in (1..rebuild.order.shape.data_shards).map_while(|_| self.reads.try_acquire().ok()) {
            reads.merge(more);
        }
        Some((slot, Some(reads)))
    }

    async fn carry_out(&self, rebuild: Arc<Rebuild>, slot: MoveSlot<'_>, reads: Option<SemaphorePermit<'_>>) {
        let is_urgent = self.traffic.is_urgent(rebuild.copy.chunk);
        let mut faults = Vec::new();
        match self.read_and_decode(&rebuild, reads, &mut faults).await {
            Ok(decoded) => {
                if faults.is_empty() {
                    slot.record_success();
                }
                self.store(&rebuild, decoded, faults).await;
            }
            Err(failure) => {
                for copy in rebuild.copies() {
                    self.finish(copy, std::mem::take(&mut faults), Err(failure.clone()));
                }
            }
        }
        slot.finish(is_urgent).await;
    }

    async fn read_and_decode(
        &self,
        rebuild: &Arc<Rebuild>,
        reads: Option<SemaphorePermit<'_>>,
        faults: &mut Vec<(u8, SourceFault)>,
    ) -> Result<Decoded, RebuildFailure> {
        self.traffic
            .check_write(&rebuild.order.header)
            .map_err(RebuildFailure::NotStored)?;
        let memory = self.intake.reserve(memory_needed(rebuild)?, 0).await;
        let mut memory = memory.map_err(RebuildFailure::NotStored)?;
        let _arrival = reads
            .is_none()
            .then(|| self.storage.arrivals.begin(self.clients.move_priority()));
        let concurrent_reads = reads.as_ref().map_or(usize::MAX, SemaphorePermit::num_permits);
        let shards = self
            .read_sources(rebuild.copy, &rebuild.order, concurrent_reads, faults)
            .await?;
        if let Some(reads) = reads {
            drop(reads);
            self.queue.work.notify_one();
        }
        let rebuild = Arc::clone(rebuild);
        let decoded = self.storage.workers.blocking(move || {
            let own = decode(&rebuild.order, &shards)?;
            let forwarded = Vec::from_iter(rebuild.forwarded.iter().map(|(_, order)| decode(order, &shards)));
            drop(shards);
            // The write path reserves memory for the own shard itself, and must not wait for this permit.
            memory.shrink_to(forwarded.iter().flatten().map(|shard| shard.len() as u64).sum());
            Ok(Decoded {
                own,
                forwarded,
                memory,
            })
        });
        decoded
            .await
            .map_err(|_| RebuildFailure::NotStored(ChunkRejection::NotReady))?
    }

    /// Stores and forwards the shards. The own shard is reported first, because the leader records it as the
    /// source of the others.
    async fn store(&self, rebuild: &Rebuild, decoded: Decoded, faults: Vec<(u8, SourceFault)>) {
        let Decoded {
            own,
            forwarded,
            memory,
        } = decoded;
        let storing = async {
            let stored = self
                .ingest
                .store_rebuilt(rebuild.order.header.clone(), own, rebuild.order.digest)
                .await;
            self.finish(rebuild.copy, faults, stored.map_err(RebuildFailure::NotStored));
        };
        let mut transfers = Vec::new();
        for ((copy, order), shard) in rebuild.forwarded.iter().zip(forwarded) {
            transfers.push(async move {
                self.forward(*copy, order, shard?)
                    .await
                    .map_err(RebuildFailure::NotStored)
            });
        }
        let forwarding = async {
            let results = futures::future::join_all(transfers).await;
            drop(memory);
            results
        };
        let ((), results) = futures::future::join(storing, forwarding).await;
        for ((copy, _), result) in rebuild.forwarded.iter().zip(results) {
            self.finish(*copy, Vec::new(), result);
        }
    }

    async fn forward(
        &self,
        copy: CopyId,
        order: &RebuildOrder,
        shard: Bytes,
    ) -> Result<SignedReceipts, ChunkRejection> {
        self.traffic.check_move(copy.chunk)?;
        let to = order.header.route.first().ok_or(ChunkRejection::NotReady)?.vendor;
        let length = shard.len() as u64;
        let data = Vec::from_iter(
            shard
                .chunks(PART_BYTES)
                .map(|part| Ok(ChunkPart::Data(shard.slice_ref(part)))),
        );
        let parts = futures::stream::iter(data.into_iter().chain([Ok(ChunkPart::End(order.digest))]));
        let parts = self.traffic.pace_upload(copy.chunk, parts.boxed());
        let reports = self.peers.move_chunk(to, order.header.clone(), parts).await;
        let mut counted = 0;
        let record = |bytes: u64| {
            self.queue.count_received(copy, bytes.saturating_sub(counted));
            counted = bytes.max(counted);
        };
        wait_for_outcome(to, length, reports, record).await
    }

    fn finish(
        &self,
        copy: CopyId,
        faults: Vec<(u8, SourceFault)>,
        result: Result<SignedReceipts, RebuildFailure>,
    ) {
        let outcome = if result.is_ok() { "rebuilt" } else { "failed" };
        self.metrics.rebuilds.with_label_values(&[outcome]).inc();
        self.queue.finish(RebuildResult { copy, faults, result });
        self.report.notify_one();
    }
}

/// Returns the bytes of the buffers for the sources and the results.
fn memory_needed(Rebuild { order, forwarded, .. }: &Rebuild) -> Result<u64, RebuildFailure> {
    let lengths = order.sources.iter().map(|source| source.plaintext_bytes);
    let lengths = lengths.chain(forwarded.iter().map(|(_, order)| order.header.plaintext_bytes));
    let longest = lengths.fold(order.header.plaintext_bytes, u64::max);
    if longest > CHUNK_BYTES_MAX {
        return Err(RebuildFailure::Decoding(
            "a shard exceeds the maximum chunk size".to_owned(),
        ));
    }
    let sources = order.sources.iter().map(|source| source.plaintext_bytes).max();
    let source_bytes = stored_bytes(sources.unwrap_or(0)) * u64::from(order.shape.data_shards);
    Ok(source_bytes + stored_bytes(longest) * (1 + forwarded.len() as u64))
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
    let mut shard = Vec::with_capacity(length);
    match (order.code, order.shard, sources.as_slice()) {
        (_, WHOLE_CHUNK, [(_, copy)]) => {
            shard.extend_from_slice(copy);
            Ok(())
        }
        (ErasureCode::CauchyGf256, WHOLE_CHUNK, _) => {
            erasure::join(order.shape, order.header.plaintext_bytes, &sources, &mut shard)
        }
        (ErasureCode::CauchyGf256, wanted, _) => {
            shard.resize(length, 0);
            erasure::reconstruct(order.shape, &sources, wanted, &mut shard)
        }
    }
    .map_err(|error| failed(&error))?;
    if Digest::of(&shard) != order.digest {
        return Err(failed(
            &"the result does not match the digest recorded at the write",
        ));
    }
    Ok(shard.into())
}
