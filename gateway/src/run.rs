//! The gateway as a process: its secrets, its certificate, its connections, its session, its listeners; started in
//! the order in which they need each other, stopped in the other.

use crate::api::context::{CurrentRootKeys, Readiness, RootKeys, StoreSlot};
use crate::cluster::instance::Instance;
use crate::cluster::network::{NetworkAgents, NetworkMetad, VendorPort};
use crate::config::{GatewayConfig, Secret};
use crate::data::store::{Store, StoreParts};
use crate::environment::{Clock, Randomness, SystemClock, SystemRandomness};
use crate::error::Error;
use crate::http::{Listeners, ServerParts, ServerSettings};
use crate::kek::Kek;
use crate::limits::{CONNECT_WAIT, END_SESSION_WAIT, START_PAUSE, START_SAID_EVERY};
use crate::metrics::Metrics;
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use prometheus::Registry;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_model::rejection::Rejection;
use ullage_transport::certificate_authority::{CertificateAuthority, ClusterSecret};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{Credentials, keep_issued};
use ullage_transport::expiry;
use ullage_transport::identity::Identity;
use ullage_transport::network::{Network, TokioNetwork, bind};

/// What a process gives its gateway, so that a simulator can give something else.
#[derive(Clone, Debug)]
pub struct Environment {
    /// Towards the other services. The listeners for clients are the machine's own.
    pub network: Arc<dyn Network>,
    /// Clocks.
    pub clock: Arc<dyn Clock>,
    /// Randomness.
    pub random: Arc<dyn Randomness>,
    /// Where metrics are registered.
    pub registry: Registry,
    /// Root keys that the process may replace while the gateway runs. `None` uses those of the settings.
    pub root_keys: Option<CurrentRootKeys>,
}

impl Environment {
    /// The machine's. To be called within a tokio runtime.
    #[must_use]
    pub fn real() -> Self {
        Self {
            network: Arc::new(TokioNetwork),
            clock: Arc::new(SystemClock::default()),
            random: Arc::new(SystemRandomness),
            registry: Registry::new(),
            root_keys: None,
        }
    }
}

/// Runs a gateway until `stop`, then ends it in good order: requests in progress end, the session gives its room
/// back. Listens at once; S3 answers 503 until the metadata service has answered.
///
/// # Errors
/// When settings, files or addresses cannot be used; or when the cluster's data was sealed under another key.
pub fn run(
    config: GatewayConfig,
    environment: Environment,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        config.check()?;
        let root = match &environment.root_keys {
            Some(keys) => keys.clone(),
            None => root_keys(&config)?,
        };
        let kek = Kek::read(required("kek_file", config.kek_file.as_deref())?)?;
        let secret = required("cluster_secret_file", config.cluster_secret_file.as_deref())?;
        let secret = ClusterSecret::read(secret)
            .map_err(|error| Error::Config(format!("cluster_secret_file: {error}")))?;
        let instance = match &config.data {
            Some(data) => Instance::persistent(data, &*environment.random)?,
            None => Instance::ephemeral(&*environment.random),
        };
        let mut connected = connect(&secret, &config.metad, instance.number(), &environment)?;
        if let Some(listen) = config.vendor_listen {
            let (listen, advertise) = (listen.to_string(), &config.vendor_advertise);
            connected
                .open_vendor_port(&listen, advertise, &environment)
                .await?;
        }
        let settings = ServerSettings::new(config.clone(), root)?;
        let listeners = Listeners {
            s3: listen("listen", config.listen)?,
            admin: listen("admin_listen", config.admin_listen)?,
        };
        let (slot, ready) = (StoreSlot::default(), Readiness::default());
        let parts = ServerParts {
            store: slot.clone(),
            local_fats: Arc::new(connected.agents.clone()),
            registry: environment.registry.clone(),
            ready: ready.clone(),
            clock: Arc::clone(&environment.clock),
            random: Arc::clone(&environment.random),
        };
        let metrics = Metrics::register(&environment.registry).and_then(|metrics| {
            expiry::register_credentials_expiry(&environment.registry, "gateway", &connected.credentials)?;
            Ok(metrics)
        });
        let metrics = metrics.map_err(|error| Error::Config(error.to_string()))?;
        let store = StoreParts {
            name: format!("{} {:08x}", config.listen, instance.number() >> 32),
            metad: Arc::<NetworkMetad>::clone(&connected.metad) as _,
            agents: Arc::new(connected.agents.clone()),
            clock: Arc::clone(&environment.clock),
            random: Arc::clone(&environment.random),
            kek,
            metrics,
            config: config.clone(),
        };
        tracing::info!(s3 = %config.listen, admin = %config.admin_listen, "the gateway listens");
        let stop_serving = CancellationToken::new();
        let served = CancellationToken::new();
        let serving = async {
            let _ended = served.clone().drop_guard();
            crate::http::run(listeners, settings, parts, stop_serving.clone()).await
        };
        let life = live(store, &slot, &ready, &stop, &stop_serving);
        // Requests need the other services until they have ended.
        let upkeep = connected.upkeep(served.clone());
        let (served, lived, ()) = tokio::join!(serving, life, upkeep);
        served.map_err(|error| Error::Config(error.to_string()))?;
        // Requests have ended: now the session may.
        if let Some(store) = slot.get() {
            match tokio::time::timeout(END_SESSION_WAIT, store.shutdown()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => tracing::warn!(%error, "the session was not ended; it ends by itself"),
                Err(_) => {
                    tracing::warn!("the metadata service did not answer in time; the session ends by itself")
                }
            }
        }
        lived
    })
}

