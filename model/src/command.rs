//! All commands that can change the replicated state. A command is one Raft entry. It is encoded once, when
//! it is proposed, and is at most `limits::COMMAND_BYTES_MAX` long.
//!
//! Everything nondeterministic is passed in through the command: the random parts of ids, wall-clock times,
//! and choices such as which vendors' space to lock. `decide` only validates and applies them.

mod imported;
pub mod raise;
mod requested;
mod session;

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::adopt::OfferedCopy;
use crate::fat::backup_progress::BackupProgressRow;
use crate::fat::copies::AddCopy;
use crate::fat::damage::DamagedCopy;
use crate::fat::departure::DepartureChange;
use crate::fat::legacy::{ClassRow1, ClassRow2, ClassRow3};
use crate::fat::move_controls::{ControlChange, MoveKind};
use crate::fat::off_site::OffSiteCommand;
use crate::fat::query::DeletionPermit;
use crate::fat::retained::RetainedCommand;
use crate::fat::rows::{
    AuditOutcome, ChunkLocation, DeletionReceipt, DeviceReport, InlineRow, MemberRow, Selection, VendorState,
};
use crate::fat::vendor::RegisterRequest;
use crate::fat::vendor_backup::VendorBackupChange;
use crate::ids::{ClusterId, CopyId, Digest, Epoch, KekId, LeaseId, ReservationId, SessionId, VendorId};
use crate::namespace::lifecycle::LifecycleStep;
use crate::signature::PublicKey;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use session::SessionCommand;

