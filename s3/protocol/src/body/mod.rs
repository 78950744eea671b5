//! Decodes and verifies request bodies as they stream in: framing, lengths, chunk and trailer signatures, and
//! digests. Memory use is limited to one line of framing plus the trailer, because data passes through as
//! slices of the input. This module does not interpret the content.
//!
//! Data is output before the body as a whole has been verified. The caller must not act on it (commit, parse
//! or respond) until [`BodyDecoder::finish`] has succeeded.

mod chunked;
mod declared;
mod digests;

pub use digests::BodyDigests;

use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind};
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::md5::{Backlog, Md5Digest};
use crate::sigv4::{Authenticated, ChunkSigner, Payload};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use chunked::ChunkedDecoder;
use declared::{check_length, content_md5, declared_checksum, decoded_length, reject_raw_chunks};
use digests::Digests;
use http::Method;
use std::sync::Arc;

/// The kind of request body that an operation expects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BodyUse {
    /// No body. A request that has one is rejected.
    None,
    /// A small document of limited size.
    Document {
        /// The maximum size of the decoded body.
        bytes_max: u64,
        /// Whether `x-amz-checksum-…` headers apply to the document. In CompleteMultipartUpload they apply to
        /// the whole object instead.
        checksummed: bool,
    },
    /// The data of an object or part. Its length is either declared in advance or delimited by HTTP chunked
    /// transfer encoding.
    Object,
    /// Object data in a POST form, whose length is not declared in advance.
    Form {
        /// The minimum size that the form's policy allows.
        bytes_min: u64,
        /// The maximum size that the form's policy allows.
        bytes_max: u64,
    },
}

impl BodyUse {
    fn bytes_max(self) -> u64 {
        match self {
            Self::None => 0,
            Self::Document { bytes_max, .. } | Self::Form { bytes_max, .. } => bytes_max,
            Self::Object => limits::PUT_BYTES_MAX,
        }
    }
}

/// The digests to compute even if the client sent none to compare with.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct RequiredDigests {
    /// The MD5, for the ETag.
    pub md5: bool,
    /// The checksum to compute if the client sends none.
    pub checksum: Option<ChecksumAlgorithm>,
}

/// The checksum that the client has declared for the body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeclaredChecksum {
    None,
    /// A value sent in a header.
    Value(Checksum),
    /// A value of this algorithm will follow in the trailer.
    Trailer(ChecksumAlgorithm),
}

impl DeclaredChecksum {
    pub fn algorithm(&self) -> Option<ChecksumAlgorithm> {
        match self {
            Self::None => None,
            Self::Value(checksum) => Some(checksum.algorithm()),
            Self::Trailer(algorithm) => Some(*algorithm),
        }
    }
}

/// Everything that a request's headers declare about its body.
#[derive(Debug)]
pub struct BodyPlan {
    body_use: BodyUse,
    payload: Payload,
    signer: Option<ChunkSigner>,
    decoded_length: Option<u64>,
    content_md5: Option<Md5Digest>,
    declared: DeclaredChecksum,
}

impl BodyPlan {
    /// Whether an empty body is valid without any further check.
    #[inline]
    pub fn accepts_empty_unchecked(&self) -> bool {
        self.body_use == BodyUse::None
            && matches!(self.payload, Payload::Unsigned)
            && self.bytes_max() == 0
            && !self.has_integrity_check()
    }

    /// Parses and validates the headers that describe the body.
    ///
    /// # Errors
    /// MissingContentLength, EntityTooLarge, MaxMessageLengthExceeded, InvalidDigest, InvalidRequest,
    /// UnexpectedContent, IncompleteBody, MalformedTrailerError.
    pub fn new(head: &Head<'_>, authenticated: &Authenticated, body_use: BodyUse) -> Result<Self> {
        // As in S3, digest headers are ignored on a read that has no body.
        if body_use == BodyUse::None
            && !head.has_body()
            && matches!(*head.method(), Method::GET | Method::HEAD)
        {
            return Ok(Self {
                body_use,
                payload: Payload::Unsigned,
                signer: None,
                decoded_length: head.content_length(),
                content_md5: None,
                declared: DeclaredChecksum::None,
            });
        }
        let payload = authenticated.payload().clone();
        let decoded_length = decoded_length(head, &payload)?;
        check_length(head, body_use, decoded_length)?;
        let checksummed = !matches!(
            body_use,
            BodyUse::Document {
                checksummed: false,
                ..
            }
        );
        let declared = if body_use != BodyUse::None && checksummed {
            declared_checksum(head, &payload)?
        } else {
            DeclaredChecksum::None
        };
        reject_raw_chunks(head, &payload)?;
        Ok(Self {
            body_use,
            signer: authenticated.chunk_signer(),
            payload,
            decoded_length,
            content_md5: content_md5(head)?,
            declared,
        })
    }

