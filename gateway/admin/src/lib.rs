//! The admin listener. It serves health checks and metrics to any client that can reach the port, and a JSON
//! API under `/v1/` to callers that sign their requests with Signature Version 4 for the service `ullage`.
//! `ullage_admin_api` declares the routes and who may call them, and `handlers/` implements them. Requests
//! pass through the web console (`console/`) first.

mod bucket_metrics;
mod call;
mod console;
mod counters;
mod error;
mod handlers;
mod invitation;
mod response;

use bytes::Bytes;
use call::Call;
use console::Console;
use counters::Counters;
use error::{AdminError, Result};
use futures::FutureExt as _;
use handlers::restore;
use http::request::Parts;
use http::{Method, Request, Response, StatusCode};
use hyper::body::Incoming;
use prometheus::{IntCounter, Registry};
use response::{TEXT, finish_response, into_response, text};
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use tracing::{error, info};
use ullage_admin_api::{ReceivedRequest, SERVICE, find_route};
use ullage_gateway::api::admission;
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway::api::context::{Api, ApiContext};
use ullage_gateway::api::io::request_body::{RequestBody, document_memory};
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway::api::limits::{ADMIN_BODY_BYTES_MAX, ROOT_ADMIN_BODY_BYTES_MAX};
use ullage_gateway::api::preview::reject_in_preview;
use ullage_gateway::api::s3::call::authorize::Caller;
use ullage_gateway::api::wrong_port;
use ullage_gateway::http::AdminParts;
use ullage_gateway_core::cluster::local_fats::LocalFats;
use ullage_gateway_core::memory::Budget;
use ullage_gateway_core::tenant;
use ullage_model::namespace::identity::AdminRights;
use ullage_model::namespace::rows::ANONYMOUS_USER;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::{Authenticated, BodyPlan, BodyUse, Credential, Endpoint, Head, Realm};
use ullage_transport::health;
use ullage_transport::metrics_token::MetricsToken;
use ullage_transport::supervisor::Supervisor;

pub use bucket_metrics::BUCKET_METRICS;

/// All routes that need no signature, apart from the console's routes and the optional [`BUCKET_METRICS`].
/// They reveal nothing about the stored data.
pub const PUBLIC_ROUTES: [&str; 5] = [
    health::LIVE,
    health::READY,
    health::METRICS,
    CLUSTER_HEALTH,
    STORE,
];
const CLUSTER_HEALTH: &str = "/health/cluster";
/// Follows the field `healthy` of `/v1/status`, for uptime monitors.
const STORE: &str = "/health/store";

/// Creates the admin listener's API, and spawns its background work in `tasks`.
#[must_use]
pub fn start(parts: AdminParts, tasks: &Supervisor) -> Arc<dyn Api> {
    let admin = AdminApi {
        received: parts.metrics.admin_received.clone(),
        counters: Arc::new(Counters::new(&parts.shared, Arc::clone(&parts.metrics), tasks)),
        shared: parts.shared,
        local_fats: parts.local_fats,
        registry: parts.registry,
        metrics_token: parts.metrics_token,
        endpoint: Endpoint::default(),
        documents: document_memory(),
    };
    Arc::new(Console::new(admin, parts.s3, parts.metrics))
}

/// Serves the requests that are not for the console.
#[derive(Debug)]
pub(crate) struct AdminApi {
    shared: Arc<ApiContext>,
    local_fats: Arc<dyn LocalFats>,
    registry: Registry,
    metrics_token: MetricsToken,
    /// Always path-style, even if a domain is configured for S3 buckets.
    endpoint: Endpoint,
    documents: Budget,
    received: IntCounter,
    counters: Arc<Counters>,
}

