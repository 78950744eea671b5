//! The rejections that releases up to format level 6 produce. DO NOT REWORD ANY TEXT IN THIS FILE.
//!
//! A rejection is stored in its command's outcome row and enters the replicas' digest. During a rolling
//! upgrade, a replica whose text differs by one character from that of an older replica stops. The same
//! applies to the `Display` of the ids and the values of the limits that these texts include.
//!
//! A reason that cannot occur below level 7 has no text here, and maps to `None`.

use super::{
    BadCopyState, BlobReason, ChunkReason, ClassReason, ClusterReason, ClusterState, Dependency, Entity,
    EntityKind, ExclusionReason, FeatureReason, Field, FieldReason, IdentityProblem, IdentityReason,
    InlineReason, LeaseReason, ObjectReason, OutboxProblem, PlacementReason, PolicyKind, Quota, Reason,
    Rejection, SizeReason, TargetUse, UploadReason, VendorReason, Violation,
};
use crate::limits::{
    CHUNK_BYTES_MAX, CHUNK_BYTES_MIN, CHUNKS_PER_SCAN_STEP, CHUNKS_PER_SLICE, CLASSES_MAX, COPIES_MAX,
    COPIES_PER_BATCH, DEVICES_PER_VENDOR, EXTENTS_PER_VERSION, FRAME_BYTES, INLINE_BYTES_MAX, INVITES_MAX,
    LEASE_MS_MAX, LEASES_PER_RESERVATION, LEASES_PER_SESSION, MAINTENANCE_MS_MAX, MEMBERS_MAX,
    PART_BYTES_MAX, PIECES_MAX, REGIONS_PER_CLASS, RESERVATIONS_MAX, RESERVATIONS_PER_USER, SESSIONS_MAX,
    SYSTEM_HEADERS_BYTES_MAX, TAG_VALUE_CHARACTERS_MAX, TAGS_PER_OBJECT, TRANSFERS_PER_REPORT,
    USER_METADATA_BYTES_MAX, VENDORS_MAX_BEFORE_LEVEL_7, VENDORS_PER_LEASE, VENDORS_PER_RESERVATION,
};

/// Returns the released rejection for `reason`.
pub(super) fn rejection(reason: &Reason) -> Option<Rejection> {
    use Rejection::{Blob, Cluster, Identity, Invalid, NotInlined, Outbox, Placement, Size};
    Some(match reason {
        Reason::ClusterState(state) => Cluster(cluster_state(state).to_owned()),
        Reason::Cluster(reason) => Invalid(cluster_reason(reason)),
        Reason::Class(class, reason) => Invalid(format!("class {class:?}: {}", class_reason(reason)?)),
        Reason::Field(reason) => Invalid(field_reason(reason)?),
        Reason::Vendor(reason) => Invalid(vendor_reason(reason)?),
        Reason::Lease(reason) => Invalid(lease_reason(reason)),
        Reason::Chunk(reason) => Invalid(chunk_reason(reason)?),
        Reason::Placement(reason) => Placement(placement_reason(reason)),
        Reason::Violation(class, rule) => Placement(format!("{class}: {}", violation(rule)?)),
        Reason::Object(reason) => Invalid(object_reason(reason)),
        Reason::Upload(reason) => Invalid(upload_reason(reason)),
        Reason::Blob(blob, reason) => Blob(*blob, blob_reason(reason)),
        Reason::Inline(reason) => NotInlined(inline_reason(reason)),
        Reason::Size(reason) => Size(size_reason(reason)),
        Reason::Feature(reason) => Invalid(feature_reason(reason)),
        Reason::TargetInUse(usage) => Outbox(OutboxProblem::TargetInUse(target_use(usage))),
        Reason::Identity(reason) => Invalid(identity_reason(reason)?),
        Reason::EntityMissing(missing) => Identity(IdentityProblem::Missing(entity(missing))),
        Reason::EntityExists(existing) => Identity(IdentityProblem::Exists(entity(existing))),
        Reason::EntityInUse(by) => Identity(IdentityProblem::InUse(dependency(by).to_owned())),
        Reason::Quota(counted, max) => Identity(IdentityProblem::Quota(quota(counted), *max)),
    })
}

fn cluster_state(state: &ClusterState) -> &'static str {
    match state {
        ClusterState::Initialised => "initialised already",
        ClusterState::NotInitialised => "not initialised yet",
        ClusterState::EpochsExhausted => "there have been as many epochs as there can be",
    }
}

