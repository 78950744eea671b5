//! Handles vendors' offers of quarantined copies for under-replicated chunks. See `ullage_model::fat::adopt`.
//! Also keeps the quarantine from ending before it is known whether any chunk needs those copies.

use super::gateway_calls::invalid;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::rows::VendorState;
use ullage_model::fat::{chunks, query};
use ullage_model::ids::VendorId;
use ullage_model::limits::{CHUNKS_PER_SCAN_STEP, COPIES_PER_BATCH};
use ullage_model::reply::Reply;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::{OfferReply, OfferRequest};

impl Metad {
    /// Adopts the offered copies that are needed, and returns further chunks that lack copies.
    ///
    /// # Errors
    /// Fails if too many copies are offered, the vendor is unknown, offline or revoked, this node is not the
    /// leader, or the store or a proposal fails.
    pub async fn offer(&self, request: OfferRequest) -> Result<OfferReply, MetadError> {
        let (vendor, offers) = (request.vendor, request.offered);
        if offers.len() > COPIES_PER_BATCH {
            let message = format!(
                "{} copies were offered, but at most {COPIES_PER_BATCH} are allowed",
                offers.len()
            );
            return Err(invalid(&message));
        }
        let leadership = self.leading().await?;
        self.admitted_vendor(vendor)?;
        let offers = without_noted(&**self.stale(), vendor, offers)?;
        for offered in offers.chunks(CHUNKS_PER_SCAN_STEP) {
            let offered = offered.to_vec();
            tracing::info!(%vendor, copies = offered.len(), "vendor offered quarantined copies of under-replicated chunks");
            match self.propose(&Command::AdoptCopies { vendor, offered }).await? {
                Reply::Done => {}
                Reply::Refused(rejection) => return Err(MetadError::Refused(rejection)),
                other => {
                    return Err(MetadError::Unavailable(format!(
                        "unexpected reply to an offer of copies: {other:?}"
                    )));
                }
            }
        }
        let state = self.confirmed(&leadership).await?;
        let rows = state.snapshot();
        let (lacking, next) = query::under_replicated(&rows, vendor, request.after, COPIES_PER_BATCH)?;
        Ok(OfferReply {
            incarnation: query::incarnation(&rows)?,
            lacking,
            next,
        })
    }

    /// Fails while the restored FAT may count copies that no longer exist. Their chunks do not look lost, but may
    /// depend on quarantined copies.
    pub(super) fn check_losses_are_known(&self, leadership: &Leadership) -> Result<(), MetadError> {
        match unchecked_vendor(&self.stale().snapshot(), leadership)? {
            None => Ok(()),
            Some(name) => Err(invalid(&format!(
                "it is not known yet whether chunks are lost, because the copies of vendor {name} have not been \
                 checked since the restore. Wait a few minutes if it and all its devices are online. Otherwise \
                 bring them back, or drain or remove the vendor. `--force` deletes the quarantined copies anyway"
            ))),
        }
    }
}

/// Returns the name of a vendor whose copies still count although it has not confirmed them since the restore.
fn unchecked_vendor(rows: &impl Read, leadership: &Leadership) -> Result<Option<String>, StoreError> {
    if !query::is_quarantining(rows)? {
        return Ok(None);
    }
    for (row, spaces) in query::vendors(rows, query::Kinds::All)? {
        let plan = query::vendor_plan(rows, row.vendor)?;
        let is_checked = if plan.declared_lost || row.state == VendorState::Revoked {
            plan.scan.is_none()
        } else {
            !leadership.awaits_comparison(rows, &row)?
        };
        if !is_checked && spaces.iter().any(|(_, space)| space.used > 0) {
            return Ok(Some(row.name));
        }
    }
    Ok(None)
}

/// Drops the offers that their chunks' rows already list. A vendor repeats them until the chunk is recovered.
fn without_noted(
    rows: &dyn Read,
    vendor: VendorId,
    offers: Vec<OfferedCopy>,
) -> Result<Vec<OfferedCopy>, StoreError> {
    let mut new = Vec::new();
    for offer in offers {
        let noted = chunks::get(rows, offer.place)?.map_or_else(Vec::new, |chunk| chunk.salvage);
        if !noted
            .iter()
            .any(|it| (it.vendor, it.copy) == (vendor, offer.copy))
        {
            new.push(offer);
        }
    }
    Ok(new)
}