impl AdminApi {
    /// Returns the response if the request is for one of [`PUBLIC_ROUTES`].
    async fn public_response(&self, parts: &Parts) -> Option<Response<ResponseBody>> {
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        let path = parts.uri.path();
        if [health::METRICS, BUCKET_METRICS].contains(&path)
            && let Some(refusal) = self.metrics_token.refusal(&parts.headers)
        {
            let mut response = text(refusal.status(), TEXT, (*refusal.body()).to_owned());
            response.headers_mut().extend(refusal.headers().clone());
            return Some(response);
        }
        if !is_read || !PUBLIC_ROUTES.contains(&path) {
            return None;
        }
        Some(match path {
            health::LIVE => {
                let (status, body) = self.shared.liveness();
                text(status, TEXT, body.to_owned())
            }
            CLUSTER_HEALTH => {
                let (status, body) = self.shared.cluster_health().await;
                text(status, TEXT, body.to_owned())
            }
            STORE if self.shared.is_healthy().await => text(StatusCode::OK, TEXT, "healthy\n".to_owned()),
            STORE => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, "unhealthy\n".to_owned()),
            health::READY if self.shared.is_ready() => text(StatusCode::OK, TEXT, "ready\n".to_owned()),
            health::READY => text(StatusCode::SERVICE_UNAVAILABLE, TEXT, "not ready\n".to_owned()),
            health::METRICS => {
                let (status, content_type, page) = health::metrics_page(self.registry.clone()).await;
                text(status, content_type, page)
            }
            _ => return None,
        })
    }

    /// Returns the per-bucket metrics if the request is for them and they are enabled.
    async fn bucket_metrics_response(&self, parts: &Parts) -> Option<Response<ResponseBody>> {
        let is_read = matches!(parts.method, Method::GET | Method::HEAD);
        if !self.shared.config.metrics_buckets || !is_read || parts.uri.path() != BUCKET_METRICS {
            return None;
        }
        let page = match self.shared.store() {
            Some(store) => bucket_metrics::page(store).await,
            None => None,
        };
        Some(match page {
            Some(page) => text(StatusCode::OK, prometheus::TEXT_FORMAT, page),
            None => {
                let message = "the metadata service is not responding\n".to_owned();
                text(StatusCode::SERVICE_UNAVAILABLE, TEXT, message)
            }
        })
    }

    /// Authenticates the request, reads its body and runs its handler.
    async fn perform(&self, parts: &Parts, body: &mut RequestBody) -> Result<Response<ResponseBody>> {
        let head = Head::parse(parts, &self.endpoint)?;
        let realm = Realm {
            region: &self.shared.config.region,
            service: SERVICE,
            version_2: None,
        };
        let now = UnixMs(self.shared.clock.wall().0);
        let credential = Credential::parse(&head, realm, now)?;
        if credential.session_token().is_some() {
            let message = "the admin API does not accept temporary credentials: sign the request with a user's long-term access key";
            return Err(AdminError::new(StatusCode::BAD_REQUEST, "InvalidToken", message));
        }
        let rest = head.key().filter(|_| head.bucket() == Some("v1"));
        let path = format!("/v1/{}", rest.unwrap_or_default());
        let Some(store) = self.shared.store() else {
            return Box::pin(self.perform_without_session(&head, &path, credential, body)).await;
        };
        let identity =
            ullage_gateway::api::identity::identify(&self.shared, store, credential.access_key()).await?;
        let authenticated = credential.verify(identity.secret(), &self.shared.signing_keys)?;
        identity.record_use(&self.shared, store, SERVICE);
        let (route, parameter) = find_route(parts.method.as_str(), &path)?;
        if route.method != "GET" && !restore::serves(route) {
            reject_in_preview(store)?;
        }
        let mut rights = identity.admin_rights(store).await?;
        admission::admit_unless_operator(store, &identity, rights).await?;
        let bytes_max = if rights == AdminRights::Full {
            ROOT_ADMIN_BODY_BYTES_MAX
        } else {
            ADMIN_BODY_BYTES_MAX
        };
        let document = self.document(&head, &authenticated, body, bytes_max).await?;
        if rights != AdminRights::None {
            // The client may have delayed the body until after a revocation.
            rights = identity.admin_rights(store).await?;
        }
        let query: Vec<(&str, &str)> = head
            .query()
            .iter()
            .map(|(name, value)| (&**name, &**value))
            .collect();
        let received = ReceivedRequest {
            parameter,
            query: &query,
            body: &document,
        };
        let call = Call {
            caller: match rights {
                AdminRights::None => identity.caller(),
                AdminRights::ReadOnly | AdminRights::Full => Caller::root(),
            },
            user: identity.caller().actor.user,
            rights,
            name: identity.name().to_owned(),
            host: head.host().to_owned(),
            now,
            store: Arc::clone(store),
            shared: Arc::clone(&self.shared),
            local_fats: Arc::clone(&self.local_fats),
            counters: Arc::clone(&self.counters),
        };
        let response = handlers::handle(route, &call, received);
        if !route.is_audited(rights == AdminRights::Full) {
            return response.await;
        }
        let kind = if route.method == "GET" { "read" } else { "change" };
        let line = AuditLine::new(|outcome| {
            info!(
                target: AUDIT,
                user = call.name,
                allowed = route.access.admits(rights),
                method = %parts.method,
                path = parts.uri.path(),
                outcome,
                "admin API {kind} request"
            );
        });
        line.during(response, |error| error.code).await
    }

    /// Without a session, only the root keys can be verified, and only the routes of a restore work.
    async fn perform_without_session(
        &self,
        head: &Head<'_>,
        path: &str,
        credential: Credential,
        body: &mut RequestBody,
    ) -> Result<Response<ResponseBody>> {
        let root = self.shared.root.get();
        let is_root_key = credential.access_key() == root.access_key;
        let verified = credential.verify(&root.secret_key, &self.shared.signing_keys);
        let Some(authenticated) = verified.ok().filter(|_| is_root_key) else {
            return Err(AdminError::starting(&self.shared, false));
        };
        let route = match find_route(head.method().as_str(), path) {
            Ok((route, _)) if restore::serves(route) => route,
            _ => return Err(AdminError::starting(&self.shared, true)),
        };
        let document = self
            .document(head, &authenticated, body, ADMIN_BODY_BYTES_MAX)
            .await?;
        restore::handle_without_session(&self.shared, route, &document).await
    }

    async fn document(
        &self,
        head: &Head<'_>,
        authenticated: &Authenticated,
        body: &mut RequestBody,
        bytes_max: usize,
    ) -> Result<Bytes> {
        let body_use = BodyUse::Document {
            bytes_max: bytes_max as u64,
            checksummed: true,
        };
        let plan = BodyPlan::new(head, authenticated, body_use)?;
        Ok(body.document(plan, &self.documents).await?)
    }

    async fn respond(&self, request: Request<Incoming>) -> Response<ResponseBody> {
        let (parts, incoming) = request.into_parts();
        let mut body = RequestBody::new(incoming, &parts.headers, self.received.clone());
        let unauthenticated = match self.public_response(&parts).await {
            Some(response) => Some(response),
            None => self.bucket_metrics_response(&parts).await,
        };
        let unauthenticated = unauthenticated.or_else(|| {
            let document = wrong_port::explain_to_aws_client(&parts)?;
            Some(text(StatusCode::BAD_REQUEST, "application/xml", document))
        });
        let response = match unauthenticated {
            Some(response) => response,
            None => {
                let result = Box::pin(tenant::scope(ANONYMOUS_USER, self.perform(&parts, &mut body)));
                let result = AssertUnwindSafe(result).catch_unwind().await;
                into_response(result.unwrap_or_else(|_| {
                    error!(path = parts.uri.path(), "admin API request handler panicked");
                    let status = StatusCode::INTERNAL_SERVER_ERROR;
                    Err(AdminError::new(
                        status,
                        "InternalError",
                        "internal error; see the gateway's log",
                    ))
                }))
            }
        };
        finish_response(&parts, body, response).await
    }
}
