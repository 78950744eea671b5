//! The gateway's two listeners, S3 for clients and the admin API for operators, with their connections and
//! limits. [`crate::api`] handles the S3 requests, and [`StartAdmin`] supplies the handler of the others.

mod certificate;
mod connection;
mod connection_limits;
mod graceful_shutdown;
mod limits;
pub(crate) mod listener;

pub use graceful_shutdown::ShutdownTiming;

use crate::api::context::{Api, ApiContext, CurrentRootKeys, Readiness, S3Address, StoreSlot};
use crate::api::health::HealthWatch;
use crate::api::limits::{LISTING_MEMORY, RESPONSE_KEEP_ALIVE_INTERVAL};
use crate::api::metrics::ServerMetrics;
use crate::api::oidc::Issuers;
use crate::api::own_names::OwnNames;
use crate::api::s3::operations::WorkerHost;
use crate::api::s3::pipeline::{S3Api, operation_names};
use crate::api::select_slots::SelectSlots;
use crate::api::trace::Recorder;
use crate::config::{GatewayConfig, ListenerFiles};
use crate::oidc_files::OidcFiles;
use crate::workers::context::WorkerContext;
use crate::workers::reports::{self, Reports};
use crate::workers::{import, outbox};
use connection_limits::ConnectionLimits;
use futures::future::BoxFuture;
use graceful_shutdown::ShutdownSignals;
use listener::ListenerOptions;
use prometheus::Registry;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;
use ullage_gateway_core::cluster::local_fats::LocalFats;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::environment::{Clock, Randomness};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::memory::Budget;
use ullage_s3_protocol::{Endpoint, SigningKeys};
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::metrics_token::MetricsToken;
use ullage_transport::startup::Startup;
use ullage_transport::supervisor::Supervisor;

/// The settings of the listeners.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// The operator's settings. Only [`Self::new`] may read those that a field below is derived from.
    pub config: GatewayConfig,
    pub root: CurrentRootKeys,
    /// The cluster's secrets, for the keys of external backups. A standalone store has none.
    pub cas: Option<Arc<ClusterCas>>,
    /// How long access log records are buffered before they are written.
    pub access_log_interval: Duration,
    /// The CA certificates and the bearer token for private issuers.
    pub oidc_files: OidcFiles,
    /// For slow operations, the longest that a client waits for the response headers, and then for each
    /// further byte. This is [`RESPONSE_KEEP_ALIVE_INTERVAL`] except in tests.
    pub keepalive_interval: Duration,
    pub files: ListenerFiles,
    pub shutdown_timing: ShutdownTiming,
}

impl ServerSettings {
    /// Derives the listeners' settings from `config`, and reads the TLS and OpenID Connect files that it
    /// refers to.
    ///
    /// # Errors
    /// `Error::Config` with the name of a file that cannot be used.
    pub fn new(config: GatewayConfig, root: CurrentRootKeys) -> Result<Self, Error> {
        Ok(Self {
            files: config.listener_files()?,
            oidc_files: config.oidc_files()?,
            access_log_interval: Duration::from_secs(config.access_log_interval_s),
            keepalive_interval: RESPONSE_KEEP_ALIVE_INTERVAL,
            shutdown_timing: ShutdownTiming {
                delay: Duration::from_secs(config.shutdown_delay_s),
                grace: Duration::from_secs(config.shutdown_grace_s),
            },
            config,
            root,
            cas: None,
        })
    }
}

/// The two listening sockets, already bound.
#[derive(Debug)]
pub struct Listeners {
    pub s3: TcpListener,
    /// Serves the admin API, the console, health checks and metrics.
    pub admin: TcpListener,
}

/// Creates the API of the admin listener. It is in a crate that depends on this one, and is not optimised by `make build`.
pub type StartAdmin = fn(AdminParts, &Supervisor) -> Arc<dyn Api>;

/// What the admin listener's API needs of the gateway.
#[derive(Debug)]
pub struct AdminParts {
    pub shared: Arc<ApiContext>,
    pub s3: Arc<S3Api>,
    pub local_fats: Arc<dyn LocalFats>,
    pub registry: Registry,
    pub metrics_token: MetricsToken,
    pub metrics: Arc<ServerMetrics>,
}

/// The listeners' dependencies on the rest of the process.
#[derive(Debug)]
pub struct ServerParts {
    pub store: StoreSlot,
    pub metad: Arc<dyn MetadClient>,
    pub start_admin: StartAdmin,
    /// Access to the vendors' local FATs, where this process can query them.
    pub local_fats: Arc<dyn LocalFats>,
    /// The registry behind `/metrics`. The listeners register their own metrics in it.
    pub registry: Registry,
    /// Whether S3 is being served. Until then, requests get a 503.
    pub ready: Readiness,
    /// Explains an empty `store`.
    pub startup: Startup,
    /// Request signatures are checked against this clock's wall time.
    pub clock: Arc<dyn Clock>,
    /// Generates request IDs.
    pub random: Arc<dyn Randomness>,
}

