//! Health checks and metrics over plain HTTP, for operators and monitoring. These are the only routes that
//! need no certificate. They reveal nothing about the stored data. The metrics can require a [`MetricsToken`],
//! and in a node they move to the admin port: see [`NodeMetrics`].

use crate::metrics_token::MetricsToken;
use crate::network::Listener;
use crate::node_metrics::NodeMetrics;
use axum::Router;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use futures::future::BoxFuture;
use hyper::server::conn::http1;
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use prometheus::{Registry, TextEncoder};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;

/// The liveness check. It fails if the service needs a restart.
pub const LIVE: &str = "/health/live";
/// The readiness check. It succeeds while the service can do its work.
pub const READY: &str = "/health/ready";
/// Metrics in the Prometheus text format.
pub const METRICS: &str = "/metrics";
/// All routes that this module serves.
pub const PUBLIC_ROUTES: [&str; 3] = [LIVE, READY, METRICS];

/// The maximum number of concurrent connections.
const CONNECTIONS: usize = 64;
/// The timeout for receiving the request headers.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const CONNECTION_LIFETIME_MAX: Duration = Duration::from_secs(300);
/// The delay after `accept` fails.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Returns `Ok` if the check passes, and the reason otherwise.
type HealthCheck = Arc<dyn Fn() -> Result<(), &'static str> + Send + Sync>;

/// A service's health checks and metrics.
#[derive(Clone, derive_more::Debug)]
#[debug("Health {{ .. }}")]
pub struct Health {
    live: HealthCheck,
    ready: HealthCheck,
    registry: Registry,
    token: MetricsToken,
    node_metrics: Option<NodeMetrics>,
}

impl Health {
    /// Creates the endpoints for a service that is always live, is ready while `ready` returns `Ok`, and has
    /// its metrics in `registry`.
    #[must_use]
    pub fn new(
        registry: Registry,
        ready: impl Fn() -> Result<(), &'static str> + Send + Sync + 'static,
    ) -> Self {
        Self {
            live: Arc::new(|| Ok(())),
            ready: Arc::new(ready),
            registry,
            token: MetricsToken::default(),
            node_metrics: None,
        }
    }

    /// Makes liveness depend on `live`.
    #[must_use]
    pub fn with_liveness(
        mut self,
        live: impl Fn() -> Result<(), &'static str> + Send + Sync + 'static,
    ) -> Self {
        self.live = Arc::new(live);
        self
    }

    #[must_use]
    pub fn with_metrics_token(self, token: MetricsToken) -> Self {
        Self { token, ..self }
    }

    /// Exports the metrics through `node_metrics`, if the service is part of a node. Its own page is then empty.
    #[must_use]
    pub fn with_node_metrics(self, node_metrics: Option<NodeMetrics>) -> Self {
        Self { node_metrics, ..self }
    }

    fn router(self) -> Router {
        let Self {
            live,
            ready,
            registry,
            token,
            ..
        } = self;
        Router::new()
            .route(LIVE, get(move || async move { check_response("live\n", live()) }))
            .route(
                READY,
                get(move || async move { check_response("ready\n", ready()) }),
            )
            .route(
                METRICS,
                get(move |headers: HeaderMap| scrape(registry, token, headers)),
            )
    }
}

fn check_response(ok_text: &'static str, result: Result<(), &'static str>) -> Response {
    match result {
        Ok(()) => (StatusCode::OK, ok_text).into_response(),
        Err(reason) => (StatusCode::SERVICE_UNAVAILABLE, format!("{reason}\n")).into_response(),
    }
}

async fn scrape(registry: Registry, token: MetricsToken, headers: HeaderMap) -> Response {
    if let Some(refusal) = token.refusal(&headers) {
        return refusal.map(axum::body::Body::from);
    }
    let (status, content_type, page) = metrics_page(registry).await;
    (status, [(header::CONTENT_TYPE, content_type)], page).into_response()
}

/// Returns the status, content type and body of a response to [`METRICS`]. The caller checks the token.
pub async fn metrics_page(registry: Registry) -> (StatusCode, &'static str, String) {
    // A collector may read thousands of rows, which must not delay other requests.
    let encode = move || TextEncoder::new().encode_to_string(&registry.gather());
    let error = match tokio::task::spawn_blocking(encode).await {
        Ok(Ok(page)) => return (StatusCode::OK, prometheus::TEXT_FORMAT, page),
        Ok(Err(error)) => error.to_string(),
        Err(error) => error.to_string(),
    };
    tracing::error!(%error, "cannot encode the metrics");
    let message = "cannot encode the metrics; see the service's log\n".to_owned();
    (StatusCode::INTERNAL_SERVER_ERROR, "text/plain", message)
}

/// Serves [`PUBLIC_ROUTES`] until `stop`.
pub fn serve(listener: Box<dyn Listener>, health: Health, stop: CancellationToken) -> BoxFuture<'static, ()> {
    Box::pin(accept_connections(listener, health, stop))
}

async fn accept_connections(mut listener: Box<dyn Listener>, mut health: Health, stop: CancellationToken) {
    let node_metrics = health.node_metrics.take();
    let _exported = node_metrics.map(|node| node.export(std::mem::take(&mut health.registry)));
    let router = health.router();
    let connections = Arc::new(Semaphore::new(CONNECTIONS));
    loop {
        let Ok(permit) = Arc::clone(&connections).acquire_owned().await else {
            return;
        };
        let accepted = tokio::select! {
            biased;
            () = stop.cancelled() => return,
            accepted = listener.accept() => accepted,
        };
        let stream = match accepted {
            Ok((stream, _)) => stream,
            Err(error) => {
                tracing::warn!(%error, "cannot accept a connection for health and metrics");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let service = TowerToHyperService::new(router.clone());
        let stop = stop.clone();
        tokio::spawn(async move {
            let connection = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_TIMEOUT)
                .serve_connection(TokioIo::new(stream), service);
            tokio::select! {
                biased;
                () = stop.cancelled() => {}
                // Errors and timeouts are left to the scraper to report.
                _ = tokio::time::timeout(CONNECTION_LIFETIME_MAX, connection) => {}
            }
            drop(permit);
        });
    }
}
