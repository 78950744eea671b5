//! Starts the services of a standalone store in dependency order, so that it serves as soon as it prints its banner.

use super::in_process::InProcessMetad;
use super::layout::Layout;
use super::settings::Settings;
use super::slot::VendorSlot;
use super::vendor_metrics::VendorMetrics;
use super::vendors;
use crate::backups::local;
use crate::direct_agents::DirectAgents;
use crate::lifecycle::{Services, Stage};
use crate::secrets::read_keks;
use crate::services::vendor_agent::random_bytes;
use crate::supervisor::supervise;
use crate::{BadConfiguration, process_metrics};
use anyhow::{Context, bail};
use prometheus::Registry;
use rand::TryRngCore;
use rand::rngs::OsRng;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::api::context::{Readiness, RootKeys};
use ullage_gateway::http::{Listeners, ServerParts, ServerSettings};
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
use ullage_vendor_agent::{Agent, Config as AgentConfig, DeviceConfig, Environment, Workers};

/// Memory that all RocksDB instances in the process share for block caches and memtables, in bytes.
const DATABASE_MEMORY: usize = 64 * 1024 * 1024;
/// Startup fails if the agents take longer than this to replay, register and reconcile.
const AGENTS_READY_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the agents' readiness is polled during startup.
const AGENTS_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// How often the metadata service's health is polled after startup.
const METAD_POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Starts all services. The S3 endpoint accepts requests when this returns.
///
/// # Errors
/// A service cannot start. The error identifies it, or its data directory.
pub(super) async fn start(
    settings: &Settings,
    layout: &mut Layout,
    listeners: Listeners,
    stop: CancellationToken,
) -> anyhow::Result<Services> {
    let root = RootKeys {
        access_key: layout.credentials.access_key.clone(),
        secret_key: layout.credentials.secret_key.clone().into(),
    };
    let server_settings = ServerSettings::new(settings.gateway.clone(), root.into())
        .map_err(|error| BadConfiguration(error.to_string()))?;
    let kek = Kek::read(&layout.kek()).context("cannot read the key-encryption key (KEK)")?;
    let registry = process_metrics::registry("standalone")?;
    let memory = IndexMemory::new(DATABASE_MEMORY);
    let started = ullage_s3_client::signing::system_time();
    let metad = start_metad(settings, layout, &memory, &registry).await?;
    let explain = |error| super::damage::blame_metadata(&metad, error);
    if settings.metad.restore_from.is_some() {
        vendors::follow_restore(layout, &metad, started.0).map_err(explain)?;
    }

    let mut services = Services::new(stop);
    let agents = DirectAgents::default();
    let opened = open_agents(settings, layout, &metad, &agents, &memory, &registry).map_err(explain)?;
    start_vendors(opened, layout, &metad, &agents, &mut services)
        .await
        .map_err(explain)?;
    let store = start_store(settings, kek, &metad, &agents, &registry)
        .await
        .map_err(explain)?;
    if metad.bootstrapped_cluster() {
        set_first_shards(settings, &store).await?;
    }
    let parts = ServerParts {
        store: Arc::clone(&store).into(),
        local_fats: Arc::new(agents),
        registry,
        ready: Readiness::default(),
        clock: Arc::new(SystemClock::default()),
        random: Arc::new(SystemRandomness),
    };
    parts.ready.set(true);
    services.start(Stage::Gateway, |stop| async move {
        let served = ullage_gateway::http::run(listeners, server_settings, parts, stop).await;
        ullage_gateway::close_session(&store).await;
        served.context("the gateway failed")
    });
    services.start(Stage::LastBackup, |stop| watch_metad(Arc::clone(&metad), stop));
    services.start(Stage::Metadata, |stop| async move {
        stop.cancelled().await;
        metad.shutdown().await;
        Ok(())
    });
    Ok(services)
}

/// Returns when every vendor is ready, or is known to be offline.
async fn start_vendors(
    opened: BTreeMap<u32, Arc<Agent>>,
    layout: &Layout,
    metad: &Arc<Metad>,
    agents: &DirectAgents,
    services: &mut Services,
) -> anyhow::Result<()> {
    // If the first vendor fails, the store must know that there are others.
    opened.values().for_each(|agent| agents.add(agent));
    let mut started = Vec::new();
    for (number, agent) in opened {
        let dropped_out = CancellationToken::new();
        // A strong reference would keep the files of a failed vendor open.
        let watched = Arc::downgrade(&agent);
        let slot = VendorSlot {
            directory: layout.vendor(number),
            agent: Some(agent),
            metad: Arc::clone(metad),
            agents: agents.clone(),
            dropped_out: dropped_out.clone(),
        };
        services.start(Stage::Vendors, |stop| supervise(slot, agents.clone(), stop));
        let has_reached = move |state: fn(&Agent) -> bool| {
            dropped_out.is_cancelled() || watched.upgrade().is_some_and(|agent| state(&agent))
        };
        // Agents register one at a time, so that v2 gets vendor ID 2.
        wait_until(metad, services, || {
            Ok(has_reached(|agent| agent.vendor().is_some()))
        })
        .await?;
        started.push(has_reached);
    }
    let all_ready =
        || Ok(!metad.awaits_first_level()? && started.iter().all(|has_reached| has_reached(Agent::is_ready)));
    wait_until(metad, services, all_ready).await?;
    vendors::mark_others_offline(metad, &agents.all()).await
}

/// Fails if the metadata service stops permanently, after which only a restart helps. Otherwise it finishes the backup at `stop`.
async fn watch_metad(metad: Arc<Metad>, stop: CancellationToken) -> anyhow::Result<()> {
    while stop
        .run_until_cancelled(metad.pause(METAD_POLL_INTERVAL))
        .await
        .is_some()
    {
        anyhow::ensure!(
            metad.is_ready(),
            "the metadata service has stopped; find the cause in the log above, fix it, and restart the store"
        );
    }
    metad.finish_vendor_backup().await;
    Ok(())
}

/// Binds the S3 port and the admin port. Must be called within the runtime.
pub(super) fn bind_listeners(settings: &Settings) -> anyhow::Result<Listeners> {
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
) -> anyhow::Result<BTreeMap<u32, Arc<Agent>>> {
    let calls = StandaloneCalls::new(metad)?;
    let open = |number: u32| {
        let config = agent_config(settings, layout, metad.cluster(), number);
        let environment = Environment {
            clock: Arc::new(ullage_vendor_agent::SystemClock::default()),
            wall: Arc::new(std::time::SystemTime::now),
            key_seed: Box::new(random_bytes),
            metad: Arc::new(InProcessMetad(calls.clone())),
            peers: Arc::new(peers.clone()),
            index: IndexBackend::SharedMemory(memory.clone()),
            registry: VendorMetrics::register(registry, &config.name)?,
            devices: None,
            workers: Workers::Threads,
        };
        Agent::open(config, environment)
    };
    tokio::task::block_in_place(|| vendors::open_usable(layout, metad, &open))
}

fn agent_config(settings: &Settings, layout: &Layout, cluster: ClusterId, number: u32) -> AgentConfig {
    let name = format!("v{number}");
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

/// Polls `is_done` during startup. This waits for the vendors and, in a new store, for the format level,
/// which the very first request may need.
async fn wait_until(
    metad: &Metad,
    services: &mut Services,
    is_done: impl Fn() -> anyhow::Result<bool>,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + AGENTS_READY_TIMEOUT;
    while !is_done()? {
        if let Some(reason) = metad.failure() {
            bail!("the metadata service has stopped: {reason}");
        }
        services.check()?;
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
