//! The web console's server, under `/console/` on the admin listener. It has no permissions of its own: it
//! signs each browser request with the keys of the signed-in user and forwards it to S3, IAM or the admin
//! API. This file defines the order of the checks.
//!
//! Every request needs a session, except for the static files (`assets.rs`) and [`PUBLIC_ROUTES`].

mod archive;
mod assets;
mod browser;
mod forward;
mod link;
mod person;
mod read_only;
mod session;
mod sign_in;
mod single_sign_on;

use super::AdminApi;
use super::error::{AdminError, Result};
use super::response::{finish_response, into_response, json};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use sign_in::ConsoleUser;
use std::sync::Arc;
use tokio::sync::Semaphore;
use tracing::{Instrument as _, Span};
use ullage_admin_api::{SERVICE, parse_json};
use ullage_gateway::api::context::{Api, ApiContext};
use ullage_gateway::api::iam;
use ullage_gateway::api::io::request_body::{RequestBody, anonymous_memory};
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::api::metrics::ServerMetrics;
use ullage_gateway::api::s3::pipeline::S3Api;
use ullage_gateway::config::SingleSignOn;
use ullage_gateway::proxies::Peer;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::memory::Budget;
use ullage_gateway_core::tenant;
use ullage_model::namespace::rows::ANONYMOUS_USER;
use ullage_s3_protocol::{Authenticated, BodyPlan, BodyUse, Head, RequestIds};

/// The path prefix of the routes that the web page calls.
const API: &str = "/console/api";
/// The routes under [`API`] that need no session: signing in with keys, and describing, starting and finishing
/// single sign-on.
const PUBLIC_ROUTES: [(&str, &str); 4] = [
    ("POST", "/session"),
    ("GET", "/sso"),
    ("POST", "/sso"),
    ("PUT", "/sso"),
];
/// The routes that must work without a metadata quorum: the session itself, and the overview that reports the
/// outage. All others fail if the stored sign-outs cannot be read.
const OUTAGE_ROUTES: [(&str, &str); 10] = [
    ("GET", "/session"),
    ("PUT", "/session"),
    ("DELETE", "/session"),
    ("GET", "/v1/status"),
    ("GET", "/v1/vendors"),
    ("GET", "/v1/paths"),
    ("GET", "/v1/disks"),
    ("GET", "/v1/metad"),
    ("GET", "/v1/rates"),
    ("GET", "/v1/restore"),
];
/// Maximum size of a request body for the console's own routes: enough for a 1024-byte key with every byte
/// escaped, plus a few names.
const DOCUMENT_BYTES_MAX: u64 = 8 * 1024;

/// Serves the admin listener. It handles the console's paths itself and passes all others to the admin API.
#[derive(Debug)]
pub(crate) struct Console {
    shared: Arc<ApiContext>,
    admin: AdminApi,
    s3: Arc<S3Api>,
    metrics: Arc<ServerMetrics>,
    /// Memory budget for request bodies from clients that have not signed in yet.
    anonymous: Budget,
    /// A process with invalid settings does not start, so this is an error only if they were not checked.
    single_sign_on: std::result::Result<Option<SingleSignOn>, String>,
    /// Limits the token requests to the identity provider.
    exchanges: Semaphore,
    archives: archive::ArchiveMemory,
}

/// The API that handles a request once it has passed the checks.
enum ConsoleDestination<'a> {
    /// The S3 API, with this signed request head. The body is streamed through unchanged.
    S3(Parts),
    /// The admin API, in the same way.
    Admin(Parts),
    /// The console itself, for this user. `None` for one of [`PUBLIC_ROUTES`].
    Console(Option<ConsoleUser<'a>>),
}

impl Api for Console {
    fn respond(
        self: Arc<Self>,
        request: Request<Incoming>,
        peer: Peer,
    ) -> BoxFuture<'static, Response<ResponseBody>> {
        Box::pin(async move { tenant::scope(ANONYMOUS_USER, self.dispatch(request, peer)).await })
    }
}

