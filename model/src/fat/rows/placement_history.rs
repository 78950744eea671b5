//! Rows of the placement history: changes to copies other than by writes and garbage collection, and changes
//! to the state of their vendors. From format level 5 on.

use super::{ChunkLocation, ChunkRow, CopyRow, CopyState, MoveReason};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{LeaseId, VendorId};
use serde::{Deserialize, Serialize};

/// The chunk or vendor that a history belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum HistorySubject {
    Chunk(ChunkLocation),
    Vendor(VendorId),
}

/// The changes that one command made to a chunk's copies or to a vendor. The key contains the command's log
/// index and the [`HistorySubject`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EventRow {
    /// The wall-clock time of the event.
    pub at: WallTime,
    /// The cluster time of the event.
    pub time: ClusterTime,
    /// The log index of the previous event, if any. That event may have been pruned.
    pub before: Option<u64>,
    /// In the order in which they were made.
    pub changes: Vec<PlacementChange>,
}

/// One change, with enough information to undo it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementChange {
    /// A copy was added to the chunk.
    Came {
        vendor: VendorId,
        /// The copy's placement lease.
        lease: LeaseId,
        /// The source vendor and the reason for the move. `None` if the copy was adopted from quarantine
        /// after a restore.
        moved: Option<(VendorId, MoveReason)>,
    },
    /// A copy became damaged or good again, or its deletion was ordered.
    Turned {
        vendor: VendorId,
        /// The copy's placement lease.
        lease: LeaseId,
        /// The previous state.
        was: CopyState,
        /// The new state.
        is: CopyState,
        /// The data is missing, usually along with its device, rather than damaged.
        lost: bool,
    },
    /// A copy was removed. Contains its last row.
    Gone(CopyRow),
    /// The effective state of a vendor's good copies changed, because the vendor is being drained, was
    /// declared lost or removed, or has returned.
    Counts {
        /// The previous state.
        was: CopyState,
        /// The new state.
        is: CopyState,
    },
    /// The chunk was converted to another layout. Contains its last row in the previous one.
    Recoded(Box<ChunkRow>),
}

/// The extent of the retained placement history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementHistoryRow {
    /// The number of retained events.
    pub events: u64,
    /// Events with a log index below this have been pruned.
    pub from: u64,
    /// The wall-clock time of the last pruned event.
    pub forgotten: WallTime,
    /// The cluster time of the last pruned event.
    pub time: ClusterTime,
}

versioned!(EventRow, PlacementHistoryRow as "PastRow");
