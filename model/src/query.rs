//! Every read of the replicated state that a gateway can request. [`evaluate`] runs a query against a
//! consistent state, and [`crate::typed`] pairs it with its response.

mod response;

use crate::cluster_time::WallTime;
use crate::codec::{OLDEST_SERVED_LEVEL, versioned};
use crate::fat::rows::{CheckoutId, ChunkLocation, HistorySubject};
use crate::fat::what_if::WhatIf;
use crate::ids::{BucketId, CopyId, ManifestId, ReservationId, UploadRef, UserId, VendorId, VersionName};
use crate::levels::STORE_WIDE_OFF_SITE_LEVEL;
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
    Upload(Retired),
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
    Vendors(Retired),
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
    UsersNamed(Retired),
    Moves(Retired),
    /// Counts the copies on a vendor that are currently their chunk's only readable copy. Each query scans
    /// one page of copies.
    SoleCopies {
        vendor: VendorId,
        /// Only copies after this one.
        after: Option<CopyId>,
    },
    /// A checkout record, with a page of its receipts.
    Checkout {
        id: CheckoutId,
        /// Where to continue in the receipts.
        after: Option<u64>,
    },
    /// Reservations, including those that ended recently.
    Reservations {
        /// Only this user's reservations.
        owner: Option<UserId>,
        /// Only this reservation.
        only: Option<ReservationId>,
    },
    /// A page of vendor ledgers: the closed periods that were opened in the range from `from` to `to`. The
    /// last page also contains all open periods.
    Settled {
        /// Inclusive.
        from: WallTime,
        /// Exclusive.
        to: WallTime,
        /// Where to continue.
        after: Option<Bytes>,
        limit: usize,
    },
    Selections(Retired),
    /// A multipart upload.
    WholeUpload {
        bucket: BucketId,
        key: String,
        upload: UploadRef,
    },
    WhatIf(Retired),
    /// The audit records of vendors.
    Standings,
    LostObjects(Retired),
    /// The placement history of at most `limits::HISTORY_SUBJECTS_PER_QUERY` chunks and vendors. Each history
    /// starts at the event with the given log index, or at the latest event.
    PlacementHistory(Vec<(HistorySubject, Option<u64>)>),
    /// All vendors with their space by device class.
    Space,
    /// About accounts and their users, groups, roles and policies.
    Identity(IdentityQuery),
    /// About owners and access control lists.
    Grants(GrantsQuery),
    /// About keys and object encryption.
    Encryption(EncryptionQuery),
    /// About lifecycle rules.
    Lifecycle(LifecycleQuery),
    /// About notifications and replication.
    Outbox(OutboxQuery),
    /// About access logs and inventories.
    Reports(ReportsQuery),
    /// About tenants' limits.
    Limits(LimitsQuery),
    /// Returns `QueryResponse::MoveControls`.
    MoveControls,
    /// A page of the object versions that have a chunk whose copies are all lost or offline, ordered by bucket and key.
    UnreadableObjects {
        /// Where to continue.
        after: Option<UserObjectsCursor>,
        /// The maximum number of rows to scan.
        limit: usize,
    },
    /// Vendors' unapproved price increases.
    Prices,
    /// About assigned owners, probation and limits per owner.
    Trust(TrustQuery),
    /// The state of the conversion queue, and its next chunks.
    Conversions {
        after: Option<ChunkLocation>,
        /// At most `limits::LOCATE_PAGE_CHUNKS` are returned.
        limit: usize,
    },
    /// About imports.
    Import(ImportQuery),
    /// The deletion delay and the retained space.
    DeletionDelay,
    /// The settings and the progress of the off-site copy.
    OffSite,
    /// See [`crate::fat::at_home::bytes`]. Requires format level 10.
    BytesAtHome,
}

impl Query {
    /// Returns the format level from which all metadata nodes know this query.
    #[must_use]
    pub const fn level(&self) -> u32 {
        match self {
            Self::BytesAtHome => STORE_WIDE_OFF_SITE_LEVEL,
            _ => OLDEST_SERVED_LEVEL,
        }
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
        match self {
            Self::AccessKey(_)
            | Self::Bucket(_)
            | Self::Object { .. }
            | Self::Locate { .. }
            | Self::Classes
            | Self::BucketDocument { .. }
            | Self::WholeUpload { .. }
            | Self::Standings
            | Self::Limits(LimitsQuery::AccountQuota(_))
            | Self::MoveControls
            | Self::DeletionDelay
            | Self::OffSite
            | Self::BytesAtHome => false,
            Self::Usage(buckets) => buckets.len() > 1,
            Self::Identity(request) => request.reads_many_rows(),
            Self::Encryption(request) => request.reads_many_rows(),
            _ => true,
        }
    }
}

versioned!(Query);

/// The contents of a variant that is no longer sent. It keeps the positions of the later variants, by which they are encoded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retired {}

/// Queries about owners, probation and the choice of vendors.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustQuery {
    /// The vendors that have an assigned owner or are on probation.
    Vendors,
    /// Evaluates a what-if scenario without storing anything.
    WhatIf(Box<WhatIf>),
    /// How the vendors were selected for at most `limits::LOCATE_PAGE_CHUNKS` chunks.
    Selections(Vec<ChunkLocation>),
}
