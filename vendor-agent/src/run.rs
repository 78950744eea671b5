//! Runs the agent as a network service, with its listeners, credentials and background tasks. The file covers
//! startup, normal operation and shutdown, in that order.

use crate::agent::Agent;
use crate::config::{Config, DeviceConfig};
use crate::data_path::traffic::{Meter, record_usage};
use crate::environment::{AgentEnvironment, MonotonicClock, RunEnvironment, random_u64};
use crate::error::AgentError;
use crate::http;
use crate::membership::ca_rotation::CaFollower;
use crate::membership::enrol::{Enroller, EnrolmentResult, EnrolmentState};
use crate::membership::readmission::rejoin_when_unknown;
use crate::membership::renewal::{persist_metad_addresses, renew_certificate_forever};
use crate::network::probe::{Cookies, respond_forever};
use crate::network::{NetworkMetad, NetworkPeers};
use crate::show::serve_listing_socket;
use crate::storage::device::clone_marker;
use crate::storage::device::data_dir::DataDir;
use crate::storage::opening;
use crate::workers::Workers;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use prometheus::{IntGauge, Registry};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio_util::sync::CancellationToken;
use ullage_protocol::registration::AgentInstance;
use ullage_transport::client::{Client, ClientLimits};
use ullage_transport::credentials::{Credentials, WallClock};
use ullage_transport::expiry;
use ullage_transport::health;
use ullage_transport::network::{Datagrams, Listener, Network};
use ullage_transport::reverse::{Dialer, DialerParts};
use ullage_transport::server::{ServerLimits, serve};
use ullage_transport::supervisor::Supervisor;

/// How long in-flight chunks may take to finish during shutdown.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs the agent until `stop` is cancelled. The agent then keeps serving while it waits for the leader to
/// approve the shutdown. After that it rejects new chunks, finishes those in flight and flushes everything to
/// disk.
///
/// # Errors
/// Fails if the configuration is invalid, an address or the data directory cannot be used, or the cluster
/// rejects this vendor.
pub fn run(
    config: Config,
    environment: RunEnvironment,
    stop: CancellationToken,
) -> BoxFuture<'static, Result<(), AgentError>> {
    Box::pin(async move {
        match Service::start(config, environment, stop).await {
            Ok(service) => service.wait().await,
            Err(AgentError::Stopped) => Ok(()),
            Err(error) => Err(error),
        }
    })
}

/// A running agent with its listeners.
pub struct Service {
    agent: Arc<Agent>,
    address: SocketAddr,
    admin_address: SocketAddr,
    serving: Supervisor,
    running: Supervisor,
    /// The errors with which tasks of `running` have ended.
    errors: mpsc::UnboundedReceiver<AgentError>,
    /// Cancelled by the caller to request a graceful shutdown.
    shutdown: CancellationToken,
    /// Cancelled to stop the servers immediately.
    stop: CancellationToken,
    stop_agent: watch::Sender<bool>,
}

/// The service's sockets, which are bound before anything else is done.
struct Listeners {
    /// The ports for chunks and for probes. An outbound-only agent has neither.
    inbound: Option<(Box<dyn Listener>, Box<dyn Datagrams>)>,
    admin: Box<dyn Listener>,
}

