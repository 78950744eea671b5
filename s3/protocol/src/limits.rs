//! All limits of the protocol layer, with their sources. Limits of the data path (memory, chunks) are defined
//! elsewhere.

/// Maximum length of an object key, in bytes of UTF-8 (S3: 1024).
pub const KEY_BYTES_MAX: usize = 1024;
/// Maximum length of a request target (path and query). A 1024-byte key takes at most 3072 bytes when
/// percent-encoded, a presigned query adds less than 4 KiB, and metadata hoisted into the query adds at most
/// three times its own limit.
pub const TARGET_BYTES_MAX: usize = 16 * 1024;
/// Maximum number of header fields in a request.
pub const HEADERS_MAX: usize = 128;
/// Maximum total size of a request's header names and values.
pub const HEADER_BYTES_MAX: usize = 32 * 1024;
/// Maximum number of query parameters in a request.
pub const QUERY_PARAMETERS_MAX: usize = 64;
/// Maximum size of user metadata, counting names without `x-amz-meta-` plus values (S3: 2 KiB).
pub const METADATA_BYTES_MAX: usize = 2 * 1024;
/// Maximum size of the system headers stored with an object (S3: 8 KiB including user metadata).
pub const SYSTEM_HEADER_BYTES_MAX: usize = 8 * 1024 - METADATA_BYTES_MAX;
/// Maximum number of tags on an object (S3: 10).
pub const OBJECT_TAGS_MAX: usize = 10;
/// Maximum number of tags on a bucket (S3: 50).
pub const BUCKET_TAGS_MAX: usize = 50;
/// Maximum length of a tag key, in Unicode characters (S3: 128).
pub const TAG_KEY_CHARACTERS_MAX: usize = 128;
/// Maximum length of a tag value, in Unicode characters (S3: 256).
pub const TAG_VALUE_CHARACTERS_MAX: usize = 256;
/// Maximum length of a storage class name.
pub const STORAGE_CLASS_BYTES_MAX: usize = 64;

/// Maximum body size of a PutObject or UploadPart request (S3: 5 GiB).
pub const PUT_BYTES_MAX: u64 = 5 * 1024 * 1024 * 1024;
/// Minimum size of every part of a multipart upload except the last (S3: 5 MiB).
pub const PART_BYTES_MIN: u64 = 5 * 1024 * 1024;
/// Highest part number, which is also the maximum number of parts in an upload (S3: 10,000).
pub const PARTS_MAX: u32 = 10_000;
/// Maximum number of entries in a listing page (S3: 1000).
pub const LIST_KEYS_MAX: u32 = 1000;
/// Maximum number of buckets in a ListBuckets page (S3: 10,000).
pub const LIST_BUCKETS_MAX: u32 = 10_000;
/// Maximum number of keys in a DeleteObjects request (S3: 1000).
pub const DELETE_KEYS_MAX: usize = 1000;
/// Maximum accepted length of an upload ID.
pub const UPLOAD_ID_BYTES_MAX: usize = 1024;

/// Maximum accepted length of a version ID. Imported versions have the longer IDs of other stores.
pub const VERSION_ID_BYTES_MAX: usize = 128;

