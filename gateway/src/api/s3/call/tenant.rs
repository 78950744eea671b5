//! Assigns a request to its tenant, whose share of the gateway and whose rate limits then apply to it.

use super::Call;
use crate::api::connection_shares;
use crate::api::trace;
use ullage_gateway_core::tenant::{self, Tenant};
use ullage_model::ids::AccountId;
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

impl Call<'_> {
    /// Applies the tenant's limits, and the early authorization of [`Call::admit`]. The root keys have no rate
    /// limit. An anonymous request counts against the bucket's account, but only once it is authorized, so
    /// that strangers cannot use up the rate of a private bucket's owner.
    ///
    /// # Errors
    /// SlowDown, and the errors of [`Call::admit`].
    pub(crate) async fn admit_tenant(&self) -> Result<()> {
        // The key of a form upload is not known earlier.
        trace::note_head(self.request.effective_head);
        if self.caller.is_anonymous() {
            trace::note(|record| record.caller = Some("anonymous".to_owned()));
        }
        let user = self.caller.actor.user;
        if !connection_shares::claim(user) {
            let message = "The server is short of connections. Use fewer connections, and try again.";
            return Err(S3Error::new(ErrorCode::SlowDown, message).with_cause(Refusal::Connections));
        }
        let authorized = self.admit().await;
        let account = if self.caller.is_anonymous() {
            self.admitted.get().map(|it| it.bucket.account())
        } else {
            self.caller.as_user().map(|_| AccountId::of(user))
        };
        let throttle = match account {
            Some(account) => self.store.settings_cache().throttle(account).await,
            None => None,
        };
        if let Some(Err(limit)) = throttle.as_ref().map(|it| it.admit()) {
            let message = format!(
                "The account has exceeded its limit on {limit}. Slow down, or ask the operator to raise the limit."
            );
            return Err(S3Error::new(ErrorCode::SlowDown, message).with_cause(Refusal::RateLimit));
        }
        tenant::set(Tenant { user, throttle });
        authorized
    }
}