impl Service {
    /// Binds the listeners, opens the data directory, enrols if necessary, opens the devices and starts
    /// serving. Chunks are rejected until the metadata service has responded.
    ///
    /// # Errors
    /// The same as [`run`], or [`AgentError::Stopped`] if `shutdown` is cancelled during startup.
    pub fn start(
        mut config: Config,
        mut environment: RunEnvironment,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, AgentError>> {
        Box::pin(async move {
            let (meter, unmetered) = (Arc::new(Meter::default()), environment.network);
            environment.network = meter.wrap(Arc::clone(&unmetered));
            let listeners =
                Listeners::open(&config, environment.network.as_ref(), unmetered.as_ref()).await?;
            let admin_address = local_address(&config.admin_listen, listeners.admin.local_address())?;
            if let Some((services, _)) = &listeners.inbound {
                config.advertise =
                    advertised(&config, local_address(&config.listen, services.local_address())?)?;
            }
            let listen = config.listen.clone();
            let stop = CancellationToken::new();
            let known = Arc::new(OnceLock::new());
            let running = Supervisor::default();
            let health = http::admin::health(Arc::clone(&known), environment.registry.clone())
                .with_metrics_token(config.metrics_token()?);
            running.spawn(
                "health endpoint",
                health::serve(listeners.admin, health, stop.clone()),
            );
            let opening = enrol_and_open(config, environment);
            let enrolled = tokio::select! {
                biased;
                enrolled = opening => enrolled?,
                () = shutdown.cancelled() => return Err(AgentError::Stopped),
            };
            let agent = Arc::clone(&enrolled.agent);
            // This is the only place that sets it, so it cannot fail.
            let _ = known.set(Arc::clone(&agent));
            let traffic = Arc::clone(&agent.data_path.traffic);
            let (storage, wall) = (Arc::clone(&agent.storage), Arc::clone(&enrolled.wall));
            running.spawn(
                "traffic meter",
                record_usage(traffic, storage, meter, wall, stop.clone()),
            );
            let cookies = Arc::new(Cookies::new(enrolled.cookie_key, enrolled.clock));
            let router = http::api(Arc::clone(&agent), Arc::clone(&cookies)).into_router();
            let limits = ServerLimits {
                drain: DRAIN_TIMEOUT,
                stream_window_bytes: agent
                    .data_path
                    .traffic
                    .receive_window(ServerLimits::default().stream_window_bytes),
                ..ServerLimits::default()
            };
            let credentials = enrolled.credentials.clone();
            let services: Box<dyn Listener> = match listeners.inbound {
                Some((services, probes)) => {
                    running.spawn(
                        "path probes",
                        run_until(stop.clone(), respond_forever(probes, cookies)),
                    );
                    services
                }
                None => Box::new(Dialer::start(enrolled.dialer)),
            };
            let address = local_address(&listen, services.local_address())?;
            let serving = running.sibling();
            serving.spawn(
                "chunk server",
                serve(services, credentials, router, limits, stop.clone()),
            );
            let known = rejoin_when_unknown(
                Arc::downgrade(&agent.membership),
                enrolled.enroller.clone(),
                enrolled.credentials.clone(),
            );
            let renewing = renew_certificate_forever(
                enrolled.credentials,
                enrolled.enroller,
                Arc::downgrade(&agent.storage),
                enrolled.wall,
                stop.clone(),
            );
            running.spawn("certificate renewal", renewing);
            running.spawn("CA rotation", run_until(stop.clone(), enrolled.ca_follower.run()));
            running.spawn("readmission", run_until(stop.clone(), known));
            if let Some(new_devices) = enrolled.new_devices {
                running.spawn(
                    "device settings",
                    run_until(
                        stop.clone(),
                        apply_device_settings(Arc::clone(&agent), new_devices),
                    ),
                );
            }
            running.spawn(
                "metadata addresses",
                run_until(
                    stop.clone(),
                    persist_metad_addresses(Arc::clone(&agent.membership)),
                ),
            );
            if agent.storage.workers == Workers::Threads {
                running.spawn(
                    "listing socket",
                    run_until(stop.clone(), serve_listing_socket(Arc::clone(&agent))),
                );
            }
            let (failed, errors) = mpsc::unbounded_channel();
            let report = move |result: Result<(), AgentError>| {
                if let Err(error) = result {
                    // The receiver is gone only if the service has been dropped.
                    let _ = failed.send(error);
                }
            };
            running.spawn(
                "removal watch",
                watch_removal(Arc::clone(&agent), stop.clone()).map(report.clone()),
            );
            let (stop_agent, ending) = watch::channel(false);
            running.spawn(
                "heartbeats and maintenance",
                Arc::clone(&agent).run(ending).map(report),
            );
            Ok(Self {
                agent,
                address,
                admin_address,
                serving,
                running,
                errors,
                shutdown,
                stop,
                stop_agent,
            })
        })
    }

    #[must_use]
    pub fn agent(&self) -> &Arc<Agent> {
        &self.agent
    }

    /// Returns the address at which other services reach the agent. It is unspecified for an outbound-only
    /// agent.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the address of the health and metrics endpoints.
    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// Waits until a shutdown is requested or the agent fails, and then shuts everything down in order.
    ///
    /// # Errors
    /// Returns the error that stopped the agent or prevented it from flushing its data.
    pub fn wait(mut self) -> BoxFuture<'static, Result<(), AgentError>> {
        Box::pin(async move {
            let failed = tokio::select! {
                biased;
                () = self.shutdown.cancelled() => {
                    tokio::select! {
                        biased;
                        () = self.agent.heartbeats.request_shutdown_approval() => Ok(()),
                        error = first_error(&self.running, &mut self.errors) => Err(error),
                    }
                }
                error = first_error(&self.running, &mut self.errors) => Err(error),
            };
            self.agent.stop_accepting();
            self.stop.cancel();
            self.serving.join().await;
            self.agent.wait_idle(DRAIN_TIMEOUT).await;
            self.stop_agent.send_replace(true);
            self.running.join().await;
            let panicked = self.running.failure().cloned().map(AgentError::from);
            failed.and(self.errors.try_recv().ok().or(panicked).map_or(Ok(()), Err))
        })
    }
}

