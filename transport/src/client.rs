//! The client for calls to other services, over pooled HTTP/2 connections with mutual TLS.

mod body;
mod channel_binding;
mod links;
mod pool;
#[cfg(test)]
mod tests;
mod watch;

use crate::api::{level_of, too_old};
use crate::credentials::Credentials;
use crate::flow_control::{STREAM_WINDOW_BYTES, STREAMS};
use crate::identity::Expect;
use crate::network::Network;
use bytes::Bytes;
use futures::future::BoxFuture;
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method, Request, Response, StatusCode, Uri, Version};
use http_body::Body;
use http_body_util::{BodyExt, Full, Limited};
use pool::{Pool, StreamSlot, was_not_processed};
use std::convert::Infallible;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::oneshot;
use ullage_model::codec::{self, FORMAT_LEVEL, OLDEST_SERVED_LEVEL, Versioned};
use ullage_protocol::routes;

pub use body::IncomingBody;

/// The destination of a call, and the identity expected there.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Target {
    /// `host:port`.
    pub address: String,
    /// The identity that the server's certificate must have.
    pub expect: Expect,
    /// Calls on different channels never share a connection, so that bulk transfers do not delay urgent
    /// calls.
    pub channel: u8,
}

/// The reason why a call failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError<E> {
    /// The call was definitely not executed: there was no connection, or the server has the wrong identity.
    #[error("cannot reach {address}: {reason}")]
    NotSent { address: String, reason: String },
    /// The call may have been executed: the connection broke, or the response timed out.
    #[error("no response from {address}: {reason}")]
    Unknown { address: String, reason: String },
    /// The server returned an HTTP error (401, 403, 404, 413, 503 …) and did not execute the call.
    #[error("{address} returned HTTP {status}: {text}")]
    Status {
        address: String,
        status: u16,
        /// The response body, truncated to 1 KiB.
        text: String,
    },
    /// An application error returned by the service.
    #[error("{0:?}")]
    Application(E),
}

impl<E> CallError<E> {
    /// Replaces an application error with the result of `change`, and leaves other errors unchanged.
    pub fn and_then<F>(self, change: impl FnOnce(E) -> CallError<F>) -> CallError<F> {
        match self {
            Self::Application(error) => change(error),
            Self::NotSent { address, reason } => CallError::NotSent { address, reason },
            Self::Unknown { address, reason } => CallError::Unknown { address, reason },
            Self::Status {
                address,
                status,
                text,
            } => CallError::Status {
                address,
                status,
                text,
            },
        }
    }
}

/// Client limits. Timeouts and sizes apply to a local network; [`crate::link`] scales them for other links.
#[derive(Clone, Copy, Debug)]
pub struct ClientLimits {
    /// The timeout for connecting, including handshakes.
    pub connect: Duration,
    /// A connection is closed after being idle for this long.
    pub idle: Duration,
    /// The ping interval on a connection with calls in flight. The connection is dead when a ping has had no
    /// response for this long, no write has made progress for as long, and nothing has arrived for twice as
    /// long.
    pub keep_alive: Duration,
    /// The maximum response size of a unary call, in bytes.
    pub response_bytes: usize,
    /// The maximum number of connections per target, unless more are needed to fill the link. The second is
    /// opened when the first is busy or, if the target is distant, when it is full.
    pub connections_per_target: usize,
    /// The maximum number of concurrent streams per connection; further calls wait. Must not exceed
    /// `ServerLimits::streams`.
    pub streams_per_connection: u32,
    /// The flow control window of a stream, in bytes. The connection window allows this much for each of its
    /// streams.
    pub stream_window_bytes: u32,
}

impl Default for ClientLimits {
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            idle: Duration::from_secs(60),
            keep_alive: Duration::from_secs(2),
            response_bytes: 64 * 1024 * 1024,
            connections_per_target: 2,
            streams_per_connection: STREAMS,
            stream_window_bytes: STREAM_WINDOW_BYTES,
        }
    }
}

/// A streaming request body. An error in it resets the stream.
pub type StreamBody = http_body_util::combinators::UnsyncBoxBody<Bytes, std::io::Error>;

/// The last header [`routes::SEEN_HISTORY`] that a response had.
pub type SeenHistory = tokio::sync::watch::Sender<Option<http::HeaderValue>>;

/// Calls other services. Clones share connections.
#[derive(Clone, Debug)]
pub struct Client {
    pool: Arc<Pool>,
    extends_deadlines: bool,
    seen_history: Option<SeenHistory>,
}

