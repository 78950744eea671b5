//! Computes the digests that a body needs, in a single pass.

use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumHasher};
use crate::md5::{Backlog, Md5Digest, Md5Hasher};
use crate::sha256::Sha256Hasher;
use bytes::Bytes;

/// The size and digests of a verified body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyDigests {
    /// The size of the decoded body.
    pub bytes: u64,
    /// The MD5, if the operation requires it or the client sent Content-MD5.
    pub md5: Option<Md5Digest>,
    /// The checksum, using the client's algorithm or else the operation's default.
    pub checksum: Option<Checksum>,
}

#[derive(Debug)]
pub(super) struct Digests {
    md5: Option<Md5Hasher>,
    sha256: Option<Sha256Hasher>,
    checksum: Option<ChecksumHasher>,
    /// The checksum's algorithm, if the `md5` or `sha256` hasher already computes that digest.
    shared: Option<ChecksumAlgorithm>,
}

impl Digests {
    pub(super) fn new(md5: bool, sha256: bool, checksum: Option<ChecksumAlgorithm>) -> Self {
        let shared = checksum.filter(|algorithm| match algorithm {
            ChecksumAlgorithm::Md5 => md5,
            ChecksumAlgorithm::Sha256 => sha256,
            _ => false,
        });
        Self {
            md5: md5.then(Md5Hasher::new),
            sha256: sha256.then(Sha256Hasher::new),
            checksum: checksum.filter(|_| shared.is_none()).map(ChecksumHasher::new),
            shared,
        }
    }

    pub(super) fn md5_backlog(&self) -> Option<Backlog> {
        self.md5.as_ref()?.backlog()
    }

    pub(super) fn update(&mut self, bytes: &Bytes) {
        if let Some(md5) = &mut self.md5 {
            md5.update(bytes);
        }
        if let Some(sha256) = &mut self.sha256 {
            sha256.update(bytes);
        }
        if let Some(checksum) = &mut self.checksum {
            checksum.update(bytes);
        }
    }

    /// Returns the digests, and separately the SHA-256 if it was requested.
    pub(super) fn finish(self, bytes: u64) -> (BodyDigests, Option<[u8; 32]>) {
        let md5 = self.md5.map(Md5Hasher::finish);
        let sha256 = self.sha256.map(Sha256Hasher::finish);
        let shared = |algorithm| match algorithm {
            ChecksumAlgorithm::Md5 => Checksum::from_bytes(algorithm, &md5?),
            _ => Checksum::from_bytes(algorithm, &sha256?),
        };
        let checksum = match self.shared {
            Some(algorithm) => shared(algorithm),
            None => self.checksum.map(ChecksumHasher::finish),
        };
        (BodyDigests { bytes, md5, checksum }, sha256)
    }
}
