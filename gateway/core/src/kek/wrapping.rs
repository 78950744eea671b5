//! The key wrapping scheme.
//!
//! A sealed value is `salt (24 random bytes) || ciphertext || tag (16)`. It is encrypted with AES-256-GCM and
//! an all-zero nonce under the key `BLAKE3 keyed_hash(wrapping key, purpose || salt)`, with the value that it
//! is bound to as associated data. Deriving a new key for every sealing avoids the limit of 2^32 encryptions
//! per key that random 96-bit nonces would impose (NIST SP 800-38D, section 8.3).

use crate::environment::Randomness;
use aws_lc_rs::aead::{Aad, LessSafeKey, NONCE_LEN, Nonce};
use bytes::Bytes;
use ullage_protocol::aes_gcm::gcm_key;
use ullage_protocol::frames::{KEY_BYTES, TAG};
use zeroize::Zeroizing;

const SALT_BYTES: usize = 24;

/// A key that wraps other keys.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("WrappingKey")]
pub(super) struct WrappingKey(pub(super) Zeroizing<[u8; KEY_BYTES]>);

impl WrappingKey {
    pub(super) fn seal(
        &self,
        purpose: &[u8],
        bound_to: &[u8],
        plain: &[u8],
        random: &dyn Randomness,
    ) -> Bytes {
        let mut bytes = Vec::with_capacity(SALT_BYTES + plain.len() + TAG);
        bytes.resize(SALT_BYTES, 0);
        random.fill(&mut bytes);
        let key = self.sealing_key(purpose, &bytes);
        bytes.extend_from_slice(plain);
        let tag = key.seal_in_place_separate_tag(nonce(), Aad::from(bound_to), &mut bytes[SALT_BYTES..]);
        // AES-256-GCM fails only for inputs larger than 64 GiB.
        let Ok(tag) = tag else {
            panic!("AES-256-GCM failed to encrypt {} bytes", plain.len())
        };
        bytes.extend_from_slice(tag.as_ref());
        Bytes::from(bytes)
    }

    /// Returns `None` if the value was sealed by another key, for another purpose or binding, or was
    /// modified.
    pub(super) fn open(&self, purpose: &[u8], bound_to: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        let (salt, rest) = sealed.split_at_checked(SALT_BYTES)?;
        let (ciphertext, tag) = rest.split_last_chunk::<TAG>()?;
        let mut plain = Zeroizing::new(vec![0; ciphertext.len()]);
        self.sealing_key(purpose, salt)
            .open_separate_gather(nonce(), Aad::from(bound_to), ciphertext, tag, &mut plain)
            .ok()?;
        Some(plain)
    }

    /// Like [`WrappingKey::open`], for a value that must be a key.
    pub(super) fn open_key(&self, purpose: &[u8], bound_to: &[u8], sealed: &[u8]) -> Option<Self> {
        Self::from_slice(&self.open(purpose, bound_to, sealed)?)
    }

    /// Returns `None` unless `bytes` is [`KEY_BYTES`] long.
    pub(super) fn from_slice(bytes: &[u8]) -> Option<Self> {
        Some(Self(Zeroizing::new(bytes.try_into().ok()?)))
    }

    fn sealing_key(&self, purpose: &[u8], salt: &[u8]) -> LessSafeKey {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(purpose).update(salt);
        let key = Zeroizing::new(*hasher.finalize().as_bytes());
        gcm_key(&key)
    }
}

fn nonce() -> Nonce {
    Nonce::assume_unique_for_key([0; NONCE_LEN])
}