/// How many attempts a call gets, as long as it was definitely not executed, before the error is returned to
/// the caller.
const ATTEMPTS_MAX: usize = 3;
/// The maximum length of an error response's text, in bytes.
const ERROR_TEXT_BYTES_MAX: usize = 1024;

impl Client {
    /// Creates a client that authenticates with `credentials`.
    #[must_use]
    pub fn new(network: Arc<dyn Network>, credentials: Credentials, limits: ClientLimits) -> Self {
        Self {
            pool: Pool::new(network, credentials, limits),
            extends_deadlines: false,
            seen_history: None,
        }
    }

    /// Returns a client on the same connections that extends each call's deadline by the allowance of the
    /// link to its target ([`crate::link`]). Deadlines on a local network are unchanged.
    #[must_use]
    pub fn for_slow_links(mut self) -> Self {
        self.extends_deadlines = true;
        self
    }

    pub(crate) fn recording(mut self, seen_history: SeenHistory) -> Self {
        self.seen_history = Some(seen_history);
        self
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.pool.credentials
    }

    /// Returns the time to add to a timeout for `target` because of the link to it. It is zero on a local
    /// network.
    #[must_use]
    pub fn allowance(&self, target: &Target) -> Duration {
        self.allowance_for(target, 0)
    }

    /// Like [`Client::allowance`], for a request of `bytes`.
    #[must_use]
    pub fn allowance_for(&self, target: &Target, bytes: usize) -> Duration {
        self.pool.links.get_or_create(target).allowance_for(bytes)
    }

    /// Makes a unary call within `deadline`, which includes connecting. This is the counterpart of
    /// [`crate::api::Api::call`].
    pub async fn call<Req, Resp, E>(
        &self,
        target: &Target,
        path: &str,
        request: &Req,
        deadline: Duration,
    ) -> Result<Resp, CallError<E>>
    where
        Req: Versioned,
        Resp: Versioned,
        E: Versioned,
    {
        self.call_with(target, path, HeaderMap::new(), request, deadline)
            .await
    }

    /// Like [`Client::call`], with request headers.
    pub async fn call_with<Req, Resp, E>(
        &self,
        target: &Target,
        path: &str,
        headers: HeaderMap,
        request: &Req,
        deadline: Duration,
    ) -> Result<Resp, CallError<E>>
    where
        Req: Versioned,
        Resp: Versioned,
        E: Versioned,
    {
        // An older layout omits fields, so a server whose level is not known yet gets the newest. A server
        // that cannot decode a request responds with 400 and its level, and has not executed it.
        let mut level = match Req::LEVEL > OLDEST_SERVED_LEVEL {
            true => self.pool.level(target).unwrap_or(FORMAT_LEVEL),
            false => OLDEST_SERVED_LEVEL,
        };
        let result = loop {
            let bytes = codec::encode_at(request, level);
            let headers = headers.clone();
            match self.call_bytes(target, path, headers, bytes, deadline).await {
                Err(CallError::Status { status: 400, .. }) if level > OLDEST_SERVED_LEVEL => {
                    level = OLDEST_SERVED_LEVEL
                }
                result => break result,
            }
        };
        let bytes = result.map_err(|error| decode_error::<E>(target, error))?;
        codec::decode(&bytes).map_err(|error| failure(target, true, error.to_string()))
    }

    /// Returns the format level to use for messages to `target`: the oldest until it has reported a higher one. This
    /// is for messages that start a stream; [`Client::call`] negotiates the level automatically.
    #[must_use]
    pub fn level(&self, target: &Target) -> u32 {
        self.pool.level(target).unwrap_or(OLDEST_SERVED_LEVEL)
    }

    /// Forces the next call to `target` to open a new connection. Use this to find out which server is at the
    /// address now, because a host name may have moved to another machine.
    pub fn forget(&self, target: &Target) {
        self.pool.forget(target);
    }

