//! The messages with which vendors witness the history of the metadata. The leader signs its position, and the
//! vendor presents the last one in every heartbeat. See [`ullage_model::fat::lineage`].

use serde::{Deserialize, Serialize};
use ullage_model::fat::lineage::HistoryPosition;
use ullage_model::fat::query::ClosedLeases;
use ullage_model::ids::ClusterId;
use ullage_model::signature::{PublicKey, Signature};

const POSITION_CONTEXT: &[u8] = b"ullage history position 1\0";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessReport {
    /// Always true. Leaders of release 0.4.0 suspend deletions without it.
    pub is_present: bool,
    pub seen: Option<SignedPosition>,
    /// The number of quarantined copies from the current epoch.
    pub unknown_copies: u64,
    /// The size of the uncommitted copies whose deletion the vendor delays.
    pub leftover_bytes: u64,
    /// A leader of this epoch did not know of a lease, or of its closure, that the vendor had seen before.
    pub knows_lost_leases: bool,
    /// The last attempt to write the witness file failed.
    pub is_unsaved: bool,
    /// The last [`WitnessOrders::search`] that the vendor has completed.
    pub searched: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct WitnessOrders {
    /// The random ID of the leadership.
    pub leadership: Option<u64>,
    /// The leader's history is contradicted or not checked yet, so the vendor must delete nothing.
    pub suspends_deletion: bool,
    /// Replaces the position that the vendor presented. `None` keeps that one.
    pub position: Option<SignedPosition>,
    /// The operator allows the deletion of those copies under these leases that the FAT does not list.
    pub released: ClosedLeases,
    /// Some vendor disputes the history, so held leftovers stay until the operator releases them.
    pub keeps_leftovers: bool,
    /// The response's closed leases include everything that was committed before the heartbeat was sent.
    pub is_linearizable: bool,
    /// Identifies a request to offer all quarantined copies, now that the losses since a restore are known.
    pub search: Option<u64>,
}

/// A metadata node's statement that a position was committed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedPosition {
    pub cluster: ClusterId,
    /// Identifies the incarnation of the cluster.
    pub founded: u64,
    pub position: HistoryPosition,
    pub issuer: PublicKey,
    pub signature: Signature,
}

impl SignedPosition {
    /// Returns the bytes that the signature covers.
    #[must_use]
    pub fn signed_bytes(cluster: ClusterId, founded: u64, position: HistoryPosition) -> Vec<u8> {
        let numbers = [founded, position.leadership, position.index].map(u64::to_be_bytes);
        [POSITION_CONTEXT, &cluster.0.to_be_bytes(), numbers.as_flattened()].concat()
    }
}
