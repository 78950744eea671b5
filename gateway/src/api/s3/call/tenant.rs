//! Assigns a request to its tenant, whose share of the gateway and whose rate limits then apply to it.

use super::Call;
use crate::api::{admission, trace};
use ullage_model::ids::AccountId;
use ullage_s3_protocol::Result;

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
        admission::claim_connection(user)?;
        let authorized = self.admit().await;
        let account = if self.caller.is_anonymous() {
            self.admitted.get().map(|it| it.bucket.account())
        } else {
            self.caller.as_user().map(|_| AccountId::of(user))
        };
        admission::count_request(self.store, user, account).await?;
        authorized
    }
}