fn cluster_reason(reason: &ClusterReason) -> String {
    match reason {
        ClusterReason::InitialClasses { standard } => format!("no class {standard}, or too many classes"),
        ClusterReason::TooManyClasses => format!("more than {CLASSES_MAX} classes"),
        ClusterReason::KekCheckLength => "a KEK's check value of that length".to_owned(),
        ClusterReason::InlineCap { bytes } => {
            format!("an inline cap of {bytes} bytes, above {INLINE_BYTES_MAX}")
        }
        ClusterReason::NeedsLevel { level, needed } => format!(
            "the cluster is at format level {level}, this needs {needed}: `ullage admin upgrade finalize`"
        ),
        ClusterReason::ConstraintsNeedLevel { level, needed } => format!(
            "the cluster is at format level {level}, bounds of regions, latency and availability need \
             {needed}: `ullage admin upgrade finalize`"
        ),
        ClusterReason::AuditsNeedLevel { needed } => {
            format!("copies are audited from format level {needed} on")
        }
        ClusterReason::BackupsNeedLevel { needed } => {
            format!("this needs format level {needed}: see `ullage admin upgrade status`")
        }
        ClusterReason::ReleasesNeedLevel { needed } => {
            format!("releases are kept from format level {needed} on")
        }
        ClusterReason::NodeTooOld {
            node,
            supported,
            level,
        } => format!("node {node:016x} knows format levels up to {supported}, the cluster is at {level}"),
        ClusterReason::TooManyNodes => format!("more than {MEMBERS_MAX} metadata nodes"),
        ClusterReason::LevelDecrease { level } => format!("the format level is {level}"),
        ClusterReason::LevelUnsupported { level } => format!("not every member knows format level {level}"),
        ClusterReason::TooManySessions => format!("more than {SESSIONS_MAX} sessions"),
        ClusterReason::SessionLive { session } => format!("{session} lives"),
        ClusterReason::QuarantineHasLostChunks { lost } => format!(
            "{lost} chunks are lost, and their last copies may be among what is quarantined: `--force` \
             has it erased all the same"
        ),
        ClusterReason::WrappedCommand => "not a command of a request".to_owned(),
    }
}

fn class_reason(reason: &ClassReason) -> Option<String> {
    Some(match reason {
        ClassReason::Name => "a name of letters, digits, '_', '-' and '.' is needed".to_owned(),
        ClassReason::Copies => format!("copies must be 1 to {COPIES_MAX}"),
        ClassReason::WriteQuorum { copies } => {
            format!("the least copies must be 1 to {copies}, as many as there are copies")
        }
        ClassReason::Zones => "more zones than copies".to_owned(),
        ClassReason::ChunkSize => {
            format!("chunk bytes must be {CHUNK_BYTES_MIN} to {CHUNK_BYTES_MAX} in steps of {FRAME_BYTES}")
        }
        ClassReason::Pieces => format!("pieces must be 1 to {PIECES_MAX}"),
        ClassReason::TooManyRegions => format!("more than {REGIONS_PER_CLASS} regions"),
        ClassReason::RegionPattern { region } => {
            format!("region {region:?}: a '*' may stand at its end only, for all regions that begin so")
        }
        ClassReason::Latency => "the greatest latency must be at least 1 ms".to_owned(),
        ClassReason::Availability => "the least availability must be at most 100 %".to_owned(),
        _ => return None,
    })
}

fn vendor_reason(reason: &VendorReason) -> Option<String> {
    Some(match reason {
        VendorReason::TooManyVendors => format!("more than {VENDORS_MAX_BEFORE_LEVEL_7} vendors"),
        VendorReason::TooManyDevices => format!("more than {DEVICES_PER_VENDOR} devices"),
        VendorReason::DeviceTooLarge { device } => format!("{device} is greater than a device may be"),
        VendorReason::DuplicateDevice { device } => format!("{device} is named twice"),
        VendorReason::RevokeByState => "revoking is an operator's word".to_owned(),
        VendorReason::MaintenanceTooLong { duration_ms } => {
            format!("maintenance lasts at most {MAINTENANCE_MS_MAX} ms, not {duration_ms}")
        }
        VendorReason::NotDeclarableLost { vendor } => format!("{vendor} is not to be given up"),
        VendorReason::InvitationTtl { ttl_ms } => format!("an invitation for {ttl_ms} ms"),
        VendorReason::InvitationExists => "an invitation that is there already".to_owned(),
        VendorReason::TooManyInvitations => format!("more than {INVITES_MAX} invitations"),
        VendorReason::TooManyTransfers => format!("more than {TRANSFERS_PER_REPORT} transfers"),
        _ => return None,
    })
}

