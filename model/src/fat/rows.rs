//! The rows of the FAT: vendors, space, classes, sessions, leases, chunks with their copies, and deletion
//! orders. [`super::keys`] describes their keys.

mod audit;
mod checkout;
mod chunk;
mod class;
mod device;
mod ledger;
mod location;
mod placement_history;
mod repair;
mod reservation;
mod selection;
mod stripe;
mod trust;

use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::ids::{BlobId, ClusterId, Epoch, LeaseId, ManifestId, SessionId, UploadId, VendorId};
use crate::signature::PublicKey;
use serde::{Deserialize, Serialize};

pub use audit::{OutstandingChallenge, StandingRow};
pub use checkout::{
    CheckoutCounts, CheckoutId, CheckoutLocation, CheckoutReceiptRow, CheckoutRow, CheckoutVendor,
    DeletionReceipt, DeletionReceiptRow, SharedBytesRow,
};
pub use chunk::{ChunkRow, Contents, CopyKind, CopyRow};
pub use class::{PlacementConstraints, default_write_quorum};
pub use device::{Characteristics, DeviceReport, DeviceState, OUTBOUND_ONLY_ADDRESS};
pub use ledger::{
    AuditOutcome, Audits, ClosedPeriodRow, DeviceClassUsage, OpenPeriodRow, Tally, UptimeSample, WallRow,
};
pub use location::{DiskLocation, Location};
pub use placement_history::{EventRow, HistorySubject, PlacementChange, PlacementHistoryRow};
pub use repair::{
    ChunkCounts, Deletion, Health, Maintenance, MoveReason, MoveRecord, PlacementScanRow, SalvageSource,
    StoredChunk, UnhealthyRow, VendorPlan, VendorScan,
};
pub use reservation::{LeaseOriginRow, ReservationRow, VendorReservation};
pub use selection::{ChunkNote, EvaluatedVendor, Selection, Verdict};
pub use stripe::{ErasureCode, Stripe, StripeShape};
pub use trust::{Probation, Terms, TrustRow};

/// The cluster's identity, epoch and format level.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRow {
    /// Never changes.
    pub cluster: ClusterId,
    /// Raised by a restore or a lost-quorum recovery.
    pub epoch: Epoch,
    /// Selects the behaviour of `decide`. It is raised once every member supports the new level.
    pub format_level: u32,
}

/// The last backup of the metadata.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRow {
    /// When it started, by the wall clock of the node that took it. For display only.
    pub time: WallTime,
}

/// When the table was last restored or recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct IncarnationRow {
    /// By the wall clock of the node that did it; see [`crate::ids::ClusterIncarnation`].
    pub time: WallTime,
}

/// The operator's decision about quarantined copies: see [`super::epoch`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuarantineRow {
    /// Copies from epochs before this one may be deleted if the FAT does not reference them.
    pub ends: Epoch,
}

/// A metadata node's description of itself. Raft manages the membership.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberRow {
    /// Generated together with its data directory.
    pub node: u64,
    /// The `host:port` at which gateways and vendor agents reach it. Empty in standalone mode.
    pub address: String,
    /// The public key that verifies its access tokens.
    pub issuer: PublicKey,
    /// The highest format level that it supports.
    pub format_level: u32,
    /// When it left the membership. Its access tokens stay valid until they expire.
    pub left: Option<ClusterTime>,
    /// The software release that it runs, for display. Empty if it has not reported one.
    pub release: String,
}

/// An operator's invitation for one vendor. The row's key contains the BLAKE3 digest of the join token's
/// secret.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InviteRow {
    /// The invitation is invalid from this time on.
    pub expires: ClusterTime,
    /// The owner and the probation of the vendor that uses it.
    pub terms: Terms,
    /// That vendor holds only off-site copies.
    pub is_off_site: bool,
}

/// The counters from which ids are allocated. Each holds the next value; see [`Epoch::id`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CountersRow {
    pub vendor: u64,
    pub bucket: u64,
    /// User 0 is the root user, who needs no row.
    pub user: u64,
    pub session: u64,
    pub lease: u64,
    pub manifest: u64,
    pub upload: u64,
}

/// Settings and usage for inline blobs, which are stored in the FAT itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InlineRow {
    /// The largest plaintext that is stored inline, at most `limits::INLINE_BYTES_MAX`. 0 disables inlining.
    pub cap_bytes: u64,
    /// The limit on the total bytes stored inline.
    pub budget_bytes: u64,
    /// The bytes currently stored inline.
    pub used_bytes: u64,
}

