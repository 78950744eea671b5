//! Rows that drive repair and rebalancing: the health of each chunk, the queue of unhealthy chunks, and the
//! plan for each vendor. All of them exist from format level 3 on.

use super::{ChunkRow, CopyState, Selection, VendorRow, VendorState};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{CopyId, Digest, VendorId};
use serde::{Deserialize, Serialize};

versioned!(ChunkCounts, PlacementScanRow as "SurveyRow", UnhealthyRow, VendorPlan);

/// The stored form of a chunk row: the chunk together with its repair state and history.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredChunk {
    /// The chunk and its copies.
    pub row: ChunkRow,
    /// The name of the class whose placement rule applies to the chunk. Empty until it is determined: see
    /// [`PlacementScanRow`].
    pub class: String,
    /// The health under which the chunk is counted in [`ChunkCounts`].
    pub health: Health,
    /// The most recent moves, oldest first; at most `limits::MOVES_KEPT`.
    pub moves: Vec<MoveRecord>,
    /// How the vendors were selected: first by the write, then by the moves whose copies still exist. There
    /// is at most one entry per copy, plus the entry for the write.
    pub selections: Vec<Selection>,
    /// The log index of the chunk's latest event: see [`super::EventRow`].
    pub event: Option<u64>,
    /// It is in the conversion queue, because its layout is not that of its class or it can be salvaged.
    pub unconverted: bool,
    /// Empty unless the chunk is lost: see [`crate::fat::salvage`].
    pub salvage: Vec<SalvageSource>,
    /// The margin under which the chunk is counted, in a store with disks.
    pub margin: Option<crate::fat::margin::Margin>,
    /// Set while the chunk is marked as retained for the deletion delay.
    pub retained: Option<Deletion>,
}

/// Identifies the moment at which a blob lost its last reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// With `number`, the key of the blob's entry in the garbage queue.
    pub index: u64,
    pub number: u32,
    pub time: ClusterTime,
    pub date: WallTime,
}

/// A quarantined copy or shard that, according to its vendor, a conversion of a lost chunk has written.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SalvageSource {
    pub vendor: VendorId,
    pub copy: CopyId,
    /// The vendor's claim, which nothing has verified.
    pub digest: Digest,
    pub device_class: String,
}

impl From<&StoredChunk> for ChunkRow {
    fn from(stored: &StoredChunk) -> Self {
        stored.row.clone()
    }
}

/// The health of a chunk, measured against its class. The unhealthy states are ordered from most to least
/// urgent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum Health {
    /// Not evaluated yet, because the chunk was stored before format level 3.
    #[default]
    Unknown,
    /// No copy is currently readable, or too few shards are.
    Lost,
    /// Only one of several copies is still readable, only as many shards as a read needs, or only the off-site copy.
    Last,
    /// Under-replicated: the chunk has more than one readable copy, but fewer than its class requires.
    Degraded,
    /// The chunk has enough copies, but some violate its class's placement rule.
    Misplaced,
    /// The chunk has enough copies, and all are correctly placed.
    Full,
    /// The chunk is unreferenced, and its copies are being deleted.
    Released,
    /// The chunk is retained, and either needs no repair or cannot be repaired. From format level 8.
    Retained,
    /// The chunk is retained, and is queued for repair behind all others. From format level 8.
    RetainedUnhealthy,
}

impl Health {
    /// The states that need repair, most urgent first. A lost chunk can only wait for a copy to come back
    /// online.
    pub const UNHEALTHY: [Self; 4] = [Self::Lost, Self::Last, Self::Degraded, Self::Misplaced];

    /// Whether the chunk has fewer readable copies than its class requires.
    #[must_use]
    pub fn lacks_copies(self) -> bool {
        matches!(self, Self::Lost | Self::Last | Self::Degraded)
    }

    /// Whether a chunk in this state needs repair.
    #[must_use]
    pub fn is_unhealthy(self) -> bool {
        Self::UNHEALTHY.contains(&self) || self == Self::RetainedUnhealthy
    }
}

/// The number of chunks in each [`Health`] state. Chunks that have not been evaluated yet are not counted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChunkCounts {
    pub full: u64,
    pub misplaced: u64,
    pub degraded: u64,
    pub last: u64,
    pub lost: u64,
}

