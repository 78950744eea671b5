//! The commands that gateways submit within a session. They change buckets, objects, uploads, users and the
//! session's leased space.

use crate::admin::AdminCommand;
use crate::checksum::{ChecksumAlgorithm, ChecksumKind};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat::conversion::ConversionCommand;
use crate::fat::ledger::Transfers;
use crate::fat::reservation::NewReservation;
use crate::fat::rows::ChunkNote;
use crate::ids::{BlobId, BucketId, LeaseId, ReservationId, UploadRef, UserId, VendorId, VersionName};
use crate::levels::{
    ADMIN_LEVEL, ATOMIC_UPDATE_LEVEL, ERASURE_LEVEL, FEATURES_LEVEL, LIMITS_LEVEL, OPERATORS_LEVEL,
    RECOVERY_LEVEL, RESTORE_CHECK_LEVEL, RUNNING_AGE_LEVEL, SIGN_OUTS_LEVEL,
};
use crate::namespace::edit::EditCommand;
use crate::namespace::encryption::EncryptionCommand;
use crate::namespace::grants::GrantsCommand;
use crate::namespace::identity::{IdentityCommand, KeyUseRow, NewKey, SignOutsRow};
use crate::namespace::import::ImportCommand;
use crate::namespace::lifecycle::LifecycleCommand;
use crate::namespace::lock::LockCommand;
use crate::namespace::outbox::OutboxCommand;
use crate::namespace::recovery::RecoveryCommand;
use crate::namespace::reports::ReportsCommand;
use crate::namespace::request::{
    Actor, BucketRef, CheckOut, CompleteSlice, CompleteUpload, CopyObject, CopyPart, CopySource,
    DeleteObject, FinalizeObject, FinalizePart, ObservedVersion, SetObjectTags, SliceCommand, has_shards,
};
use crate::namespace::rows::{
    BucketAccess, BucketDocumentKind, CannedAcl, Metadata, Quota, UserPolicy, Versioning, WrappedKey,
};
use crate::namespace::tenant_limits::LimitsCommand;
use serde::{Deserialize, Serialize};

