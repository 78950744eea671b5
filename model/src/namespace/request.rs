//! The arguments of the commands that store, copy and delete objects and uploads.

use crate::checksum::{Checksum, Etag};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::fat::rows::{CheckoutId, ChunkNote, ChunkRow};
use crate::ids::{BlobId, BucketId, ManifestId, UploadRef, UserId, VersionId, VersionName};
use crate::levels::{DELETE_CONDITIONS_LEVEL, ERASURE_LEVEL};
use crate::namespace::rows::{Metadata, ROOT_USER, WrappedKey};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// A user, and the version of the user's settings that the gateway used to authorize the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Actor {
    pub user: UserId,
    /// 0 for the root user.
    pub settings_version: u64,
}

impl Actor {
    pub const ROOT: Self = Self {
        user: ROOT_USER,
        settings_version: 0,
    };
}

/// A bucket, and the version of its settings that the gateway used to authorize the request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketRef {
    pub bucket: BucketId,
    pub settings_version: u64,
}

/// A condition on an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum EtagMatch {
    /// `*`: any existing object.
    Any,
    /// One of these ETags, without quotes. They are strings because clients may send values that are not
    /// valid ETags.
    OneOf(Vec<String>),
    /// An object with these attributes. Requires format level 3.
    Like(Box<ExpectedAttributes>),
}

/// The attributes, in addition to the ETag, that a conditional delete can require of the object.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpectedAttributes {
    /// Whether the object must exist. If false, the condition holds for a key that has no object.
    pub exists: bool,
    /// As in [`EtagMatch::OneOf`]. `None` matches any ETag.
    pub etags: Option<Vec<String>>,
    /// The plaintext size.
    pub bytes: Option<u64>,
    /// Last-Modified in whole seconds since 1970.
    pub modified_seconds: Option<u64>,
}

/// S3 preconditions on the current version. They are checked when the write is applied.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Conditions {
    /// The object must exist and match.
    pub if_match: Option<EtagMatch>,
    /// The object must not exist, or not match.
    pub if_none_match: Option<EtagMatch>,
}

impl Conditions {
    /// Returns the lowest format level that supports these conditions.
    #[must_use]
    pub fn level(&self) -> u32 {
        match [&self.if_match, &self.if_none_match] {
            [Some(EtagMatch::Like(_)), _] | [_, Some(EtagMatch::Like(_))] => DELETE_CONDITIONS_LEVEL,
            _ => 1,
        }
    }
}

/// The data that a finalize command commits.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Body {
    Empty,
    /// Encrypted frames that are stored in the FAT.
    Inline {
        blob: BlobId,
        plaintext_bytes: u64,
        /// The frames with their authentication tags.
        sealed: Bytes,
        /// The blob's data key.
        key: WrappedKey,
    },
    /// Chunks stored at vendors. This is the last slice; earlier slices are already committed under the same
    /// blob.
    Chunks {
        blob: BlobId,
        /// The plaintext size of the whole blob.
        plaintext_bytes: u64,
        /// The plaintext size of every chunk except the last.
        chunk_bytes: u64,
        /// The index of the first chunk in `chunks`. 0 if there were no earlier slices.
        first: u32,
        /// The remaining chunks, at most `limits::CHUNKS_PER_SLICE`.
        chunks: Vec<ChunkRow>,
        /// The blob's data key.
        key: WrappedKey,
        /// The name and version of the class whose rule was used for placement.
        class: (String, u64),
    },
    /// Like `Chunks`, with a note for each chunk. Requires format level 5.
    NotedChunks {
        blob: BlobId,
        plaintext_bytes: u64,
        chunk_bytes: u64,
        first: u32,
        chunks: Vec<ChunkRow>,
        /// Additional information to store with each element of `chunks`.
        notes: Vec<ChunkNote>,
        key: WrappedKey,
        class: (String, u64),
    },
}

impl Body {
    pub(crate) fn has_shards(&self) -> bool {
        matches!(self, Self::Chunks { chunks, .. } | Self::NotedChunks { chunks, .. } if has_shards(chunks))
    }
}

pub(crate) fn has_shards(chunks: &[ChunkRow]) -> bool {
    chunks.iter().any(|chunk| chunk.level() >= ERASURE_LEVEL)
}

/// See [`crate::command::SessionCommand::Slice`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SliceCommand {
    /// The blob that is being built. Its first slice creates it.
    pub blob: BlobId,
    /// The index of the first chunk in `chunks`, which equals the number of chunks committed so far.
    pub first: u32,
    /// The plaintext size of every chunk except the blob's last.
    pub chunk_bytes: u64,
    /// At most `limits::CHUNKS_PER_SLICE`.
    pub chunks: Vec<ChunkRow>,
    /// The name and version of the class whose rule was used for placement.
    pub class: (String, u64),
}

/// See [`crate::command::SessionCommand::FinalizeObject`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalizeObject {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    pub conditions: Conditions,
    /// The random part of the version id.
    pub random: u64,
    /// Becomes Last-Modified.
    pub now: WallTime,
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// The name of the requested class.
    pub class: String,
    pub metadata: Metadata,
    pub body: Body,
}

