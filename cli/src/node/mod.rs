//! `ullage node`: runs a gateway, vendor agents and, optionally, a metadata node in one process.
//!
//! The services keep their own ports, certificates and metrics, so the rest of a cluster cannot distinguish them from separate
//! processes. Only the chunks that the gateway exchanges with its own vendor bypass the network.
//!
//! All services start at once, because each waits for the others anyway. They stop one after the other: requests in progress need the
//! vendor, and the vendor needs the metadata service to approve its shutdown. If one fails, the others are stopped too, so that a
//! service manager restarts the whole node. A damaged metadata replica is no such failure: it is rebuilt while the others keep running.
//! Nor is a failed [disk](disks).

mod address;
mod cluster_ca;
mod disk_setting;
mod disks;
mod former_vendors;
mod layout;
mod protection;
mod restore;
pub mod settings;
mod vendor;
mod vendor_port;

use crate::admin::{Credentials, local_gateway_url};
use crate::direct_agents::DirectAgents;
use crate::keygen::node::{create_for_node, read_keks};
use crate::service::layers::{invalid_settings, load, overrides_from};
use crate::service::root_keys::RootKeyFiles;
use crate::service::{Common, gateway, metad, recover, signals, vendor_agent};
use crate::{BadConfiguration, escape, process_metrics};
use anyhow::{Context as _, bail};
use disks::supervisor::Supervisor;
use disks::{Roster, Survey};
use settings::{NodeConfig, Settings};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use ullage_metad::config::{LastBackup, Surroundings};
use ullage_settings::Flags;
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::direct_metad::DirectMetad;
use ullage_transport::secret_file;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, Host, Service};
use vendor::{Vendor, wrong_join_key};

const ENROL_RETRY_DELAY: Duration = Duration::from_secs(10);

/// Follows the example of one server in `ullage node --help`.
pub const CLUSTER_HELP: &str = "For a cluster, run `ullage keygen --node node.secret`, copy that file to three machines, and run this on each with \
    its own --address:\n  ullage node --data ./node-data --secret-file node.secret --peers 10.0.0.1,10.0.0.2,10.0.0.3 --address 10.0.0.1";

/// Options of `ullage node`.
#[derive(Debug, clap::Args)]
pub struct Options {
    #[command(flatten)]
    common: Common,
    #[command(flatten)]
    recovery: recover::RecoveryFlags,
    #[command(flatten)]
    flags: Flags<Settings>,
}

impl Options {
    fn config(&self) -> anyhow::Result<NodeConfig> {
        let file = self.common.config.as_deref();
        let settings: Settings = load(file, overrides_from(&self.flags)?)?;
        Ok(settings
            .resolve()
            .map_err(|error| invalid_settings(file, &error))?)
    }
}

/// Runs `ullage node`.
pub fn run(options: Options) -> anyhow::Result<()> {
    let mut config = options.config()?;
    if config.secret_file.starts_with(&config.data) && !options.common.check_config {
        crate::data_directory::revoke_group_access(&config.secret_file)?;
    }
    let cas = match layout::needs_new_secret(&config)? && !options.recovery.recover_alone {
        true => None,
        false => Some(load_secrets(&mut config)?),
    };
    config
        .gateway
        .check_files()
        .map_err(|error| BadConfiguration(error.to_string()))?;
    layout::check(&config)?;
    let survey = if config.disks.is_empty() {
        None
    } else if options.common.check_config || options.recovery.recover_alone {
        Some(Survey::read(&config, cas.as_ref())?)
    } else {
        let Some(survey) = Survey::prepare(&config, cas.as_ref())? else {
            return Ok(());
        };
        Some(survey)
    };
    if let Some(name) = survey.as_ref().and_then(|it| it.previous_name(&config)) {
        config.set_default_name(name);
    }
    if config.restores {
        restore::recover_vendor(&mut config)?;
    }
    let disk_data = survey.as_ref().and_then(|it| it.evidence(&config));
    if let Some(cas) = &cas {
        cluster_ca::configure_vendor(&mut config, cas)?;
    }
    layout::prevent_second_cluster(&mut config, disk_data.is_some())?;
    if options.common.handle_check_config() {
        return Ok(());
    }
    let _lock = layout::open(&config)?;
    let cas = cas.map_or_else(|| create_secrets(&mut config), Ok)?;
    let devices = restore::devices(&config, survey.as_ref())?;
    restore::report_backups(&config, &devices);
    let roster = survey
        .map(|survey| Roster::open(&config, &cas, &survey))
        .transpose()?;
    let surroundings = layout::surroundings(&config, &cas, disk_data, roster.as_ref(), devices)?;
    if options.recovery.recover_alone {
        let not_a_peer = || {
            BadConfiguration(
                "--recover-alone: this node stores no metadata, because --peers does not list it".to_owned(),
            )
        };
        let settings = config.metad.as_ref().ok_or_else(not_a_peer)?;
        return recover::run(settings, &surroundings, options.recovery.accept_loss);
    }
    // Raft has its own threads, so that its heartbeats do not queue behind encryption and hashing.
    let metad_runtime = crate::runtime::start()?;
    let result = signals::serve(|stop| {
        serve(
            options,
            config,
            surroundings,
            roster,
            metad_runtime.handle(),
            stop,
        )
    });
    metad_runtime.shutdown_timeout(crate::runtime::EXIT_TIMEOUT);
    result
}

