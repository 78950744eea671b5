//! Runs the gateway as a process. Its secrets, certificate, connections, session and listeners are started in
//! dependency order, and stopped in reverse.

use crate::api::context::{CurrentRootKeys, Readiness, RootKeys, StoreSlot};
use crate::config::{GatewayConfig, Secret};
use crate::http::{Listeners, ServerParts, ServerSettings, StartAdmin};
use futures::FutureExt as _;
use futures::future::{BoxFuture, OptionFuture};
use parking_lot::Mutex;
use prometheus::Registry;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_gateway_core::cluster::agent_client::AgentClient;
use ullage_gateway_core::cluster::instance::Instance;
use ullage_gateway_core::cluster::local_fats::LocalFats;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::cluster::network::{NetworkAgents, NetworkMetad, VendorPort};
use ullage_gateway_core::data::store::{Store, StoreParts};
use ullage_gateway_core::environment::{Clock, Randomness, SystemClock, SystemRandomness};
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::READ_MEMORY;
use ullage_gateway_core::limits::{
    CONNECT_TIMEOUT, END_SESSION_TIMEOUT, STARTUP_LOG_INTERVAL, STARTUP_RETRY_DELAY,
};
use ullage_gateway_core::metrics::Metrics;
use ullage_model::rejection::Rejection;
use ullage_protocol::calls;
use ullage_protocol::machine::MachineReport;
use ullage_transport::ca_probe::{CaProbe, PROBE_INTERVAL};
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::cluster_cas::{ClusterCas, WrongSecret};
use ullage_transport::credentials::{Credentials, WallClock, keep_issued};
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::expiry;
use ullage_transport::identity::Identity;
use ullage_transport::network::{Network, TokioNetwork, bind};
use ullage_transport::startup::Startup;
use ullage_transport::ticks;

/// Short enough that a new leader has the report before the end of its warm-up.
const MACHINE_REPORT_INTERVAL: Duration = Duration::from_secs(1);
/// Leaves space for the rest of a gateway's name within `NAME_BYTES_MAX`.
const MACHINE_NAME_BYTES_MAX: usize = 200;

/// A vendor port without which the gateway starts if it cannot be opened.
#[derive(Clone, Debug)]
pub struct OptionalVendorPort {
    pub listen: String,
    pub advertise: String,
}

/// How a gateway reaches its clients and the other services.
#[derive(derive_more::Debug)]
#[debug("Links({name})")]
pub struct Links {
    /// The name under which operators see the gateway.
    pub name: String,
    pub listeners: Listeners,
    pub metad: Arc<dyn MetadClient>,
    pub agents: Arc<dyn AgentClient>,
    pub local_fats: Arc<dyn LocalFats>,
    /// The gateway cancels this once it is ready, and accepts no connection before that. If it is cancelled already, requests get 503
    /// until the gateway is ready.
    pub is_open: CancellationToken,
}

/// The gateway's external dependencies, which a simulator can replace.
#[derive(Debug)]
pub struct Environment {
    /// The network to the other services. The client listeners always use real sockets.
    pub network: Arc<dyn Network>,
    /// How many connections each channel may open to one service.
    pub connections_per_target: usize,
    pub clock: Arc<dyn Clock>,
    pub random: Arc<dyn Randomness>,
    pub registry: Registry,
    /// Root keys that the process may replace while the gateway runs. `None` uses those of the settings.
    pub root_keys: Option<CurrentRootKeys>,
    /// The vendor agents in this process, if there are any.
    pub local_agents: Option<Arc<dyn AgentClient>>,
    /// The state of the `--disk` paths, if this process is a node that has any.
    pub machine: Option<watch::Receiver<MachineReport>>,
    /// Names the metadata replica in this process, if there is one.
    pub local_replica: Option<watch::Receiver<Option<http::HeaderValue>>>,
    /// Calls that replica without the network.
    pub direct_metad: DirectMetad,
    /// What that replica does until it responds.
    pub startup: Startup,
    /// Set once the metadata service has accepted the gateway's keys.
    pub ready: Readiness,
    /// The node's name or the host name, after which the gateway is named.
    pub machine_name: Option<String>,
    /// Used if `vendor_listen` is not set.
    pub default_vendor_port: Option<OptionalVendorPort>,
    /// Set in a standalone store, whose gateway has no cluster to connect to.
    pub links: Option<Links>,
}

