//! Records the results of moves that a vendor reports.
//!
//! The source vendor sends a copy to the target and reports the target's signed receipt in a heartbeat. The
//! leader does not rely on the source's claim: it checks the receipt against the digest in the FAT, and
//! only then commits the new copy. The same check applies to a rebuilt shard (`rebuilt.rs`).
//!
//! Failures are classified by whether they are likely to recur. A bad receipt or a failed transfer counts
//! against that pair of vendors. A missing or damaged source copy, overload, or a concurrent change to the
//! FAT does not.

mod rebuilt;

use crate::error::Error;
use crate::leader::leadership::Leadership;
use crate::leader::moves::{InFlight, MoveCommitGuard, Moves};
use crate::node::Metad;
use futures::future::join_all;
use std::time::Duration;
use ullage_model::command::Command;
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::rows::{CopyKind, MoveReason};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::VendorId;
use ullage_model::reply::Reply;
use ullage_protocol::chunk::{ChunkRejection, SignedReceipts};
use ullage_protocol::receipt_verifier::{SentCopy, VerifiedBatch};
use ullage_protocol::repair::SendResult;

/// How long a vendor polls for new orders after it has completed a move.
const ORDER_POLL_PERIOD: Duration = Duration::from_secs(1);
/// The same in a large cluster, whose leader can afford only one extra heartbeat.
const LARGE_ORDER_POLL_PERIOD: Duration = Duration::from_millis(40);

/// Why a moved copy was not committed.
struct MoveFailure {
    reason: String,
    /// Whether the next move between the same two vendors may fail for the same reason.
    may_recur: bool,
}

impl Metad {
    /// Processes a vendor's report on the copies that it was ordered to send, and commits those that arrived.
    pub(crate) async fn sent(
        &self,
        moves: &Moves,
        vendor: VendorId,
        sent: Vec<SendResult>,
    ) -> Result<(), Error> {
        // The commands are proposed concurrently, so that they share the syncs of the Raft log.
        let mut commits = Vec::new();
        for sent in sent {
            if let Some(finishing) = moves.begin_commit(vendor, &sent) {
                commits.push(self.commit_transfer(moves, finishing, sent.result));
            }
        }
        let results = join_all(commits).await;
        self.wake();
        results.into_iter().collect()
    }

    /// Whether `vendor` should send its next heartbeat early. The orders that replace finished moves are planned
    /// after the response, and its disks must not idle for a whole interval.
    pub(super) fn expects_orders(&self, leadership: &Leadership, vendor: VendorId) -> bool {
        let is_large = leadership.roster().is_some();
        let now = self.clock().now();
        let moves = leadership.moves.lock();
        if is_large {
            return moves.expects_orders(vendor, LARGE_ORDER_POLL_PERIOD, now);
        }
        moves.expects_orders(vendor, ORDER_POLL_PERIOD, now)
            || moves.expects_hints(vendor, ORDER_POLL_PERIOD, now)
    }

    /// Ends a move whose copy one vendor has sent to another.
    async fn commit_transfer(
        &self,
        moves: &Moves,
        finishing: MoveCommitGuard<'_>,
        result: Result<SignedReceipts, ChunkRejection>,
    ) -> Result<(), Error> {
        let copy = &finishing.copy;
        let outcome = match result {
            Ok(receipts) => {
                moves.lock().advance(copy.id(), u64::MAX, self.clock().now());
                let rebuilder = Vec::from_iter(copy.is_forward().then_some(copy.source.1));
                self.commit_stored_copy(moves, copy, &receipts, rebuilder).await?
            }
            Err(refusal) => Err(MoveFailure {
                reason: refusal.to_string(),
                // A problem with this copy says nothing about other copies.
                may_recur: !matches!(
                    refusal,
                    ChunkRejection::NotFound(_) | ChunkRejection::CopyDamaged(_) | ChunkRejection::Overloaded
                ),
            }),
        };
        self.record_move_outcome(moves, copy, outcome);
        Ok(())
    }

