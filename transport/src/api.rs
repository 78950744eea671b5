//! A service's route table: each path with its allowed callers and its handler. Only routes in the table are
//! served, and only to the callers that the table lists.

use crate::identity::Peer;
use crate::join_key::Binding;
use axum::body::Body;
use axum::routing::{MethodRouter, post};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body::Body as _;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use std::sync::Arc;
use ullage_model::codec::{self, DecodeError, FORMAT_LEVEL, OLDEST_SERVED_LEVEL, Versioned};
use ullage_protocol::routes;
use ullage_protocol::sequence::Sequence;

pub use ullage_protocol::calls::Route;

pub type StreamRequest = Request<Body>;
pub type StreamResponse = Response<Body>;

/// The context of a call, in addition to its message.
#[derive(Clone, Debug)]
pub struct Caller {
    pub peer: Peer,
    /// The request headers, as the peer sent them.
    pub headers: HeaderMap,
    /// The TLS channel binding, with which a caller without a certificate can tie a proof to this connection.
    pub binding: Option<Binding>,
}

// Handlers are stored without their message types, so that axum's code is compiled once instead of once per
// route.
type StreamHandler = dyn Fn(Peer, StreamRequest) -> BoxFuture<'static, StreamResponse> + Send + Sync;
type UnaryHandler = dyn Fn(Caller, Bytes) -> StartedCall + Send + Sync;
type StartedCall = Result<BoxFuture<'static, StreamResponse>, DecodeError>;

/// Routes and their handlers, from which the router for [`crate::server::serve`] is built.
pub struct Api<S> {
    state: S,
    routes: Vec<Route>,
    router: axum::Router,
}

impl<S: Clone + Send + Sync + 'static> Api<S> {
    #[must_use]
    pub fn new(state: S) -> Self {
        Self {
            state,
            routes: Vec::new(),
            router: axum::Router::new(),
        }
    }

    /// Adds a unary call: one request message and one response message, both encoded with
    /// `ullage_model::codec`. A handler error is returned as 409 with the encoded error. Other failures
    /// return one line of text: 400 if the body cannot be decoded, 413 if it is too large, and 403 if the
    /// route does not allow the caller (401 without a certificate).
    ///
    /// # Panics
    /// If the path is already registered.
    #[must_use]
    pub fn call<Req, Resp, E, F>(self, route: Route, handler: F) -> Self
    where
        Req: Versioned + Send + 'static,
        Resp: Versioned + Send + 'static,
        E: Versioned + Send + 'static,
        F: Fn(S, Peer, Req) -> BoxFuture<'static, Result<Resp, E>> + Clone + Send + Sync + 'static,
    {
        self.call_with(route, move |state, caller, message| {
            handler(state, caller.peer, message)
        })
    }

    /// Like [`Api::call`], for a handler that also needs the request headers.
    ///
    /// # Panics
    /// If the path is already registered.
    #[must_use]
    pub fn call_with<Req, Resp, E, F>(self, route: Route, handler: F) -> Self
    where
        Req: Versioned + Send + 'static,
        Resp: Versioned + Send + 'static,
        E: Versioned + Send + 'static,
        F: Fn(S, Caller, Req) -> BoxFuture<'static, Result<Resp, E>> + Clone + Send + Sync + 'static,
    {
        let state = self.state.clone();
        let start = move |caller: Caller, body: Bytes| -> StartedCall {
            let message: Req = codec::decode(&body)?;
            let level = level_of(&caller.headers);
            let outcome = handler(state.clone(), caller, message);
            Ok(Box::pin(async move { unary_response(outcome.await, level) }))
        };
        self.add(route, unary(route.body_bytes, Arc::new(start)))
    }

    /// Adds a call with streaming request and response bodies.
    ///
    /// # Panics
    /// If the path is already registered.
    #[must_use]
    pub fn stream<F>(self, route: Route, handler: F) -> Self
    where
        F: Fn(S, Peer, StreamRequest) -> BoxFuture<'static, StreamResponse> + Clone + Send + Sync + 'static,
    {
        let state = self.state.clone();
        let handle = move |peer: Peer, request: StreamRequest| handler(state.clone(), peer, request);
        self.add(route, Arc::new(handle))
    }

    fn add(mut self, route: Route, handler: Arc<StreamHandler>) -> Self {
        assert!(
            self.routes.iter().all(|other| other.path != route.path),
            "route {} is already registered",
            route.path
        );
        self.routes.push(route);
        self.router = self.router.route(route.path, guarded(route, handler));
        self
    }

    /// Returns the router. It expects the server to attach [`Peer`] to each request as an extension.
    pub fn into_router(self) -> axum::Router {
        self.router
    }
}

/// Passes requests from the callers that `route` allows to `handler`, and rejects all others.
fn guarded(route: Route, handler: Arc<StreamHandler>) -> MethodRouter {
    post(move |request: Request<Body>| {
        let handler = Arc::clone(&handler);
        async move {
            // Only the server authenticates callers. A request without its extension is anonymous.
            let peer = request.extensions().get::<Peer>().copied();
            let peer = peer.unwrap_or(Peer::Anonymous);
            if peer.is_among(route.callers) {
                return match too_old(request.headers()) {
                    // Every release logs the text of a 503, and keeps its data and retries.
                    Some(reason) => {
                        text_response(StatusCode::SERVICE_UNAVAILABLE, &format!("the caller {reason}"))
                    }
                    None => handler(peer, request).await,
                };
            }
            let status = match peer {
                Peer::Anonymous => StatusCode::UNAUTHORIZED,
                Peer::Authenticated(_) => StatusCode::FORBIDDEN,
            };
            text_response(status, &format!("access to {} is denied for {peer}", route.path))
        }
    })
}

