//! Questions of gateways to the metadata service, and their answers.

use crate::admin::ADMIN_LEVEL;
use crate::admin::prices::Prices;
use crate::cluster_time::{ClusterTime, WallTime};
use crate::command::UploadRef;
use crate::fat::move_controls::{MOVE_CONTROLS_LEVEL, MoveControlsRow};
use crate::fat::reservation::{RESERVATION_LEVEL, ReservationState};
use crate::fat::rows::{
    CheckoutId, ChunkRow, ClassRow1, CopyPlace, LeaseRow, LeaseVendorRow, MoveNote, PastOf, RoomRow,
    RoomRow1, Selection, SettledRow, StandingRow, VendorRow,
};
use crate::fat::trust::{TRUST_LEVEL, TrustRow};
use crate::ids::{
    BucketId, CopyId, ManifestId, ReservationId, UploadId, UserId, VendorId, VersionId, VersionName,
};
use crate::namespace::FEATURES_LEVEL;
use crate::namespace::LIMITS_LEVEL;
use crate::namespace::encryption::{EncryptionAnswer, EncryptionQuery};
use crate::namespace::features::BucketFeatures;
use crate::namespace::grants::{GrantsAnswer, GrantsQuery};
use crate::namespace::identity::{IdentityAnswer, IdentityQuery};
use crate::namespace::lifecycle::{LifecycleAnswer, LifecycleQuery};
use crate::namespace::objects::{UNREADABLE_LEVEL, UnreadableObject};
use crate::namespace::outbox::{OutboxAnswer, OutboxQuery};
use crate::namespace::reports::{ReportsAnswer, ReportsQuery};
use crate::namespace::rows::{
    AccessKeyRow, BucketDocumentKind, BucketRow, BucketUsageRow, Checksum, DeleteMarkerRow, Etag, Extent,
    LiveRow, ObjectPart, UploadRow, UploadRow3, UserRow, VersionRow,
};
use crate::namespace::tenant_limits::{LimitsAnswer, LimitsQuery};
use crate::rejection::{Rejection, check_level};
use crate::wire::metad::{CheckoutAnswer, PastPage, WhatIf1, WouldBe};
use crate::wire::trust::TrustQuery;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A question about the replicated state, answered linearizably.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Query {
    /// A user by access key. Answers `Answer::AccessKey`.
    AccessKey(String),
    /// A bucket by name, with the documents that it is judged by. Answers `Answer::Bucket`.
    Bucket(String),
    /// Buckets by name, those after `after`, at most `limit`. Answers `Answer::Buckets`.
    Buckets {
        /// Only names that start with this.
        prefix: String,
        /// Names after this one.
        after: Option<String>,
        /// Most to answer.
        limit: usize,
    },
    /// The current version of a key or the one named, with the first page of where its bytes in `range` are.
    /// Answers `Answer::Object`.
    Object {
        /// The bucket.
        bucket: BucketId,
        /// The key.
        key: String,
        /// Which version; `None`: the current one.
        version: Option<VersionName>,
        /// First plaintext byte wanted and number of bytes; `None` = no bytes (HEAD). The range is cut to
        /// the object.
        range: Option<(ByteRange, PageSize)>,
    },
    /// Further locations of a version's bytes. Answers `Answer::Located`.
    Locate {
        /// What to look in.
        source: LocateSource,
        /// First plaintext byte (of the object, or of the blob's extent).
        offset: u64,
        /// Number of bytes.
        bytes: u64,
    },
    /// Keys of a bucket. Answers `Answer::List`.
    List(ListRequest),
    /// An upload. Answers `Answer::Upload`.
    Upload {
        /// The bucket.
        bucket: BucketId,
        /// The key.
        key: String,
        /// The upload.
        upload: UploadRef,
    },
    /// Parts of an upload in order, those after `after`. Answers `Answer::Parts`.
    Parts {
        /// The upload.
        upload: UploadRef,
        /// Part numbers after this one.
        after: u32,
        /// Most to answer.
        limit: usize,
    },
    /// All users (without secrets). Answers `Answer::Users`.
    Users,
    /// All access keys, with their users. Answers `Answer::AccessKeys`.
    AccessKeys,
    /// Open and closing leases with their rows. Answers `Answer::Leases`.
    Leases,
    /// All vendors with their room by device class, as far as format level 1 knows it. Answers `Answer::Vendors`.
    Vendors,
    /// All classes. Answers `Answer::Classes`.
    Classes,
    /// Usage of buckets, at most `limits::LIST_PAGE_KEYS_MAX` of them. Answers `Answer::Usage`.
    Usage(Vec<BucketId>),
    /// The FAT of one user's objects: versions it created, by bucket and key after `after`, at most
    /// `limit` rows looked at. Answers `Answer::UserObjects`.
    UserObjects {
        /// Whose.
        user: UserId,
        /// Where to go on.
        after: Option<UserObjectsAfter>,
        /// Most rows to look at.
        limit: usize,
    },
    /// The copies that the FAT says a vendor holds, in the order of their names. Answers `Answer::Copies`.
    Copies {
        /// The vendor.
        vendor: VendorId,
        /// Copies after this one.
        after: Option<CopyId>,
        /// Most to answer.
        limit: usize,
    },
    /// Open uploads of a bucket, by key and then by age. Answers `Answer::Uploads`.
    Uploads(UploadsRequest),
    /// A document of a bucket's settings. Answers `Answer::BucketDocument`.
    BucketDocument {
        /// The bucket.
        bucket: BucketId,
        /// What it is about.
        kind: BucketDocumentKind,
    },
    /// Versions and delete markers of a bucket. Answers `Answer::Versions`.
    Versions(VersionsRequest),
    /// Parts of an object in order, those after number `after`. Answers `Answer::ObjectParts`.
    ObjectParts {
        /// What the object's version refers to.
        manifest: ManifestId,
        /// Part numbers after this one.
        after: u32,
        /// Most to answer.
        limit: usize,
    },
    /// Which of these names users have, at most `limits::LIST_PAGE_KEYS_MAX` of them. Answers `Answer::UsersNamed`.
    UsersNamed(Vec<String>),
    /// The last moves of chunks, at most `limits::LOCATE_PAGE_CHUNKS` of them. Answers `Answer::Moves`. From format
    /// level 3 on.
    Moves(Vec<CopyPlace>),
    /// How many of a vendor's copies are the only ones that can be read now, among those behind `after`, as many as one
    /// answer looks at. Answers `Answer::SoleCopies`. From format level 3 on.
    SoleCopies {
        /// The vendor.
        vendor: VendorId,
        /// Copies after this one.
        after: Option<CopyId>,
    },
    /// An object that its user took back, with its receipts behind `after`. Answers `Answer::Checkout`. From format level 5
    /// on.
    Checkout {
        /// Which release.
        id: CheckoutId,
        /// Where to go on.
        after: Option<u64>,
    },
    /// Reservations, those that ended lately among them. Answers `Answer::Reservations`. From format level 5 on.
    Reservations {
        /// Of this user only.
        owner: Option<UserId>,
        /// This one only.
        only: Option<ReservationId>,
    },
    /// Accounts of vendors: the settled ones that were opened from `from` on and before `to`, and with the last of them all that
    /// are open. Answers `Answer::Settled`. From format level 5 on.
    Settled {
        /// The first moment.
        from: WallTime,
        /// The moment behind the last.
        to: WallTime,
        /// Where to go on.
        after: Option<Bytes>,
        /// Most to answer.
        limit: usize,
    },
    /// How the vendors of chunks were selected, of at most `limits::LOCATE_PAGE_CHUNKS` chunks. Answers `Answer::Selections`.
    /// From format level 5 on.
    Selections(Vec<CopyPlace>),
    /// `Upload`, answered with all that its row says. Answers `Answer::WholeUpload`. From format level 5 on.
    WholeUpload {
        /// The bucket.
        bucket: BucketId,
        /// The key.
        key: String,
        /// The upload.
        upload: UploadRef,
    },
    /// What would be if …, without storing anything. Answers `Answer::WhatIf`. From format level 5 on.
    WhatIf(Box<WhatIf1>),
    /// How vendors stand in audits. Answers `Answer::Standings`. From format level 5 on.
    Standings,
    /// Versions of objects with chunks of which no copy can be read now, by bucket and key after `after`, at most `limit`
    /// rows looked at. Answers `Answer::UserObjects`. From format level 5 on.
    LostObjects {
        /// Where to go on.
        after: Option<UserObjectsAfter>,
        /// Most rows to look at.
        limit: usize,
    },
    /// What happened to chunks and vendors, at most `limits::PAST_ASKED_MAX` of them: of each from the event at this log index
    /// on, or from the last one. Answers `Answer::Past`. From format level 5 on.
    Past(Vec<(PastOf, Option<u64>)>),
    /// All vendors with their room by device class. Answers `Answer::Rooms`. From format level 5 on.
    Rooms,
    /// Of accounts and their users, groups, roles and policies. Answers `Answer::Identity`. From format level 6 on.
    Identity(IdentityQuery),
    /// Of owners and access control lists. Answers `Answer::Grants`. From format level 6 on.
    Grants(GrantsQuery),
    /// Of keys, and how objects are encrypted. Answers `Answer::Encryption`. From format level 6 on.
    Encryption(EncryptionQuery),
    /// Of lifecycle rules. Answers `Answer::Lifecycle`. From format level 6 on.
    Lifecycle(LifecycleQuery),
    /// Of notifications and replication. Answers `Answer::Outbox`. From format level 6 on.
    Outbox(OutboxQuery),
    /// Of access logs and inventories. Answers `Answer::Reports`. From format level 6 on.
    Reports(ReportsQuery),
    /// About tenants' limits. Returns `Answer::Limits`. From format level 7 on.
    Limits(LimitsQuery),
    /// Returns `Answer::MoveControls`. From format level 7 on.
    MoveControls,
    /// As `LostObjects`, and also the versions with chunks whose copies are all offline. Returns
    /// `Answer::UnreadableObjects`. From format level 7 on.
    UnreadableObjects {
        /// Where to continue.
        after: Option<UserObjectsAfter>,
        /// The most rows to read.
        limit: usize,
    },
    /// Vendors' unapproved price increases. Returns `Answer::Prices`. From format level 7 on.
    Prices,
    /// About assigned owners, probation and limits per owner. From format level 7 on.
    Trust(TrustQuery),
}

