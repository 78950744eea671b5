//! Connects a node's replica with the task that keeps shares of the secret file on the node's disks. The replica knows which failures the
//! store is meant to survive, and the task knows which of them the key survives. Only a single server needs either, so they never cross
//! the network.

use tokio::sync::watch;
use ullage_model::ids::VendorId;

#[derive(Clone, Debug, Default)]
pub struct KeyShares {
    /// `None` until the replica knows the voters.
    pub demand: watch::Sender<Option<KeyDemand>>,
    pub status: watch::Sender<KeyStatus>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyDemand {
    /// The node is the only voter, and its best-protected class survives `losses` failed disks.
    SingleServer { losses: u32 },
    /// Other machines have the secret file too.
    Cluster,
}

#[derive(Clone, Debug, Default)]
pub struct KeyStatus {
    /// The node has not read the shares yet.
    pub is_checking: bool,
    /// The failed disks that the key survives, including the one with the secret file. `None` if it does not depend on any.
    pub tolerated: Option<u32>,
    /// The disks on which that figure relies.
    pub holders: Vec<VendorId>,
    pub problem: Option<KeyProblem>,
}

/// Why the key survives fewer failures than the store is meant to.
#[derive(Clone, Debug)]
pub enum KeyProblem {
    /// The secret file is on a drive other than those of `/` and `--data`.
    KeptElsewhere,
    TooFewDrives,
    AwaitsPeers,
    /// The secret file can no longer be read.
    Unreadable,
    /// The disk and the cause.
    WriteFailed(String),
}
