//! The S3 request pipeline, which defines the order of the checks between receiving a request head and
//! sending the response. The protocol rules are in [`ullage_s3_protocol`], and the handlers are in
//! [`crate::api::s3::operations`].

use super::call::access_records::{self, CompletedRequest};
use super::call::authorize::{Authorization, Caller, RequestFacts};
use super::call::progress::{Progress, wait_or_respond_early};
use super::call::{Call, OperationResponse};
use super::operations::internal_request::InternalRequestContext;
use super::operations::operation::{Discovery, Work};
use super::operations::{select, website_endpoint};
use super::route::selects_operation;
use super::{Operation, minio, operations};
use crate::api::context::{Api, ApiContext, drop_session_cookie};
use crate::api::identity::identify_signer;
use crate::api::io::keepalive_body::KeepaliveBody;
use crate::api::io::request_body::{ConnectionAction, RequestBody, anonymous_memory, document_memory};
use crate::api::io::response_body::ResponseBody;
use crate::api::metrics::{CancellationGuard, ServerMetrics};
use crate::api::preview::reject_in_preview;
use crate::api::trace::{self, Recording};
use crate::api::{iam, s3, wrong_port};
use crate::proxies::Peer;
use futures::future::BoxFuture;
use futures::{FutureExt as _, StreamExt as _};
use http::request::Parts;
use http::{HeaderName, Method, Request, Response, header};
use hyper::body::Incoming;
use std::panic::AssertUnwindSafe;
use std::sync::{Arc, OnceLock};
use std::time::Instant;
use tracing::{Instrument as _, Span, debug_span, error, field};
use ullage_admin_api::trace::RequestRecord;
use ullage_gateway_core::cluster::session::origin;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::memory::Budget;
use ullage_gateway_core::tenant;
use ullage_model::namespace::rows::ANONYMOUS_USER;
use ullage_s3_protocol::refusal::Refusal;
use ullage_s3_protocol::responses::BUCKET_REGION;
use ullage_s3_protocol::sigv4::Version;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::website::error_page;
use ullage_s3_protocol::{
    Authenticated, Credential, ErrorCode, Head, Realm, Reply, RequestIds, Result, S3Error,
};

/// The service name in S3 signatures.
const SERVICE: &str = "s3";
const UNSIGNED_AND_UNSUPPORTED: &str =
    "the request is not signed, and uses an unsupported operation or option";

/// Returns the operation labels for the S3 listener's request metrics.
pub(crate) fn operation_names() -> Vec<&'static str> {
    let names = operations().map(|operation| operation.name);
    names.chain([iam::OPERATION]).collect()
}

/// Serves the S3 API.
#[derive(Debug)]
pub struct S3Api {
    shared: Arc<ApiContext>,
    metrics: Arc<ServerMetrics>,
    documents: Budget,
    /// A separate document memory budget for unauthenticated callers and for forms.
    anonymous_documents: Budget,
    /// The `x-amz-id-2` header of every response.
    host_id: String,
}

impl S3Api {
    pub(crate) fn new(shared: Arc<ApiContext>, metrics: Arc<ServerMetrics>) -> Self {
        let host_id = format!("{:016X}{:016X}", shared.random.number(), shared.random.number());
        Self {
            shared,
            metrics,
            documents: document_memory(),
            anonymous_documents: anonymous_memory(),
            host_id,
        }
    }

    fn ids(&self, request_id: u64) -> RequestIds {
        RequestIds {
            request_id: format!("{request_id:016X}"),
            host_id: self.host_id.clone(),
        }
    }

    fn start_recording(
        &self,
        parts: &Parts,
        peer: Peer,
        ids: &RequestIds,
        started: Instant,
    ) -> Box<Recording> {
        let user_agent = parts.headers.get(header::USER_AGENT);
        let record = RequestRecord {
            time: UnixMs(self.shared.clock.wall().0).iso8601(),
            request_id: ids.request_id.clone(),
            gateway: self.shared.store().map_or("", |it| it.gateway_name()).to_owned(),
            client: peer.address.to_string(),
            user_agent: user_agent.map(|it| String::from_utf8_lossy(it.as_bytes()).into_owned()),
            method: parts.method.to_string(),
            ..RequestRecord::default()
        };
        Recording::new(&self.shared.recorder, record, started)
    }

