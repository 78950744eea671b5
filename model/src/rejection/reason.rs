//! Typed reasons, which replace the text in rejections from format level 7 on.
//!
//! A rejection is replicated and stored, so any text in it can never be reworded. A [`Reason`] holds only
//! values, and its message is produced when it is displayed. Transitions always reject with a reason.
//! [`Rejection::at_level`] converts it to the released text while the cluster is at a lower level, and
//! [`Rejection::rendered`] converts it for code that matches on the category of a rejection.
//!
//! The order of variants and fields is part of the format, here and in every type that a reason contains.

use super::{
    BlobReason, ChunkReason, ClassReason, ClusterReason, ClusterState, Dependency, Entity, FeatureReason,
    FieldReason, IdentityProblem, IdentityReason, InlineReason, LeaseReason, ObjectReason, OutboxProblem,
    PlacementReason, Quota, Rejection, SizeReason, TargetUse, UploadReason, VendorReason, Violation,
};
use crate::ids::BlobId;
use serde::{Deserialize, Serialize};

/// Why a command was rejected, without any prose. The strings are names of storage classes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Reason {
    ClusterState(ClusterState),
    Cluster(ClusterReason),
    Class(String, ClassReason),
    Field(FieldReason),
    Vendor(VendorReason),
    Lease(LeaseReason),
    Chunk(ChunkReason),
    Placement(PlacementReason),
    Violation(String, Violation),
    Object(ObjectReason),
    Upload(UploadReason),
    Blob(BlobId, BlobReason),
    Inline(InlineReason),
    Size(SizeReason),
    Feature(FeatureReason),
    TargetInUse(TargetUse),
    Identity(IdentityReason),
    EntityMissing(Entity),
    EntityExists(Entity),
    EntityInUse(Dependency),
    /// The quota that would be exceeded, and its value.
    Quota(Quota, u64),
}

impl Reason {
    /// Returns the variant of [`Rejection`] for this reason's category, with the current message as its text.
    /// The result is never `Rejection::Reason`.
    #[must_use]
    pub fn render(&self) -> Rejection {
        use Rejection::{Blob, Cluster, Identity, Invalid, NotInlined, Outbox, Placement, Size};
        match self {
            Self::ClusterState(state) => Cluster(state.to_string()),
            Self::Cluster(reason) => Invalid(reason.to_string()),
            Self::Class(class, reason) => Invalid(format!("class {class:?} is invalid: {reason}")),
            Self::Field(reason) => Invalid(reason.to_string()),
            Self::Vendor(reason) => Invalid(reason.to_string()),
            Self::Lease(reason) => Invalid(reason.to_string()),
            Self::Chunk(reason) => Invalid(reason.to_string()),
            Self::Placement(reason) => Placement(reason.to_string()),
            Self::Violation(class, rule) => Placement(format!("class {class}: {rule}")),
            Self::Object(reason) => Invalid(reason.to_string()),
            Self::Upload(reason) => Invalid(reason.to_string()),
            Self::Blob(blob, reason) => Blob(*blob, reason.to_string()),
            Self::Inline(reason) => NotInlined(reason.to_string()),
            Self::Size(reason) => Size(reason.to_string()),
            Self::Feature(reason) => Invalid(reason.to_string()),
            Self::TargetInUse(usage) => Outbox(OutboxProblem::TargetInUse(usage.to_string())),
            Self::Identity(reason) => Invalid(reason.to_string()),
            Self::EntityMissing(entity) => Identity(IdentityProblem::Missing(entity.to_string())),
            Self::EntityExists(entity) => Identity(IdentityProblem::Exists(entity.to_string())),
            Self::EntityInUse(by) => Identity(IdentityProblem::InUse(by.to_string())),
            Self::Quota(counted, max) => Identity(IdentityProblem::Quota(counted.to_string(), *max)),
        }
    }
}

impl BlobReason {
    /// Returns the rejection of `blob` for this reason.
    #[must_use]
    pub fn of(self, blob: BlobId) -> Rejection {
        Reason::Blob(blob, self).into()
    }
}

impl From<Reason> for Rejection {
    fn from(reason: Reason) -> Self {
        Self::Reason(Box::new(reason))
    }
}

macro_rules! into_rejection {
    ($($variant:ident($topic:ty)),* $(,)?) => {$(
        impl From<$topic> for Rejection {
            fn from(reason: $topic) -> Self {
                Reason::$variant(reason).into()
            }
        }
    )*};
}

into_rejection!(
    ClusterState(ClusterState),
    Cluster(ClusterReason),
    Field(FieldReason),
    Vendor(VendorReason),
    Lease(LeaseReason),
    Chunk(ChunkReason),
    Placement(PlacementReason),
    Object(ObjectReason),
    Upload(UploadReason),
    Inline(InlineReason),
    Size(SizeReason),
    Feature(FeatureReason),
    TargetInUse(TargetUse),
    Identity(IdentityReason),
);
