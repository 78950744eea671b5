//! Every read of the replicated state that a gateway can request. [`evaluate`] runs a query against a
//! consistent state, and [`crate::typed`] pairs it with its response.

mod response;

use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::fat::legacy::WhatIf1;
use crate::fat::rows::{CheckoutId, ChunkLocation, HistorySubject};
use crate::fat::what_if::WhatIf;
use crate::ids::{BucketId, CopyId, ManifestId, ReservationId, UploadRef, UserId, VendorId, VersionName};
use crate::levels::{
    ADMIN_LEVEL, ERASURE_LEVEL, FEATURES_LEVEL, IMPORT_LEVEL, LIMITS_LEVEL, MOVE_CONTROLS_LEVEL,
    RATE_LIMITS_LEVEL, RESERVATION_LEVEL, TRUST_LEVEL, UNREADABLE_LEVEL,
};
use crate::namespace::encryption::EncryptionQuery;
use crate::namespace::grants::GrantsQuery;
use crate::namespace::identity::IdentityQuery;
use crate::namespace::import::ImportQuery;
use crate::namespace::lifecycle::LifecycleQuery;
use crate::namespace::lookup::{
    ByteRange, ListRequest, LocateSource, PageSize, UploadsRequest, UserObjectsCursor, VersionsRequest,
};
use crate::namespace::outbox::OutboxQuery;
use crate::namespace::reports::ReportsQuery;
use crate::namespace::rows::BucketDocumentKind;
use crate::namespace::tenant_limits::LimitsQuery;
use crate::rejection::{Rejection, check_level};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use response::{QueryResponse, evaluate};

