//! Admits vendors that present the join key. Such a vendor gets an invitation, as if an operator had created
//! one.

use super::member_calls::enrolment_unsupported;
use super::unavailable;
use crate::node::Metad;
use std::sync::Arc;
use ullage_model::fat::query;
use ullage_model::rejection::Rejection;
use ullage_model::signature::PublicKey;
use ullage_protocol::enrol::{InviteRequest, JOIN_MS, JoinReply};
use ullage_protocol::metad::MetadError;
use ullage_transport::identity::{Identity, Peer};
use ullage_transport::join_key::{JoinKey, Proof};

impl Metad {
    /// Reads the current join key from its file.
    ///
    /// # Errors
    /// `Refused(NotInvited)` if this node has no join key configured. `Unavailable` if the file is unusable.
    pub(crate) async fn join_key(&self) -> Result<JoinKey, MetadError> {
        let issuing = self.issuing().ok_or_else(enrolment_unsupported)?;
        let Some(path) = issuing.join_key.clone() else {
            return Err(MetadError::Refused(Rejection::NotInvited));
        };
        let ca = Arc::clone(&issuing.ca);
        let reading = self.run_blocking(move || JoinKey::read_for(&path, &ca));
        reading.await.map_err(unavailable)?.map_err(|error| {
            tracing::warn!(%error, "cannot read the join key; vendors cannot join with it");
            MetadError::Unavailable(
                "the metadata node's join key cannot be used; see its log for the cause".to_owned(),
            )
        })
    }

    /// Whether `caller` is a vendor that was admitted earlier but is unknown because the metadata was
    /// restored or recovered to an older state. Each such vendor may rejoin with only one key.
    ///
    /// # Errors
    /// Fails if this node is not the leader, or the store fails.
    pub(crate) async fn may_join_again(&self, caller: Peer, key: &PublicKey) -> Result<bool, MetadError> {
        let Peer::Authenticated(Identity::Vendor(vendor)) = caller else {
            return Ok(false);
        };
        let leadership = self.leading().await?;
        let state = self.stale();
        let is_unknown =
            query::vendor(&**state, vendor)?.is_none() && query::vendor_by_key(&**state, key)?.is_none();
        let founded = query::incarnation(&**state)?.founded;
        Ok(is_unknown && founded > 0 && leadership.soft.may_rejoin(vendor, key))
    }

    /// Creates an invitation for a vendor that has proven the join key to this node, or to the node that
    /// forwarded its call.
    ///
    /// # Errors
    /// As [`Metad::invite`].
    pub(crate) async fn invite_by_key(&self) -> Result<JoinReply, MetadError> {
        let invited = self.invite(InviteRequest { ttl_ms: JOIN_MS }).await?;
        Ok(JoinReply {
            token: invited.token,
            proof: Proof::default(),
        })
    }
}