/// A gateway's command, applied at most once for each sequence number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionCommand {
    /// Locks space, which creates a provisional FAT. The leader has chosen the rows.
    Allocate {
        class: String,
        /// (vendor, device class, bytes).
        rows: Vec<(VendorId, String, u64)>,
        /// The lease's TTL, in ms of cluster time.
        duration_ms: u64,
    },
    /// Extends a lease's deadline.
    RenewLease {
        lease: LeaseId,
        /// The TTL from now, in ms of cluster time.
        duration_ms: u64,
    },
    /// Returns space to which no data was ever sent. It becomes free immediately.
    ShrinkLease {
        lease: LeaseId,
        /// (vendor, bytes).
        rows: Vec<(VendorId, u64)>,
    },
    /// Returns a lease, which sets it to closing.
    ReturnLease { lease: LeaseId },
    /// Commits the next chunks of a long body, and their space, to a building blob.
    Slice(SliceCommand),
    /// Abandons a building blob, whose chunks become garbage.
    AbandonBlob { blob: BlobId },
    /// Makes an object visible, or replaces it.
    FinalizeObject(FinalizeObject),
    /// Stores or replaces an uploaded part.
    FinalizePart(FinalizePart),
    /// Creates a bucket.
    CreateBucket {
        actor: Actor,
        name: String,
        /// The region given in the request.
        region: String,
        access: BucketAccess,
        now: WallTime,
    },
    /// Deletes an empty bucket.
    DeleteBucket { actor: Actor, bucket: BucketRef },
    /// Deletes an object, or one version of it. Deleting a missing object succeeds unless a precondition
    /// fails.
    DeleteObject(DeleteObject),
    /// Starts a multipart upload.
    CreateUpload {
        actor: Actor,
        bucket: BucketRef,
        key: String,
        /// The random part of the upload id.
        random: u64,
        class: String,
        /// The headers and metadata of the resulting object.
        metadata: Metadata,
        /// The checksum algorithm and type of the resulting object.
        checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
        now: WallTime,
    },
    /// Adds the next listed parts to the manifest of an upload that is being completed.
    CompleteSlice(CompleteSlice),
    /// Turns a finished manifest into an object version.
    CompleteUpload(CompleteUpload),
    /// Aborts an upload. Returns `Rejection::NoSuchUpload` if it has already completed.
    AbortUpload {
        actor: Actor,
        bucket: BucketRef,
        key: String,
        upload: UploadRef,
    },
    /// Creates a user with its first access key.
    CreateUser {
        /// Must be unique.
        name: String,
        policy: UserPolicy,
        /// Must be unique.
        access_key: String,
        /// The secret key, encrypted.
        sealed_secret: WrappedKey,
    },
    /// Deletes an access key.
    DeleteAccessKey { access_key: String },
    /// Copies an object without copying its data.
    CopyObject(CopyObject),
    /// Replaces the tags of an object.
    SetObjectTags(SetObjectTags),
    /// Sets or deletes one of a bucket's configuration documents. Setting an identical document or deleting a
    /// missing one changes nothing.
    SetBucketDocument {
        actor: Actor,
        bucket: BucketRef,
        kind: BucketDocumentKind,
        /// The document, validated by the gateway. `None` deletes it.
        document: Option<String>,
    },
    /// Sets whether a bucket keeps old versions.
    SetVersioning {
        actor: Actor,
        bucket: BucketRef,
        /// `Enabled` or `Suspended`.
        versioning: Versioning,
    },
    /// Changes a user's permissions.
    SetUserPolicy { user: UserId, policy: UserPolicy },
    /// Changes who may access a bucket.
    SetBucketAccess {
        actor: Actor,
        bucket: BucketRef,
        access: BucketAccess,
    },
    /// Changes the canned ACL of an object, or of one version of it.
    SetObjectAcl {
        actor: Actor,
        bucket: BucketRef,
        key: String,
        /// `None` means the current version.
        version: Option<VersionName>,
        /// The state of that version as the gateway read it, if the gateway's decision depended on it.
        seen: Option<ObservedVersion>,
        acl: CannedAcl,
    },
    /// Creates an upload part from a range of an existing object, without copying the data.
    CopyPart(CopyPart),
    /// Sets a bucket's quota on behalf of an operator, regardless of the bucket's other settings.
    SetBucketQuota { bucket: BucketId, quota: Quota },
    /// Replaces `Slice` from format level 5.
    NotedSlice {
        slice: SliceCommand,
        /// The placement details to record for each of its chunks.
        notes: Vec<ChunkNote>,
    },
    /// Deletes an object that its user has checked out and downloaded.
    CheckOut(CheckOut),
    /// Adds this gateway's traffic to the vendors' ledgers. At most `limits::TRANSFERS_PER_REPORT` entries.
    NoteTransfers(Vec<Transfers>),
    /// Reserves space for a user. The leader has chosen the rows. All reservation commands require format
    /// level 5.
    Reserve {
        new: NewReservation,
        /// (vendor, device class, bytes).
        rows: Vec<(VendorId, String, u64)>,
    },
    /// Extends a reservation.
    ExtendReservation {
        /// The caller: the reservation's owner, or the root user.
        user: UserId,
        reservation: ReservationId,
        /// The new lifetime from now, in ms of cluster time.
        ttl_ms: u64,
        now: WallTime,
    },
    /// Returns a reservation, which frees its remaining space.
    ReturnReservation {
        /// The caller: the reservation's owner, or the root user.
        user: UserId,
        reservation: ReservationId,
    },
    /// Like `Allocate`, but takes the space from a reservation.
    AllocateReserved {
        reservation: ReservationId,
        /// The user whose data is written: the reservation's owner, or the root user.
        user: UserId,
        class: String,
        rows: Vec<(VendorId, String, u64)>,
        duration_ms: u64,
    },
    /// Like `CreateUpload`, but the parts are stored under a reservation that the actor may use.
    CreateReservedUpload {
        reservation: ReservationId,
        actor: Actor,
        bucket: BucketRef,
        key: String,
        random: u64,
        class: String,
        metadata: Metadata,
        checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
        now: WallTime,
    },
    /// Object lock commands. This and the following variants require format level 6.
    Lock(LockCommand),
    /// Renames objects, or appends to one.
    Edit(Box<EditCommand>),
    /// Commands for accounts and their users, groups, roles and policies.
    Identity(Box<IdentityCommand>),
    /// Commands for owners and access control lists.
    Grants(Box<GrantsCommand>),
    /// Commands for keys and object encryption.
    Encryption(Box<EncryptionCommand>),
    /// Commands for lifecycle rules.
    Lifecycle(Box<LifecycleCommand>),
    /// Commands for notifications and replication.
    Outbox(Box<OutboxCommand>),
    /// Commands for access logs and inventories.
    Reports(Box<ReportsCommand>),
    /// Changes or overrides a tenant's limits. This and the following variants require format level 7.
    Limits(Box<LimitsCommand>),
    /// Records when access keys were used: at most `identity::KEY_USES_PER_COMMAND`.
    RecordKeyUses(Vec<(String, KeyUseRow)>),
    /// The operator's changes to prices, classes and users.
    Admin(Box<AdminCommand>),
    /// Converts chunks between whole copies and shards.
    Conversion(Box<ConversionCommand>),
    /// Commands for imports from other stores.
    Import(Box<ImportCommand>),
    /// Recovers deleted and overwritten objects. Requires format level 8.
    Recovery(Box<RecoveryCommand>),
    /// Adds to the signed-out console sessions of a user or role. Requires format level 8.
    RecordSignOuts(UserId, SignOutsRow),
    /// Like `CreateUser`, and records the date. Requires format level 8.
    CreateDatedUser {
        name: String,
        policy: UserPolicy,
        key: NewKey,
    },
}