/// One replicated command.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(
    clippy::large_enum_variant,
    reason = "nearly all commands are session commands, which are the largest variant"
)]
pub enum Command {
    /// The first command of a cluster. Rejected if the cluster is already initialised.
    Initialise {
        /// The cluster's permanent id.
        cluster: ClusterId,
        /// The initial classes, which must include `STANDARD`.
        classes: Vec<ClassRow1>,
        /// The inline settings, with `used_bytes` set to 0.
        inline: InlineRow,
    },
    /// Advances cluster time to `to`, unless it is already later, and runs the work that becomes due. The
    /// work is bounded by `limits::ROWS_PER_COMMAND`.
    Tick { to: ClusterTime },
    /// Registers the check value of a KEK. Returns the stored value, which the gateway compares with its own.
    CheckKek {
        kek: KekId,
        /// The check value that the gateway computed.
        value: Bytes,
    },
    /// Changes the size cap and the total budget for inline blobs. `used_bytes` is ignored.
    SetInline(InlineRow),
    /// Registers a vendor, or re-registers the vendor with the same public key.
    RegisterVendor(RegisterRequest),
    /// Records a significant change in a vendor's devices.
    UpdateDevices {
        vendor: VendorId,
        /// The complete current list of its devices.
        devices: Vec<DeviceReport>,
    },
    /// Marks a vendor as stale, dead or healthy.
    SetVendorState { vendor: VendorId, state: VendorState },
    /// Creates or changes a class at format level 1. `settings_version` is ignored, and a new one is
    /// assigned.
    SetClass(ClassRow1),
    OpenSession {
        /// The gateway's display name.
        gateway: String,
        /// See `SessionRow::instance`.
        instance: u64,
    },
    /// A session's keepalive. Discards the stored outcomes below `acknowledged_below`.
    RenewSession {
        session: SessionId,
        /// The gateway has received the outcomes of all lower sequence numbers.
        acknowledged_below: u64,
        /// See `SessionRow::observed_index`.
        observed_index: u64,
    },
    /// Ends a session, so that its further commands are rejected. Idempotent.
    EndSession { session: SessionId },
    /// Runs one bounded step of cleaning up an ended session's building blobs, manifests and leases. Returns
    /// `Reply::Progress`.
    AbandonStep { session: SessionId },
    /// Requests that a lease's session return the space that it has not assigned to any copy. The session
    /// sees the flag when it renews.
    RecallLease { lease: LeaseId },
    /// Sets a lease to closing if its deadline has passed or its session has ended. Idempotent. The leader
    /// does not propose this, because `Tick` and `AbandonStep` close such leases.
    ExpireLease { lease: LeaseId },
    /// Records that a vendor has confirmed the close of a lease, which frees the lease's uncommitted space on
    /// that vendor.
    ConfirmClose { lease: LeaseId, vendor: VendorId },
    /// Runs one bounded step of garbage collection: turns the copies of queued blobs into deletion orders,
    /// and pages of extents into unreferenced blobs. Returns `Reply::Progress`.
    CollectGarbage {
        /// Identifies the garbage that has no readers left. Garbage that may have readers is kept, however
        /// late this command is applied.
        permit: DeletionPermit,
    },
    /// Records that a vendor has durably deleted copies.
    AcknowledgeDeleted {
        vendor: VendorId,
        /// The (garbage index, copy) of each deletion order. Unknown orders are skipped.
        copies: Vec<(u64, CopyId)>,
    },
    /// Reports copies as damaged or lost.
    ReportDamaged {
        vendor: VendorId,
        copies: Vec<DamagedCopy>,
    },
    /// Wraps a session command, which is applied at most once.
    InSession {
        session: SessionId,
        /// Identifies the command within its session. A repeated sequence number returns the stored outcome.
        sequence: u64,
        command: SessionCommand,
    },
    /// Resolves a command whose outcome is unknown. Returns the stored outcome if there is one. Otherwise it
    /// marks the sequence number as abandoned, so that the command can never be applied, and returns
    /// `Reply::Abandoned`.
    Resolve {
        /// The session may have ended.
        session: SessionId,
        sequence: u64,
    },
    /// Registers or updates a metadata node at format level 1.
    SetMember {
        node: u64,
        /// See `MemberRow::address`.
        address: String,
        /// The public key that verifies the node's access tokens.
        issuer: PublicKey,
        /// The highest format level that the node supports.
        format_level: u32,
    },
    /// Records that a metadata node has left the membership. Idempotent.
    RemoveMember { node: u64 },
    /// Raises the format level, which selects the behaviour of `decide`. Rejected if any member does not
    /// support the new level.
    RaiseFormat { to: u32 },
    /// Creates an invitation for one vendor.
    Invite {
        /// BLAKE3 of the secret.
        secret: Digest,
        /// The invitation's TTL, in ms of cluster time.
        ttl_ms: u64,
    },
    /// Registers a vendor and consumes its invitation. A vendor whose public key is already registered needs
    /// no invitation. Returns `Reply::Vendor`.
    EnrolVendor {
        /// The vendor's description of itself.
        register: RegisterRequest,
        /// BLAKE3 of the secret that the vendor presented.
        invite: Option<Digest>,
    },
    /// Revokes a vendor permanently. Idempotent.
    RevokeVendor { vendor: VendorId },
    /// Marks damaged copies as good after their vendor, which reported them lost, has found and verified
    /// them. Idempotent.
    ReportFound {
        vendor: VendorId,
        /// At most `limits::COPIES_PER_BATCH`.
        copies: Vec<CopyId>,
    },
    /// Replaces `SetMember` from format level 2. `left` is ignored.
    SetMemberRow(MemberRow),
    /// Replaces `SetClass` from format level 3. The new rule also applies to existing chunks: see
    /// `PlacementScanRow`.
    SetClassRow(ClassRow2),
    /// Starts or cancels the drain of a vendor.
    DrainVendor {
        vendor: VendorId,
        /// `true` starts the drain, and `false` cancels it.
        drain: bool,
        /// Drains even if chunks are left with fewer copies than their classes require, but never below the
        /// write quorum.
        forced: bool,
    },
    /// Starts a maintenance window, during which the vendor is expected to be offline.
    MaintainVendor {
        vendor: VendorId,
        /// The duration from now, in ms of cluster time. 0 ends the window.
        ttl_ms: u64,
    },
    /// Declares a dead vendor lost, so that its chunks are re-replicated to other vendors.
    DeclareVendorLost { vendor: VendorId },
    /// Runs one bounded step of a vendor scan. Returns `Reply::Progress`.
    ScanVendor { vendor: VendorId },
    /// Runs one bounded step of the placement scan over all chunks. Returns `Reply::Progress`.
    ScanPlacement,
    /// Adds a copy for which a vendor has signed a receipt, and orders the deletion of any copy that becomes
    /// surplus.
    AddCopy(AddCopy),
    /// Drops a copy that blocks repair or a drain. The copy must either be damaged while another copy is
    /// readable, or be on a vendor under a forced drain while a write quorum of other copies is good.
    DropCopy {
        place: ChunkLocation,
        copy: CopyId,
        vendor: VendorId,
    },
    /// Removes the surplus copies of up to `limits::CHUNKS_PER_SCAN_STEP` chunks.
    RemoveSurplusCopies(Vec<ChunkLocation>),
    /// Records the software release of a vendor's agent.
    SetVendorRelease {
        vendor: VendorId,
        /// See `VendorReleaseRow::release`.
        release: String,
    },
    /// Records that a metadata backup has completed.
    NoteBackup {
        /// When the backup started.
        time: WallTime,
    },
    /// Raises the epoch above one that a vendor has seen in an earlier incarnation of the cluster: see
    /// `ids::ClusterIncarnation`.
    RaiseEpoch {
        /// The epoch that the vendor has seen.
        above: Epoch,
    },
    /// Allows vendors to delete copies from earlier epochs that the FAT does not reference.
    EndQuarantine {
        /// Proceeds even while chunks are lost.
        forced: bool,
    },
    /// Adopts quarantined copies of under-replicated chunks.
    AdoptCopies {
        /// The vendor that stores the copies.
        vendor: VendorId,
        /// At most `limits::CHUNKS_PER_SCAN_STEP`. Copies that are not needed are skipped.
        offered: Vec<OfferedCopy>,
    },
    /// Replaces `SetClassRow` from format level 5. Keeps the stored limit per owner.
    SetClassBounds(ClassRow3),
    /// Replaces `AddCopy` from format level 5, and also records how the vendor was selected.
    AddSelectedCopy(AddCopy, Selection),
    /// Like `AcknowledgeDeleted`, for copies of checked-out objects. The vendor's signed deletion receipt is
    /// stored for the user.
    AcknowledgeSigned {
        vendor: VendorId,
        /// As in `AcknowledgeDeleted`, but at most `limits::CHECKOUT_COPIES_PER_BATCH`.
        copies: Vec<(u64, CopyId)>,
        /// The proposer must have verified the signature.
        receipt: DeletionReceipt,
    },
    /// Runs one bounded step of pruning expired checkout records. Returns `Reply::Progress`.
    ForgetCheckouts,
    /// Replicates the leader's wall clock, and closes vendors' ledger periods from earlier days, in bounded
    /// steps. Returns `Reply::Progress`.
    CloseLedgerPeriods {
        /// The leader's wall-clock time.
        now: WallTime,
    },
    /// Moves a reservation's space to other vendors, because a vendor is offline, is leaving, or has lost
    /// capacity.
    PlaceReserved {
        reservation: ReservationId,
        /// The space to release, as (vendor, bytes).
        less: Vec<(VendorId, u64)>,
        /// The space to reserve instead, as (vendor, device class, bytes).
        more: Vec<(VendorId, String, u64)>,
    },
    /// Records the outcome of an audit.
    NoteAudit {
        vendor: VendorId,
        /// The copy that the vendor had to prove it stores.
        copy: CopyId,
        outcome: AuditOutcome,
    },
    /// Runs one bounded step of pruning old placement history. Returns `Reply::Progress`.
    ExpireHistory,
    /// Runs one bounded step of the work that lifecycle rules require.
    Lifecycle(LifecycleStep),
    /// Pauses, resumes or limits repair or rebalancing.
    ControlMoves { kind: MoveKind, change: ControlChange },
    /// Like `EnrolVendor` without an invitation, for a vendor that has a certificate but is unknown since a
    /// restore. Requires format level 7.
    ReadmitVendor(RegisterRequest),
    /// Changes a vendor's departure at its owner's request. Requires format level 7.
    ChangeDeparture {
        vendor: VendorId,
        change: DepartureChange,
    },
    /// Sets how long a vendor may be offline before it is declared lost. Requires format level 7.
    SetLostAfter {
        vendor: VendorId,
        /// 0 reverts to the cluster's timeout.
        offline_ms: u64,
    },
    /// Like `AddSelectedCopy`, for a shard that its vendor has rebuilt from other shards. Requires format level 7.
    AddRebuiltShard {
        /// Its `source` is one of the shards that were read.
        add: AddCopy,
        selection: Selection,
        /// The vendors of the other shards that were read.
        other_sources: Vec<VendorId>,
    },
    /// Records or rotates the cluster's CA. Requires format level 7.
    ChangeCa(crate::fat::cluster_ca::CaChange),
    /// Records the progress of the continuous backup. `None` stops monitoring it. Requires format level 7.
    SetBackupProgress(Option<BackupProgressRow>),
    /// Records a new leadership or a proven rollback. Requires format level 8.
    ChangeLineage(crate::fat::lineage::LineageChange),
    /// Sets `STANDARD`, unless a gateway has ever opened a session. Requires format level 8.
    SetFirstLayout(crate::fat::rows::ClassRow),
    /// A `Tick` with the leader's wall-clock time, which dates the log for point-in-time recovery. It ends no sessions.
    /// Requires format level 8.
    DatedTick { to: ClusterTime, date: WallTime },
    /// Enables, disables or records the backup on the store's own vendors. Requires format level 8.
    ChangeVendorBackup(VendorBackupChange),
    /// Records that the vendors have checked their copies against the restored metadata. Requires format level 8.
    FinishRestoreCheck,
    /// Sets the deletion delay, or erases retained data. Requires format level 8.
    Retained(RetainedCommand),
    /// Records the progress of the continuous backup to the named place. Requires format level 8.
    SetPlaceProgress(String, BackupProgressRow),
    /// Configures or advances the off-site copy. Requires format level 9.
    OffSite(OffSiteCommand),
}

impl Command {
    /// Whether this is one of the operator's commands, the only ones that a gateway may submit outside a
    /// session. All others belong to a session or are proposed by the metadata service itself.
    #[must_use]
    pub fn requires_operator(&self) -> bool {
        match self {
            Self::SetInline(_)
            | Self::SetClass(_)
            | Self::RaiseFormat { .. }
            | Self::RevokeVendor { .. }
            | Self::SetClassRow(_)
            | Self::DrainVendor { .. }
            | Self::MaintainVendor { .. }
            | Self::NoteBackup { .. }
            | Self::SetBackupProgress(_)
            | Self::SetPlaceProgress(..)
            | Self::ChangeVendorBackup(VendorBackupChange::SetEnabled(_))
            | Self::EndQuarantine { .. }
            | Self::SetClassBounds(_)
            | Self::ControlMoves { .. }
            | Self::ChangeDeparture {
                change: DepartureChange::Request | DepartureChange::Forget,
                ..
            }
            | Self::SetLostAfter { .. } => true,
            Self::Retained(command) => matches!(command, RetainedCommand::SetDelay { .. }),
            Self::OffSite(command) => !command.is_progress(),
            _ => false,
        }
    }
}

versioned!(Command);
