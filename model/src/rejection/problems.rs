//! The detailed reasons inside a [`super::Rejection`], one enum for each feature.
//!
//! These values are replicated and stored, so variants keep their order.

use crate::cluster_time::WallTime;
use crate::ids::{KmsKeyId, ReservationId, VendorId};
use crate::limits::{CONFIGURATIONS_MAX, NEWER_VERSIONS_MAX, RULES_BYTES_MAX, RULES_MAX};
use crate::retention::Mode;
use crate::units::{self, format_bytes, percent};
use serde::{Deserialize, Serialize};

/// Why object lock rejects a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LockProblem {
    /// The command would lock a version in a bucket without object lock.
    #[error("object lock is not enabled in the bucket")]
    NotEnabled,
    /// Object lock requires versioning to be enabled.
    #[error("object lock requires versioning")]
    NeedsVersioning,
    /// The version is under a legal hold.
    #[error("the version is under a legal hold")]
    LegalHold,
    /// The version's retention period has not ended.
    #[error("the version's retention period ends in {left_ms} ms")]
    Retained {
        mode: Mode,
        /// The retain-until date.
        until: WallTime,
        /// See [`crate::namespace::lock::Retention::left_ms`].
        left_ms: u64,
    },
}

/// Why a rename or an append was rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EditProblem {
    /// Versioning is enabled or suspended.
    #[error("versioning is enabled or suspended on the bucket")]
    Versioned,
    /// The rename covers more objects than one command can change.
    #[error("too many objects")]
    TooManyObjects,
    /// The object has changed since the append was prepared.
    #[error("the object has changed")]
    WrongOffset,
    /// The object cannot have another part.
    #[error("too many parts")]
    TooManyParts,
}

/// Why a change to an account, user, group, role or policy was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum IdentityProblem {
    /// The named entity does not exist.
    #[error("The {0} cannot be found.")]
    Missing(String),
    /// The name is taken.
    #[error("The {0} already exists.")]
    Exists(String),
    /// The entity cannot be deleted until the given step is taken.
    #[error("The entity cannot be deleted: {0} first.")]
    InUse(String),
    /// The kind of entity whose quota would be exceeded, and the quota.
    #[error("Cannot exceed the quota of {1} {0}.")]
    Quota(String, u64),
}

/// Why a change to a key, or the use of one, was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum EncryptionProblem {
    /// No KMS key has this name.
    #[error(
        "the KMS key {0} does not exist. List the keys with `ullage admin kms list`, or create one with \
         `ullage admin kms create`"
    )]
    NoSuchKey(String),
    /// The account already has a KMS key with this alias.
    #[error("the account already has a KMS key alias/{0}")]
    KeyExists(String),
    /// This KMS key is disabled.
    #[error("the KMS key {0} is disabled. Enable it with `ullage admin kms enable`")]
    KeyDisabled(KmsKeyId),
    /// The object cannot be read without the customer-provided key.
    #[error("the object is encrypted with a customer-provided key (SSE-C)")]
    CustomerKeyNeeded,
    /// The named gateway would not be able to unwrap keys that the new KEK wraps.
    #[error(
        "the gateway {0} does not have the new key-encryption key. Add the key to its kek_file and \
         restart it. A gateway that crashed stays listed for up to a minute, even after a restart; in \
         that case, wait and try again"
    )]
    GatewayLacksKek(String),
    /// Another caller has already performed this step of the rotation.
    #[error("another caller has already performed this step of the key rotation")]
    Overtaken,
}

/// Why a change to lifecycle rules, or a write that they apply to, was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LifecycleProblem {
    /// The rules exceed a limit.
    #[error(
        "a bucket can have 1 to {RULES_MAX} lifecycle rules of at most {RULES_BYTES_MAX} bytes in total, \
         and a rule can retain at most {NEWER_VERSIONS_MAX} newer versions"
    )]
    OutOfBounds,
    /// A transition specifies a class that does not exist.
    #[error(
        "the storage class {0:.64} does not exist. An operator can create it with `ullage admin class set`"
    )]
    NoSuchClass(String),
    /// Only at format level 9 and later.
    #[error(
        "the server's clock has gone back by more than three days, so this bucket's lifecycle rules would delete new \
         objects early. An operator must correct the clock; see `ullage admin status`"
    )]
    ClockSetBack,
}

/// Why an operation on notifications or replication was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum OutboxProblem {
    /// The target does not exist, or is not available for this account or purpose.
    #[error("no such target")]
    NoSuchTarget,
    /// The name is taken.
    #[error("target {0} already exists. Use --replace to change it")]
    TargetExists(String),
    /// The target is still in use.
    #[error("the target is in use: {0}. Use --force to remove it anyway and discard its queued entries")]
    TargetInUse(String),
    /// An event cannot be queued, so the change that causes it is rejected.
    #[error("the queue of the notification target {0} is full")]
    QueueFull(String),
    /// This session has not claimed the queue.
    #[error("another gateway is processing the queue")]
    NotClaimed,
    /// Replication was requested for a bucket without versioning.
    #[error("replication requires versioning")]
    NeedsVersioning,
    /// Versioning cannot be suspended while the bucket is replicated.
    #[error("the bucket is replicated")]
    IsReplicated,
    /// A resync was requested for a bucket without replication.
    #[error("the bucket has no replication configuration")]
    NotReplicated,
}

