//! `ullage node`: runs a gateway, a vendor agent and, optionally, a metadata node in one process.
//!
//! The services keep their own ports, certificates and metrics, so the rest of a cluster cannot distinguish them from separate
//! processes. Only the chunks that the gateway exchanges with its own vendor bypass the network.
//!
//! All services start at once, because each waits for the others anyway. They stop one after the other: requests in progress need the
//! vendor, and the vendor needs the metadata service to approve its shutdown. If one fails, the others are stopped too, so that a
//! service manager restarts the whole node. A damaged metadata replica is no such failure: it is rebuilt while the others keep running.

mod address;
mod cluster_ca;
mod layout;
pub mod settings;

use crate::admin::{Credentials, local_gateway_url};
use crate::direct_agents::DirectAgents;
use crate::keygen::node::read_keks;
use crate::service::layers::{invalid_settings, load, overrides_from};
use crate::service::root_keys::RootKeyFiles;
use crate::service::{Common, gateway, metad, recover, signals, vendor_agent};
use crate::{BadConfiguration, escape, process_metrics};
use anyhow::{Context as _, bail};
use settings::{NodeConfig, Settings};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use ullage_model::limits::FORMER_STANDALONE_RACK;
use ullage_settings::Flags;
use ullage_transport::certificate_authority::TrustError;
use ullage_transport::cluster_cas::ClusterCas;
use ullage_transport::secret_file;
use ullage_vendor_agent::{AgentError, Config as AgentConfig, Service};

const ENROL_RETRY_DELAY: Duration = Duration::from_secs(10);

/// The end of `ullage node --help`.
pub const EXAMPLE_HELP: &str = "Example: run `ullage keygen --node node.secret`, copy that file to three machines, and run this on each with \
    its own --address:\n  ullage node --data ./node-data --secret-file node.secret --peers 10.0.0.1,10.0.0.2,10.0.0.3 --address 10.0.0.1";

/// Options of `ullage node`.
#[derive(Debug, clap::Args)]
#[command(mut_args(settings::under_service_heading()))]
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
    let cas = check_secrets(&config.secret_file)?;
    let root = Credentials::from_secret_file(&config.secret_file)?;
    config.gateway.root_access_key = Some(root.access_key);
    config.gateway.root_secret_key = Some(root.secret_key.into());
    config
        .gateway
        .check_files()
        .map_err(|error| BadConfiguration(error.to_string()))?;
    layout::check(&config)?;
    cluster_ca::configure_vendor(&mut config, &cas)?;
    layout::prevent_second_cluster(&mut config)?;
    if options.common.handle_check_config() {
        return Ok(());
    }
    let _lock = layout::open(&config)?;
    if options.recovery.recover_alone {
        let not_a_peer = || {
            BadConfiguration(
                "--recover-alone: this node stores no metadata, because --peers does not list it".to_owned(),
            )
        };
        let settings = config.metad.as_ref().ok_or_else(not_a_peer)?;
        return recover::run(
            settings,
            &layout::surroundings(&config),
            options.recovery.accept_loss,
        );
    }
    // Raft has its own threads, so that its heartbeats do not queue behind encryption and hashing.
    let metad_runtime = crate::runtime::start()?;
    signals::serve(|stop| serve(options, config, metad_runtime.handle(), stop))
}

