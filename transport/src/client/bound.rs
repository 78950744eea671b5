//! Calls whose message is made for the very connection that it goes by.

use super::{CallError, Client, Target, answered, failure, head_of, text_of};
use super::{body::Answer, pool::refused_untouched};
use crate::join_key::Binding;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, StatusCode};
use http_body_util::{BodyExt, Limited};
use std::time::Duration;
use ullage_model::codec::{self, Versioned};

impl Client {
    /// [`Client::call`] of what `request` makes for the connection that is used, whose binding comes with the answer.
    /// It is tried once, and its messages have one layout each.
    ///
    /// # Errors
    /// See [`CallError`].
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
        let late = |waited: Duration| failure(target, true, format!("no answer to {path} within {waited:?}"));
        let (status, bytes, binding) = self.within(target, 0, deadline, exchange).await.map_err(late)??;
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
        let hold = self.pool.hold(target).await;
        let hold = hold.map_err(|reason| failure(target, false, reason))?;
        let binding = *hold.binding();
        let request = codec::encode(&request(&binding));
        let mut head = head_of(target, path, HeaderMap::new())?;
        head.headers_mut().insert(CONTENT_LENGTH, request.len().into());
        let opened = hold.open(head, true).await;
        let (response, stream) = opened.map_err(|error| failure(target, false, error.to_string()))?;
        let response = answered(response, stream, request, &hold).await;
        let response =
            response.map_err(|error| failure(target, !refused_untouched(&error), error.to_string()))?;
        let status = response.status();
        let body = Answer::new(response.into_body(), hold, None);
        if status != StatusCode::OK && status != StatusCode::CONFLICT {
            return Err(CallError::Status {
                address: target.address.clone(),
                status: status.as_u16(),
                text: text_of(body).await,
            });
        }
        let answer = Limited::new(body, self.pool.limits.answer_bytes).collect().await;
        let answer = answer.map_err(|error| failure(target, true, error.to_string()))?;
        Ok((status, answer.to_bytes(), binding))
    }
}