/// A vendor's liveness and admission state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum VendorState {
    /// Heartbeats arrive on time.
    #[default]
    Healthy,
    /// Heartbeats are late. No new space is locked on it.
    Stale,
    /// No heartbeat for the whole dead interval. Its copies count as lost until it returns.
    Dead,
    /// Permanently revoked by an operator. No other service communicates with it, and its copies count as
    /// lost.
    Revoked,
}

/// A storage node: a server that offers space to the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorRow {
    pub vendor: VendorId,
    /// The display name.
    pub name: String,
    /// The key that verifies its receipts.
    pub public_key: PublicKey,
    /// Its location, owner and price.
    pub characteristics: Characteristics,
    /// Its devices as last committed. `free` is soft state, and keeps the value that it had then.
    pub devices: Vec<DeviceReport>,
    pub state: VendorState,
    /// When it first registered.
    pub registered: ClusterTime,
}

/// The software release of a vendor's agent. Stored from format level 4.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VendorReleaseRow {
    /// The version, as printed by `ullage --version`.
    pub release: String,
}

/// The space of one vendor in one device class, in bytes. free = capacity − reserved − leased − used −
/// deleting. When a device is lost, the capacity may fall below the sum of the others, and then nothing is
/// free.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SpaceRow {
    /// The total offered by devices that are not gone.
    pub capacity: u64,
    /// Locked by provisional FATs, and not committed.
    pub leased: u64,
    /// Committed: occupied by copies in the final FAT.
    pub used: u64,
    /// Deletion was ordered, and has not been acknowledged yet.
    pub deleting: u64,
    /// Held for reservations, and not leased from them yet.
    pub reserved: u64,
    /// The bytes × ms of [`SpaceRow::taken`] from the start of the vendor's ledger period up to
    /// `counted_to`.
    pub byte_ms: u128,
    /// The time up to which `byte_ms` is accrued. 0 if it has never been updated.
    pub counted_to: ClusterTime,
    /// Occupied by deleted data during the deletion delay. It counts as free, because it is reclaimed on demand.
    pub retained: u64,
}

impl SpaceRow {
    /// Returns the bytes that are available, including retained ones.
    #[must_use]
    pub fn free(&self) -> u64 {
        self.capacity
            .saturating_sub(self.reserved)
            .saturating_sub(self.leased)
            .saturating_sub(self.used)
            .saturating_sub(self.deleting)
    }

    /// Returns the bytes that can be leased without reclaiming retained space first.
    #[must_use]
    pub fn writable(&self) -> u64 {
        self.free().saturating_sub(self.retained)
    }

    /// Returns the bytes of the copies that a drain moves: those of live and of retained data.
    #[must_use]
    pub fn stored(&self) -> u64 {
        self.used.saturating_add(self.retained)
    }

    /// Counts the retained bytes as used instead of free.
    pub fn count_retained_as_used(&mut self) {
        self.used = self.stored();
        self.retained = 0;
    }

    /// Removes the free bytes from the capacity, for showing a vendor that cannot be written to.
    pub fn discard_free(&mut self) {
        self.capacity -= self.free();
    }

    /// Returns the bytes that copies occupy, including retained ones and those being deleted.
    #[must_use]
    pub fn taken(&self) -> u64 {
        self.stored().saturating_add(self.deleting)
    }

    /// Returns whether the row holds no information and can be deleted.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        let counted_to = self.counted_to;
        *self
            == Self {
                counted_to,
                ..Self::default()
            }
    }
}

/// A named placement rule (S3 storage class).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClassRow {
    /// For example `STANDARD`.
    pub name: String,
    /// The replication factor, from 1 to `limits::COPIES_MAX`. Each copy is on a different vendor.
    pub copies: u32,
    /// The write quorum, from 1 to `copies`: the number of copies with which a write succeeds while vendors
    /// are offline. Repair adds the rest.
    pub write_quorum: u32,
    /// The number of distinct zones that the copies must cover. 0 or 1 means no constraint. Vendors without a
    /// zone do not count.
    pub zones: u32,
    /// The device class on which the copies must be stored.
    pub device_class: Option<String>,
    /// The maximum price of a vendor.
    pub max_price: Option<u64>,
    /// The chunk size in plaintext bytes: whole frames, from `limits::CHUNK_BYTES_MIN` to `CHUNK_BYTES_MAX`.
    pub chunk_bytes: u64,
    /// The minimum number of pieces per copy, from 1 to `limits::PIECES_MAX`. Each piece is on a different
    /// device.
    pub pieces: u32,
    /// Increases with every change.
    pub settings_version: u64,
    /// Further placement constraints.
    pub bounds: PlacementConstraints,
    /// The number of data shards, if the class is erasure-coded. `copies` and `write_quorum` then count data
    /// and parity shards, each of which is stored on a different vendor.
    pub data_shards: Option<u32>,
}