/// Opens the store, says that the gateway is ready, and waits for the end; then the listeners are to end.
async fn live(
    parts: StoreParts,
    slot: &StoreSlot,
    ready: &Readiness,
    stop: &CancellationToken,
    stop_serving: &CancellationToken,
) -> Result<(), Error> {
    let opened = tokio::select! {
        biased;
        () = stop.cancelled() => Ok(None),
        opened = open_store(parts) => opened.map(Some),
    };
    let lived = match opened {
        Ok(None) => Ok(()),
        Ok(Some(store)) => {
            slot.fill(store);
            ready.set(true);
            tracing::info!("the gateway is ready");
            stop.cancelled().await;
            Ok(())
        }
        Err(error) => Err(error),
    };
    stop_serving.cancel();
    lived
}

/// Opens the session, however long the metadata service takes to answer.
async fn open_store(parts: StoreParts) -> Result<Arc<Store>, Error> {
    let mut said: Option<Instant> = None;
    loop {
        let error = match Store::start(parts.clone()).await {
            Ok(store) => return Ok(Arc::new(store)),
            Err(error) => error,
        };
        let may_pass = matches!(
            error,
            Error::Unavailable(_)
                | Error::SlowDown(_)
                | Error::OutcomeUnknown(_)
                | Error::SessionLost
                | Error::Rejected(Rejection::Cluster(_))
        );
        if !may_pass {
            return Err(error);
        }
        if said.is_none_or(|said| said.elapsed() >= START_SAID_EVERY) {
            tracing::warn!(%error, "the metadata service does not answer yet; S3 answers 503 until it does");
            said = Some(Instant::now());
        }
        tokio::time::sleep(START_PAUSE).await;
    }
}

/// A gateway's connections to the other services.
#[derive(Debug)]
pub struct Connected {
    /// To the metadata service.
    pub metad: Arc<NetworkMetad>,
    /// To vendor agents.
    pub agents: NetworkAgents,
    vendor_port: Mutex<Option<VendorPort>>,
    credentials: Credentials,
    authority: Arc<CertificateAuthority>,
    clock: Arc<dyn Clock>,
}

