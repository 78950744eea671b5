//! The version IDs that imported versions had in another store.
//!
//! A row stores such an ID as text, so that responses can show it. A request never carries the text to the
//! metadata service. It carries the ID's *lookup ID*, an ordinary [`VersionId`] that an index maps to the version,
//! so requests have the same layout at every format level.

use super::VersionId;
use serde::{Deserialize, Serialize};
use std::fmt;

/// The start of an ID that stands in for one that cannot be kept.
pub const REPLACED_ID_PREFIX: &str = "imported-";
/// Shorter texts are rejected as malformed. No known store issues them.
const BYTES_MIN: usize = 16;
/// Enough for Amazon S3, MinIO and Ceph. The text is stored inline, so that version names remain `Copy`.
const BYTES_MAX: usize = 46;
/// The top bits of a hashed lookup ID. No cluster reaches this epoch, so it is never a real version's ID.
const HASH_EPOCH: u64 = 0xfe1d;

/// A version ID from another store.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct ImportedVersionId {
    /// ASCII, padded with zeros.
    bytes: [u8; BYTES_MAX],
}

impl ImportedVersionId {
    /// Keeps `text` if possible. An overlong or malformed ID is replaced by one that is derived from it.
    #[must_use]
    pub fn new(text: &str) -> Self {
        if text.len() > BYTES_MAX || !is_well_formed(text) {
            return Self::new(&format!("{REPLACED_ID_PREFIX}{}", hash(text)));
        }
        let mut bytes = [0; BYTES_MAX];
        bytes[..text.len()].copy_from_slice(text.as_bytes());
        Self { bytes }
    }

    /// Returns `None` unless `text` could be the version ID of some store.
    pub(super) fn parse(text: &str) -> Option<Self> {
        is_well_formed(text).then(|| Self::new(text))
    }

    #[must_use]
    pub fn as_str(&self) -> &str {
        str::from_utf8(&self.bytes)
            .unwrap_or_default()
            .trim_end_matches('\0')
    }

    /// An ID in Ullage's own format is its own lookup ID. A client cannot spell out a hashed one, which would be
    /// a second name for the version and could evade a policy's `s3:VersionId` condition.
    #[must_use]
    pub fn lookup_id(&self) -> VersionId {
        let native = VersionId::parse(self.as_str()).filter(|id| id.order >> 48 != HASH_EPOCH);
        native.unwrap_or_else(|| hash(self.as_str()))
    }
}

fn is_well_formed(text: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"+-./:=_".contains(&byte);
    text.len() >= BYTES_MIN && text.bytes().all(is_allowed)
}

fn hash(text: &str) -> VersionId {
    let digest = blake3::derive_key("ullage imported version id", text.as_bytes());
    let (words, _) = digest.as_chunks::<8>();
    VersionId {
        order: HASH_EPOCH << 48 | u64::from_be_bytes(words[0]) >> 16,
        random: u64::from_be_bytes(words[1]),
    }
}

impl From<String> for ImportedVersionId {
    fn from(text: String) -> Self {
        Self::new(&text)
    }
}

impl From<ImportedVersionId> for String {
    fn from(id: ImportedVersionId) -> Self {
        id.as_str().to_owned()
    }
}

impl fmt::Debug for ImportedVersionId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.as_str().fmt(f)
    }
}
