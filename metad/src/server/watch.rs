//! Follows a running replica: publishes its history to the node's other services, and notices peers that have missed
//! the start.

use super::evidence::Collector;
use crate::error::Error;
use crate::history;
use crate::node::Metad;
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_model::fat::query;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Returns when a peer refutes a sole voter. The node must then be started again, which decides what happens next.
pub(super) async fn until_refuted(metad: &Metad, collector: &Collector<'_>) {
    loop {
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

async fn is_refuted(metad: &Metad, collector: &Collector<'_>) -> Result<bool, Error> {
    let known = metad.history()?;
    let replica = &collector.surroundings.replica;
    replica.follow(metad.node(), collector.file.advertised(), known.as_ref());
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
