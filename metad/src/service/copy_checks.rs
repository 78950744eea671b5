//! Checks a vendor's copies against the FAT. The vendor may delete copies because of a reply, so every check reads a state that a
//! quorum has confirmed.

use super::gateway_calls::invalid;
use super::unavailable;
use crate::node::Metad;
use ullage_model::fat::query;
use ullage_model::fat::query::{CompareReply, CompareRequest};
use ullage_model::fat::query::{CopyVerdict, CopyVerdictReply, CopyVerdictRequest};
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::metad::MetadError;

impl Metad {
    /// Reports which copies of closed leases are in the FAT.
    ///
    /// # Errors
    /// Fails if the request has too many copies, the vendor is unknown or revoked, the read cannot be
    /// confirmed, or the store fails.
    pub async fn evaluate_copies(&self, request: CopyVerdictRequest) -> Result<CopyVerdictReply, MetadError> {
        if request.copies.len() > COPIES_PER_BATCH {
            return Err(invalid(&format!(
                "the request has {} copies, but at most {COPIES_PER_BATCH} can be checked at once",
                request.copies.len()
            )));
        }
        let state = self.reads.linearizable().await?;
        self.admitted_vendor(request.vendor)?;
        let mut reply = query::evaluate_copies(&state.snapshot(), &request)?;
        if reply.verdicts.contains(&CopyVerdict::Delete) {
            // The verdict is final only if no vendor knows a later history.
            self.wait_for_witnesses().await?;
        }
        if self.rollback()?.is_some() {
            for verdict in &mut reply.verdicts {
                if *verdict == CopyVerdict::Delete {
                    *verdict = CopyVerdict::Undecided;
                }
            }
        }
        Ok(reply)
    }

    /// Compares a range of a vendor's local FAT with the FAT.
    ///
    /// # Errors
    /// Fails if the vendor is unknown or revoked, the read cannot be confirmed, too many comparisons are
    /// waiting, or the store fails.
    pub async fn compare(&self, request: CompareRequest) -> Result<CompareReply, MetadError> {
        let state = self.reads.linearizable().await?;
        self.admitted_vendor(request.vendor)?;
        let permit = self.comparisons.acquire().await?;
        let compare = move || {
            let _permit = permit;
            query::compare(&state.snapshot(), &request).map_err(unavailable)
        };
        self.run_blocking(compare).await?
    }
}