/// A bucket as gateways need to know it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSettings {
    /// Its row.
    pub row: BucketRow,
    /// The documents by which requests are judged (`BucketDocumentKind::is_judged_by`), each kind once at most.
    pub documents: Vec<(BucketDocumentKind, String)>,
}

/// Where a listing of a user's versions goes on: (bucket name, key, version); without a key: at that bucket or the
/// first behind it.
pub type UserObjectsAfter = (String, Option<(String, VersionId)>);

/// Asks for versions and delete markers of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionsRequest {
    /// The bucket.
    pub bucket: BucketId,
    /// Only keys that start with this.
    pub prefix: String,
    /// As in `ListRequest`.
    pub delimiter: String,
    /// Only what comes after this: after all versions of a key (or all under a common prefix), or after one of
    /// them.
    pub after: Option<(String, Option<VersionName>)>,
    /// Most versions, delete markers and common prefixes together, 0 to `limits::LIST_PAGE_KEYS_MAX`.
    pub limit: usize,
}

/// Versions and delete markers of a bucket, by key and then newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionsReply {
    /// Keys, whether it is the newest of its key, and what it is.
    pub versions: Vec<(String, bool, ListedVersion)>,
    /// Common prefixes.
    pub common_prefixes: Vec<String>,
    /// Where to go on (as `after`), if there is more.
    pub next: Option<(String, Option<VersionName>)>,
}

