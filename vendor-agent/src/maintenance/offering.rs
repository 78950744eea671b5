//! Offers quarantined copies for reuse. After a restore, a chunk can be under-replicated because its copies
//! were moved after the backup was taken. The metadata service lists such chunks, and the vendor offers the
//! copies that it has of them. Each missing shard of an erasure-coded chunk is listed under its own id,
//! and a lost chunk also under an id that matches whatever a conversion has made of it.

use super::compare::Comparer;
use crate::error::AgentError;
use std::collections::BTreeSet;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query::UnderReplicatedCursor;
use ullage_model::ids::CopyId;
use ullage_model::limits::COPIES_PER_BATCH;
use ullage_protocol::repair::{OfferReply, OfferRequest};

/// The number of quarantined copies that are matched in one pass over the under-replicated chunks. Each takes
/// 24 bytes.
pub(crate) const OFFER_BATCH: usize = 1 << 20;

impl Comparer {
    /// Offers those of `quarantined` whose chunks are under-replicated, and returns their number.
    ///
    /// # Errors
    /// If the metadata service does not respond or belongs to another incarnation, or the local FAT cannot be
    /// read.
    pub(crate) async fn offer(&self, quarantined: &BTreeSet<CopyId>) -> Result<usize, AgentError> {
        let (mut offered, mut after, mut total) = (Vec::new(), None, 0);
        loop {
            let reply = self.send_offers(offered, after).await?;
            offered = self.storage.matching_copies(quarantined, &reply.lacking).await?;
            total += offered.len();
            while offered.len() > COPIES_PER_BATCH {
                self.send_offers(offered.split_off(offered.len() - COPIES_PER_BATCH), None)
                    .await?;
            }
            after = reply.next;
            if after.is_none() {
                break;
            }
        }
        if !offered.is_empty() {
            self.send_offers(offered, None).await?;
        }
        Ok(total)
    }

    async fn send_offers(
        &self,
        offered: Vec<OfferedCopy>,
        after: Option<UnderReplicatedCursor>,
    ) -> Result<OfferReply, AgentError> {
        let metad_error = |error: &dyn std::fmt::Display| AgentError::Metad(error.to_string());
        let (_, vendor) = self.membership.identity().map_err(|error| metad_error(&error))?;
        let request = OfferRequest {
            vendor,
            offered,
            after,
        };
        let reply = self
            .metad
            .offer(request)
            .await
            .map_err(|error| metad_error(&error))?;
        if reply.incarnation == self.membership.incarnation() {
            Ok(reply)
        } else {
            Err(metad_error(
                &"the response is from a different incarnation of the metadata",
            ))
        }
    }
}