    /// Like [`Client::call`], for an already encoded message, such as a forwarded one. The response and any
    /// application error are also returned encoded.
    pub fn call_bytes<'a>(
        &'a self,
        target: &'a Target,
        path: &'a str,
        headers: HeaderMap,
        request: Bytes,
        deadline: Duration,
    ) -> BoxFuture<'a, Result<Bytes, CallError<Bytes>>> {
        Box::pin(async move {
            // Whether the server may have received the request.
            let was_sent = AtomicBool::new(false);
            let exchange = pin!(self.exchange(target, path, &headers, &request, &was_sent));
            let result = self
                .with_deadline(target, request.len(), deadline, exchange)
                .await;
            result.unwrap_or_else(|waited| {
                let reason = format!("request to {path} timed out after {waited:?}");
                Err(failure(target, was_sent.load(Relaxed), reason))
            })
        })
    }

    /// Runs `call`, whose request is `bytes` long, until its deadline. On timeout, returns the total time
    /// that was allowed.
    async fn with_deadline<F: Future>(
        &self,
        target: &Target,
        bytes: usize,
        deadline: Duration,
        mut call: Pin<&mut F>,
    ) -> Result<F::Output, Duration> {
        let mut allowed = Duration::ZERO;
        let mut needed = deadline;
        // The link is looked up only once the deadline has passed, and may have slowed further by the
        // extended deadline.
        loop {
            if let Ok(output) = tokio::time::timeout(needed - allowed, call.as_mut()).await {
                return Ok(output);
            }
            allowed = needed;
            if self.extends_deadlines {
                needed = deadline.saturating_add(self.allowance_for(target, bytes));
            }
            if needed <= allowed {
                return Err(allowed);
            }
        }
    }

    async fn exchange(
        &self,
        target: &Target,
        path: &str,
        headers: &HeaderMap,
        request: &Bytes,
        was_sent: &AtomicBool,
    ) -> Result<Bytes, CallError<Bytes>> {
        let mut attempts = 0;
        let (response, slot) = loop {
            attempts += 1;
            was_sent.store(false, Relaxed);
            let slot = self.pool.acquire_slot(target).await;
            let slot = slot.map_err(|reason| failure(target, false, reason))?;
            let mut head = request_head(target, path, headers.clone())?;
            head.headers_mut().insert(CONTENT_LENGTH, request.len().into());
            let error = match slot.open(head, !request.is_empty()).await {
                Ok((response, stream)) => {
                    was_sent.store(true, Relaxed);
                    match send_and_await_response(response, stream, request.clone(), &slot).await {
                        Ok(response) => break (response, slot),
                        Err(error) if was_not_processed(&error) => error,
                        Err(error) => return Err(failure(target, true, error.to_string())),
                    }
                }
                Err(error) => error,
            };
            if attempts == ATTEMPTS_MAX {
                return Err(failure(target, false, error.to_string()));
            }
        };
        accept_level(target, &response, &slot)?;
        if let Some(seen) = &self.seen_history
            && let Some(new) = response.headers().get(routes::SEEN_HISTORY)
        {
            seen.send_if_modified(|old| old.replace(new.clone()).as_ref() != Some(new));
        }
        self.read_response(target, path, response, slot).await
    }

    /// Returns the encoded response, or the encoded application error.
    async fn read_response(
        &self,
        target: &Target,
        path: &str,
        response: Response<RecvStream>,
        slot: StreamSlot,
    ) -> Result<Bytes, CallError<Bytes>> {
        let status = response.status();
        let body = IncomingBody::new(response.into_body(), slot, None);
        if status != StatusCode::OK && status != StatusCode::CONFLICT {
            return Err(CallError::Status {
                address: target.address.clone(),
                status: status.as_u16(),
                text: read_error_text(body).await,
            });
        }
        let response_body = Limited::new(body, self.pool.limits.response_bytes)
            .collect()
            .await
            .map_err(|error| {
                failure(
                    target,
                    true,
                    format!("cannot read the response to {path}: {error}"),
                )
            })?
            .to_bytes();
        match status {
            StatusCode::OK => Ok(response_body),
            _ => Err(CallError::Application(response_body)),
        }
    }

    /// Sends `POST path` with a streaming body, and returns as soon as the response headers arrive, whatever
    /// the status. Dropping the response body or the future resets the stream. The only timeouts are those
    /// for connecting and for detecting a dead peer ([`ClientLimits::keep_alive`]); the caller must apply any
    /// others.
    ///
    /// # Errors
    /// `NotSent` or `Unknown`.
    pub fn open<'a>(
        &'a self,
        target: &'a Target,
        path: &'a str,
        headers: HeaderMap,
        body: StreamBody,
    ) -> BoxFuture<'a, Result<Response<IncomingBody>, CallError<Infallible>>> {
        Box::pin(self.open_stream(target, path, headers, body))
    }

    async fn open_stream(
        &self,
        target: &Target,
        path: &str,
        headers: HeaderMap,
        body: StreamBody,
    ) -> Result<Response<IncomingBody>, CallError<Infallible>> {
        let mut attempts = 0;
        let (response, stream, slot) = loop {
            attempts += 1;
            let slot = self.pool.acquire_slot(target).await;
            let slot = slot.map_err(|reason| failure(target, false, reason))?;
            let mut head = request_head(target, path, headers.clone())?;
            if let Some(bytes) = body.size_hint().exact() {
                head.headers_mut().insert(CONTENT_LENGTH, bytes.into());
            }
            match slot.open(head, !body.is_end_stream()).await {
                Ok((response, stream)) => break (response, stream, slot),
                Err(error) if attempts == ATTEMPTS_MAX => {
                    return Err(failure(target, false, error.to_string()));
                }
                Err(_) => {}
            }
        };
        let (alive, dropped) = oneshot::channel();
        if !body.is_end_stream() {
            body::send_while(body, stream, slot.activity(), dropped);
        }
        match response.await {
            Ok(response) => {
                accept_level(target, &response, &slot)?;
                Ok(response.map(|stream| IncomingBody::new(stream, slot, Some(alive))))
            }
            Err(error) => Err(failure(target, !was_not_processed(&error), error.to_string())),
        }
    }
}

