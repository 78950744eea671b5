//! The reasons why a command is rejected. A rejected command changes nothing. The gateway either returns the
//! matching S3 error or retries.

mod problems;

use crate::ids::{BlobId, BucketId, LeaseId, ReservationId, UserId, VendorId};
use serde::{Deserialize, Serialize};

pub use problems::{
    AdminProblem, ClassUse, EditProblem, EncryptionProblem, IdentityProblem, LifecycleProblem, LimitProblem,
    LockProblem, OutboxProblem, ReportsProblem,
};

/// A replicated rejection.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Rejection {
    /// The cluster is already initialised, or is not initialised yet.
    #[error("the cluster is {0}")]
    Cluster(String),
    /// The command's own values violate a limit or a rule, so the caller is at fault.
    #[error("{0}")]
    Invalid(String),
    /// The session has ended or never existed.
    #[error("the session has ended")]
    SessionGone,
    /// The sequence is below the session's window, so its outcome is no longer stored.
    #[error("sequence {0} is below the session's window")]
    SequenceForgotten(u64),
    /// The sequence was resolved as abandoned.
    #[error("sequence {0} was abandoned")]
    SequenceAbandoned(u64),
    /// Too many outcomes are unacknowledged.
    #[error("the session's window is full")]
    WindowFull,
    /// The settings that the gateway relied on have changed. It must reload them and decide again.
    #[error("settings have changed")]
    StaleSettings,
    #[error("no {0}")]
    NoSuchVendor(VendorId),
    /// Another vendor has this name.
    #[error("a vendor named {0} exists already under another key")]
    VendorNameTaken(String),
    #[error("no class named {0}")]
    NoSuchClass(String),
    /// A vendor has too little free space.
    #[error("{vendor} has {free} bytes free, not {requested}")]
    NoSpace {
        vendor: VendorId,
        /// The vendor's free space in bytes.
        free: u64,
        /// The requested space in bytes.
        requested: u64,
    },
    /// The lease is closing or closed, or belongs to another session.
    #[error("{0} is closed")]
    LeaseClosed(LeaseId),
    /// The command would commit more space than the lease has locked.
    #[error("{lease} has not {requested} bytes left at {vendor}")]
    LeaseExceeded {
        lease: LeaseId,
        vendor: VendorId,
        /// The requested space in bytes.
        requested: u64,
    },
    /// The placement of the copies violates the class.
    #[error("placement: {0}")]
    Placement(String),
    /// Inlining is off, or its size limit or budget is exceeded. The gateway must store the data on vendors.
    #[error("not inlined: {0}")]
    NotInlined(String),
    /// The building blob belongs to another session, or a slice is out of order.
    #[error("{0}: {1}")]
    Blob(BlobId, String),
    #[error("no such bucket")]
    NoSuchBucket,
    /// The bucket name is taken.
    #[error("the bucket exists")]
    BucketExists { bucket: BucketId, creator: UserId },
    /// The bucket contains objects or open uploads.
    #[error("the bucket is not empty")]
    BucketNotEmpty,
    /// The key has no object. This is returned only if a condition requires one.
    #[error("no such key")]
    NoSuchKey,
    /// A precondition does not hold.
    #[error("a precondition failed")]
    PreconditionFailed,
    /// The upload does not exist, or was completed or aborted.
    #[error("no such upload")]
    NoSuchUpload,
    /// A listed part is missing or does not match.
    #[error("part {0} is not as listed")]
    InvalidPart(u32),
    /// The listed parts are not in ascending order.
    #[error("parts are not in rising order")]
    InvalidPartOrder,
    /// A part other than the last is too small.
    #[error("part {number} has {bytes} bytes, too few for a part that is not the last")]
    PartTooSmall { number: u32, bytes: u64 },
    /// Parts changed while the upload's manifest was being built. The gateway must restart the completion.
    #[error("parts changed during the complete")]
    PartsChanged,
    /// The object is too large, or its length differs from what the client declared.
    #[error("size: {0}")]
    Size(String),
    /// A user with this name, or this access key, already exists.
    #[error("{0} exists already")]
    UserExists(String),
    #[error("no such user")]
    NoSuchUser,
    #[error("no such access key")]
    NoSuchAccessKey,
    /// The user has already created `limits::BUCKETS_PER_USER` buckets.
    #[error("too many buckets")]
    TooManyBuckets,
    /// An unregistered vendor presented no invitation, or one that was used or has expired.
    #[error("no such invitation, or it was used, or has expired")]
    NotInvited,
    /// The vendor was revoked.
    #[error("{0} is revoked")]
    VendorRevoked(VendorId),
    /// The source of a copy is no longer the version that the gateway read.
    #[error("the source of the copy has changed")]
    SourceChanged,
    /// The key has no version with the requested name.
    #[error("no such version")]
    NoSuchVersion,
    /// The specified version is a delete marker.
    #[error("the version is a delete marker")]
    DeleteMarker,
    /// The range to copy has more extents than a part or its upload may have. The gateway must copy the data
    /// itself.
    #[error("too many extents")]
    TooManyExtents,
    /// The bucket would exceed its quota.
    #[error("the bucket's quota is used up")]
    QuotaExceeded,
    /// The data already has `limits::REFERENCES_MAX` references from copies.
    #[error("too many references")]
    TooManyReferences,
    /// A reservation cannot be used. From format level 5 on.
    #[error("{reservation} {problem}")]
    Reservation {
        reservation: ReservationId,
        problem: ReservationProblem,
    },
    /// Rejected by object lock. This and the following variants exist from format level 6 on.
    #[error(transparent)]
    Lock(LockProblem),
    /// A rename or an append was rejected.
    #[error(transparent)]
    Edit(EditProblem),
    /// A change to an account or its users, groups, roles or policies was rejected.
    #[error(transparent)]
    Identity(IdentityProblem),
    /// An operation on keys or object encryption was rejected.
    #[error(transparent)]
    Encryption(EncryptionProblem),
    /// A change to lifecycle rules was rejected.
    #[error(transparent)]
    Lifecycle(LifecycleProblem),
    /// An operation on notifications or replication was rejected.
    #[error(transparent)]
    Outbox(OutboxProblem),
    /// An operation on access logs or inventories was rejected.
    #[error(transparent)]
    Reports(ReportsProblem),
    /// A tenant's limit would be exceeded. From format level 7 on.
    #[error(transparent)]
    Limit(LimitProblem),
    /// An operator's change to a price, class or user was rejected.
    #[error(transparent)]
    Admin(AdminProblem),
}

