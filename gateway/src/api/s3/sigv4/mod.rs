//! Signatures, server side: Version 4, and Version 2 where a realm takes it. In two steps, since finding the secret
//! waits for others: [`Credential::parse`] checks everything that needs no
//! secret and names the access key; the caller looks the secret up;
//! [`Credential::verify`] compares. Canonicalisation is ours, keys and
//! signatures are aws-sigv4's. No secret is looked up or kept here beyond
//! the day's signing keys.
//!
//! The service name is a parameter: `s3` for S3, `ullage` for the admin API.
//! Both follow S3's rule for paths: encoded once, never normalised.

mod canonical;
mod chunk;
mod form;
mod keys;
mod mismatch;
mod payload;
mod region;
mod version_2;

use std::borrow::Cow;
use subtle::ConstantTimeEq;

pub use chunk::ChunkSigner;
pub use form::refuse_claim;
pub use keys::SigningKeys;
pub use payload::Payload;
pub use region::signed_region;

use super::error::{ErrorCode, Result, S3Error};
use super::head::Head;
use super::limits;
use crate::time::UnixMs;
use mismatch::SignedRequest;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const SESSION_TOKEN: &str = "x-amz-security-token";
/// Bounds what signing keys are cached under, where a caller may name any region.
const REGION_BYTES_MAX: usize = 255;
const INCOMPLETE_QUERY: &str = "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, \
     X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.";

/// What every signature must be made for.
#[derive(Clone, Copy, Debug)]
pub struct Realm<'a> {
    /// This gateway's region.
    pub region: &'a str,
    /// `s3` or `ullage`.
    pub service: &'a str,
    /// Whether Signature Version 2 is taken too.
    pub version_2: bool,
}

/// How a signature is made.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Version {
    /// HMAC-SHA1, known from 2006 on.
    Two,
    /// HMAC-SHA256 with keys of the day, region and service.
    Four,
}

/// Where the signature came.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scheme {
    /// In the Authorization header.
    Header,
    /// Made beforehand, in the query of a presigned URL.
    Presigned,
    /// Made beforehand, in the fields of a form.
    Form,
}

/// A request's claim, complete but for the secret. Owns what it needs, so
/// that no other request can be verified with it.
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
    /// As other clients make it of the same words: with the path as it came, with tabs folded, or with another slash
    /// behind a bucket's name.
    other_strings_to_sign: Vec<String>,
}

