//! `ullage node`: its flags and its banner.

use crate::service::layers::{check_restartable, invalid_settings, load, overrides_from};
use crate::service::{Common, recover};
use crate::{banner, escape, mistakes};
use std::io::Write as _;
use std::sync::Arc;
use ullage_admin_api::protection::Protection;
use ullage_node::BadConfiguration;
use ullage_node::server::settings::{NodeConfig, Settings};
use ullage_node::server::{Checked, Intent, Notice};
use ullage_settings::Flags;
use ullage_vendor_agent::Config as AgentConfig;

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
        settings.check_owner()?;
        let config = settings
            .resolve()
            .map_err(|error| invalid_settings(file, &error))?;
        if config.metad.as_ref().is_some_and(|it| it.restore_from.is_some()) {
            check_restartable(file)?;
        }
        Ok(config)
    }
}

/// Runs `ullage node`.
pub fn run(options: Options) -> anyhow::Result<()> {
    mistakes::check_unused_variables::<Options, crate::standalone::Options>()?;
    let intent = Intent {
        checks_only: options.common.check_config,
        recovers: options.recovery.recover_alone,
    };
    let Some(checked) = Checked::new(options.config()?, intent)? else {
        return Ok(());
    };
    if options.common.handle_check_config() {
        return Ok(());
    }
    let node = checked.open(print)?;
    if intent.recovers {
        let not_a_peer = "--recover-alone: this node stores no metadata, because --peers does not list it";
        let (settings, surroundings) = node
            .replica()
            .ok_or_else(|| BadConfiguration(not_a_peer.to_owned()))?;
        return recover::run(settings, surroundings, options.recovery.accept_loss);
    }
    node.run(Arc::new(move || Ok(options.config()?.agent.device)), print)
}

fn print(notice: Notice<'_>) {
    match notice {
        Notice::SecretCreated(file) => println!(
            "secret file   created {}; keep a copy off this machine, because no backup can be restored without it",
            file.display()
        ),
        Notice::Starting { config, former } => print_banner(config, former),
        Notice::Protection(report, health) => {
            let lines = Protection::new(report, &health)
                .lines()
                .map(|(label, text)| format!("{label:14}{text}"));
            // Unlike the rest of the banner, this is printed while the node serves, so a failure must not change its exit status.
            if let Err(error) = writeln!(std::io::stdout(), "\n{}", lines.join("\n")) {
                tracing::warn!(%error, "cannot print the banner; `ullage admin status` shows the layout");
            }
        }
    }
}

fn print_banner(config: &NodeConfig, former: &[AgentConfig]) {
    let gateway = &config.gateway;
    let s3 = banner::urls(gateway.listen, gateway.tls_cert_file.as_deref());
    let admin = banner::urls(gateway.admin_listen, gateway.admin_tls_cert_file.as_deref());
    println!("S3 endpoint   {}   (region {})", s3.join("  "), gateway.region);
    println!("console       {}/console/", admin.join("/console/  "));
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
    let data = config.data.to_string_lossy();
    match &*data {
        ullage_admin_api::gateway::SERVICE_DATA => println!("\n{check}, run:\n  sudo ullage admin status"),
        _ => println!(
            "\n{check}, run:\n  {} admin --data {}",
            crate::program_name(),
            escape::for_shell(&data)
        ),
    }
}