/// Why a reservation cannot be used. Each message includes the next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ReservationProblem {
    /// The reservation never existed, or ended long ago.
    #[error("is not known: it was never made, or ended more than a week ago. Make a new one")]
    Unknown,
    /// It belongs to another user.
    #[error("is another user's: name one of your own, or none")]
    Foreign,
    /// It has expired.
    #[error("has expired: make a new one, or name none")]
    Expired,
    /// It was returned.
    #[error("was returned: make a new one, or name none")]
    Returned,
    /// It reserves space for another class.
    #[error("is for the storage class {0}: store with that class, or name no reservation")]
    OfClass(String),
    /// All its space has been used.
    #[error("is used up: make a new one, or name none")]
    UsedUp,
    /// It is not used up, but no vendors can hold the rest. From format level 7 on.
    #[error(
        "is short of space: a vendor that held part of it is offline or full, and no other vendor has free space. Retry later, or have the operator add capacity"
    )]
    Short,
}

impl ReservationProblem {
    /// Returns the rejection of `reservation` for this reason.
    #[must_use]
    pub fn of(self, reservation: ReservationId) -> Rejection {
        Rejection::Reservation {
            reservation,
            problem: self,
        }
    }
}

/// Rejects a feature of format level `needed` in a cluster at a lower `level`, with `Rejection::Invalid`.
pub fn check_level(level: u32, needed: u32) -> Result<(), Rejection> {
    if level >= needed {
        Ok(())
    } else {
        Err(Rejection::Invalid(format!(
            "the cluster is at format level {level}, this needs {needed}: `ullage admin upgrade finalize`"
        )))
    }
}
