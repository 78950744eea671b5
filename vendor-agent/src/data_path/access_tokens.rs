//! Validates access tokens for the current time, this vendor and the calling session. Verified signatures are
//! kept in a bounded cache.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::codec;
use ullage_model::ids::{ClusterId, Epoch, SessionId, VendorId};
use ullage_model::signature::PublicKey;
use ullage_protocol::chunk::{ACCESS_TOKEN_CONTEXT, AccessToken, AccessTokenBody, ChunkRejection};
use ullage_protocol::ed25519::verify_strict;

/// The capacity of the cache of verified tokens.
const VERIFIED_MAX: usize = 4096;
/// How long a request waits for its token's issuer to become known. This is less than a gateway's minimum
/// timeout for a vendor, which is 5 s.
const ISSUER_WAIT: Duration = Duration::from_secs(3);

/// The values against which an access token is checked.
#[derive(Clone, Copy, Debug)]
pub struct TokenContext {
    pub cluster: ClusterId,
    pub vendor: VendorId,
    /// The newest known epoch.
    pub epoch: Epoch,
    pub now: ClusterTime,
    /// The session that presents the token.
    pub session: SessionId,
}

/// Validates access tokens.
#[derive(Default)]
pub struct TokenValidator {
    issuers: Mutex<Vec<PublicKey>>,
    issuers_set: Notify,
    verified: Mutex<BTreeMap<[u8; 64], (AccessToken, AccessTokenBody)>>,
}

impl TokenValidator {
    /// Replaces the set of trusted issuer keys.
    pub fn set_issuers(&self, issuers: Vec<PublicKey>) {
        *self.issuers.lock() = issuers;
        self.issuers_set.notify_waiters();
    }

    /// If `issuer` is unknown, triggers a heartbeat through `report` and waits up to [`ISSUER_WAIT`] for it
    /// to become known. A metadata node that becomes the leader right after joining issues tokens before any
    /// heartbeat response has delivered its key.
    pub(crate) async fn wait_for_issuer(&self, issuer: &PublicKey, report: &Notify) {
        let is_known = || self.issuers.lock().contains(issuer);
        if is_known() {
            return;
        }
        report.notify_one();
        let end = Instant::now() + ISSUER_WAIT;
        loop {
            let set = self.issuers_set.notified();
            if is_known() || timeout_at(end, set).await.is_err() {
                return;
            }
        }
    }

    /// Returns the body of `token` if the token is valid in `context`.
    ///
    /// # Errors
    /// `ChunkRejection::AccessToken` with the reason.
    pub fn check(
        &self,
        token: &AccessToken,
        context: &TokenContext,
    ) -> Result<AccessTokenBody, ChunkRejection> {
        if !self.issuers.lock().contains(&token.issuer) {
            return Err(ChunkRejection::AccessToken("its issuer is unknown".to_owned()));
        }
        self.check_trusted(token, context)
    }

    /// Like [`TokenValidator::check`], for a token whose issuer the caller trusts.
    pub(super) fn check_trusted(
        &self,
        token: &AccessToken,
        context: &TokenContext,
    ) -> Result<AccessTokenBody, ChunkRejection> {
        let reject = |reason: String| Err(ChunkRejection::AccessToken(reason));
        let body = self.verify(token)?;
        if body.cluster != context.cluster {
            return reject(format!("it was issued for another cluster, {}", body.cluster));
        }
        if body.vendor != context.vendor {
            return reject(format!("it was issued for another vendor, {}", body.vendor));
        }
        if body.epoch < context.epoch {
            return reject(format!(
                "it was issued in epoch {}, but the current epoch is {}",
                body.epoch.0, context.epoch.0
            ));
        }
        if body.session != context.session {
            return reject(format!("it was issued for another session, {}", body.session));
        }
        if body.deadline < context.now {
            return reject(format!(
                "it expired at {}; the cluster time is now {}",
                body.deadline, context.now
            ));
        }
        Ok(body)
    }

    fn verify(&self, token: &AccessToken) -> Result<AccessTokenBody, ChunkRejection> {
        let reject = |reason: &str| ChunkRejection::AccessToken(reason.to_owned());
        let signature: [u8; 64] = token
            .signature
            .0
            .as_ref()
            .try_into()
            .map_err(|_| reject("its signature is not 64 bytes long"))?;
        if let Some((known, body)) = self.verified.lock().get(&signature)
            && known == token
        {
            return Ok(body.clone());
        }
        let message = [ACCESS_TOKEN_CONTEXT, &token.body].concat();
        if !verify_strict(&token.issuer, &message, &token.signature) {
            return Err(reject("its signature is invalid"));
        }
        let body: AccessTokenBody =
            codec::decode(&token.body).map_err(|error| ChunkRejection::AccessToken(error.to_string()))?;
        let mut verified = self.verified.lock();
        if verified.len() >= VERIFIED_MAX {
            // Evict an arbitrary half. A token that is still in use is simply verified again.
            let mut keep = false;
            verified.retain(|_, _| {
                keep = !keep;
                keep
            });
        }
        verified.insert(signature, (token.clone(), body.clone()));
        Ok(body)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unknown_issuer_triggers_heartbeat_and_wait_times_out() {
        let (tokens, report) = (TokenValidator::default(), Notify::new());
        let (new, unknown) = (PublicKey([1; 32]), PublicKey([2; 32]));
        let (started, second) = (Instant::now(), Duration::from_secs(1));
        let heartbeats = async {
            timeout_at(started + second, report.notified())
                .await
                .expect("an unknown issuer must trigger a heartbeat");
            tokens.set_issuers(Vec::new());
            tokio::time::sleep(second).await;
            tokens.set_issuers(vec![new]);
        };
        let waited = async {
            tokens.wait_for_issuer(&new, &report).await;
            started.elapsed()
        };
        assert_eq!(tokio::join!(waited, heartbeats).0, second);
        tokens.wait_for_issuer(&unknown, &report).await;
        assert_eq!(started.elapsed(), second + ISSUER_WAIT);
    }
}
