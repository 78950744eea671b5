//! The services of a standalone store. They start in dependency order and stop in reverse order.

use super::in_process::{InProcessMetad, VendorLink};
use super::layout::Layout;
use super::settings::Settings;
use super::vendor_metrics::VendorMetrics;
use super::vendors;
use crate::admin::StandaloneEndpoint;
use crate::backups::local;
use crate::direct_agents::DirectAgents;
use crate::keygen::node::read_keks;
use crate::{BadConfiguration, process_metrics};
use anyhow::{Context, bail};
use prometheus::Registry;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::api::context::{Readiness, RootKeys};
use ullage_gateway::http::{Listeners, ServerParts, ServerSettings, ShutdownTiming};
use ullage_gateway_core::data::store::{Store, StoreParts};
use ullage_gateway_core::environment::{SystemClock, SystemRandomness};
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::READ_MEMORY;
use ullage_gateway_core::metrics::Metrics;
use ullage_metad::config::{MetadConfig, Surroundings};
use ullage_metad::http::StandaloneCalls;
use ullage_metad::node::{DEFAULT_CLASS, Metad};
use ullage_metad::store::Budget;
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::ids::ClusterId;
use ullage_transport::network::bind;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, IndexMemory};
use ullage_vendor_agent::{Agent, AgentError, Config as AgentConfig, DeviceConfig, Environment, Workers};

/// Memory that all RocksDB instances in the process share for block caches and memtables, in bytes.
const DATABASE_MEMORY: usize = 64 * 1024 * 1024;
/// Startup fails if the agents take longer than this to replay, register and reconcile.
const AGENTS_READY_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the agents' readiness is polled during startup.
const AGENTS_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How long a shutdown waits for the agents, of which one may be blocked on a hung disk.
const AGENTS_STOP_TIMEOUT: Duration = Duration::from_secs(30);
/// How often the metadata service's health is polled after startup.
const METAD_POLL_INTERVAL: Duration = Duration::from_secs(1);

pub struct Services {
    metad: Arc<Metad>,
    agents: DirectAgents,
    /// How many of `tasks` belong to agents, including those that have failed.
    agent_tasks: usize,
    store: Arc<Store>,
    tasks: JoinSet<anyhow::Result<()>>,
    stop_agents: watch::Sender<bool>,
    stop_server: CancellationToken,
    shutdown_timing: ShutdownTiming,
    addresses: (SocketAddr, SocketAddr),
}

impl Services {
    /// Starts all services. The S3 endpoint accepts requests when this returns.
    ///
    /// # Errors
    /// A service cannot start. The error identifies it, or its data directory.
    pub async fn start(
        settings: &Settings,
        layout: &mut Layout,
        listeners: Listeners,
    ) -> anyhow::Result<Self> {
        let addresses = (listeners.s3.local_addr()?, listeners.admin.local_addr()?);
        layout.record_endpoint(&StandaloneEndpoint {
            admin_listen: addresses.1.to_string(),
            region: settings.gateway.region.clone(),
            admin_tls_cert_file: settings
                .gateway
                .admin_tls_cert_file
                .as_ref()
                .map(std::path::absolute)
                .transpose()?,
            secret_file: None,
        })?;
        let root = RootKeys {
            access_key: layout.credentials.access_key.clone(),
            secret_key: layout.credentials.secret_key.clone().into(),
        };
        let server_settings = ServerSettings::new(settings.gateway.clone(), root.into())
            .map_err(|error| BadConfiguration(error.to_string()))?;
        let shutdown_timing = server_settings.shutdown_timing;
        let kek = Kek::read(&layout.kek()).context("cannot read the key-encryption key (KEK)")?;
        let registry = process_metrics::registry("standalone")?;
        let memory = IndexMemory::new(DATABASE_MEMORY);
        let started = ullage_s3_client::signing::system_time();
        let metad = start_metad(settings, layout, &memory, &registry).await?;
        let explain = |error| super::damage::blame_metadata(&metad, error);
        if settings.metad.restore_from.is_some() {
            vendors::follow_restore(layout, &metad, started.0).map_err(explain)?;
        }

        let mut tasks = JoinSet::new();
        let stop_agents = watch::Sender::new(false);
        let agents = DirectAgents::default();
        let opened = open_agents(settings, layout, &metad, &agents, &memory, &registry).map_err(explain)?;
        agents.set(opened.iter().map(|(agent, _)| Arc::clone(agent)).collect());
        let has_failed = |agent: &Arc<Agent>| !agents.all().iter().any(|it| Arc::ptr_eq(it, agent));
        for (agent, link) in &opened {
            tasks.spawn(run_agent(
                Arc::clone(agent),
                Arc::clone(link),
                agents.clone(),
                stop_agents.subscribe(),
            ));
            // Agents register one at a time, so that v2 gets vendor ID 2.
            wait_until(&metad, &mut tasks, || {
                Ok(agent.vendor().is_some() || link.is_removed() || has_failed(agent))
            })
            .await
            .map_err(explain)?;
        }
        let all_ready = || {
            Ok(!metad.awaits_first_level()?
                && opened
                    .iter()
                    .all(|(agent, link)| agent.is_ready() || link.is_removed() || has_failed(agent)))
        };
        wait_until(&metad, &mut tasks, all_ready).await.map_err(explain)?;
        vendors::mark_others_offline(&metad, &agents.all())
            .await
            .map_err(explain)?;

        let store = start_store(settings, kek, &metad, &agents, &registry)
            .await
            .map_err(explain)?;
        if metad.bootstrapped_cluster() {
            set_first_shards(settings, &store).await?;
        }
        let (readiness, stop_server) = (Readiness::default(), CancellationToken::new());
        readiness.set(true);
        let parts = ServerParts {
            store: Arc::clone(&store).into(),
            local_fats: Arc::new(agents.clone()),
            registry,
            ready: readiness.clone(),
            clock: Arc::new(SystemClock::default()),
            random: Arc::new(SystemRandomness),
        };
        let stop = stop_server.clone();
        tasks.spawn(async move {
            ullage_gateway::http::run(listeners, server_settings, parts, stop)
                .await
                .context("the gateway failed")
        });
        Ok(Self {
            metad,
            agents,
            agent_tasks: opened.len(),
            store,
            tasks,
            stop_agents,
            stop_server,
            shutdown_timing,
            addresses,
        })
    }