/// The notice is printed at once, because the file remains even if the start fails later.
fn create_secrets(config: &mut NodeConfig) -> anyhow::Result<ClusterCas> {
    create_for_node(&config.secret_file)?;
    println!(
        "secret file   created {}; keep a copy off this machine, because without it all stored data is lost",
        config.secret_file.display()
    );
    load_secrets(config)
}

fn load_secrets(config: &mut NodeConfig) -> anyhow::Result<ClusterCas> {
    let cas = check_secrets(&config.secret_file)?;
    let root = Credentials::from_secret_file(&config.secret_file)?;
    config.gateway.root_access_key = Some(root.access_key);
    config.gateway.root_secret_key = Some(root.secret_key.into());
    Ok(cas)
}

/// Validates the keys before the data directory is changed.
fn check_secrets(file: &Path) -> anyhow::Result<ClusterCas> {
    let invalid = |reason: String| BadConfiguration(format!("--secret-file {reason}"));
    if !file.is_dir() && !secret_file::is_combined(&secret_file::read(file).map_err(invalid)?) {
        bail!(invalid(format!(
            "{}: this is not the secret file of a node; create one with `ullage keygen --node FILE`",
            file.display()
        )));
    }
    let cas = ClusterCas::read(file).map_err(|TrustError::Unusable { reason, .. }| {
        invalid(format!("{reason} (while reading cluster_secret)"))
    })?;
    secret_file::read_key(file, "join_key")
        .map_err(|reason| invalid(format!("{reason} (while reading join_key)")))?;
    read_keks(file)?;
    Ok(cas)
}

/// Services that stop together.
#[derive(Default)]
struct ServiceGroup {
    stop: CancellationToken,
    tasks: JoinSet<anyhow::Result<()>>,
}

async fn serve(
    options: Options,
    config: NodeConfig,
    surroundings: Surroundings,
    roster: Option<Roster>,
    metad_runtime: &Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    // The first registry counts the errors that the process logs.
    let registry = process_metrics::registry("gateway")?;
    let [mut gateways, mut backups, mut vendors, mut metads] = <[ServiceGroup; 4]>::default();
    let former = layout::standalone_vendors(&config)?;
    let local = DirectAgents::sharing_at_most(config.gateway.upload_memory / 4);
    let direct = surroundings.direct.clone();
    let mut host = None;
    if let Some(roster) = roster.map(Arc::new) {
        signals::log_hangups("the list of disks changes only with a restart")?;
        let bound = Host::bind(config.agent.clone(), vendor_agent::environment(direct.clone())?).await;
        let host = host.insert(bound.map_err(vendor_agent::explain)?);
        for disk in &config.disks {
            let supervisor = Supervisor {
                settings: disk.clone(),
                is_device: config.is_device(&disk.path),
                agent: config.agent.clone(),
                host: Host::clone(host),
                local: local.clone(),
                roster: Arc::clone(&roster),
                replica: config.metad.as_ref().map(|_| surroundings.replica.clone()),
                stop: vendors.stop.clone(),
            };
            vendors
                .tasks
                .spawn(stop_node_on_failure(Box::pin(supervisor.run()), stop.clone()));
        }
    }
    print_banner(&config, &former);

    let environment = ullage_gateway::Environment {
        registry,
        local_agents: Some(Arc::new(local.clone())),
        machine: surroundings.disks.clone(),
        local_replica: config
            .metad
            .as_ref()
            .map(|settings| ullage_metad::server::gateway_claim(settings, &surroundings)),
        direct_metad: direct.clone(),
        machine_name: Some(config.agent.name.clone()),
        default_vendor_port: config.default_vendor_port,
        ..ullage_gateway::Environment::real()
    };
    if let Some(machine) = surroundings.disks.clone() {
        let banner =
            protection::print_when_known(config.secret_file.clone(), config.gateway.metad.clone(), machine);
        let banner = stop.clone().run_until_cancelled_owned(banner);
        gateways.tasks.spawn(async { banner.await.unwrap_or(Ok(())) });
    }
    if let Some(settings) = config.metad {
        let backup = finish_backup(surroundings.last_backup.clone(), backups.stop.clone());
        backups.tasks.spawn(backup);
        let service = metad::serve(settings, surroundings, metads.stop.clone());
        metads
            .tasks
            .spawn_on(stop_node_on_failure(service, stop.clone()), metad_runtime);
    }
    if !config.agent.device.is_empty() {
        let service = serve_vendor(
            config.agent,
            Arc::new(options),
            host,
            direct.clone(),
            local.clone(),
            vendors.stop.clone(),
        );
        vendors.tasks.spawn(stop_node_on_failure(service, stop.clone()));
    }
    for agent in former {
        let service = former_vendors::supervise(agent, direct.clone(), local.clone(), vendors.stop.clone());
        vendors.tasks.spawn(stop_node_on_failure(service, stop.clone()));
    }
    let key_files = RootKeyFiles::new(Some(&config.secret_file), Some(&config.secret_file));
    let service = gateway::serve(config.gateway, key_files, environment, gateways.stop.clone());
    gateways.tasks.spawn(stop_node_on_failure(service, stop.clone()));

    stop.cancelled().await;
    let mut result = Ok(());
    for mut group in [gateways, backups, vendors, metads] {
        group.stop.cancel();
        while let Some(ended) = group.tasks.join_next().await {
            result = result.and(ended.context("a service panicked").flatten());
        }
    }
    result
}