fn lease_reason(reason: &LeaseReason) -> String {
    match reason {
        LeaseReason::TooManyLeases => format!("more than {LEASES_PER_SESSION} leases"),
        LeaseReason::Ttl { duration_ms } => {
            format!("a lease lives 1 to {LEASE_MS_MAX} ms, not {duration_ms}")
        }
        LeaseReason::NotExpired { lease } => format!("{lease} is not due"),
        LeaseReason::StillOpen { lease } => format!("{lease} is open"),
        LeaseReason::VendorNotInLease { lease, vendor } => format!("{lease} does not name {vendor}"),
        LeaseReason::TooManyRows => format!("more than {VENDORS_PER_LEASE} rows"),
        LeaseReason::TooManyReservedLeases { reservation } => {
            format!("more than {LEASES_PER_RESERVATION} leases of {reservation}")
        }
        LeaseReason::ReservationSize { bytes } => {
            format!("a reservation is of 1 byte to 1.0 EiB, not of {bytes} bytes")
        }
        LeaseReason::TooManyUserReservations => format!(
            "{RESERVATIONS_PER_USER} reservations are the most that a user has at a time: return one that \
             is not needed"
        ),
        LeaseReason::TooManyReservations => {
            format!("the store has {RESERVATIONS_MAX} reservations, the most that it keeps at a time")
        }
        LeaseReason::NotReservedOnVendor {
            reservation,
            bytes,
            vendor,
        } => format!("{reservation} has not {bytes} bytes at {vendor}"),
        LeaseReason::ReservationTtl {
            min_seconds,
            max_days,
            seconds,
        } => format!("a reservation lasts {min_seconds} s to {max_days} days from now, not {seconds} s"),
    }
}

fn chunk_reason(reason: &ChunkReason) -> Option<String> {
    Some(match reason {
        ChunkReason::TooManyOffered => format!("more than {CHUNKS_PER_SCAN_STEP} copies"),
        ChunkReason::TooManyToTrim => format!("more than {CHUNKS_PER_SCAN_STEP} chunks"),
        ChunkReason::TooManyToCommit => format!("more than {CHUNKS_PER_SLICE} chunks at once"),
        ChunkReason::TooManyCopies => format!("more than {COPIES_PER_BATCH} copies"),
        ChunkReason::TooManyWithReceipt => "too many copies with a receipt".to_owned(),
        ChunkReason::NoteCount { notes, chunks } => format!("{notes} notes of {chunks} chunks"),
        ChunkReason::SelectionTooLarge { evaluated, others } => {
            format!("{evaluated} vendors weighed and {others} notes of others, more than are kept")
        }
        ChunkReason::Empty { chunk } => format!("{chunk} is empty"),
        ChunkReason::CopyExists { copy } => format!("{copy} exists already"),
        ChunkReason::SourceUnusable { copy } => format!("{copy} is no good copy any more"),
        ChunkReason::NoSuchCopy { copy, vendor } => format!("{copy} is not at {vendor}"),
        ChunkReason::Deleted { chunk } => format!("{chunk} is gone"),
        ChunkReason::NewCopyState { copy, state } => format!("{copy} comes as {}", bad_copy_state(state)),
        _ => return None,
    })
}

fn placement_reason(reason: &PlacementReason) -> String {
    match reason {
        PlacementReason::VendorOffline { vendor } => format!("{vendor} is away"),
        PlacementReason::VendorDraining { name } => format!("{name} is being emptied"),
        PlacementReason::TooManyVendors => format!("more than {VENDORS_PER_LEASE} vendors"),
        PlacementReason::DuplicateVendor { vendor } => format!("{vendor} is named twice"),
        PlacementReason::AlreadyOnVendor { chunk, vendor } => format!("{chunk} is at {vendor} already"),
        PlacementReason::CopyNeeded { copy, vendor } => format!("{copy} at {vendor} is needed"),
        PlacementReason::ClassChanged => "the object has changed its class".to_owned(),
    }
}

