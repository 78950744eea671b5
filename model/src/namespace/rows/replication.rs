//! The replication status that a version stores.

use crate::ids::TargetId;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectReplication {
    /// Whether the version was created by replication from another store.
    pub is_replica: bool,
    /// One replica per target. Only the most recent `DESTINATIONS_MAX` are kept.
    pub replicas: Vec<Replica>,
}

/// The status of a version at one target.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replica {
    pub target: TargetId,
    pub state: ReplicaState,
    /// The version id at the target, once the version has been delivered.
    pub version: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReplicaState {
    /// Entries are queued. This is the number of the last one.
    Pending(u64),
    /// The replica is up to date.
    Completed,
    /// A transfer was abandoned. Only a resync clears this state.
    Failed,
}
