//! The arguments and results of queries about buckets, objects and uploads.

use crate::checksum::{Checksum, Etag};
use crate::cluster_time::WallTime;
use crate::fat::rows::ChunkRow;
use crate::ids::{BucketId, ManifestId, UploadId, VersionId, VersionName};
use crate::namespace::legacy::UploadRow3;
use crate::namespace::rows::{
    BucketDocumentKind, BucketRow, DeleteMarkerRow, Extent, LiveRow, ObjectPart, VersionRow,
};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The bucket settings that gateways need.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BucketSettings {
    pub row: BucketRow,
    /// The documents that requests are evaluated against (`BucketDocumentKind::affects_requests`), at most
    /// one of each kind.
    pub documents: Vec<(BucketDocumentKind, String)>,
}

/// A range of an object's plaintext bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ByteRange {
    /// Up to `bytes` bytes, starting at offset `first`.
    From { first: u64, bytes: u64 },
    /// The last N bytes.
    Last(u64),
    /// The bytes of the part with this number.
    Part(u32),
}

/// The maximum number of chunks in a page, up to `limits::LOCATE_PAGE_CHUNKS`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageSize(pub u32);

/// The result of looking up a key or a specific version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ObjectLookup {
    Nothing,
    /// The key's newest entry, or the requested version, is a delete marker.
    DeleteMarker(DeleteMarkerRow),
    Object(Box<LocatedObject>),
}

/// A version and the locations of the requested bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedObject {
    pub version: VersionRow,
    /// Contiguous spans of the requested range. They may cover only its beginning.
    pub spans: Vec<LocatedSpan>,
    /// The part that `ByteRange::Part` requested, if it exists.
    pub part: Option<LocatedPart>,
}

/// Identifies the content for later pages of `Query::Locate`. It is valid for as long as a session delays the
/// deletion of copies.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LocateSource {
    /// A single extent. Offsets are relative to the start of the extent.
    Extent(Extent),
    /// A manifest. Offsets are relative to the start of the object.
    Manifest(ManifestId),
}

/// A span of an object and its current location.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedSpan {
    /// The plaintext offset in the object, or in the extent for `LocateSource::Extent`.
    pub offset: u64,
    /// The plaintext length.
    pub bytes: u64,
    /// The extent that contains the span.
    pub extent: Extent,
    pub place: SpanLocation,
}

/// Where a span's bytes are stored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SpanLocation {
    /// The encrypted frames of the whole blob.
    Inline(Bytes),
    /// The span is within one chunk.
    Chunk {
        /// The index of the chunk in its blob.
        index: u32,
        /// The plaintext offset of the span within the chunk.
        offset: u64,
        /// The chunk and its copies.
        row: ChunkRow,
    },
}

/// A part of an object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LocatedPart {
    /// Has no checksum of its own unless the object is a multipart object.
    pub part: ObjectPart,
    /// The object's number of parts. `None` if it is not a multipart object, in which case the whole object
    /// is its only part.
    pub of: Option<u32>,
}

/// A part of an upload.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadedPart {
    pub number: u32,
    /// The plaintext size.
    pub bytes: u64,
    /// See `PartRow::etag`.
    pub etag: Etag,
    pub modified: WallTime,
    pub checksum: Option<Checksum>,
}

/// A request for one page of a bucket's keys, versions or uploads.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PageRequest<Cursor> {
    pub bucket: BucketId,
    /// Lists only keys with this prefix.
    pub prefix: String,
    /// Keys that are identical up to the first delimiter after the prefix are rolled up into a common prefix.
    /// Empty means no delimiter.
    pub delimiter: String,
    /// The page starts after this position.
    pub after: Option<Cursor>,
    /// The maximum number of entries and common prefixes combined, from 0 to `limits::LIST_PAGE_KEYS_MAX`.
    pub limit: usize,
}

/// A request to list the keys of a bucket that are greater than `after`. If that is a common prefix that was already
/// returned, or is under one, the prefix is not returned again.
pub type ListRequest = PageRequest<String>;

/// Keys of a bucket, in UTF-8 byte order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListReply {
    /// Keys with their live rows.
    pub objects: Vec<(String, LiveRow)>,
    pub common_prefixes: Vec<String>,
    /// The `after` of the next request, if the page is full or the scan limit was reached.
    pub next: Option<String>,
}

/// A request to list the versions and delete markers of a bucket. It starts after one version of a key or, if no version is
/// given, after all versions of the key or common prefix.
pub type VersionsRequest = PageRequest<(String, Option<VersionName>)>;

/// Versions and delete markers of a bucket, by key and then newest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct VersionsReply {
    /// (key, whether this is the key's newest entry, entry).
    pub versions: Vec<(String, bool, ListedVersion)>,
    pub common_prefixes: Vec<String>,
    /// The `after` of the next request, if there are more entries.
    pub next: Option<(String, Option<VersionName>)>,
}

/// An entry in a listing of versions.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ListedVersion {
    Object(LiveRow),
    DeleteMarker(DeleteMarkerRow),
}

/// A request to list the open uploads of a bucket. It starts after one upload of a key or, if no upload is given, after all
/// uploads of the key or common prefix.
pub type UploadsRequest = PageRequest<(String, Option<UploadId>)>;

/// Open uploads of a bucket.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UploadsReply {
    /// Ordered by key, then by age.
    pub uploads: Vec<UploadRow3>,
    pub common_prefixes: Vec<String>,
    /// The `after` of the next request, if there are more entries.
    pub next: Option<(String, Option<UploadId>)>,
}

/// The cursor for listing a user's versions: (bucket name, key, version). Without a key, the listing resumes
/// at that bucket, or at the next one if it does not exist.
pub type UserObjectsCursor = (String, Option<(String, VersionId)>);