/// See [`crate::command::SessionCommand::DeleteObject`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeleteObject {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    /// The version or delete marker to delete permanently. `None` deletes the current version or, in a
    /// versioned bucket, hides it behind a delete marker.
    pub version: Option<VersionName>,
    /// Conditions on the current version.
    pub conditions: Conditions,
    /// The random part of the id of a new delete marker.
    pub random: u64,
    pub now: WallTime,
}

/// See [`crate::command::SessionCommand::CheckOut`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckOut {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    /// The version that the client has received.
    pub version: VersionId,
    /// Identifies the checkout. Repeating the command with the same id has no effect.
    pub id: CheckoutId,
    /// When the checkout offer expires.
    pub expires: ClusterTime,
    pub now: WallTime,
}

/// The source version of a copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CopySource {
    /// This version, which must still be current.
    Current(VersionId),
    /// This version, which the client requested by id.
    Named(VersionId),
    /// Either of the above, in a bucket whose lifecycle rules may change the version's class in the meantime.
    /// Requires format level 6.
    InClass {
        version: VersionId,
        /// Whether the version must still be current.
        current: bool,
        /// The class that the version must still have.
        class: String,
    },
}

/// See [`crate::command::SessionCommand::CopyObject`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyObject {
    pub actor: Actor,
    pub source: BucketRef,
    pub source_key: String,
    /// The version that the gateway read and based its decisions on.
    pub version: CopySource,
    pub target: BucketRef,
    pub key: String,
    /// Conditions on the destination key.
    pub conditions: Conditions,
    /// The random part of the copy's version id.
    pub random: u64,
    /// Becomes the copy's Last-Modified.
    pub now: WallTime,
    pub metadata: Metadata,
    /// A checksum computed from the version's bytes. `None` keeps the source's checksum.
    pub checksum: Option<Checksum>,
}

/// See [`crate::command::SessionCommand::SetObjectTags`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetObjectTags {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    /// `None` selects the current version.
    pub version: Option<VersionName>,
    /// The state of the version that the gateway saw, if its authorization depended on it.
    pub seen: Option<ObservedVersion>,
    /// Replaces all existing tags.
    pub tags: Vec<(String, String)>,
}

/// The state of a version at the time the gateway authorized a change to it. Policies can depend on tags, so
/// the authorization is stale if the version or its tags have changed since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedVersion {
    pub version: VersionId,
    pub tags: Vec<(String, String)>,
}

/// See [`crate::command::SessionCommand::FinalizePart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalizePart {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    /// 1 to `limits::PARTS_PER_UPLOAD`.
    pub number: u32,
    /// Becomes Last-Modified.
    pub now: WallTime,
    /// The MD5 of the part.
    pub etag: Etag,
    pub checksum: Option<Checksum>,
    /// Never `Inline`, so that the part's data can be referenced permanently.
    pub body: Body,
}

/// See [`crate::command::SessionCommand::CopyPart`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyPart {
    pub actor: Actor,
    pub source: BucketRef,
    pub source_key: String,
    /// The version that the gateway read and based its decisions on.
    pub version: CopySource,
    /// The plaintext offset in the source of the first byte to copy.
    pub first: u64,
    /// The number of bytes to copy. 0 only if the source is empty.
    pub bytes: u64,
    pub target: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    /// 1 to `limits::PARTS_PER_UPLOAD`.
    pub number: u32,
    /// Becomes Last-Modified.
    pub now: WallTime,
    /// See `PartRow::etag`.
    pub etag: Etag,
    /// `None` if the checksum is not known.
    pub checksum: Option<Checksum>,
}

/// A part as listed in a CompleteMultipartUpload request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPart {
    /// Part numbers must be ascending.
    pub number: u32,
    /// The MD5 of the part.
    pub etag: Etag,
    /// The part's checksum, if the client supplied one.
    pub checksum: Option<Bytes>,
}

/// See [`crate::command::SessionCommand::CompleteSlice`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteSlice {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    /// The manifest under construction. `None` starts a new one and discards any that an earlier attempt left
    /// behind.
    pub manifest: Option<ManifestId>,
    /// The next parts, at most `limits::EXTENTS_PER_PAGE`.
    pub parts: Vec<ListedPart>,
    /// Whether this is the final slice. Only the last part of the upload may be below the minimum size.
    pub last: bool,
}

/// See [`crate::command::SessionCommand::CompleteUpload`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CompleteUpload {
    pub actor: Actor,
    pub bucket: BucketRef,
    pub key: String,
    pub upload: UploadRef,
    /// The finished manifest.
    pub manifest: ManifestId,
    pub conditions: Conditions,
    /// The random part of the version id.
    pub random: u64,
    /// Becomes Last-Modified.
    pub now: WallTime,
    /// The object's ETag, which the gateway computes from the listed parts.
    pub etag: Etag,
    /// The object's checksum, which the gateway computes from the parts' checksums.
    pub checksum: Option<Checksum>,
    /// The plaintext size that the client declared (`x-amz-mp-object-size`).
    pub expected_bytes: Option<u64>,
}
