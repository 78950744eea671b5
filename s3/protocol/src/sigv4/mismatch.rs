//! The details of a SignatureDoesNotMatch error: what the client sent and what the server signed.

use super::Credential;
use super::canonical::push_hex;
use crate::error::{ErrorCode, S3Error};

/// The request that a signature belongs to.
pub(super) struct SignedRequest {
    access_key: String,
    canonical: Vec<u8>,
}

impl SignedRequest {
    pub(super) fn of(credential: &Credential) -> Self {
        Self {
            access_key: credential.access_key().to_owned(),
            canonical: credential.canonical_request.clone(),
        }
    }

    /// Builds a SignatureDoesNotMatch error for the request or one of its chunks.
    pub(super) fn mismatch(&self, string_to_sign: &str, signature: &str) -> S3Error {
        S3Error::from(ErrorCode::SignatureDoesNotMatch)
            .with("AWSAccessKeyId", &self.access_key)
            .with("StringToSign", string_to_sign)
            .with("SignatureProvided", signature)
            .with("StringToSignBytes", spaced_hex(string_to_sign.as_bytes()))
            .with("CanonicalRequest", String::from_utf8_lossy(&self.canonical))
            .with("CanonicalRequestBytes", spaced_hex(&self.canonical))
    }
}

/// Formats bytes as `47 45 54`, which reveals white space and encoding differences that XML text would hide.
fn spaced_hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 3);
    for byte in bytes {
        push_hex(&mut text, &[*byte]);
        text.push(' ');
    }
    text.pop();
    text
}