fn violation(violation: &Violation) -> Option<String> {
    Some(match violation {
        Violation::TooFewVendors { vendors, copies } => format!("{vendors} vendors for {copies} copies"),
        Violation::TooFewZones { zones, required } => format!("{zones} zones, not {required}"),
        Violation::CannotLock {
            device_class,
            vendor,
            reason,
        } => format!(
            "no {device_class:?} room of {vendor}: {}",
            exclusion_reason(reason)
        ),
        Violation::Unreliable { vendor, reason } => {
            format!("no room of {vendor}: {}", exclusion_reason(reason))
        }
        Violation::CannotCommit { vendor, reason } => {
            format!("a copy at {vendor}: {}", exclusion_reason(reason))
        }
        Violation::ChunkTooLarge { chunk, bytes, max } => format!("{chunk} of {bytes} bytes, not {max}"),
        Violation::CopyCount {
            chunk,
            copies,
            write_quorum,
        } => format!("{chunk} has {copies} copies, not {write_quorum}"),
        Violation::TwoCopiesOnVendor { chunk, vendor } => format!("{chunk} twice at {vendor}"),
        Violation::DeviceClass {
            chunk,
            device_class,
            vendor,
        } => format!("{chunk} lies in {device_class:?} room of {vendor}"),
        Violation::PieceCount {
            chunk,
            pieces,
            vendor,
            min,
        } => format!("{chunk} in {pieces} pieces at {vendor}, not {min} to {PIECES_MAX}"),
        Violation::LeaseDeviceClass {
            lease,
            device_class,
            vendor,
        } => format!("{lease} has no {device_class:?} room at {vendor}"),
        Violation::LeaseClass { lease, class } => format!("{lease} was made for {class}"),
        Violation::VendorNeeded {
            name,
            vendors,
            zones,
            copies,
        } => format!("without {name} there are {vendors} vendors in {zones} zones for {copies} copies"),
        Violation::ReservationTooSmall { bytes } => format!("the vendors chosen cannot keep {bytes} bytes"),
        Violation::ReservedDeviceClass { vendor, device_class } => {
            format!("{vendor} keeps room on {device_class:?} devices already")
        }
        Violation::TooManyReservedVendors => format!("more than {VENDORS_PER_RESERVATION} vendors"),
        _ => return None,
    })
}

fn object_reason(reason: &ObjectReason) -> String {
    match reason {
        ObjectReason::BucketNameLength { bytes } => format!("a bucket name of {bytes} bytes"),
        ObjectReason::RegionLength { bytes } => format!("a region of {bytes} bytes"),
        ObjectReason::VersioningOff => "versioning can be suspended, not taken away".to_owned(),
        ObjectReason::DocumentLength { bytes } => format!("a bucket's document of {bytes} bytes"),
        ObjectReason::KeyLength { bytes } => format!("a key of {bytes} bytes"),
        ObjectReason::EmptyMetadataName => "metadata without a name".to_owned(),
        ObjectReason::TooManyTags { count } => format!("{count} tags, more than {TAGS_PER_OBJECT}"),
        ObjectReason::TagKeyLength { characters } => format!("a tag's key of {characters} characters"),
        ObjectReason::TagValueLength { characters } => {
            format!("a tag's value of {characters} characters, more than {TAG_VALUE_CHARACTERS_MAX}")
        }
        ObjectReason::DuplicateTagKey => "a tag's key is there twice".to_owned(),
        ObjectReason::ChecksumLength { bytes } => format!("a checksum of {bytes} bytes"),
        ObjectReason::WrappedKeyLength { bytes } => format!("a wrapped key of {bytes} bytes"),
        ObjectReason::EncryptionTooLong => "an object key, its name or its context is too long".to_owned(),
        ObjectReason::TooManyGrants { count, max } => format!("{count} grants, more than {max}"),
        ObjectReason::TooManyPolicyAccounts { count, .. } => format!("a policy that names {count} accounts"),
        ObjectReason::OfferMismatch => "the offer was for another object".to_owned(),
        ObjectReason::OfferExpired => "the offer has run out".to_owned(),
        ObjectReason::ClassMismatch { placed, requested } => {
            format!("placed as {placed}, asked as {requested}")
        }
        ObjectReason::InlineAppend => "appended bytes must lie at vendors".to_owned(),
    }
}

