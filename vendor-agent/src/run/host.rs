//! The ports and the memory that the agents of one process share.
//!
//! A node runs one agent for each disk, and starts and stops them as disks come and go. `ullage vendor-agent` is a host with one
//! agent, which has all the memory and closes the ports when it stops. The host never accesses a device, so a hung disk cannot block
//! it.

use super::roster::Roster;
use super::{Service, run_until, server_limits};
use crate::agent::{Agent, OpenFiles};
use crate::config::{Config, DeviceConfig};
use crate::data_path::SharedMemory;
use crate::data_path::traffic::Meter;
use crate::environment::RunEnvironment;
use crate::error::AgentError;
use crate::network::probe::respond_forever;
use crate::storage::device::Device;
use crate::storage::local_fat::IndexBackend;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tracing::{Instrument as _, Span};
use ullage_protocol::machine::Indexing;
use ullage_transport::health::{self, Health};
use ullage_transport::network::{Datagrams, Listener, Network};
use ullage_transport::server::SharedPort;
use ullage_transport::supervisor::Supervisor;

/// Runs any number of agents behind one port. The ports stay bound until all clones and all their services are dropped.
#[derive(Clone)]
pub struct Host {
    state: Arc<HostState>,
    media: Media,
}

/// Where an agent stores its index and its copies, as in [`RunEnvironment`].
#[derive(Clone)]
pub struct Media {
    pub index: IndexBackend,
    pub devices: Option<Vec<(String, Arc<dyn Device>)>>,
}

impl Media {
    pub(super) fn of(environment: &RunEnvironment) -> Self {
        Self {
            index: environment.index.clone(),
            devices: environment.devices.clone(),
        }
    }
}

impl Host {
    /// Binds the ports. Only the addresses, the metrics token and the memory budgets of `config` are used.
    ///
    /// # Errors
    /// Fails if an address or the metrics token cannot be used.
    pub fn bind(
        config: Config,
        mut environment: RunEnvironment,
    ) -> BoxFuture<'static, Result<Self, AgentError>> {
        Box::pin(async move {
            environment.index = environment.index.shared(config.index_memory);
            let memory = SharedMemory::new(config.intake_memory);
            let (host, inbound) = HostState::bind(&config, environment, memory, Agent::can_serve).await?;
            host.accept(inbound);
            Ok(Self {
                media: Media::of(&host.environment),
                state: host,
            })
        })
    }

    /// Returns the same host, but its agents use `media`. A simulation needs separate ones for each disk.
    #[must_use]
    pub fn with_media(self, media: Media) -> Self {
        Self { media, ..self }
    }

    /// Returns the progress of the agent with the data directory `data`, while the rebuild of its index advances and shortly afterwards.
    #[must_use]
    pub fn indexing(&self, data: &Path) -> Option<Indexing> {
        let files = self.state.open_files.lock().get(data).cloned()?;
        files.indexing()
    }

    /// Starts an agent. At most one at a time may lack [`Config::disk`]; it serves the clients that name no vendor.
    ///
    /// # Errors
    /// As for [`Service::start`], and [`AgentError::Unresponsive`] while a call of the disk's previous agent has not returned.
    pub fn start(
        &self,
        config: Config,
        new_devices: Option<watch::Receiver<Vec<DeviceConfig>>>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Service, AgentError>> {
        // Every disk's device has the same ID, so log lines need the path.
        let span = config
            .disk
            .as_ref()
            .map_or_else(Span::none, |disk| tracing::error_span!("disk", disk = disk.path));
        Box::pin(
            Service::start_on(
                Arc::clone(&self.state),
                self.media.clone(),
                config,
                new_devices,
                shutdown,
            )
            .instrument(span),
        )
    }
}