/// What a listing of versions says of one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListedVersion {
    /// A version of an object.
    Object(LiveRow),
    /// A delete marker.
    DeleteMarker(DeleteMarkerRow),
}

impl Query {
    /// From which format level of the cluster on all its nodes know this question. 0 for those that had none to name: nodes of
    /// the first release do not tell theirs.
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
            | Self::Past(_)
            | Self::Rooms => RESERVATION_LEVEL,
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
            Self::Prices => ADMIN_LEVEL,
            Self::Trust(_) => TRUST_LEVEL,
            Self::BucketDocument { kind, .. } if kind.level() > 1 => kind.level(),
            _ => 0,
        }
    }

    /// Whether a cluster at this format level can be asked.
    ///
    /// # Errors
    /// `Invalid`: a node of an earlier release may answer, which would not understand it.
    pub fn check_level(&self, level: u32) -> Result<(), Rejection> {
        check_level(level, self.level())
    }

    /// Whether it is not sent together with others. A user's policies are few rows, but may be megabytes.
    #[must_use]
    pub fn goes_alone(&self) -> bool {
        self.reads_many_rows() || matches!(self, Self::Identity(_))
    }

    /// Whether answering it may read more than a few rows: such a question goes by itself.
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
                | Self::Past(_)
                | Self::Leases
                | Self::Reservations { .. }
                | Self::Vendors
                | Self::Rooms
                | Self::Prices
                | Self::Trust(_)
                | Self::Users
                | Self::AccessKeys
                | Self::UsersNamed(_)
                | Self::Grants(_)
                | Self::Lifecycle(_)
                | Self::Outbox(_)
                | Self::Reports(_)
                | Self::Limits(LimitsQuery::AccountUsage | LimitsQuery::ReservationLimits)
        ) || matches!(self, Self::Usage(buckets) if buckets.len() > 1)
            || matches!(self, Self::Identity(asked) if asked.reads_many_rows())
            || matches!(self, Self::Encryption(asked) if asked.reads_many_rows())
    }
}

