//! `ullage standalone`: a node without cluster ports or a cluster secret, whose vendors are directories in `--data`.
//!
//! It starts, supervises and stops its services as any node does. Its vendors need no enrolment, so only the metadata can show which
//! directories may get a new one. They therefore start after the metadata service. The gateway starts last, so that the store serves as
//! soon as it prints its banner.

use super::settings::NodeConfig;
use super::start::{Parts, serve};
use super::vendor_directory::{DirectorySlot, Home};
use crate::BadConfiguration;
use crate::backups::local;
use crate::credentials::Credentials;
use crate::data_directory::{self, FIRST_START_FILE};
use crate::direct_agents::DirectAgents;
use crate::lifecycle::{Services, Stage};
use crate::secrets::read_keks;
use crate::services::metad::{self, new_store};
use crate::services::signals;
use crate::standalone::agents::{Agents, Opened};
use crate::standalone::in_process::InProcessMetad;
use crate::standalone::layout::Layout;
use crate::standalone::settings::Settings;
use crate::standalone::{StoreTopology, damage, vendors};
use crate::supervisor::supervise;
use anyhow::{Context as _, bail, ensure};
use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpListener;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;
use ullage_admin_api::redundancy::Redundancy;
use ullage_gateway::Links;
use ullage_gateway::config::GatewayConfig;
use ullage_gateway::http::Listeners;
use ullage_metad::config::Surroundings;
use ullage_metad::http::StandaloneCalls;
use ullage_metad::node::{DEFAULT_CLASS, Metad};
use ullage_metad::server::Standalone;
use ullage_metad::store::Budget;
use ullage_model::command::Command;
use ullage_model::fat::layout::{self, is_new_store};
use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::ClusterId;
use ullage_model::reply::Reply;
use ullage_transport::network::bind;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::storage::local_fat::IndexMemory;
use ullage_vendor_agent::{Agent, Config as AgentConfig, DeviceConfig, Neighbours};

/// Memory that all RocksDB instances in the process share for block caches and memtables, in bytes.
const DATABASE_MEMORY: usize = 64 << 20;
/// Memory for the metadata's recently written rows, in bytes.
const RECENT_ROWS_MEMORY: usize = 32 << 20;
/// Startup fails if the agents take longer than this to replay, register and reconcile.
const AGENTS_READY_TIMEOUT: Duration = Duration::from_secs(600);
/// How often the agents' readiness is polled during startup.
const AGENTS_POLL_INTERVAL: Duration = Duration::from_millis(2);

/// What the operator should see during a start.
pub enum Notice<'a> {
    /// The store and its key-encryption key are new. This is reported at once, because the key remains even if the start fails later.
    Created,
    Serving {
        root_keys: &'a Credentials,
        s3: SocketAddr,
        admin: SocketAddr,
    },
}

