//! Signature Version 4 for outgoing requests: to S3 stores, to the admin API, and on behalf of console users.

use super::Headers;
use crate::api::s3::percent::{Slash, encode};
use crate::time::UnixMs;
use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningInstructions, SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4;
use std::time::Duration;

/// A URL or a header is not well formed.
#[derive(Debug, thiserror::Error)]
#[error("the request cannot be signed: {0}")]
pub struct Unsignable(String);

fn unsignable(error: impl std::error::Error) -> Unsignable {
    Unsignable(error.to_string())
}

/// Signs by S3's rule for paths: encoded once, never normalised.
pub struct Signer<'a> {
    /// The access key ID.
    pub access_key: &'a str,
    /// The secret access key.
    pub secret_key: &'a str,
    /// The token of temporary credentials.
    pub session_token: Option<&'a str>,
    /// The region in the credential scope.
    pub region: &'a str,
    /// The service in the credential scope: `s3`, or `ullage` for the admin API.
    pub service: &'a str,
    /// The date of the signature.
    pub now: UnixMs,
}

impl Signer<'_> {
    /// Returns the headers that sign a request with this body and no other signed headers.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn headers_for_body(&self, method: &str, url: &str, body: &[u8]) -> Result<Headers, Unsignable> {
        self.headers(method, url, std::iter::empty(), SignableBody::Bytes(body))
    }

    /// The headers to add to a request.
    pub(crate) fn headers<'r>(
        &self,
        method: &'r str,
        url: &'r str,
        headers: impl Iterator<Item = (&'r str, &'r str)>,
        body: SignableBody<'r>,
    ) -> Result<Vec<(String, String)>, Unsignable> {
        let mut settings = SigningSettings::default();
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
        let request = SignableRequest::new(method, url, headers, body).map_err(unsignable)?;
        let signed = self.sign(request, settings)?;
        Ok(signed
            .headers()
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    /// The parameters, encoded and joined, with which anybody may GET `url` for the time of `life`.
    pub(crate) fn presign(&self, url: &str, life: Duration) -> Result<String, Unsignable> {
        let mut settings = SigningSettings::default();
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(life);
        let request = SignableRequest::new("GET", url, std::iter::empty(), SignableBody::UnsignedPayload);
        let signed = self.sign(request.map_err(unsignable)?, settings)?;
        Ok(query(
            signed.params().iter().map(|(name, value)| (*name, &**value)),
        ))
    }

    fn sign(
        &self,
        request: SignableRequest<'_>,
        mut settings: SigningSettings,
    ) -> Result<SigningInstructions, Unsignable> {
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let token = self.session_token.map(str::to_owned);
        let identity = Credentials::new(self.access_key, self.secret_key, token, None, "ullage").into();
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(self.region)
            .name(self.service)
            .time(self.now.to_system_time())
            .settings(settings)
            .build()
            .map_err(unsignable)?;
        let (instructions, _) = sign(request, &parameters.into())
            .map_err(unsignable)?
            .into_parts();
        Ok(instructions)
    }
}

/// The ways in which stores canonicalize header values before they verify a signature. All of them collapse runs of spaces, some
/// also tabs, and MinIO all Unicode white space. The three forms are equal for most requests.
pub(super) fn canonical_forms(headers: &Headers) -> [Headers; 3] {
    let rules: [fn(char) -> bool; 3] = [|c| c == ' ', |c| c == ' ' || c == '\t', char::is_whitespace];
    rules.map(|is_space| {
        let collapse = |(name, value): &(String, String)| {
            let words: Vec<&str> = value.split(is_space).filter(|word| !word.is_empty()).collect();
            (name.clone(), words.join(" "))
        };
        headers.iter().map(collapse).collect()
    })
}

/// Names and values as the query of a URL, without its `?`.
pub fn query<'a>(parameters: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let pair = |(name, value)| format!("{}={}", encode(name, Slash::Encode), encode(value, Slash::Encode));
    parameters.map(pair).collect::<Vec<_>>().join("&")
}

/// How a URL must write the slashes of `key`; `None` if no URL can name it. Clients resolve `.` and `..`, which would lead to
/// another key or another bucket. Between encoded slashes they stay.
pub(crate) fn slashes_of(key: &str) -> Option<Slash> {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    if is_dots(key) {
        None
    } else if key.split('/').any(is_dots) {
        Some(Slash::Encode)
    } else {
        Some(Slash::Keep)
    }
}
