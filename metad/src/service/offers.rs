//! Handles vendors' offers of quarantined copies for under-replicated chunks. See `ullage_model::fat::adopt`.

use super::unavailable;
use crate::node::Metad;
use ullage_model::command::Command;
use ullage_model::fat::epoch::BACKUP_LEVEL;
use ullage_model::fat::query;
use ullage_model::limits::{CHUNKS_PER_SCAN_STEP, COPIES_PER_BATCH};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::{OfferReply, OfferRequest};

impl Metad {
    /// Adopts the offered copies that are needed, and returns further chunks that lack copies. None are
    /// returned below the format level that introduced backups.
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
            return Err(MetadError::Refused(Rejection::Invalid(message)));
        }
        let leadership = self.leading().await?;
        self.admitted_vendor(vendor)?;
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
        let level = query::cluster(&rows)
            .map_err(unavailable)?
            .map_or(0, |row| row.format_level);
        let limit = if level < BACKUP_LEVEL { 0 } else { COPIES_PER_BATCH };
        let (lacking, next) =
            query::under_replicated(&rows, vendor, request.after, limit).map_err(unavailable)?;
        Ok(OfferReply {
            incarnation: query::incarnation(&rows).map_err(unavailable)?,
            lacking,
            next,
        })
    }
}