/// Asks for the open uploads of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadsRequest {
    /// The bucket.
    pub bucket: BucketId,
    /// Only keys that start with this.
    pub prefix: String,
    /// As in `ListRequest`.
    pub delimiter: String,
    /// Only what comes after this: after all uploads of a key (or all under a common prefix), or after one of
    /// them.
    pub after: Option<(String, Option<UploadId>)>,
    /// Most uploads and common prefixes together, 0 to `limits::LIST_PAGE_KEYS_MAX`.
    pub limit: usize,
}

/// Open uploads of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadsReply {
    /// The uploads, by key and then by age.
    pub uploads: Vec<UploadRow3>,
    /// Common prefixes.
    pub common_prefixes: Vec<String>,
    /// Where to go on (as `after`), if there is more.
    pub next: Option<(String, Option<UploadId>)>,
}

/// Which plaintext bytes of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ByteRange {
    /// From this byte on, this many at most.
    From {
        /// First byte.
        first: u64,
        /// Number of bytes at most.
        bytes: u64,
    },
    /// The last so many bytes.
    Last(u64),
    /// Those of the part of this number.
    Part(u32),
}

/// Most chunks of a page, at most `limits::LOCATE_PAGE_CHUNKS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageSize(pub u32);

/// What later pages of `Query::Locate` go by; valid while a session holds back erases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocateSource {
    /// A single extent; offsets count from the extent's start.
    Extent(Extent),
    /// A manifest; offsets count from the object's start.
    Manifest(ManifestId),
}

