//! Derives the keys that open one file of an external backup from the store's own secrets.
//!
//! A backup job has only the root keys, so a gateway derives these keys for it. They depend on the file's random salt. The job
//! therefore learns no secret of the store, and nothing about files that are written after it has lost its access.
//!
//! The KEK opens a file, so that it survives the loss of the cluster secret. The cluster secret opens it too, because a separate
//! metadata node must restore it without the KEK. That secret can already read the metadata and the backup on the vendors.

use crate::kek::Kek;
use ullage_transport::cluster_cas::ClusterCas;
use zeroize::Zeroizing;

pub type Salt = [u8; 32];
/// Identifies a secret without revealing it.
pub type SecretId = [u8; 8];

/// The key of one secret for one file.
#[derive(Clone, derive_more::Debug)]
#[debug("SlotKey")]
pub struct SlotKey {
    pub secret: SecretId,
    pub key: Zeroizing<[u8; 32]>,
}

impl SlotKey {
    fn derive(secret: &[u8; 32], salt: &Salt) -> Self {
        let mut id = SecretId::default();
        id.copy_from_slice(&blake3::derive_key("ullage backup secret id v1", secret)[..8]);
        let material = Zeroizing::new([&secret[..], &salt[..]].concat());
        Self {
            secret: id,
            key: Zeroizing::new(blake3::derive_key("ullage backup slot key v1", &material)),
        }
    }
}

/// Returns a key for each KEK and cluster secret that is not known to be retired.
#[must_use]
pub fn derive(kek: Option<&Kek>, cas: Option<&ClusterCas>, salt: &Salt) -> Vec<SlotKey> {
    let mut keys = kek
        .map(|kek| kek.backup_keys(|key| SlotKey::derive(key, salt)))
        .unwrap_or_default();
    if let Some(cas) = cas {
        let active = cas.active().into_iter().filter_map(|ca| cas.get(ca));
        keys.extend(active.map(|ca| SlotKey::derive(ca.history_key(), salt)));
    }
    keys
}