    /// Creates the plan for the file in a POST form. `head` is derived from the form's fields, and the file's
    /// size must be between `bytes_min` and `bytes_max`.
    ///
    /// # Errors
    /// InvalidDigest, InvalidRequest.
    pub fn for_form(head: &Head<'_>, (bytes_min, bytes_max): (u64, u64)) -> Result<Self> {
        let payload = Payload::Unsigned;
        reject_raw_chunks(head, &payload)?;
        Ok(Self {
            body_use: BodyUse::Form { bytes_min, bytes_max },
            signer: None,
            decoded_length: None,
            content_md5: content_md5(head)?,
            declared: declared_checksum(head, &payload)?,
            payload,
        })
    }

    /// Returns the size of the decoded body, if it is known in advance.
    #[inline]
    pub fn decoded_length(&self) -> Option<u64> {
        self.decoded_length
    }

    /// Returns the maximum size of the decoded body.
    #[inline]
    pub fn bytes_max(&self) -> u64 {
        self.decoded_length.unwrap_or(self.body_use.bytes_max())
    }

    #[inline]
    pub fn declared_checksum(&self) -> DeclaredChecksum {
        self.declared
    }

    /// Checks the checksum of an UploadPart request. It must use the upload's algorithm, and it is mandatory
    /// if the upload's checksum is composite. Fails with InvalidRequest.
    pub fn check_upload_checksum(&self, upload: Option<(ChecksumAlgorithm, ChecksumKind)>) -> Result<()> {
        let part = self.declared.algorithm();
        let Some((expected, kind)) = upload else {
            return Ok(());
        };
        let is_valid = match part {
            Some(part) => part == expected,
            None => kind == ChecksumKind::FullObject,
        };
        if is_valid {
            return Ok(());
        }
        let name = |algorithm: ChecksumAlgorithm| algorithm.as_str().to_ascii_lowercase();
        let message = format!(
            "Checksum Type mismatch occurred, expected checksum Type: {}, actual checksum Type: {}",
            name(expected),
            part.map_or_else(|| "null".to_owned(), name)
        );
        Err(S3Error::invalid_request(message))
    }

    /// Returns whether the body has a digest (Content-MD5 or a checksum), which DeleteObjects requires.
    #[inline]
    pub fn has_integrity_check(&self) -> bool {
        self.content_md5.is_some() || self.declared != DeclaredChecksum::None
    }
}

/// Decodes and verifies one request body.
#[derive(Debug)]
pub struct BodyDecoder {
    body_use: BodyUse,
    decoded_length: Option<u64>,
    decoded: u64,
    chunked: Option<ChunkedDecoder>,
    content_sha256: Option<Arc<str>>,
    content_md5: Option<Md5Digest>,
    declared: DeclaredChecksum,
    digests: Digests,
    failed: bool,
}

impl BodyDecoder {
    pub fn new(plan: BodyPlan, required: RequiredDigests) -> Self {
        let content_sha256 = match &plan.payload {
            Payload::Sha256(digest) => Some(Arc::clone(digest)),
            _ => None,
        };
        let chunked = plan.payload.is_chunked().then(|| {
            ChunkedDecoder::new(
                plan.signer,
                plan.decoded_length,
                plan.payload.has_trailer(),
                match plan.declared {
                    DeclaredChecksum::Trailer(algorithm) => Some(algorithm),
                    _ => None,
                },
            )
        });
        Self {
            body_use: plan.body_use,
            decoded_length: plan.decoded_length,
            decoded: 0,
            chunked,
            content_md5: plan.content_md5,
            digests: Digests::new(
                required.md5 || plan.content_md5.is_some(),
                content_sha256.is_some(),
                plan.declared.algorithm().or(required.checksum),
            ),
            content_sha256,
            declared: plan.declared,
            failed: false,
        }
    }

    /// Decodes the next bytes from the connection and appends the result to `out`, as slices of `data`. After
    /// an error, all further calls fail.
    ///
    /// # Errors
    /// IncompleteBody for invalid framing or data beyond the declared length, SignatureDoesNotMatch for an
    /// invalid chunk signature, InvalidRequest or MalformedTrailerError for an invalid trailer.
    pub fn push(&mut self, data: Bytes, out: &mut Vec<Bytes>) -> Result<()> {
        if self.failed {
            return Err(incomplete());
        }
        let before = out.len();
        let pushed = self.push_inner(data, out, before);
        if pushed.is_err() {
            self.failed = true;
            out.truncate(before);
        }
        pushed
    }

