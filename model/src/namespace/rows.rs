//! The rows of the namespace: live rows, versions, manifests, blobs, uploads and users. Bucket rows have
//! their own file. The keys are described in [`super::keys`].

mod acl;
mod bucket;
mod encryption;
mod label;
mod metadata;
mod replication;

use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind, Etag};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::codec::versioned;
use crate::fat::rows::ChunkLocation;
use crate::ids::{
    AccountId, BlobId, BucketId, KekId, ManifestId, ReservationId, SessionId, UploadId, UserId, VersionId,
    VersionName,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

pub use acl::{Grant, Grantee, OWNER_GRANT, ObjectGrants, Permission};
pub use bucket::{
    BucketAccess, BucketDocumentKind, BucketDocumentRow, BucketRow, BucketUsageRow, CannedAcl,
    ObjectOwnership, PublicAccessBlock, Quota, QuotaUtilization, Versioning,
};
pub use encryption::{CONTEXT_BYTES_MAX, KEY_NAME_BYTES_MAX, KmsEncryption, ObjectEncryption};
pub use label::VersionLabel;
pub use metadata::{Extras, Metadata};
pub use replication::{ObjectReplication, Replica, ReplicaState};

/// The user who holds the gateways' root keys. It has no row.
pub const ROOT_USER: UserId = UserId(0);

/// The user of requests without credentials. It has no row. Objects that such requests store belong to no
/// other user.
pub const ANONYMOUS_USER: UserId = UserId(u64::MAX);

/// A blob's data key, wrapped by a key-encryption key that only gateways hold.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrappedKey {
    /// The KEK that wrapped the key.
    pub kek: KekId,
    /// The wrapped key, in the gateway's format.
    pub bytes: Bytes,
}

/// Where a blob's bytes are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobStorage {
    /// In `Column::Inline`, or in the version's own row.
    Inline,
    /// In this many chunk rows.
    Chunks(u32),
}

/// A span of an object: (blob, offset, length, wrapped key).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Extent {
    pub blob: BlobId,
    /// The plaintext offset in the blob.
    pub offset: u64,
    /// The plaintext length.
    pub bytes: u64,
    /// The plaintext size of the whole blob.
    pub blob_bytes: u64,
    /// The plaintext size of every chunk except the blob's last.
    pub chunk_bytes: u64,
    pub storage: BlobStorage,
    /// The blob's data key.
    pub key: WrappedKey,
}

impl Extent {
    /// Returns the chunks of its blob that the extent covers. An inline blob has none.
    pub(crate) fn chunks(&self) -> impl ExactSizeIterator<Item = ChunkLocation> {
        let chunks = match self.storage {
            BlobStorage::Inline => 0,
            BlobStorage::Chunks(chunks) => chunks,
        };
        let (blob, size) = (self.blob, self.chunk_bytes.max(1));
        let index = |number: u64| u32::try_from(number).map_or(chunks, |number| number.min(chunks));
        let end = self.offset.saturating_add(self.bytes);
        (index(self.offset / size)..index(end.div_ceil(size))).map(move |index| ChunkLocation { blob, index })
    }
}

/// The content of a version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    Empty,
    /// A single extent. The version owns the blob, which has no row of its own.
    Single(Extent),
    /// The extents of a manifest.
    Manifest(ManifestId),
    /// A single extent of a blob that other versions may also refer to. The blob has a row with a reference
    /// count.
    Shared(Extent),
    /// A single extent whose bytes are stored in this row. Used for a small blob that belongs only to this
    /// version.
    Held(Extent, Bytes),
}

impl Content {
    /// Returns the extent, if the content is a single extent.
    #[must_use]
    pub fn extent(&self) -> Option<&Extent> {
        match self {
            Self::Single(extent) | Self::Shared(extent) | Self::Held(extent, _) => Some(extent),
            Self::Empty | Self::Manifest(_) => None,
        }
    }

    /// Returns whether the bytes are stored in the FAT itself.
    #[must_use]
    pub fn is_inlined(&self) -> bool {
        self.extent()
            .is_some_and(|extent| extent.storage == BlobStorage::Inline)
    }
}

/// One version of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionRow {
    pub version: VersionId,
    pub label: VersionLabel,
    /// The user who stored the version.
    pub creator: UserId,
    /// The plaintext size.
    pub bytes: u64,
    pub etag: Etag,
    /// Last-Modified.
    pub modified: WallTime,
    /// The name of the class.
    pub class: String,
    pub metadata: Metadata,
    /// Present if the client supplied a checksum or one was computed.
    pub checksum: Option<Checksum>,
    pub content: Content,
}

