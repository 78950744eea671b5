//! Records the results of moves that a vendor reports.
//!
//! The source vendor sends a copy to the target and reports the target's signed receipt in a heartbeat. The
//! leader does not rely on the source's claim: it checks the receipt against the chunk's row in the FAT, and
//! only then commits the new copy.
//!
//! Failures are classified by whether they are likely to recur. A bad receipt or a failed transfer counts
//! against that pair of vendors. A missing or damaged source copy, overload, or a concurrent change to the
//! FAT does not.

mod receipt;

use crate::error::Error;
use crate::leader::moves::{InFlight, Moves};
use crate::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::rows::{CopyRow, CopyState};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::namespace::request::NOTES_LEVEL;
use ullage_model::reply::Reply;
use ullage_protocol::chunk::{ChunkRejection, SignedReceipts};
use ullage_protocol::repair::SendResult;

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
        for sent in sent {
            let Some(finishing) = moves.begin_commit(vendor, &sent) else {
                continue;
            };
            let copy = finishing.copy.clone();
            if sent.result.is_ok() {
                moves.lock().advance(copy.place, u64::MAX, self.clock().now());
            }
            let outcome = self.commit_moved_copy(moves, &copy, sent.result).await;
            drop(finishing);
            let mut inner = moves.lock();
            match outcome? {
                Ok(()) => {
                    let bytes = copy.order.header.plaintext_bytes;
                    inner.tally.moved(copy.reason, vendor, bytes, self.clock().now());
                }
                Err(MoveFailure { reason, may_recur }) => {
                    inner.tally.failed(copy.reason);
                    if may_recur {
                        inner.fail(&copy, self.clock().now());
                    }
                    drop(inner);
                    tracing::warn!(copy = %copy.source.0, from = %vendor, to = %copy.placed.vendor, reason,
                        "failed to move a copy");
                }
            }
        }
        self.wake();
        Ok(())
    }

    /// Commits a copy if its target has signed a valid receipt for it.
    async fn commit_moved_copy(
        &self,
        moves: &Moves,
        copy: &InFlight,
        result: Result<SignedReceipts, ChunkRejection>,
    ) -> Result<Result<(), MoveFailure>, Error> {
        let failed = |reason, may_recur| Ok(Err(MoveFailure { reason, may_recur }));
        let receipts = match result {
            Ok(receipts) => receipts,
            Err(refusal) => {
                // A problem with this copy says nothing about other copies.
                let may_recur = !matches!(
                    refusal,
                    ChunkRejection::NotFound(_) | ChunkRejection::CopyDamaged(_) | ChunkRejection::Overloaded
                );
                return failed(refusal.to_string(), may_recur);
            }
        };
        let pieces = match self.verify_move_receipt(copy, &receipts)? {
            Ok(pieces) => pieces,
            Err(fault) => return failed(format!("the receipt is invalid: {fault}"), true),
        };
        match self.add_copy(moves, copy, pieces).await? {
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
    ) -> Result<Result<(), String>, Error> {
        let Some(session) = moves.lock().session else {
            return Ok(Err("the leader's move session has ended".to_owned()));
        };
        let add = AddCopy {
            session,
            place: copy.place,
            source: copy.source,
            copy: CopyRow {
                vendor: copy.placed.vendor,
                lease: copy.placed.lease,
                device_class: copy.placed.device_class.clone(),
                pieces,
                score: 0,
                state: CopyState::Good,
            },
            reason: copy.reason,
            instead_of: copy.instead_of,
        };
        let level = query::cluster(&**self.stale())?.map_or(0, |row| row.format_level);
        let command = match level >= NOTES_LEVEL {
            true => Command::AddSelectedCopy(add, copy.selection.clone()),
            false => Command::AddCopy(add),
        };
        Ok(match self.propose(&command).await? {
            Reply::Done => Ok(()),
            Reply::Refused(rejection) => Err(rejection.to_string()),
            other => Err(format!("{other:?}")),
        })
    }

    /// Checks the target's receipt against the chunk's row in the FAT. Returns the number of pieces.
    fn verify_move_receipt(
        &self,
        copy: &InFlight,
        receipts: &SignedReceipts,
    ) -> Result<Result<u32, String>, Error> {
        let state = self.stale();
        let Some(target) = query::vendor(&**state, copy.placed.vendor)? else {
            return Ok(Err("the target vendor is not registered".to_owned()));
        };
        let Some(chunk) = chunks::get(&**state, copy.place)? else {
            return Ok(Err("the chunk has been deleted".to_owned()));
        };
        let expected = receipt::ExpectedMoveReceipt {
            cluster: self.cluster(),
            session: copy.order.header.owner,
            vendor: copy.placed.vendor,
            copy: CopyId {
                chunk: copy.order.header.chunk,
                lease: copy.placed.lease,
            },
            digest: chunk.row.digest,
            plaintext_bytes: chunk.row.plaintext_bytes,
            pieces: copy.order.header.pieces,
        };
        Ok(receipt::check(&target.public_key, receipts, &expected))
    }
}
