//! The gateway's two listeners, S3 for everybody's clients and the admin API for operators: connections and their limits.
//! What is asked on them is answered by [`crate::api`].

mod certificate;
mod connection;
mod ending;
mod limits;
pub(crate) mod listener;

pub use ending::Ending;

use crate::api::admin::{AdminApi, Console};
use crate::api::context::{ApiContext, CurrentRootKeys, Readiness, S3Address, StoreSlot};
use crate::api::limits::{LISTING_MEMORY, RESPONSE_KEEP_ALIVE_INTERVAL};
use crate::api::metrics::ServerMetrics;
use crate::api::oidc::Issuers;
use crate::api::s3::operations::WorkerHost;
use crate::api::s3::pipeline::{S3Api, operation_names};
use crate::api::select_slots::SelectSlots;
use crate::cluster::local_fats::LocalFats;
use crate::config::GatewayConfig;
use crate::environment::{Clock, Randomness};
use crate::error::Error;
use crate::memory::Budget;
use crate::oidc_files::OidcFiles;
use crate::workers::context::WorkerContext;
use crate::workers::outbox;
use crate::workers::reports::{self, Reports};
use ending::Steps;
use futures::future::BoxFuture;
use listener::Manner;
use prometheus::Registry;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use ullage_s3_protocol::{Endpoint, SigningKeys};
use ullage_transport::public_tls::PublicTls;

/// Settings of the listeners.
#[derive(Clone, Debug)]
pub struct ServerSettings {
    /// The operator's settings. Those from which a field below is derived are read only by [`Self::new`].
    pub config: GatewayConfig,
    /// The root keys.
    pub root: CurrentRootKeys,
    /// How long records of access logs are gathered before they are written.
    pub access_log_interval: Duration,
    /// The CA certificates and the bearer token for private issuers.
    pub oidc_files: OidcFiles,
    /// How long a client waits for the head of an answer that may take long, and for each byte behind it:
    /// [`RESPONSE_KEEP_ALIVE_INTERVAL`] but in tests.
    pub answer_patience: Duration,
    /// TLS of the S3 listener; plain HTTP without it.
    pub tls: Option<PublicTls>,
    /// How it ends.
    pub ending: Ending,
}

impl ServerSettings {
    /// Derives the listeners' settings from `config`, and reads the TLS and OpenID Connect files that it names.
    ///
    /// # Errors
    /// `Error::Config`, naming a file that cannot be used.
    pub fn new(config: GatewayConfig, root: CurrentRootKeys) -> Result<Self, Error> {
        Ok(Self {
            tls: config.tls()?,
            oidc_files: config.oidc_files()?,
            access_log_interval: Duration::from_secs(config.access_log_interval_s),
            answer_patience: RESPONSE_KEEP_ALIVE_INTERVAL,
            ending: Ending {
                delay: Duration::from_secs(config.shutdown_delay_s),
                grace: Duration::from_secs(config.shutdown_grace_s),
            },
            config,
            root,
        })
    }
}

/// The two sockets, bound already.
#[derive(Debug)]
pub struct Listeners {
    /// S3.
    pub s3: TcpListener,
    /// Admin API, console, health and metrics.
    pub admin: TcpListener,
}

/// What the listeners need of the rest of the process.
#[derive(Debug)]
pub struct ServerParts {
    /// The data path.
    pub store: StoreSlot,
    /// The vendors' own tables, where this process can ask for them.
    pub local_fats: Arc<dyn LocalFats>,
    /// What `/metrics` shows; the listeners' own figures are registered in it.
    pub registry: Registry,
    /// Whether S3 is served; until then it answers 503.
    pub ready: Readiness,
    /// Clock: signatures are judged by its wall time.
    pub clock: Arc<dyn Clock>,
    /// Randomness: ids of requests.
    pub random: Arc<dyn Randomness>,
}

/// Serves both listeners until `shutdown`, and after it as `settings.ending` says. The admin listener stays until S3's
/// requests have ended.
///
/// # Errors
/// When the figures are registered already.
pub fn run(
    listeners: Listeners,
    settings: ServerSettings,
    parts: ServerParts,
    shutdown: CancellationToken,
) -> BoxFuture<'static, prometheus::Result<()>> {
    Box::pin(async move {
        let metrics = Arc::new(ServerMetrics::new(
            &parts.registry,
            limits::CONNECTIONS_MAX,
            &operation_names(),
        )?);
        if let Some(tls) = &settings.tls {
            certificate::show(&parts.registry, tls)?;
        }
        let (ready, steps) = (parts.ready.clone(), Steps::default());
        let shared = Arc::new(ApiContext {
            s3: S3Address {
                scheme: if settings.tls.is_some() { "https" } else { "http" },
                address: listeners.s3.local_addr().ok(),
            },
            endpoint: Endpoint::new(&settings.config.domain),
            websites: Endpoint::new(&settings.config.website_domain),
            reports: Arc::new(Reports::new(&parts.registry, settings.access_log_interval)?),
            config: settings.config.clone(),
            root: settings.root,
            signing_keys: SigningKeys::new(),
            issuers: Issuers::new(&settings.config.oidc_issuers, settings.oidc_files),
            keep_alive_interval: settings.answer_patience,
            listings: Budget::new(LISTING_MEMORY, "memory for listings is used up"),
            selects: SelectSlots::default(),
            store: parts.store,
            ready: parts.ready,
            clock: parts.clock,
            random: parts.random,
        });
        let workers = Arc::new(WorkerContext {
            host: Box::new(WorkerHost::new(Arc::clone(&shared))),
            region: shared.config.region.clone(),
            clock: Arc::clone(&shared.clock),
            random: Arc::clone(&shared.random),
        });
        // Work beside requests. It is dropped, wherever it is, when the listeners have ended.
        let mut background = JoinSet::new();
        background.spawn(outbox::work(&workers, &parts.registry)?);
        let requests_ended = CancellationToken::new();
        let reporting = reports::work(workers, Arc::clone(&shared.reports), requests_ended.clone());
        let s3 = Arc::new(S3Api::new(Arc::clone(&shared), Arc::clone(&metrics)));
        let admin = AdminApi::new(shared, parts.local_fats, parts.registry, Arc::clone(&metrics));
        let admin = Arc::new(Console::new(admin, Arc::clone(&s3), Arc::clone(&metrics)));
        let connections = (metrics.s3_connections.clone(), metrics.admin_connections.clone());
        let manner = Manner {
            tls: settings.tls.clone(),
            proxies: Arc::new(settings.config.trusted_proxies),
            steps: steps.clone(),
        };
        let last = Steps {
            cut: steps.cut.clone(),
            ..Steps::default()
        };
        let admin_manner = Manner {
            tls: None,
            proxies: Arc::clone(&manner.proxies),
            steps: last.clone(),
        };
        let serving = async {
            let s3 = async {
                listener::serve(listeners.s3, s3, connections.0, manner).await;
                requests_ended.cancel();
                last.closing.cancel();
            };
            tokio::join!(
                s3,
                reporting,
                listener::serve(listeners.admin, admin, connections.1, admin_manner)
            );
        };
        let beside = async {
            let following = async {
                match &settings.tls {
                    Some(tls) => certificate::follow(tls).await,
                    None => std::future::pending().await,
                }
            };
            tokio::join!(steps.take(settings.ending, &ready, &shutdown), following);
        };
        tokio::select! {
            () = serving => {}
            () = beside => {}
        }
        background.shutdown().await;
        Ok(())
    })
}
