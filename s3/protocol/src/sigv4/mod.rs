//! Server-side verification of Signature Version 4, and of Version 2 in realms that accept it.
//!
//! Verification has two steps, because looking up the secret can wait on other services.
//! [`Credential::parse`] checks everything that does not need the secret and extracts the access key. The
//! caller then looks up the secret and passes it to [`Credential::verify`], which compares the signatures.
//! Canonicalization is implemented here; key derivation and signing come from aws-sigv4. This module never
//! looks up or stores secrets, apart from caching the daily signing keys.
//!
//! The service name is a parameter: `s3` for S3 and `ullage` for the admin API. Both follow S3's rule for
//! paths, which are encoded once and never normalized.

mod canonical;
mod checks;
mod chunk;
mod claims;
mod form;
mod keys;
mod mismatch;
mod payload;
mod region;
mod version_2;

pub use chunk::ChunkSigner;
pub use form::reject_head_credentials;
pub use keys::SigningKeys;
pub use payload::Payload;
pub use region::signed_region;

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::time::UnixMs;
use checks::{check_clock, check_presigned_time, check_scope, check_signed_headers};
use claims::{Claim, VersionedClaim, claim};
use mismatch::SignedRequest;
use std::borrow::Cow;
use subtle::ConstantTimeEq;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SESSION_TOKEN: &str = "x-amz-security-token";
/// Limits the size of the signing key cache's keys for APIs that accept any region.
const REGION_BYTES_MAX: usize = 255;

/// The region and service that a signature must be scoped to.
#[derive(Clone, Copy, Debug)]
pub struct Realm<'a> {
    /// This gateway's region.
    pub region: &'a str,
    /// `s3` or `ullage`.
    pub service: &'a str,
    /// `Some` if Signature Version 2 is accepted too. The function returns whether a query parameter selects an operation:
    /// Version 2 signs only some parameters, and must cover all of those.
    pub version_2: Option<fn(&str) -> bool>,
}

/// The signature version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// HMAC-SHA1, in use since 2006.
    Two,
    /// HMAC-SHA256, with a key derived from the date, region and service.
    Four,
}

/// Where the request carries its signature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// In the Authorization header.
    Header,
    /// In the query of a presigned URL.
    Presigned,
    /// In the fields of a presigned POST form.
    Form,
}

/// A request's parsed credentials, with everything needed for verification except the secret. It owns its
/// data, so that it cannot be used to verify a different request.
#[derive(Debug)]
pub struct Credential {
    version: Version,
    /// `ACCESS/20130524/us-east-1/s3/aws4_request`
    full_scope: String,
    access_key_bytes: usize,
    session_token: Option<String>,
    scheme: Scheme,
    timestamp: String,
    signature: String,
    payload: Payload,
    canonical_request: Vec<u8>,
    string_to_sign: String,
    /// Variants that other clients compute for the same request: with the path as sent, with tabs folded, or
    /// with or without a slash after the bucket name.
    other_strings_to_sign: Vec<String>,
}

/// A request whose signature has been verified ([`Credential::verify`]), or one without any credentials
/// ([`Authenticated::anonymous`]).
#[derive(Debug)]
pub struct Authenticated {
    access_key: Option<String>,
    scheme: Option<Scheme>,
    version: Option<Version>,
    payload: Payload,
    signer: Option<ChunkSigner>,
}

impl Authenticated {
    /// Accepts a request without credentials as anonymous. `x-amz-content-sha256` still describes the body,
    /// so that aws-chunked framing is either decoded or rejected, and never stored.
    ///
    /// # Errors
    /// InvalidArgument for an unknown payload type; InvalidRequest for a payload with signed chunks.
    pub fn anonymous(head: &Head<'_>) -> Result<Self> {
        let payload = match head.amz("x-amz-content-sha256")? {
            None => Payload::Unsigned,
            Some(text) => Payload::parse(text)?,
        };
        if payload.has_signed_chunks() {
            return Err(S3Error::invalid_request(
                "A streaming payload with signed chunks requires a signed request.",
            ));
        }
        Ok(Self {
            access_key: None,
            scheme: None,
            version: None,
            payload,
            signer: None,
        })
    }