/// Sends the request `body` and waits for the response headers.
async fn send_and_await_response(
    response: ResponseFuture,
    mut stream: SendStream<Bytes>,
    body: Bytes,
    slot: &StreamSlot,
) -> Result<Response<RecvStream>, h2::Error> {
    if body.is_empty() {
        return response.await;
    }
    let body = Full::new(body).map_err(|never| match never {}).boxed_unsync();
    let (mut response, activity) = (pin!(response), slot.activity());
    tokio::select! {
        biased;
        response = response.as_mut() => return response,
        () = body::send(body, &mut stream, &activity) => {}
    }
    response.await
}

/// Records the level of the server that sent `response`. Fails if its release is too old, so that nothing it says or stores counts.
fn accept_level<E>(
    target: &Target,
    response: &Response<RecvStream>,
    slot: &StreamSlot,
) -> Result<(), CallError<E>> {
    // The router's own responses, such as that to an unknown path, have no level.
    if !response.headers().contains_key(routes::FORMAT_LEVEL) {
        return Ok(());
    }
    if let Some(reason) = too_old(response.headers()) {
        return Err(failure(target, true, format!("the server {reason}")));
    }
    slot.record_level(level_of(response.headers()));
    Ok(())
}

/// Builds an `Unknown` error if the call may have been executed, and `NotSent` otherwise.
fn failure<E>(target: &Target, may_have_executed: bool, reason: String) -> CallError<E> {
    let address = target.address.clone();
    if may_have_executed {
        CallError::Unknown { address, reason }
    } else {
        CallError::NotSent { address, reason }
    }
}

fn request_head<E>(target: &Target, path: &str, headers: HeaderMap) -> Result<Request<()>, CallError<E>> {
    let uri = Uri::builder()
        .scheme("https")
        .authority(target.address.as_str())
        .path_and_query(path)
        .build()
        .map_err(|error| failure(target, false, format!("invalid address or path: {error}")))?;
    let mut head = Request::new(());
    *head.method_mut() = Method::POST;
    *head.uri_mut() = uri;
    *head.version_mut() = Version::HTTP_2;
    *head.headers_mut() = headers;
    let level = head.headers_mut().entry(routes::FORMAT_LEVEL);
    level.or_insert_with(|| FORMAT_LEVEL.into());
    Ok(head)
}

/// Reads the beginning of an error response's text.
async fn read_error_text(mut body: IncomingBody) -> String {
    let mut bytes = Vec::new();
    while bytes.len() < ERROR_TEXT_BYTES_MAX
        && let Some(Ok(frame)) = body.frame().await
    {
        if let Some(data) = frame.data_ref() {
            bytes.extend_from_slice(&data[..data.len().min(ERROR_TEXT_BYTES_MAX - bytes.len())]);
        }
    }
    String::from_utf8_lossy(&bytes).trim().to_owned()
}

/// Decodes the application error in `error`, if it is one.
fn decode_error<E: Versioned>(target: &Target, error: CallError<Bytes>) -> CallError<E> {
    error.and_then(|bytes| match codec::decode(&bytes) {
        Ok(error) => CallError::Application(error),
        Err(error) => failure(target, true, error.to_string()),
    })
}
