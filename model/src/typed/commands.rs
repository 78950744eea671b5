//! The response type of each command whose sender uses the reply. The commands and [`Reply`] describe the
//! fields. The sender handles `Reply::Refused` and `Reply::Abandoned` first, because any command can get them.

use super::requests;
use crate::admin::AdminCommand;
use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, Etag};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::command::{Command, SessionCommand};
use crate::fat::conversion::ConversionCommand;
use crate::fat::damage::DamagedCopy;
use crate::ids::{
    AccountId, BucketId, Digest, KekId, KmsKeyId, LeaseId, ManifestId, ReservationId, SessionId, UploadRef,
    UserId, VendorId, VersionName,
};
use crate::inventory::{InventoryName, Run};
use crate::namespace::edit::{EditCommand, Rename};
use crate::namespace::encryption::kek::SwitchKek;
use crate::namespace::encryption::kms::KmsKey;
use crate::namespace::encryption::rewrap::RewrappedPage;
use crate::namespace::encryption::{EncryptionCommand, UpdateEncryption};
use crate::namespace::grants::{BucketGrantsRow, GrantsCommand, NewBucket, SetObjectGrants};
use crate::namespace::identity::{IdentityCommand, NewKey};
use crate::namespace::import::ImportCommand;
use crate::namespace::lifecycle::{BucketLifecycle, LifecycleCommand};
use crate::namespace::lock::{BucketLock, ChangeLock, LockCommand};
use crate::namespace::outbox::OutboxCommand;
use crate::namespace::recovery::{Batch, RecoveredBucket, RecoveryCommand};
use crate::namespace::reports::{ReportsCommand, SetConfiguration};
use crate::namespace::request::{
    Actor, BucketRef, CheckOut, CompleteSlice, CompleteUpload, CopyObject, CopyPart, DeleteObject,
    FinalizeObject, FinalizePart, SetObjectTags,
};
use crate::namespace::rows::{
    BucketAccess, BucketDocumentKind, Metadata, PublicAccessBlock, Quota, UserPolicy, Versioning, WrappedKey,
};
use crate::namespace::tenant_limits::LimitsCommand;
use crate::recovery_outcome::Outcome;
use crate::reply::{IdentityReply, Reply, ReportsReply};
use bytes::Bytes;

requests! {
    mod command: Command in Command, it => it;
    returns Reply, it => it;

    CheckKek { kek: KekId, value: Bytes } -> Bytes = KekValue(it) => it;
    OpenSession { gateway: String, instance: u64 } -> SessionId = Session(it) => it;
    RenewSession { session: SessionId, acknowledged_below: u64, observed_index: u64 } -> () = Done => ();
    EndSession { session: SessionId } -> () = Done => ();
    ReportDamaged { vendor: VendorId, copies: Vec<DamagedCopy> } -> () = Done => ();
    Invite { secret: Digest, ttl_ms: u64 } -> () = Done => ();
}

