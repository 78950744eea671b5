//! What the metadata nodes report to each other about their storage. The leader turns these reports into health findings.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use ullage_model::cluster_time::WallTime;

/// A member's report about its own storage.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Condition {
    /// The address that the responding process advertises.
    pub address: String,
    pub damage: Option<String>,
    /// Why the last scrub could not be completed.
    pub scrub_error: Option<String>,
    pub sync_problem: Option<SyncProblem>,
    /// The directories that hold its earlier replicas.
    pub replaced: Vec<String>,
    /// The addresses of two processes with one node ID, as a phrase.
    pub clones: Option<String>,
    /// Why its file of known clones cannot be read.
    pub known_clones_error: Option<String>,
    /// Always `None`. Release 0.4.0 expects the field.
    pub restore_until: Option<WallTime>,
    /// The replica has stopped or is about to.
    pub is_leaving: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SyncProblem {
    /// All recent syncs of the log were slow.
    Slow { mean: Duration },
    /// A sync of the log has not returned.
    Stalled { running: Duration },
}
