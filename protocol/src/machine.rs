//! What a node reports about its `--disk` paths. Its gateway sends the report, because a path without a working disk has no
//! vendor that could send a heartbeat.

use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use ullage_model::codec::versioned;
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_model::ids::VendorId;

/// The maximum number of `--disk` paths of one node.
pub const DISKS_MAX: usize = 256;

/// The state of a node's mirrors of the metadata. It is never sent.
#[derive(Clone, Debug, Default)]
pub struct MirrorStatus {
    /// The mirror is switched on, and no other voter is known.
    pub is_needed: bool,
    /// It is 0 with several voters, without disks, or if the mirror is switched off.
    pub wanted: usize,
    /// The disks that hold every acknowledged write.
    pub current: Vec<VendorId>,
    /// The attached disks that may hold files of a mirror, even of a dropped one.
    pub uncleared: Vec<VendorId>,
    /// For each encrypted mirror, the CAs of the secrets that open it.
    pub secrets: Vec<Vec<Fingerprint>>,
    /// The disk and the cause.
    pub last_failure: Option<String>,
    /// A rebuild could take a dropped mirror for a current one, so no client's change may be acknowledged.
    pub is_ambiguous: bool,
    /// The disks are too full for the wanted mirrors to grow.
    pub is_out_of_space: bool,
}

/// The disks of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MachineReport {
    /// The name of the node.
    pub machine: String,
    /// The advertised address of its metadata node, if it has one.
    pub metad: Option<String>,
    /// The drives below `--data`.
    pub data_drives: Drives,
    /// One entry for each `--disk`.
    pub disks: Vec<PathReport>,
}

/// The state of one `--disk` path.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PathReport {
    pub path: String,
    pub state: PathState,
    /// Why the path is not in use, and what the operator can do. Empty if it is starting or running.
    pub cause: String,
    /// The vendor that runs on the path, or last ran on it.
    pub vendor: Option<VendorId>,
    pub drives: Drives,
    /// The I/O errors and damaged copies that the disk has had since the node started.
    pub errors: u64,
    /// The node has just started, and it is no fault yet if the disk is not mounted or not in service.
    pub is_booting: bool,
    /// Set while the disk is starting, and the rebuild of its index makes progress.
    pub indexing: Option<Indexing>,
}

/// What stores a file system. Paths of one machine that have a name in common fail together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drives {
    /// The names of the drives if they are known, and otherwise the name of the file system, if any.
    pub names: BTreeSet<String>,
    /// If it is false, the file system may be on any drive of the machine.
    pub is_known: bool,
}

impl Drives {
    #[must_use]
    pub fn single(name: &str) -> Self {
        Self {
            names: [name.to_owned()].into(),
            is_known: true,
        }
    }
}

/// The progress of a vendor that rebuilds its index from its disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Indexing {
    /// A node that has lost `--data` lacks [`PathReport::vendor`] until the vendor has registered.
    pub vendor: VendorId,
    pub seconds_left: u64,
}

versioned!(MachineReport = 2, Indexing);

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

/// The leader's view of all disks, sorted by machine and path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskList {
    pub disks: Vec<DiskStatus>,
}

versioned!(DiskList);

/// A disk of the store, or a `--disk` path without one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskStatus {
    pub machine: String,
    pub path: String,
    pub state: DiskState,
    /// Why it is not working or why its drain is blocked, if that is known.
    pub cause: String,
    pub vendor: Option<VendorId>,
    /// The vendor's name, or empty.
    pub name: String,
    /// Also set while a fault determines `state`.
    pub is_draining: bool,
    pub capacity_bytes: u64,
    pub used_bytes: u64,
    /// `None` without a report from its node.
    pub errors: Option<u64>,
    pub scrubbed_ago_s: Option<u64>,
    pub has_mirror: bool,
}

/// Combines a [`PathState`] with the state of the vendor.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum DiskState {
    Online,
    Starting,
    Draining,
    ReadOnly,
    /// Its vendor is out of service, and no node reports why.
    #[default]
    Offline,
    Missing,
    Empty,
    Hung,
    Failed,
    /// A new disk runs at its path.
    Replaced,
    Removed,
}

impl DiskState {
    /// The value of the JSON field and of the metric's label.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Online => "online",
            Self::Starting => "starting",
            Self::Draining => "draining",
            Self::ReadOnly => "read-only",
            Self::Offline => "offline",
            Self::Missing => "missing",
            Self::Empty => "empty",
            Self::Hung => "hung",
            Self::Failed => "failed",
            Self::Replaced => "replaced",
            Self::Removed => "removed",
        }
    }
}