impl Console {
    async fn dispatch(&self, request: Request<Incoming>, peer: Peer) -> Response<ResponseBody> {
        if let Some(route) = route_of(request.uri()) {
            let is_pdf = route == "/pdf";
            let method = request.method().clone();
            let mut response = self.call(request, peer).await;
            if is_pdf {
                browser::guard_pdf(response.headers_mut());
            } else {
                browser::guard_data(&method, response.headers_mut());
            }
            return response;
        }
        let (parts, incoming) = request.into_parts();
        match assets::serve(&parts) {
            Some(response) => finish_response(&parts, self.body(&parts, incoming), response).await,
            None => self.admin.respond(Request::from_parts(parts, incoming)).await,
        }
    }

    pub(crate) fn new(admin: AdminApi, s3: Arc<S3Api>, metrics: Arc<ServerMetrics>) -> Self {
        Self {
            shared: Arc::clone(&admin.shared),
            single_sign_on: SingleSignOn::of(&admin.shared.config),
            exchanges: Semaphore::new(single_sign_on::EXCHANGES_MAX),
            archives: archive::ArchiveMemory::new(),
            admin,
            s3,
            metrics,
            anonymous: anonymous_memory(),
        }
    }

    fn body(&self, parts: &Parts, incoming: Incoming) -> RequestBody {
        RequestBody::new(incoming, &parts.headers, self.metrics.admin_received.clone())
    }

