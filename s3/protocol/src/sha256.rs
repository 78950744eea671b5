//! SHA-256 using aws-lc-rs, which is hardware-accelerated.

use aws_lc_rs::digest::{self, Context};

/// A streaming SHA-256 hasher.
#[derive(Clone, derive_more::Debug)]
#[debug("Sha256Hasher(..)")]
pub(crate) struct Sha256Hasher(Context);

impl Sha256Hasher {
    pub(crate) fn new() -> Self {
        Self(Context::new(&digest::SHA256))
    }

    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn finish(self) -> [u8; 32] {
        to_array(&self.0.finish())
    }
}

/// Returns the SHA-256 digest of `bytes`.
pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    to_array(&digest::digest(&digest::SHA256, bytes))
}

fn to_array(digest: &digest::Digest) -> [u8; 32] {
    let mut out = [0; 32];
    out.copy_from_slice(digest.as_ref());
    out
}