    pub fn s3_address(&self) -> SocketAddr {
        self.addresses.0
    }

    pub fn admin_address(&self) -> SocketAddr {
        self.addresses.1
    }

    /// Waits until a service exits, which is always unexpected. This includes a metadata service that has
    /// stopped permanently after a disk failure: nothing can be stored after that, and only a restart helps.
    pub async fn next_exit(&mut self) -> anyhow::Result<()> {
        let stopped = async {
            while self.metad.is_ready() {
                self.metad.pause(METAD_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            next_exit = self.tasks.join_next() => match next_exit {
                Some(next_exit) => next_exit.context("a service panicked")?.and(Err(anyhow::anyhow!("a service exited unexpectedly"))),
                None => bail!("no service is running"),
            },
            () = stopped => bail!(
                "the metadata service has stopped; find the cause in the log above, fix it, and restart the store"
            ),
        }
    }

    /// Shuts down gracefully: requests in progress finish, the session returns its leased space, and the
    /// disks are synced.
    pub async fn shutdown(mut self) {
        self.stop_server.cancel();
        // Wait only for the gateway's task. The agents keep running, because requests need them in order to
        // finish.
        let drained =
            async { while self.tasks.len() > self.agent_tasks && self.tasks.join_next().await.is_some() {} };
        if tokio::time::timeout(self.shutdown_timing.total(), drained)
            .await
            .is_err()
        {
            tracing::warn!("shutdown timeout expired; aborting the requests that are still in progress");
        }
        if let Err(error) = self.store.shutdown().await {
            tracing::warn!(%error, "cannot close the gateway's session; it will expire automatically");
        }
        self.metad.finish_vendor_backup().await;
        if tokio::time::timeout(AGENTS_STOP_TIMEOUT, self.close_agents())
            .await
            .is_err()
        {
            tracing::warn!("a vendor is blocked on its disk; stopping without waiting for it");
        }
        drop(self.store);
        self.metad.shutdown().await;
    }

    async fn close_agents(&mut self) {
        self.stop_agents.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            if let Ok(Err(error)) = ended {
                tracing::warn!("{error:#}");
            }
        }
        let agents = self.agents.set(Vec::new());
        let closing = tokio::task::spawn_blocking(move || {
            for agent in agents.iter() {
                agent.close();
            }
        });
        if let Err(error) = closing.await {
            tracing::error!(%error, "the vendor agents did not shut down cleanly");
        }
    }
}

/// Binds the S3 port and the admin port. Must be called within the runtime.
pub fn bind_listeners(settings: &Settings) -> anyhow::Result<Listeners> {
    Ok(Listeners {
        s3: listen("--listen", settings.gateway.listen)?,
        admin: listen("--admin-listen", settings.gateway.admin_listen)?,
    })
}

fn listen(flag: &str, address: SocketAddr) -> anyhow::Result<TcpListener> {
    match bind::tcp(address) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => bail!(
            "{flag} {address}: port {} is already in use\nWhat to do: stop the program that uses it, which may be \
             another store, or choose a free port with {flag} IP:PORT",
            address.port()
        ),
        bound => bound.with_context(|| format!("{flag} {address}: cannot listen on this address")),
    }
}