pub(super) struct HostState {
    /// Its network counts all traffic in `meter`.
    pub(super) environment: RunEnvironment,
    pub(super) meter: Arc<Meter>,
    pub(super) memory: SharedMemory,
    pub(super) roster: Roster,
    pub(super) port: SharedPort,
    pub(super) address: SocketAddr,
    pub(super) admin_address: SocketAddr,
    /// `None` if the host is outbound-only.
    pub(super) advertise: Option<String>,
    /// By data directory, so that a hung disk does not block its replacement at the same path.
    pub(super) open_files: Mutex<BTreeMap<PathBuf, OpenFiles>>,
    pub(super) tasks: Supervisor,
    pub(super) stop: CancellationToken,
}

impl HostState {
    /// Binds the ports, and serves the health endpoint. The host is ready while `is_ready` holds for any of its agents.
    pub(super) async fn bind(
        config: &Config,
        mut environment: RunEnvironment,
        memory: SharedMemory,
        is_ready: fn(&Agent) -> bool,
    ) -> Result<(Arc<Self>, Option<Inbound>), AgentError> {
        let meter = Arc::new(Meter::default());
        // Health checks and metrics are local traffic.
        let unmetered = environment.network;
        environment.network = meter.wrap(Arc::clone(&unmetered));
        let inbound = Inbound::bind(config, environment.network.as_ref()).await?;
        let admin = unmetered.listen(&config.admin_listen).await;
        let admin = admin.map_err(listen_error(&config.admin_listen))?;
        let address = inbound.as_ref().map(|inbound| inbound.address);
        let host = Self {
            environment,
            meter,
            memory,
            roster: Roster::default(),
            port: SharedPort::default(),
            address: address.unwrap_or((Ipv4Addr::UNSPECIFIED, 0).into()),
            admin_address: admin
                .local_address()
                .map_err(listen_error(&config.admin_listen))?,
            advertise: address.map(|bound| advertised(config, bound)).transpose()?,
            open_files: Mutex::default(),
            tasks: Supervisor::default(),
            stop: CancellationToken::new(),
        };
        let roster = host.roster.clone();
        let registry = host.environment.registry.clone();
        registry.register(Box::new(roster.clone()))?;
        let health = Health::new(registry, move || roster.readiness(is_ready))
            .with_node_metrics(host.environment.node_metrics.clone())
            .with_metrics_token(config.metrics_token()?);
        host.tasks
            .spawn("health endpoint", health::serve(admin, health, host.stop.clone()));
        Ok((Arc::new(host), inbound))
    }

    /// Starts to accept connections and to respond to probes.
    pub(super) fn accept(&self, inbound: Option<Inbound>) {
        let Some(inbound) = inbound else { return };
        let roster = self.roster.clone();
        let responding = respond_forever(inbound.probes, move |bytes, ttl| {
            roster.reply_to_probe(bytes, ttl)
        });
        self.tasks
            .spawn("path probes", run_until(self.stop.clone(), responding));
        let accepting = self
            .port
            .accept(inbound.chunks, server_limits(), self.stop.clone());
        self.tasks.spawn("chunk port", accepting);
    }
}

/// The sockets for chunks and for probes. An outbound-only host has neither.
pub(super) struct Inbound {
    chunks: Box<dyn Listener>,
    probes: Box<dyn Datagrams>,
    address: SocketAddr,
}

impl Inbound {
    async fn bind(config: &Config, network: &dyn Network) -> Result<Option<Self>, AgentError> {
        if config.outbound_only {
            return Ok(None);
        }
        let chunks = network
            .listen(&config.listen)
            .await
            .map_err(listen_error(&config.listen))?;
        let address = chunks.local_address().map_err(listen_error(&config.listen))?;
        // Use the same port number, even if the operating system chose it.
        let probed = address.to_string();
        let probes = network.datagrams(&probed).await.map_err(listen_error(&probed))?;
        Ok(Some(Self {
            chunks,
            probes,
            address,
        }))
    }
}

fn listen_error(address: &str) -> impl FnOnce(std::io::Error) -> AgentError {
    let address = address.to_owned();
    move |source| AgentError::Listen { address, source }
}

/// Returns the address that the agent advertises to other services.
fn advertised(config: &Config, bound: SocketAddr) -> Result<String, AgentError> {
    match config.advertise.as_str() {
        "" if bound.ip().is_unspecified() => Err(AgentError::Config {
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
