//! Parses and computes S3's ten checksum algorithms, and combines part checksums into an object checksum.
//! Other modules determine where in a request a checksum is expected.

use crate::error::{Result, S3Error};
use crate::md5::ScalarMd5;
use aws_lc_rs::digest;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use crc_fast::CrcAlgorithm;
use std::hash::Hasher as _;
use twox_hash::{XxHash3_64, XxHash3_128, XxHash64};
use ullage_model::checksum::DIGEST_BYTES_MAX;

pub use ullage_model::checksum::{ChecksumAlgorithm, ChecksumKind};

/// Parses `x-amz-checksum-type`. Fails with InvalidRequest for an unknown value.
pub fn parse_kind(text: &str) -> Result<ChecksumKind> {
    match text {
        "COMPOSITE" => Ok(ChecksumKind::Composite),
        "FULL_OBJECT" => Ok(ChecksumKind::FullObject),
        _ => Err(S3Error::invalid_request(
            "Value for x-amz-checksum-type header is invalid.",
        )),
    }
}

/// Parses `x-amz-checksum-algorithm` or `x-amz-sdk-checksum-algorithm`. Fails with InvalidRequest for an
/// unknown name.
pub fn parse_algorithm(text: &str) -> Result<ChecksumAlgorithm> {
    ChecksumAlgorithm::ALL
        .into_iter()
        .find(|known| known.as_str().eq_ignore_ascii_case(text))
        .ok_or_else(|| {
            S3Error::invalid_request(
                "Checksum algorithm provided is unsupported. Please try again with any of the valid types: \
             [CRC32, CRC32C, CRC64NVME, MD5, SHA1, SHA256, SHA512, XXHASH128, XXHASH3, XXHASH64]",
            )
        })
}

fn crc_variant(algorithm: ChecksumAlgorithm) -> Option<CrcAlgorithm> {
    match algorithm {
        ChecksumAlgorithm::Crc32 => Some(CrcAlgorithm::Crc32IsoHdlc),
        ChecksumAlgorithm::Crc32c => Some(CrcAlgorithm::Crc32Iscsi),
        ChecksumAlgorithm::Crc64Nvme => Some(CrcAlgorithm::Crc64Nvme),
        _ => None,
    }
}

/// A digest and its algorithm. Numeric digests are big-endian, as in S3.
#[derive(Clone, Copy, PartialEq, Eq, Hash, derive_more::Debug)]
#[debug("{}:{}", algorithm.as_str(), self.to_base64())]
pub struct Checksum {
    algorithm: ChecksumAlgorithm,
    bytes: [u8; DIGEST_BYTES_MAX],
}

impl Checksum {
    /// Returns `None` if `digest` has the wrong length for the algorithm.
    #[inline]
    pub fn from_bytes(algorithm: ChecksumAlgorithm, digest: &[u8]) -> Option<Self> {
        (digest.len() == algorithm.digest_bytes()).then(|| Self::from_digest(algorithm, digest))
    }

    /// `digest` must have the correct length for the algorithm.
    fn from_digest(algorithm: ChecksumAlgorithm, digest: &[u8]) -> Self {
        let mut bytes = [0; DIGEST_BYTES_MAX];
        bytes[..digest.len()].copy_from_slice(digest);
        Self { algorithm, bytes }
    }

    /// Parses the base64 value of a header, trailer or XML element.
    ///
    /// # Errors
    /// InvalidRequest, naming the header, if the value is not base64 or has the wrong length.
    pub fn from_base64(algorithm: ChecksumAlgorithm, text: &str) -> Result<Self> {
        let mut buffer = [0; DIGEST_BYTES_MAX + 2];
        let invalid = || {
            let message = format!("Value for {} header is invalid.", algorithm.header());
            S3Error::invalid_request(message)
        };
        let length = BASE64.decode_slice(text, &mut buffer).map_err(|_| invalid())?;
        Self::from_bytes(algorithm, &buffer[..length]).ok_or_else(invalid)
    }

    /// Computes the checksum of a single buffer.
    pub fn of(algorithm: ChecksumAlgorithm, bytes: &[u8]) -> Self {
        let mut hasher = ChecksumHasher::new(algorithm);
        hasher.update(bytes);
        hasher.finish()
    }

    #[inline]
    pub fn algorithm(&self) -> ChecksumAlgorithm {
        self.algorithm
    }

