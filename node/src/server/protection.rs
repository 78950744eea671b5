//! Completes the banner of a node with disks: the layout, the usable space and the failures that the store survives.

use super::{Notice, Notify};
use anyhow::Context as _;
use std::path::PathBuf;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use ullage_gateway::Environment;
use ullage_gateway_core::cluster::instance::Instance;
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_protocol::machine::{MachineReport, PathState};
use ullage_protocol::protection::ProtectionReport;
use ullage_transport::cluster_cas::ClusterCas;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long disks, peers and mirrors may take to come up before the figures are printed without them.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// The same while disks are known to be starting, which may include rebuilding their indexes.
const CHECKING_TIMEOUT: Duration = Duration::from_secs(120);

/// Reports the figures once the leader knows them, which in a new cluster is after all peers have started.
pub(super) async fn report_when_known(
    secret_file: PathBuf,
    peers: Vec<String>,
    machine: watch::Receiver<MachineReport>,
    notify: Notify,
) -> anyhow::Result<()> {
    let environment = Environment::real();
    let cas = ClusterCas::read(&secret_file).context("cannot read --secret-file")?;
    let instance = Instance::ephemeral(&*environment.random).number();
    let connections = ullage_gateway::connect(cas, &peers, instance, &environment)?;
    let mut first_report = None;
    let notice = loop {
        let is_starting = machine
            .borrow()
            .disks
            .iter()
            .any(|path| path.state == PathState::Starting);
        sleep(POLL_INTERVAL).await;
        let status = connections.metad.repair_status().await;
        match status.map(|reply| (reply.protection, reply.health)) {
            Ok((Some(report), health)) => {
                let timeout = if is_starting || report.checking {
                    CHECKING_TIMEOUT
                } else {
                    START_TIMEOUT
                };
                let deadline = *first_report.get_or_insert_with(Instant::now) + timeout;
                if (!is_starting && is_complete(&report)) || Instant::now() >= deadline {
                    break Notice::Protection(report, health.unwrap_or_default());
                }
            }
            Ok((None, _)) => {}
            Err(error) => {
                tracing::debug!(%error, "cannot query the protection report for the banner; retrying")
            }
        }
    };
    notify(notice);
    Ok(())
}

fn is_complete(report: &ProtectionReport) -> bool {
    let has_metadata_copies = report.metadata.machines > 0 || report.metadata.disks >= report.data.disks;
    !report.checking
        && report.disks_online == report.disks
        && report.written_as == Some(report.layout)
        && has_metadata_copies
}