    /// Returns the region and service that requests must be signed for.
    fn realm(&self) -> Realm<'_> {
        Realm {
            region: &self.shared.config.region,
            service: SERVICE,
            version_2: if self.shared.config.signature_v2 {
                Some(selects_operation)
            } else {
                None
            },
        }
    }

    /// Identifies the caller by the request's signature. A request without any credentials is anonymous.
    async fn authenticate(
        &self,
        head: &Head<'_>,
        discovery: Discovery,
        store: &Store,
        now: UnixMs,
    ) -> Result<(Authenticated, Caller)> {
        let realm = match discovery {
            Discovery::Global => self.realm().or_global(head),
            Discovery::None | Discovery::RegionHeader => self.realm(),
        };
        let Some(credential) = Credential::find(head, realm, now)? else {
            reject_in_preview(store)?;
            return Ok((Authenticated::anonymous(head)?, Caller::anonymous()));
        };
        let identity = identify_signer(&self.shared, store, &credential).await?;
        let authenticated = credential.verify(identity.secret(), &self.shared.signing_keys)?;
        identity.record_use(&self.shared, store, SERVICE);
        let caller = identity.caller();
        if caller.is_root() && authenticated.version() == Some(Version::Four) && !head.is_virtual_host() {
            self.shared.own_names.learn(head.host());
        }
        Ok((authenticated, caller))
    }

    /// Validates and executes a request. Every error becomes a response. The body is not read before the
    /// operation itself starts.
    async fn perform(
        &self,
        parts: &Parts,
        body: &mut RequestBody,
        (request_id, peer): (u64, Peer),
        progress: &Progress,
    ) -> Result<OperationResponse> {
        let Some(store) = self.shared.serving() else {
            return Err(S3Error::new(
                ErrorCode::ServiceUnavailable,
                "The server is starting up or shutting down. Try again in a moment.",
            )
            .with_cause(Refusal::NotReady));
        };
        if self.shared.websites.is_host_of(parts) {
            reject_in_preview(store)?;
            let origin = InternalRequestContext {
                shared: &self.shared,
                store,
                peer,
                request_id,
                progress,
                authorization: &Authorization::default(),
            };
            return Box::pin(website_endpoint::serve(origin, parts)).await;
        }
        let head = Head::parse(parts, &self.shared.endpoint)?;
        trace::note_head(&head);
        if iam::is_iam_request(&head) {
            progress.set_operation(iam::OPERATION);
            let requested = iam::IncomingIamRequest {
                shared: &self.shared,
                store,
                metrics: &self.metrics,
                head: &head,
                peer,
                request_id,
                console_claims: None,
                memory: &self.anonymous_documents,
            };
            return Ok(OperationResponse::Whole(requested.respond(body).await));
        }
        self.shared.own_names.check(store, &head).await?;
        minio::reject_extensions(store, &head).await?;
        // Routing errors are reported only after authentication, so that an anonymous caller cannot even
        // learn which operations exist.
        let route = s3::route(&head);
        let requested = route.as_ref().ok().copied();
        if let Some(operation) = requested {
            progress.set_operation(operation.name);
            Span::current().record("operation", operation.name);
        }
        let is_read = matches!(parts.method, Method::GET | Method::HEAD)
            || requested.is_some_and(|operation| operation.name == select::NAME);
        if !is_read {
            reject_in_preview(store)?;
        }
        let operation_work = requested.map(|operation| &operation.work);
        if let Some(Work::Preflight) = operation_work {
            return operations::preflight(store, &head)
                .await
                .map(OperationResponse::Whole);
        }
        let now = UnixMs(self.shared.clock.wall().0);
        if let Some(Work::Form) = operation_work {
            let form = operations::FormUpload {
                shared: &self.shared,
                store,
                head: &head,
                peer,
                realm: self.realm(),
                now,
                request_id,
                progress,
                memory: &self.anonymous_documents,
            };
            // Boxed, because few requests are form uploads.
            let result = Box::pin(operations::post_object(&form, body)).await;
            return result.map(OperationResponse::Whole);
        }
        let discovery = requested.map_or(Discovery::None, |operation| operation.discovery);
        if discovery == Discovery::RegionHeader {
            progress.name_region();
        }
        let (authenticated, caller) = self.authenticate(&head, discovery, store, now).await?;
        if caller.is_anonymous() && !requested.is_some_and(Operation::is_supported) {
            return Err(S3Error::denied(UNSIGNED_AND_UNSUPPORTED));
        }
        let request = s3::Request::parse(&head, route?, &authenticated);
        let request = request.map_err(|error| match error.code() {
            ErrorCode::NotImplemented if caller.is_anonymous() => S3Error::denied(UNSIGNED_AND_UNSUPPORTED),
            _ => error,
        })?;
        let call = Call {
            operation: request.operation.name,
            shared: &self.shared,
            store,
            caller,
            access_key: authenticated.access_key(),
            needs: request.typed.needs(),
            admitted: OnceLock::new(),
            request: RequestFacts {
                head: &head,
                effective_head: &head,
                peer,
                now,
                scheme: authenticated.scheme(),
                signature: authenticated.version(),
                authorization: &Authorization::default(),
            },
            request_id,
            region: &self.shared.config.region,
            url: (peer.scheme(), head.host(), head.raw_path()),
            progress,
            expected_owner: request.expected_bucket_owner,
        };
        let body = crate::api::s3::call::Body {
            wire: body,
            plan: request.body,
            memory: if call.caller.is_anonymous() {
                &self.anonymous_documents
            } else {
                &self.documents
            },
        };
        let result = operations::perform(&call, body, &*request.typed).await;
        access_records::record_call(&call);
        result
    }

    async fn add_cors_headers(&self, parts: &Parts, response: &mut Response<ResponseBody>) {
        if let Some(store) = self.shared.serving()
            && parts.headers.contains_key(header::ORIGIN)
            && parts.method != Method::OPTIONS
        {
            let headers = response.headers_mut();
            let endpoint = if self.shared.websites.is_host_of(parts) {
                &self.shared.websites
            } else {
                &self.shared.endpoint
            };
            operations::add_cors_headers(store, endpoint, parts, headers).await;
        }
    }

    fn response(
        &self,
        result: OperationResponse,
        method: &Method,
        ids: &RequestIds,
        started: Instant,
    ) -> Response<ResponseBody> {
        match result {
            OperationResponse::Whole(reply) => {
                let response = reply.into_http(method, ids);
                self.metrics.sent.inc_by(response.body().len() as u64);
                response.map(ResponseBody::whole)
            }
            OperationResponse::Events(reply, events) => {
                let sent = self.metrics.sent.clone();
                let events = events.inspect(move |event| sent.inc_by(event.len() as u64));
                let body = ResponseBody::Streamed(events.map(Ok).boxed());
                reply.into_http(method, ids).map(|_| body)
            }
            OperationResponse::Object {
                reply,
                first,
                rest,
                bytes,
            } => {
                let sent = self.metrics.sent.clone();
                reply.into_http(method, ids).map(|_| ResponseBody::Object {
                    first: Some(first),
                    rest,
                    left: bytes,
                    sent,
                    cancellation: CancellationGuard::new(&self.metrics.cancelled),
                    last_byte: self.metrics.last_byte.clone(),
                    started,
                })
            }
        }
    }
}

