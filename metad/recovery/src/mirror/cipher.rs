//! Encrypts the records of a mirror under a random key, which is wrapped under each cluster secret.
//!
//! A log is written again at the same offset after a torn tail, a rollback or a clone of the disk, so neither an offset nor a counter
//! is a safe nonce. As in SIV mode, each record's AES-GCM key is instead derived from a keyed hash of its file, offset and plaintext.
//! Two records share a key only if they are identical.

use crate::backup::vendors::{SecretKeys, WrappingKey, decrypt, encrypt};
use serde::{Deserialize, Serialize};
use std::io;
use ullage_model::fat::cluster_ca::{self, Fingerprint};
use ullage_model::store::{Read, StoreError};
use zeroize::Zeroizing;

pub(super) const SALT_BYTES: usize = 16;

/// The key of one file.
#[derive(Clone)]
pub(super) struct Cipher(Zeroizing<[u8; 32]>);

impl Cipher {
    /// Returns the salt, followed by the ciphertext and its tag.
    pub(super) fn seal(&self, offset: u64, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let hash = self.derive(&[b"salt", &offset.to_be_bytes(), plaintext]);
        let salt = &hash.0[..SALT_BYTES];
        encrypt(&self.derive(&[b"record", salt]).0, offset, salt, plaintext)
    }

    pub(super) fn open(&self, offset: u64, sealed: &[u8]) -> Option<Vec<u8>> {
        let (salt, ciphertext) = sealed.split_at_checked(SALT_BYTES)?;
        decrypt(&self.derive(&[b"record", salt]).0, offset, salt, ciphertext)
    }

    fn derive(&self, parts: &[&[u8]]) -> Self {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        for part in parts {
            hasher.update(part);
        }
        Self(Zeroizing::new(hasher.finalize().into()))
    }

    fn wrapping(key: &WrappingKey) -> Self {
        Self(Zeroizing::new(key.hasher(b"mirror").finalize().into()))
    }
}

/// The key of a mirror, sealed under each secret. A secret is identified by its CA.
#[derive(Serialize, Deserialize)]
pub(super) struct WrappedKeys(Vec<(Fingerprint, Vec<u8>)>);

/// The key of one mirror. The default is that of an unencrypted mirror.
#[derive(Clone, Default)]
pub(super) struct MirrorKey {
    root: Option<Cipher>,
    /// Each of these secrets alone opens the mirror.
    pub(super) secrets: Vec<Fingerprint>,
}

impl MirrorKey {
    pub(super) fn wrap(random: [u8; 32], keys: &SecretKeys) -> io::Result<WrappedKeys> {
        let slots = keys
            .iter()
            .map(|(ca, key)| Ok((*ca, Cipher::wrapping(key).seal(0, &random)?)));
        slots.collect::<io::Result<_>>().map(WrappedKeys)
    }

    pub(super) fn open(wrapped: &WrappedKeys, keys: &SecretKeys) -> io::Result<Self> {
        let secrets: Vec<Fingerprint> = wrapped.0.iter().map(|(ca, _)| *ca).collect();
        let root = keys.iter().find_map(|(ca, key)| {
            let (_, slot) = wrapped.0.iter().find(|(found, _)| found == ca)?;
            <[u8; 32]>::try_from(Cipher::wrapping(key).open(0, slot)?).ok()
        });
        let root = root.ok_or_else(|| {
            io::Error::other(format!(
                "the mirror is encrypted under another cluster secret; add the secret of the CA {} to the secret file",
                Vec::from_iter(secrets.iter().map(ToString::to_string)).join(" or ")
            ))
        })?;
        Ok(Self {
            root: Some(Cipher(root.into())),
            secrets,
        })
    }

    pub(super) fn cipher(&self, file: &str) -> Option<Cipher> {
        Some(self.root.as_ref()?.derive(&[file.as_bytes()]))
    }

    /// Whether the mirror has to be rewritten under `keys`. That includes an unencrypted mirror of an old store.
    pub(super) fn is_outdated(&self, keys: &SecretKeys) -> bool {
        keys.len() != self.secrets.len() || keys.iter().any(|(ca, _)| !self.secrets.contains(ca))
    }
}

/// Returns the keys for a new mirror of `rows`.
pub(super) fn wanted_keys(configured: &SecretKeys, rows: &dyn Read) -> Result<SecretKeys, StoreError> {
    let retired = cluster_ca::get(rows)?.map(|row| row.retired).unwrap_or_default();
    let active = configured.iter().filter(|(ca, _)| !retired.contains(ca));
    Ok(active.cloned().collect())
}

#[cfg(test)]
mod tests {
    use super::{Fingerprint, MirrorKey, SALT_BYTES, SecretKeys, WrappingKey};

    fn keys(secrets: &[u8]) -> SecretKeys {
        let key = |secret: &u8| (Fingerprint([*secret; 32]), WrappingKey::derive(&[*secret]));
        secrets.iter().map(key).collect()
    }

    #[test]
    fn either_secret_opens_a_record_but_only_at_its_place() {
        let wrapped = MirrorKey::wrap([9; 32], &keys(&[1, 2])).unwrap();
        let cipher = |secret, file| {
            MirrorKey::open(&wrapped, &keys(&[secret]))
                .unwrap()
                .cipher(file)
                .unwrap()
        };
        let sealed = cipher(1, "log").seal(7, b"name").unwrap();
        let stored = [
            super::super::format::encode_record(&wrapped).unwrap(),
            sealed.clone(),
        ]
        .concat();
        assert_eq!(cipher(2, "log").open(7, &sealed).unwrap(), b"name");
        assert_eq!(cipher(2, "log").open(8, &sealed), None);
        assert_eq!(cipher(2, "full").open(7, &sealed), None);
        assert!(MirrorKey::open(&wrapped, &keys(&[3])).is_err());
        assert_eq!(
            &blake3::hash(&stored).to_hex()[..16],
            "ab56676e9b24fd18",
            "the format has changed"
        );
    }

    #[test]
    fn rewriting_an_offset_uses_another_key_stream() {
        let cipher = super::Cipher([9; 32].into());
        let [first, second] =
            [b"the same beginning, 1", b"the same beginning, 2"].map(|text| cipher.seal(7, text).unwrap());
        assert_ne!(first[SALT_BYTES..][..16], second[SALT_BYTES..][..16]);
    }
}
