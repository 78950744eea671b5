//! `ullage metad --recover-alone`: reports the state of a surviving metadata node, and makes it the only
//! member after quorum is permanently lost.

use anyhow::Context;
use ullage_metad::config::MetadFile;
use ullage_metad::recover;
use ullage_transport::cluster_cas::ClusterCas;

/// Performs the recovery with `accept_loss`. Otherwise only reports what the recovery would do.
pub fn run(settings: &MetadFile, accept_loss: bool) -> anyhow::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    if !accept_loss {
        let remains = runtime.block_on(recover::inspect(&settings.data))?;
        let members: Vec<String> = remains
            .members
            .iter()
            .map(|(address, is_voter)| format!("  {address}{}", if *is_voter { "" } else { " (non-voter)" }))
            .collect();
        println!(
            "{} contains the metadata of cluster {} up to log entry {}. {} of these entries are not \
             known to be committed; they would be kept.\nThe metadata nodes were:\n{}\n\nContinue with \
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
    let previous_data = runtime.block_on(recover::recover_alone(&settings.data, &ca))?;
    println!(
        "From its next start, this node is the only metadata node of its cluster. Start it as usual, \
         then start the others with empty data directories \
             (for `ullage node`, empty only DATA/metad: the rest holds chunks). Its previous data is in {}; delete that once \
         the cluster is healthy.",
        previous_data.display()
    );
    Ok(())
}