/// Makes the default class of a new store erasure-coded if the settings specify shards. A cluster is created at the first
/// format level, which has only replicated classes.
async fn set_first_shards(settings: &Settings, store: &Store) -> anyhow::Result<()> {
    let Redundancy::Shards { data, parity } = settings.store.redundancy()? else {
        return Ok(());
    };
    let changes = vec![
        ClassChange::Shards { data, parity },
        ClassChange::WriteQuorum(None),
    ];
    let updated = store
        .administer(AdminCommand::UpdateClass(DEFAULT_CLASS.to_owned(), changes))
        .await;
    updated.with_context(|| format!("cannot set {data}+{parity} shards for the class {DEFAULT_CLASS}"))
}

async fn start_metad(
    settings: &Settings,
    layout: &Layout,
    memory: &IndexMemory,
    registry: &Registry,
) -> anyhow::Result<Arc<Metad>> {
    // An earlier attempt may have recreated `store.toml` before all vendors were mounted.
    let restore = settings.metad.restore_from.as_ref();
    let found = restore.and_then(|_| super::StoreTopology::discover(&layout.root));
    let config = MetadConfig {
        // If the first start is interrupted before the shards are set, these copies survive as many losses.
        first_copies: settings.store.redundancy()?.losses_survived() + 1,
        restore_from: crate::backups::source::from_settings(&settings.metad)?,
        surroundings: Surroundings {
            kek_keys: local::keys(&read_keks(&layout.kek())?),
            local_vendors: local::readers(found.map(|it| it.devices(&layout.root)).unwrap_or_default()),
            ..super::damage::surroundings(&layout.root)
        },
        ..settings.metad.apply_to(MetadConfig::new(layout.metad()))
    };
    let until = config.restore_from.as_ref().and_then(|source| source.until());
    if let Some(until) = until.filter(|_| settings.metad.restore_in_place) {
        ullage_metad::store::prepare_restore_in_place(&config.data, until, false)?;
    }
    let budget = match settings.metad.metadata_memory {
        Some(_) => Budget::new(config.cache_bytes, config.write_buffer_bytes),
        None => Budget::shared(memory.cache.clone(), memory.write_buffers.clone()),
    };
    let budget = budget.with_recent_rows(config.recent_bytes);
    let clock = Arc::new(ullage_metad::clock::SystemClock::default());
    let mut random = OsRng.unwrap_err();
    Metad::start(config, budget, registry, clock, &mut random)
        .await
        .context("cannot start the metadata service")
}

fn open_agents(
    settings: &Settings,
    layout: &Layout,
    metad: &Arc<Metad>,
    peers: &DirectAgents,
    memory: &IndexMemory,
    registry: &Registry,
) -> anyhow::Result<Vec<(Arc<Agent>, Arc<VendorLink>)>> {
    let calls = StandaloneCalls::new(metad)?;
    let link = |number| {
        Arc::new(VendorLink {
            calls: calls.clone(),
            directory: layout.vendor(number),
            removed: OnceLock::new(),
        })
    };
    let links: BTreeMap<_, _> = (1..=layout.topology.vendors)
        .map(|number| (number, link(number)))
        .collect();
    let open = |number: u32| {
        let name = format!("v{number}");
        let environment = Environment {
            clock: Arc::new(ullage_vendor_agent::SystemClock::default()),
            wall: Arc::new(std::time::SystemTime::now),
            key_seed: Box::new(random_seed),
            metad: Arc::<VendorLink>::clone(&links[&number]),
            peers: Arc::new(peers.clone()),
            index: IndexBackend::SharedMemory(memory.clone()),
            registry: VendorMetrics::register(registry, &name)?,
            devices: None,
            workers: Workers::Threads,
        };
        let config = agent_config(settings, layout, metad.cluster(), number, name);
        Agent::open(config, environment)
    };
    let opened = tokio::task::block_in_place(|| vendors::open_usable(layout, metad, &open))?;
    Ok(opened
        .into_iter()
        .map(|(number, agent)| (agent, Arc::clone(&links[&number])))
        .collect())
}

