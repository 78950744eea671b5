//! Connects a node's replica with the task that keeps shares of the secret file on the node's disks. The replica knows which failures the
//! store is meant to survive, and the task knows which of them the key survives. Only a single server needs either, so they never cross
//! the network.

use tokio::sync::watch;
pub use ullage_metad_health::facts::{KeyProblem, KeyStatus};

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