/// Serves both listeners until `shutdown` is cancelled, and then shuts down as `settings.shutdown_timing`
/// specifies. The admin listener stays open until all S3 requests have finished.
///
/// # Errors
/// Fails if the metrics are already registered, or if a background task panics, which also starts the shutdown.
pub fn run(
    listeners: Listeners,
    settings: ServerSettings,
    parts: ServerParts,
    shutdown: CancellationToken,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        let bad_metrics = |error: prometheus::Error| Error::Config(error.to_string());
        let limits = ConnectionLimits::of_process();
        let metrics = Arc::new(
            ServerMetrics::new(
                &parts.registry,
                &[("s3", limits.s3), ("admin", limits.admin)],
                &operation_names(),
            )
            .map_err(bad_metrics)?,
        );
        let certificates: Vec<_> = [
            ("S3", &settings.files.s3_tls),
            ("admin", &settings.files.admin_tls),
        ]
        .into_iter()
        .filter_map(|(port, tls)| Some((port, tls.clone()?)))
        .collect();
        for (port, tls) in &certificates {
            certificate::register_expiry_metric(&parts.registry, port, tls).map_err(bad_metrics)?;
        }
        let (ready, signals) = (parts.ready.clone(), ShutdownSignals::default());
        // Background tasks. They are aborted, wherever they are, once the listeners have stopped.
        let background = Supervisor::default();
        let shared = Arc::new(ApiContext {
            s3: S3Address {
                scheme: if settings.files.s3_tls.is_some() {
                    "https"
                } else {
                    "http"
                },
                address: listeners.s3.local_addr().ok(),
            },
            cas: settings.cas.clone(),
            endpoint: Endpoint::new(&settings.config.domain),
            own_names: OwnNames::new(&settings.config, settings.files.s3_tls.clone()),
            websites: Endpoint::new(&settings.config.website_domain),
            reports: Arc::new(
                Reports::new(&parts.registry, settings.access_log_interval).map_err(bad_metrics)?,
            ),
            recorder: Arc::new(Recorder::new(
                settings.config.request_log.as_deref(),
                &parts.registry,
                &background,
            )?),
            config: settings.config.clone(),
            root: settings.root,
            signing_keys: SigningKeys::new(),
            issuers: Issuers::new(&settings.config.oidc_issuers, settings.oidc_files),
            keep_alive_interval: settings.keepalive_interval,
            listings: Budget::new(LISTING_MEMORY, "the gateway's listing memory is exhausted"),
            selects: SelectSlots::default(),
            store: parts.store,
            metad: parts.metad,
            ready: parts.ready,
            startup: parts.startup,
            health: HealthWatch::new(certificates.clone()),
            task_failure: OnceLock::new(),
            clock: parts.clock,
            random: parts.random,
        });
        let workers = Arc::new(WorkerContext {
            host: Box::new(WorkerHost::new(Arc::clone(&shared))),
            region: shared.config.region.clone(),
            clock: Arc::clone(&shared.clock),
            random: Arc::clone(&shared.random),
        });
        background.spawn(
            "replication and notifications",
            outbox::run_workers(&workers, &parts.registry).map_err(bad_metrics)?,
        );
        background.spawn("imports", import::run_workers(Arc::clone(&workers)));
        background.spawn("request traces", Arc::clone(&shared).relay_traces());
        background.spawn("health checks", Arc::clone(&shared).evaluate_on_request());
        background.spawn("alerts", Arc::clone(&shared).send_alerts());
        let requests_ended = CancellationToken::new();
        let reporting = background.sibling();
        reports::start_workers(
            workers,
            Arc::clone(&shared.reports),
            requests_ended.clone(),
            &reporting,
        );
        let s3 = Arc::new(S3Api::new(Arc::clone(&shared), Arc::clone(&metrics)));
        let admin = AdminParts {
            shared: Arc::clone(&shared),
            s3: Arc::clone(&s3),
            local_fats: parts.local_fats,
            registry: parts.registry,
            metrics_token: settings.files.metrics_token,
            metrics: Arc::clone(&metrics),
        };
        let admin = (parts.start_admin)(admin, &background);
        let connections = (metrics.s3_connections.clone(), metrics.admin_connections.clone());
        let options = ListenerOptions {
            tls: settings.files.s3_tls,
            domains: Arc::new(Endpoint::new(
                shared.config.domain.iter().chain(&shared.config.website_domain),
            )),
            proxies: Arc::new(settings.config.trusted_proxies),
            signals: signals.clone(),
            connections_max: limits.s3,
        };
        let admin_signals = ShutdownSignals {
            abort: signals.abort.clone(),
            ..ShutdownSignals::default()
        };
        let admin_options = ListenerOptions {
            tls: settings.files.admin_tls,
            domains: Arc::default(),
            proxies: Arc::clone(&options.proxies),
            signals: admin_signals.clone(),
            connections_max: limits.admin,
        };
        let serving = async {
            let s3 = async {
                listener::serve(listeners.s3, s3, connections.0, options).await;
                requests_ended.cancel();
                admin_signals.closing.cancel();
            };
            tokio::join!(
                s3,
                reporting.join(),
                listener::serve(listeners.admin, admin, connections.1, admin_options)
            );
        };
        let shutdown = shutdown.child_token();
        let supervising = async {
            let failure = tokio::select! {
                biased;
                failure = background.failed() => failure,
                failure = shared.store.failed() => failure,
            };
            shared.task_failure.get_or_init(|| failure);
            shutdown.cancel();
        };
        let side_tasks = async {
            let reloading = async {
                let mut reloads = Vec::new();
                for (port, tls) in &certificates {
                    reloads.push(certificate::reload_periodically(port, tls));
                }
                futures::future::join_all(reloads).await;
                std::future::pending::<()>().await;
            };
            tokio::join!(
                signals.run(settings.shutdown_timing, &ready, &shutdown),
                reloading,
                supervising
            );
        };
        tokio::select! {
            () = serving => {}
            () = side_tasks => {}
        }
        background.abort();
        background.join().await;
        shared.recorder.flush(shared.store()).await;
        let failure = shared.task_failure.get().cloned();
        failure.map_or(Ok(()), |failure| Err(Error::Task(failure)))
    })
}
