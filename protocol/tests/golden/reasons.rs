//! The typed rejections of format level 7. The samples use the last variant of each enum, so they change if a
//! variant is inserted or removed.

use crate::{BLOB, COPY, check};
use ullage_model::ids::VendorId;
use ullage_model::rejection::{
    BadCopyState, BlobReason, ChunkReason, ClassReason, ClusterReason, ClusterState, Dependency, Entity,
    EntityKind, ExclusionReason, FeatureReason, Field, FieldReason, IdentityReason, InlineReason,
    LeaseReason, ObjectReason, PlacementLimit, PlacementReason, PolicyKind, Quota, Reason, SizeReason,
    TargetUse, UploadReason, VendorReason, Violation,
};
use ullage_model::reply::Reply;

#[test]
fn reasons() {
    for (name, reason) in [
        (
            "cluster-state",
            Reason::ClusterState(ClusterState::EpochsExhausted),
        ),
        ("cluster", Reason::Cluster(ClusterReason::WrappedCommand)),
        ("class", Reason::Class("a".to_owned(), ClassReason::Availability)),
        (
            "field",
            Reason::Field(FieldReason::Length {
                field: Field::SigningRegion,
                bytes: 300,
            }),
        ),
        ("vendor", Reason::Vendor(VendorReason::TooManyTransfers)),
        (
            "lease",
            Reason::Lease(LeaseReason::ReservationTtl {
                min_seconds: 300,
                max_days: 300,
                seconds: 300,
            }),
        ),
        (
            "chunk",
            Reason::Chunk(ChunkReason::NewCopyState {
                copy: COPY,
                state: BadCopyState::Offline,
            }),
        ),
        ("placement", Reason::Placement(PlacementReason::ClassChanged)),
        (
            "violation",
            Reason::Violation("a".to_owned(), Violation::TooManyReservedVendors),
        ),
        ("object", Reason::Object(ObjectReason::InlineAppend)),
        ("upload", Reason::Upload(UploadReason::ManifestIncomplete)),
        (
            "blob",
            Reason::Blob(
                BLOB,
                BlobReason::Length {
                    bytes: 300,
                    declared: 300,
                },
            ),
        ),
        ("inline", Reason::Inline(InlineReason::BudgetExhausted)),
        (
            "size",
            Reason::Size(SizeReason::ChunksOverflow { chunk_bytes: 300 }),
        ),
        (
            "feature",
            Reason::Feature(FeatureReason::FailureTooLong { bytes: 300 }),
        ),
        (
            "target-in-use",
            Reason::TargetInUse(TargetUse::Queued { entries: 300 }),
        ),
        (
            "identity",
            Reason::Identity(IdentityReason::TooManyKeyUses { max: 300 }),
        ),
        (
            "entity-missing",
            Reason::EntityMissing(Entity::PolicyVersion { number: 300 }),
        ),
        (
            "entity-exists",
            Reason::EntityExists(Entity::PolicyVersion { number: 300 }),
        ),
        ("entity-in-use", Reason::EntityInUse(Dependency::DefaultVersion)),
        ("quota", Reason::Quota(Quota::Thumbprints, 300)),
        (
            "exclusion",
            Reason::Violation(
                "a".to_owned(),
                Violation::CannotCommit {
                    vendor: VendorId(9),
                    reason: ExclusionReason::Devices {
                        working: 300,
                        pieces: 300,
                    },
                },
            ),
        ),
        (
            "placement-limit",
            Reason::Violation(
                "a".to_owned(),
                Violation::Limit {
                    limit: PlacementLimit::Probation,
                },
            ),
        ),
        (
            "entity-kind",
            Reason::EntityExists(Entity::Named {
                kind: EntityKind::Provider,
                name: "a".to_owned(),
            }),
        ),
        (
            "policy-kind",
            Reason::Quota(
                Quota::PolicyBytes {
                    kind: PolicyKind::Managed,
                },
                300,
            ),
        ),
    ] {
        check(&format!("reason-{name}"), &Reply::Refused(reason.into()));
    }
}