/// Why an operation on access logs or inventories was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReportsProblem {
    /// The configuration to delete does not exist.
    #[error("The specified configuration does not exist.")]
    NoSuchConfiguration,
    /// The bucket already has [`CONFIGURATIONS_MAX`] configurations.
    #[error("The bucket already has the maximum of {CONFIGURATIONS_MAX} configurations. Delete one first.")]
    TooManyConfigurations,
    /// The inventory does not exist, is not due, or is claimed by another live session.
    #[error("The inventory is not due.")]
    NotDue,
}

/// The limit that a command would exceed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum LimitProblem {
    /// Carries no figures, because the writer may belong to another account.
    #[error(
        "the storage quota of the account that owns this bucket is exceeded: delete objects, old versions or unfinished \
         uploads, or ask the operator to raise it (`ullage admin account quota`)"
    )]
    AccountQuota,
    /// The sizes of the active reservations would add up to more than the limit.
    #[error(
        "reservation limit exceeded: your reservations would total {}, and the limit is {}. Return a reservation, reserve \
         less, or ask the operator to raise the limit (`ullage admin reserve limit`)",
        format_bytes(*.total),
        format_bytes(*.limit)
    )]
    ReservedBytes {
        /// In plaintext bytes.
        total: u64,
        /// In plaintext bytes.
        limit: u64,
    },
    /// The active reservations would take more than this share of the free space, in parts per million.
    #[error(
        "reservation limit exceeded: your reservations may take at most {} of the free space. Return a reservation, reserve \
         less, or ask the operator to raise the limit (`ullage admin reserve limit`)",
        percent(*.0)
    )]
    ReservedShare(u32),
    /// The sizes of the active reservations would add up to more than the account's quota, given in bytes.
    #[error(
        "reservation limit exceeded: your reservations would total more than the account's storage quota of {}. Return a \
         reservation, reserve less, or ask the operator to raise the quota (`ullage admin account quota`)",
        format_bytes(*.0)
    )]
    ReservedBeyondQuota(u64),
}

/// Why an [`AdminCommand`](crate::admin::AdminCommand) was rejected.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum AdminProblem {
    /// There is nothing to approve.
    #[error("{0} has no price increase to approve")]
    NoPriceIncrease(VendorId),
    /// The operator approved a different price than the vendor requests.
    #[error(
        "{vendor} requests the price {requested}, not {approved}, so nothing was approved. To approve the requested price, \
         pass `--price {requested}`"
    )]
    OtherPriceRequested {
        vendor: VendorId,
        /// In millionths per GiB and month.
        requested: u64,
        /// In millionths per GiB and month.
        approved: u64,
    },
    /// `STANDARD` always exists.
    #[error("STANDARD is the default class and cannot be deleted")]
    DefaultClass,
    /// One of Amazon's class names, without a definition.
    #[error("class {0} is built in and has no definition to delete: it follows STANDARD")]
    BuiltInClass(String),
    /// The class's name, and the first use that was found.
    #[error("class {0} cannot be deleted: {1}")]
    ClassInUse(String, ClassUse),
    /// Root users exist as long as their accounts.
    #[error(
        "a root user cannot be deleted. `ullage admin account delete` deletes an account with its root user"
    )]
    RootUser,
    /// The user created buckets that still exist.
    #[error(
        "the user cannot be deleted: it owns {}, such as {example}. Delete its buckets first",
        units::count(*.count, "bucket")
    )]
    UserOwnsBuckets {
        count: u64,
        /// The name of the oldest bucket.
        example: String,
    },
    /// The user has this many active reservations.
    #[error(
        "the user cannot be deleted: it owns {}. Return its reservations first (`ullage admin reserve list`)",
        units::count(*.0, "active reservation")
    )]
    UserOwnsReservations(u64),
}

/// What prevents the deletion of a class.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ClassUse {
    /// The bucket's name.
    #[error("a lifecycle rule of bucket {0} moves objects to it. Change the rule first")]
    LifecycleRule(String),
    /// An active reservation.
    #[error("{0} reserves space for it. Return the reservation first")]
    Reservation(ReservationId),
    /// The bucket's name and the key.
    #[error("a multipart upload to {0}/{1} uses it. Abort the upload first")]
    Upload(String, String),
    /// The bucket's name and the key.
    #[error("a version of object {0}/{1} uses it. Delete its objects or move them to another class first")]
    Object(String, String),
    /// A chunk that is not being deleted yet.
    #[error(
        "chunks still use it, of objects that are being written, were just deleted, or are moving to another class. Try again \
         later"
    )]
    Chunk,
    /// An open lease.
    #[error(
        "a lease for it is open. Gateways return a lease two minutes after its last write, so try again then"
    )]
    Lease,
    /// The bucket's name.
    #[error("it is the default storage class of bucket {0}. Choose another default for the bucket first")]
    BucketDefault(String),
}