    /// Whether [`BodyDecoder::push`] computes SHA-256 for a signature, which takes as long as all other work on an upload.
    pub fn is_signed(&self) -> bool {
        self.content_sha256.is_some() || self.chunked.as_ref().is_some_and(ChunkedDecoder::is_signed)
    }

    /// Returns the input that is due to be hashed with MD5, which the caller may leave to another thread.
    pub fn md5_backlog(&self) -> Option<Backlog> {
        self.digests.md5_backlog()
    }

    fn push_inner(&mut self, data: Bytes, out: &mut Vec<Bytes>, before: usize) -> Result<()> {
        match &mut self.chunked {
            Some(chunked) => chunked.push(data, out)?,
            None if data.is_empty() => {}
            None => out.push(data),
        }
        for slice in &out[before..] {
            self.decoded = self.decoded.saturating_add(slice.len() as u64);
            if self.decoded_length.is_some_and(|length| self.decoded > length) {
                return Err(incomplete());
            }
            if self.decoded > self.body_use.bytes_max() {
                return Err(too_large(self.body_use, self.decoded));
            }
            self.digests.update(slice);
        }
        Ok(())
    }

    /// Checks that the received length equals the declared length. Fails with IncompleteBody.
    pub fn check_length(&self) -> Result<()> {
        if self.failed {
            return Err(incomplete());
        }
        if let Some(chunked) = &self.chunked {
            chunked.check_end()?;
        }
        match self.decoded_length {
            Some(length) if length != self.decoded => Err(wrong_length(length, self.decoded)),
            _ => Ok(()),
        }
    }

    /// Verifies the whole body after all of it has been received.
    ///
    /// # Errors
    /// IncompleteBody, XAmzContentSHA256Mismatch, BadDigest, MalformedTrailerError, SignatureDoesNotMatch.
    pub fn finish(self) -> Result<BodyDigests> {
        self.check_length()?;
        if let BodyUse::Form { bytes_min, .. } = self.body_use
            && self.decoded < bytes_min
        {
            return Err(S3Error::from(ErrorCode::EntityTooSmall)
                .with("ProposedSize", self.decoded.to_string())
                .with("MinSizeAllowed", bytes_min.to_string()));
        }
        let trailer = match self.chunked {
            Some(chunked) => chunked.finish()?,
            None => None,
        };
        let (digests, sha256) = self.digests.finish(self.decoded);
        if let (Some(expected), Some(sha256)) = (self.content_sha256, sha256.map(hex::encode))
            && !expected.eq_ignore_ascii_case(&sha256)
        {
            return Err(S3Error::from(ErrorCode::XAmzContentSHA256Mismatch)
                .with("ClientComputedContentSHA256", &*expected)
                .with("S3ComputedContentSHA256", sha256));
        }
        if let (Some(expected), Some(md5)) = (self.content_md5, digests.md5)
            && expected != md5
        {
            // Use the same encoding as Amazon does in this error.
            let expected = match self.body_use {
                BodyUse::Document { .. } => BASE64.encode(expected),
                _ => hex::encode(expected),
            };
            return Err(S3Error::new(
                ErrorCode::BadDigest,
                "The Content-MD5 you specified did not match what we received.",
            )
            .with("ExpectedDigest", expected)
            .with("CalculatedDigest", BASE64.encode(md5)));
        }
        let expected = match self.declared {
            DeclaredChecksum::None => None,
            DeclaredChecksum::Value(checksum) => Some(checksum),
            DeclaredChecksum::Trailer(_) => trailer,
        };
        if expected.is_some() && expected != digests.checksum {
            let algorithm = self
                .declared
                .algorithm()
                .map_or("checksum", ChecksumAlgorithm::as_str);
            return Err(S3Error::new(
                ErrorCode::BadDigest,
                format!("The {algorithm} you specified did not match the calculated checksum."),
            ));
        }
        Ok(digests)
    }
}

fn incomplete() -> S3Error {
    ErrorCode::IncompleteBody.into()
}

fn wrong_length(expected_bytes: u64, provided_bytes: u64) -> S3Error {
    incomplete()
        .with("NumberBytesExpected", expected_bytes.to_string())
        .with("NumberBytesProvided", provided_bytes.to_string())
}

fn too_large(body_use: BodyUse, bytes: u64) -> S3Error {
    match body_use {
        BodyUse::None => ErrorCode::UnexpectedContent.into(),
        BodyUse::Document { bytes_max, .. } => S3Error::from(ErrorCode::MaxMessageLengthExceeded)
            .with("MaxMessageLengthBytes", bytes_max.to_string()),
        BodyUse::Object => S3Error::too_large(bytes, limits::PUT_BYTES_MAX),
        BodyUse::Form { bytes_max, .. } => S3Error::too_large(bytes, bytes_max),
    }
}

#[cfg(test)]
mod tests;
