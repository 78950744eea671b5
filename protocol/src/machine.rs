//! What a node reports about its `--disk` paths. Its gateway sends the report, because a path without a working disk has no
//! vendor that could send a heartbeat.

use serde::{Deserialize, Serialize};
use ullage_model::codec::versioned;
use ullage_model::ids::VendorId;

/// The disks of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineReport {
    /// The name of the node.
    pub machine: String,
    /// The advertised address of its metadata node, if it has one.
    pub metad: Option<String>,
    /// The drive that holds `--data`: see [`PathReport::drive`].
    pub data_drive: Option<String>,
    /// One entry for each `--disk`.
    pub disks: Vec<PathReport>,
}

versioned!(MachineReport);

/// The state of one `--disk` path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathReport {
    pub path: String,
    pub state: PathState,
    /// Why the path is not in use, and what the operator can do. Empty if it is starting or running.
    pub cause: String,
    /// The vendor that runs on the path, or last ran on it.
    pub vendor: Option<VendorId>,
    /// The physical drive where that is known, and otherwise the file system. Paths of one machine with the same value fail together.
    pub drive: Option<String>,
    /// The I/O errors and damaged copies that the disk has had since the node started.
    pub errors: u64,
}

/// Whether a `--disk` path is in use.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PathState {
    /// The disk is being opened, or waits for the metadata service.
    Starting,
    Running,
    /// The path does not exist, or nothing is mounted on it.
    Missing,
    /// The path holds no disk of Ullage, and the operator has to confirm that it may be used.
    Empty,
    /// An operation on the path has not returned.
    Hung,
    /// The disk returns errors, belongs to another store, or is a clone.
    Failed,
    /// The disk was drained and removed from the store.
    Removed,
}
