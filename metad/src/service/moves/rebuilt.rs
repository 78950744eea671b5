//! Records the results of rebuilds.
//!
//! A rebuilt shard is committed only if its receipt has the digest that was recorded when the chunk was
//! written. The leader cannot verify what a rebuilder claims about its sources, so such a claim changes
//! neither a copy nor a vendor's record. It only makes that source a spare for that rebuilder for a while,
//! and a claim of wrong data causes a storage audit of the copy, which an honest vendor passes.

use super::MoveFailure;
use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::moves::{InFlight, MoveCommitGuard};
use crate::node::Metad;
use futures::future::join_all;
use ullage_model::ids::VendorId;
use ullage_protocol::chunk::ChunkRejection;
use ullage_protocol::rebuild::{RebuildFailure, RebuildResult, RebuildSource, SourceFault};

impl Metad {
    /// Processes a vendor's report on the shards that it was ordered to rebuild, and commits those that it
    /// stored.
    pub(crate) async fn rebuilt(
        &self,
        leadership: &Leadership,
        vendor: VendorId,
        results: Vec<RebuildResult>,
    ) -> Result<(), Error> {
        let moves = &leadership.moves;
        let mut rebuilds = Vec::new();
        let mut forwards = Vec::new();
        for result in results {
            match moves.begin_rebuild_commit(vendor, result.copy) {
                Some(finishing) if finishing.copy.is_forward() => {
                    let sent = result.result.map_err(|failure| match failure {
                        RebuildFailure::NotStored(refusal) => refusal,
                        // The shard was never decoded, which says nothing about its target.
                        RebuildFailure::TooFewSources | RebuildFailure::Decoding(_) => {
                            ChunkRejection::NotFound(result.copy)
                        }
                    });
                    forwards.push(self.commit_transfer(moves, finishing, sent));
                }
                Some(finishing) => rebuilds.push(self.commit_rebuild(leadership, finishing, result)),
                None => {}
            }
        }
        // The rebuilder's own shard must be in the FAT before it can be the source of another.
        let mut results = join_all(rebuilds).await;
        results.extend(join_all(forwards).await);
        self.wake();
        results.into_iter().collect()
    }

    async fn commit_rebuild(
        &self,
        leadership: &Leadership,
        finishing: MoveCommitGuard<'_>,
        RebuildResult { faults, result, .. }: RebuildResult,
    ) -> Result<(), Error> {
        let moves = &leadership.moves;
        let vendor = finishing.copy.placed.vendor;
        let mut rebuild = finishing.copy.clone();
        let used = self.record_source_faults(leadership, &rebuild, &faults);
        let outcome = match (result, used.split_first()) {
            (Ok(receipts), Some((first, others))) if used.len() == rebuild.order.reads() => {
                let bytes = rebuild.order.transfer_bytes();
                moves.lock().advance(rebuild.id(), bytes, self.clock().now());
                rebuild.source = (first.copy, first.vendor);
                let others = others.iter().map(|source| source.vendor).collect();
                self.commit_stored_copy(moves, &rebuild, &receipts, others)
                    .await?
            }
            (Ok(_), _) => Err(MoveFailure {
                reason: "the vendor reported a receipt, but too few usable sources".to_owned(),
                may_recur: true,
            }),
            (Err(failure), _) => Err(MoveFailure {
                reason: failure.to_string(),
                may_recur: affects_other_chunks(&failure),
            }),
        };
        // The failure is recorded before the move ends, so that the chunk is not offered to the same
        // vendor in between.
        let (mut inner, now) = (moves.lock(), self.clock().now());
        match &outcome {
            Ok(()) => inner.rebuilders.succeeded(vendor),
            // `Inner::fail` records it.
            Err(failure) if failure.may_recur => {}
            Err(_) => inner.rebuilders.failed(vendor, rebuild.place, now),
        }
        drop(inner);
        self.record_move_outcome(moves, &rebuild, outcome);
        Ok(())
    }

    /// Acts on the rebuilder's claims about its sources. Returns the sources that it has used according to
    /// those claims.
    fn record_source_faults(
        &self,
        leadership: &Leadership,
        rebuild: &InFlight,
        faults: &[(u8, SourceFault)],
    ) -> Vec<RebuildSource> {
        let (rebuilder, now) = (rebuild.placed.vendor, self.clock().now());
        let mut used = Vec::new();
        for source in rebuild.order.rebuild_sources() {
            let Some((_, fault)) = faults.iter().find(|(shard, _)| *shard == source.shard) else {
                used.push(source.clone());
                continue;
            };
            leadership
                .moves
                .lock()
                .fail_between(source.vendor, rebuilder, now);
            if *fault == SourceFault::WrongData {
                tracing::warn!(%rebuilder, vendor = %source.vendor, copy = %source.copy,
                    "a vendor reports that it received a wrong shard; requesting a storage audit of that copy");
                leadership.audits.request(source.vendor, source.copy);
            }
        }
        used.truncate(rebuild.order.reads());
        used
    }
}

/// Whether the rebuilder is likely to fail for other chunks too.
fn affects_other_chunks(failure: &RebuildFailure) -> bool {
    match failure {
        RebuildFailure::TooFewSources
        | RebuildFailure::Decoding(_)
        | RebuildFailure::NotStored(ChunkRejection::Overloaded) => false,
        RebuildFailure::NotStored(_) => true,
    }
}