impl Environment {
    /// Returns the real environment. Must be called within a tokio runtime.
    #[must_use]
    pub fn real() -> Self {
        Self {
            network: Arc::new(TokioNetwork),
            clock: Arc::new(SystemClock::default()),
            random: Arc::new(SystemRandomness),
            registry: Registry::new(),
            root_keys: None,
            connections_per_target: ullage_transport::resources::connections_per_target(),
            local_agents: None,
            machine: None,
            local_replica: None,
            direct_metad: DirectMetad::default(),
            startup: Startup::default(),
            ready: Readiness::default(),
            machine_name: None,
            default_vendor_port: None,
            links: None,
        }
    }
}

/// Runs a gateway until `stop` is cancelled, and then shuts down gracefully: requests in progress finish, and
/// the session releases its leased space. The gateway listens immediately, but S3 returns 503 until the
/// metadata service has responded.
///
/// # Errors
/// Fails if a setting, file or address cannot be used, if the cluster secret is wrong, if the cluster's
/// data was sealed under another KEK, or if a background task panics.
pub fn run(
    config: GatewayConfig,
    mut environment: Environment,
    start_admin: StartAdmin,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(async move {
        config.check()?;
        let root = match &environment.root_keys {
            Some(keys) => keys.clone(),
            None => root_keys(&config)?,
        };
        let kek = Kek::read(required("kek_file", config.kek_file.as_deref())?)?;
        let mut settings = ServerSettings::new(config.clone(), root)?;
        settings.config.machine_name.clone_from(&environment.machine_name);
        let (links, cluster) = match environment.links.take() {
            Some(links) => (links, None),
            None => {
                let (links, connections, instance) = join_cluster(&config, &environment).await?;
                (links, Some((connections, instance)))
            }
        };
        let connections = cluster.as_ref().map(|(connections, _instance)| connections);
        settings.cas = connections.map(|connections| Arc::clone(&connections.cas));
        let (slot, ready) = (StoreSlot::default(), environment.ready.clone());
        let parts = ServerParts {
            store: slot.clone(),
            metad: Arc::clone(&links.metad),
            start_admin,
            local_fats: links.local_fats,
            registry: environment.registry.clone(),
            ready: ready.clone(),
            startup: environment.startup.clone(),
            clock: Arc::clone(&environment.clock),
            random: Arc::clone(&environment.random),
        };
        let metrics =
            Metrics::register(&environment.registry).map_err(|error| Error::Config(error.to_string()))?;
        let store = StoreParts {
            name: links.name,
            metad: Arc::clone(&links.metad),
            agents: links.agents,
            clock: Arc::clone(&environment.clock),
            random: Arc::clone(&environment.random),
            kek,
            metrics,
            upload_memory: config.upload_memory,
            read_memory: ullage_transport::resources::buffer_bytes(READ_MEMORY),
            inline_bytes: config.inline_bytes,
        };
        tracing::info!(name = store.name, s3 = %config.listen, admin = %config.admin_listen, "the gateway is listening");
        let stop_serving = CancellationToken::new();
        let served = CancellationToken::new();
        // The listeners also stop without a signal, when a background task panics.
        let stop = stop.child_token();
        let serving = async {
            let _stopped = stop.clone().drop_guard();
            let _ended = served.clone().drop_guard();
            stop_serving.run_until_cancelled(links.is_open.cancelled()).await;
            crate::http::run(links.listeners, settings, parts, stop_serving.clone()).await
        };
        let secret_check = match connections {
            Some(connections) => connections.check_secret(&config.metad, &environment),
            None => Box::pin(std::future::pending()),
        };
        let opening = Box::pin(open_store(store, &environment.startup));
        let store_task = run_store(
            opening,
            secret_check,
            &slot,
            &ready,
            &links.is_open,
            &stop,
            &stop_serving,
        );
        // Keep the connections to the other services alive until all requests have finished.
        let background = OptionFuture::from(connections.map(|it| it.run_background(served.clone())));
        let reporting = OptionFuture::from(
            environment
                .machine
                .clone()
                .map(|reports| served.run_until_cancelled(report_machine(&*links.metad, reports))),
        );
        let (served, store_result, _, _) = tokio::join!(serving, store_task, background, reporting);
        // All requests have finished, so the session can be closed.
        if let Some(store) = slot.get() {
            close_session(store).await;
        }
        served.and(store_result)
    })
}

