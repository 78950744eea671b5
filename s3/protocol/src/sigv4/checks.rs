//! The checks of a Version 4 signature that do not need the secret: its scope, its timestamp and its signed
//! headers.

use super::claims::Claim;
use super::{Realm, Scheme, malformed, payload};
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;
use crate::limits;
use crate::time::UnixMs;

/// Headers that the gateway ignores. They may be unsigned, because proxies and browsers add them after the
/// request is signed.
const IGNORED_HEADERS: [&str; 2] = ["x-amz-user-agent", "x-amz-cf-id"];

pub(super) struct Scope<'a> {
    pub(super) access_key: &'a str,
    pub(super) date: &'a str,
    pub(super) without_key: &'a str,
}

/// Parses `ACCESS/date/region/service/aws4_request` and validates it, except for the value of the date.
/// Splits from the right, because an access key may contain a slash.
pub(super) fn check_scope<'a>(claim: &Claim<'a>, realm: Realm<'_>) -> Result<Scope<'a>> {
    let bad = |message: String| malformed(claim.scheme, message);
    let mut fields = claim.credential.rsplitn(5, '/');
    let (Some(terminator), Some(service), Some(region), Some(date), Some(access_key)) = (
        fields.next(),
        fields.next(),
        fields.next(),
        fields.next(),
        fields.next(),
    ) else {
        return Err(bad(
            "The Credential is malformed; expecting \"<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request\"."
                .into(),
        ));
    };
    if access_key.is_empty() || access_key.len() > limits::ACCESS_KEY_BYTES_MAX {
        return Err(ErrorCode::InvalidAccessKeyId.into());
    }
    if terminator != "aws4_request" {
        return Err(bad(format!(
            "The Credential is malformed; incorrect terminal \"{terminator}\"."
        )));
    }
    // Only the signature distinguishes ListDirectoryBuckets from ListBuckets.
    if service == "s3express" {
        return Err(S3Error::new(
            ErrorCode::NotImplemented,
            "Directory buckets (S3 Express One Zone) are not implemented.",
        ));
    }
    if service != realm.service {
        return Err(bad(format!(
            "The Credential is malformed; incorrect service \"{service}\". This endpoint belongs to \"{}\".",
            realm.service
        )));
    }
    if region != realm.region {
        let message = format!("The region '{region}' is wrong; expecting '{}'", realm.region);
        return Err(bad(message).with("Region", realm.region));
    }
    if date.len() != 8 || !date.bytes().all(|b| b.is_ascii_digit()) {
        return Err(bad(format!(
            "The Credential is malformed; incorrect date format \"{date}\"."
        )));
    }
    let hex = claim
        .signature
        .bytes()
        .all(|b| b.is_ascii_digit() || (b'a'..=b'f').contains(&b));
    if claim.signature.len() != 64 || !hex {
        // Such a signature can never match, but a specific error is more useful to the client.
        return Err(bad(
            "The Signature is malformed; expecting 64 lower case hex digits.".into(),
        ));
    }
    Ok(Scope {
        access_key,
        date,
        without_key: &claim.credential[access_key.len() + 1..],
    })
}

/// Returns the timestamp of a header-signed request, from X-Amz-Date or else Date. It must be within the
/// allowed clock skew.
pub(super) fn check_clock(head: &Head<'_>, now: UnixMs) -> Result<UnixMs> {
    let text = head.header("x-amz-date")?.or(head.header("date")?);
    let time = text.and_then(|t| UnixMs::parse_amz_date(t).or_else(|| UnixMs::parse_http_date(t)));
    let Some(time) = time else {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "AWS authentication requires a valid Date or x-amz-date header",
        ));
    };
    if time.seconds().abs_diff(now.seconds()) > limits::CLOCK_SKEW_SECONDS {
        return Err(S3Error::from(ErrorCode::RequestTimeTooSkewed)
            .with("RequestTime", time.amz_date())
            .with("ServerTime", now.iso8601())
            .with(
                "MaxAllowedSkewMilliseconds",
                (limits::CLOCK_SKEW_SECONDS * 1000).to_string(),
            ));
    }
    Ok(time)
}

