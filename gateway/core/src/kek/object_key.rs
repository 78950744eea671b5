//! Object keys, and the customer keys (SSE-C) and KMS keys (SSE-KMS) that wrap them.

use super::wrapping::WrappingKey;
use crate::environment::Randomness;
use crate::kek::generate_key;
use bytes::Bytes;
use ullage_s3_protocol::sse::CustomerKey;

const BY_CUSTOMER: &[u8] = b"object key of a customer";
const ETAG: &[u8] = b"entity tag";
const BY_KMS: &[u8] = b"object key of the KMS";

/// The key of one SSE-C or SSE-KMS object. It wraps the data keys of the object's blobs.
#[derive(Clone, Debug)]
pub struct ObjectKey(pub(super) WrappingKey);

impl ObjectKey {
    #[must_use]
    pub fn generate(random: &dyn Randomness) -> Self {
        Self(WrappingKey(generate_key(random)))
    }

    /// Returns a digest of `md5` that cannot be computed without this key.
    #[must_use]
    pub fn conceal_md5(&self, md5: [u8; 16]) -> [u8; 16] {
        let mut digest = [0; 16];
        blake3::Hasher::new_keyed(&self.0.0)
            .update(ETAG)
            .update(&md5)
            .finalize_xof()
            .fill(&mut digest);
        digest
    }

    /// Wraps this key with a customer's key.
    #[must_use]
    pub fn wrap_for_customer(&self, customer: &CustomerKey, random: &dyn Randomness) -> Bytes {
        WrappingKey(customer.secret().clone()).seal(BY_CUSTOMER, &[], self.0.0.as_slice(), random)
    }

    /// The inverse of [`ObjectKey::wrap_for_customer`]. Returns `None` if a different customer key wrapped
    /// it.
    #[must_use]
    pub fn open_for_customer(customer: &CustomerKey, wrapped: &[u8]) -> Option<Self> {
        WrappingKey(customer.secret().clone())
            .open_key(BY_CUSTOMER, &[], wrapped)
            .map(Self)
    }
}

/// The unwrapped key material of one version of a KMS key.
#[derive(Debug)]
pub struct KmsVersion(pub(super) WrappingKey);

impl KmsVersion {
    /// Wraps an object's key, bound to its encryption context.
    #[must_use]
    pub fn wrap(&self, key: &ObjectKey, context: &str, random: &dyn Randomness) -> Bytes {
        self.0
            .seal(BY_KMS, context.as_bytes(), key.0.0.as_slice(), random)
    }

    /// The inverse of [`KmsVersion::wrap`]. Returns `None` if the key was wrapped by another KMS key or for
    /// another context.
    #[must_use]
    pub fn open(&self, wrapped: &[u8], context: &str) -> Option<ObjectKey> {
        self.0
            .open_key(BY_KMS, context.as_bytes(), wrapped)
            .map(ObjectKey)
    }
}