/// Issues the gateway's certificate, creates its clients and binds its ports. The caller keeps the instance while the gateway runs.
async fn join_cluster(
    config: &GatewayConfig,
    environment: &Environment,
) -> Result<(Links, ClusterConnections, Instance), Error> {
    let secret = required("cluster_secret_file", config.cluster_secret_file.as_deref())?;
    let cas =
        ClusterCas::read(secret).map_err(|error| Error::Config(format!("cluster_secret_file: {error}")))?;
    let instance = match &config.data {
        Some(data) => Instance::persistent(data, &*environment.random)?,
        None => Instance::ephemeral(&*environment.random),
    };
    let mut connections = connect(cas, &config.metad, instance.number(), environment)?;
    if let Some(claim) = environment.local_replica.clone() {
        connections.metad.claim_local_replica(claim);
    } else if let Some(data) = &config.data {
        connections.metad.load_history(data);
    }
    expiry::register_credentials_expiry(&environment.registry, "gateway", &connections.credentials)
        .map_err(|error| Error::Config(error.to_string()))?;
    let links = Links {
        name: name(
            environment.machine_name.as_deref(),
            config.listen,
            instance.number(),
        ),
        listeners: Listeners {
            s3: listen("listen", config.listen)?,
            admin: listen("admin_listen", config.admin_listen)?,
        },
        metad: Arc::<NetworkMetad>::clone(&connections.metad),
        agents: Arc::new(connections.agents.clone()),
        local_fats: Arc::new(connections.agents.clone()),
        is_open: CancellationToken::new(),
    };
    // A cluster may be unavailable for long, and its health checks must show that.
    links.is_open.cancel();
    // After the other listeners, which may be configured to use the default vendor port.
    listen_for_vendors(&mut connections, config, environment).await?;
    Ok((links, connections, instance))
}

/// Returns the leased space of a gateway whose requests have all finished.
async fn close_session(store: &Store) {
    match tokio::time::timeout(END_SESSION_TIMEOUT, store.shutdown()).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => {
            tracing::warn!(%error, "cannot close the gateway's session; it will expire automatically")
        }
        Err(_) => {
            tracing::warn!(
                "timed out closing the gateway's session with the metadata service; it will expire automatically"
            )
        }
    }
}

/// Returns the name under which operators see this gateway. The port and the ID distinguish the gateways of one machine. Sessions
/// and certificates depend only on `instance`, so the name may change.
fn name(machine: Option<&str>, listen: SocketAddr, instance: u64) -> String {
    let id = instance >> 32;
    let Some(machine) = machine else {
        return format!("{listen} {id:08x}");
    };
    let mut machine = machine.replace(char::is_control, "");
    machine.truncate(machine.floor_char_boundary(MACHINE_NAME_BYTES_MAX));
    format!("{machine}:{} {id:08x}", listen.port())
}