    #[inline]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes[..self.algorithm.digest_bytes()]
    }

    /// Returns the value for a header or XML element.
    #[inline]
    pub fn to_base64(&self) -> String {
        BASE64.encode(self.bytes())
    }

    fn crc_value(&self) -> u64 {
        self.bytes()
            .iter()
            .fold(0, |value, byte| value << 8 | u64::from(*byte))
    }

    fn from_crc(algorithm: ChecksumAlgorithm, value: u64) -> Self {
        let all = value.to_be_bytes();
        let length = algorithm.digest_bytes().min(8);
        Self::from_digest(algorithm, &all[8 - length..])
    }
}

/// Computes a checksum incrementally.
#[allow(clippy::large_enum_variant)] // There is only one per body, so boxing would cost more than it saves.
pub enum ChecksumHasher {
    Crc(ChecksumAlgorithm, crc_fast::Digest),
    /// A SHA variant, hardware-accelerated where the CPU supports it.
    Sha(ChecksumAlgorithm, digest::Context),
    Md5(ScalarMd5),
    XxHash64(XxHash64),
    /// 64-bit XXH3.
    XxHash3(XxHash3_64),
    /// 128-bit XXH3.
    XxHash128(XxHash3_128),
}

impl std::fmt::Debug for ChecksumHasher {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ChecksumHasher(..)")
    }
}

impl ChecksumHasher {
    pub fn new(algorithm: ChecksumAlgorithm) -> Self {
        let crc = |variant| Self::Crc(algorithm, crc_fast::Digest::new(variant));
        let sha = |variant| Self::Sha(algorithm, digest::Context::new(variant));
        match algorithm {
            ChecksumAlgorithm::Crc32 => crc(CrcAlgorithm::Crc32IsoHdlc),
            ChecksumAlgorithm::Crc32c => crc(CrcAlgorithm::Crc32Iscsi),
            ChecksumAlgorithm::Crc64Nvme => crc(CrcAlgorithm::Crc64Nvme),
            ChecksumAlgorithm::Sha1 => sha(&digest::SHA1_FOR_LEGACY_USE_ONLY),
            ChecksumAlgorithm::Sha256 => sha(&digest::SHA256),
            ChecksumAlgorithm::Sha512 => sha(&digest::SHA512),
            ChecksumAlgorithm::Md5 => Self::Md5(ScalarMd5::default()),
            ChecksumAlgorithm::XxHash64 => Self::XxHash64(XxHash64::with_seed(0)),
            ChecksumAlgorithm::XxHash3 => Self::XxHash3(XxHash3_64::new()),
            ChecksumAlgorithm::XxHash128 => Self::XxHash128(XxHash3_128::new()),
        }
    }

    pub fn update(&mut self, bytes: &[u8]) {
        match self {
            Self::Crc(_, crc) => crc.update(bytes),
            Self::Sha(_, sha) => sha.update(bytes),
            Self::Md5(md5) => md5.update(bytes),
            Self::XxHash64(hash) => hash.write(bytes),
            Self::XxHash3(hash) => hash.write(bytes),
            Self::XxHash128(hash) => hash.write(bytes),
        }
    }

    pub fn finish(self) -> Checksum {
        match self {
            Self::Crc(algorithm, crc) => Checksum::from_crc(algorithm, crc.finalize()),
            Self::Sha(algorithm, sha) => Checksum::from_digest(algorithm, sha.finish().as_ref()),
            Self::Md5(md5) => Checksum::from_digest(ChecksumAlgorithm::Md5, &md5.finish()),
            Self::XxHash64(hash) => {
                Checksum::from_digest(ChecksumAlgorithm::XxHash64, &hash.finish().to_be_bytes())
            }
            Self::XxHash3(hash) => {
                Checksum::from_digest(ChecksumAlgorithm::XxHash3, &hash.finish().to_be_bytes())
            }
            Self::XxHash128(hash) => {
                Checksum::from_digest(ChecksumAlgorithm::XxHash128, &hash.finish_128().to_be_bytes())
            }
        }
    }
}

/// The checksum of an object: either full-object or composite.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct ObjectChecksum {
    /// The digest of the object's bytes, or of its parts' digests.
    pub checksum: Checksum,
    /// `None` for full-object; the number of parts for composite.
    pub composite_parts: Option<u32>,
}

impl ObjectChecksum {
    /// Creates a full-object checksum.
    pub fn full(checksum: Checksum) -> Self {
        Self {
            checksum,
            composite_parts: None,
        }
    }

    pub fn kind(&self) -> ChecksumKind {
        match self.composite_parts {
            None => ChecksumKind::FullObject,
            Some(_) => ChecksumKind::Composite,
        }
    }

    /// Returns the value for a header or XML element: base64, with the suffix `-N` if composite.
    pub fn value(&self) -> String {
        match self.composite_parts {
            None => self.checksum.to_base64(),
            Some(parts) => format!("{}-{parts}", self.checksum.to_base64()),
        }
    }

