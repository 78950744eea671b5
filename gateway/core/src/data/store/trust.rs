//! Assigned owners and probation. Callers must have checked that the operator made the request.

use super::Store;
use crate::error::Error;
use ullage_model::admin::AdminCommand;
use ullage_model::fat::rows::{Terms, TrustRow};
use ullage_model::fat::trust::TrustCommand;
use ullage_model::ids::VendorId;
use ullage_model::typed::trust_query;
use ullage_protocol::enrol::{InviteReply, JoinToken};

impl Store {
    /// Returns the vendors that have an assigned owner or are on probation.
    pub async fn vendors_trust(&self) -> Result<Vec<(VendorId, TrustRow)>, Error> {
        self.query(trust_query::Vendors).await
    }

    /// Creates an invitation with `terms`. The token is returned only after the terms are stored, so no
    /// vendor can join without them.
    ///
    /// # Errors
    /// Rejected if the terms are invalid.
    pub async fn invite_with(&self, ttl_ms: u64, terms: Terms) -> Result<InviteReply, Error> {
        if terms == Terms::default() {
            return self.invite(ttl_ms).await;
        }
        terms.check()?;
        let reply = self.invite(ttl_ms).await?;
        let command = TrustCommand::SetTerms(JoinToken::digest_of(&reply.token.secret), terms);
        self.administer(AdminCommand::Trust(command)).await?;
        Ok(reply)
    }
}