/// The row that a delete without a version id creates in a versioned bucket.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteMarkerRow {
    pub version: VersionId,
    pub label: VersionLabel,
    /// The user who deleted the object.
    pub creator: UserId,
    pub modified: WallTime,
}

/// A row of `Column::Versions`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum VersionEntry {
    Object(Box<VersionRow>),
    DeleteMarker(DeleteMarkerRow),
}

/// The row that sorts after all other versions of a key. It holds the key's `null` version if that was stored
/// before versioning was enabled, and otherwise points to it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NullRow {
    /// The version itself, which is older than all others.
    Here(Box<VersionRow>),
    /// The `null` version is stored among the others under this id.
    At(VersionId),
}

impl VersionEntry {
    #[must_use]
    pub fn version(&self) -> VersionId {
        match self {
            Self::Object(row) => row.version,
            Self::DeleteMarker(row) => row.version,
        }
    }

    /// Returns the version id that clients see.
    #[must_use]
    pub fn name(&self) -> VersionName {
        match self {
            Self::Object(row) => row.name(),
            Self::DeleteMarker(row) => row.name(),
        }
    }

    /// Returns whether clients see its id as `null`.
    #[must_use]
    pub fn is_null(&self) -> bool {
        match self {
            Self::Object(row) => row.label.is_null(),
            Self::DeleteMarker(row) => row.label.is_null(),
        }
    }
}

impl VersionRow {
    /// Returns the version id that clients see.
    #[must_use]
    pub fn name(&self) -> VersionName {
        self.label.name(self.version)
    }

    /// Returns the row without its inline data, for callers that need only the metadata.
    #[must_use]
    pub fn without_bytes(self) -> Self {
        let content = match self.content {
            Content::Held(extent, _) => Content::Single(extent),
            content => content,
        };
        Self { content, ..self }
    }
}

impl DeleteMarkerRow {
    /// Returns the version id that clients see.
    #[must_use]
    pub fn name(&self) -> VersionName {
        self.label.name(self.version)
    }
}

impl LiveRow {
    /// Returns the version id that clients see.
    #[must_use]
    pub fn name(&self) -> VersionName {
        self.label.name(self.version)
    }
}

impl From<&VersionRow> for LiveRow {
    fn from(row: &VersionRow) -> Self {
        let checksum = row.checksum.as_ref();
        Self {
            version: row.version,
            label: row.label,
            bytes: row.bytes,
            etag: row.etag,
            modified: row.modified,
            class: row.class.clone(),
            checksum: checksum.map(|checksum| (checksum.algorithm, checksum.kind)),
            creator: row.creator,
        }
    }
}

/// The attributes of a key that LIST returns, and a pointer to its current version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveRow {
    /// The current version.
    pub version: VersionId,
    pub label: VersionLabel,
    /// The plaintext size.
    pub bytes: u64,
    pub etag: Etag,
    /// Last-Modified.
    pub modified: WallTime,
    /// The name of the class.
    pub class: String,
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// The user who stored the version.
    pub creator: UserId,
}

/// The owner of a blob that has a row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlobOwner {
    /// This session is uploading the blob. The blob is abandoned if the session ends.
    Building(SessionId),
    /// Referenced by parts and manifest extents.
    Shared,
}

/// The row of a blob that is being built, or is referenced by parts and extents.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlobRow {
    pub owner: BlobOwner,
    /// The reference count. It is 0 while the blob is being built; after that, a count of 0 is final.
    pub references: u32,
    /// `Chunks(n)` means that n chunk rows have been committed so far.
    pub storage: BlobStorage,
    /// Plaintext bytes committed so far.
    pub bytes: u64,
    /// The plaintext size of every chunk except the last. 0 for an inline blob.
    pub chunk_bytes: u64,
}

/// A list of extents. It can only be appended to, and only while a single version refers to it. It is stored
/// in pages of up to `limits::EXTENTS_PER_PAGE` extents, one row each.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestRow {
    /// The reference count. 0 while the manifest is under construction.
    pub references: u32,
    pub extents: u32,
    pub parts: u32,
    /// The total plaintext size so far.
    pub bytes: u64,
    /// Present while the manifest is under construction.
    pub building: Option<ManifestBuilding>,
}

