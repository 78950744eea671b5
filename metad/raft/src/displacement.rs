//! Detects that another process has taken this replica's place in the group.
//!
//! If a node starts once without its disk, the cluster replaces its replica with a new one at the same address. The returning disk
//! then holds a removed member, which is rebuilt like a damaged one. If a data directory is cloned, two processes have one node ID.
//! The one that the group does not list stops, because they could cast two votes in one term.

use super::core::Core;
use super::link::{Link, confirmed_leader};
use super::wire::PeerInfo;

const CLONE: &str = "its data directory is a clone";

/// Whether a replica that was quarantined for `reason` may be rebuilt. A clone may not, and neither may a replica of a
/// superseded incarnation: the operator must decide what becomes of them.
pub fn is_repairable(reason: &str) -> bool {
    !reason.starts_with(CLONE) && is_recoverable(reason)
}

/// Whether the operator may recover from such a replica. The supposed clone may be the original of a cloned majority, and have the
/// only copy of acknowledged writes.
pub fn is_recoverable(reason: &str) -> bool {
    !reason.starts_with("its data is stale")
}

/// Stops this replica if `peer` is the leader, and lists another process in its place.
pub(super) async fn check(core: &Core, link: &Link, peer: &PeerInfo) {
    let Some((leader, address)) = &peer.leader else {
        return;
    };
    if *leader != peer.node || core.me.cluster() != Some(peer.cluster) || diagnose(core, peer).await.is_none()
    {
        return;
    }
    // A deposed leader's membership may be out of date, so only one that is read after a quorum's confirmation counts.
    if let Some(confirmed) = confirmed_leader(&link.client, core.me.group, core.me.node, address).await
        && confirmed.node == *leader
        && let Some(reason) = diagnose(core, &confirmed).await
    {
        core.health.mark_untrusted(reason);
    }
}

async fn diagnose(core: &Core, leader: &PeerInfo) -> Option<String> {
    let own = &core.config.address;
    match leader.members.iter().find(|(node, _)| *node == core.me.node) {
        Some((node, listed)) => core
            .is_running_elsewhere(*node, listed, own)
            .await
            .then(|| format!("{CLONE} of that of the metadata node that is running at {listed}; a new node needs an empty data directory. If this is the original, keep its data, and see docs/operating/scaling.md")),
        None => leader.members.iter().any(|(_, address)| address == own).then(|| {
            format!("another replica has replaced it at {own}, probably because the node once started without this directory")
        }),
    }
}

impl Core {
    /// Whether `node` still runs at its `listed` address, in another process than the one that advertises `claimed`.
    pub(super) async fn is_running_elsewhere(&self, node: u64, listed: &str, claimed: &str) -> bool {
        listed != claimed
            && self
                .condition_at(node, listed)
                .await
                .is_some_and(|found| found.address != claimed)
    }
}