/// A span of an object and where its bytes are now.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedSpan {
    /// First plaintext byte in the object (in the extent for `LocateSource::Extent`).
    pub offset: u64,
    /// Plaintext bytes of the span.
    pub bytes: u64,
    /// The extent it lies in.
    pub extent: Extent,
    /// The bytes themselves, or the chunk.
    pub place: SpanPlace,
}

/// Where a span's bytes are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpanPlace {
    /// The sealed frames of the whole blob.
    Inline(Bytes),
    /// In one chunk.
    Chunk {
        /// Index of the chunk in its blob.
        index: u32,
        /// First plaintext byte of the span within the chunk.
        offset: u64,
        /// The chunk and its copies.
        row: ChunkRow,
    },
}

/// Asks for keys of a bucket.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListRequest {
    /// The bucket.
    pub bucket: BucketId,
    /// Only keys that start with this.
    pub prefix: String,
    /// Keys that share the part up to this after the prefix are folded into a common prefix. Empty = none.
    pub delimiter: String,
    /// Only keys greater than this; if it is (or lies under) a common prefix that was answered already,
    /// that prefix is not answered again.
    pub after: Option<String>,
    /// Most keys and common prefixes together, 0 to `limits::LIST_PAGE_KEYS_MAX`.
    pub limit: usize,
}

/// Keys of a bucket, in UTF-8 byte order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListReply {
    /// Keys with their live rows.
    pub objects: Vec<(String, LiveRow)>,
    /// Common prefixes.
    pub common_prefixes: Vec<String>,
    /// Where to go on (as `after`), if the page is full or the scan bound was reached.
    pub next: Option<String>,
}

