//! Signing keys from a JSON Web Key Set (RFC 7517).
//!
//! RFC 7518 prescribes unpadded URL-safe Base64, RSA numbers without leading zeros, and curve coordinates of
//! full length. Real issuers deviate in each of these ways (Java's `BigInteger` adds a sign byte, for
//! example), so the numbers are normalized before the key is parsed.

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::{Jwk, PublicKeyUse};
use jsonwebtoken::{AlgorithmFamily, DecodingKey};
use serde_json::Value;

/// A key, with its ID if it has one.
pub(super) type Key = (Option<String>, DecodingKey);

/// Returns `None` for keys of other kinds and uses, which a set may hold, and for symmetric keys: anyone
/// could sign with a published one.
pub(super) fn signing_key(key: &Value) -> Option<Key> {
    let (numbers, width): (&[&str], usize) = match (key["kty"].as_str()?, key["crv"].as_str()) {
        ("RSA", _) => (&["n", "e"], 0),
        ("EC", Some("P-256")) => (&["x", "y"], 32),
        ("EC", Some("P-384")) => (&["x", "y"], 48),
        ("EC", Some("P-521")) => (&["x", "y"], 66),
        ("OKP", _) => (&["x"], 32),
        _ => return None,
    };
    let mut key = key.clone();
    for &name in numbers {
        key[name] = normalize(key[name].as_str()?, width)?.into();
    }
    let jwk: Jwk = serde_json::from_value(key).ok()?;
    let key = DecodingKey::from_jwk(&jwk).ok()?;
    let signs = matches!(jwk.common.public_key_use, None | Some(PublicKeyUse::Signature));
    (signs && key.family() != AlgorithmFamily::Hmac).then_some((jwk.common.key_id, key))
}

/// Encodes a big-endian number again, with only as many leading zeros as it takes to fill `width` bytes.
fn normalize(encoded: &str, width: usize) -> Option<String> {
    let url_safe = encoded.trim_end_matches('=').replace('+', "-").replace('/', "_");
    let bytes = URL_SAFE_NO_PAD.decode(url_safe).ok()?;
    let digits = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    let zeros = vec![0; width.saturating_sub(digits.len())];
    Some(URL_SAFE_NO_PAD.encode([&zeros, digits].concat()))
}

#[cfg(test)]
mod tests {
    use super::normalize;

    #[test]
    fn normalizes_padding_alphabet_and_leading_zeros() {
        for encoded in ["-_8", "-_8=", "+/8=", "APv/", "AAD7_w=="] {
            assert_eq!(normalize(encoded, 0).as_deref(), Some("-_8"), "{encoded}");
            assert_eq!(normalize(encoded, 3).as_deref(), Some("APv_"), "{encoded}");
        }
        assert_eq!(normalize("not Base64", 0), None);
    }
}