    /// Returns the signer's access key, or `None` for an anonymous caller.
    #[inline]
    pub fn access_key(&self) -> Option<&str> {
        self.access_key.as_deref()
    }

    /// Returns where the request carried its signature, or `None` for an anonymous caller.
    #[inline]
    pub fn scheme(&self) -> Option<Scheme> {
        self.scheme
    }

    /// Returns the signature version, or `None` for an anonymous caller.
    #[inline]
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// Returns how the signature covers the body.
    #[inline]
    pub fn payload(&self) -> &Payload {
        &self.payload
    }

    /// Returns a verifier for signed chunks, seeded with the request's signature. Each call starts a new
    /// chain.
    pub(crate) fn chunk_signer(&self) -> Option<ChunkSigner> {
        self.signer.clone()
    }
}

impl Credential {
    /// Extracts the request's credentials and validates everything except the signature. `now` is the
    /// server's time.
    ///
    /// # Errors
    /// AccessDenied for missing credentials, for unsigned headers that affect the request, and for presigned
    /// URLs outside their validity period; RequestTimeTooSkewed; AuthorizationHeaderMalformed or
    /// AuthorizationQueryParametersError; InvalidRequest for Signature Version 2 if the realm does not accept
    /// it.
    pub fn parse(head: &Head<'_>, realm: Realm<'_>, now: UnixMs) -> Result<Self> {
        Self::find(head, realm, now)?.ok_or_else(|| ErrorCode::AccessDenied.into())
    }

    /// Like [`Credential::parse`], but returns `None` if the request has no credentials, not even incomplete
    /// ones.
    ///
    /// # Errors
    /// The same as [`Credential::parse`]. Incomplete credentials are reported as malformed.
    pub fn find(head: &Head<'_>, realm: Realm<'_>, now: UnixMs) -> Result<Option<Self>> {
        let claim = match claim(head)? {
            None => return Ok(None),
            Some(VersionedClaim::Two(claim)) => {
                let selects_operation = realm.version_2.ok_or_else(version_2_unsupported)?;
                return version_2::of_request(head, &claim, selects_operation, now).map(Some);
            }
            Some(VersionedClaim::Four(claim)) => claim,
        };
        Self::of_claim(head, &claim, realm, now, None).map(Some)
    }

    /// Like [`Credential::find`], for a request to IAM or STS. Only Version 4 is accepted, and the signature
    /// must cover the whole `body`. Any region is accepted, because these services are global.
    pub fn of_query_api(head: &Head<'_>, service: &str, body: &[u8], now: UnixMs) -> Result<Option<Self>> {
        match claim(head)? {
            None => Ok(None),
            Some(VersionedClaim::Two(_)) => Err(version_2_unsupported()),
            Some(VersionedClaim::Four(claim)) => {
                let region = claim.credential.rsplit('/').nth(2).unwrap_or_default();
                if region.len() > REGION_BYTES_MAX {
                    return Err(malformed(claim.scheme, "The region name is too long."));
                }
                let realm = Realm {
                    region,
                    service,
                    version_2: None,
                };
                let digest = hex::encode(super::sha256::sha256(body));
                Self::of_claim(head, &claim, realm, now, Some(&digest)).map(Some)
            }
        }
    }

