//! `--recover-alone` and `--accept-loss`: reports the state of a surviving metadata replica, and continues from it after quorum is
//! permanently lost or the only replica is damaged.

use crate::runtime;
use anyhow::Context;
use std::path::Path;
use ullage_metad::config::{MetadFile, Surroundings};
use ullage_metad::raft::SurvivorSummary;
use ullage_metad::recover;
use ullage_metad::store::quarantine;
use ullage_transport::cluster_cas::ClusterCas;

// The flags that `ullage metad` and `ullage node` share.
#[derive(Debug, clap::Args)]
pub struct RecoveryFlags {
    /// Recover from the permanent loss of a majority of metadata nodes by making this node, which must be
    /// stopped, the only member, with all the data that it has. Without --accept-loss, only reports what it
    /// has and what may be lost.
    #[arg(long)]
    pub recover_alone: bool,
    /// Perform the recovery, and accept the loss of writes that this node lacks.
    #[arg(long, requires = "recover_alone")]
    pub accept_loss: bool,
}

/// Performs the recovery with `accept_loss`. Otherwise only reports what the recovery would do.
pub fn run(settings: &MetadFile, surroundings: &Surroundings, accept_loss: bool) -> anyhow::Result<()> {
    if !accept_loss {
        let remains = runtime()?.block_on(recover::inspect(&settings.data, &surroundings.mirror_site()))?;
        if let Some(reason) = quarantine::reason(&settings.data)? {
            println!("This replica is quarantined: {reason}.");
        }
        println!("{}", describe_loss(&remains));
        if remains.rollback_witness.is_some() {
            println!(
                "If a metadata node has those writes, recover from that node, even if its log is shorter."
            );
        }
        if settings.peers.len() > remains.members.len() {
            println!(
                "Warning: this replica knows fewer nodes than --peers lists. If it has returned to a snapshot from before they joined, \
                 a recovery loses every write since then. In that case, start all nodes with `--restore-from vendors` instead, \
                 and run `ullage admin restore status`."
            );
        }
        let members: Vec<String> = remains
            .members
            .iter()
            .map(|(address, is_voter)| format!("  {address}{}", if *is_voter { "" } else { " (non-voter)" }))
            .collect();
        println!(
            "{} contains the metadata of cluster {} up to log entry {}. The entries that are not \
             known to be committed ({}) would be kept.\nThe metadata nodes were:\n{}\n\nContinue with \
             this node alone only if the others are permanently lost. Recent writes that reached only \
             the other nodes will be lost, and vendors will quarantine their copies of that data. Nodes \
             that come back later must be started with empty data directories \
             (for `ullage node`, empty only DATA/metad: the rest holds chunks).\n\nNothing was changed. \
             To perform the recovery, add --accept-loss.",
            settings.data.display(),
            remains.cluster,
            remains.last_index,
            remains.uncommitted,
            members.join("\n"),
        );
        return Ok(());
    }
    let ca = ClusterCas::read(&settings.cluster_secret_file).context("cluster_secret_file")?;
    accept(&settings.data, surroundings, Some(&ca))?;
    println!(
        "From its next start, this node is the only metadata node of its cluster. Start it as usual, \
         then start the others with empty data directories \
             (for `ullage node`, empty only DATA/metad: the rest holds chunks)."
    );
    Ok(())
}

/// Continues from what is readable in the metadata directory `data`, and prints what was lost.
pub fn accept(data: &Path, surroundings: &Surroundings, ca: Option<&ClusterCas>) -> anyhow::Result<()> {
    println!("Verifying and replaying the metadata in {}.", data.display());
    if let Some(summary) =
        runtime()?.block_on(recover::recover_alone(data, &surroundings.mirror_site(), ca))?
    {
        println!(
            "Recovered the metadata up to log entry {}. {}",
            summary.last_index,
            describe_loss(&summary)
        );
    }
    println!(
        "Vendors will quarantine the chunks of any lost writes. The previous data is in {}; delete that once the store is healthy.\n\
         To restore such writes from a backup later, start with --restore-from, and with --restore-until at a time before this recovery. \
         That gives a preview, which `ullage admin restore status` describes.",
        data.join(recover::OLD_DATA_DIRECTORY).display()
    );
    Ok(())
}

fn describe_loss(summary: &SurvivorSummary) -> String {
    let is_outdated = summary.later_disk.is_some() || summary.rollback_witness.is_some();
    let mut stored = match summary.lost {
        Some(0) if is_outdated => "This replica is out of date.".to_owned(),
        Some(0) => "This replica's log is complete.".to_owned(),
        Some(lost) => format!("The last {lost} log entries that this replica had stored are lost."),
        None => "It is unknown whether this replica had stored more log entries.".to_owned(),
    };
    if let Some(witness) = &summary.rollback_witness {
        stored += &format!(" It was rolled back, and lacks writes that {witness} has seen.");
    }
    match &summary.later_disk {
        Some(disk) => format!(
            "{stored} The disk {disk} has seen later writes, which a recovery loses. The backup on the vendors may have them."
        ),
        None => stored,
    }
}