/// Answers to queries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The key's row and its user.
    AccessKey(Option<(AccessKeyRow, UserRow)>),
    /// The bucket.
    Bucket(Option<BucketSettings>),
    /// Buckets, and whether there are more.
    Buckets(Vec<BucketRow>, bool),
    /// The version, with the spans of the first page; or why there is none.
    Object(Found),
    /// Spans in order, without gaps from the offset asked; fewer bytes than asked means: ask again from
    /// there. Empty: the source is gone.
    Located(Vec<LocatedSpan>),
    /// Keys.
    List(ListReply),
    /// The upload.
    Upload(Option<UploadRow3>),
    /// Parts, and whether there are more.
    Parts(Vec<UploadedPart>, bool),
    /// Users.
    Users(Vec<UserRow>),
    /// (access key, its user).
    AccessKeys(Vec<(String, UserId)>),
    /// Leases with their rows.
    Leases(Vec<(LeaseRow, Vec<(VendorId, LeaseVendorRow)>)>),
    /// Vendors with their rooms by device class, as at format level 1: see `Answer::Rooms`.
    Vendors(Vec<(VendorRow, Vec<(String, RoomRow1)>)>),
    /// Classes, as at format level 1: a gateway has the whole rows from its session.
    Classes(Vec<ClassRow1>),
    /// Usage of each bucket, in the order asked.
    Usage(Vec<BucketUsageRow>),
    /// (bucket name, key, version) of a user's objects, or of lost ones, and where to go on.
    UserObjects(Vec<(String, String, VersionRow)>, Option<UserObjectsAfter>),
    /// Copies with their places, and whether there are more.
    Copies(Vec<(CopyId, CopyPlace)>, bool),
    /// Open uploads.
    Uploads(UploadsReply),
    /// The document, if there is one.
    BucketDocument(Option<String>),
    /// Versions and delete markers.
    Versions(VersionsReply),
    /// Parts, and how many the object has in all; 0 if it is gone.
    ObjectParts(Vec<ObjectPart>, u32),
    /// Whether a user has it, for each name in the order asked.
    UsersNamed(Vec<bool>),
    /// Of each chunk in the order asked, oldest first; nothing of one that is gone.
    Moves(Vec<Vec<MoveNote>>),
    /// Their number, and the copy to go on after, if there are more.
    SoleCopies(u64, Option<CopyId>),
    /// Of each chunk in the order asked; nothing of one that is gone, or was stored before they were remembered.
    Selections(Vec<Vec<Selection>>),
    /// The upload.
    WholeUpload(Option<UploadRow>),
    /// What would be, or why that cannot be supposed.
    WhatIf(Result<Box<WouldBe>, Rejection>),
    /// What is known of it, if there was such a release and it was not forgotten.
    Checkout(Option<Box<CheckoutAnswer>>),
    /// As they stand now, and what cluster time it is.
    Reservations(Vec<ReservationState>, ClusterTime),
    /// A page of accounts.
    Settled {
        /// Those that are settled, in order.
        settled: Vec<SettledRow>,
        /// Where to go on, if there are more.
        next: Option<Bytes>,
        /// If there are none: what the open accounts come to so far, by the same state. So each account is in one of the two.
        open: Vec<SettledRow>,
    },
    /// Those that were ever audited.
    Standings(Vec<(VendorId, StandingRow)>),
    /// Of each in the order asked; and from when on everything is remembered, if the past is.
    Past(Vec<PastPage>, Option<WallTime>),
    /// Vendors with their rooms by device class.
    Rooms(Vec<(VendorRow, Vec<(String, RoomRow)>)>),
    /// In place of `Bucket`, of one that uses what came with format level 6. A gateway that cannot read it cannot judge requests there.
    BucketWithFeatures(BucketSettings, Box<BucketFeatures>),
    /// Of accounts and their users, groups, roles and policies.
    Identity(Box<IdentityAnswer>),
    /// Of owners and access control lists.
    Grants(Box<GrantsAnswer>),
    /// Of keys, and how objects are encrypted.
    Encryption(Box<EncryptionAnswer>),
    /// Of lifecycle rules.
    Lifecycle(Box<LifecycleAnswer>),
    /// Of notifications and replication.
    Outbox(Box<OutboxAnswer>),
    /// Of access logs and inventories.
    Reports(Box<ReportsAnswer>),
    /// About tenants' limits.
    Limits(Box<LimitsAnswer>),
    /// The pause and the rate limit of repair and of rebalancing.
    MoveControls(MoveControlsRow),
    /// A page of the versions that cannot be read, and where to continue.
    UnreadableObjects(Vec<UnreadableObject>, Option<UserObjectsAfter>),
    /// Vendors' unapproved price increases.
    Prices(Prices),
    /// The vendors that have an assigned owner or are on probation, by id.
    Trust(Vec<(VendorId, TrustRow)>),
}

/// What there is under a key, or under a version's name.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Found {
    /// Nothing.
    Nothing,
    /// A delete marker: the newest of the key, or the one named.
    DeleteMarker(DeleteMarkerRow),
    /// A version.
    Object(Box<ObjectAnswer>),
}

/// A version and where the wanted bytes are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectAnswer {
    /// The version.
    pub version: VersionRow,
    /// Spans of the wanted range, without gaps; maybe fewer bytes than wanted.
    pub spans: Vec<LocatedSpan>,
    /// The part that was asked for by `ByteRange::Part`, if there is one.
    pub part: Option<LocatedPart>,
}

/// A part of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadedPart {
    /// Its number.
    pub number: u32,
    /// Plaintext bytes.
    pub bytes: u64,
    /// See `PartRow::etag`.
    pub etag: Etag,
    /// Last-Modified.
    pub modified: WallTime,
    /// Its checksum.
    pub checksum: Option<Checksum>,
}

/// A part of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedPart {
    /// The part. Without a checksum of its own if the object was not made of parts.
    pub part: ObjectPart,
    /// How many parts the object has; `None` if it was not made of parts, and is its only one.
    pub of: Option<u32>,
}

/// A query answered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueryReply {
    /// Log index as of which it was read.
    pub index: u64,
    /// The answer.
    pub answer: Answer,
}