async fn listen_for_vendors(
    connections: &mut ClusterConnections,
    config: &GatewayConfig,
    environment: &Environment,
) -> Result<(), Error> {
    if let Some(listen) = config.vendor_listen {
        connections
            .open_vendor_port(&listen.to_string(), &config.vendor_advertise, environment)
            .await?;
    } else if let Some(port) = &environment.default_vendor_port
        && let Err(error) = connections
            .open_vendor_port(&port.listen, &port.advertise, environment)
            .await
    {
        tracing::warn!(%error, "continuing without a vendor port; to use vendors behind NAT, set vendor_listen to a free port");
    }
    Ok(())
}

/// Sends the node's report to the leader after each change, and periodically. Never returns.
async fn report_machine(metad: &(dyn MetadClient + 'static), mut reports: watch::Receiver<MachineReport>) {
    loop {
        let report = reports.borrow_and_update().clone();
        if let Err(error) = metad.call(calls::MACHINE_REPORT, report).await {
            tracing::debug!(%error, "cannot report this node's disks to the metadata service; retrying");
        }
        tokio::select! {
            biased;
            Ok(()) = reports.changed() => {}
            () = ticks::pause(MACHINE_REPORT_INTERVAL) => {}
        }
    }
}

/// Opens the store, marks the gateway as ready and waits for `stop`. Then signals the listeners to shut down.
async fn run_store(
    opening: BoxFuture<'_, Result<Arc<Store>, Error>>,
    secret_check: BoxFuture<'_, Result<(), WrongSecret>>,
    slot: &StoreSlot,
    ready: &Readiness,
    is_open: &CancellationToken,
    stop: &CancellationToken,
    stop_serving: &CancellationToken,
) -> Result<(), Error> {
    let opened = tokio::select! {
        biased;
        () = stop.cancelled() => Ok(None),
        opened = opening => opened.map(Some),
        Err(wrong) = secret_check => Err(Error::Config(format!("cluster_secret_file: {wrong}"))),
    };
    let result = match opened {
        Ok(None) => Ok(()),
        Ok(Some(store)) => {
            slot.fill(store);
            ready.set(true);
            is_open.cancel();
            tracing::info!("the gateway is ready");
            stop.cancelled().await;
            Ok(())
        }
        Err(error) => Err(error),
    };
    stop_serving.cancel();
    result
}

/// Opens the session, retrying for as long as the metadata service is unavailable.
async fn open_store(parts: StoreParts, startup: &Startup) -> Result<Arc<Store>, Error> {
    let mut last_logged: Option<Instant> = None;
    loop {
        let error = match Store::start(parts.clone()).await {
            Ok(store) => return Ok(Arc::new(store)),
            Err(error) => error,
        };
        let is_transient = matches!(
            error,
            Error::Unavailable(_)
                | Error::SlowDown(_)
                | Error::OutcomeUnknown(_)
                | Error::SessionLost
                | Error::Rejected(Rejection::Cluster(_))
        );
        if !is_transient {
            return Err(error);
        }
        let is_log_due = last_logged.is_none_or(|at| at.elapsed() >= STARTUP_LOG_INTERVAL);
        if is_log_due && startup.step().is_none() {
            tracing::warn!(%error, "waiting for the metadata service; S3 requests return 503 until it responds");
            last_logged = Some(Instant::now());
        }
        tokio::time::sleep(STARTUP_RETRY_DELAY).await;
    }
}

/// A gateway's connections to the other services.
#[derive(Debug)]
pub struct ClusterConnections {
    pub metad: Arc<NetworkMetad>,
    pub agents: NetworkAgents,
    vendor_port: Mutex<Option<VendorPort>>,
    credentials: Credentials,
    cas: Arc<ClusterCas>,
    clock: Arc<dyn Clock>,
}

/// Issues this process a certificate for `instance`, and creates the clients. No connection is opened yet.
///
/// # Errors
/// Fails if the certificate cannot be issued, or if `metad` is empty.
pub fn connect(
    cas: ClusterCas,
    metad: &[String],
    instance: u64,
    environment: &Environment,
) -> Result<ClusterConnections, Error> {
    if metad.is_empty() {
        return Err(Error::Config(
            "the metad setting is empty: specify the address of at least one metadata node".to_owned(),
        ));
    }
    let untrusted =
        |error: ullage_transport::certificate_authority::TrustError| Error::Config(error.to_string());
    let now = wall(&*environment.clock);
    let credentials = cas
        .credentials(Identity::Gateway(instance), now)
        .map_err(untrusted)?;
    let validity_clock = Arc::clone(&environment.clock);
    let credentials = credentials.with_wall_clock(Arc::new(move || wall(&*validity_clock)));
    let limits = ClientLimits {
        connect: CONNECT_TIMEOUT,
        connections_per_target: environment.connections_per_target,
        ..ClientLimits::default()
    };
    let client = Client::new(Arc::clone(&environment.network), credentials.clone(), limits);
    Ok(ClusterConnections {
        metad: Arc::new(
            NetworkMetad::new(client.clone(), metad.to_vec(), Arc::clone(&environment.random))
                .prefer_direct(environment.direct_metad.clone()),
        ),
        agents: NetworkAgents::new(
            client.for_slow_links(),
            Arc::clone(&environment.network),
            Arc::clone(&environment.clock),
            Arc::clone(&environment.random),
        )
        .with_local(environment.local_agents.clone()),
        vendor_port: Mutex::default(),
        credentials,
        cas: Arc::new(cas),
        clock: Arc::clone(&environment.clock),
    })
}

impl ClusterConnections {
    /// Listens for vendors at `listen`, and announces `advertise`, or the bound address if that is empty.
    /// [`ClusterConnections::run_background`] serves the port.
    ///
    /// # Errors
    /// Fails if the address cannot be bound.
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

    /// Compares the cluster secret with that of the metadata nodes. It starts late, because a gateway with the right secret has
    /// usually opened its session by then.
    fn check_secret<'a>(
        &self,
        metad: &'a [String],
        environment: &Environment,
    ) -> BoxFuture<'a, Result<(), WrongSecret>> {
        let probe = CaProbe {
            network: Arc::clone(&environment.network),
            wall: self.wall_clock(),
            cas: Arc::clone(&self.cas),
        };
        Box::pin(async move {
            tokio::time::sleep(PROBE_INTERVAL).await;
            probe.check_metad(metad, metad.len()).await
        })
    }

    fn wall_clock(&self) -> WallClock {
        let clock = Arc::clone(&self.clock);
        Arc::new(move || wall(&*clock))
    }

    /// Renews the certificate, follows rotations of the cluster secret, refreshes the addresses of the metadata nodes and
    /// serves the vendor port, until `stop` is cancelled.
    pub fn run_background(&self, stop: CancellationToken) -> BoxFuture<'static, ()> {
        let (credentials, cas, wall) = (self.credentials.clone(), Arc::clone(&self.cas), self.wall_clock());
        let renewing = keep_issued(
            credentials.clone(),
            Arc::clone(&cas),
            Arc::clone(&wall),
            stop.clone(),
        );
        let metad = Arc::clone(&self.metad);
        let port = self.vendor_port.lock().take();
        let serving = OptionFuture::from(port.map(|port| port.serve(self.credentials.clone(), stop.clone())));
        async move {
            let following = async {
                tokio::select! {
                    biased;
                    () = stop.cancelled() => {}
                    () = metad.refresh_members() => {}
                    () = metad.store_history() => {}
                    () = metad.follow_cas(&cas, &credentials, &wall) => {}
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
    file.ok_or_else(|| Error::Config(format!("the required setting {key} is missing")))
}

/// Returns the root keys of `config`. All gateways of a cluster must have the same root keys, so a gateway
/// never generates its own.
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
            "root_access_key and root_secret_key are required, and must be the same on all gateways of a cluster"
                .to_owned(),
        )),
    }
}

fn listen(key: &'static str, address: SocketAddr) -> Result<TcpListener, Error> {
    bind::tcp(address).map_err(|error| {
        Error::Config(format!(
            "{key} = {address}: cannot listen on this address: {error}"
        ))
    })
}