/// A request whose signature held ([`Credential::verify`]), or one that makes no claim at all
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
    /// A request without credentials: whoever sent it is anonymous. Its body is what `x-amz-content-sha256` says
    /// of it, so that framing of chunks is taken off or refused, never stored.
    ///
    /// # Errors
    /// InvalidArgument for what is no kind of payload; InvalidRequest for chunks that would have to be signed.
    pub fn anonymous(head: &Head<'_>) -> Result<Self> {
        let payload = match head.amz("x-amz-content-sha256")? {
            None => Payload::Unsigned,
            Some(text) => Payload::parse(text)?,
        };
        if payload.has_signed_chunks() {
            return Err(S3Error::new(
                ErrorCode::InvalidRequest,
                "A streaming payload with signed chunks needs a signed request.",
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

    /// Who signed; `None` for an anonymous caller.
    pub fn access_key(&self) -> Option<&str> {
        self.access_key.as_deref()
    }

    /// Where the signature came; `None` for an anonymous caller.
    pub fn scheme(&self) -> Option<Scheme> {
        self.scheme
    }

    /// How the signature was made; `None` for an anonymous caller.
    pub fn version(&self) -> Option<Version> {
        self.version
    }

    /// What the signature says of the body.
    pub fn payload(&self) -> &Payload {
        &self.payload
    }

    /// For signed chunks, what verifies them: seeded with the request's own
    /// signature. Each call starts the chain anew.
    pub(super) fn chunk_signer(&self) -> Option<ChunkSigner> {
        self.signer.clone()
    }
}

/// The parts of a claim, wherever they came from.
struct Claim<'a> {
    scheme: Scheme,
    credential: &'a str,
    signed_headers: &'a str,
    signature: &'a str,
}

impl Credential {
    /// Finds and checks the request's credentials, all but the signature.
    /// `now` is the server's time.
    ///
    /// # Errors
    /// AccessDenied without credentials, for headers that act but are not
    /// signed and for presigned URLs out of time; RequestTimeTooSkewed;
    /// AuthorizationHeaderMalformed or AuthorizationQueryParametersError;
    /// InvalidRequest for Signature Version 2 where it is not taken.
    pub fn parse(head: &Head<'_>, realm: Realm<'_>, now: UnixMs) -> Result<Self> {
        Self::find(head, realm, now)?.ok_or_else(|| ErrorCode::AccessDenied.into())
    }

    /// As [`Credential::parse`]; `None` for a request that has no credentials and nothing that belongs to some.
    ///
    /// # Errors
    /// As there; for a part of credentials without the rest, what is said of malformed ones.
    pub fn find(head: &Head<'_>, realm: Realm<'_>, now: UnixMs) -> Result<Option<Self>> {
        let claim = match claim(head)? {
            None => return Ok(None),
            Some(Found::Two(_)) if !realm.version_2 => return Err(version_2_refused()),
            Some(Found::Two(claim)) => return version_2::of_request(head, &claim, now).map(Some),
            Some(Found::Four(claim)) => claim,
        };
        Self::of_claim(head, &claim, realm, now, None).map(Some)
    }

    /// As [`Credential::find`], for a request to IAM or STS: Version 4 alone, over the whole `body`, and for any region, as
    /// these services have none.
    ///
    /// # Errors
    /// As there.
    pub fn of_query_api(head: &Head<'_>, service: &str, body: &[u8], now: UnixMs) -> Result<Option<Self>> {
        match claim(head)? {
            None => Ok(None),
            Some(Found::Two(_)) => Err(version_2_refused()),
            Some(Found::Four(claim)) => {
                let region = claim.credential.rsplit('/').nth(2).unwrap_or_default();
                if region.len() > REGION_BYTES_MAX {
                    return Err(malformed(claim.scheme, "The name of the region is too long."));
                }
                let realm = Realm {
                    region,
                    service,
                    version_2: false,
                };
                let digest = hex::encode(super::sha256::sha256(body));
                Self::of_claim(head, &claim, realm, now, Some(&digest)).map(Some)
            }
        }
    }

    /// `body_digest` is the SHA-256 of a body that has been read, in place of what the head says of it.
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
        let canonical_request = |(path, folded): &(Cow<'_, str>, _)| {
            canonical::request(head, (path, *folded), claim.signed_headers, payload_text)
        };
        let string_to_sign =
            |request: &[u8]| canonical::string_to_sign(&timestamp, scope.without_key, request);
        let others = forms[1..]
            .iter()
            .map(|form| string_to_sign(&canonical_request(form)));
        let other_strings_to_sign = others.collect();
        let canonical_request = canonical_request(&forms[0]);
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

    /// The token of temporary credentials. Clients that have none may send an empty one.
    pub fn session_token(&self) -> Option<&str> {
        self.session_token.as_deref().filter(|token| !token.is_empty())
    }

    /// Whose secret [`Credential::verify`] needs.
    pub fn access_key(&self) -> &str {
        &self.full_scope[..self.access_key_bytes]
    }

    /// Compares the signature, in constant time, with the one that `secret`
    /// gives. When the access key is unknown, answer
    /// [`ErrorCode::InvalidAccessKeyId`] instead.
    ///
    /// # Errors
    /// SignatureDoesNotMatch with what was signed, as S3 shows it.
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

    /// All cover the same words. The others, if there are any, are tried when the first does not match.
    fn strings_to_sign(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.string_to_sign).chain(&self.other_strings_to_sign)
    }

    fn verify_version_2(&self, secret: &str) -> Result<()> {
        let holds = |text: &String| version_2::matches(secret, text, &self.signature);
        if self.strings_to_sign().any(holds) {
            Ok(())
        } else {
            Err(self.mismatch())
        }
    }

    /// With what verifies the chunks, if they are signed.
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

/// A claim of either version.
enum Found<'a> {
    Two(version_2::Claim<'a>),
    Four(Claim<'a>),
}

/// Where the credentials stand; `None` if there is nothing of any.
fn claim<'a>(head: &'a Head<'_>) -> Result<Option<Found<'a>>> {
    let header = head.header("authorization")?;
    let any = |names: &[&str]| names.iter().any(|name| head.has_parameter(name));
    let query = any(&["X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Signature"]);
    let version_2 = any(&["AWSAccessKeyId", "Signature"]);
    match (header, query, version_2) {
        (None, false, false) => no_claim(head).map(|()| None),
        (Some(header), false, false) => header_claim(header).map(Some),
        (None, true, false) => presigned_claim(head).map(|claim| Some(Found::Four(claim))),
        (None, false, true) => version_2::presigned_claim(head).map(|claim| Some(Found::Two(claim))),
        _ => Err(S3Error::argument(
            "Authorization",
            "",
            "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query \
             string parameter or the Authorization header should be specified",
        )),
    }
}

/// Refuses what belongs to credentials and stands without them: such a request was meant to be somebody's.
fn no_claim(head: &Head<'_>) -> Result<()> {
    let belongs = [
        "x-amz-algorithm",
        "x-amz-credential",
        "x-amz-signature",
        "x-amz-date",
        "x-amz-expires",
        "x-amz-signedheaders",
        SESSION_TOKEN,
    ];
    let mut names = head.query().iter().map(|(name, _)| name);
    if names.any(|name| belongs.iter().any(|known| name.eq_ignore_ascii_case(known))) {
        return Err(malformed(Scheme::Presigned, INCOMPLETE_QUERY));
    }
    if head.headers().contains_key(SESSION_TOKEN) {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "The request has a session token and no signature.",
        ));
    }
    Ok(())
}

fn version_2_refused() -> S3Error {
    S3Error::new(
        ErrorCode::InvalidRequest,
        "The authorization mechanism you have provided is not supported. Please use AWS4-HMAC-SHA256.",
    )
}

fn header_claim(header: &str) -> Result<Found<'_>> {
    if let Some(rest) = header.strip_prefix("AWS ") {
        return version_2::header_claim(rest).map(Found::Two);
    }
    let rest = header
        .strip_prefix(ALGORITHM)
        .filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t']));
    let Some(rest) = rest else {
        return Err(if header.starts_with("AWS") {
            version_2_refused()
        } else {
            S3Error::argument("Authorization", "", "Unsupported Authorization Type")
        });
    };
    let (mut credential, mut signed_headers, mut signature) = (None, None, None);
    for field in rest.split(',') {
        let (name, value) = field.trim().split_once('=').unwrap_or((field.trim(), ""));
        let slot = match name {
            "Credential" => &mut credential,
            "SignedHeaders" => &mut signed_headers,
            "Signature" => &mut signature,
            _ => return Err(ErrorCode::AuthorizationHeaderMalformed.into()),
        };
        if slot.replace(value).is_some() {
            return Err(ErrorCode::AuthorizationHeaderMalformed.into());
        }
    }
    match (credential, signed_headers, signature) {
        (Some(credential), Some(signed_headers), Some(signature)) => Ok(Found::Four(Claim {
            scheme: Scheme::Header,
            credential,
            signed_headers,
            signature,
        })),
        _ => Err(ErrorCode::AuthorizationHeaderMalformed.into()),
    }
}

