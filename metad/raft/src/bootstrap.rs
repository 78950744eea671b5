//! Creates a group, either empty or from a restored state.
//!
//! A restored state is installed as if it were a snapshot from the lost group's leader, and everything proceeds as after any other
//! snapshot. The new group gets a new Raft cluster id, so it rejects messages from any remaining nodes of the lost group, and those
//! nodes stop when they detect it ([`super::succession`]).

use super::core::{Core, stopped};
use super::snapshot::SnapshotMeta;
use super::state_machine::{APPLIED_ROW, MEMBERSHIP_ROW, Position};
use super::types::{LogId, StoredMembership, TypeConfig, Vote, encode};
use openraft::Membership;
use openraft::alias::SnapshotOf;
use openraft::impls::BasicNode;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::Arc;
use ullage_metad_store::{Error, Seed, run_blocking};

/// The state from which a node founds a group alone.
#[derive(Debug)]
pub struct RestoredState {
    pub seed: Seed,
    pub position: Position,
    /// The file that it was loaded from, which is deleted once the group is bootstrapped.
    pub recovery_file: Option<PathBuf>,
}

impl Core {
    /// Bootstraps a group of which this node is the only member, from the restored state if there is one, and otherwise empty.
    pub(super) async fn found_alone(&self) -> Result<(), Error> {
        self.adopt(self.me.cluster().unwrap_or(self.data.fresh_cluster()))
            .await?;
        let members = BTreeMap::from([(self.me.node, BasicNode::new(&self.config.address))]);
        let restored = self.restored().take();
        let Some(RestoredState {
            seed,
            position,
            recovery_file,
        }) = restored
        else {
            return self.raft.initialize(members).await.map_err(stopped);
        };
        let last: LogId = position.log_id;
        let voters: BTreeSet<u64> = members.keys().copied().collect();
        let membership = Membership::new(vec![voters], members).map_err(stopped)?;
        let membership = StoredMembership::new(Some(last), membership);
        let rows = vec![
            (APPLIED_ROW, encode(&position).map_err(stopped)?),
            (MEMBERSHIP_ROW, encode(&membership).map_err(stopped)?),
        ];
        let states = Arc::clone(&self.states);
        let snapshot = run_blocking(states.blocks(), move || states.seed_into_snapshot(seed, rows)).await??;
        let meta = SnapshotMeta {
            last_log_id: Some(last),
            last_membership: membership,
        };
        let vote = Vote::new_committed(last.leader_id.term, last.leader_id.node_id);
        let snapshot = SnapshotOf::<TypeConfig, _> { meta, snapshot };
        let installed = self.raft.install_full_snapshot(vote, snapshot).await;
        installed.map_err(stopped)?;
        if let Some(recovered) = recovery_file {
            run_blocking(self.states.blocks(), move || {
                std::fs::remove_file(&recovered).map_err(Error::io("remove", &recovered))
            })
            .await??;
        }
        // Raft would first wait for the lease of the leader that `vote` names.
        self.raft.trigger().elect(false).await.map_err(stopped)
    }

    /// The restored state, until the group is bootstrapped.
    pub(super) fn restored(&self) -> parking_lot::MutexGuard<'_, Option<RestoredState>> {
        self.restored.lock()
    }
}
