//! Signature Version 4 on requests that the gateway makes: to other stores, and for users of the console.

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
pub(crate) struct Unsignable(String);

fn unsignable(error: impl std::error::Error) -> Unsignable {
    Unsignable(error.to_string())
}

/// Signs by S3's rule for paths: encoded once, never normalised.
pub(crate) struct Signer<'a> {
    pub(crate) access_key: &'a str,
    pub(crate) secret_key: &'a str,
    pub(crate) region: &'a str,
    pub(crate) service: &'a str,
    pub(crate) now: UnixMs,
}

impl Signer<'_> {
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
        let identity = Credentials::new(self.access_key, self.secret_key, None, None, "gateway").into();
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

/// Names and values as the query of a URL, without its `?`.
pub(crate) fn query<'a>(parameters: impl Iterator<Item = (&'a str, &'a str)>) -> String {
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
