//! Starts the services of a node or a standalone store, and runs them until they stop.

use super::disks::{DiskSlot, Roster, ShareKeeper};
use super::main_vendor::MainSlot;
use super::preset::Store;
use super::settings::NodeConfig;
use super::vendor_directory::{DirectorySlot, Home};
use super::{LoadDevices, Notice, Notify, layout, preview, protection};
use crate::direct_agents::DirectAgents;
use crate::lifecycle::{Services, Stage};
use crate::process_metrics;
use crate::services::root_keys::RootKeyFiles;
use crate::services::{gateway, metad, signals, vendor_agent};
use crate::supervisor::{FailureLog, supervise};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use ullage_gateway::api::context::Readiness;
use ullage_metad::config::Surroundings;
use ullage_transport::node_metrics::NodeMetrics;
use ullage_vendor_agent::Host;

pub(super) struct Parts {
    pub(super) config: NodeConfig,
    pub(super) surroundings: Surroundings,
    pub(super) roster: Option<Roster>,
    /// Set in a standalone store.
    pub(super) store: Option<Store>,
}

/// Serves until `stop` is cancelled or a service fails. After a failed start, it also stops the services that already run. When a preview
/// has ended, it stops all services and restarts the process.
pub(super) async fn serve(
    mut parts: Parts,
    load_devices: LoadDevices,
    notify: Notify,
    metad_runtime: &Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    // A signal cancels all three tokens, and a failure only the last.
    let restart = stop.child_token();
    let end = restart.child_token();
    parts.surroundings.restart = Some(restart.clone());
    let data = parts.config.data.clone();
    preview::delete_data_directories(&data);
    let mut services = Services::new(end.clone());
    let starting = Box::pin(start(&mut services, parts, load_devices, notify, metad_runtime));
    let started = end.run_until_cancelled(starting).await.unwrap_or(Ok(()));
    if started.is_err() {
        end.cancel();
    }
    let result = services.run().await.and(started);
    preview::delete_data_directories(&data);
    // The runtime still runs here, so no signal is missed.
    if result.is_ok() && restart.is_cancelled() && !stop.is_cancelled() {
        return Err(preview::restart_process());
    }
    result
}

async fn start(
    services: &mut Services,
    parts: Parts,
    load_devices: LoadDevices,
    notify: Notify,
    metad_runtime: &Handle,
) -> anyhow::Result<()> {
    let Parts {
        config,
        mut surroundings,
        roster,
        store,
    } = parts;
    // The first registry counts the errors that the process logs.
    let registry = process_metrics::registry(if store.is_some() { "standalone" } else { "gateway" })?;
    let metrics = NodeMetrics::default();
    registry.register(Box::new(metrics.clone()))?;
    surroundings.node_metrics = Some(metrics.clone());
    let former = match store {
        Some(_) => Vec::new(),
        None => layout::standalone_vendors(&config)?,
    };
    let local = DirectAgents::sharing_at_most(config.gateway.upload_memory / 4);
    let direct = surroundings.direct.clone();
    let ready = Readiness::default();
    let may_preview = config.may_preview();
    let replica = surroundings.replica.clone();
    let mut host = None;
    let mut keeper = None;
    if let Some(roster) = roster.map(Arc::new) {
        signals::log_hangups("the list of disks changes only with a restart")?;
        let environment = vendor_agent::environment_in_node(direct.clone(), &metrics)?;
        let bound = Host::bind(config.agent.clone(), environment).await;
        let host = host.insert(bound.map_err(vendor_agent::explain)?);
        for disk in &config.disks {
            services.start(Stage::Vendors, |stop| {
                let slot = DiskSlot {
                    settings: disk.clone(),
                    is_device: config.is_device(&disk.path),
                    agent: config.agent.clone(),
                    host: Host::clone(host),
                    roster: Arc::clone(&roster),
                    replica: config.metad.as_ref().map(|_| replica.clone()),
                    may_preview,
                    stop: stop.clone(),
                    previous: None,
                };
                supervise(slot, local.clone(), stop)
            });
        }
        if config.metad.is_some() {
            let shares = surroundings.key_shares.clone();
            keeper = Some(ShareKeeper::new(&config, Arc::clone(&roster), shares)?);
        }
        services.start(Stage::Vendors, |stop| async move {
            stop.run_until_cancelled(roster.end_boot()).await;
            Ok(())
        });
    }
    notify(Notice::Starting {
        config: &config,
        former: &former,
    });

    let mut environment = ullage_gateway::Environment {
        registry,
        local_agents: Some(Arc::new(local.clone())),
        machine: surroundings.disks.clone(),
        local_replica: config
            .metad
            .as_ref()
            .map(|settings| ullage_metad::server::gateway_claim(settings, &surroundings)),
        direct_metad: direct.clone(),
        startup: surroundings.startup.clone(),
        ready: ready.clone(),
        machine_name: Some(config.agent.name.clone()).filter(|name| !name.is_empty()),
        default_vendor_port: config.default_vendor_port,
        ..ullage_gateway::Environment::real()
    };
    let banner = surroundings.disks.clone().map(|machine| {
        let peers = config.gateway.metad.clone();
        protection::report_when_known(config.secret_file.clone(), peers, machine, notify)
    });
    if let Some(settings) = config.metad {
        let preset = store.as_ref().map(|store| store.metad.clone());
        metad::start(services, metad_runtime, settings, surroundings, preset);
    }
    let main = match config.agent.device.is_empty() {
        true => None,
        false => Some(MainSlot {
            devices: vendor_agent::reload_devices_on_sighup(&config.agent, move || load_devices())?,
            config: config.agent,
            host,
            direct: direct.clone(),
            metrics: metrics.clone(),
            log: FailureLog::default(),
        }),
    };
    let root_keys_file = store.is_none().then_some(config.secret_file.as_path());
    let key_files = RootKeyFiles::new(root_keys_file, root_keys_file);
    if let Some(store) = store {
        environment.links = Some(store.start_vendors(services, metrics.clone()).await?);
    }
    services.start(Stage::Gateway, |stop| {
        gateway::serve(config.gateway, key_files, environment, stop)
    });

    let is_preview = may_preview && replica.until_selected().await;
    if let Some(mut slot) = main {
        slot.config.is_read_only = is_preview;
        services.start(Stage::Vendors, |stop| supervise(slot, local.clone(), stop));
    }
    for mut config in former {
        config.is_read_only = is_preview;
        let home = Home::Cluster {
            direct: direct.clone(),
            metrics: metrics.clone(),
        };
        let slot = DirectorySlot::new(config, home);
        services.start(Stage::Vendors, |stop| supervise(slot, local.clone(), stop));
    }
    if let Some(keeper) = keeper.filter(|_| !is_preview) {
        // It stops before the vendors, whose disks would otherwise seem to fail.
        services.start(Stage::Gateway, |stop| async move {
            stop.run_until_cancelled(keeper.run(ready)).await;
            Ok(())
        });
    }
    if let Some(report) = banner.filter(|_| !is_preview) {
        services.start(Stage::Gateway, |stop| async move {
            if let Some(Err(error)) = stop.run_until_cancelled(report).await {
                tracing::warn!(
                    "cannot complete the banner; `ullage admin status` shows the layout: {error:#}"
                );
            }
            Ok(())
        });
    }
    Ok(())
}