impl S3Api {
    /// Executes the request, and converts an error or a panic to an error response.
    async fn outcome(
        &self,
        parts: &Parts,
        body: &mut RequestBody,
        (request_id, peer): (u64, Peer),
        progress: &Progress,
    ) -> OperationResponse {
        let ids = self.ids(request_id);
        let started = self.shared.clock.monotonic();
        let span = debug_span!("s3", request_id = %ids.request_id, operation = field::Empty);
        let performed = self.perform(parts, body, (request_id, peer), progress);
        let performed = AssertUnwindSafe(performed.instrument(span)).catch_unwind().await;
        let response = performed.unwrap_or_else(|_| {
            error!(request_id = %ids.request_id, "S3 request handler panicked");
            Err(ErrorCode::InternalError.into())
        });
        let completed = CompletedRequest {
            shared: &self.shared,
            parts,
            peer,
            ids: &ids,
            progress,
            started,
            error: response.as_ref().err().map(S3Error::code),
        };
        let mut response = response.unwrap_or_else(|error| {
            self.metrics.record_rejection(&error);
            trace::note_error(&error);
            if error.code() == ErrorCode::InternalError {
                // The cause was logged where it occurred. This line identifies the request.
                let operation = progress.operation().unwrap_or_default();
                error!(request_id = %ids.request_id, operation, "S3 request failed with InternalError");
            }
            OperationResponse::Whole(if self.shared.websites.is_host_of(parts) {
                error_page(&error, &ids)
            } else if parts.headers.contains_key(s3::accepted::ACCOUNT) {
                Reply {
                    body: error
                        .to_control_xml(parts.uri.path(), &ids.request_id, &ids.host_id)
                        .into(),
                    ..Reply::error(&error, "", &ids)
                }
            } else {
                let error = wrong_port::explain_to_browser(error, parts, progress.operation());
                Reply::error(&error, parts.uri.path(), &ids)
            })
        });
        // The region is the same for all buckets, so the header reveals nothing about this one.
        if progress.names_region() && completed.error != Some(ErrorCode::NoSuchBucket) {
            let name = HeaderName::from_static(BUCKET_REGION);
            response.reply_mut().set(name, &self.shared.config.region);
        }
        completed.finish(&mut response);
        response
    }

