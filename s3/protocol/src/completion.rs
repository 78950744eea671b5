//! Completing a multipart upload: validates the request against the stored upload, and computes the ETag and checksum of the object.

use crate::checksum::{ChecksumKind, ObjectChecksum};
use crate::convert::{object_checksum, row_object_checksum};
use crate::error::{ErrorCode, Result, S3Error};
use crate::md5::md5;
use crate::request_xml::CompletedPart;
use crate::requests::multipart::CompleteMultipartUpload;
use bytes::Bytes;
use ullage_model::checksum::{Checksum, Etag};
use ullage_model::namespace::request::ListedPart;
use ullage_model::namespace::rows::UploadRow;

/// Rejects a checksum type that differs from the one the upload was created with.
pub fn check_type(row: &UploadRow, expected: Option<ChecksumKind>) -> Result<()> {
    let Some(expected) = expected else { return Ok(()) };
    match row.checksum.map(|(_, kind)| kind) {
        Some(upload_type) if upload_type != expected => Err(S3Error::invalid_request(format!(
            "The upload was created using the {} checksum mode. The complete request must use the same \
                 checksum mode.",
            upload_type.as_str()
        ))),
        _ => Ok(()),
    }
}

/// Some checksum algorithms can be verified only if the upload was created with them.
pub fn check_algorithm_declared(row: &UploadRow, claimed: Option<&ObjectChecksum>) -> Result<()> {
    let claimed = claimed.map(|claimed| claimed.checksum.algorithm());
    match claimed.filter(|claimed| row.checksum.is_none() && claimed.must_be_declared_at_creation()) {
        None => Ok(()),
        Some(claimed) => Err(S3Error::invalid_request(format!(
            "The upload was created without a checksum algorithm. To complete it with a {} checksum, create it with \
                 that x-amz-checksum-algorithm.",
            claimed.as_str()
        ))),
    }
}

/// A composite checksum requires consecutive part numbers from 1, and the client must list each part's
/// checksum (Amazon S3 API reference, "CompletedPart").
pub fn check_composite(row: &UploadRow, parts: &[CompletedPart]) -> Result<()> {
    let Some((upload_algorithm, ChecksumKind::Composite)) = row.checksum else {
        return Ok(());
    };
    if let Some(part) = parts.iter().find(|part| part.checksum.is_none()) {
        let name = upload_algorithm.as_str().to_ascii_lowercase();
        let message = format!(
            "The upload was created using a {name} checksum. The complete request must include the checksum for \
             each part. It was missing for part {} in the request.",
            part.part_number
        );
        return Err(S3Error::invalid_request(message));
    }
    match (1..).zip(parts).all(|(number, part)| part.part_number == number) {
        true => Ok(()),
        false => Err(ErrorCode::InvalidPartOrder.into()),
    }
}

/// Converts a part from the client's list. An ETag that is not an MD5 cannot match any part.
pub fn listed_part(row: &UploadRow, upload_id: &str, part: &CompletedPart) -> Result<ListedPart> {
    let no_such_part = || no_such_part(upload_id, part);
    if let (Some((upload_algorithm, _)), Some(checksum)) = (row.checksum, &part.checksum)
        && upload_algorithm != checksum.algorithm()
    {
        return Err(no_such_part());
    }
    Ok(ListedPart {
        number: part.part_number,
        etag: part.etag.md5().map(Etag::Md5).ok_or_else(no_such_part)?,
        checksum: part
            .checksum
            .as_ref()
            .map(|checksum| Bytes::copy_from_slice(checksum.bytes())),
    })
}

/// Returns the InvalidPart error for a listed part.
pub fn no_such_part(upload_id: &str, part: &CompletedPart) -> S3Error {
    S3Error::from(ErrorCode::InvalidPart)
        .with("UploadId", upload_id)
        .with("PartNumber", part.part_number.to_string())
        .with("ETag", part.etag.as_str())
}

/// Computes the object's ETag and checksum from the (ETag, checksum, size) of each part.
///
/// # Errors
/// BadDigest if the client sent a different checksum.
pub fn combine_parts(
    row: &UploadRow,
    request: &CompleteMultipartUpload,
    parts: &[(Etag, Option<Checksum>, u64)],
) -> Result<(Etag, Option<Checksum>)> {
    let part_checksums: Option<Vec<_>> = parts
        .iter()
        .map(|(_, checksum, bytes)| Some((object_checksum(checksum.as_ref()?)?.checksum, *bytes)))
        .collect();
    let checksum_type = row.checksum.map_or(ChecksumKind::FullObject, |(_, kind)| kind);
    let checksum = part_checksums.and_then(|parts| ObjectChecksum::from_parts(checksum_type, &parts));
    match (&request.checksum, &checksum) {
        (Some(claimed), Some(computed)) if computed.matches_claimed(claimed) => {}
        (Some(claimed), _) => {
            let name = claimed.checksum.algorithm().as_str().to_ascii_lowercase();
            return Err(S3Error::new(
                ErrorCode::BadDigest,
                format!("The {name} you specified did not match the calculated checksum."),
            ));
        }
        (None, _) => {}
    }
    Ok((
        multipart_etag(parts.iter().map(|(etag, ..)| etag)),
        checksum.as_ref().map(row_object_checksum),
    ))
}

/// Computes the ETag of a multipart object from the ETags of its parts.
pub fn multipart_etag<'a>(parts: impl ExactSizeIterator<Item = &'a Etag>) -> Etag {
    let count = u32::try_from(parts.len()).unwrap_or(u32::MAX);
    let digests: Vec<u8> = parts
        .flat_map(|(Etag::Md5(digest) | Etag::Multipart(digest, _))| *digest)
        .collect();
    Etag::Multipart(md5(&digests), count)
}