    fn record_move_outcome(&self, moves: &Moves, copy: &InFlight, outcome: Result<(), MoveFailure>) {
        let (mut inner, now) = (moves.lock(), self.clock().now());
        let (from, to) = (copy.source.1, copy.placed.vendor);
        match outcome {
            Ok(()) => inner.succeed(copy, now),
            Err(MoveFailure { reason, may_recur }) => {
                inner.tally.failed(copy.reason);
                if may_recur {
                    inner.fail(copy, now);
                }
                drop(inner);
                if copy.is_rebuild() {
                    tracing::warn!(copy = %copy.new_copy(), vendor = %to, reason, "failed to rebuild a shard");
                } else {
                    tracing::warn!(copy = %copy.source.0, %from, %to, reason, "failed to move a copy");
                }
            }
        }
    }

    /// Commits a copy if its target has signed a valid receipt for it. `other_sources` are the vendors that a
    /// rebuild has read besides `copy.source`.
    async fn commit_stored_copy(
        &self,
        moves: &Moves,
        copy: &InFlight,
        receipts: &SignedReceipts,
        other_sources: Vec<VendorId>,
    ) -> Result<Result<(), MoveFailure>, Error> {
        let _permit = moves.commits.acquire().await;
        let failed = |reason, may_recur| Ok(Err(MoveFailure { reason, may_recur }));
        let pieces = match self.verify_move_receipt(copy, receipts)? {
            Ok(pieces) => pieces,
            Err(fault) => return failed(format!("the receipt is invalid: {fault}"), true),
        };
        if chunks::get(&**self.stale(), copy.place)?.is_none_or(|chunk| chunk.row.chunk != copy.chunk) {
            return failed("the chunk has been deleted or converted".to_owned(), false);
        }
        match self.add_copy(moves, copy, pieces, other_sources).await? {
            Ok(()) => Ok(Ok(())),
            // The FAT has changed since the move was ordered.
            Err(refusal) => failed(refusal, false),
        }
    }

    async fn add_copy(
        &self,
        moves: &Moves,
        copy: &InFlight,
        pieces: u32,
        other_sources: Vec<VendorId>,
    ) -> Result<Result<(), String>, Error> {
        let Some(session) = moves.lock().session else {
            return Ok(Err("the leader's move session has ended".to_owned()));
        };
        let mut row = copy.placed.copy_row(copy.shard, pieces);
        if copy.reason == MoveReason::OffSite {
            row.kind = CopyKind::OffSite;
        }
        let add = AddCopy {
            session,
            place: copy.place,
            source: copy.source,
            copy: row,
            reason: copy.reason,
            instead_of: copy.instead_of,
        };
        let selection = copy.selection.clone();
        let command = if copy.is_rebuild() || copy.is_forward() {
            Command::AddRebuiltShard {
                add,
                selection,
                other_sources,
            }
        } else {
            Command::AddSelectedCopy(add, selection)
        };
        Ok(match self.propose(&command).await? {
            Reply::Done => Ok(()),
            Reply::Refused(rejection) => Err(rejection.to_string()),
            other => Err(format!("{other:?}")),
        })
    }

    /// Checks the target's receipt against the order, whose values come from the FAT. Returns the number of pieces.
    fn verify_move_receipt(
        &self,
        copy: &InFlight,
        receipts: &SignedReceipts,
    ) -> Result<Result<u32, String>, Error> {
        let state = self.stale();
        let Some(target) = query::vendor(&**state, copy.placed.vendor)? else {
            return Ok(Err("the target vendor is not registered".to_owned()));
        };
        let header = copy.order.header();
        let sent = SentCopy {
            public_key: &target.public_key,
            cluster: self.cluster(),
            session: header.owner,
            vendor: copy.placed.vendor,
            copy: copy.new_copy(),
            digest: copy.order.digest(),
            plaintext_bytes: header.plaintext_bytes,
            pieces: header.pieces,
        };
        let pieces = VerifiedBatch::verify(sent.public_key, receipts).and_then(|batch| batch.compare(&sent));
        Ok(pieces.map_err(|fault| fault.to_string()))
    }
}