/// Validates the keys before the data directory is changed.
fn check_secrets(file: &Path) -> anyhow::Result<ClusterCas> {
    let invalid = |reason: String| BadConfiguration(format!("--secret-file {reason}"));
    if !secret_file::is_combined(&secret_file::read(file).map_err(invalid)?) {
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
    metad_runtime: &Handle,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    // The first registry counts the errors that the process logs.
    let registry = process_metrics::registry("gateway")?;
    let mut agents = vec![(config.agent.clone(), Some(Arc::new(options)))];
    agents.extend(
        layout::standalone_vendors(&config)?
            .into_iter()
            .map(|agent| (agent, None)),
    );
    print_banner(&config, agents.iter().map(|(agent, _)| agent));

    let [mut gateways, mut vendors, mut metads] = <[ServiceGroup; 3]>::default();
    let surroundings = layout::surroundings(&config);
    if let Some(settings) = config.metad {
        let service = metad::serve(settings, surroundings, metads.stop.clone());
        metads
            .tasks
            .spawn_on(stop_node_on_failure(service, stop.clone()), metad_runtime);
    }
    let local = DirectAgents::sharing_at_most(config.gateway.upload_memory / 4);
    for (agent, options) in agents {
        let service = serve_vendor(agent, options, local.clone(), vendors.stop.clone());
        vendors.tasks.spawn(stop_node_on_failure(service, stop.clone()));
    }
    let key_files = RootKeyFiles::new(Some(&config.secret_file), Some(&config.secret_file));
    let service = gateway::serve(
        config.gateway,
        key_files,
        Some(Arc::new(local)),
        registry,
        gateways.stop.clone(),
    );
    gateways.tasks.spawn(stop_node_on_failure(service, stop.clone()));

    stop.cancelled().await;
    let mut result = Ok(());
    for mut group in [gateways, vendors, metads] {
        group.stop.cancel();
        while let Some(ended) = group.tasks.join_next().await {
            result = result.and(ended.context("a service panicked").flatten());
        }
    }
    result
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

/// Runs a vendor agent, which the gateway calls directly for as long as it runs. With `options`, SIGHUP reloads its devices.
///
/// A vendor that was removed, is a clone or cannot enrol must not cost the cluster a metadata node, so it is no failure. A replaced machine
/// cannot enrol until the operator has removed the old vendor with its name.
async fn serve_vendor(
    config: AgentConfig,
    options: Option<Arc<Options>>,
    local: DirectAgents,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    while !stop.is_cancelled() {
        let mut environment = vendor_agent::environment()?;
        if let Some(options) = options.clone() {
            let load_devices = move || Ok(options.config()?.agent.device);
            environment.new_devices = Some(vendor_agent::reload_devices_on_sighup(load_devices)?);
        }
        let serving = async {
            let service = Service::start(config.clone(), environment, stop.clone()).await?;
            let agent = Arc::clone(service.agent());
            local.add(&agent);
            let ended = service.wait().await;
            local.remove(&agent);
            ended
        };
        match serving.await {
            Ok(()) | Err(AgentError::Stopped) => break,
            Err(reason @ AgentError::Removed { .. }) => {
                let directory = config.data.display();
                tracing::warn!(%reason, "the node continues without the vendor whose data directory is {directory}");
                break;
            }
            Err(error @ AgentError::Cloned { .. }) => {
                tracing::error!(%error, "the node continues without its vendor");
                break;
            }
            Err(error) if config.rack == FORMER_STANDALONE_RACK && error.is_storage_failure() => {
                let directory = config.data.display();
                tracing::error!(%error, "the node continues without the vendor in {directory}; run `ullage admin status` for the next step");
                break;
            }
            Err(error @ AgentError::Enrol(_)) => {
                tracing::error!(%error, "the node runs without its vendor; retrying");
                stop.run_until_cancelled(tokio::time::sleep(ENROL_RETRY_DELAY))
                    .await;
            }
            // A node that stores metadata accepts its own key, so this stops no metadata node.
            Err(AgentError::WrongJoinKey(reason)) => bail!(BadConfiguration(format!(
                "cannot join the cluster with the join key in --secret-file: {reason}\nWhat to do: copy the secret file from another node. \
                 Separate metadata nodes need its join key in their `join_key_file`"
            ))),
            Err(error) => return Err(vendor_agent::explain(error)),
        }
    }
    Ok(())
}

fn print_banner<'a>(config: &NodeConfig, agents: impl Iterator<Item = &'a AgentConfig>) {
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
    for agent in agents {
        println!("vendor        {}   (name {})", agent.advertise, agent.name);
    }
    println!(
        "\nA new cluster serves requests once all its peers have started. To check it, run:\n  {} admin --data {}",
        crate::program_name(),
        escape::for_shell(&config.data.to_string_lossy())
    );
}