/// Serves until a signal arrives or a service fails. Call [`crate::standalone::check`] first.
pub fn run(settings: &Arc<Settings>, notify: &dyn Fn(Notice<'_>)) -> anyhow::Result<()> {
    let gateway = &settings.gateway;
    gateway
        .check_files()
        .map_err(|error| BadConfiguration(error.to_string()))?;
    let mut surroundings = damage::surroundings(&settings.store.data);
    if surroundings.cluster_data.is_none() {
        surroundings.cluster_data = new_store::check_standalone(&settings.metad, &settings.store.data)?;
    }
    let runtime = crate::runtime::start()?;
    // The ports are bound first, so that a port that is in use leaves no new store behind.
    let listeners = runtime.block_on(async {
        anyhow::Ok(Listeners {
            s3: listen("--listen", gateway.listen)?,
            admin: listen("--admin-listen", gateway.admin_listen)?,
        })
    })?;
    let (s3, admin) = (listeners.s3.local_addr()?, listeners.admin.local_addr()?);
    let (layout, _lock) = Layout::open(&settings.store, settings.metad.restore_from.is_some())?;
    if layout.is_new {
        notify(Notice::Created);
    }
    let root_keys = &layout.credentials.clone();
    let is_open = CancellationToken::new();
    let parts = parts(settings, layout, surroundings, listeners, is_open.clone())?;
    let served = signals::serve_on(runtime, |stop| async move {
        signals::log_hangups("a standalone store reads its settings only when it starts")?;
        let runtime = Handle::current();
        let mut serving = Box::pin(serve(parts, Arc::new(|| Ok(Vec::new())), |_| {}, &runtime, stop));
        tokio::select! {
            biased;
            () = is_open.cancelled() => notify(Notice::Serving { root_keys, s3, admin }),
            served = &mut serving => return served,
        }
        serving.await
    });
    served.map_err(|error| damage::explain(&settings.store.data, error))
}

fn parts(
    settings: &Arc<Settings>,
    layout: Layout,
    surroundings: Surroundings,
    listeners: Listeners,
    is_open: CancellationToken,
) -> anyhow::Result<Parts> {
    let root = &layout.root;
    let gateway = GatewayConfig {
        root_access_key: Some(layout.credentials.access_key.clone()),
        root_secret_key: Some(layout.credentials.secret_key.clone().into()),
        ..settings.gateway.clone()
    };
    // An earlier attempt may have recreated `store.toml` before all vendors were mounted.
    let restore = settings.metad.restore_from.as_ref();
    let found = restore.and_then(|_| StoreTopology::discover(root));
    let memory = IndexMemory::new(DATABASE_MEMORY);
    let shared = Budget::shared(memory.cache.clone(), memory.write_buffers.clone());
    let metad = metad::Preset {
        standalone: Standalone {
            calls: StandaloneCalls::default(),
            // If the first start is interrupted before the shards are set, these copies survive as many losses.
            first_copies: settings.store.redundancy()?.losses_survived() + 1,
            is_open,
        },
        budget: settings
            .metad
            .metadata_memory
            .is_none()
            .then(|| shared.with_recent_rows(RECENT_ROWS_MEMORY)),
    };
    Ok(Parts {
        config: NodeConfig::standalone(root, layout.kek(), gateway, settings.metad.clone())?,
        surroundings: Surroundings {
            kek_keys: local::keys(&read_keks(&layout.kek())?),
            local_vendors: local::readers(found.map(|it| it.devices(root)).unwrap_or_default()),
            ..surroundings
        },
        roster: None,
        store: Some(Store {
            metad,
            settings: Arc::clone(settings),
            layout,
            listeners,
            memory,
        }),
    })
}

/// The part of a standalone store that a node does not have.
pub(super) struct Store {
    pub(super) metad: metad::Preset,
    settings: Arc<Settings>,
    layout: Layout,
    listeners: Listeners,
    memory: IndexMemory,
}

impl Store {
    /// Waits for the metadata service, and then until every vendor is ready or known to be offline. Returns what the gateway needs.
    pub(super) async fn start_vendors(
        mut self,
        services: &mut Services,
        metrics: NodeMetrics,
    ) -> anyhow::Result<Links> {
        let agents = Agents {
            store: self.metad.standalone.clone(),
            running: DirectAgents::default(),
            memory: self.memory.clone(),
            metrics,
        };
        let Standalone { calls, is_open, .. } = agents.store.clone();
        if let Err(error) = self.prepare(services, &agents).await {
            return Err(match calls.metad() {
                Ok(metad) => damage::blame_metadata(&metad, error),
                Err(_) => error,
            });
        }
        Ok(Links {
            name: "standalone".to_owned(),
            listeners: self.listeners,
            metad: Arc::new(InProcessMetad(calls)),
            agents: Arc::new(agents.running.clone()),
            local_fats: Arc::new(agents.running),
            is_open,
        })
    }

    async fn prepare(&mut self, services: &mut Services, agents: &Agents) -> anyhow::Result<()> {
        let (settings, layout) = (&*self.settings, &mut self.layout);
        let metad = agents.store.calls.until_running().await;
        data_directory::remove(&layout.root.join(FIRST_START_FILE))?;
        let rows = vendors::registered(&metad)?;
        if !metad.is_preview() {
            // A `store.toml` that a restore has recreated lacks the last vendors if their directories are missing.
            let numbers = rows.iter().filter_map(vendors::number_of);
            layout.topology.vendors = numbers.fold(layout.topology.vendors, u32::max);
        }
        if !is_new_store(&**metad.rows())? {
            let class = query::class(&**metad.rows(), DEFAULT_CLASS)?;
            check_layout(settings, class.as_ref().map(Redundancy::of))?;
        }
        layout.record()?;
        let admin = self.listeners.admin.local_addr()?;
        crate::endpoint::save(&layout.root, &settings.gateway, admin, None)?;

        let cluster = metad.cluster();
        let config = |number| agent_config(settings, layout, cluster, number);
        if metad.is_preview() {
            drop(metad);
            start_read_only(rows, config, agents, services).await;
            return Ok(());
        }
        let open = |number| agents.open(config(number), None);
        let opened = tokio::task::block_in_place(|| vendors::open_usable(layout, &metad, &open))?;
        let absent = (1..=layout.topology.vendors).filter(|number| !opened.contains_key(number));
        let absent = Vec::from_iter(absent.map(config));
        // A replica that fails meanwhile must be able to close.
        drop(metad);
        let slot = |config| DirectorySlot::new(config, Home::Standalone(agents.clone()));
        let starting = start_opened(opened, |number| slot(config(number)), &agents.running, services);
        timeout(AGENTS_READY_TIMEOUT, starting).await.with_context(|| {
            format!(
                "the vendors did not all become ready within {} s",
                AGENTS_READY_TIMEOUT.as_secs()
            )
        })?;

        let metad = agents.store.calls.until_running().await;
        vendors::mark_others_offline(&metad, &agents.running.all()).await?;
        let rows = vendors::registered(&metad)?;
        for config in absent {
            if rows
                .iter()
                .any(|row| row.name == config.name && row.state != VendorState::Revoked)
            {
                services.start(Stage::Vendors, |stop| {
                    supervise(slot(config), agents.running.clone(), stop)
                });
            }
        }
        set_first_shards(settings, &metad).await
    }
}

/// Returns when each of the `opened` vendors is ready or has failed.
async fn start_opened(
    opened: BTreeMap<u32, Opened>,
    slot: impl Fn(u32) -> DirectorySlot,
    running: &DirectAgents,
    services: &mut Services,
) {
    // If the first vendor fails, the store must know that there are others.
    opened.values().for_each(|opened| running.add(&opened.agent));
    let mut started = Vec::new();
    for (number, opened) in opened {
        // A strong reference would keep the files of a failed vendor open.
        let agent = Arc::downgrade(&opened.agent);
        let mut slot = slot(number);
        slot.opened = Some(opened);
        let dropped_out = slot.dropped_out.clone();
        services.start(Stage::Vendors, |stop| supervise(slot, running.clone(), stop));
        let has_reached = move |state: fn(&Agent) -> bool| {
            dropped_out.is_cancelled() || agent.upgrade().is_some_and(|agent| state(&agent))
        };
        // Agents register one at a time, so that v2 gets vendor ID 2.
        while !has_reached(|agent| agent.vendor().is_some()) {
            sleep(AGENTS_POLL_INTERVAL).await;
        }
        started.push(has_reached);
    }
    while !started.iter().all(|has_reached| has_reached(Agent::is_ready)) {
        sleep(AGENTS_POLL_INTERVAL).await;
    }
}

/// Starts the vendors that a preview lists. Returns when each serves its reads, is absent or has failed.
async fn start_read_only(
    rows: Vec<VendorRow>,
    config: impl Fn(u32) -> AgentConfig,
    agents: &Agents,
    services: &mut Services,
) {
    let mut awaited = Vec::new();
    for row in rows {
        let Some(number) = vendors::number_of(&row).filter(|_| row.state != VendorState::Revoked) else {
            continue;
        };
        let config = AgentConfig {
            is_read_only: true,
            ..config(number)
        };
        let slot = DirectorySlot::new(config, Home::Standalone(agents.clone()));
        awaited.push((row.vendor, slot.dropped_out.clone()));
        services.start(Stage::Vendors, |stop| {
            supervise(slot, agents.running.clone(), stop)
        });
    }
    let deadline = Instant::now() + AGENTS_READY_TIMEOUT;
    for (vendor, dropped_out) in awaited {
        // A read-only agent has an ID once the preview has responded to its poll.
        let is_serving = || {
            agents
                .running
                .all()
                .iter()
                .any(|agent| agent.vendor() == Some(vendor))
        };
        while !is_serving() && !dropped_out.is_cancelled() {
            if Instant::now() >= deadline {
                tracing::warn!(%vendor, "the vendor is still starting; the preview cannot read its copies yet");
                break;
            }
            sleep(AGENTS_POLL_INTERVAL).await;
        }
    }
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
async fn set_first_shards(settings: &Settings, metad: &Metad) -> anyhow::Result<()> {
    let class = query::class(&**metad.rows(), DEFAULT_CLASS)?;
    if let (Redundancy::Shards { data, parity }, Some(class)) = (settings.store.redundancy()?, class)
        && is_new_store(&**metad.rows())?
    {
        let failed = || format!("cannot set {data}+{parity} shards for the class {DEFAULT_CLASS}");
        let command = Command::SetFirstLayout(layout::Layout { data, parity }.applied_to(&class));
        let reply = metad.propose(&command).await.with_context(failed)?;
        ensure!(!matches!(reply, Reply::Refused(_)), "{}: {reply:?}", failed());
    }
    Ok(())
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