requests! {
    mod session_command: SessionCommand in SessionCommand, it => it;
    returns Reply, it => it;

    RenewLease { lease: LeaseId, duration_ms: u64 } -> ClusterTime = Deadline(it) => it;
    FinalizeObject(request: super::FinalizeObject) -> StoredVersion =
        Stored { name, etag, checksum, .. } => StoredVersion { version: name, etag, checksum };
    FinalizePart(request: super::FinalizePart) -> () = Done => ();
    CreateBucket { actor: Actor, name: String, region: String, access: BucketAccess, now: WallTime }
        -> BucketId = Bucket(it) => it;
    DeleteBucket { actor: Actor, bucket: BucketRef } -> () = Done => ();
    DeleteObject(request: super::DeleteObject) -> ObjectDeletion =
        Deleted { existed, version, delete_marker } => ObjectDeletion { existed, version, delete_marker };
    CreateUpload {
        actor: Actor, bucket: BucketRef, key: String, random: u64, class: String, metadata: Metadata,
        checksum: Option<(ChecksumAlgorithm, ChecksumKind)>, now: WallTime
    } -> UploadRef = Upload(it) => it;
    CompleteSlice(request: super::CompleteSlice) -> ManifestOutcome =
        Manifest { manifest, parts } => ManifestOutcome::Built(manifest, parts),
        AlreadyCompleted { name, etag, checksum, .. } =>
            ManifestOutcome::Completed(StoredVersion { version: name, etag, checksum });
    CompleteUpload(request: super::CompleteUpload) -> StoredVersion =
        Stored { name, etag, checksum, .. } => StoredVersion { version: name, etag, checksum },
        AlreadyCompleted { name, etag, checksum, .. } => StoredVersion { version: name, etag, checksum };
    AbortUpload { actor: Actor, bucket: BucketRef, key: String, upload: UploadRef } -> () = Done => ();
    CreateDatedUser { name: String, policy: UserPolicy, key: NewKey } -> UserId = User(it) => it;
    DeleteAccessKey { access_key: String } -> () = Done => ();
    CopyObject(request: super::CopyObject) -> StoredVersion =
        Stored { name, etag, checksum, .. } => StoredVersion { version: name, etag, checksum };
    SetObjectTags(request: super::SetObjectTags) -> Option<VersionName> = Changed { name, .. } => name;
    SetBucketDocument { actor: Actor, bucket: BucketRef, kind: BucketDocumentKind, document: Option<String> }
        -> () = Done => ();
    SetVersioning { actor: Actor, bucket: BucketRef, versioning: Versioning } -> () = Done => ();
    SetUserPolicy { user: UserId, policy: UserPolicy } -> () = Done => ();
    CopyPart(request: super::CopyPart) -> () = Done => ();
    SetBucketQuota { bucket: BucketId, quota: Quota } -> () = Done => ();
    CheckOut(request: super::CheckOut) -> () = Done => ();
    ExtendReservation { user: UserId, reservation: ReservationId, ttl_ms: u64, now: WallTime }
        -> ClusterTime = Deadline(it) => it;
    ReturnReservation { user: UserId, reservation: ReservationId } -> () = Done => ();
    CreateReservedUpload {
        reservation: ReservationId, actor: Actor, bucket: BucketRef, key: String, random: u64, class: String,
        metadata: Metadata, checksum: Option<(ChecksumAlgorithm, ChecksumKind)>, now: WallTime
    } -> UploadRef = Upload(it) => it;
    Identity(command: Box<IdentityCommand>) -> IdentityReply = Identity(it) => *it;
    /// Any outbox command except `Requested`, which returns the reply of the command that it wraps.
    Outbox(command: Box<OutboxCommand>) -> () = Done => ();
    /// Any change of a limit. `ReserveAsOperator` is proposed by the leader instead.
    Limits(command: Box<LimitsCommand>) -> () = Done => ();
    /// Any admin command except [`admin_command::DeleteClass`].
    Admin(command: Box<AdminCommand>) -> () = Done => ();
    /// Any import command except `Write`. Returns whether more steps are needed.
    Import(command: Box<ImportCommand>) -> bool =
        Done => false,
        Progress { more } => more;
}

requests! {
    mod lock_command: LockCommand in SessionCommand, it => SessionCommand::Lock(it);
    returns Reply, it => it;

    Configure { actor: Actor, bucket: BucketRef, lock: BucketLock } -> () = Done => ();
    Change(request: ChangeLock) -> Option<VersionName> = Changed { name, .. } => name;
    DeleteBypassing(request: DeleteObject) -> ObjectDeletion =
        Deleted { existed, version, delete_marker } => ObjectDeletion { existed, version, delete_marker };
}

requests! {
    mod edit_command: EditCommand in SessionCommand, it => SessionCommand::Edit(Box::new(it));
    returns Reply, it => it;

    Rename(request: Box<super::Rename>) -> () = Done => ();
}

