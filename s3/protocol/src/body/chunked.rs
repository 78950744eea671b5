//! Decodes aws-chunked framing: a sequence of `size[;chunk-signature=…]\r\n data \r\n`, then a chunk of size
//! 0 and a trailer. The decoder is an incremental state machine that buffers at most one line and the
//! trailer.
//!
//! ```text
//! Size ──▶ Data ──▶ DataEnd ──▶ Size
//!   └ size 0 ──▶ Trailer ──▶ Done
//! ```

use super::wrong_length;
use crate::checksum::{Checksum, ChecksumAlgorithm};
use crate::error::{ErrorCode, Result, S3Error};
use crate::limits;
use crate::sha256::Sha256Hasher;
use crate::sigv4::ChunkSigner;
use bytes::{Buf as _, Bytes};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Size,
    Data { left: u64 },
    DataEnd,
    Trailer,
    Done,
}

#[derive(Debug)]
pub(super) struct ChunkedDecoder {
    state: State,
    line: Vec<u8>,
    /// The total size of the data, if it was declared in advance.
    decoded_length: Option<u64>,
    /// The sum of the sizes in the chunk headers seen so far.
    declared_bytes: u64,
    signing: Option<Signing>,
    has_trailer: bool,
    trailer_algorithm: Option<ChecksumAlgorithm>,
    trailer: Option<Checksum>,
    trailer_bytes: usize,
    trailer_lines: usize,
    canonical_trailer: Vec<u8>,
    trailer_verified: bool,
}

#[derive(Debug)]
struct Signing {
    signer: ChunkSigner,
    sha256: Sha256Hasher,
    signature: Vec<u8>,
    chunks: u64,
    /// The size of the most recent chunk, if it was below the minimum. Only the last data chunk may be that
    /// small.
    small_chunk_bytes: Option<u64>,
}

impl Signing {
    fn start_chunk(&mut self, size: u64, signature: &[u8]) -> Result<()> {
        self.signature.clear();
        self.signature.extend_from_slice(signature);
        self.chunks += 1;
        if let Some(small) = self.small_chunk_bytes.filter(|_| size > 0) {
            return Err(S3Error::from(ErrorCode::InvalidChunkSizeError)
                .with("Chunk", self.chunks.to_string())
                .with("BadChunkSize", small.to_string()));
        }
        self.small_chunk_bytes = (size < limits::SIGNED_CHUNK_BYTES_MIN).then_some(size);
        Ok(())
    }
}

/// Amazon returns the same error for all framing problems.
fn malformed(reason: &'static str) -> S3Error {
    S3Error::new(
        ErrorCode::IncompleteBody,
        "The request body terminated unexpectedly",
    )
    .with("Reason", reason)
}

fn bad_trailer() -> S3Error {
    ErrorCode::MalformedTrailerError.into()
}

impl ChunkedDecoder {
    pub(super) fn new(
        signer: Option<ChunkSigner>,
        decoded_length: Option<u64>,
        has_trailer: bool,
        trailer_algorithm: Option<ChecksumAlgorithm>,
    ) -> Self {
        Self {
            state: State::Size,
            line: Vec::new(),
            decoded_length,
            declared_bytes: 0,
            signing: signer.map(|signer| Signing {
                signer,
                sha256: Sha256Hasher::new(),
                signature: Vec::with_capacity(64),
                chunks: 0,
                small_chunk_bytes: None,
            }),
            has_trailer,
            trailer_algorithm,
            trailer: None,
            trailer_bytes: 0,
            trailer_lines: 0,
            canonical_trailer: Vec::new(),
            trailer_verified: false,
        }
    }

