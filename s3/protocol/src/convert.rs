//! Converts between S3 protocol types and namespace rows: ETags, checksums, headers, conditions and upload
//! IDs. These are pure conversions that make no decisions.

use crate::checksum::{Checksum, ObjectChecksum};
use crate::conditions::{DeleteCondition, WriteCondition};
use crate::error::{ErrorCode, Result, S3Error};
use crate::etag::{ETag, ETagCondition};
use crate::metadata::ObjectHeaders;
use crate::tagging::Tags;
use crate::time::UnixMs;
use bytes::Bytes;
use ullage_model::checksum as stored;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::UploadId;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::request::{Conditions, EtagMatch, ExpectedAttributes};
use ullage_model::namespace::rows;

/// The storage class of objects whose request specifies none.
pub const DEFAULT_CLASS: &str = "STANDARD";

/// Converts a stored ETag to the protocol type.
pub fn etag(etag: &stored::Etag) -> ETag {
    ETag::parse(&etag.to_string())
}

/// Converts a stored time to the protocol type.
#[inline]
pub fn time(time: WallTime) -> UnixMs {
    UnixMs(time.0)
}

/// Converts a full-object checksum to the stored type.
#[inline]
pub fn row_checksum(checksum: &Checksum) -> stored::Checksum {
    row_object_checksum(&ObjectChecksum::full(*checksum))
}

/// Converts an object's checksum to the stored type.
pub fn row_object_checksum(checksum: &ObjectChecksum) -> stored::Checksum {
    stored::Checksum {
        algorithm: checksum.checksum.algorithm(),
        kind: checksum.kind(),
        value: Bytes::copy_from_slice(checksum.checksum.bytes()),
        parts: checksum.composite_parts.unwrap_or(0),
    }
}

/// Converts a stored checksum to the protocol type. Returns `None` if its length is wrong for its algorithm.
pub fn object_checksum(row: &stored::Checksum) -> Option<ObjectChecksum> {
    Some(ObjectChecksum {
        checksum: Checksum::from_bytes(row.algorithm, &row.value)?,
        composite_parts: match row.kind {
            stored::ChecksumKind::FullObject => None,
            stored::ChecksumKind::Composite => Some(row.parts),
        },
    })
}

/// Converts a stored full-object checksum. Returns `None` for a composite checksum.
pub fn checksum(row: &stored::Checksum) -> Option<Checksum> {
    object_checksum(row)
        .filter(|object| object.composite_parts.is_none())
        .map(|object| object.checksum)
}

/// Converts headers, user metadata and tags to the stored type.
pub fn row_metadata(headers: ObjectHeaders, tags: Tags) -> rows::Metadata {
    rows::Metadata {
        headers: headers.system,
        user: headers.metadata.into_iter().collect(),
        tags: tags.0,
        acl: rows::CannedAcl::Private,
        extras: None,
    }
}

/// Converts stored metadata to response headers.
pub fn object_headers(metadata: rows::Metadata) -> ObjectHeaders {
    ObjectHeaders {
        system: metadata.headers,
        metadata: metadata.user.into_iter().collect(),
    }
}

/// Converts a write's precondition, so that it can be evaluated atomically with the write.
pub fn conditions(condition: &WriteCondition) -> Conditions {
    match condition {
        WriteCondition::Always => Conditions::default(),
        WriteCondition::If {
            matches,
            matches_none,
        } => Conditions {
            if_match: matches.as_ref().map(etag_match),
            if_none_match: matches_none.as_ref().map(etag_match),
        },
    }
}

/// Converts a delete's preconditions, so that they can be evaluated atomically with the delete.
pub fn delete_conditions(condition: &DeleteCondition) -> Conditions {
    let tags = conditions(&condition.tags);
    if condition.bytes.is_none() && condition.modified.is_none() {
        return tags;
    }
    Conditions {
        if_match: Some(EtagMatch::Like(Box::new(ExpectedAttributes {
            exists: tags.if_match.is_some(),
            etags: match tags.if_match {
                Some(EtagMatch::OneOf(etags)) => Some(etags),
                _ => None,
            },
            bytes: condition.bytes,
            modified_seconds: condition.modified.map(UnixMs::seconds),
        }))),
        if_none_match: tags.if_none_match,
    }
}

fn etag_match(condition: &ETagCondition) -> EtagMatch {
    match condition {
        ETagCondition::Any => EtagMatch::Any,
        ETagCondition::OneOf(tags) => {
            EtagMatch::OneOf(tags.iter().map(|tag| tag.as_str().to_owned()).collect())
        }
    }
}

/// Returns the upload ID that clients see. Its random half makes it unguessable.
pub fn upload_id(upload: UploadRef) -> String {
    format!("{:016x}{:016x}", upload.upload.0, upload.random)
}

/// The inverse of [`upload_id`]. Fails with NoSuchUpload for any other text.
pub fn parse_upload_id(text: &str) -> Result<UploadRef> {
    let parse = || {
        let valid = text.len() == 32
            && text
                .bytes()
                .all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
        let (upload, random) = text.split_at_checked(16).filter(|_| valid)?;
        Some(UploadRef {
            upload: UploadId(u64::from_str_radix(upload, 16).ok()?),
            random: u64::from_str_radix(random, 16).ok()?,
        })
    };
    parse().ok_or_else(|| S3Error::from(ErrorCode::NoSuchUpload).with("UploadId", text))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checksum::ChecksumAlgorithm;

    #[test]
    fn upload_ids_round_trip_and_invalid_ones_are_rejected() {
        let upload = UploadRef {
            upload: UploadId(0x0001_0000_0000_002a),
            random: u64::MAX - 5,
        };
        let text = upload_id(upload);
        assert_eq!(parse_upload_id(&text), Ok(upload));
        let upper = text.to_ascii_uppercase();
        for wrong in [
            "",
            "x",
            &text[1..],
            &upper,
            &format!("{text}0"),
            "00000000000000000000000000000é0",
        ] {
            let rejected = parse_upload_id(wrong).map_err(|error| error.code());
            assert_eq!(rejected, Err(ErrorCode::NoSuchUpload), "{wrong}");
        }
    }

    #[test]
    fn headers_round_trip() {
        let headers = ObjectHeaders {
            system: vec![
                ("content-type".into(), "text/plain".into()),
                ("expires".into(), "never".into()),
            ],
            metadata: [("a".to_owned(), "1".to_owned())].into(),
        };
        let row = row_metadata(headers.clone(), Tags::default());
        assert_eq!(object_headers(row), headers);
    }

    #[test]
    fn checksums_round_trip() {
        for algorithm in ChecksumAlgorithm::ALL {
            for composite_parts in [None, Some(3)] {
                let checksum = ObjectChecksum {
                    checksum: Checksum::of(algorithm, b"bytes"),
                    composite_parts,
                };
                assert_eq!(object_checksum(&row_object_checksum(&checksum)), Some(checksum));
            }
        }
        let mut row = row_checksum(&Checksum::of(ChecksumAlgorithm::Crc32, b""));
        row.value = Bytes::from_static(b"too long");
        assert_eq!(object_checksum(&row), None);
    }
}