/// Runs an agent. The task of a removed or failed vendor waits for `stop`, because the store shuts down as soon as any
/// task exits.
async fn run_agent(
    agent: Arc<Agent>,
    link: Arc<VendorLink>,
    agents: DirectAgents,
    mut stop: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let failure = format!(
        "the vendor in {} failed; check that this directory is mounted and complete",
        link.directory.display()
    );
    match Arc::clone(&agent).run(stop.clone()).await {
        Err(AgentError::Removed { .. }) => link.report_removal(),
        // A vendor that disagrees with the metadata about its identity may reveal a rollback, so that still stops the store.
        Err(error) if error.is_storage_failure() && !matches!(error, AgentError::Foreign { .. }) => {
            agents.remove(&agent);
            let running = agents.all();
            if !vendors::has_member(link.calls.metad(), &running)? {
                return Err(error).context(failure);
            }
            tracing::error!(%error, "{failure}. The store continues without it until the next start");
            vendors::mark_others_offline(link.calls.metad(), &running).await?;
        }
        ended => return ended.context(failure),
    }
    drop(agent);
    let _ = stop.wait_for(|stop| *stop).await;
    Ok(())
}

fn agent_config(
    settings: &Settings,
    layout: &Layout,
    cluster: ClusterId,
    number: u32,
    name: String,
) -> AgentConfig {
    let devices = (1..=layout.topology.devices_per_vendor).map(|device| DeviceConfig {
        path: layout.device(number, device),
        capacity: layout.topology.device_capacity,
        ..settings.device.clone()
    });
    AgentConfig {
        data: layout.vendor(number),
        owner: "standalone".to_owned(),
        zone: name.clone(),
        name,
        device: devices.collect(),
        cluster: Some(cluster),
        // The agent needs no listener, because all of its callers are in this process.
        listen: String::new(),
        // Data in flight is held in the gateway's own buffers and is not copied, so the gateway's memory
        // budget already limits it.
        intake_memory: u64::MAX,
        ..settings.agent.clone()
    }
}

fn random_seed() -> [u8; 32] {
    let mut seed = [0; 32];
    rand::RngCore::fill_bytes(&mut OsRng.unwrap_err(), &mut seed);
    seed
}

/// Polls `is_done` during startup. This waits for the vendors and, in a new store, for the format level,
/// which the very first request may need.
async fn wait_until(
    metad: &Metad,
    tasks: &mut JoinSet<anyhow::Result<()>>,
    is_done: impl Fn() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + AGENTS_READY_TIMEOUT;
    while !is_done()? {
        if let Some(reason) = metad.failure() {
            bail!("the metadata service has stopped: {reason}");
        }
        if let Some(ended) = tasks.try_join_next() {
            ended.context("a vendor agent panicked")??;
            bail!("a vendor agent exited during startup");
        }
        if Instant::now() >= deadline {
            bail!(
                "the metadata service and the vendors did not all become ready within {} s",
                AGENTS_READY_TIMEOUT.as_secs()
            );
        }
        tokio::time::sleep(AGENTS_POLL_INTERVAL).await;
    }
    Ok(())
}

async fn start_store(
    settings: &Settings,
    kek: Kek,
    metad: &Arc<Metad>,
    agents: &DirectAgents,
    registry: &Registry,
) -> anyhow::Result<Arc<Store>> {
    let parts = StoreParts {
        name: "standalone".to_owned(),
        metad: Arc::new(InProcessMetad(StandaloneCalls::new(metad)?)),
        agents: Arc::new(agents.clone()),
        clock: Arc::new(SystemClock::default()),
        random: Arc::new(SystemRandomness),
        kek,
        metrics: Metrics::register(registry).context("cannot set up the gateway's metrics")?,
        upload_memory: settings.gateway.upload_memory,
        read_memory: ullage_transport::resources::buffer_bytes(READ_MEMORY),
        inline_bytes: settings.gateway.inline_bytes,
    };
    let failed = || {
        format!(
            "cannot start the gateway with the key in {}",
            settings.store.data.join("kek").display()
        )
    };
    Ok(Arc::new(Store::start(parts).await.with_context(failed)?))
}