/// Issues this process a certificate that names `instance`. Nothing is called yet.
///
/// # Errors
/// When the certificate cannot be made, or no address is given.
pub fn connect(
    secret: &ClusterSecret,
    metad: &[String],
    instance: u64,
    environment: &Environment,
) -> Result<Connected, Error> {
    if metad.is_empty() {
        return Err(Error::Config("metad names no address".to_owned()));
    }
    let untrusted =
        |error: ullage_transport::certificate_authority::TrustError| Error::Config(error.to_string());
    let authority = Arc::new(CertificateAuthority::derive(secret).map_err(untrusted)?);
    let now = wall(&*environment.clock);
    let credentials =
        Credentials::issued_by(&authority, Identity::Gateway(instance), now).map_err(untrusted)?;
    let judging = Arc::clone(&environment.clock);
    let credentials = credentials.with_wall_clock(Arc::new(move || wall(&*judging)));
    let limits = ClientLimits {
        connect: CONNECT_WAIT,
        ..ClientLimits::default()
    };
    let client = Client::new(Arc::clone(&environment.network), credentials.clone(), limits);
    Ok(Connected {
        metad: Arc::new(NetworkMetad::new(
            client.clone(),
            metad.to_vec(),
            Arc::clone(&environment.random),
        )),
        agents: NetworkAgents::new(
            client.for_slow_links(),
            Arc::clone(&environment.network),
            Arc::clone(&environment.clock),
            Arc::clone(&environment.random),
        ),
        vendor_port: Mutex::default(),
        credentials,
        authority,
        clock: Arc::clone(&environment.clock),
    })
}

impl Connected {
    /// Listens for vendors at `listen`, and announces `advertise`, or the bound address if that is empty.
    /// [`Connected::upkeep`] serves the port.
    ///
    /// # Errors
    /// When the address cannot be bound.
    pub async fn open_vendor_port(
        &mut self,
        listen: &str,
        advertise: &str,
        environment: &Environment,
    ) -> Result<(), Error> {
        let port = VendorPort::open(
            self.agents.clone(),
            &*environment.network,
            listen,
            advertise,
            &environment.registry,
        )
        .await?;
        self.vendor_port = Some(port).into();
        Ok(())
    }

    /// Keeps the certificate and the addresses of the metadata nodes fresh, and serves the vendor port, until `stop`.
    pub fn upkeep(&self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let clock = Arc::clone(&self.clock);
        let renewing = keep_issued(
            self.credentials.clone(),
            Arc::clone(&self.authority),
            Arc::new(move || wall(&*clock)),
            stop.clone(),
        );
        let metad = Arc::clone(&self.metad);
        let port = self
            .vendor_port
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        let serving = OptionFuture::from(port.map(|port| port.serve(self.credentials.clone(), stop.clone())));
        async move {
            let following = async {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = metad.refresh_members() => {}
                }
            };
            tokio::join!(renewing, following, serving);
        }
        .boxed()
    }
}

fn wall(clock: &dyn Clock) -> std::time::SystemTime {
    UNIX_EPOCH + Duration::from_millis(clock.wall().0)
}

fn required<'a>(key: &'static str, file: Option<&'a Path>) -> Result<&'a Path, Error> {
    file.ok_or_else(|| Error::Config(format!("{key} is missing")))
}

/// Returns the root keys of `config`. All gateways of a cluster have the same root keys, so none makes its own.
///
/// # Errors
/// `Error::Config` if either key is missing.
pub fn root_keys(config: &GatewayConfig) -> Result<CurrentRootKeys, Error> {
    match (&config.root_access_key, &config.root_secret_key) {
        (Some(access_key), Some(secret_key)) => Ok(RootKeys {
            access_key: access_key.clone(),
            secret_key: Secret::expose(secret_key).to_owned().into(),
        }
        .into()),
        _ => Err(Error::Config(
            "root_access_key and root_secret_key are missing: they are the same at all gateways of a cluster"
                .to_owned(),
        )),
    }
}

fn listen(key: &'static str, address: SocketAddr) -> Result<TcpListener, Error> {
    bind::tcp(address)
        .map_err(|error| Error::Config(format!("{key} = {address}: cannot listen there: {error}")))
}
