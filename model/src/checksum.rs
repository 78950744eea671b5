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

/// The size of the longest digest.
pub const DIGEST_BYTES_MAX: usize = 64;

impl ChecksumAlgorithm {
    pub const ALL: [Self; 10] = [
        Self::Crc32,
        Self::Crc32c,
        Self::Crc64Nvme,
        Self::Sha1,
        Self::Sha256,
        Self::Md5,
        Self::Sha512,
        Self::XxHash64,
        Self::XxHash3,
        Self::XxHash128,
    ];

    /// Returns the value for `x-amz-checksum-algorithm`.
    pub fn as_str(self) -> &'static str {
        self.element().trim_start_matches("Checksum")
    }

    /// Returns the name of the header (or trailer) that carries the checksum.
    pub fn header(self) -> &'static str {
        match self {
            Self::Crc32 => "x-amz-checksum-crc32",
            Self::Crc32c => "x-amz-checksum-crc32c",
            Self::Crc64Nvme => "x-amz-checksum-crc64nvme",
            Self::Sha1 => "x-amz-checksum-sha1",
            Self::Sha256 => "x-amz-checksum-sha256",
            Self::Md5 => "x-amz-checksum-md5",
            Self::Sha512 => "x-amz-checksum-sha512",
            Self::XxHash64 => "x-amz-checksum-xxhash64",
            Self::XxHash3 => "x-amz-checksum-xxhash3",
            Self::XxHash128 => "x-amz-checksum-xxhash128",
        }
    }

    /// Returns the name of the XML element that carries the checksum.
    pub fn element(self) -> &'static str {
        match self {
            Self::Crc32 => "ChecksumCRC32",
            Self::Crc32c => "ChecksumCRC32C",
            Self::Crc64Nvme => "ChecksumCRC64NVME",
            Self::Sha1 => "ChecksumSHA1",
            Self::Sha256 => "ChecksumSHA256",
            Self::Md5 => "ChecksumMD5",
            Self::Sha512 => "ChecksumSHA512",
            Self::XxHash64 => "ChecksumXXHASH64",
            Self::XxHash3 => "ChecksumXXHASH3",
            Self::XxHash128 => "ChecksumXXHASH128",
        }
    }

    /// Returns the size of the digest.
    pub fn digest_bytes(self) -> usize {
        match self {
            Self::Crc32 | Self::Crc32c => 4,
            Self::Crc64Nvme | Self::XxHash64 | Self::XxHash3 => 8,
            Self::Md5 | Self::XxHash128 => 16,
            Self::Sha1 => 20,
            Self::Sha256 => 32,
            Self::Sha512 => DIGEST_BYTES_MAX,
        }
    }

    /// Returns the algorithm for the name of a checksum header or trailer.
    pub fn from_header(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|known| known.header().eq_ignore_ascii_case(name))
    }

    /// Returns the checksum type of an upload that does not specify one.
    pub fn default_type(self) -> ChecksumKind {
        match self {
            Self::Crc64Nvme => ChecksumKind::FullObject,
            _ => ChecksumKind::Composite,
        }
    }

    /// Returns whether an upload with this algorithm may use this checksum type. Full-object checksums
    /// require a CRC, and CRC64NVME supports only full-object checksums.
    pub fn allows(self, kind: ChecksumKind) -> bool {
        match kind {
            ChecksumKind::FullObject => matches!(self, Self::Crc32 | Self::Crc32c | Self::Crc64Nvme),
            ChecksumKind::Composite => self != Self::Crc64Nvme,
        }
    }

    /// Returns whether a multipart object can have a checksum of this algorithm only if CreateMultipartUpload
    /// specified it (S3 user guide, "Checking object integrity for data uploads").
    pub fn must_be_declared_at_creation(self) -> bool {
        match self {
            Self::Crc32 | Self::Crc32c | Self::Crc64Nvme | Self::Sha1 | Self::Sha256 => false,
            Self::Md5 | Self::Sha512 | Self::XxHash64 | Self::XxHash3 | Self::XxHash128 => true,
        }
    }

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
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ChecksumKind {
    /// The object's bytes.
    FullObject,
    /// The parts' checksums. The value is written with the suffix `-N`.
    Composite,
}

impl ChecksumKind {
    /// Returns the value for `x-amz-checksum-type`.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Composite => "COMPOSITE",
            Self::FullObject => "FULL_OBJECT",
        }
    }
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