impl Listeners {
    /// Health checks and metrics are local traffic, so they use the `unmetered` network.
    async fn open(
        config: &Config,
        network: &dyn Network,
        unmetered: &dyn Network,
    ) -> Result<Self, AgentError> {
        let failed = |address: &str| {
            let address = address.to_owned();
            move |source| AgentError::Listen { address, source }
        };
        let mut inbound = None;
        if !config.outbound_only {
            let services = network
                .listen(&config.listen)
                .await
                .map_err(failed(&config.listen))?;
            // Use the same port number, even if the operating system chose it.
            let probed = local_address(&config.listen, services.local_address())?.to_string();
            let probes = network.datagrams(&probed).await.map_err(failed(&probed))?;
            inbound = Some((services, probes));
        }
        let admin = unmetered
            .listen(&config.admin_listen)
            .await
            .map_err(failed(&config.admin_listen))?;
        Ok(Self { inbound, admin })
    }
}

fn local_address(address: &str, result: std::io::Result<SocketAddr>) -> Result<SocketAddr, AgentError> {
    result.map_err(|source| AgentError::Listen {
        address: address.to_owned(),
        source,
    })
}

/// Returns the address that the agent advertises to other services.
fn advertised(config: &Config, bound: SocketAddr) -> Result<String, AgentError> {
    let is_wildcard = match bound.ip() {
        IpAddr::V4(ip) => ip.is_unspecified(),
        IpAddr::V6(ip) => ip.is_unspecified(),
    };
    match config.advertise.as_str() {
        "" if is_wildcard => Err(AgentError::Config {
            key: "advertise",
            reason: format!(
                "must be set to the address at which other services reach this agent, because the listen address {} is a wildcard",
                config.listen
            ),
        }),
        "" => Ok(bound.to_string()),
        advertise => Ok(advertise.to_owned()),
    }
}

/// An opened agent that is enrolled in the cluster.
struct EnrolledAgent {
    agent: Arc<Agent>,
    credentials: Credentials,
    enroller: Enroller,
    dialer: DialerParts,
    ca_follower: CaFollower,
    cookie_key: [u8; 32],
    clock: Arc<dyn MonotonicClock>,
    wall: WallClock,
    new_devices: Option<mpsc::Receiver<Vec<DeviceConfig>>>,
}

