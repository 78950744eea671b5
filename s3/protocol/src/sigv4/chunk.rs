//! Signatures of aws-chunked chunks and trailers. Each signature is chained to the previous one, starting
//! with the request's signature.

use super::Credential;
use super::canonical::push_hex;
use super::keys::SigningKey;
use super::mismatch::SignedRequest;
use crate::error::Result;
use crate::sha256::sha256;
use std::sync::Arc;
use subtle::ConstantTimeEq;

/// Verifies the chain of chunk signatures of one body.
#[derive(Clone, derive_more::Debug)]
#[debug("ChunkSigner(..)")]
pub struct ChunkSigner {
    key: SigningKey,
    /// `timestamp \n scope \n`
    context: String,
    previous: String,
    request: Arc<SignedRequest>,
}

impl ChunkSigner {
    pub(super) fn new(key: SigningKey, credential: &Credential, seed: String) -> Self {
        let scope = &credential.full_scope[credential.access_key_bytes + 1..];
        Self {
            key,
            context: format!("{}\n{scope}\n", credential.timestamp),
            previous: seed,
            request: Arc::new(SignedRequest::of(credential)),
        }
    }

    /// Verifies a chunk's signature, given the SHA-256 of its data. Fails with SignatureDoesNotMatch.
    pub fn verify_chunk(&mut self, data_sha256: &[u8; 32], signature: &[u8]) -> Result<()> {
        let mut text = self.start("AWS4-HMAC-SHA256-PAYLOAD\n");
        push_hex(&mut text, &sha256(b""));
        text.push('\n');
        push_hex(&mut text, data_sha256);
        self.compare(&text, signature)
    }

    /// Verifies the trailer's signature, given its canonical form (`name:value\n` for each line). Fails with
    /// SignatureDoesNotMatch.
    pub fn verify_trailer(&mut self, canonical: &[u8], signature: &[u8]) -> Result<()> {
        let mut text = self.start("AWS4-HMAC-SHA256-TRAILER\n");
        push_hex(&mut text, &sha256(canonical));
        self.compare(&text, signature)
    }

    fn start(&self, algorithm: &str) -> String {
        let mut text = String::with_capacity(320);
        for part in [algorithm, &self.context, &self.previous, "\n"] {
            text.push_str(part);
        }
        text
    }

    fn compare(&mut self, string_to_sign: &str, signature: &[u8]) -> Result<()> {
        let expected =
            aws_sigv4::sign::v4::calculate_signature(self.key.as_slice(), string_to_sign.as_bytes());
        if !bool::from(expected.as_bytes().ct_eq(signature)) {
            return Err(self
                .request
                .mismatch(string_to_sign, &String::from_utf8_lossy(signature)));
        }
        self.previous = expected;
        Ok(())
    }
}
