//! Typed reasons about buckets, objects, uploads and blobs.

use crate::ids::SessionId;
use crate::limits::{
    BUCKET_DOCUMENT_BYTES_MAX, BUCKET_NAME_BYTES_MAX, CHUNK_BYTES_MAX, CHUNKS_PER_SLICE, EXTENTS_PER_PAGE,
    EXTENTS_PER_VERSION, FRAME_BYTES, KEY_BYTES_MAX, NAME_BYTES_MAX, PART_BYTES_MAX, PARTS_PER_UPLOAD,
    SYSTEM_HEADERS_BYTES_MAX, TAG_KEY_CHARACTERS_MAX, TAG_VALUE_CHARACTERS_MAX, TAGS_PER_OBJECT,
    USER_METADATA_BYTES_MAX, WRAPPED_KEY_BYTES_MAX,
};
use serde::{Deserialize, Serialize};

/// Why a command about a bucket, an object or its metadata is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ObjectReason {
    #[error("a bucket name must be 1 to {BUCKET_NAME_BYTES_MAX} bytes long, not {bytes}")]
    BucketNameLength { bytes: usize },
    #[error("a region name can be at most {NAME_BYTES_MAX} bytes long, not {bytes}")]
    RegionLength { bytes: usize },
    #[error("versioning can be suspended, but not turned off")]
    VersioningOff,
    #[error("a bucket configuration must be 1 to {BUCKET_DOCUMENT_BYTES_MAX} bytes long, not {bytes}")]
    DocumentLength { bytes: usize },
    #[error("an object key must be 1 to {KEY_BYTES_MAX} bytes long, not {bytes}")]
    KeyLength { bytes: usize },
    #[error("a header or metadata entry has an empty name")]
    EmptyMetadataName,
    #[error("too many tags: an object can have at most {TAGS_PER_OBJECT}, not {count}")]
    TooManyTags { count: usize },
    #[error("a tag key must be 1 to {TAG_KEY_CHARACTERS_MAX} characters long, not {characters}")]
    TagKeyLength { characters: usize },
    #[error("a tag value can be at most {TAG_VALUE_CHARACTERS_MAX} characters long, not {characters}")]
    TagValueLength { characters: usize },
    #[error("two tags have the same key")]
    DuplicateTagKey,
    #[error("a checksum of {bytes} bytes has the wrong length for its algorithm")]
    ChecksumLength { bytes: usize },
    #[error("a wrapped key can be at most {WRAPPED_KEY_BYTES_MAX} bytes long, not {bytes}")]
    WrappedKeyLength { bytes: usize },
    #[error("the wrapped object key, the KMS key name or the encryption context is too long")]
    EncryptionTooLong,
    #[error("too many grants: an ACL can have at most {max}, not {count}")]
    TooManyGrants { count: usize, max: usize },
    #[error("a bucket policy can name at most {max} accounts, not {count}")]
    TooManyPolicyAccounts { count: usize, max: usize },
    #[error("the release offer is for a different object")]
    OfferMismatch,
    #[error("the release offer has expired. Request a new one")]
    OfferExpired,
    #[error("the chunks were placed for class {placed}, but the object has class {requested}")]
    ClassMismatch { placed: String, requested: String },
    #[error("appended data cannot be stored inline")]
    InlineAppend,
}

/// Why a command that stores a body, or a part of a multipart upload, is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum UploadReason {
    #[error("a slice must contain at least one chunk")]
    EmptySlice,
    #[error("a body that is stored on vendors must have at least one chunk")]
    NoChunks,
    #[error("too many chunks in one command: the limit is {CHUNKS_PER_SLICE}, but it has {count}")]
    TooManyChunks { count: usize },
    #[error(
        "the chunk size must be a positive multiple of {FRAME_BYTES} bytes up to {CHUNK_BYTES_MAX}, not \
         {bytes}"
    )]
    ChunkSize { bytes: u64 },
    #[error(
        "the inline data is empty or has the wrong length: {sealed} encrypted bytes for {plaintext} \
         plaintext bytes"
    )]
    InlineLength { sealed: usize, plaintext: u64 },
    #[error("a part number must be 1 to {PARTS_PER_UPLOAD}, not {number}")]
    PartNumber { number: u32 },
    #[error("the ETag of a part must be the MD5 digest of its data")]
    PartEtag,
    #[error("a part cannot be stored inline")]
    InlinePart,
    #[error("the ETag of a copied part must be a single MD5 digest")]
    CopiedPartEtag,
    #[error("a part cannot share data of class {source_class} with an upload of class {upload_class}")]
    CopiedPartClass {
        source_class: String,
        upload_class: String,
    },
    #[error("the range to copy extends beyond the end of the source object")]
    RangeBeyondSource,
    #[error("the range to copy is empty")]
    EmptyRange,
    #[error("one command can add 1 to {EXTENTS_PER_PAGE} parts to a manifest, not {count}")]
    PartCount { count: usize },
    #[error("parts cannot be added to a manifest after its last slice")]
    ManifestClosed,
    #[error("the upload cannot be completed before the last slice of its manifest")]
    ManifestIncomplete,
}

/// Why a blob cannot be written. Each message follows the blob's id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum BlobReason {
    #[error("already exists")]
    Exists,
    #[error("does not belong to {session}")]
    OtherSession { session: SessionId },
    #[error("is not being written")]
    NotBuilding,
    #[error("already has chunks, so a slice cannot start at index 0")]
    AlreadyStarted,
    #[error("has {} chunks, so a slice cannot start at index {first}", .committed.unwrap_or(0))]
    OutOfOrder { committed: Option<u32>, first: u32 },
    #[error("has a chunk size of {expected} bytes, but the slice specifies {found}")]
    ChunkSizeChanged { expected: u64, found: u64 },
    #[error("has a chunk of {bytes} bytes that is empty, is too long or follows a short chunk")]
    ChunkLength { bytes: u64 },
    #[error("has {bytes} bytes, but {declared} were declared")]
    Length { bytes: u64, declared: u64 },
}

/// Why a body cannot be stored inline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum InlineReason {
    #[error("inline storage is not configured")]
    NotConfigured,
    #[error("{bytes} bytes exceed the inline size limit of {max}")]
    TooLarge { bytes: u64, max: u64 },
    #[error("the inline budget is used up")]
    BudgetExhausted,
}

/// The size limit that an object, a part or their metadata exceeds.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum SizeReason {
    #[error("{bytes} bytes of headers exceed the limit of {SYSTEM_HEADERS_BYTES_MAX}")]
    Headers { bytes: usize },
    #[error("{bytes} bytes of user metadata exceed the limit of {USER_METADATA_BYTES_MAX}")]
    UserMetadata { bytes: usize },
    #[error("{bytes} bytes exceed the limit of {PART_BYTES_MAX} for a single upload or part")]
    Part { bytes: u64 },
    #[error("{bytes} bytes exceed the limit of {max}")]
    Object { bytes: u64, max: u64 },
    #[error("the parts add up to {bytes} bytes, which differs from the declared size")]
    NotAsDeclared { bytes: u64 },
    #[error("{count} extents exceed the limit of {EXTENTS_PER_VERSION}")]
    Extents { count: usize },
    #[error("{count} extents are too many to count")]
    ExtentsOverflow { count: usize },
    #[error("too many parts")]
    PartsOverflow,
    #[error("too many chunks of {chunk_bytes} bytes")]
    ChunksOverflow { chunk_bytes: u64 },
}