    /// Returns the body for a response whose head was sent before the outcome was known.
    fn keepalive_body(
        self: Arc<Self>,
        work: BoxFuture<'static, (OperationResponse, RequestBody)>,
        (progress, started): (Arc<Progress>, Instant),
    ) -> ResponseBody {
        let keepalive_interval = self.shared.keep_alive_interval;
        let in_flight = InFlight::new(&self.metrics);
        let rest = async move {
            let (outcome, _) = work.await;
            let (OperationResponse::Whole(reply)
            | OperationResponse::Events(reply, _)
            | OperationResponse::Object { reply, .. }) = outcome;
            self.metrics
                .record_response(progress.operation(), reply.status, started.elapsed());
            let rest = reply.into_keepalive_rest();
            self.metrics.sent.inc_by(rest.len() as u64);
            in_flight.end();
            rest
        };
        ResponseBody::Keepalive(KeepaliveBody::new(rest.boxed(), keepalive_interval))
    }
}

impl Api for S3Api {
    fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        peer: Peer,
    ) -> BoxFuture<'static, Response<ResponseBody>> {
        Box::pin(self.serve(request, peer))
    }
}

impl S3Api {
    async fn serve(self: Arc<Self>, request: Request<Incoming>, peer: Peer) -> Response<ResponseBody> {
        let started = Instant::now();
        end_stage().await;
        let request_id = self.shared.random.number();
        let ids = self.ids(request_id);
        let (mut parts, incoming) = request.into_parts();
        // Probes are not S3 requests: they are neither counted nor logged.
        if let Some(reply) = minio::health(&self.shared, &parts).await {
            return reply.into_http(&parts.method, &ids).map(ResponseBody::whole);
        }
        let in_flight = InFlight::new(&self.metrics);
        drop_session_cookie(&mut parts.headers);
        let (parts, progress) = (Arc::new(parts), Arc::new(Progress::default()));
        let mut body = RequestBody::new(incoming, &parts.headers, self.metrics.received.clone());
        // Boxed, because the combined states of all operations are too large for every connection's task.
        let mut work = {
            let is_post = parts.method == Method::POST;
            let (api, parts, progress) = (Arc::clone(&self), Arc::clone(&parts), Arc::clone(&progress));
            let work = async move {
                let outcome = api.outcome(&parts, &mut body, (request_id, peer), &progress);
                (outcome.await, body)
            };
            origin::scope(
                peer.address,
                request_id,
                is_post,
                tenant::scope(ANONYMOUS_USER, work),
            )
            .boxed()
        };
        let is_recorded = self.shared.recorder.is_on();
        let recording = is_recorded.then(|| self.start_recording(&parts, peer, &ids, started));
        if let Some(recording) = &recording {
            work = recording.scope(work);
        }
        let Some((outcome, body)) =
            wait_or_respond_early(&mut work, &progress, self.shared.keep_alive_interval).await
        else {
            let mut response = Reply::keepalive()
                .with_encryption(progress.encryption())
                .into_http(&parts.method, &ids)
                .map(ResponseBody::whole);
            self.add_cors_headers(&parts, &mut response).await;
            // The request body has been read completely, but it is simpler to close the connection than to
            // verify that.
            ConnectionAction::Close.apply(&parts, &mut response);
            in_flight.end();
            let response = response.map(|_| self.keepalive_body(work, (progress, started)));
            return ResponseBody::recorded(response, recording);
        };
        let mut response = self.response(outcome, &parts.method, &ids, started);
        self.add_cors_headers(&parts, &mut response).await;
        body.discard_unread().await.apply(&parts, &mut response);
        self.metrics
            .record_response(progress.operation(), response.status(), started.elapsed());
        let is_whole = matches!(response.body(), ResponseBody::Whole(_)) && response.status().is_success();
        if is_whole && progress.operation() == Some("GetObject") {
            self.metrics.last_byte.observe(started.elapsed().as_secs_f64());
        }
        in_flight.end();
        end_stage().await;
        ResponseBody::recorded(response, recording)
    }
}

/// Lets the other ready connections of this thread run first. A busy thread then reads many requests, executes them, and writes their
/// responses, instead of alternating between the kernel and the handlers. The code of one stage stays in the processor's caches, which
/// saves about a quarter of the time of a small request. An idle thread continues at once.
async fn end_stage() {
    tokio::task::yield_now().await;
}

/// Counts a request as in flight, and as cancelled if this is dropped before `end` is called.
struct InFlight(prometheus::IntGauge, CancellationGuard);

impl InFlight {
    fn new(metrics: &ServerMetrics) -> Self {
        metrics.in_flight.inc();
        Self(
            metrics.in_flight.clone(),
            CancellationGuard::new(&metrics.cancelled),
        )
    }

    fn end(mut self) {
        self.1.disarm();
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        self.0.dec();
    }
}