/// Lets the leader back up the gateway's last writes while the node's vendors still run.
async fn finish_backup(backup: LastBackup, stop: CancellationToken) -> anyhow::Result<()> {
    stop.cancelled().await;
    backup.request().await;
    Ok(())
}

async fn stop_node_on_failure(
    service: impl Future<Output = anyhow::Result<()>>,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    // The guard also covers a panic.
    let guard = stop.drop_guard();
    service
        .await
        .inspect_err(|error| tracing::error!("stopping the node: {}", crate::format_error_chain(error)))?;
    guard.disarm();
    Ok(())
}

/// Runs the main vendor, on the `host` of the node's disks if it has any. SIGHUP reloads its devices.
///
/// A vendor that was removed, is a clone or cannot enrol must not cost the cluster a metadata node, so it is no failure. A replaced machine
/// cannot enrol until the operator has removed the old vendor with its name.
async fn serve_vendor(
    config: AgentConfig,
    options: Arc<Options>,
    host: Option<Host>,
    direct: DirectMetad,
    local: DirectAgents,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    while !stop.is_cancelled() {
        let options = Arc::clone(&options);
        let new_devices = Some(vendor_agent::reload_devices_on_sighup(move || {
            Ok(options.config()?.agent.device)
        })?);
        let vendor = Vendor::new(&local, &stop);
        let start = match &host {
            Some(host) => host.start(config.clone(), new_devices, vendor.shutdown()),
            None => {
                let mut environment = vendor_agent::environment(direct.clone())?;
                environment.new_devices = new_devices;
                Service::start(config.clone(), environment, vendor.shutdown())
            }
        };
        match vendor.run(start, Box::pin(std::future::pending())).await {
            Ok(()) => break,
            // The error suggests emptying the devices, whose paths may now be disks too.
            Err(AgentError::Removed { .. }) if host.is_some() => {
                tracing::warn!(
                    "the vendor {} was removed, so --device can be dropped; the node continues with its disks",
                    config.name
                );
                break;
            }
            Err(reason @ AgentError::Removed { .. }) => {
                let directory = config.data.display();
                tracing::warn!(%reason, "the node continues without the vendor whose data directory is {directory}");
                break;
            }
            Err(error @ AgentError::Cloned { .. }) => {
                tracing::error!(%error, "the node continues without its vendor");
                break;
            }
            Err(error) if host.is_some() && error.is_storage_failure() => {
                let directory = config.data.display();
                tracing::error!(%error, "the node continues without the vendor in {directory}; run `ullage admin status` for the next step");
                break;
            }
            Err(error @ AgentError::Enrol(_)) => {
                tracing::error!(%error, "the node runs without its vendor; retrying");
                stop.run_until_cancelled(tokio::time::sleep(ENROL_RETRY_DELAY))
                    .await;
            }
            Err(AgentError::WrongJoinKey(reason)) => return Err(wrong_join_key(&reason)),
            Err(error) => return Err(vendor_agent::explain(error)),
        }
    }
    Ok(())
}

fn print_banner(config: &NodeConfig, former: &[AgentConfig]) {
    let gateway = &config.gateway;
    let scheme = if gateway.tls_cert_file.is_some() {
        "https"
    } else {
        "http"
    };
    println!(
        "S3 endpoint   {scheme}://{}   (region {})",
        gateway.listen, gateway.region
    );
    println!(
        "console       {}/console/",
        local_gateway_url(
            Some(&gateway.admin_listen.to_string()),
            gateway.admin_tls_cert_file.as_deref()
        )
    );
    println!("root keys     in {}", config.secret_file.display());
    match &config.metad {
        Some(metad) => println!("metadata      {}", metad.advertised()),
        None => println!("metadata      not on this node, because --peers does not list its address"),
    }
    for disk in &config.disks {
        println!("disk          {}:{}", config.agent.name, disk.path.display());
    }
    let main = Some(&config.agent).filter(|it| !it.device.is_empty());
    for agent in main.into_iter().chain(former) {
        println!("vendor        {}   (name {})", agent.advertise, agent.name);
    }
    let check = match config.has_peers {
        true => "A new cluster serves requests once all its peers have started. To check it",
        false => "To check the store",
    };
    println!(
        "\n{check}, run:\n  {} admin --data {}",
        crate::program_name(),
        escape::for_shell(&config.data.to_string_lossy())
    );
}
