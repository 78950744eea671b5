//! A cache of daily signing keys, which saves four HMAC computations per request. It has two generations of
//! limited size. When the young generation is full, it replaces the old one, which is discarded.

use crate::error::{ErrorCode, Result, S3Error};
use crate::limits::SIGNING_KEYS_PER_GENERATION;
use crate::sha256::sha256;
use crate::time::UnixMs;
use parking_lot::Mutex;
use std::collections::HashMap;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

/// A signing key, zeroed on drop.
pub(super) type SigningKey = Zeroizing<[u8; 32]>;

/// A bounded cache of signing keys, shared by all requests.
#[derive(Default, derive_more::Debug)]
#[debug("SigningKeys(..)")]
pub struct SigningKeys {
    generations: Mutex<Generations>,
}

#[derive(Default)]
struct Generations {
    young: HashMap<String, Entry>,
    old: HashMap<String, Entry>,
}

#[derive(Clone)]
struct Entry {
    /// The SHA-256 of the secret, because an access key's secret can change during the day.
    secret_digest: [u8; 32],
    key: SigningKey,
}

impl SigningKeys {
    pub fn new() -> Self {
        Self::default()
    }

    /// Returns the signing key for `ACCESS/date/region/service/aws4_request`.
    pub(super) fn signing_key(&self, full_scope: &str, secret: &str) -> Result<SigningKey> {
        let secret_digest = sha256(secret.as_bytes());
        if let Some(key) = self.cached(full_scope, &secret_digest) {
            return Ok(key);
        }
        let key = derive(full_scope, secret)?;
        let entry = Entry {
            secret_digest,
            key: key.clone(),
        };
        let mut generations = self.generations.lock();
        if generations.young.len() >= SIGNING_KEYS_PER_GENERATION {
            generations.old = std::mem::take(&mut generations.young);
        }
        generations.young.insert(full_scope.to_owned(), entry);
        Ok(key)
    }

    fn cached(&self, full_scope: &str, secret_digest: &[u8; 32]) -> Option<SigningKey> {
        let generations = self.generations.lock();
        let entry = generations
            .young
            .get(full_scope)
            .or_else(|| generations.old.get(full_scope))?;
        bool::from(entry.secret_digest.ct_eq(secret_digest)).then(|| entry.key.clone())
    }
}

fn derive(full_scope: &str, secret: &str) -> Result<SigningKey> {
    let mut fields = full_scope.rsplitn(5, '/').skip(1);
    let (Some(service), Some(region), Some(date)) = (fields.next(), fields.next(), fields.next()) else {
        return Err(ErrorCode::AuthorizationHeaderMalformed.into());
    };
    let day = UnixMs::parse_amz_date(&format!("{date}T000000Z"))
        .ok_or_else(|| S3Error::from(ErrorCode::AuthorizationHeaderMalformed))?;
    let derived = aws_sigv4::sign::v4::generate_signing_key(secret, day.to_system_time(), region, service);
    let mut key = Zeroizing::new([0; 32]);
    key.copy_from_slice(derived.as_ref());
    Ok(key)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(number: usize) -> String {
        format!("AK{number}/20130524/us-east-1/s3/aws4_request")
    }

    #[test]
    fn cache_is_bounded_and_changed_secret_gets_new_key() {
        let keys = SigningKeys::new();
        let first = keys.signing_key(&scope(0), "a").unwrap();
        assert_eq!(first, keys.signing_key(&scope(0), "a").unwrap());
        assert_ne!(first, keys.signing_key(&scope(0), "b").unwrap());
        assert_eq!(first, keys.signing_key(&scope(0), "a").unwrap());
        for number in 0..SIGNING_KEYS_PER_GENERATION * 3 {
            keys.signing_key(&scope(number), "a").unwrap();
        }
        let generations = keys.generations.lock();
        assert!(generations.young.len() <= SIGNING_KEYS_PER_GENERATION);
        assert!(generations.old.len() <= SIGNING_KEYS_PER_GENERATION);
    }
}
