//! Calls whose request is bound to the TLS connection that carries it.

use super::pool::was_not_processed;
use super::{CallError, Client, Target, decode_error, failure, request_head, send_and_await_response};
use crate::join_key::Binding;
use bytes::Bytes;
use http::HeaderMap;
use http::header::CONTENT_LENGTH;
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
        let result = self.with_deadline(target, 0, deadline, exchange).await;
        let (bytes, binding) = result
            .map_err(timed_out)
            .flatten()
            .map_err(|error| decode_error::<E>(target, error))?;
        let response =
            codec::decode(&bytes).map_err(|error| failure::<E>(target, true, error.to_string()))?;
        Ok((response, binding))
    }

    async fn exchange_bound<Req: Versioned>(
        &self,
        target: &Target,
        path: &str,
        request: impl FnOnce(&Binding) -> Req + Send,
    ) -> Result<(Bytes, Binding), CallError<Bytes>> {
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
        Ok((self.read_response(target, path, response, slot).await?, binding))
    }
}