/// Maximum size of a CreateBucket body, in bytes.
pub const CREATE_BUCKET_BODY_MAX: u64 = TAGGING_BODY_MAX;
/// Maximum size of a bucket policy (S3: 20 KiB).
pub const BUCKET_POLICY_BYTES_MAX: u64 = ullage_s3_policy::BUCKET_POLICY_BYTES_MAX as u64;
/// Maximum size of a PutBucketAcl, PutObjectAcl, PutBucketOwnershipControls, PutBucketEncryption or
/// PutPublicAccessBlock body, in bytes. Large enough for 100 grants and their markup.
pub const ACL_BODY_MAX: u64 = 64 * 1024;
/// Maximum size of a PutBucketVersioning body, in bytes.
pub const VERSIONING_BODY_MAX: u64 = 16 * 1024;
/// Maximum size of a DeleteObjects body, in bytes. Large enough for 1000 keys of 1024 bytes and their markup
/// (S3: 2 MiB).
pub const DELETE_OBJECTS_BODY_MAX: u64 = 2 * 1024 * 1024;
/// Maximum size of a CompleteMultipartUpload body, in bytes. Large enough for 10,000 parts, each with an ETag
/// and a checksum.
pub const COMPLETE_BODY_MAX: u64 = 4 * 1024 * 1024;
/// Maximum size of a Tagging body, in bytes. Large enough for a bucket's tags in four-byte characters, plus
/// markup.
pub const TAGGING_BODY_MAX: u64 = 128 * 1024;
/// Maximum number of rules in a bucket's CORS configuration (S3: 100).
pub const CORS_RULES_MAX: usize = 100;
/// Maximum length of a CORS rule ID, in characters (S3: 255).
pub const CORS_ID_CHARACTERS_MAX: usize = 255;
/// Maximum size of a PutBucketCors body, in bytes (S3: 64 KiB).
pub const CORS_BODY_MAX: u64 = 64 * 1024;
/// Maximum total size of the field names and values that precede the file in a POST form (S3: 20 KiB).
pub const FORM_FIELDS_BYTES_MAX: usize = 20 * 1024;
/// Maximum size on the wire of everything that precedes the file in a POST form, including the multipart
/// framing.
pub const FORM_HEAD_BYTES_MAX: u64 = 32 * 1024;
/// Maximum nesting depth of elements in a request document.
pub const XML_DEPTH_MAX: usize = 8;
/// Maximum text length of an element other than an object key.
pub const XML_TEXT_BYTES_MAX: usize = 8 * 1024;

/// Maximum length of an aws-chunked size line: 16 hex digits, `;chunk-signature=` and 64 hex digits, plus
/// headroom.
pub const CHUNK_LINE_BYTES_MAX: usize = 256;
/// Minimum size of every chunk of a signed aws-chunked stream except the last (S3: 8 KiB).
pub const SIGNED_CHUNK_BYTES_MIN: u64 = 8 * 1024;
/// Maximum size of the trailer section of an aws-chunked body.
pub const TRAILER_BYTES_MAX: usize = 4 * 1024;
/// Maximum number of lines in the trailer section.
pub const TRAILER_LINES_MAX: usize = 16;

/// Maximum difference between a request's timestamp and the server's clock (S3: 15 minutes).
pub const CLOCK_SKEW_SECONDS: u64 = 15 * 60;
/// Maximum lifetime of a presigned URL (S3: 7 days).
pub const PRESIGNED_SECONDS_MAX: u64 = 7 * 24 * 60 * 60;
/// Maximum length of an access key ID (IAM: 128).
pub const ACCESS_KEY_BYTES_MAX: usize = 128;
/// Maximum number of names in SignedHeaders.
pub const SIGNED_HEADERS_MAX: usize = HEADERS_MAX;
/// Capacity of each of the two generations of the signing key cache.
pub const SIGNING_KEYS_PER_GENERATION: usize = 1024;

// The body limits must accommodate a full DeleteObjects request with maximum-length keys, and a full
// CompleteMultipartUpload request at 256 bytes per part.
const _: () = assert!((DELETE_KEYS_MAX * (KEY_BYTES_MAX + 64)) as u64 <= DELETE_OBJECTS_BODY_MAX);
const _: () = assert!(
    (BUCKET_TAGS_MAX * ((TAG_KEY_CHARACTERS_MAX + TAG_VALUE_CHARACTERS_MAX) * 4 + 64)) as u64
        <= TAGGING_BODY_MAX
);
// A stored document is never longer than the request body limit, so that limit must fit in a bucket document.
const _: () = assert!(TAGGING_BODY_MAX <= ullage_model::limits::BUCKET_DOCUMENT_BYTES_MAX as u64);
const _: () = assert!(PARTS_MAX as u64 * 256 <= COMPLETE_BODY_MAX);
const _: () = assert!(KEY_BYTES_MAX * 3 + 4096 <= TARGET_BYTES_MAX);
const _: () = assert!(PART_BYTES_MIN < PUT_BYTES_MAX);