fn upload_reason(reason: &UploadReason) -> String {
    match reason {
        UploadReason::EmptySlice => "a slice without chunks".to_owned(),
        UploadReason::NoChunks => "a body of chunks without chunks".to_owned(),
        UploadReason::TooManyChunks { count } => format!("{count} chunks at once"),
        UploadReason::ChunkSize { bytes } => format!("chunks of {bytes} bytes"),
        UploadReason::InlineLength { sealed, plaintext } => format!("{sealed} sealed bytes for {plaintext}"),
        UploadReason::PartNumber { number } => format!("part number {number}"),
        UploadReason::PartEtag => "a part's entity tag is the MD5 of its bytes".to_owned(),
        UploadReason::InlinePart => "a part is never inlined".to_owned(),
        UploadReason::CopiedPartEtag => "a part's entity tag is one digest".to_owned(),
        UploadReason::CopiedPartClass {
            source_class,
            upload_class,
        } => format!("a part of {source_class} in {upload_class}"),
        UploadReason::RangeBeyondSource => "a range beyond its source".to_owned(),
        UploadReason::EmptyRange => "a range of no bytes".to_owned(),
        UploadReason::PartCount { count } => format!("{count} parts at once"),
        UploadReason::ManifestClosed => "parts after the last ones".to_owned(),
        UploadReason::ManifestIncomplete => "the last parts have not come".to_owned(),
    }
}

fn blob_reason(reason: &BlobReason) -> String {
    match reason {
        BlobReason::Exists => "is stored already".to_owned(),
        BlobReason::OtherSession { session } => format!("is not {session}'s"),
        BlobReason::NotBuilding => "is not building".to_owned(),
        BlobReason::AlreadyStarted => "has chunks already".to_owned(),
        BlobReason::OutOfOrder { committed, first } => {
            format!("goes on at {}, not {first}", blob_storage(*committed))
        }
        BlobReason::ChunkSizeChanged { expected, found } => {
            format!("has chunks of {expected} bytes, not {found}")
        }
        BlobReason::ChunkLength { bytes } => format!("has a chunk of {bytes} bytes out of place"),
        BlobReason::Length { bytes, declared } => format!("has {bytes} bytes, not {declared}"),
    }
}

fn inline_reason(reason: &InlineReason) -> String {
    match reason {
        InlineReason::NotConfigured => "inlining is not set up".to_owned(),
        InlineReason::TooLarge { bytes, max } => format!("{bytes} bytes, the cap is {max}"),
        InlineReason::BudgetExhausted => "the budget is used up".to_owned(),
    }
}

fn size_reason(reason: &SizeReason) -> String {
    match reason {
        SizeReason::Headers { bytes } => {
            format!("{bytes} bytes of headers, more than {SYSTEM_HEADERS_BYTES_MAX}")
        }
        SizeReason::UserMetadata { bytes } => {
            format!("{bytes} bytes of user metadata, more than {USER_METADATA_BYTES_MAX}")
        }
        SizeReason::Part { bytes } => format!("{bytes} bytes, more than {PART_BYTES_MAX}"),
        SizeReason::Object { bytes, max } => format!("{bytes} bytes, more than {max}"),
        SizeReason::NotAsDeclared { bytes } => format!("{bytes} bytes, not as many as said"),
        SizeReason::Extents { count } => format!("{count} extents, more than {EXTENTS_PER_VERSION}"),
        SizeReason::ExtentsOverflow { count } => format!("{count} extents"),
        SizeReason::PartsOverflow => "too many parts".to_owned(),
        SizeReason::ChunksOverflow { chunk_bytes } => format!("too many chunks of {chunk_bytes} bytes"),
    }
}