fn presigned_claim<'a>(head: &'a Head<'_>) -> Result<Claim<'a>> {
    let required = |name| {
        head.parameter(name)?
            .ok_or_else(|| malformed(Scheme::Presigned, INCOMPLETE_QUERY))
    };
    if required("X-Amz-Algorithm")? != ALGORITHM {
        return Err(malformed(
            Scheme::Presigned,
            "X-Amz-Algorithm only supports \"AWS4-HMAC-SHA256\"",
        ));
    }
    Ok(Claim {
        scheme: Scheme::Presigned,
        credential: required("X-Amz-Credential")?,
        signed_headers: required("X-Amz-SignedHeaders")?,
        signature: required("X-Amz-Signature")?,
    })
}

struct Scope<'a> {
    access_key: &'a str,
    date: &'a str,
    without_key: &'a str,
}

/// Splits `ACCESS/date/region/service/aws4_request` from the right, as an
/// access key may hold a slash, and checks all but the date's day.
fn check_scope<'a>(claim: &Claim<'a>, realm: Realm<'_>) -> Result<Scope<'a>> {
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
        // Not hex: it can match nothing, but the caller should learn why.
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

/// The time of a header-signed request: X-Amz-Date, else Date. It must be near the server's.
fn check_clock(head: &Head<'_>, now: UnixMs) -> Result<UnixMs> {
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

/// The time of a presigned URL, which must be within its life.
fn check_presigned_time(head: &Head<'_>, now: UnixMs) -> Result<String> {
    let bad = |message: &'static str| malformed(Scheme::Presigned, message);
    let text = head.parameter("X-Amz-Date")?.unwrap_or("");
    let time = UnixMs::parse_amz_date(text)
        .ok_or_else(|| bad("X-Amz-Date must be in the ISO8601 Long Format \"yyyyMMdd'T'HHmmss'Z'\""))?;
    let expires: u64 = head
        .parameter("X-Amz-Expires")?
        .filter(|text| text.len() <= 10 && text.bytes().all(|b| b.is_ascii_digit()))
        .and_then(|text| text.parse().ok())
        .ok_or_else(|| bad("X-Amz-Expires should be a number"))?;
    if expires == 0 {
        return Err(bad("X-Amz-Expires must be at least one second"));
    }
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
    if now.seconds() > end.seconds() {
        return Err(S3Error::new(ErrorCode::AccessDenied, "Request has expired")
            .with("X-Amz-Expires", expires.to_string())
            .with("Expires", end.iso8601())
            .with("ServerTime", now.iso8601()));
    }
    Ok(time.amz_date())
}

/// Headers that carry nothing the gateway acts on: proxies and browsers add
/// them after the signature was made.
const NEVER_ACT: [&str; 2] = ["x-amz-user-agent", "x-amz-cf-id"];

/// Host and every `x-amz-…` header that acts must be covered by the
/// signature: an unsigned one could have been added by anyone on the way.
/// But clients of presigned URLs may say once more that the payload is
/// unsigned, which is how [`payload::of_request`] takes it without the header.
fn check_signed_headers(head: &Head<'_>, signed: &str, scheme: Scheme) -> Result<()> {
    let mut previous = "";
    for (index, name) in signed.split(';').enumerate() {
        // Sorted, hence without repetitions; lower case, hence comparable.
        if name <= previous
            || name.bytes().any(|b| b.is_ascii_uppercase())
            || index >= limits::SIGNED_HEADERS_MAX
        {
            return Err(malformed(
                scheme,
                "SignedHeaders must be a sorted list of names in lower case.",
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
    let unsigned = head.headers().keys().map(http::HeaderName::as_str).find(|name| {
        name.starts_with("x-amz-") && !NEVER_ACT.contains(name) && !covers(name) && !repeats_url(name)
    });
    match unsigned {
        None => Ok(()),
        Some(name) => Err(S3Error::new(
            ErrorCode::AccessDenied,
            "There were headers present in the request which were not signed",
        )
        .with("HeadersNotSigned", name)),
    }
}

#[cfg(test)]
mod tests;
