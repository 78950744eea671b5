//! The key of an SSE-C request.

use zeroize::Zeroizing;

/// SSE-C keys are AES-256 keys.
const CUSTOMER_KEY_BYTES: usize = 32;

/// A customer-provided key from a request. Neither the key nor its digest is ever stored or logged.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("CustomerKey")]
pub struct CustomerKey {
    key: Zeroizing<[u8; CUSTOMER_KEY_BYTES]>,
    md5: [u8; 16],
}

impl CustomerKey {
    /// Creates a key from its bytes and their MD5. Returns `None` unless there are exactly 32 bytes.
    #[must_use]
    pub fn new(bytes: &[u8], md5: [u8; 16]) -> Option<Self> {
        let key = Zeroizing::new(bytes.try_into().ok()?);
        Some(Self { key, md5 })
    }

    #[must_use]
    pub fn secret(&self) -> &Zeroizing<[u8; CUSTOMER_KEY_BYTES]> {
        &self.key
    }

    /// Returns the key's MD5, which responses echo to confirm the key.
    #[must_use]
    pub fn md5(&self) -> [u8; 16] {
        self.md5
    }
}
