//! Decides whether a request may be served: the vendor must be ready, and the request's access token valid. The preview of a
//! restore may read from a vendor that is not ready.

use super::access_tokens::{TokenContext, TokenValidator};
use crate::membership::Membership;
use std::sync::Arc;
use tokio::sync::Notify;
use ullage_model::ids::{Epoch, SessionId};
use ullage_protocol::chunk::{AccessToken, AccessTokenBody, ChunkRejection, TokenAction};
use ullage_protocol::rebuild::ShardReadRequest;

pub(crate) struct Access {
    pub(crate) tokens: TokenValidator,
    pub(super) membership: Arc<Membership>,
    pub(super) report: Arc<Notify>,
}

impl Access {
    /// Returns the context in which to check `token`, after waiting briefly if its issuer is not known yet.
    pub(super) async fn context(
        &self,
        token: Option<&AccessToken>,
        session: SessionId,
    ) -> Result<TokenContext, ChunkRejection> {
        if let Some(token) = token.filter(|_| self.membership.is_ready()) {
            self.tokens.wait_for_issuer(&token.issuer, &self.report).await;
        }
        if !self.membership.is_ready() {
            return Err(ChunkRejection::NotReady);
        }
        let (cluster, vendor) = self.membership.identity()?;
        Ok(TokenContext {
            cluster,
            vendor,
            epoch: self.membership.epoch(),
            now: self.membership.time.now(),
            session,
        })
    }

    /// Checks that the token of `request` names its copy and its reader. Returns whether the read is urgent.
    pub(super) async fn check_shard_read(&self, request: &ShardReadRequest) -> Result<bool, ChunkRejection> {
        let token = &request.access_token;
        let context = self.context(Some(token), request.session).await?;
        if self.membership.services.is_revoked(request.reader) {
            return Err(ChunkRejection::AccessToken(format!(
                "{} is revoked",
                request.reader
            )));
        }
        match self.tokens.check(token, &context)?.action {
            TokenAction::ReadShard {
                copy,
                reader,
                is_urgent,
            } if (copy, reader) == (request.copy, request.reader) => Ok(is_urgent),
            _ => Err(ChunkRejection::AccessToken(format!(
                "it does not allow {} to read {}",
                request.reader, request.copy
            ))),
        }
    }

    /// Checks that `token` allows `session` to read.
    pub(super) async fn check_read(
        &self,
        token: &AccessToken,
        session: SessionId,
    ) -> Result<TokenContext, ChunkRejection> {
        let context = self.context(Some(token), session).await?;
        require_read(&self.tokens.check(token, &context)?)?;
        Ok(context)
    }

    /// Like [`Access::check_read`], but also accepts the token of a preview. Returns whether it is one.
    pub(super) async fn check_read_or_preview(
        &self,
        token: &AccessToken,
        session: SessionId,
    ) -> Result<bool, ChunkRejection> {
        let preview = self.membership.preview();
        let Some(preview) = preview.filter(|preview| preview.issuer == token.issuer) else {
            return self.check_read(token, session).await.map(|_| false);
        };
        let context = TokenContext {
            cluster: preview.cluster,
            vendor: preview.vendor,
            // The backup may be from any earlier epoch.
            epoch: Epoch(0),
            now: preview.now(),
            session,
        };
        require_read(&self.tokens.check_trusted(token, &context)?)?;
        Ok(true)
    }
}

fn require_read(token: &AccessTokenBody) -> Result<(), ChunkRejection> {
    match token.action {
        TokenAction::Read => Ok(()),
        _ => Err(ChunkRejection::AccessToken("it does not allow reads".to_owned())),
    }
}