    /// Parses the format of [`ObjectChecksum::value`]. Clients may omit the `-N` of a composite checksum in
    /// CompleteMultipartUpload, in which case `composite_parts` is `None`.
    ///
    /// # Errors
    /// InvalidRequest if the value is not base64 or has the wrong length.
    pub fn parse(algorithm: ChecksumAlgorithm, text: &str) -> Result<Self> {
        match text.rsplit_once('-') {
            Some((value, parts)) => {
                let parts = parts.parse().map_err(|_| {
                    let message = format!("Value for {} header is invalid.", algorithm.header());
                    S3Error::invalid_request(message)
                })?;
                Ok(Self {
                    checksum: Checksum::from_base64(algorithm, value)?,
                    composite_parts: Some(parts),
                })
            }
            None => Ok(Self::full(Checksum::from_base64(algorithm, text)?)),
        }
    }

    /// Returns whether the checksum that a client sent matches this one. The client may omit the part count
    /// of a composite checksum.
    pub fn matches_claimed(&self, claimed: &Self) -> bool {
        self.checksum == claimed.checksum
            && (claimed.composite_parts.is_none() || claimed.composite_parts == self.composite_parts)
    }

    /// Computes the checksum of a multipart object from each part's checksum and length, in order. Returns
    /// `None` if there are no parts, the parts use different algorithms, or the algorithm does not support
    /// the type.
    pub fn from_parts(kind: ChecksumKind, parts: &[(Checksum, u64)]) -> Option<Self> {
        let (first, _) = parts.first()?;
        let algorithm = first.algorithm;
        if !algorithm.allows(kind) || parts.iter().any(|(part, _)| part.algorithm != algorithm) {
            return None;
        }
        match kind {
            ChecksumKind::Composite => {
                let mut hasher = ChecksumHasher::new(algorithm);
                parts.iter().for_each(|(part, _)| hasher.update(part.bytes()));
                let count = u32::try_from(parts.len()).ok()?;
                Some(Self {
                    checksum: hasher.finish(),
                    composite_parts: Some(count),
                })
            }
            ChecksumKind::FullObject => {
                let crc = crc_variant(algorithm)?;
                let value = parts[1..]
                    .iter()
                    .fold(first.crc_value(), |value, (part, length)| {
                        crc_fast::checksum_combine(crc, value, part.crc_value(), *length)
                    });
                Some(Self::full(Checksum::from_crc(algorithm, value)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn algorithms_produce_known_check_values() {
        // The input is the CRC catalogue's check string. The xxHash values were computed with the xxHash
        // library.
        for (algorithm, expected) in [
            (ChecksumAlgorithm::Crc32, "cbf43926"),
            (ChecksumAlgorithm::Crc32c, "e3069283"),
            (ChecksumAlgorithm::Crc64Nvme, "ae8b14860a799888"),
            (
                ChecksumAlgorithm::Sha1,
                "f7c3bc1d808e04732adf679965ccc34ca7ae3441",
            ),
            (
                ChecksumAlgorithm::Sha256,
                "15e2b0d3c33891ebb0f1ef609ec419420c20e320ce94c65fbc8c3312448eb225",
            ),
            (ChecksumAlgorithm::Md5, "25f9e794323b453885f5181f1b624d0b"),
            (
                ChecksumAlgorithm::Sha512,
                "d9e6762dd1c8eaf6d61b3c6192fc408d4d6d5f1176d0c29169bc24e71c3f274ad27fcd5811b313d681f7e55ec02d73d499c95455b6b5bb503acf574fba8ffe85",
            ),
            (ChecksumAlgorithm::XxHash64, "8cb841db40e6ae83"),
            (ChecksumAlgorithm::XxHash3, "72dcb18b67a17dff"),
            (ChecksumAlgorithm::XxHash128, "33119477ede5dcd5e9716427681d5860"),
        ] {
            let checksum = Checksum::of(algorithm, b"123456789");
            assert_eq!(hex::encode(checksum.bytes()), expected);
            assert_eq!(
                Checksum::from_base64(algorithm, &checksum.to_base64()),
                Ok(checksum)
            );
            assert_eq!(
                ChecksumAlgorithm::from_header(algorithm.header()),
                Some(algorithm)
            );
            assert_eq!(parse_algorithm(algorithm.as_str()), Ok(algorithm));
        }
    }

    #[test]
    fn checksum_is_independent_of_update_sizes() {
        let bytes: Vec<u8> = (0..=255).cycle().take(9 * 256).collect();
        for algorithm in ChecksumAlgorithm::ALL {
            let whole = Checksum::of(algorithm, &bytes);
            for piece in [1, 7, 256, 1000] {
                let mut hasher = ChecksumHasher::new(algorithm);
                bytes.chunks(piece).for_each(|piece| hasher.update(piece));
                assert_eq!(hasher.finish(), whole, "{piece}");
            }
        }
        // xxHash uses a different code path for long inputs.
        for (algorithm, expected) in [
            (ChecksumAlgorithm::XxHash64, "b6bc56ac49fe30e6"),
            (ChecksumAlgorithm::XxHash3, "5703bd07d242ea32"),
            (ChecksumAlgorithm::XxHash128, "3238fa0fb2f9f8ed5703bd07d242ea32"),
        ] {
            assert_eq!(hex::encode(Checksum::of(algorithm, &bytes).bytes()), expected);
        }
    }

    #[test]
    fn rejects_invalid_checksum_values() {
        for text in [
            "",
            "!",
            "AAAA",
            "AAAAAAA=",
            "AAAAAA",
            "AAAAAA==x",
            &"A".repeat(88),
            &"A".repeat(400),
        ] {
            assert!(
                Checksum::from_base64(ChecksumAlgorithm::Crc32, text).is_err(),
                "{text}"
            );
        }
        assert!(ObjectChecksum::parse(ChecksumAlgorithm::Crc32, "AAAAAA==-x").is_err());
        assert_eq!(
            ObjectChecksum::parse(ChecksumAlgorithm::Crc32, "AAAAAA==-3").map(|c| c.value()),
            Ok("AAAAAA==-3".to_owned())
        );
    }

    #[test]
    fn allowed_checksum_types_match_s3() {
        use ChecksumAlgorithm::{
            Crc32, Crc32c, Crc64Nvme, Md5, Sha1, Sha256, Sha512, XxHash3, XxHash64, XxHash128,
        };
        for (algorithm, composite, full) in [
            (Crc32, true, true),
            (Crc32c, true, true),
            (Crc64Nvme, false, true),
            (Sha1, true, false),
            (Sha256, true, false),
            (Md5, true, false),
            (Sha512, true, false),
            (XxHash64, true, false),
            (XxHash3, true, false),
            (XxHash128, true, false),
        ] {
            assert_eq!(algorithm.allows(ChecksumKind::Composite), composite);
            assert_eq!(algorithm.allows(ChecksumKind::FullObject), full);
            assert!(algorithm.allows(algorithm.default_type()));
        }
    }

    #[test]
    fn composite_checksum_is_checksum_of_part_checksums() {
        let parts: Vec<(Checksum, u64)> = [b"ab", b"cd"]
            .iter()
            .map(|p| (Checksum::of(ChecksumAlgorithm::Sha256, *p), 2))
            .collect();
        let expected = Checksum::of(
            ChecksumAlgorithm::Sha256,
            &[parts[0].0.bytes(), parts[1].0.bytes()].concat(),
        );
        let whole = ObjectChecksum::from_parts(ChecksumKind::Composite, &parts).unwrap();
        assert_eq!(whole.value(), format!("{}-2", expected.to_base64()));
        assert!(whole.matches_claimed(&whole) && whole.matches_claimed(&ObjectChecksum::full(expected)));
        assert!(!whole.matches_claimed(&ObjectChecksum {
            composite_parts: Some(3),
            ..whole
        }));
        assert!(!whole.matches_claimed(&ObjectChecksum::full(parts[0].0)));
        assert_eq!(ObjectChecksum::from_parts(ChecksumKind::FullObject, &parts), None);
        assert_eq!(ObjectChecksum::from_parts(ChecksumKind::Composite, &[]), None);
    }

    proptest::proptest! {
        #[test]
        fn part_crcs_combine_to_full_object_crc(
            bytes in proptest::collection::vec(proptest::num::u8::ANY, 1..500),
            cuts in proptest::collection::vec(0usize..500, 0..5),
        ) {
            let mut cuts: Vec<usize> = cuts.into_iter().map(|c| c % bytes.len()).collect();
            cuts.extend([0, bytes.len()]);
            cuts.sort_unstable();
            for algorithm in [ChecksumAlgorithm::Crc32, ChecksumAlgorithm::Crc32c, ChecksumAlgorithm::Crc64Nvme] {
                let parts: Vec<(Checksum, u64)> = cuts
                    .windows(2)
                    .map(|w| (Checksum::of(algorithm, &bytes[w[0]..w[1]]), (w[1] - w[0]) as u64))
                    .collect();
                proptest::prop_assert_eq!(
                    ObjectChecksum::from_parts(ChecksumKind::FullObject, &parts),
                    Some(ObjectChecksum::full(Checksum::of(algorithm, &bytes)))
                );
            }
        }
    }
}
