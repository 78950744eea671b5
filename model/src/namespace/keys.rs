//! Row keys of the namespace's columns. An object key is escaped wherever other bytes follow it, so that rows
//! sort in object key order.

use crate::ids::{AccountId, BlobId, BucketId, ManifestId, SessionId, UploadId, UserId, VersionId};
use crate::namespace::rows::{BucketDocumentKind, LimitScope};
use bytes::Bytes;

fn join(parts: &[&[u8]]) -> Bytes {
    Bytes::from(parts.concat())
}

/// `Column::Buckets`: the prefix of [`bucket`].
pub const BUCKETS: &[u8] = b"i";

/// `Column::Buckets`: `i`, bucket ID.
#[must_use]
pub fn bucket(bucket: BucketId) -> Bytes {
    join(&[BUCKETS, &bucket.0.to_be_bytes()])
}

/// `Column::Buckets`: `n`, name. The value is the 8-byte bucket ID.
#[must_use]
pub fn bucket_by_name(name: &str) -> Bytes {
    join(&[b"n", name.as_bytes()])
}

/// `Column::Buckets`: `u`, bucket ID.
#[must_use]
pub fn bucket_usage(bucket: BucketId) -> Bytes {
    join(&[b"u", &bucket.0.to_be_bytes()])
}

/// `Column::Buckets`: `d`, bucket ID, one byte for the kind of configuration document.
#[must_use]
pub fn bucket_document(bucket: BucketId, kind: BucketDocumentKind) -> Bytes {
    join(&[DOCUMENTS, &bucket.0.to_be_bytes(), &[kind.byte()]])
}

/// The prefix of every [`bucket_document`].
pub const DOCUMENTS: &[u8] = b"d";

/// `Column::Buckets`: `k`, bucket ID. The value is the bucket's object lock configuration.
#[must_use]
pub fn bucket_lock(bucket: BucketId) -> Bytes {
    join(&[b"k", &bucket.0.to_be_bytes()])
}

/// `Column::Buckets`: the prefix of [`account_quota`].
pub(crate) const ACCOUNT_QUOTAS: &[u8] = b"Qa";

/// `Column::Buckets`: `Qa`, account number. The value is the account's storage quota.
pub(crate) fn account_quota(account: AccountId) -> Bytes {
    join(&[ACCOUNT_QUOTAS, &account.0.to_be_bytes()])
}

/// `Column::Buckets`: the prefix of [`account_rate_limit`].
pub(crate) const ACCOUNT_RATE_LIMITS: &[u8] = b"Qs";

/// `Column::Buckets`: `Qs`, account number. The value is the account's limits per second.
pub(crate) fn account_rate_limit(account: AccountId) -> Bytes {
    join(&[ACCOUNT_RATE_LIMITS, &account.0.to_be_bytes()])
}

/// `Column::Buckets`: `c`, user ID. The value is the 8-byte count of the existing buckets that the user
/// created.
#[must_use]
pub fn bucket_count(creator: UserId) -> Bytes {
    join(&[b"c", &creator.0.to_be_bytes()])
}

/// `Column::Blobs`: `b`, blob ID. The blob ID starts with its session ID.
#[must_use]
pub fn building_blob(blob: BlobId) -> Bytes {
    join(&[b"b", &blob.to_bytes()])
}

/// `Column::Blobs`: the prefix of a session's building blobs.
#[must_use]
pub fn building_blobs(session: SessionId) -> Bytes {
    join(&[b"b", &session.0.to_be_bytes()])
}

/// `Column::Blobs`: `s`, blob ID. Shared blobs are stored separately so that, when a session ends, its
/// building blobs can be found without scanning every part that it ever stored.
#[must_use]
pub fn shared_blob(blob: BlobId) -> Bytes {
    join(&[b"s", &blob.to_bytes()])
}

/// `Column::Live`: bucket ID, unescaped object key.
#[must_use]
pub fn live(bucket: BucketId, key: &str) -> Bytes {
    join(&[&bucket.0.to_be_bytes(), key.as_bytes()])
}

/// The terminator of an escaped key. It sorts before any escaped byte.
const KEY_END: [u8; 2] = [0, 1];