requests! {
    mod grants_command: GrantsCommand in SessionCommand, it => SessionCommand::Grants(Box::new(it));
    returns Reply, it => it;

    CreateBucket(new: NewBucket) -> BucketId = Bucket(it) => it;
    SetBucket { actor: Actor, bucket: BucketRef, access: BucketAccess, grants: BucketGrantsRow } -> () =
        Done => ();
    SetPolicy { actor: Actor, bucket: BucketRef, text: String, accounts: Vec<AccountId> } -> () = Done => ();
    SetObject(request: SetObjectGrants) -> Option<VersionName> = Changed { name, .. } => name;
    SetAccountBlock { actor: Actor, account: AccountId, block: Option<PublicAccessBlock> } -> () = Done => ();
}

requests! {
    mod encryption_command: EncryptionCommand in SessionCommand, it => SessionCommand::Encryption(Box::new(it));
    returns Reply, it => it;

    CreateKey(key: KmsKey, material: WrappedKey) -> () = Done => ();
    RotateKey(id: KmsKeyId, material: WrappedKey) -> () = Done => ();
    SetKeyEnabled(id: KmsKeyId, enabled: bool) -> () = Done => ();
    UpdateObject(request: Box<UpdateEncryption>) -> Option<VersionName> = Changed { name, .. } => name;
    SwitchKek(switch: super::SwitchKek) -> () = Done => ();
    Rewrap(page: Box<RewrappedPage>) -> () = Done => ();
}

requests! {
    mod lifecycle_command: LifecycleCommand in SessionCommand, it => SessionCommand::Lifecycle(Box::new(it));
    returns Reply, it => it;

    Configure { actor: Actor, bucket: BucketRef, rules: Option<BucketLifecycle>, now: WallTime } -> () =
        Done => ();
}

requests! {
    mod reports_command: ReportsCommand in SessionCommand, it => SessionCommand::Reports(Box::new(it));
    returns Reply, it => it;

    Set(request: SetConfiguration) -> () = Done => ();
    Claim { inventory: InventoryName, now: WallTime } -> ReportsReply = Reports(it) => *it;
    Finish { run: Run, failure: Option<String>, now: WallTime } -> () = Done => ();
}

requests! {
    mod admin_command: AdminCommand in SessionCommand, it => SessionCommand::Admin(Box::new(it));
    returns Reply, it => it;

    /// Returns whether more steps are needed.
    DeleteClass(name: String) -> bool = Progress { more } => more;
    DeleteUser(user: UserId) -> () = Done => ();
    UpdateEntity(update: Box<crate::namespace::identity::EntityUpdate>) -> () = Done => ();
    /// Returns whether the version was deleted.
    DeleteLost(version: crate::admin::lost_objects::LostVersion) -> bool =
        Done => false,
        Deleted { existed, .. } => existed;
}

requests! {
    mod recovery_command: RecoveryCommand in SessionCommand, it => SessionCommand::Recovery(Box::new(it));
    returns Reply, it => it;

    CreateBucket(bucket: RecoveredBucket) -> () = Done => ();
    Write(batch: Batch) -> Vec<Outcome> = Recovered(it) => it;
}

requests! {
    mod conversion_command: ConversionCommand in SessionCommand, it => SessionCommand::Conversion(Box::new(it));
    returns Reply, it => it;

    /// Returns whether the session holds the claim.
    Claim { failure: String } -> bool = Progress { more } => more;
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredVersion {
    /// The new version's name in responses. `None` if the bucket has never had versioning enabled.
    pub version: Option<VersionName>,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
}

/// The result of a delete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObjectDeletion {
    /// Whether there was anything to delete.
    pub existed: bool,
    /// The delete marker that was created, or the version that the request specified.
    pub version: Option<VersionName>,
    /// Whether `version` is a delete marker.
    pub delete_marker: bool,
}

/// The ETag, checksum and plaintext size of a stored part.
pub type PartSummary = (Etag, Option<Checksum>, u64);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ManifestOutcome {
    /// The manifest under construction, and the parts that were added to it.
    Built(ManifestId, Vec<PartSummary>),
    /// The upload had already been completed.
    Completed(StoredVersion),
}