/// Returns the default write quorum: more than half of `copies`. Losing one of three vendors then blocks no
/// writes, and two writers that cannot see each other's copies cannot both succeed.
#[must_use]
pub const fn majority(copies: u32) -> u32 {
    copies / 2 + 1
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionState {
    /// Its commands are accepted.
    Live,
    /// Its building blobs are being abandoned and its leases closed. Outcomes are kept for
    /// `limits::OUTCOME_KEPT_MS`.
    Ended { at: ClusterTime },
}

/// A gateway's replicated identity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SessionRow {
    pub session: SessionId,
    /// The gateway's display name.
    pub gateway: String,
    /// The gateway's instance number from its certificate. Only that gateway may act for the session, and its
    /// next session ends this one. 0 for a gateway in the same process.
    pub instance: u64,
    pub state: SessionState,
    /// The time of the last committed renewal. The leader may know a later one.
    pub renewed: ClusterTime,
    /// Sequence numbers below this are finished, and a command that uses one is rejected.
    pub window_start: u64,
    /// Outcomes below this have been deleted. At most `window_start`: deletion is bounded per command and may
    /// lag behind the window.
    pub forgotten_below: u64,
    /// All reads of this session that started before this log index was applied have finished.
    pub observed_index: u64,
}

/// Whether a lease accepts copies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LeaseState {
    /// Slices and finalize commands may commit copies under it.
    Open,
    /// It accepts no more copies, and is waiting for its vendors to confirm the close.
    Closing,
}

/// A provisional FAT, without its per-vendor rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseRow {
    pub lease: LeaseId,
    pub session: SessionId,
    /// The class for which its vendors were chosen.
    pub class: String,
    /// The lease is closed at this time unless it is renewed.
    pub deadline: ClusterTime,
    pub state: LeaseState,
    /// Whether its session was requested to return the space that it has not handed out in access tokens.
    pub recalled: bool,
}

/// One vendor's space in a lease. It moves from free to leased (`locked`) to used (`settled`).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeaseVendorRow {
    /// The device class whose space is locked.
    pub device_class: String,
    /// The total bytes locked, minus those returned by shrinking.
    pub locked: u64,
    /// The part of `locked` that has been committed to copies.
    pub settled: u64,
    /// The vendor has confirmed the close, so `locked − settled` is free again.
    pub confirmed: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopyState {
    /// Stored as its receipt states.
    #[default]
    Good,
    /// Reported damaged or lost.
    Damaged,
    /// Its deletion was ordered.
    Deleting,
    /// Readable, but on a vendor that is being drained, so it does not count towards its class. From format
    /// level 3.
    Leaving,
    /// On a vendor that was declared lost or revoked. From format level 3.
    Offline,
}

impl CopyState {
    /// Returns whether readers may rely on the copy.
    #[must_use]
    pub fn is_readable(self) -> bool {
        matches!(self, Self::Good | Self::Leaving)
    }
}

/// The location of a copy's chunk row. This is the value type of `Column::Copies`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ChunkLocation {
    pub blob: BlobId,
    /// The chunk's index within the blob.
    pub index: u32,
}

/// An unacknowledged deletion order. Its key contains the vendor, the garbage index and the copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionOrderRow {
    /// The bytes that become free.
    pub space: u64,
    pub device_class: String,
    /// The chunk row from which the copy is removed.
    pub place: ChunkLocation,
    /// When the copy became garbage. Readers are waited for until `limits::READER_MS` after this.
    pub released: ClusterTime,
}

/// An entry in the garbage queue: something that has lost its last reference.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GarbageEntry {
    /// All chunks of a blob, from index `next` on.
    Blob {
        blob: BlobId,
        /// The total number of chunks.
        chunks: u32,
        /// The first chunk that has not been collected yet.
        next: u32,
        /// When it became garbage.
        released: ClusterTime,
    },
    /// All extents of a manifest. Its pages are collected from the front.
    Manifest {
        manifest: ManifestId,
        /// When it became garbage.
        released: ClusterTime,
    },
    /// All parts of an upload that was completed or aborted.
    Upload {
        upload: UploadId,
        /// When it became garbage.
        released: ClusterTime,
    },
    /// A retained blob that is referenced again. Its chunks from `next` on may still be marked. From format level 8.
    Revived { blob: BlobId, chunks: u32, next: u32 },
}

versioned!(
    ClusterRow,
    BackupRow,
    IncarnationRow as "FoundedRow",
    QuarantineRow,
    CountersRow,
    InlineRow,
    VendorRow,
    VendorReleaseRow,
    SessionRow,
    LeaseRow,
    LeaseVendorRow,
    ChunkLocation as "CopyPlace",
    DeletionOrderRow as "EraseOrderRow",
    GarbageEntry as "ReleaseItem",
);