fn feature_reason(reason: &FeatureReason) -> String {
    match reason {
        FeatureReason::KekReused { kek } => format!("KEK {kek} has been used before"),
        FeatureReason::TooManyRotations { max } => format!("more than {max} rotations of the KEK"),
        FeatureReason::UnexpectedRewrapPage => "a page of rewrapped keys that was not asked for".to_owned(),
        FeatureReason::KmsKeyNotNew { key } => format!("the KMS key {key} is not new"),
        FeatureReason::TooManyKmsKeys { max } => format!("more than {max} KMS keys"),
        FeatureReason::TooManyKmsVersions { max } => format!("more than {max} versions of a KMS key"),
        FeatureReason::LifecycleDay { ms } => format!("a day of {ms} ms"),
        FeatureReason::TooManyDestinations { max } => {
            format!("a configuration names at most {max} destinations")
        }
        FeatureReason::RulesTooLarge {
            document_max,
            filters_max,
        } => format!("a configuration has at most {document_max} bytes, and its filters {filters_max}"),
        FeatureReason::AcknowledgementTooLarge => "an acknowledgement is too long".to_owned(),
        FeatureReason::TooManyResyncs { max } => format!("at most {max} buckets are resynced at one time"),
        FeatureReason::TargetName { max } => {
            format!("a target's name is up to {max} letters and digits, with '-', '_' or '.' after the first")
        }
        FeatureReason::QueueLimit { max } => format!("a queue's limit is from 1 to {max} entries"),
        FeatureReason::TargetTooLarge { max } => {
            format!("a target has at most {max} bytes with its secret and its certificates")
        }
        FeatureReason::TargetReplacement => {
            "a target that is replaced keeps its account, and whether it takes events or replicas".to_owned()
        }
        FeatureReason::TooManyTargets { max } => format!("a store has at most {max} targets"),
        FeatureReason::ReportConfigurationSize { bytes, id_bytes } => {
            format!("a configuration of {bytes} bytes with an id of {id_bytes}")
        }
        FeatureReason::ScheduleWithoutInventory => "only inventories have a schedule".to_owned(),
        FeatureReason::FailureTooLong { bytes } => format!("a reason of {bytes} bytes"),
    }
}

fn target_use(usage: &TargetUse) -> String {
    match usage {
        TargetUse::Bucket { name } => format!("the bucket {name} names it"),
        TargetUse::Queued { entries } => format!("{entries} entries wait"),
    }
}

fn identity_reason(reason: &IdentityReason) -> Option<String> {
    Some(match reason {
        IdentityReason::UserIdsExhausted => "the ids of users are used up".to_owned(),
        IdentityReason::RootUserPolicy => "an account's root user has no policy".to_owned(),
        IdentityReason::UserPolicyLength { bytes } => format!("a user's policy of {bytes} bytes"),
        IdentityReason::FirstAccount => {
            "the first account stays, and its root keys are a setting of the gateways".to_owned()
        }
        IdentityReason::RootUserChange => "of a root user only the keys can change".to_owned(),
        IdentityReason::OperatorPolicy { name } => {
            format!("{name} is set by `ullage admin user policy` alone")
        }
        IdentityReason::ChangeNotApplicable { kind } => {
            format!("this is no change of a {}", entity_kind(kind))
        }
        IdentityReason::NewUserNotEmpty => "a new user with keys or groups".to_owned(),
        IdentityReason::NulInName => "a name with a zero byte".to_owned(),
        _ => return None,
    })
}

fn field_name(field: &Field) -> Option<&'static str> {
    Some(match field {
        Field::GatewayName => "a gateway's name",
        Field::NodeAddress => "a metadata node's address",
        Field::NodeRelease => "a metadata node's release",
        Field::ClassName => "a class's name",
        Field::DeviceClass => "a device class",
        Field::Region => "a region",
        Field::VendorName => "a vendor's name",
        Field::VendorRelease => "a vendor's release",
        Field::VendorCharacteristic => "a characteristic of the vendor",
        Field::ReportedDeviceClass => "a device's class",
        Field::UserName => "user name",
        Field::AccessKey => "access key",
        Field::AccountName => "name of an account",
        Field::Email => "mail address",
        Field::EntityName => "name",
        Field::ClientIdOrThumbprint => "client id or thumbprint",
        Field::KmsAlias => "KMS alias",
        _ => return None,
    })
}

fn field_reason(reason: &FieldReason) -> Option<String> {
    Some(match reason {
        FieldReason::Empty { field } => format!("{} is empty", field_name(field)?),
        FieldReason::Malformed { field } => {
            format!("{} is too long or has control characters", field_name(field)?)
        }
        FieldReason::Length { field, bytes } => format!("a {} of {bytes} bytes", field_name(field)?),
    })
}

fn bad_copy_state(state: &BadCopyState) -> &'static str {
    match state {
        BadCopyState::Damaged => "Damaged",
        BadCopyState::Deleting => "Erasing",
        BadCopyState::Leaving => "Leaving",
        BadCopyState::Offline => "Away",
    }
}

fn entity_kind(kind: &EntityKind) -> &'static str {
    match kind {
        EntityKind::User => "user",
        EntityKind::Role => "role",
        EntityKind::Group => "group",
        EntityKind::Policy => "policy",
        EntityKind::Provider => "oidc-provider",
    }
}