/// A linearizable read of the replicated state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// A user by access key.
    AccessKey(String),
    /// A bucket by name, with the documents that requests to it are evaluated against.
    Bucket(String),
    /// A page of buckets, in name order.
    Buckets {
        /// Only names with this prefix.
        prefix: String,
        /// Only names after this one.
        after: Option<String>,
        limit: usize,
    },
    /// The current or the specified version of a key, with the first page of locations for the bytes in
    /// `range`.
    Object {
        bucket: BucketId,
        key: String,
        /// `None` selects the current version.
        version: Option<VersionName>,
        /// The plaintext bytes to locate, clamped to the object's size. `None` locates nothing, as for HEAD.
        range: Option<(ByteRange, PageSize)>,
    },
    /// Further locations of a version's bytes.
    Locate {
        source: LocateSource,
        /// The first plaintext byte, relative to the object or to the blob's extent.
        offset: u64,
        bytes: u64,
    },
    /// The keys in a bucket.
    List(ListRequest),
    /// A multipart upload.
    Upload {
        bucket: BucketId,
        key: String,
        upload: UploadRef,
    },
    /// A page of an upload's parts, in order.
    Parts {
        upload: UploadRef,
        /// Only part numbers after this one.
        after: u32,
        limit: usize,
    },
    /// All users, without their secrets.
    Users,
    /// All access keys, with their users.
    AccessKeys,
    /// Open and closing leases with their rows.
    Leases,
    /// All vendors with their space by device class, in the layout of format level 1.
    Vendors,
    /// All classes. Returns `QueryResponse::Classes`.
    Classes,
    /// The usage of at most `limits::LIST_PAGE_KEYS_MAX` buckets.
    Usage(Vec<BucketId>),
    /// A page of the FAT of one user's objects: the versions that the user created, ordered by bucket and
    /// key.
    UserObjects {
        user: UserId,
        /// Where to continue.
        after: Option<UserObjectsCursor>,
        /// The maximum number of rows to scan.
        limit: usize,
    },
    /// A page of the copies that the FAT records for a vendor, in id order.
    Copies {
        vendor: VendorId,
        /// Only copies after this one.
        after: Option<CopyId>,
        limit: usize,
    },
    /// The open uploads of a bucket, ordered by key and then by age.
    Uploads(UploadsRequest),
    /// A configuration document of a bucket.
    BucketDocument {
        bucket: BucketId,
        kind: BucketDocumentKind,
    },
    /// The versions and delete markers in a bucket.
    Versions(VersionsRequest),
    /// A page of an object's parts, in order.
    ObjectParts {
        /// The manifest that the object's version refers to.
        manifest: ManifestId,
        /// Only part numbers after this one.
        after: u32,
        limit: usize,
    },
    /// Whether a user exists for each of at most `limits::LIST_PAGE_KEYS_MAX` names.
    UsersNamed(Vec<String>),
    /// The most recent moves of at most `limits::LOCATE_PAGE_CHUNKS` chunks. From format level 3 on.
    Moves(Vec<ChunkLocation>),
    /// Counts the copies on a vendor that are currently their chunk's only readable copy. Each query scans
    /// one page of copies. From format level 3 on.
    SoleCopies {
        vendor: VendorId,
        /// Only copies after this one.
        after: Option<CopyId>,
    },
    /// A checkout record, with a page of its receipts. From format level 5 on.
    Checkout {
        id: CheckoutId,
        /// Where to continue in the receipts.
        after: Option<u64>,
    },
    /// Reservations, including those that ended recently. From format level 5 on.
    Reservations {
        /// Only this user's reservations.
        owner: Option<UserId>,
        /// Only this reservation.
        only: Option<ReservationId>,
    },
    /// A page of vendor ledgers: the closed periods that were opened in the range from `from` to `to`. The
    /// last page also contains all open periods. From format level 5 on.
    Settled {
        /// Inclusive.
        from: WallTime,
        /// Exclusive.
        to: WallTime,
        /// Where to continue.
        after: Option<Bytes>,
        limit: usize,
    },
    /// How the vendors were selected for at most `limits::LOCATE_PAGE_CHUNKS` chunks. From format level 5 on.
    Selections(Vec<ChunkLocation>),
    /// Like `Upload`, but with the complete row. From format level 5 on.
    WholeUpload {
        bucket: BucketId,
        key: String,
        upload: UploadRef,
    },
    /// Evaluates a what-if scenario without storing anything. From format level 5 on.
    WhatIf(Box<WhatIf1>),
    /// The audit records of vendors. From format level 5 on.
    Standings,
    /// A page of the object versions that have a chunk with no readable copy, ordered by bucket and key. From
    /// format level 5 on.
    LostObjects {
        /// Where to continue.
        after: Option<UserObjectsCursor>,
        /// The maximum number of rows to scan.
        limit: usize,
    },
    /// The placement history of at most `limits::HISTORY_SUBJECTS_PER_QUERY` chunks and vendors. Each history
    /// starts at the event with the given log index, or at the latest event. From format level 5 on.
    PlacementHistory(Vec<(HistorySubject, Option<u64>)>),
    /// All vendors with their space by device class. From format level 5 on.
    Space,
    /// About accounts and their users, groups, roles and policies. From format level 6 on.
    Identity(IdentityQuery),
    /// About owners and access control lists. From format level 6 on.
    Grants(GrantsQuery),
    /// About keys and object encryption. From format level 6 on.
    Encryption(EncryptionQuery),
    /// About lifecycle rules. From format level 6 on.
    Lifecycle(LifecycleQuery),
    /// About notifications and replication. From format level 6 on.
    Outbox(OutboxQuery),
    /// About access logs and inventories. From format level 6 on.
    Reports(ReportsQuery),
    /// About tenants' limits. From format level 7 on.
    Limits(LimitsQuery),
    /// Returns `QueryResponse::MoveControls`. From format level 7 on.
    MoveControls,
    /// Like `LostObjects`, but also includes versions with a chunk whose copies are all offline. From format
    /// level 7 on.
    UnreadableObjects {
        /// Where to continue.
        after: Option<UserObjectsCursor>,
        /// The maximum number of rows to scan.
        limit: usize,
    },
    /// Vendors' unapproved price increases. From format level 7 on.
    Prices,
    /// About assigned owners, probation and limits per owner. From format level 7 on.
    Trust(TrustQuery),
    /// The state of the conversion queue, and its next chunks. From format level 7 on.
    Conversions {
        after: Option<ChunkLocation>,
        /// At most `limits::LOCATE_PAGE_CHUNKS` are returned.
        limit: usize,
    },
    /// About imports. From format level 7 on.
    Import(ImportQuery),
    /// The deletion delay and the retained space. Requires format level 8.
    DeletionDelay,
    /// The settings and the progress of the off-site copy. Requires format level 9.
    OffSite,
    /// See [`crate::fat::at_home::bytes`]. Requires format level 10.
    BytesAtHome,
}

