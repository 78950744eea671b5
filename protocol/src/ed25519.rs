//! Ed25519 signing and strict verification (RFC 8032), using aws-lc.

use crate::proof_document::is_signed;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use bytes::Bytes;
use ullage_model::signature::{PublicKey, Signature};
use zeroize::Zeroizing;

/// All encodings of Ed25519's points of small order, without the sign bit. A signature under such a key can be
/// forged. Strict verification rejects them as the key and as the signature's first half, but aws-lc does not.
const SMALL_ORDER_POINTS: [&str; 7] = [
    "0000000000000000000000000000000000000000000000000000000000000000",
    "0100000000000000000000000000000000000000000000000000000000000000",
    "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
    "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
    "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
];

/// A private key. It is erased from memory when dropped, and `Debug` prints only the public key.
#[derive(Clone, derive_more::Debug)]
#[debug("SigningKey({:?})", self.public_key())]
pub struct SigningKey {
    seed: Zeroizing<[u8; 32]>,
    pair: Ed25519KeyPair,
}

impl SigningKey {
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self {
            seed: Zeroizing::new(*seed),
            pair: Ed25519KeyPair::from_seed_unchecked(seed).expect("any 32 bytes are an Ed25519 seed"),
        }
    }

    /// Returns the secret that key files store.
    #[must_use]
    pub fn seed(&self) -> &[u8; 32] {
        &self.seed
    }

    #[must_use]
    pub fn public_key(&self) -> PublicKey {
        let bytes = self.pair.public_key().as_ref().try_into();
        PublicKey(bytes.expect("an Ed25519 public key has 32 bytes"))
    }

    #[must_use]
    pub fn sign(&self, message: &[u8]) -> Signature {
        Signature(Bytes::copy_from_slice(self.pair.sign(message).as_ref()))
    }
}

impl PartialEq for SigningKey {
    fn eq(&self, other: &Self) -> bool {
        self.public_key() == other.public_key()
    }
}

/// Whether `signature` is a valid signature by `key` over `message`, and neither uses a point of small order.
#[must_use]
pub fn verify_strict(key: &PublicKey, message: &[u8], signature: &Signature) -> bool {
    let is_weak = has_small_order(key.0) || signature.0.first_chunk().copied().is_some_and(has_small_order);
    !is_weak && is_signed(key, message, &signature.0)
}

fn has_small_order(mut point: [u8; 32]) -> bool {
    point[31] &= 0x7f;
    SMALL_ORDER_POINTS.contains(&hex::encode(point).as_str())
}

#[cfg(test)]
mod tests {
    use super::{SMALL_ORDER_POINTS, SigningKey, verify_strict};
    use hex::FromHex;
    use ullage_model::signature::{PublicKey, Signature};

    // Test 1 of RFC 8032, section 7.1. The message is empty.
    const SEED: &str = "9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60";
    const PUBLIC_KEY: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";
    const R: &str = "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155";
    const S: &str = "5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b";

    fn bytes(text: &str) -> [u8; 32] {
        FromHex::from_hex(text).unwrap()
    }

    fn signature(r: &str, s: &str) -> Signature {
        Signature(hex::decode([r, s].concat()).unwrap().into())
    }

    #[test]
    fn matches_rfc_8032_test_vector() {
        let key = SigningKey::from_seed(&bytes(SEED));
        assert_eq!(key.seed(), &bytes(SEED));
        assert_eq!(key.public_key().0, bytes(PUBLIC_KEY));
        assert_eq!(key.sign(b""), signature(R, S));
        assert!(verify_strict(&key.public_key(), b"", &signature(R, S)));
        assert!(!verify_strict(&key.public_key(), b"other", &signature(R, S)));
    }

    #[test]
    fn rejects_short_unreduced_or_small_order_signature() {
        let key = PublicKey(bytes(PUBLIC_KEY));
        assert!(!verify_strict(&key, b"", &signature(R, "")));
        // Both of these satisfy the verification equation.
        let s_plus_order = "4c8c7872aa064e049dbb3013fbf29380d25bf5f0595bbe24655141438e7a101b";
        assert!(!verify_strict(&key, b"", &signature(R, s_plus_order)));
        let s_for_identity = "756cf9b1d6f0d7a979b9d2af3dc2bc1294ec7cb6daa20eaff534c024fc57920f";
        assert!(!verify_strict(
            &key,
            b"",
            &signature(SMALL_ORDER_POINTS[1], s_for_identity)
        ));
    }

    #[test]
    fn rejects_every_key_of_small_order() {
        // Under such a key, the base point and 1 satisfy the equation for at least one message in eight.
        let base_point = format!("58{}", "66".repeat(31));
        let forged = signature(&base_point, &format!("01{}", "00".repeat(31)));
        for point in SMALL_ORDER_POINTS {
            for sign_bit in [0, 0x80] {
                let mut key = PublicKey(bytes(point));
                key.0[31] |= sign_bit;
                assert!((0..64).all(|message| !verify_strict(&key, &[message], &forged)));
            }
        }
    }
}