    pub(super) fn push(&mut self, mut data: Bytes, out: &mut Vec<Bytes>) -> Result<()> {
        while data.has_remaining() {
            match self.state {
                State::Data { left } => self.take_data(&mut data, left, out)?,
                State::Size => {
                    if self.take_line(&mut data, limits::CHUNK_LINE_BYTES_MAX)? {
                        self.start_chunk()?;
                    }
                }
                State::DataEnd => {
                    if self.take_line(&mut data, 2)? {
                        self.line.clear();
                        self.state = State::Size;
                    }
                }
                State::Trailer => {
                    if self.take_line(&mut data, limits::TRAILER_BYTES_MAX)? {
                        self.trailer_line()?;
                    }
                }
                State::Done => return self.skip(data.len()),
            }
        }
        Ok(())
    }

    /// Checks that the framing is complete. The final empty line is optional, because some clients omit it.
    pub(super) fn check_end(&self) -> Result<()> {
        match self.state {
            State::Done => Ok(()),
            State::Trailer if self.awaits_signature() => Err(malformed("The trailer's signature is missing")),
            State::Trailer if self.line.is_empty() => Ok(()),
            _ => Err(malformed("The aws-chunked body is truncated")),
        }
    }

    /// Returns the checksum from the trailer, after the whole body has been received.
    pub(super) fn finish(self) -> Result<Option<Checksum>> {
        self.check_end()?;
        if self.trailer_algorithm.is_some() && self.trailer.is_none() {
            return Err(bad_trailer());
        }
        Ok(self.trailer)
    }

    pub(super) fn is_signed(&self) -> bool {
        self.signing.is_some()
    }

    fn awaits_signature(&self) -> bool {
        self.signing.is_some() && self.has_trailer && !self.trailer_verified
    }

    /// As in S3, a few extra bytes are tolerated after the end. This requires a declared length, because
    /// otherwise they could be object data.
    fn skip(&mut self, bytes: usize) -> Result<()> {
        self.trailer_bytes = self.trailer_bytes.saturating_add(bytes);
        if self.decoded_length.is_none() || self.trailer_bytes > limits::TRAILER_BYTES_MAX {
            return Err(malformed("Unexpected data after the end of the aws-chunked body"));
        }
        Ok(())
    }

    fn take_data(&mut self, data: &mut Bytes, left: u64, out: &mut Vec<Bytes>) -> Result<()> {
        let take = usize::try_from(left).unwrap_or(usize::MAX).min(data.len());
        let slice = data.split_to(take);
        if let Some(signing) = &mut self.signing {
            signing.sha256.update(&slice);
        }
        out.push(slice);
        let left = left - take as u64;
        self.state = State::Data { left };
        if left == 0 {
            self.verify_chunk()?;
            self.state = State::DataEnd;
        }
        Ok(())
    }

    /// Consumes bytes up to a line feed. Returns true when `self.line` holds a complete line, without its
    /// CRLF.
    fn take_line(&mut self, data: &mut Bytes, bytes_max: usize) -> Result<bool> {
        let end = data.iter().position(|byte| *byte == b'\n');
        let take = end.map_or(data.len(), |end| end + 1);
        if self.line.len() + take > bytes_max {
            return Err(malformed(
                "A line of the aws-chunked body is malformed or too long",
            ));
        }
        self.line.extend_from_slice(&data[..take]);
        data.advance(take);
        if end.is_none() {
            return Ok(false);
        }
        self.line.pop();
        match self.line.pop() {
            Some(b'\r') => Ok(true),
            // S3's own example has a bare line feed in the trailer.
            Some(other) if self.state == State::Trailer => {
                self.line.push(other);
                Ok(true)
            }
            _ => Err(malformed("A line of the aws-chunked body does not end with CRLF")),
        }
    }