impl ChunkCounts {
    /// Returns the counter for `health`, or `None` if that state is not counted.
    pub fn of(&mut self, health: Health) -> Option<&mut u64> {
        match health {
            Health::Unknown | Health::Released | Health::Retained | Health::RetainedUnhealthy => None,
            Health::Full => Some(&mut self.full),
            Health::Misplaced => Some(&mut self.misplaced),
            Health::Degraded => Some(&mut self.degraded),
            Health::Last => Some(&mut self.last),
            Health::Lost => Some(&mut self.lost),
        }
    }
}

/// An entry in the queue of unhealthy chunks. The key contains the health, the blob and the chunk index.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnhealthyRow {
    /// When the chunk entered this state.
    pub since: ClusterTime,
}

/// Why a copy was moved or re-replicated.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MoveReason {
    /// Copies were missing.
    Repair,
    /// A vendor is being drained.
    Drain,
    /// The chunk's class requires a different placement.
    Placement,
    /// A vendor sent an offload request.
    Offload,
    /// Another vendor had more free space.
    Balance,
    /// The chunk needed an off-site copy. From format level 9.
    OffSite,
}

impl MoveReason {
    /// All reasons, most urgent first.
    pub const ALL: [Self; 6] = [
        Self::Repair,
        Self::Drain,
        Self::Placement,
        Self::Offload,
        Self::Balance,
        Self::OffSite,
    ];

    /// Returns the name used in output and metrics.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Repair => "repair",
            Self::Drain => "drain",
            Self::Placement => "placement",
            Self::Offload => "relief",
            Self::Balance => "balance",
            Self::OffSite => "off_site",
        }
    }
}

/// One move in a chunk's history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveRecord {
    /// When the move was committed.
    pub at: ClusterTime,
    /// The source vendor.
    pub from: VendorId,
    /// The target vendor.
    pub to: VendorId,
    pub reason: MoveReason,
}

/// A maintenance window, during which the operator may take a vendor offline.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    /// Until this time, the vendor's chunks are not re-replicated when it is unresponsive.
    pub until: ClusterTime,
}

/// The progress of a scan over all copies on a vendor, which updates them to match the vendor's state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorScan {
    /// The last copy that was processed.
    pub after: Option<CopyId>,
}

/// The drain, maintenance and failure state of a vendor. A vendor without this row has nothing planned.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorPlan {
    /// When the drain started, if the vendor is being drained.
    pub drain: Option<ClusterTime>,
    /// The drain continues even if it leaves chunks with fewer copies than their classes require.
    pub forced: bool,
    pub maintenance: Option<Maintenance>,
    /// When the vendor was declared dead. `None` if it is online.
    pub silent: Option<ClusterTime>,
    /// The vendor was unresponsive for so long that it was declared lost, and its chunks are re-replicated.
    pub declared_lost: bool,
    /// The vendor scan in progress, if any.
    pub scan: Option<VendorScan>,
}

impl VendorPlan {
    /// Returns the effective state of the good copies on `vendor`, which must be the vendor that this plan
    /// belongs to.
    #[must_use]
    pub fn copy_state(&self, vendor: &VendorRow) -> CopyState {
        if self.declared_lost || vendor.state == VendorState::Revoked {
            CopyState::Offline
        } else if self.drain.is_some() {
            CopyState::Leaving
        } else {
            CopyState::Good
        }
    }

    /// Whether the operator allows new copies on the vendor at `now`.
    #[must_use]
    pub fn accepts_copies(&self, now: ClusterTime) -> bool {
        self.drain.is_none() && !self.in_maintenance(now)
    }

    /// Whether the vendor is in a maintenance window at `now`.
    #[must_use]
    pub fn in_maintenance(&self, now: ClusterTime) -> bool {
        self.maintenance.is_some_and(|it| now < it.until)
    }
}

/// The progress of a placement scan, which evaluates every chunk against its class. A scan runs after the
/// format level is raised to 3, and after a class changes. Chunks stored before level 3 do not record their
/// class, so they are assigned one whose rule they satisfy, preferring `STANDARD`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlacementScanRow {
    /// The key of the last chunk that was processed. Empty at the start.
    pub after: Vec<u8>,
    /// A class has changed since the scan started, so the scan restarts when it finishes.
    pub again: bool,
}