/// Reads a body of at most `limit` bytes and passes it to `start`.
fn unary(limit: usize, start: Arc<UnaryHandler>) -> Arc<StreamHandler> {
    let handle = move |peer: Peer, request: StreamRequest| -> BoxFuture<'static, StreamResponse> {
        let start = Arc::clone(&start);
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = match read_body(body, limit).await {
                Ok(body) => body,
                Err(rejection) => return *rejection,
            };
            let caller = Caller {
                peer,
                headers: parts.headers,
                binding: parts.extensions.get().copied(),
            };
            match start(caller, body) {
                Ok(response) => response.await,
                Err(error) => undecodable(&error),
            }
        })
    };
    Arc::new(handle)
}

/// Builds the response to a unary call: 200 or 409, encoded for a caller that supports format `level`.
#[must_use]
pub fn unary_response<Resp: Versioned, E: Versioned>(outcome: Result<Resp, E>, level: u32) -> StreamResponse {
    match outcome {
        Ok(unary_response) => encoded_response(StatusCode::OK, codec::encode_at(&unary_response, level)),
        Err(error) => error_response(&error, level),
    }
}

/// Returns the highest format level that the sender of `headers` supports.
#[must_use]
pub fn level_of(headers: &HeaderMap) -> u32 {
    let header = headers
        .get(routes::FORMAT_LEVEL)
        .and_then(|header| header.to_str().ok());
    header.and_then(|header| header.parse().ok()).unwrap_or(1)
}

/// Returns what to do if the sender of `headers` runs a release that this one does not work with.
pub(crate) fn too_old(headers: &HeaderMap) -> Option<String> {
    (level_of(headers) < OLDEST_SERVED_LEVEL).then(|| {
        let release = env!("CARGO_PKG_VERSION");
        format!("runs a release of Ullage that is too old to work with {release}; install {release} on it")
    })
}

/// Returns the header for a chunk's position in its upload, if it has one.
#[must_use]
pub fn sequence_header(sequence: Option<Sequence>) -> HeaderMap {
    let value = sequence.and_then(|it| http::HeaderValue::try_from(it.to_string()).ok());
    let name = http::HeaderName::from_static(routes::SEQUENCE);
    value.map(|value| (name, value)).into_iter().collect()
}

/// Reads [`sequence_header`]. A value that this release does not understand is ignored, because it is only advice.
#[must_use]
pub fn sequence_of(headers: &HeaderMap) -> Option<Sequence> {
    Sequence::parse(headers.get(routes::SEQUENCE)?.to_str().ok()?)
}

/// Builds a 409 response with an application error, encoded for a caller that supports format `level`.
#[must_use]
pub fn error_response<E: Versioned>(error: &E, level: u32) -> StreamResponse {
    encoded_response(StatusCode::CONFLICT, codec::encode_at(error, level))
}

/// Builds a response from already encoded bytes, such as another node's response to a forwarded call.
#[must_use]
pub fn encoded_response(status: StatusCode, bytes: Bytes) -> StreamResponse {
    build_response(status, "application/octet-stream", Body::from(bytes))
}

/// Builds a response that consists of one line of text.
#[must_use]
pub fn text_response(status: StatusCode, message: &str) -> StreamResponse {
    build_response(
        status,
        "text/plain; charset=utf-8",
        Body::from(format!("{message}\n")),
    )
}

/// Builds a response with a streaming body. An error in the body resets the stream.
pub fn streaming_response<S>(body: S) -> StreamResponse
where
    S: futures::Stream<Item = std::io::Result<Bytes>> + Send + 'static,
{
    build_response(
        StatusCode::OK,
        "application/octet-stream",
        Body::from_stream(body),
    )
}

fn build_response(status: StatusCode, kind: &'static str, body: Body) -> StreamResponse {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, header::HeaderValue::from_static(kind));
    headers.insert(routes::FORMAT_LEVEL, FORMAT_LEVEL.into());
    response
}

/// Reads and decodes a body that consists of one message of at most `limit` bytes.
///
/// # Errors
/// The response to send instead: 413 or 400.
pub async fn read_message<T: Versioned>(body: Body, limit: usize) -> Result<T, Box<StreamResponse>> {
    let bytes = read_body(body, limit).await?;
    codec::decode(&bytes).map_err(|error| Box::new(undecodable(&error)))
}

fn undecodable(error: &DecodeError) -> StreamResponse {
    text_response(StatusCode::BAD_REQUEST, &error.to_string())
}

async fn read_body(body: Body, limit: usize) -> Result<Bytes, Box<StreamResponse>> {
    let reject = |status, message: &str| Err(Box::new(text_response(status, message)));
    let too_long = || {
        reject(
            StatusCode::PAYLOAD_TOO_LARGE,
            &format!("the request body is larger than the limit of {limit} bytes"),
        )
    };
    // A body whose declared length exceeds the limit is not read at all.
    if body.size_hint().lower() > limit as u64 {
        return too_long();
    }
    match Limited::new(body, limit).collect().await {
        Ok(collected) => Ok(collected.to_bytes()),
        Err(error) if error.is::<LengthLimitError>() => too_long(),
        Err(error) => reject(
            StatusCode::BAD_REQUEST,
            &format!("cannot read the request body: {error}"),
        ),
    }
}
