//! ReleaseObject and GetReleaseReceipts, the S3 extensions used for checkouts, and their tokens and digests.

use super::{bucket, key};
use crate::checksum::{Checksum, ChecksumAlgorithm, parse_algorithm};
use crate::convert::checksum;
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::versioning::version_id;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use bytes::Bytes;
use ullage_model::checksum::Etag;
use ullage_model::fat::rows::CheckoutId;
use ullage_model::namespace::rows::{ObjectEncryption, VersionRow};

/// The header with which a client requests a release offer, which names the digest algorithm to use.
pub const OFFER: &str = "x-ullage-release";
/// The header for the offer's token.
pub const TOKEN: &str = "x-ullage-release-token";
/// The header for the digest of the downloaded bytes. In an offer, it names the algorithm that is cheapest to
/// verify.
pub const DIGEST: &str = "x-ullage-release-digest";
/// The query parameter that selects these operations.
pub const PARAMETER: &str = "ullage-release";
/// The query parameter for the position at which the next page of receipts starts.
pub const AFTER: &str = "after";
/// Minimum digest length. A shorter digest could match different data by chance.
const DIGEST_BYTES_MIN: usize = 8;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReleaseObject {
    pub bucket: String,
    pub key: String,
    /// `versionId`. `None` means the current version.
    pub version_id: Option<String>,
    /// The checkout ID from the token.
    pub id: CheckoutId,
    /// The rest of the token, which only a gateway can decrypt.
    pub sealed: Bytes,
    /// The digest of the bytes that the client received.
    pub digest: Checksum,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GetReleaseReceipts {
    pub bucket: String,
    pub key: String,
    /// The checkout whose receipts are requested.
    pub id: CheckoutId,
    /// The position at which the previous page ended.
    pub after: Option<u64>,
}

impl ReleaseObject {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let required = |name: &'static str| {
            head.header(name)?
                .map(str::trim)
                .filter(|text| !text.is_empty())
                .ok_or_else(|| {
                    S3Error::new(
                        ErrorCode::MissingSecurityHeader,
                        format!("The {name} header is missing. Nothing was released."),
                    )
                    .with("MissingHeaderName", name)
                })
        };
        let (id, sealed) = parse_token(required(TOKEN)?)?;
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            version_id: version_id(head)?,
            id,
            sealed,
            digest: parse_digest(required(DIGEST)?)?,
        })
    }
}

impl GetReleaseReceipts {
    pub fn read(head: &Head<'_>) -> Result<Self> {
        let id = head.parameter(PARAMETER)?.unwrap_or_default();
        // A token starts with the ID, so a whole token is also accepted.
        let first = id.get(..32).and_then(CheckoutId::parse);
        let invalid_id = || {
            S3Error::argument(
                PARAMETER,
                id,
                "Invalid release ID: expected 32 hexadecimal digits",
            )
        };
        let after = head.parameter(AFTER)?.map(|text| {
            let number = text.parse().ok();
            number.ok_or_else(|| {
                S3Error::argument(
                    AFTER,
                    text,
                    "Invalid position in the list of receipts: expected a non-negative integer",
                )
            })
        });
        Ok(Self {
            bucket: bucket(head)?,
            key: key(head)?,
            id: first.ok_or_else(invalid_id)?,
            after: after.transpose()?,
        })
    }
}

/// Returns the error for a token that was not issued to this caller for this object.
pub fn no_such_offer() -> S3Error {
    S3Error::new(
        ErrorCode::InvalidToken,
        "The release token was not issued to you for this object. Nothing was released.",
    )
}

/// Parses a token, which consists of the checkout ID, a dot, and data that only gateways can decrypt.
fn parse_token(text: &str) -> Result<(CheckoutId, Bytes)> {
    let parse = || {
        let (id, sealed) = text.split_once('.')?;
        Some((
            CheckoutId::parse(id)?,
            URL_SAFE_NO_PAD.decode(sealed).ok()?.into(),
        ))
    };
    parse().ok_or_else(no_such_offer)
}