impl SessionCommand {
    /// Returns the format level below which `decide` rejects this command. The features before [`FEATURES_LEVEL`] count as level 1,
    /// because their transitions check the level themselves, with rejections that are replicated and must not change.
    #[must_use]
    pub fn level(&self) -> u32 {
        match self {
            Self::Conversion(_) => ERASURE_LEVEL,
            Self::Slice(slice) | Self::NotedSlice { slice, .. } if has_shards(&slice.chunks) => ERASURE_LEVEL,
            Self::FinalizeObject(finalize) if finalize.body.has_shards() => ERASURE_LEVEL,
            Self::FinalizePart(finalize) if finalize.body.has_shards() => ERASURE_LEVEL,
            Self::FinalizeObject(FinalizeObject { metadata, .. })
            | Self::CopyObject(CopyObject { metadata, .. })
            | Self::CreateUpload { metadata, .. }
            | Self::CreateReservedUpload { metadata, .. }
                if metadata.extras.is_some() =>
            {
                FEATURES_LEVEL
            }
            Self::CopyObject(CopyObject { version, .. }) | Self::CopyPart(CopyPart { version, .. })
                if matches!(version, CopySource::InClass { .. }) =>
            {
                FEATURES_LEVEL
            }
            Self::Lock(_)
            | Self::Edit(_)
            | Self::Identity(_)
            | Self::Grants(_)
            | Self::Encryption(_)
            | Self::Lifecycle(_)
            | Self::Outbox(_)
            | Self::Reports(_) => FEATURES_LEVEL,
            Self::RecordKeyUses(_) => LIMITS_LEVEL,
            Self::Recovery(_) => RECOVERY_LEVEL,
            Self::RecordSignOuts(..) => SIGN_OUTS_LEVEL,
            Self::Limits(command) => command.level(),
            Self::Import(command) => command.level(),
            Self::CreateDatedUser { .. } => OPERATORS_LEVEL,
            Self::Admin(command) => match **command {
                AdminCommand::DeleteLost(_) => RESTORE_CHECK_LEVEL,
                AdminCommand::SetAdminRights(_) => OPERATORS_LEVEL,
                AdminCommand::UpdateEntity(_) => ATOMIC_UPDATE_LEVEL,
                AdminCommand::ConfirmDate(_) => RUNNING_AGE_LEVEL,
                _ => ADMIN_LEVEL,
            },
            Self::SetBucketDocument { kind, .. } => kind.level(),
            _ => 1,
        }
    }
}

versioned!(SessionCommand);
