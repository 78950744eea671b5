//! Entity tags and checksums of objects and parts, as S3 defines them.

use crate::levels::MORE_CHECKSUMS_LEVEL;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt;

/// An entity tag, without quotes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Etag {
    /// MD5 of the body. With SSE-C, it may be a keyed digest of that MD5.
    Md5([u8; 16]),
    /// MD5 of the parts' MD5s, and the number of parts.
    Multipart([u8; 16], u32),
}

impl fmt::Display for Etag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Md5(md5) | Self::Multipart(md5, _)) = self;
        write!(f, "{:032x}", u128::from_be_bytes(*md5))?;
        match self {
            Self::Md5(_) => Ok(()),
            Self::Multipart(_, parts) => write!(f, "-{parts}"),
        }
    }
}

/// Checksum algorithms of S3.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum ChecksumAlgorithm {
    /// CRC-32 (ISO-HDLC), 4 bytes big-endian.
    Crc32,
    /// CRC-32C (iSCSI), 4 bytes big-endian.
    Crc32c,
    /// CRC-64/NVME, 8 bytes big-endian.
    Crc64Nvme,
    /// SHA-1, 20 bytes.
    Sha1,
    /// SHA-256, 32 bytes.
    Sha256,
    /// MD5, 16 bytes. This and the following algorithms require format level 3.
    Md5,
    /// SHA-512, 64 bytes.
    Sha512,
    /// XXH64 with seed 0, 8 bytes big-endian.
    XxHash64,
    /// 64-bit XXH3, 8 bytes big-endian.
    XxHash3,
    /// 128-bit XXH3, 16 bytes big-endian.
    XxHash128,
}

impl ChecksumAlgorithm {
    /// Returns the lowest format level at which rows and commands may use this algorithm.
    #[must_use]
    pub fn level(self) -> u32 {
        match self {
            Self::Crc32 | Self::Crc32c | Self::Crc64Nvme | Self::Sha1 | Self::Sha256 => 1,
            Self::Md5 | Self::Sha512 | Self::XxHash64 | Self::XxHash3 | Self::XxHash128 => {
                MORE_CHECKSUMS_LEVEL
            }
        }
    }
}

/// What a multipart object's checksum covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ChecksumKind {
    /// The object's bytes.
    FullObject,
    /// The parts' checksums.
    Composite,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    pub algorithm: ChecksumAlgorithm,
    pub kind: ChecksumKind,
    /// Big-endian. The length depends on the algorithm.
    pub value: Bytes,
    /// The number of parts for a composite checksum, otherwise 0.
    pub parts: u32,
}
