//! Calls whose request is bound to the TLS connection that carries it.

use super::{CallError, Client, Target, failure, read_error_text, request_head, send_and_await_response};
use super::{body::IncomingBody, pool::was_not_processed};
use crate::join_key::Binding;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt, Limited};
use std::time::Duration;
use ullage_model::codec::{self, Versioned};

impl Client {
    /// Like [`Client::call`], but `request` builds the message from the channel binding of the connection in
    /// use. The binding is returned with the response. The call is not retried, and its messages have only
    /// one layout each.
    pub async fn call_bound<Req, Resp, E>(
        &self,
        target: &Target,
        path: &str,
        request: impl FnOnce(&Binding) -> Req + Send,
        deadline: Duration,
    ) -> Result<(Resp, Binding), CallError<E>>
    where
        Req: Versioned,
        Resp: Versioned,
        E: Versioned,
    {
        let exchange = std::pin::pin!(self.exchange_bound(target, path, request));
        let timed_out = |waited: Duration| {
            failure(
                target,
                true,
                format!("request to {path} timed out after {waited:?}"),
            )
        };
        let (status, bytes, binding) = self
            .with_deadline(target, 0, deadline, exchange)
            .await
            .map_err(timed_out)??;
        let unreadable = |error: codec::DecodeError| failure(target, true, error.to_string());
        match status {
            StatusCode::OK => Ok((codec::decode(&bytes).map_err(unreadable)?, binding)),
            _ => Err(CallError::Application(codec::decode(&bytes).map_err(unreadable)?)),
        }
    }

    async fn exchange_bound<Req: Versioned, E>(
        &self,
        target: &Target,
        path: &str,
        request: impl FnOnce(&Binding) -> Req + Send,
    ) -> Result<(StatusCode, Bytes, Binding), CallError<E>> {
        let slot = self.pool.acquire_slot(target).await;
        let slot = slot.map_err(|reason| failure(target, false, reason))?;
        let binding = *slot.binding();
        let request = codec::encode(&request(&binding));
        let mut head = request_head(target, path, HeaderMap::new())?;
        head.headers_mut().insert(CONTENT_LENGTH, request.len().into());
        let opened = slot.open(head, true).await;
        let (response, stream) = opened.map_err(|error| failure(target, false, error.to_string()))?;
        let response = send_and_await_response(response, stream, request, &slot).await;
        let response =
            response.map_err(|error| failure(target, !was_not_processed(&error), error.to_string()))?;
        let status = response.status();
        let body = IncomingBody::new(response.into_body(), slot, None);
        if status != StatusCode::OK && status != StatusCode::CONFLICT {
            return Err(CallError::Status {
                address: target.address.clone(),
                status: status.as_u16(),
                text: read_error_text(body).await,
            });
        }
        let collected = Limited::new(body, self.pool.limits.response_bytes)
            .collect()
            .await;
        let collected = collected.map_err(|error| failure(target, true, error.to_string()))?;
        Ok((status, collected.to_bytes(), binding))
    }
}