/// Appends `key` with each 0x00 written as 0x00 0xFF, and 0x00 0x01 as the terminator. This preserves key
/// order regardless of the bytes that follow.
fn escaped(key: &str, into: &mut Vec<u8>) {
    for part in key.split_inclusive('\0') {
        into.extend_from_slice(part.as_bytes());
        if part.ends_with('\0') {
            into.push(u8::MAX);
        }
    }
    into.extend_from_slice(&KEY_END);
}

/// `Column::Versions`: the prefix of all versions of a key.
#[must_use]
pub fn versions(bucket: BucketId, key: &str) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(8 + key.len() + 2 + 16);
    bytes.extend_from_slice(&bucket.0.to_be_bytes());
    escaped(key, &mut bytes);
    bytes
}

/// `Column::Versions`: bucket ID, escaped key, version ID. The version's order is inverted so that the newest
/// sorts first.
#[must_use]
pub fn version(bucket: BucketId, key: &str, version: VersionId) -> Bytes {
    let mut bytes = versions(bucket, key);
    bytes.extend_from_slice(&(!version.order).to_be_bytes());
    bytes.extend_from_slice(&version.random.to_be_bytes());
    Bytes::from(bytes)
}

/// The suffix of [`null_version`]. It is greater than any inverted order, because no version is created at
/// log index 0.
const NULL_VERSION: [u8; 8] = [u8::MAX; 8];

/// `Column::Versions`: bucket ID, escaped key, and a suffix that sorts after all other versions of the key.
/// The value is the key's `null` version, or a pointer to it.
#[must_use]
pub fn null_version(bucket: BucketId, key: &str) -> Bytes {
    let mut bytes = versions(bucket, key);
    bytes.extend_from_slice(&NULL_VERSION);
    Bytes::from(bytes)
}

/// A parsed row key of `Column::Versions`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VersionKey {
    pub bucket: BucketId,
    /// The object's key.
    pub key: String,
    /// `None` for the row that holds or points to the key's `null` version.
    pub version: Option<VersionId>,
}

/// The inverse of [`version`] and [`null_version`]. Returns `None` for a row key in any other format.
#[must_use]
pub fn parse_version(row_key: &[u8]) -> Option<VersionKey> {
    let (bucket, rest) = row_key.split_first_chunk()?;
    let mut key = Vec::with_capacity(rest.len());
    let mut bytes = rest.iter();
    loop {
        match *bytes.next()? {
            0 => match *bytes.next()? {
                u8::MAX => key.push(0),
                end if end == KEY_END[1] => break,
                _ => return None,
            },
            byte => key.push(byte),
        }
    }
    let tail = bytes.as_slice();
    let version = if *tail == NULL_VERSION {
        None
    } else {
        let (order, random) = tail.split_first_chunk()?;
        Some(VersionId {
            order: !u64::from_be_bytes(*order),
            random: u64::from_be_bytes(random.try_into().ok()?),
        })
    };
    Some(VersionKey {
        bucket: BucketId(u64::from_be_bytes(*bucket)),
        key: String::from_utf8(key).ok()?,
        version,
    })
}

/// `Column::Versions`: the prefix of the versions of all keys that start with `prefix`.
#[must_use]
pub fn versions_with_prefix(bucket: BucketId, prefix: &str) -> Vec<u8> {
    let mut bytes = versions(bucket, prefix);
    // Drop the terminator so that longer keys also match.
    bytes.truncate(bytes.len() - KEY_END.len());
    bytes
}

/// `Column::Manifests`: `m`, manifest ID.
#[must_use]
pub fn manifest(manifest: ManifestId) -> Bytes {
    join(&[b"m", &manifest.0.to_be_bytes()])
}

/// `Column::Manifests`: `p`, manifest ID, first plaintext offset of the page.
#[must_use]
pub fn manifest_page(manifest: ManifestId, offset: u64) -> Bytes {
    join(&[b"p", &manifest.0.to_be_bytes(), &offset.to_be_bytes()])
}

/// `Column::Manifests`: the prefix of a manifest's pages.
#[must_use]
pub fn manifest_pages(manifest: ManifestId) -> Bytes {
    join(&[b"p", &manifest.0.to_be_bytes()])
}

