//! Test requests signed by aws-sigv4, whose canonicalization is independent of this crate's.
//!
//! The gateway's unit tests compile this file too, so it refers to this crate by name.

#![allow(clippy::unwrap_used)] // A malformed test request should panic.

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SignatureLocation,
    SigningSettings, UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4;
use http::request::Parts;
use std::time::Duration;
use ullage_s3_protocol::error::{ErrorCode, Result};
use ullage_s3_protocol::head::{Endpoint, Head};
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::percent;
use ullage_s3_protocol::sigv4::{Authenticated, Credential, Realm, SigningKeys};
use ullage_s3_protocol::time::UnixMs;

const ACCESS_KEY: &str = "AKULLAGE";
pub const SECRET: &str = "secret/of+the=tests";
const REALM: Realm<'_> = Realm {
    region: "eu-west-7",
    service: "s3",
    version_2: None,
};

/// Returns the fixed timestamp of all test requests.
pub fn now() -> UnixMs {
    UnixMs(1_445_412_480_000)
}

/// Signs a request, adding `host` and an unsigned payload header if they are missing. If `presigned` is set,
/// the signature is placed in the query.
pub fn signed(method: &str, target: &str, headers: &[(&str, &str)], presigned: Option<Duration>) -> Parts {
    let mut headers = headers.to_vec();
    if !headers.iter().any(|(name, _)| *name == "host") {
        headers.push(("host", "localhost:9000"));
    }
    let host = headers
        .iter()
        .find(|(name, _)| *name == "host")
        .map_or("", |(_, value)| value);
    let payload = headers
        .iter()
        .find(|(name, _)| *name == "x-amz-content-sha256")
        .map(|(_, value)| *value);
    let body = match payload {
        Some(text) => SignableBody::Precomputed(text.to_owned()),
        None => SignableBody::UnsignedPayload,
    };
    let mut settings = SigningSettings::default();
    settings.percent_encoding_mode = PercentEncodingMode::Single;
    settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
    if let Some(ttl) = presigned {
        settings.signature_location = SignatureLocation::QueryParams;
        settings.expires_in = Some(ttl);
    } else {
        settings.payload_checksum_kind = PayloadChecksumKind::XAmzSha256;
    }
    let identity = Credentials::new(ACCESS_KEY, SECRET, None, None, "tests").into();
    let params = v4::SigningParams::builder()
        .identity(&identity)
        .region(REALM.region)
        .name(REALM.service)
        .time(now().to_system_time())
        .settings(settings)
        .build()
        .unwrap();
    let url = format!("http://{host}{target}");
    let request = SignableRequest::new(method, url, headers.iter().copied(), body).unwrap();
    let (instructions, _) = sign(request, &params.into()).unwrap().into_parts();
    let (new_headers, parameters) = instructions.into_parts();

    let mut target = target.to_owned();
    for (name, value) in parameters {
        target.push(if target.contains('?') { '&' } else { '?' });
        target.push_str(name);
        target.push('=');
        percent::encode_into(&mut target, value.as_bytes(), percent::Slash::Encode);
    }
    let mut builder = http::Request::builder().method(method).uri(target);
    for (name, value) in &headers {
        builder = builder.header(*name, http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    for header in new_headers
        .iter()
        .filter(|header| !headers.iter().any(|(name, _)| *name == header.name()))
    {
        builder = builder.header(header.name(), header.value());
    }
    builder.body(()).unwrap().into_parts().0
}

/// Builds an unsigned request from a method, a target and headers.
pub fn parts(method: &str, target: &str, headers: &[(&str, &str)]) -> Parts {
    let mut builder = http::Request::builder().method(method).uri(target);
    if !headers.iter().any(|(name, _)| name.eq_ignore_ascii_case("host")) {
        builder = builder.header("host", "localhost:9000");
    }
    for (name, value) in headers {
        builder = builder.header(*name, http::HeaderValue::from_bytes(value.as_bytes()).unwrap());
    }
    builder.body(()).unwrap().into_parts().0
}

/// Verifies a request created by [`signed`].
pub fn authenticate(head: &Head<'_>) -> Result<Authenticated> {
    let credential = Credential::parse(head, REALM, now())?;
    if credential.access_key() != ACCESS_KEY {
        return Err(ErrorCode::InvalidAccessKeyId.into());
    }
    credential.verify(SECRET, &SigningKeys::new())
}

/// Verifies a path-style request and parses it with `read`.
///
/// # Errors
/// The first error that a server would return, apart from those of routing.
pub fn read_signed<R>(parts: &Parts, read: fn(&Head<'_>) -> Result<R>) -> Result<R> {
    let head = Head::parse(parts, &Endpoint::default())?;
    authenticate(&head)?;
    head.bucket().map_or(Ok(()), check_bucket_name)?;
    read(&head)
}

/// Signs a request and parses it with `read`. Fails like [`read_signed`].
pub fn typed<R>(
    method: &str,
    target: &str,
    headers: &[(&str, &str)],
    read: fn(&Head<'_>) -> Result<R>,
) -> Result<R> {
    read_signed(&signed(method, target, headers, None), read)
}
