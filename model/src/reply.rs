//! The result of a command. Transitions of every layer return it, so it names only basic types.

use crate::checksum::{Checksum, Etag};
use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::ids::{
    BucketId, LeaseId, ManifestId, ReservationId, SessionId, UploadRef, UserId, VendorId, VersionId,
    VersionName,
};
use crate::inventory::Run;
use crate::recovery_outcome::Outcome;
use crate::rejection::Rejection;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The reply to a command. A rejection is an ordinary reply: it is replicated and stored, and is never an
/// error of the replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reply {
    /// The command succeeded and has no result.
    Done,
    /// The command was rejected and changed nothing.
    Refused(Rejection),
    /// `Resolve`: the sequence was never decided and never will be.
    Abandoned,
    /// One bounded step was completed.
    Progress {
        /// Whether more steps are needed.
        more: bool,
    },
    /// `CheckKek`: the stored check value.
    KekValue(Bytes),
    /// `RegisterVendor`, `EnrolVendor`.
    Vendor(VendorId),
    /// `OpenSession`.
    Session(SessionId),
    /// `Allocate`.
    Lease { lease: LeaseId, deadline: ClusterTime },
    /// `RenewLease`: the new deadline.
    Deadline(ClusterTime),
    /// `CreateBucket`.
    Bucket(BucketId),
    /// `CreateUser`.
    User(UserId),
    /// `FinalizeObject`, `CompleteUpload`, `CopyObject`.
    Stored {
        version: VersionId,
        /// The version's name in responses. `None` if the bucket never had versioning enabled.
        name: Option<VersionName>,
        /// The entity tag. A repeated completion returns the one that was stored first.
        etag: Etag,
        checksum: Option<Checksum>,
    },
    /// `DeleteObject`.
    Deleted {
        /// Whether there was anything to delete: a current version, or the specified one.
        existed: bool,
        /// The delete marker that was created, or the specified version, whether or not it existed.
        version: Option<VersionName>,
        /// Whether `version` is a delete marker.
        delete_marker: bool,
    },
    /// `CreateUpload`, `CreateReservedUpload`.
    Upload(UploadRef),
    /// `CompleteSlice`: the manifest, and each part's (etag, checksum, bytes) in order. The gateway derives
    /// the values for the whole object from them.
    Manifest {
        /// The manifest under construction.
        manifest: ManifestId,
        /// One entry for each part in this slice.
        parts: Vec<(Etag, Option<Checksum>, u64)>,
    },
    /// `CompleteSlice` for an upload that is already completed. The gateway returns the same response to the
    /// client again.
    AlreadyCompleted {
        /// The version that the upload created.
        version: VersionId,
        /// As in `Stored`.
        name: Option<VersionName>,
        etag: Etag,
        checksum: Option<Checksum>,
    },
    /// `SetObjectTags`.
    Changed {
        /// The version that was changed.
        version: VersionId,
        /// As in `Stored`.
        name: Option<VersionName>,
    },
    /// `Reserve`.
    Reservation(ReservationId),
    /// `SessionCommand::Identity`.
    Identity(Box<IdentityReply>),
    /// `SessionCommand::Reports`.
    Reports(Box<ReportsReply>),
    /// `RecoveryCommand::Write`: one outcome for each item.
    Recovered(Vec<Outcome>),
}

versioned!(Reply);

/// The reply to a change to an account, user, group, role or policy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum IdentityReply {
    /// The change is complete.
    Done,
    /// The change is partly complete, and needs further steps.
    More,
    /// The id of the created entity.
    Created(UserId),
    /// The number of a policy's new version.
    Version(u32),
}

/// The reply to a command about access logs or inventories.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReportsReply {
    /// This session has claimed the inventory and must generate it.
    Claimed {
        /// Identifies the claim.
        run: Run,
        /// The name of the bucket to list.
        bucket: String,
        /// The inventory configuration.
        document: String,
    },
}