impl Query {
    /// Returns the cluster format level from which all nodes support this query. It is 0 for queries that
    /// predate this check, because nodes of the first release do not report their level.
    const fn level(&self) -> u32 {
        match self {
            Self::Checkout { .. }
            | Self::Reservations { .. }
            | Self::Settled { .. }
            | Self::Selections(_)
            | Self::WholeUpload { .. }
            | Self::WhatIf(_)
            | Self::Standings
            | Self::LostObjects { .. }
            | Self::PlacementHistory(_)
            | Self::Space => RESERVATION_LEVEL,
            Self::OffSite => crate::levels::OFF_SITE_LEVEL,
            Self::BytesAtHome => crate::levels::STORE_WIDE_OFF_SITE_LEVEL,
            Self::DeletionDelay => crate::levels::DELETION_DELAY_LEVEL,
            Self::Limits(LimitsQuery::RateLimits) => RATE_LIMITS_LEVEL,
            Self::Identity(
                IdentityQuery::AdminRights(_) | IdentityQuery::Operators | IdentityQuery::FirstDate,
            ) => crate::levels::OPERATORS_LEVEL,
            Self::Identity(IdentityQuery::NameHolders(_)) => crate::levels::NAME_STAMPS_LEVEL,
            Self::Identity(IdentityQuery::SignOuts(_)) => crate::levels::SIGN_OUTS_LEVEL,
            Self::Limits(_) | Self::Identity(IdentityQuery::AccessKey(_) | IdentityQuery::Summary(_)) => {
                LIMITS_LEVEL
            }
            Self::UnreadableObjects { .. } => UNREADABLE_LEVEL,
            Self::Identity(_)
            | Self::Grants(_)
            | Self::Encryption(_)
            | Self::Lifecycle(_)
            | Self::Outbox(_)
            | Self::Reports(_) => FEATURES_LEVEL,
            Self::MoveControls => MOVE_CONTROLS_LEVEL,
            Self::Import(_) => IMPORT_LEVEL,
            Self::Prices => ADMIN_LEVEL,
            Self::Conversions { .. } => ERASURE_LEVEL,
            Self::Trust(_) => TRUST_LEVEL,
            Self::BucketDocument { kind, .. } if kind.level() > 1 => kind.level(),
            _ => 0,
        }
    }

    /// Checks that a cluster at this format level supports the query.
    ///
    /// # Errors
    /// Returns `Rejection::Invalid` if the query could reach a node of an earlier release, which would not
    /// understand it.
    pub fn check_level(&self, level: u32) -> Result<(), Rejection> {
        check_level(level, self.level())
    }

    /// Whether the query must be sent on its own rather than in a batch. A user's policies take few rows, but
    /// may be megabytes in size.
    #[must_use]
    pub fn is_sent_alone(&self) -> bool {
        self.reads_many_rows() || matches!(self, Self::Identity(_))
    }

    /// Whether evaluating the query may read more than a few rows. Such a query is never batched.
    #[must_use]
    pub fn reads_many_rows(&self) -> bool {
        matches!(
            self,
            Self::List(_)
                | Self::UserObjects { .. }
                | Self::LostObjects { .. }
                | Self::UnreadableObjects { .. }
                | Self::Buckets { .. }
                | Self::Parts { .. }
                | Self::ObjectParts { .. }
                | Self::Uploads(_)
                | Self::Versions(_)
                | Self::Copies { .. }
                | Self::Checkout { .. }
                | Self::SoleCopies { .. }
                | Self::WhatIf(_)
                | Self::Settled { .. }
                | Self::PlacementHistory(_)
                | Self::Leases
                | Self::Reservations { .. }
                | Self::Vendors
                | Self::Space
                | Self::Prices
                | Self::Import(_)
                | Self::Conversions { .. }
                | Self::Trust(_)
                | Self::Users
                | Self::AccessKeys
                | Self::UsersNamed(_)
                | Self::Grants(_)
                | Self::Lifecycle(_)
                | Self::Outbox(_)
                | Self::Reports(_)
                | Self::Limits(
                    LimitsQuery::AccountUsage | LimitsQuery::ReservationLimits | LimitsQuery::RateLimits
                )
        ) || matches!(self, Self::Usage(buckets) if buckets.len() > 1)
            || matches!(self, Self::Identity(request) if request.reads_many_rows())
            || matches!(self, Self::Encryption(request) if request.reads_many_rows())
    }
}

versioned!(Query);

/// Queries whose requests or responses need format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustQuery {
    /// The vendors that have an assigned owner or are on probation.
    Vendors,
    /// Like `Query::WhatIf`, with the limit per owner and erasure coding.
    WhatIf(Box<WhatIf>),
    /// Like `Query::Selections`, with the verdicts of level 7.
    Selections(Vec<ChunkLocation>),
}
