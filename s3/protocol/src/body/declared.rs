//! Parses the headers that declare a request body's length, framing and digests.

use super::{BodyUse, DeclaredChecksum, too_large, wrong_length};
use crate::checksum::{Checksum, ChecksumAlgorithm, parse_algorithm};
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::md5::Md5Digest;
use crate::sigv4::Payload;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;

const MULTIPLE_CHECKSUMS: &str =
    "Expecting a single x-amz-checksum- header. Multiple checksum Types are not allowed.";

/// Returns the length after decoding: `x-amz-decoded-content-length` for aws-chunked bodies, otherwise
/// Content-Length.
pub(super) fn decoded_length(head: &Head<'_>, payload: &Payload) -> Result<Option<u64>> {
    let decoded = match head.amz("x-amz-decoded-content-length")? {
        None => None,
        Some(text) => {
            let digits = !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
            let length = text.parse::<u64>().ok().filter(|_| digits).ok_or_else(|| {
                S3Error::from(ErrorCode::MissingContentLength)
                    .with("Reason", "x-amz-decoded-content-length is not a number")
            })?;
            Some(length)
        }
    };
    match (payload.is_chunked(), decoded, head.content_length()) {
        (true, None, Some(_)) | (false, Some(_), None) => Err(ErrorCode::MissingContentLength.into()),
        (true, length, _) => Ok(length),
        (false, Some(length), Some(sent)) if length != sent => Err(wrong_length(length, sent).with(
            "Reason",
            "x-amz-decoded-content-length requires a streaming x-amz-content-sha256, and signed chunks require Signature Version 4",
        )),
        (false, _, sent) => Ok(sent),
    }
}

pub(super) fn check_length(head: &Head<'_>, body_use: BodyUse, decoded_length: Option<u64>) -> Result<()> {
    match (body_use, decoded_length) {
        (BodyUse::None, _) if head.has_body() => Err(ErrorCode::UnexpectedContent.into()),
        // Without a length, only HTTP chunked transfer encoding can show that the whole body has arrived.
        (BodyUse::Object, None) if !head.has_body() => Err(ErrorCode::MissingContentLength.into()),
        (_, Some(length)) if length > body_use.bytes_max() => Err(too_large(body_use, length)),
        _ => Ok(()),
    }
}

/// A body with Content-Encoding aws-chunked but without a streaming `x-amz-content-sha256` would be stored
/// together with its framing. It is accepted only if its SHA-256 confirms that the client intends exactly
/// these bytes.
pub(super) fn reject_raw_chunks(head: &Head<'_>, payload: &Payload) -> Result<()> {
    if payload.is_chunked() {
        return Ok(());
    }
    let encodings = head.list_header("content-encoding")?;
    let raw = |list: &str| {
        list.split(',')
            .any(|e| e.trim().eq_ignore_ascii_case("aws-chunked"))
    };
    if *payload == Payload::Unsigned && encodings.as_deref().is_some_and(raw) {
        return Err(S3Error::invalid_request(
            "Content-Encoding aws-chunked requires a streaming x-amz-content-sha256",
        ));
    }
    if head.amz("x-amz-trailer")?.is_some() {
        return Err(no_trailer());
    }
    Ok(())
}

pub(super) fn content_md5(head: &Head<'_>) -> Result<Option<Md5Digest>> {
    let Some(text) = head.header_or_parameter("content-md5")? else {
        return Ok(None);
    };
    let mut digest = [0; 18];
    match BASE64.decode_slice(text, &mut digest) {
        Ok(16) => {
            let mut md5 = [0; 16];
            md5.copy_from_slice(&digest[..16]);
            Ok(Some(md5))
        }
        _ => Err(S3Error::new(
            ErrorCode::InvalidDigest,
            "The Content-MD5 you specified was invalid.",
        )
        .with("Content-MD5", text)),
    }
}

/// Returns the checksum declared in an `x-amz-checksum-…` header or in `x-amz-trailer`.
pub(super) fn declared_checksum(head: &Head<'_>, payload: &Payload) -> Result<DeclaredChecksum> {
    let mut declared = DeclaredChecksum::None;
    for algorithm in ChecksumAlgorithm::ALL {
        if let Some(text) = head.amz(algorithm.header())?.filter(|text| !text.is_empty()) {
            if declared != DeclaredChecksum::None {
                return Err(S3Error::invalid_request(MULTIPLE_CHECKSUMS));
            }
            declared = DeclaredChecksum::Value(Checksum::from_base64(algorithm, text)?);
        }
    }
    if let Some(trailer) = head.amz("x-amz-trailer")? {
        let algorithm = trailer_algorithm(trailer)?;
        if declared != DeclaredChecksum::None {
            return Err(S3Error::invalid_request(
                "Expecting a single x-amz-checksum- header",
            ));
        }
        if !payload.has_trailer() {
            return Err(no_trailer());
        }
        declared = DeclaredChecksum::Trailer(algorithm);
    }
    if let Some(text) = head.amz("x-amz-sdk-checksum-algorithm")? {
        match declared.algorithm() {
            None => {
                return Err(S3Error::invalid_request(
                    "x-amz-sdk-checksum-algorithm specified, but no corresponding x-amz-checksum-* or \
                     x-amz-trailer headers were found.",
                ));
            }
            Some(algorithm) if algorithm != parse_algorithm(text)? => {
                return Err(S3Error::invalid_request(
                    "Value for x-amz-sdk-checksum-algorithm header is invalid.",
                ));
            }
            Some(_) => {}
        }
    }
    Ok(declared)
}

/// `x-amz-trailer` is a list that must name exactly one checksum.
fn trailer_algorithm(list: &str) -> Result<ChecksumAlgorithm> {
    let names = list.trim_end_matches(',').split(',');
    let named: Option<Vec<_>> = names
        .map(|name| ChecksumAlgorithm::from_header(name.trim()))
        .collect();
    match named.as_deref() {
        Some([algorithm]) => Ok(*algorithm),
        Some(_) => Err(S3Error::invalid_request(MULTIPLE_CHECKSUMS)),
        None => Err(S3Error::invalid_request(
            "The value specified in the x-amz-trailer header is not supported",
        )),
    }
}

fn no_trailer() -> S3Error {
    S3Error::from(ErrorCode::MalformedTrailerError).with(
        "Reason",
        "x-amz-trailer requires an x-amz-content-sha256 that ends with -TRAILER",
    )
}