/// Parses `ALGORITHM=DIGEST`. The digest is in hex, as printed by `sha256sum`, or in base64, as used by S3.
fn parse_digest(text: &str) -> Result<Checksum> {
    let invalid_digest = |message: &'static str| S3Error::argument(DIGEST, text, message);
    const FORM: &str = "Expected ALGORITHM=DIGEST, for example sha256=9f86d081... Nothing was released";
    let (algorithm, value) = text.split_once(['=', ':']).ok_or_else(|| invalid_digest(FORM))?;
    let algorithm = parse_algorithm(&algorithm.trim().replace('-', "")).map_err(|_| invalid_digest(FORM))?;
    if algorithm.digest_bytes() < DIGEST_BYTES_MIN {
        return Err(invalid_digest(
            "A 32-bit digest is too short: it could match different data by chance. Nothing was released",
        ));
    }
    let value = value.trim();
    let bytes = match hex::decode(value) {
        Ok(bytes) if bytes.len() == algorithm.digest_bytes() => Some(bytes),
        _ => STANDARD.decode(value).ok(),
    };
    let digest = bytes.and_then(|bytes| Checksum::from_bytes(algorithm, &bytes));
    digest.ok_or_else(|| {
        invalid_digest("The digest has the wrong length for its algorithm. Nothing was released")
    })
}

/// Returns the version's full-object digest for `algorithm`, if one is stored.
pub fn stored_digest(version: &VersionRow, algorithm: ChecksumAlgorithm) -> Option<Checksum> {
    let stored = version.checksum.as_ref().and_then(checksum);
    let is_sse_c = matches!(
        version.metadata.extras().encryption,
        Some(ObjectEncryption::Customer { .. })
    );
    let md5 = match version.etag {
        Etag::Md5(md5) if !is_sse_c => Checksum::from_bytes(ChecksumAlgorithm::Md5, &md5),
        Etag::Md5(_) | Etag::Multipart(..) => None,
    };
    [md5, stored]
        .into_iter()
        .flatten()
        .find(|stored_digest| stored_digest.algorithm() == algorithm)
}

/// Returns an algorithm for which the version's digest is already stored. Falls back to SHA-256 if the data
/// has to be reread anyway.
pub fn cheapest_algorithm(version: &VersionRow) -> ChecksumAlgorithm {
    let all = ChecksumAlgorithm::ALL.into_iter();
    let mut long = all.filter(|it| it.digest_bytes() >= DIGEST_BYTES_MIN);
    let md5 = stored_digest(version, ChecksumAlgorithm::Md5).map(|_| ChecksumAlgorithm::Md5);
    md5.or_else(|| long.find(|algorithm| stored_digest(version, *algorithm).is_some()))
        .unwrap_or(ChecksumAlgorithm::Sha256)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_hex_and_base64_digests() {
        let expected = Checksum::of(ChecksumAlgorithm::Sha256, b"test");
        let hex = hex::encode(expected.bytes());
        for text in [
            format!("sha256={hex}"),
            format!("SHA-256: {}", hex.to_uppercase()),
            format!("SHA256={}", expected.to_base64()),
        ] {
            assert_eq!(parse_digest(&text), Ok(expected), "{text}");
        }
        for text in [
            "",
            "sha256",
            "sha256=",
            "sha256=00",
            "crc32=00000000",
            "md6=00",
            &hex,
        ] {
            assert!(parse_digest(text).is_err(), "{text}");
        }
    }

    #[test]
    fn rejects_malformed_tokens() {
        let id = "0".repeat(32);
        assert!(parse_token(&format!("{id}.AAAA")).is_ok());
        for text in [
            "",
            ".",
            "a.b",
            &id,
            &format!("{id}.!"),
            &format!("{}.AAAA", &id[1..]),
        ] {
            assert!(parse_token(text).is_err(), "{text}");
        }
    }
}
