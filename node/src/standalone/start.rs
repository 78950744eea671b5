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
use crate::services::gateway::DirectGateway;
use crate::services::metad::{open_direct, start_direct};
use crate::services::vendor_agent::random_bytes;
use crate::supervisor::supervise;
use crate::{BadConfiguration, process_metrics};
use anyhow::{Context, bail};
use prometheus::Registry;
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::api::context::RootKeys;
use ullage_gateway::http::{Listeners, ServerSettings};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::kek::Kek;
use ullage_metad::config::{MetadConfig, Surroundings};
use ullage_metad::http::StandaloneCalls;
use ullage_metad::node::{DEFAULT_CLASS, Metad};
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::fat::layout::is_new_store;
use ullage_model::fat::query;
use ullage_model::ids::ClusterId;
use ullage_transport::network::bind;
use ullage_vendor_agent::storage::local_fat::{IndexBackend, IndexMemory};
use ullage_vendor_agent::{Agent, Config as AgentConfig, DeviceConfig, Environment, Neighbours, Workers};

/// Memory that all RocksDB instances in the process share for block caches and memtables, in bytes.
const DATABASE_MEMORY: usize = 64 * 1024 * 1024;
/// Startup fails if the agents take longer than this to replay, register and reconcile.
const AGENTS_READY_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the agents' readiness is polled during startup.
const AGENTS_POLL_INTERVAL: Duration = Duration::from_millis(2);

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
    let mut server_settings = ServerSettings::new(settings.gateway.clone(), root.into())
        .map_err(|error| BadConfiguration(error.to_string()))?;
    server_settings.config.machine_name = crate::host_name::host_name();
    server_settings.config.store_data = std::path::absolute(&layout.root).ok();
    let kek = Kek::read(&layout.kek()).context("cannot read the key-encryption key (KEK)")?;
    let registry = process_metrics::registry("standalone")?;
    let memory = IndexMemory::new(DATABASE_MEMORY);
    let started = ullage_s3_client::signing::system_time();
    let metad = open_direct(
        &settings.metad,
        metad_config(settings, layout)?,
        &layout.kek(),
        &memory,
        &registry,
    )
    .await?;
    let explain = |error| super::damage::blame_metadata(&metad, error);
    if settings.metad.restore_from.is_some() {
        vendors::follow_restore(layout, &metad, started.0).map_err(explain)?;
    }

    let class = query::class(&**metad.rows(), DEFAULT_CLASS).map_err(|error| explain(error.into()))?;
    let is_new = is_new_store(&**metad.rows()).map_err(|error| explain(error.into()))?;
    if !is_new {
        check_layout(settings, class.as_ref().map(Redundancy::of))?;
    }

    let mut services = Services::new(stop);
    let agents = DirectAgents::default();
    let calls = StandaloneCalls::new(&metad).map_err(|error| explain(error.into()))?;
    let opened = open_agents(settings, layout, &calls, &agents, &memory, &registry).map_err(explain)?;
    start_vendors(opened, layout, &metad, &agents, &mut services)
        .await
        .map_err(explain)?;
    let client = Arc::new(InProcessMetad(calls));
    let kek_file = settings.store.data.join("kek");
    let gateway = DirectGateway::open(&settings.gateway, kek, client, agents, registry)
        .await
        .with_context(|| format!("cannot start the gateway with the key in {}", kek_file.display()))
        .map_err(explain)?;
    if is_new || metad.bootstrapped_cluster() {
        set_first_shards(settings, &gateway.store).await?;
    }
    gateway.start(&mut services, listeners, server_settings);
    start_direct(&mut services, metad);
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
    let all_ready = || Ok(started.iter().all(|has_reached| has_reached(Agent::is_ready)));
    wait_until(metad, services, all_ready).await?;
    vendors::mark_others_offline(metad, &agents.all()).await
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

/// Rejects a layout in the settings that an existing store would not use.
fn check_layout(settings: &Settings, stored: Option<Redundancy>) -> Result<(), BadConfiguration> {
    match settings.store.given_redundancy()?.zip(stored) {
        Some((given, stored)) if given != stored => Err(BadConfiguration(format!(
            "the settings specify {given}, but the class {DEFAULT_CLASS} of this store has {stored}\nWhat to do: start without --copies, \
             --data-shards and --parity-shards. To change the layout, then run `ullage admin class set {DEFAULT_CLASS}` with these flags"
        ))),
        _ => Ok(()),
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

fn metad_config(settings: &Settings, layout: &Layout) -> anyhow::Result<MetadConfig> {
    // An earlier attempt may have recreated `store.toml` before all vendors were mounted.
    let restore = settings.metad.restore_from.as_ref();
    let found = restore.and_then(|_| super::StoreTopology::discover(&layout.root));
    Ok(MetadConfig {
        // If the first start is interrupted before the shards are set, these copies survive as many losses.
        first_copies: settings.store.redundancy()?.losses_survived() + 1,
        surroundings: Surroundings {
            kek_keys: local::keys(&read_keks(&layout.kek())?),
            local_vendors: local::readers(found.map(|it| it.devices(&layout.root)).unwrap_or_default()),
            ..super::damage::surroundings(&layout.root)
        },
        ..settings.metad.apply_to(MetadConfig::new(layout.metad()))
    })
}

fn open_agents(
    settings: &Settings,
    layout: &Layout,
    calls: &StandaloneCalls,
    peers: &DirectAgents,
    memory: &IndexMemory,
    registry: &Registry,
) -> anyhow::Result<BTreeMap<u32, Arc<Agent>>> {
    let metad = calls.metad();
    let open = |number: u32| {
        let config = agent_config(settings, layout, metad.cluster(), number);
        let environment = Environment {
            clock: Arc::new(ullage_vendor_agent::SystemClock::default()),
            wall: Arc::new(std::time::SystemTime::now),
            key_seed: Arc::new(random_bytes),
            metad: Arc::new(InProcessMetad(calls.clone())),
            peers: Arc::new(peers.clone()),
            index: IndexBackend::SharedMemory(memory.clone()),
            registry: VendorMetrics::register(registry, &config.name)?,
            devices: None,
            certified_vendor: None,
            workers: Workers::Threads,
        };
        Agent::open(config, environment)
    };
    tokio::task::block_in_place(|| vendors::open_usable(layout, metad, &open))
}

fn agent_config(settings: &Settings, layout: &Layout, cluster: ClusterId, number: u32) -> AgentConfig {
    let name = format!("v{number}");
    let paths = layout.topology.devices(&layout.root).into_iter();
    let neighbours = Neighbours {
        devices: paths
            .map(|path| (path, layout.topology.device_capacity))
            .collect(),
        metadata: Some(layout.metad()),
    };
    let devices = (1..=layout.topology.devices_per_vendor).map(|device| DeviceConfig {
        path: layout.device(number, device),
        capacity: layout.topology.device_capacity,
        neighbours: neighbours.clone(),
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
