//! The earlier layouts of the messages between the members of a group.

use crate::raft::wire::PeerInfo;
use serde::{Deserialize, Serialize};
use ullage_model::codec::{extends, follows, versioned};
use ullage_model::levels::BACKUP_LEVEL;

versioned!(PeerInfo1 as "who listens");

/// [`PeerInfo`] at format level 1.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PeerInfo1 {
    pub(super) node: u64,
    pub(super) cluster: u128,
    pub(super) group: u64,
    pub(super) initialised: bool,
    pub(super) leader: Option<(u64, String)>,
    pub(super) members: Vec<(u64, String)>,
}

extends!(PeerInfo1 { node, cluster, group, initialised, leader, members } by PeerInfo { origin: 0, founded: 0 });
follows!(PeerInfo after PeerInfo1, level BACKUP_LEVEL);
