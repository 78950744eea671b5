//! `x-amz-content-sha256`, which declares how a signature covers the body.

use super::Scheme;
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use std::sync::Arc;

pub(super) const HEADER: &str = "x-amz-content-sha256";
pub(super) const UNSIGNED: &str = "UNSIGNED-PAYLOAD";

/// How the signature covers the body, and how the body is framed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Payload {
    /// The SHA-256 of the whole body, in hex as sent. Any other text matches no body.
    Sha256(Arc<str>),
    /// `UNSIGNED-PAYLOAD`: the signature does not cover the body.
    Unsigned,
    /// `STREAMING-AWS4-HMAC-SHA256-PAYLOAD` or `…-TRAILER`: aws-chunked, with a signature on each chunk.
    SignedChunks {
        /// Whether a signed trailer follows the chunks.
        trailer: bool,
    },
    /// `STREAMING-UNSIGNED-PAYLOAD-TRAILER`: aws-chunked, unsigned, with a
    /// trailer.
    UnsignedChunks,
}

impl Payload {
    /// Returns whether the body uses aws-chunked framing.
    #[inline]
    pub fn is_chunked(&self) -> bool {
        matches!(self, Self::SignedChunks { .. } | Self::UnsignedChunks)
    }

    #[inline]
    pub fn has_signed_chunks(&self) -> bool {
        matches!(self, Self::SignedChunks { .. })
    }

    #[inline]
    pub fn has_trailer(&self) -> bool {
        matches!(self, Self::SignedChunks { trailer: true } | Self::UnsignedChunks)
    }

    /// Parses a value of `x-amz-content-sha256`.
    ///
    /// # Errors
    /// InvalidArgument; NotImplemented for the asymmetric Signature Version 4A.
    pub fn parse(text: &str) -> Result<Self> {
        Ok(match text {
            UNSIGNED => Self::Unsigned,
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD" => Self::SignedChunks { trailer: false },
            "STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER" => Self::SignedChunks { trailer: true },
            "STREAMING-UNSIGNED-PAYLOAD-TRAILER" => Self::UnsignedChunks,
            _ if text.starts_with("STREAMING-AWS4-ECDSA-") => {
                return Err(S3Error::unsupported_header("x-amz-content-sha256"));
            }
            hex => {
                if hex.len() != 64 || !hex.bytes().all(|byte| byte.is_ascii_hexdigit()) {
                    return Err(S3Error::argument(
                        "x-amz-content-sha256",
                        hex,
                        "x-amz-content-sha256 must be UNSIGNED-PAYLOAD, STREAMING-UNSIGNED-PAYLOAD-TRAILER, \
                         STREAMING-AWS4-HMAC-SHA256-PAYLOAD, STREAMING-AWS4-HMAC-SHA256-PAYLOAD-TRAILER or a \
                         valid sha256 value.",
                    ));
                }
                Self::Sha256(hex.into())
            }
        })
    }
}

/// Returns the request's payload type and its text for the canonical request. A presigned URL without a
/// payload type leaves the body unsigned. If it declares one, that type is enforced, including chunk
/// signatures.
pub(super) fn of_request<'a>(head: &'a Head<'_>, scheme: Scheme) -> Result<(Payload, &'a str)> {
    let mut in_url = head
        .query()
        .iter()
        .filter(|(name, _)| name.eq_ignore_ascii_case(HEADER));
    // With a presigned URL, an `UNSIGNED-PAYLOAD` header is not a conflict if the URL has the same value or
    // none.
    let is_repeated = scheme == Scheme::Presigned
        && head.header(HEADER)? == Some(UNSIGNED)
        && in_url.all(|(_, value)| value == UNSIGNED);
    let declared = if is_repeated {
        Some(UNSIGNED)
    } else {
        head.amz(HEADER)?
    };
    match (declared, scheme) {
        (Some(text), Scheme::Header) => Ok((Payload::parse(text)?, text)),
        (Some(text), _) => Ok((parse_optional(head, text)?, text)),
        (None, Scheme::Presigned | Scheme::Form) => Ok((Payload::Unsigned, UNSIGNED)),
        (None, Scheme::Header) => Err(S3Error::invalid_request(
            "Missing required header for this request: x-amz-content-sha256",
        )),
    }
}

/// Returns the payload type of a Signature Version 2 request. Version 2 cannot sign chunks.
pub(super) fn of_version_2(head: &Head<'_>) -> Result<Payload> {
    let Some(text) = head.amz(HEADER)? else {
        return Ok(Payload::Unsigned);
    };
    Ok(match parse_optional(head, text)? {
        Payload::SignedChunks { .. } => Payload::Sha256(text.into()),
        payload => payload,
    })
}

/// Parses the header for a signature that does not require it. In that case Amazon S3 treats any value other
/// than [`UNSIGNED`] as a digest, so reads succeed and writes fail. Ullage also decodes chunked payloads,
/// unless the declared lengths show that the body has no framing.
fn parse_optional(head: &Head<'_>, text: &str) -> Result<Payload> {
    let decoded = head
        .amz("x-amz-decoded-content-length")?
        .and_then(|it| it.parse::<u64>().ok());
    let is_unframed = decoded.is_some() && decoded == head.content_length();
    match Payload::parse(text) {
        Ok(payload) if payload.is_chunked() && is_unframed => Ok(Payload::Sha256(text.into())),
        Err(error) if error.code() == ErrorCode::InvalidArgument => Ok(Payload::Sha256(text.into())),
        read => read,
    }
}