/// The state of a manifest that is being built to complete an upload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestBuilding {
    pub upload: UploadId,
    /// The upload's `generation` when the manifest was started.
    pub generation: u64,
    /// The number of the last part that was added.
    pub last_part: u32,
    /// Whether the final slice has arrived, so that no more parts follow.
    pub closed: bool,
}

/// One page of a manifest. Its key contains the manifest id and the page's first plaintext offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestPage {
    /// The extents, in order.
    pub extents: Vec<Extent>,
}

/// One part of a multipart object. Parts are numbered by position, starting at 1, regardless of their numbers
/// in the upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObjectPart {
    /// The plaintext offset in the object.
    pub offset: u64,
    /// The plaintext size.
    pub bytes: u64,
    pub checksum: Option<Checksum>,
}

/// A run of a manifest's parts. Its key contains the manifest id and the number of the first part.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManifestParts {
    /// In order, at most `limits::EXTENTS_PER_PAGE`.
    pub parts: Vec<ObjectPart>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UploadState {
    /// The upload accepts parts.
    Open,
    /// A completion is building `manifest`. Parts are still accepted, and force the completion to restart.
    Completing { manifest: ManifestId },
    /// Repeating the completion with the same parts returns the same response.
    Completed {
        /// The version that the upload created.
        version: VersionId,
        /// The version id as shown in responses. `None` if the bucket was not versioned.
        name: Option<VersionName>,
        etag: Etag,
        checksum: Option<Checksum>,
        /// The time of completion. The row is deleted `limits::COMPLETED_UPLOAD_KEPT_MS` later.
        at: ClusterTime,
    },
}

/// A multipart upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadRow {
    pub upload: UploadId,
    /// The random part of the upload id that clients see, which makes the id unguessable.
    pub random: u64,
    pub bucket: BucketId,
    pub key: String,
    /// The user who created the upload.
    pub creator: UserId,
    pub initiated: WallTime,
    /// The name of the class.
    pub class: String,
    /// The headers and metadata of the resulting object.
    pub metadata: Metadata,
    /// The checksum algorithm and type that were specified at creation.
    pub checksum: Option<(ChecksumAlgorithm, ChecksumKind)>,
    /// Incremented by every uploaded part.
    pub generation: u64,
    /// The plaintext size of all parts, while the upload is open.
    pub part_bytes: u64,
    /// The number of extents in excess of one per part. It is limited to `limits::EXTENTS_PER_VERSION` -
    /// `limits::PARTS_PER_UPLOAD`, so that every upload can be completed.
    pub extents_beyond: u32,
    pub state: UploadState,
    /// The reservation that the upload was created under. Its parts use that reservation for as long as
    /// possible.
    pub reservation: Option<ReservationId>,
}

/// One part of an upload. Its key contains the upload id and the part number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartRow {
    /// One extent if the part was uploaded, up to `limits::EXTENTS_PER_PART` if it was copied, and none if it
    /// is empty. Each extent's blob has a row, and the part holds one reference per extent.
    pub extents: Vec<Extent>,
    /// The MD5 of the part's bytes. If the part was copied without reading them, a substitute digest.
    pub etag: Etag,
    /// Last-Modified.
    pub modified: WallTime,
    pub checksum: Option<Checksum>,
}

impl PartRow {
    /// Returns the plaintext size.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.extents.iter().map(|extent| extent.bytes).sum()
    }
}

/// A user's permissions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UserPolicy {
    /// All S3 operations.
    ReadWrite,
    /// S3 reads and listings.
    ReadOnly,
    /// Only the permissions that buckets grant.
    None,
    /// A policy document that the gateway has validated, of 1 to `limits::USER_POLICY_BYTES_MAX` bytes.
    Document(String),
}

/// A person or program.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserRow {
    pub user: UserId,
    /// Unique.
    pub name: String,
    pub policy: UserPolicy,
    /// Incremented by every change to the user or its access keys.
    pub settings_version: u64,
}

/// An access key. The row's key is the access key id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessKeyRow {
    pub user: UserId,
    /// The secret, which the gateway has encrypted with the KEK and bound to the access key.
    pub sealed_secret: WrappedKey,
}

versioned!(
    VersionEntry = 2,
    NullRow,
    LiveRow = 2,
    BlobRow,
    ManifestRow = 2,
    ManifestPage,
    ManifestParts,
    PartRow = 2,
    UserRow,
    AccessKeyRow,
);

/// What a reservation limit applies to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitScope {
    /// Each holder that has no limit of its own.
    Default,
    /// The users and roles of an account that are not their own holders, together.
    Account(AccountId),
    /// One user.
    User(UserId),
}