fn entity(entity: &Entity) -> String {
    match entity {
        Entity::Account { id } => format!("account {id}"),
        Entity::AccountNamed { name } => format!("account {name}"),
        Entity::AccountWithEmail { email } => format!("account with the address {email}"),
        Entity::Named { kind, name } => format!("{} with name {name}", entity_kind(kind)),
        Entity::Group => "group".to_owned(),
        Entity::AccessKey { id } => format!("access key {id}"),
        Entity::Policy { name } => format!("policy {name}"),
        Entity::InlinePolicy { name } => format!("inline policy {name}"),
        Entity::AttachedPolicy { name } => format!("attached policy {name}"),
        Entity::PolicyVersion { number } => format!("policy version v{number}"),
    }
}

fn dependency(dependency: &Dependency) -> &'static str {
    match dependency {
        Dependency::Buckets => "delete the account's buckets",
        Dependency::AccessKeys => "delete its access keys",
        Dependency::Groups => "remove it from its groups",
        Dependency::InlinePolicies => "delete its inline policies",
        Dependency::AttachedPolicies => "detach its policies",
        Dependency::Members => "remove its users",
        Dependency::Attachments => "detach it from all users, groups and roles",
        Dependency::OtherVersions => "delete its other versions",
        Dependency::DefaultVersion => "make another version the default",
    }
}

fn policy_kind(kind: &PolicyKind) -> &'static str {
    match kind {
        PolicyKind::Inline => "inline policies",
        PolicyKind::Trust => "a trust policy",
        PolicyKind::Managed => "a managed policy",
    }
}

fn quota(quota: &Quota) -> String {
    match quota {
        Quota::Accounts => "accounts".to_owned(),
        Quota::AccountIds => "account numbers".to_owned(),
        Quota::EntityIds => "ids of entities".to_owned(),
        Quota::Entities { kind } => format!("entities of the kind {}", entity_kind(kind)),
        Quota::PathBytes => "bytes of a path".to_owned(),
        Quota::DescriptionCharacters => "characters of a description".to_owned(),
        Quota::Tags => "tags".to_owned(),
        Quota::TagCharacters => "characters of a tag".to_owned(),
        Quota::AttachedPolicies => "attached policies".to_owned(),
        Quota::Boundaries => "permissions boundaries".to_owned(),
        Quota::AccessKeys => "access keys of a user".to_owned(),
        Quota::Groups => "groups of a user".to_owned(),
        Quota::PolicyVersions => "versions of a policy".to_owned(),
        Quota::PolicyVersionIds => "version numbers".to_owned(),
        Quota::PolicyCharacters { kind } => format!("characters of {}", policy_kind(kind)),
        Quota::PolicyBytes { kind } => format!("bytes of {}, white space included", policy_kind(kind)),
        Quota::ClientIds => "client ids".to_owned(),
        Quota::Thumbprints => "thumbprints".to_owned(),
    }
}

fn exclusion_reason(reason: &ExclusionReason) -> String {
    match reason {
        ExclusionReason::Stale => "it is stale".to_owned(),
        ExclusionReason::Dead => "it is dead".to_owned(),
        ExclusionReason::Revoked => "it is revoked".to_owned(),
        ExclusionReason::OffSite => reason.to_string(),
        ExclusionReason::Price { price, max } => format!("it costs {price}, more than {max}"),
        ExclusionReason::Region { region } if region.is_empty() => "it names no region".to_owned(),
        ExclusionReason::Region { region } => format!("it is in {region}, no region of the class"),
        ExclusionReason::Availability { parts, min } => {
            let (parts, min) = (percent(*parts), percent(*min));
            format!("it was there for {parts} of the last days, less than {min}")
        }
        ExclusionReason::DeviceClass { required } => format!("only {required:?} devices are wanted"),
        ExclusionReason::Devices { working, pieces } => {
            format!("{working} working devices for {pieces} pieces")
        }
    }
}

/// The released `Debug` output of `BlobStorage`.
fn blob_storage(chunks: Option<u32>) -> String {
    chunks.map_or_else(|| "Inline".to_owned(), |chunks| format!("Chunks({chunks})"))
}

/// A copy of the released `units::percent`, so that the original is free to change.
fn percent(parts: u32) -> String {
    let (whole, rest) = (parts / 10_000, format!("{:04}", parts % 10_000));
    match rest.trim_end_matches('0') {
        "" => format!("{whole} %"),
        rest => format!("{whole}.{rest} %"),
    }
}