/// `Column::Manifests`: `n`, manifest ID, number of the first part in the row.
#[must_use]
pub fn manifest_parts(manifest: ManifestId, number: u32) -> Bytes {
    join(&[b"n", &manifest.0.to_be_bytes(), &number.to_be_bytes()])
}

/// `Column::Manifests`: the prefix of a manifest's parts.
#[must_use]
pub fn manifest_all_parts(manifest: ManifestId) -> Bytes {
    join(&[b"n", &manifest.0.to_be_bytes()])
}

/// `Column::Uploads`: `u`, upload ID.
#[must_use]
pub fn upload(upload: UploadId) -> Bytes {
    join(&[b"u", &upload.0.to_be_bytes()])
}

/// `Column::Uploads`: `b`, bucket ID, escaped key, upload ID. Indexes a bucket's uploads in key order. The
/// value is empty.
#[must_use]
pub fn upload_in_bucket(bucket: BucketId, key: &str, upload: UploadId) -> Bytes {
    let mut bytes = vec![b'b'];
    bytes.extend_from_slice(&versions(bucket, key));
    bytes.extend_from_slice(&upload.0.to_be_bytes());
    Bytes::from(bytes)
}

/// `Column::Uploads`: the prefix of [`upload_in_bucket`] for all keys that start with `prefix`.
#[must_use]
pub fn uploads_with_prefix(bucket: BucketId, prefix: &str) -> Bytes {
    let mut bytes = vec![b'b'];
    bytes.extend_from_slice(&versions_with_prefix(bucket, prefix));
    Bytes::from(bytes)
}

/// `Column::Uploads`: the prefix of [`upload_in_bucket`] for all uploads of a bucket.
#[must_use]
pub fn uploads_in_bucket(bucket: BucketId) -> Bytes {
    join(&[b"b", &bucket.0.to_be_bytes()])
}

/// `Column::Uploads`: `d`, cluster time of completion, upload ID. Indexes completed uploads for later
/// deletion. The value is empty.
#[must_use]
pub fn completed_upload(at: crate::cluster_time::ClusterTime, upload: UploadId) -> Bytes {
    join(&[b"d", &at.0.to_be_bytes(), &upload.0.to_be_bytes()])
}

/// `Column::Uploads`: `p`, upload ID, part number.
#[must_use]
pub fn part(upload: UploadId, number: u32) -> Bytes {
    join(&[b"p", &upload.0.to_be_bytes(), &number.to_be_bytes()])
}

/// `Column::Uploads`: the prefix of an upload's parts.
#[must_use]
pub fn parts(upload: UploadId) -> Bytes {
    join(&[b"p", &upload.0.to_be_bytes()])
}

/// `Column::Users`: the prefix of [`user`].
pub(crate) const USERS: &[u8] = b"i";

/// `Column::Users`: `i`, user ID.
#[must_use]
pub fn user(user: UserId) -> Bytes {
    join(&[USERS, &user.0.to_be_bytes()])
}

/// `Column::Users`: `n`, name. The value is the 8-byte user ID.
#[must_use]
pub fn user_by_name(name: &str) -> Bytes {
    join(&[b"n", name.as_bytes()])
}

/// `Column::Users`: `k`, access key.
#[must_use]
pub fn access_key(access_key: &str) -> Bytes {
    join(&[b"k", access_key.as_bytes()])
}

/// `Column::Users`: the prefix of [`reservation_limit`].
pub(crate) const RESERVATION_LIMITS: &[u8] = b"Qr";

/// `Column::Users`: `Qr` alone for the default limit. Otherwise it is followed by `a` and the account, or by
/// `u` and the user.
pub(crate) fn reservation_limit(scope: LimitScope) -> Bytes {
    match scope {
        LimitScope::Default => Bytes::from_static(RESERVATION_LIMITS),
        LimitScope::Account(account) => join(&[RESERVATION_LIMITS, b"a", &account.0.to_be_bytes()]),
        LimitScope::User(user) => join(&[RESERVATION_LIMITS, b"u", &user.0.to_be_bytes()]),
    }
}
