//! Finds the keys of a backup that is encrypted under its store's own secrets: in secret files, or in a gateway's response.

use std::fmt;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;
use ullage_admin_api::backups::BackupKeys;
use ullage_gateway_core::backup_keys;
pub use ullage_gateway_core::backup_keys::{Salt, SecretId, SlotKey};
use ullage_gateway_core::kek::Kek;
use ullage_transport::cluster_cas::ClusterCas;
use zeroize::Zeroizing;

/// A source of the store's keys.
pub trait StoreKeys: fmt::Debug + Send + Sync {
    /// Returns the keys for the file that has `salt`. It may block.
    fn for_file(&self, salt: &Salt) -> io::Result<Vec<SlotKey>>;
}

/// A file with KEKs, cluster secrets or both. It is read when a key is first needed, and has no keys if that fails.
#[derive(Debug)]
pub struct SecretFile {
    path: PathBuf,
    /// A file without names does not say which kind it holds, so it counts as both.
    secrets: OnceLock<(Option<Kek>, Option<ClusterCas>)>,
}

impl SecretFile {
    pub fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            secrets: OnceLock::new(),
        }
    }

    pub fn has_secrets(&self) -> bool {
        !matches!(self.secrets(), (None, None))
    }

    fn secrets(&self) -> &(Option<Kek>, Option<ClusterCas>) {
        self.secrets
            .get_or_init(|| (Kek::read(&self.path).ok(), ClusterCas::read(&self.path).ok()))
    }
}

impl StoreKeys for SecretFile {
    fn for_file(&self, salt: &Salt) -> io::Result<Vec<SlotKey>> {
        let (kek, cas) = self.secrets();
        Ok(backup_keys::derive(kek.as_ref(), cas.as_ref(), salt))
    }
}

/// Decodes a gateway's response.
pub fn from_response(response: &BackupKeys) -> Result<Vec<SlotKey>, hex::FromHexError> {
    let decode = |(secret, key): (&String, &String)| {
        let mut slot = SlotKey {
            secret: SecretId::default(),
            key: Zeroizing::new([0; 32]),
        };
        hex::decode_to_slice(secret, &mut slot.secret)?;
        hex::decode_to_slice(key, slot.key.as_mut_slice())?;
        Ok(slot)
    };
    response.keys.iter().map(decode).collect()
}