    fn start_chunk(&mut self) -> Result<()> {
        let bad = || malformed("A chunk header of the aws-chunked body is malformed");
        let line = std::mem::take(&mut self.line);
        let (size, extension) = match line.iter().position(|byte| *byte == b';') {
            Some(at) => (line[..at].trim_ascii_end(), Some(&line[at + 1..])),
            None => (&line[..], None),
        };
        let size = parse_hex(size).ok_or_else(bad)?;
        match (&mut self.signing, extension) {
            (None, None) => {}
            (Some(signing), Some(extension)) => {
                signing.start_chunk(size, parse_signature(extension).ok_or_else(bad)?)?
            }
            _ => return Err(bad()),
        }
        self.line = line;
        self.line.clear();
        self.declared_bytes = self.declared_bytes.saturating_add(size);
        if let Some(length) = self.decoded_length.filter(|length| self.declared_bytes > *length) {
            return Err(wrong_length(length, self.declared_bytes));
        }
        if size > 0 {
            self.state = State::Data { left: size };
        } else {
            self.verify_chunk()?;
            self.state = State::Trailer;
        }
        Ok(())
    }

    fn verify_chunk(&mut self) -> Result<()> {
        let Some(signing) = &mut self.signing else {
            return Ok(());
        };
        let hasher = std::mem::replace(&mut signing.sha256, Sha256Hasher::new());
        signing.signer.verify_chunk(&hasher.finish(), &signing.signature)
    }

    fn trailer_line(&mut self) -> Result<()> {
        let line = std::mem::take(&mut self.line);
        self.trailer_bytes += line.len() + 2;
        self.trailer_lines += 1;
        if self.trailer_bytes > limits::TRAILER_BYTES_MAX || self.trailer_lines > limits::TRAILER_LINES_MAX {
            return Err(bad_trailer());
        }
        if line.is_empty() {
            // S3's own example has an empty line before the signature.
            if !self.awaits_signature() {
                self.state = State::Done;
            }
            return Ok(());
        }
        if !self.has_trailer || self.trailer_verified {
            return Err(bad_trailer());
        }
        let text = std::str::from_utf8(&line).map_err(|_| bad_trailer())?;
        let (name, value) = text.split_once(':').ok_or_else(bad_trailer)?;
        let (name, value) = (name.trim().to_ascii_lowercase(), value.trim());
        match (&mut self.signing, name.as_str()) {
            (Some(signing), "x-amz-trailer-signature") => {
                signing
                    .signer
                    .verify_trailer(&self.canonical_trailer, value.as_bytes())?;
                self.trailer_verified = true;
                Ok(())
            }
            _ => self.trailer_checksum(&name, value),
        }
    }

    /// The trailer may contain only the checksum that `x-amz-trailer` declared, and only once.
    fn trailer_checksum(&mut self, name: &str, value: &str) -> Result<()> {
        let algorithm = self
            .trailer_algorithm
            .filter(|algorithm| algorithm.header() == name);
        let Some(algorithm) = algorithm.filter(|_| self.trailer.is_none()) else {
            return Err(bad_trailer());
        };
        for part in [name, ":", value, "\n"] {
            self.canonical_trailer.extend_from_slice(part.as_bytes());
        }
        let invalid = |_| S3Error::invalid_request(format!("Value for {name} trailing header is invalid."));
        self.trailer = Some(Checksum::from_base64(algorithm, value).map_err(invalid)?);
        Ok(())
    }
}

/// Parses a chunk size: 1 to 16 hex digits and nothing else.
fn parse_hex(digits: &[u8]) -> Option<u64> {
    if digits.is_empty() || digits.len() > 16 {
        return None;
    }
    digits.iter().try_fold(0_u64, |value, byte| {
        let digit = char::from(*byte).to_digit(16)?;
        Some(value << 4 | u64::from(digit))
    })
}

/// Returns the value of `chunk-signature=…`, allowing whitespace around its tokens.
fn parse_signature(extension: &[u8]) -> Option<&[u8]> {
    let rest = extension.trim_ascii().strip_prefix(b"chunk-signature")?;
    let signature = rest.trim_ascii_start().strip_prefix(b"=")?.trim_ascii_start();
    (!signature.is_empty() && !signature.contains(&b';')).then_some(signature)
}
