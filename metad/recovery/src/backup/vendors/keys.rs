//! The keys that protect the backups on vendors. They are derived from the cluster secrets, or from a standalone store's KEKs.
//!
//! Every file passes on the keys that are older than its newest one, so that the newest secret alone opens the whole history.
//! An old secret may have leaked, so keys are never passed on in the other direction, and an inherited key authenticates no mark.

use super::FileKey;
use ullage_model::fat::cluster_ca::Fingerprint;
use ullage_protocol::vendor_backup::BackupMark;
use ullage_transport::cluster_cas::ClusterCas;
use zeroize::Zeroizing;

/// The most keys that a file is wrapped under, and the most that it passes on.
const KEYS_MAX: usize = 16;

/// A key that wraps the keys of files, and authenticates marks.
#[derive(Clone, derive_more::Debug)]
#[debug("WrappingKey({:016x})", self.id())]
pub struct WrappingKey(pub(super) Zeroizing<[u8; 32]>);

impl WrappingKey {
    #[must_use]
    pub fn derive(secret: &[u8]) -> Self {
        Self(blake3::derive_key("ullage vendor backup key v1", secret).into())
    }

    /// Identifies the key without revealing it.
    #[must_use]
    pub fn id(&self) -> u64 {
        let mut id = [0; 8];
        id.copy_from_slice(&self.hasher(b"id").finalize().as_bytes()[..8]);
        u64::from_be_bytes(id)
    }

    /// No `purpose` may be a prefix of another.
    pub fn hasher(&self, purpose: &[u8]) -> blake3::Hasher {
        let mut hasher = blake3::Hasher::new_keyed(&self.0);
        hasher.update(purpose);
        hasher
    }

    fn tag(&self, mark: &BackupMark) -> blake3::Hash {
        let mut hasher = self.hasher(b"mark");
        hasher.update(&mark.cluster.0.to_be_bytes());
        let holders = mark.holders.iter().map(|vendor| vendor.0);
        for number in [mark.founded, mark.index, mark.time.0].into_iter().chain(holders) {
            hasher.update(&number.to_be_bytes());
        }
        hasher.finalize()
    }
}

/// The key of each cluster secret, with the secret's CA.
pub type SecretKeys = Vec<(Fingerprint, WrappingKey)>;

/// Returns a key for each active secret, with the one that the cluster started the rotation from last.
#[must_use]
pub fn secret_keys(cas: &ClusterCas) -> SecretKeys {
    let active = cas.active().into_iter().rev().filter_map(|ca| cas.get(ca));
    active
        .map(|ca| (ca.fingerprint(), WrappingKey::derive(ca.history_key())))
        .collect()
}

/// The keys of one node. Each list has the newest key first.
#[derive(Clone, Debug, Default)]
pub struct BackupKeys {
    pub(super) current: Vec<WrappingKey>,
    /// Configured keys under which nothing is written.
    read_only: Vec<WrappingKey>,
    /// Keys that were learned from files.
    pub(super) inherited: Vec<WrappingKey>,
}

impl BackupKeys {
    #[must_use]
    pub fn new(mut newest_first: Vec<WrappingKey>) -> Self {
        let read_only = newest_first.split_off(newest_first.len().min(KEYS_MAX));
        Self {
            current: newest_first,
            read_only,
            inherited: Vec::new(),
        }
    }

    #[must_use]
    pub fn with_read_only(mut self, keys: &[WrappingKey]) -> Self {
        self.read_only.extend_from_slice(keys);
        self
    }

    /// Returns the IDs of the keys under which new files are wrapped.
    #[must_use]
    pub fn ids(&self) -> Vec<u64> {
        self.current.iter().map(WrappingKey::id).collect()
    }

    /// Learns the keys that `file` passes on.
    pub fn inherit(&mut self, file: &FileKey) {
        self.inherited = distinct(file.earlier.iter().chain(&self.inherited));
    }

    /// Sets the tag of `mark`.
    pub fn seal_mark(&self, mark: &mut BackupMark) {
        mark.tag = self
            .current
            .iter()
            .flat_map(|key| *key.tag(mark).as_bytes())
            .collect();
    }

    #[must_use]
    pub fn is_authentic(&self, mark: &BackupMark) -> bool {
        let (tags, _) = mark.tag.as_chunks::<{ blake3::OUT_LEN }>();
        let mut expected = self.configured().map(|key| key.tag(mark));
        // `blake3::Hash` compares in constant time.
        tags.len() <= KEYS_MAX && expected.any(|expected| tags.iter().any(|tag| expected == *tag))
    }

    pub(super) fn configured(&self) -> impl Iterator<Item = &WrappingKey> {
        self.current.iter().chain(&self.read_only)
    }

    pub(super) fn to_pass_on(&self) -> Vec<WrappingKey> {
        let newest = self.current.first().map(WrappingKey::id);
        let all = self.current.iter().chain(&self.inherited);
        distinct(all.filter(|key| Some(key.id()) != newest))
    }

    /// Stops trusting the configured keys that had been retired when `file` was written.
    pub(super) fn drop_retired(&mut self, file: &FileKey) {
        for id in file.earlier.iter().map(WrappingKey::id) {
            if !file.key_ids().contains(&id) {
                self.current.retain(|key| key.id() != id);
                self.read_only.retain(|key| key.id() != id);
            }
        }
    }
}

fn distinct<'a>(keys: impl Iterator<Item = &'a WrappingKey>) -> Vec<WrappingKey> {
    let mut seen = std::collections::BTreeSet::new();
    keys.filter(|key| seen.insert(key.id()))
        .take(KEYS_MAX)
        .cloned()
        .collect()
}
