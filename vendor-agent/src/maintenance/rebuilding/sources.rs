//! Reads the source shards of a rebuild.
//!
//! A shard is used only after all of it has matched its recorded digest, so a source cannot affect the
//! result. A source that is wrong, unreachable or stalled is replaced by the next spare. A read has no
//! overall timeout, and is aborted only when it stops making progress.

use super::Rebuilder;
use crate::maintenance::sending::shortened;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use ullage_model::ids::{CopyId, Digest};
use ullage_model::units::stored_bytes;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::link::{MOVE_STALL_TIMEOUT, MOVE_STEP_BYTES};
use ullage_protocol::rebuild::{RebuildFailure, RebuildOrder, RebuildSource, ShardReadRequest, SourceFault};

/// A source is replaced when less than [`STEP_BYTES`] arrive from it in this time. The minimum rate is that
/// of any move, but the time is shorter, so that a spare can start before the leader aborts the rebuild.
const STALL_TIMEOUT: Duration = Duration::from_secs(MOVE_STALL_TIMEOUT.as_secs() / 4);
const STEP_BYTES: u64 = MOVE_STEP_BYTES / 4;

impl Rebuilder {
    /// Returns as many verified shards as decoding needs, with their numbers. Adds the sources that failed to
    /// `faults`.
    pub(super) async fn read_sources(
        &self,
        copy: CopyId,
        order: &RebuildOrder,
        concurrent_reads: usize,
        faults: &mut Vec<(u8, SourceFault)>,
    ) -> Result<Vec<(u8, Vec<u8>)>, RebuildFailure> {
        let needed = usize::from(order.shape.data_shards);
        let (mut unused, mut reads, mut shards) = (order.sources.iter(), FuturesUnordered::new(), Vec::new());
        loop {
            while shards.len() + reads.len() < needed && reads.len() < concurrent_reads {
                let source = unused.next().ok_or(RebuildFailure::TooFewSources)?;
                reads.push(async move { (source, self.read_source(copy, order, source).await) });
            }
            match reads.next().await {
                None => return Ok(shards),
                Some((source, Ok(bytes))) => shards.push((source.shard, bytes)),
                Some((source, Err(fault))) => {
                    tracing::warn!(vendor = %source.vendor, copy = %source.copy, %fault, "cannot use a source shard for a rebuild");
                    let reason = match fault {
                        SourceFault::WrongData => "wrong_data",
                        SourceFault::Unavailable(_) => "unavailable",
                    };
                    let failures = &self.metrics.rebuild_source_failures;
                    failures.with_label_values(&[reason]).inc();
                    faults.push((source.shard, fault));
                }
            }
        }
    }

    async fn read_source(
        &self,
        copy: CopyId,
        order: &RebuildOrder,
        source: &RebuildSource,
    ) -> Result<Vec<u8>, SourceFault> {
        let not_ready = || SourceFault::Unavailable(ChunkRejection::NotReady);
        let request = ShardReadRequest {
            session: order.header.owner,
            source: source.vendor,
            reader: order.header.route.first().ok_or_else(not_ready)?.vendor,
            copy: source.copy,
            access_token: source.access_token.clone(),
        };
        let parts = self.peers.read_shard(request).await;
        let parts = parts.map_err(shortened).map_err(SourceFault::Unavailable)?;
        let mut parts = self.traffic.pace_shard_download(copy.chunk, parts);
        let received = self.metrics.rebuild_bytes.with_label_values(&["received"]);
        let length = stored_bytes(source.plaintext_bytes);
        let mut shard = Vec::with_capacity(usize::try_from(length).unwrap_or(0));
        let (mut step_bytes, mut step_at) = (0, Instant::now());
        let stalled = |_| {
            let reason = format!("the read made no progress for {} s", STALL_TIMEOUT.as_secs());
            SourceFault::Unavailable(ChunkRejection::Link(reason))
        };
        while let Some(part) = timeout_at(step_at + STALL_TIMEOUT, parts.next())
            .await
            .map_err(stalled)?
        {
            let part = part.map_err(shortened).map_err(SourceFault::Unavailable)?;
            let total = (shard.len() + part.len()) as u64;
            if total > length {
                return Err(SourceFault::WrongData);
            }
            shard.extend_from_slice(&part);
            received.inc_by(part.len() as u64);
            self.queue.count_received(copy, part.len() as u64);
            if total >= step_bytes + STEP_BYTES {
                (step_bytes, step_at) = (total, Instant::now());
            }
        }
        if (shard.len() as u64) < length {
            // A relay that is aborted ends the stream early, which is not the fault of the source.
            return Err(SourceFault::Unavailable(ChunkRejection::Cut));
        }
        let hashed = self.storage.workers.blocking(move || (Digest::of(&shard), shard));
        let (digest, shard) = hashed.await.map_err(|_| not_ready())?;
        if digest != source.digest {
            return Err(SourceFault::WrongData);
        }
        Ok(shard)
    }
}
