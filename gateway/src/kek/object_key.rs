//! Object keys, and the keys of customers and of the KMS that wrap them.

use super::wrapping::WrappingKey;
use crate::crypt::fresh_key;
use crate::environment::Randomness;
use bytes::Bytes;
use std::fmt;

const BY_CUSTOMER: &[u8] = b"object key of a customer";
const BY_KMS: &[u8] = b"object key of the KMS";

/// The key of one SSE-C or SSE-KMS object. It wraps the data keys of the object's blobs.
#[derive(Clone, Debug)]
pub struct ObjectKey(pub(super) WrappingKey);

impl ObjectKey {
    /// A new one.
    #[must_use]
    pub fn fresh(random: &dyn Randomness) -> Self {
        Self(WrappingKey(fresh_key(random)))
    }
}

/// A key that came with a request. Neither it nor its digest is stored or logged.
#[derive(Clone, PartialEq, Eq)]
pub struct CustomerKey {
    key: WrappingKey,
    md5: [u8; 16],
}

impl fmt::Debug for CustomerKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("CustomerKey")
    }
}

impl CustomerKey {
    /// The key of these bytes, which have this MD5; `None` unless they are 32.
    #[must_use]
    pub fn new(bytes: &[u8], md5: [u8; 16]) -> Option<Self> {
        WrappingKey::from_slice(bytes).map(|key| Self { key, md5 })
    }

    /// By which answers confirm it.
    #[must_use]
    pub fn md5(&self) -> [u8; 16] {
        self.md5
    }

    /// Wraps an object's key.
    #[must_use]
    pub fn wrap(&self, key: &ObjectKey, random: &dyn Randomness) -> Bytes {
        self.key.seal(BY_CUSTOMER, &[], key.0.0.as_slice(), random)
    }

    /// The inverse of [`CustomerKey::wrap`]; `None` if another key wrapped it.
    #[must_use]
    pub fn open(&self, wrapped: &[u8]) -> Option<ObjectKey> {
        self.key.open_key(BY_CUSTOMER, &[], wrapped).map(ObjectKey)
    }
}

/// One version of a KMS key, opened.
#[derive(Debug)]
pub struct KmsVersion(pub(super) WrappingKey);

impl KmsVersion {
    /// Wraps an object's key, bound to its encryption context.
    #[must_use]
    pub fn wrap(&self, key: &ObjectKey, context: &str, random: &dyn Randomness) -> Bytes {
        self.0
            .seal(BY_KMS, context.as_bytes(), key.0.0.as_slice(), random)
    }

    /// The inverse of [`KmsVersion::wrap`]; `None` if another key wrapped it, or for another context.
    #[must_use]
    pub fn open(&self, wrapped: &[u8], context: &str) -> Option<ObjectKey> {
        self.0
            .open_key(BY_KMS, context.as_bytes(), wrapped)
            .map(ObjectKey)
    }
}