    /// If the body has already been read, `body_digest` is its SHA-256 and replaces the payload hash from the
    /// head.
    fn of_claim(
        head: &Head<'_>,
        claim: &Claim<'_>,
        realm: Realm<'_>,
        now: UnixMs,
        body_digest: Option<&str>,
    ) -> Result<Self> {
        let scope = check_scope(claim, realm)?;
        let timestamp = match claim.scheme {
            Scheme::Header => check_clock(head, now)?.amz_date(),
            Scheme::Presigned | Scheme::Form => check_presigned_time(head, now)?,
        };
        if scope.date != &timestamp[..8] {
            return Err(malformed(
                claim.scheme,
                format!(
                    "Invalid credential date \"{}\". This date is not the same as X-Amz-Date: \"{}\".",
                    scope.date,
                    &timestamp[..8]
                ),
            ));
        }
        check_signed_headers(head, claim.signed_headers, claim.scheme)?;
        let (payload, payload_text) = match body_digest {
            Some(digest) => (Payload::parse(digest)?, digest),
            None => payload::of_request(head, claim.scheme)?,
        };
        let forms = canonical::forms(head, claim.signed_headers);
        let canonical_request = |host: &str, (path, folded): &(Cow<'_, str>, _)| {
            canonical::request(head, host, (path, *folded), claim.signed_headers, payload_text)
        };
        let string_to_sign =
            |request: &[u8]| canonical::string_to_sign(&timestamp, scope.without_key, request);
        let others = std::iter::once(head.host())
            .chain(head.proxy_host())
            .flat_map(|host| forms.iter().map(move |form| (host, form)))
            .skip(1)
            .map(|(host, form)| string_to_sign(&canonical_request(host, form)));
        let other_strings_to_sign = others.collect();
        let canonical_request = canonical_request(head.host(), &forms[0]);
        let string_to_sign = string_to_sign(&canonical_request);
        Ok(Self {
            version: Version::Four,
            full_scope: claim.credential.to_owned(),
            access_key_bytes: scope.access_key.len(),
            scheme: claim.scheme,
            timestamp,
            signature: claim.signature.to_owned(),
            payload,
            canonical_request,
            string_to_sign,
            other_strings_to_sign,
            session_token: head.amz(SESSION_TOKEN)?.map(str::to_owned),
        })
    }

    /// Returns the session token of temporary credentials. Clients without one may send an empty token, which
    /// is ignored.
    #[inline]
    pub fn session_token(&self) -> Option<&str> {
        self.session_token.as_deref().filter(|token| !token.is_empty())
    }

    /// Returns the access key whose secret [`Credential::verify`] needs.
    #[inline]
    pub fn access_key(&self) -> &str {
        &self.full_scope[..self.access_key_bytes]
    }

    /// Compares the signature with the one computed from `secret`, in constant time. If the access key is
    /// unknown, the caller should return [`ErrorCode::InvalidAccessKeyId`] instead.
    ///
    /// # Errors
    /// SignatureDoesNotMatch, including the string to sign, as in S3.
    pub fn verify(self, secret: &str, keys: &SigningKeys) -> Result<Authenticated> {
        let signer = match self.version {
            Version::Two => self.verify_version_2(secret).map(|()| None),
            Version::Four => self.verify_version_4(secret, keys),
        }?;
        Ok(Authenticated {
            access_key: Some(self.access_key().to_owned()),
            scheme: Some(self.scheme),
            version: Some(self.version),
            payload: self.payload,
            signer,
        })
    }

    /// Returns the candidate strings to sign, which all describe the same request. The variants are tried
    /// only if the first does not match.
    fn strings_to_sign(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.string_to_sign).chain(&self.other_strings_to_sign)
    }

    fn verify_version_2(&self, secret: &str) -> Result<()> {
        let is_match = |text: &String| version_2::matches(secret, text, &self.signature);
        if self.strings_to_sign().any(is_match) {
            Ok(())
        } else {
            Err(self.mismatch())
        }
    }

    /// On success, returns the chunk verifier if the payload has signed chunks.
    fn verify_version_4(&self, secret: &str, keys: &SigningKeys) -> Result<Option<ChunkSigner>> {
        let key = keys.signing_key(&self.full_scope, secret)?;
        let expected = self
            .strings_to_sign()
            .map(|text| aws_sigv4::sign::v4::calculate_signature(key.as_slice(), text.as_bytes()))
            .find(|expected| bool::from(expected.as_bytes().ct_eq(self.signature.as_bytes())));
        let Some(expected) = expected else {
            return Err(self.mismatch());
        };
        Ok(self
            .payload
            .has_signed_chunks()
            .then(|| ChunkSigner::new(key, self, expected)))
    }

    fn mismatch(&self) -> S3Error {
        SignedRequest::of(self).mismatch(&self.string_to_sign, &self.signature)
    }
}

fn malformed(scheme: Scheme, message: impl Into<std::borrow::Cow<'static, str>>) -> S3Error {
    let code = match scheme {
        Scheme::Header => ErrorCode::AuthorizationHeaderMalformed,
        Scheme::Presigned | Scheme::Form => ErrorCode::AuthorizationQueryParametersError,
    };
    S3Error::new(code, message)
}

fn version_2_unsupported() -> S3Error {
    S3Error::invalid_request(
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.",
    )
}

#[cfg(test)]
mod tests;