    /// Handles a request under [`API`].
    fn call(&self, request: Request<Incoming>, peer: Peer) -> BoxFuture<'_, Response<ResponseBody>> {
        Box::pin(async move {
            let (parts, incoming) = request.into_parts();
            match self.admit(&parts).await {
                Ok((ConsoleDestination::S3(signed), span)) => {
                    Arc::clone(&self.s3)
                        .respond(Request::from_parts(signed, incoming), peer)
                        .instrument(span)
                        .await
                }
                Ok((ConsoleDestination::Admin(signed), span)) => {
                    self.admin
                        .respond(Request::from_parts(signed, incoming))
                        .instrument(span)
                        .await
                }
                Ok((ConsoleDestination::Console(user), span)) => {
                    let mut body = self.body(&parts, incoming);
                    let result = Box::pin(self.perform(&parts, &mut body, user, peer));
                    let response = into_response(result.instrument(span).await);
                    finish_response(&parts, body, response).await
                }
                Err(error) => {
                    finish_response(&parts, self.body(&parts, incoming), into_response(Err(error))).await
                }
            }
        })
    }

    /// Checks the request's origin, session and CSRF token. Does not read the body. Also returns the span
    /// for the request's audit records.
    async fn admit(&self, parts: &Parts) -> Result<(ConsoleDestination<'_>, Span)> {
        let head = Head::parse(parts, &self.admin.endpoint)?;
        let route = route_of(&parts.uri).unwrap_or_default();
        browser::require_same_origin(&head)?;
        if PUBLIC_ROUTES.contains(&(parts.method.as_str(), route)) {
            if parts.method != Method::GET {
                browser::require_json(&head)?;
            }
            return Ok((ConsoleDestination::Console(None), Span::none()));
        }
        let is_outage_route = OUTAGE_ROUTES.contains(&(parts.method.as_str(), route));
        let user = self.signed_in(&head, is_outage_route).await?;
        // Downloads and previews cannot send the token, and a freshly loaded page does not have it yet.
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        if !(is_read && matches!(route, "/s3" | "/pdf" | "/zip" | "/session")) {
            user.require_token(&head)?;
        }
        let span = user.audit_span();
        let destination = if route == "/s3" || (is_read && route == "/pdf") {
            let target = forward::s3_target(&head)?;
            // Do not use the console's host name, which could be mistaken for that of a bucket or a website.
            ConsoleDestination::S3(forward::signed(
                &head,
                "localhost",
                &target,
                &self.signer(&user, "s3"),
                None,
            )?)
        } else if route.starts_with("/v1/") {
            if user.is_role() {
                let message = "this page is not available to roles: sign in with a user's access key";
                return Err(AdminError::new(StatusCode::FORBIDDEN, "AccessDenied", message));
            }
            let target = forward::target(route, &head, &[]);
            ConsoleDestination::Admin(forward::signed(
                &head,
                head.host(),
                &target,
                &self.signer(&user, SERVICE),
                None,
            )?)
        } else {
            ConsoleDestination::Console(Some(user))
        };
        Ok((destination, span))
    }

    async fn perform(
        &self,
        parts: &Parts,
        body: &mut RequestBody,
        user: Option<ConsoleUser<'_>>,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        let head = Head::parse(parts, &self.admin.endpoint)?;
        let route = (parts.method.as_str(), route_of(&parts.uri).unwrap_or_default());
        let Some(user) = user else {
            let document = document(&head, body, DOCUMENT_BYTES_MAX, &self.anonymous).await?;
            return match route {
                ("POST", "/session") => self.sign_in(&head, &parse_json(&document)?, peer).await,
                ("GET", "/sso") => self.describe_sso(),
                ("POST", "/sso") => self.start_sso().await,
                ("PUT", "/sso") => Box::pin(self.finish_sso(&head, &parse_json(&document)?, peer)).await,
                _ => Err(AdminError::not_found("no such API route")),
            };
        };
        // IAM counts its own requests, and a user must always be able to sign out.
        if !matches!(route, ("POST", "/iam") | ("DELETE", "/session")) {
            self.count_request(&user).await?;
        }
        let memory = &self.admin.documents;
        match route {
            ("GET", "/session") => self.show(&head, &user).await,
            ("PUT", "/session") => self.renew(&head, user, peer).await,
            ("DELETE", "/session") => self.sign_out(&head, &user, peer).await,
            ("GET", "/zip") => Box::pin(self.archive(&head, &user, peer)).await,
            ("GET", "/read-only") => {
                let is_read_only = Box::pin(self.is_read_only(&user.identity, head.parameter("bucket")?));
                json(serde_json::to_vec(&is_read_only.await?))
            }
            ("POST", "/link") => {
                let link_request: link::LinkRequest =
                    parse_json(&document(&head, body, DOCUMENT_BYTES_MAX, memory).await?)?;
                if user.is_role() {
                    link_request.require_expiry_within(user.credentials_ttl_ms(self.shared.clock.wall()))?;
                }
                let link = link::create(
                    link_request,
                    self.shared.s3.url(head.host()),
                    &self.signer(&user, "s3"),
                )?;
                json(serde_json::to_vec(&link))
            }
            ("POST", "/iam") => {
                let form = document(&head, body, iam::FORM_BYTES_MAX, memory).await?;
                self.iam(&head, form, &user, peer).await
            }
            _ => Err(AdminError::not_found("no such API route")),
        }
    }

    /// IAM signatures cover the form, so it must be read in full before it is forwarded.
    async fn iam(
        &self,
        head: &Head<'_>,
        form: Bytes,
        user: &ConsoleUser<'_>,
        peer: Peer,
    ) -> Result<Response<ResponseBody>> {
        let signed = forward::signed(head, head.host(), "/", &self.signer(user, "iam"), Some(&form))?;
        let signed_head = Head::parse(&signed, &self.admin.endpoint)?;
        let iam_request = self.iam_request(&signed_head, peer)?;
        let ids = RequestIds {
            request_id: format!("{:016X}", iam_request.request_id),
            host_id: String::new(),
        };
        let reply = iam_request.respond_to_form(form).await;
        Ok(reply.into_http(head.method(), &ids).map(ResponseBody::whole))
    }

    fn store(&self) -> Result<&Arc<Store>> {
        self.shared
            .store()
            .ok_or_else(|| AdminError::starting(&self.shared, false))
    }

    fn iam_request<'a>(&'a self, head: &'a Head<'a>, peer: Peer) -> Result<iam::IncomingIamRequest<'a>> {
        Ok(iam::IncomingIamRequest {
            shared: &self.shared,
            store: self.store()?,
            metrics: &self.metrics,
            head,
            peer,
            request_id: self.shared.random.number(),
            console_claims: None,
            memory: &self.admin.documents,
        })
    }
}

/// Returns the part of the path after [`API`], including the leading slash.
fn route_of(uri: &http::Uri) -> Option<&str> {
    uri.path().strip_prefix(API).filter(|rest| rest.starts_with('/'))
}

async fn document(head: &Head<'_>, body: &mut RequestBody, bytes_max: u64, memory: &Budget) -> Result<Bytes> {
    let body_use = BodyUse::Document {
        bytes_max,
        checksummed: false,
    };
    let plan = BodyPlan::new(head, &Authenticated::anonymous(head)?, body_use)?;
    Ok(body.document(plan, memory).await?)
}
