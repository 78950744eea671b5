//! Follows a running replica: publishes its history to the node's other services, and notices peers and mirrors that have missed
//! the start.

use super::evidence::Collector;
use super::restore_setting::RestoreSetting;
use crate::error::Error;
use crate::history::{self, Restore};
use crate::node::Metad;
use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;
use ullage_model::fat::query;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns when a peer refutes a sole voter, or a restore may have become necessary or unnecessary. The node must then be started again,
/// which decides what happens next.
pub(super) async fn until_refuted(metad: &Metad, collector: &Collector<'_>) {
    let mut is_setting_unused = collector.restore == Some(Restore::Newest);
    loop {
        if is_setting_unused && is_serving(metad) {
            let setting = RestoreSetting::load(&collector.file.data, collector.databases.blocks());
            if let Ok(mut setting) = setting.await {
                setting.record_use().await;
                is_setting_unused = false;
            }
        }
        match is_refuted(metad, collector).await {
            Ok(true) => return,
            Ok(false) => {}
            Err(error) => {
                tracing::warn!(%error, "cannot compare the history of the metadata with the peers'; retrying")
            }
        }
        metad.pause(POLL_INTERVAL).await;
    }
}

/// A standalone store has its keys only once its vendors have reported and its gateway has started.
fn is_serving(metad: &Metad) -> bool {
    metad.has_backup_keys() && metad.is_witnessed() && matches!(metad.rollback(), Ok(None))
}

async fn is_refuted(metad: &Metad, collector: &Collector<'_>) -> Result<bool, Error> {
    let known = metad.history()?;
    let replica = &collector.surroundings.replica;
    replica.follow(metad.node(), collector.file.advertised(), known.as_ref());
    if replica.is_withdrawn() {
        tracing::warn!("interrupting the restore, because a late disk may make the metadata mirror usable");
        return Ok(true);
    }
    if let Some(known) = &known
        && metad.lacks_quorum.load(Ordering::Relaxed)
        && collector
            .are_peers_restoring(metad.group.identity(), known.incarnation)
            .await?
        && replica.is_first_restart_for_peers()
    {
        tracing::warn!(
            "most other metadata nodes are empty; restarting this one to check whether it was rolled back too"
        );
        return Ok(true);
    }
    let Some(known) = known
        .filter(|known| known.is_sole_voter && collector.has_peers() && metad.active_leadership().is_some())
    else {
        return Ok(false);
    };
    // Raft compares the members' histories.
    let members = || -> Result<BTreeSet<u64>, Error> {
        let mut nodes: BTreeSet<u64> = query::members(&**metad.stale())?
            .iter()
            .map(|row| row.node)
            .collect();
        nodes.extend(metad.group.members().members.iter().map(|member| member.node));
        Ok(nodes)
    };
    let mut probe = collector.probe(metad.group.identity(), known.incarnation)?;
    probe.ignored = members()?;
    let peers = collector.peers(&probe).await;
    let (names, witnesses): (Vec<_>, Vec<_>) = peers.into_iter().unzip();
    // A peer that has joined meanwhile has later entries of this history.
    let Some(witness) = history::refutation(&known, &witnesses) else {
        return Ok(false);
    };
    if members()? != probe.ignored {
        return Ok(false);
    }
    tracing::error!(
        "the metadata was rolled back: {} has seen later writes; restarting this metadata node",
        names[witness]
    );
    Ok(true)
}