/// Opens the data directory, obtains credentials and opens the devices.
async fn enrol_and_open(config: Config, environment: RunEnvironment) -> Result<EnrolledAgent, AgentError> {
    let workers = environment.workers;
    let random = Arc::clone(&environment.random);
    let open_config = config.clone();
    let mut data_dir = workers
        .blocking(move || {
            clone_marker::check(&open_config.data)?;
            DataDir::open(&open_config.data, |known| {
                opening::choose_identity(&open_config, known, || random())
            })
        })
        .await??;
    let network = Arc::clone(&environment.network);
    let entry = EnrolmentState::read(&config, &data_dir, Arc::clone(&network), &environment.wall).await?;
    let key = data_dir.key().clone();
    let enroller = entry.enroller(&config, key, network, &environment.wall, &environment.random)?;
    let mut addresses = entry.addresses.clone();
    let (credentials, new) = entry.credentials(&enroller, &environment.wall).await?;
    if let Some(enrolled) = new {
        addresses.extend(enrolled.reply.metad.iter().cloned());
        data_dir = workers
            .blocking(move || persist_enrolment(data_dir, &enrolled))
            .await??;
    }
    let credentials = credentials.with_wall_clock(Arc::clone(&environment.wall));
    enroller.trust_cas_of(&credentials)?;
    expiry::register_credentials_expiry(&environment.registry, "agent", &credentials)?;
    let client = Client::new(
        Arc::clone(&environment.network),
        credentials.clone(),
        ClientLimits::default(),
    );
    let clock = Arc::clone(&environment.clock);
    let cookie_key = (environment.random)();
    let random = random_u64(&environment.random);
    let instance = AgentInstance {
        lock_id: data_dir.lock_id()?,
        address: config.characteristics().address,
    };
    // Inode numbers would make a simulation irreproducible.
    let instance = (workers == Workers::Threads).then_some(instance);
    let metad = Arc::new(NetworkMetad::new(client.clone(), addresses, random).with_instance(instance));
    let enroller = enroller.with_certificate(Arc::clone(&metad));
    let peers = Arc::new(NetworkPeers::new(client));
    let jitter = Arc::clone(&environment.random);
    let dialer = DialerParts {
        network: Arc::clone(&environment.network),
        credentials: credentials.clone(),
        gateways: peers.gateways(),
        random: Box::new(move || random_u64(&jitter)),
        open: gateway_connections(&environment.registry)?,
    };
    let parts = AgentEnvironment {
        clock: environment.clock,
        wall: Arc::clone(&environment.wall),
        metad: Arc::clone(&metad) as _,
        peers,
        index: environment.index,
        registry: environment.registry,
        devices: environment.devices,
        workers,
    };
    let opening = move || Agent::open_in(config, data_dir, parts);
    let agent = workers.blocking(opening).await??;
    let ca_follower = CaFollower {
        name: agent.config.name.clone(),
        metad,
        enroller: enroller.clone(),
        credentials: credentials.clone(),
        storage: Arc::clone(&agent.storage),
    };
    Ok(EnrolledAgent {
        ca_follower,
        agent,
        credentials,
        enroller,
        dialer,
        cookie_key,
        clock,
        wall: environment.wall,
        new_devices: environment.new_devices,
    })
}

fn gateway_connections(registry: &Registry) -> prometheus::Result<IntGauge> {
    let gauge = IntGauge::new(
        "ullage_agent_gateway_connections",
        "Open connections from an outbound-only agent to gateways.",
    )?;
    registry.register(Box::new(gauge.clone()))?;
    Ok(gauge)
}

/// Persists the result of an enrolment. The cluster and vendor ids are bound first, so that a data directory
/// of another cluster never receives credentials for this one.
fn persist_enrolment(mut data_dir: DataDir, enrolled: &EnrolmentResult) -> Result<DataDir, AgentError> {
    let registered = &enrolled.reply.registered;
    data_dir.bind(registered.cluster, registered.vendor)?;
    data_dir.update_credentials(enrolled.stored.clone())?;
    tracing::info!(vendor = %registered.vendor, cluster = %registered.cluster, "enrolled");
    Ok(data_dir)
}

async fn watch_removal(agent: Arc<Agent>, stop: CancellationToken) -> Result<(), AgentError> {
    agent
        .membership
        .removal
        .watch(agent.config.directories(), stop)
        .await
}

/// Applies the device settings whenever the configuration is reloaded.
async fn apply_device_settings(agent: Arc<Agent>, mut new_devices: mpsc::Receiver<Vec<DeviceConfig>>) {
    while let Some(devices) = new_devices.recv().await {
        match agent.set_devices(devices).await {
            Ok(()) => tracing::info!("applied the reloaded device settings"),
            Err(error) => tracing::error!(%error, "cannot apply the reloaded device settings"),
        }
    }
}

async fn run_until(stop: CancellationToken, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        () = work => {}
        () = stop.cancelled() => {}
    }
}

/// Waits until a task returns an error or panics.
async fn first_error(tasks: &Supervisor, errors: &mut mpsc::UnboundedReceiver<AgentError>) -> AgentError {
    tokio::select! {
        biased;
        Some(error) = errors.recv() => error,
        failure = tasks.failed() => failure.into(),
    }
}
