//! The messages for repair and rebalancing: orders to send a copy to another vendor and their results, a
//! vendor's offload request, the comparison of a local FAT with the FAT, and the overall repair status.

use crate::chunk::{ChunkHeader, ChunkRejection, SignedReceipts};
use crate::disks::SpaceReport;
use crate::scrub::ScrubReport;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::versioned;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::lost_after::LostAfter;
use ullage_model::fat::query::{UnderReplicatedChunk, UnderReplicatedCursor};
use ullage_model::fat::rows::{ChunkCounts, MoveReason, VendorPlan};
use ullage_model::health::{Annotation, HealthReport};
use ullage_model::ids::{ChunkId, ClusterIncarnation, CopyId, Digest, LeaseId, VendorId};
use ullage_model::traffic::TrafficReport;

/// The leader's response to a vendor that requests approval to shut down.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ShutdownApproval {
    /// The vendor may shut down now.
    Now,
    /// The vendor must wait, for the given reason, and repeat its request.
    NotYet(String),
}

/// The leader's order to a vendor to verify its copy and send it to another vendor. The order is repeated in
/// every heartbeat reply until the vendor reports its result.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendOrder {
    /// The source copy.
    pub copy: CopyId,
    /// The header to send before the data. Its route contains only the target vendor, and its owner is the
    /// leader's session.
    pub header: ChunkHeader,
    /// The BLAKE3 digest of the chunk's stored bytes, as recorded in the FAT. Data that does not match it is
    /// not sent.
    pub digest: Digest,
}

/// How a vendor schedules the moves in which it takes part.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveHints {
    /// The chunks and shards of the orders whose vendors all have fast links, so that many may run at once.
    pub batched: Vec<ChunkId>,
    /// The vendor takes part in moves, but none of them restores redundancy.
    pub is_routine: bool,
    /// The vendor's shards that batched rebuilds will read.
    pub source_shards: Vec<CopyId>,
    /// The bytes that other vendors have been ordered to send to it in batched moves.
    pub incoming_bytes: u64,
}

/// The result of a [`SendOrder`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendResult {
    /// The source copy.
    pub copy: CopyId,
    /// The target vendor.
    pub to: VendorId,
    /// The lease of the new copy. Together with the chunk id, it forms the new copy's id.
    pub lease: LeaseId,
    /// The target's signed receipt, or the reason why there is none. A problem with the source copy is
    /// reported as `ChunkRejection::CopyDamaged` or `NotFound`.
    pub result: Result<SignedReceipts, ChunkRejection>,
}

/// Why a vendor wants to offload copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum VendorPressure {
    /// Its devices are filled beyond its high-water mark.
    Full,
    /// A device no longer accepts writes, and may be about to fail.
    Device,
    /// Its write queue is longer than it can clear in a reasonable time.
    Queue,
}

/// A vendor's request to have copies moved to other vendors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OffloadRequest {
    pub reason: VendorPressure,
    /// The copies to move; at most `limits::COPIES_PER_OFFLOAD_REQUEST`. The vendor lists more once these
    /// have been moved.
    pub copies: Vec<CopyId>,
}

/// The copies that a vendor keeps although the FAT does not list them, because they are from an earlier
/// epoch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantineUsage {
    pub copies: u64,
    /// The space that they use on its devices.
    pub bytes: u64,
}

/// The progress of a vendor's scrubber.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScrubState {
    /// The seconds since the oldest of its devices' last complete scrubs. `None` if a device has had none.
    pub finished_ago_s: Option<u64>,
    /// The copies that the running scrubs have checked.
    pub copies: u64,
}

/// Offers quarantined copies, and requests the next page of under-replicated chunks.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferRequest {
    pub vendor: VendorId,
    /// At most `limits::COPIES_PER_BATCH`.
    pub offered: Vec<OfferedCopy>,
    /// Only chunks after this one. `None` starts from the beginning.
    pub after: Option<UnderReplicatedCursor>,
}

/// The reply to an [`OfferRequest`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferReply {
    /// The incarnation of the FAT that was queried. The vendor uses the reply only if this is the incarnation
    /// that it follows.
    pub incarnation: ClusterIncarnation,
    /// At most `limits::COPIES_PER_BATCH`.
    pub lacking: Vec<UnderReplicatedChunk>,
    /// Where to continue, if there may be more.
    pub next: Option<UnderReplicatedCursor>,
}

/// The leader's view of one vendor's part in repair and rebalancing.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorRepairStatus {
    pub vendor: VendorId,
    pub plan: VendorPlan,
    /// The recent rate of moves from this vendor.
    pub bytes_per_second: u64,
    /// The copies that are being moved from it.
    pub in_flight: u64,
    /// The progress of its scrubber, as last reported.
    pub scrub: ScrubState,
    /// The reason for its offload request, if it has one.
    pub pressure: Option<VendorPressure>,
    /// The software release of its agent. Empty if unknown.
    pub release: String,
    /// The leader's response, if the vendor has requested approval to shut down.
    pub leaving: Option<ShutdownApproval>,
    pub quarantined: QuarantineUsage,
}

/// The totals of the moves with one reason since this leader took over.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MoveStatistics {
    pub reason: MoveReason,
    /// The copies that were moved successfully.
    pub copies: u64,
    /// Their plaintext bytes.
    pub bytes: u64,
    /// The attempts that failed, and were or will be retried.
    pub failed: u64,
    /// The copies that are being moved.
    pub in_flight: u64,
}

/// The status of repair and rebalancing, which the leader returns at `routes::REPAIR_STATUS`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RepairStatusReply {
    /// The chunk counts by health. Always set.
    pub chunks: Option<ChunkCounts>,
    /// A scan is in progress, so the counts are incomplete.
    pub scanning: bool,
    /// The vendors that have a plan or take part in moves.
    pub vendors: Vec<VendorRepairStatus>,
    /// Moves by reason.
    pub moves: Vec<MoveStatistics>,
    /// The reasons why repairs are blocked, such as a zone without free space, each with the number of
    /// affected chunks among those last examined.
    pub waiting: Vec<(String, u64)>,
    /// The age of the oldest under-replicated chunk, in ms.
    pub oldest_ms: Option<u64>,
    /// When the last backup of the metadata started, if there was one.
    pub backup: Option<WallTime>,
    /// The health of the store. Always set.
    pub health: Option<HealthReport>,
    /// The actual space of vendors.
    pub space: SpaceReport,
    /// The urgent scrubs of each vendor, as last reported.
    pub scrubs: Vec<(VendorId, ScrubReport)>,
    /// The traffic of each vendor, as last reported.
    pub traffic: Vec<(VendorId, TrafficReport)>,
    /// The vendors that have their own timeout for being declared lost.
    pub lost_after: Vec<(VendorId, LostAfter)>,
    /// The vendors that have quarantined copies, or have not counted them since a restore.
    pub quarantine_holders: Vec<VendorId>,
    /// `None` in a store without disks.
    pub protection: Option<crate::protection::ProtectionReport>,
    /// `None` while the backup on vendors is disabled.
    pub vendor_backup: Option<crate::backup::VendorBackupStatus>,
    /// The estimated time until no chunk is under-replicated, in ms. `None` unless a repair is making progress.
    pub repair_time_left_ms: Option<u64>,
    /// One for each finding in `health`, in the same order.
    pub annotations: Vec<Annotation>,
    /// `None` if the store has neither an off-site class nor a friend.
    pub off_site: Option<crate::off_site::OffSiteStatus>,
}

versioned!(RepairStatusReply = 5 as "UpkeepReply", OfferRequest, OfferReply,);