/// Returns the timestamp of a presigned URL, after checking that the URL is currently valid.
pub(super) fn check_presigned_time(head: &Head<'_>, now: UnixMs) -> Result<String> {
    let bad = |message: &'static str| malformed(Scheme::Presigned, message);
    let text = head.parameter("X-Amz-Date")?.unwrap_or("");
    let time = UnixMs::parse_amz_date(text)
        .ok_or_else(|| bad("X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\""))?;
    let expires: u64 = head
        .parameter("X-Amz-Expires")?
        .filter(|text| text.len() <= 10 && text.bytes().all(|b| b.is_ascii_digit()))
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| bad("X-Amz-Expires should be a number"))?;
    if expires > limits::PRESIGNED_SECONDS_MAX {
        return Err(bad(
            "X-Amz-Expires must be less than a week (in seconds); that is, the given X-Amz-Expires must be \
             less than 604800 seconds",
        ));
    }
    if time.seconds() > now.seconds() + limits::CLOCK_SKEW_SECONDS {
        return Err(S3Error::new(ErrorCode::AccessDenied, "Request is not yet valid")
            .with("ServerTime", now.iso8601()));
    }
    let end = UnixMs::from_seconds(time.seconds() + expires);
    if expires == 0 || now.seconds() > end.seconds() {
        return Err(S3Error::new(ErrorCode::AccessDenied, "Request has expired")
            .with("X-Amz-Expires", expires.to_string())
            .with("Expires", end.iso8601())
            .with("ServerTime", now.iso8601()));
    }
    Ok(time.amz_date())
}

/// The prefix of Ullage's own headers. They can widen a request, as from one key to a prefix, so the holder of a presigned URL
/// must not add them. Clients that sign each request cannot always sign custom headers, and hold the secret key anyway.
pub(super) const EXTENSION_PREFIX: &str = "x-ullage-";

/// Checks that the signature covers Host and every `x-amz-…` header that affects the request, because an
/// unsigned header could have been added in transit. As an exception, clients of presigned URLs may add a
/// header that declares the payload unsigned, which is what [`payload::of_request`] assumes without it.
pub(super) fn check_signed_headers(head: &Head<'_>, signed: &str, scheme: Scheme) -> Result<()> {
    let mut previous = "";
    for (index, name) in signed.split(';').enumerate() {
        // Strict ordering rules out duplicates, and lower case makes the names comparable.
        if name <= previous
            || name.bytes().any(|b| b.is_ascii_uppercase())
            || index >= limits::SIGNED_HEADERS_MAX
        {
            return Err(malformed(
                scheme,
                "SignedHeaders must be a sorted list of lower-case header names.",
            ));
        }
        previous = name;
    }
    let covers = |name: &str| signed.split(';').any(|known| known == name);
    if !covers("host") {
        return Err(malformed(scheme, "SignedHeaders must contain the host header."));
    }
    let repeats_url = |name: &str| {
        let mut values = head.headers().get_all(name).iter();
        scheme == Scheme::Presigned
            && name == payload::HEADER
            && values.all(|value| value.as_bytes() == payload::UNSIGNED.as_bytes())
    };
    let needs_signature = |name: &str| match name.starts_with("x-amz-") {
        true => !IGNORED_HEADERS.contains(&name) && !repeats_url(name),
        false => scheme == Scheme::Presigned && name.starts_with(EXTENSION_PREFIX),
    };
    let mut names = head.headers().keys().map(http::HeaderName::as_str);
    names
        .find(|name| needs_signature(name) && !covers(name))
        .map_or(Ok(()), |name| Err(unsigned_header(name)))
}

pub(super) fn unsigned_header(name: &str) -> S3Error {
    S3Error::new(
        ErrorCode::AccessDenied,
        "There were headers present in the request which were not signed",
    )
    .with("HeadersNotSigned", name)
}
