//! Signature Version 2, as specified in "Signing and Authenticating REST Requests" in the S3 API reference.
//! boto3 uses it to presign URLs for non-Amazon endpoints, and older tools and forms support nothing else.
//!
//! It is an HMAC-SHA1 that covers less than Version 4: it omits the body and most query parameters, and URLs
//! have no maximum lifetime. It does cover every `x-amz-` header and every parameter that selects an
//! operation, a version or a part; see [`is_signed`].
//!
//! The holder of a URL can edit whatever it omits, so [`check_link`] accepts only URLs in which that gains nothing.

use super::checks::{EXTENSION_PREFIX, check_clock, unsigned_header};
use super::{Credential, Payload, SESSION_TOKEN, Scheme, Version};
use crate::error::{ErrorCode, Result, S3Error};
use crate::form::FormFields;
use crate::head::Head;
use crate::limits;
use crate::time::UnixMs;
use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use http::{HeaderName, HeaderValue};
use std::borrow::Cow;
use std::collections::BTreeMap;
use subtle::ConstantTimeEq;

/// The parameters that botocore and the reference sign.
const SIGNED_PARAMETERS: [&str; 35] = [
    "accelerate",
    "acl",
    "analytics",
    "cors",
    "defaultObjectAcl",
    "delete",
    "inventory",
    "lifecycle",
    "location",
    "logging",
    "metrics",
    "notification",
    "object-lock",
    "partNumber",
    "policy",
    "replication",
    "requestPayment",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-content-type",
    "response-expires",
    "restore",
    "select",
    "select-type",
    "storageClass",
    "tagging",
    "torrent",
    "uploadId",
    "uploads",
    "versionId",
    "versioning",
    "versions",
    "website",
];

/// The unverified fields of a Version 2 signature.
pub(super) struct Claim<'a> {
    access_key: &'a str,
    signature: Cow<'a, str>,
    /// The expiry of a presigned URL, in seconds since the Unix epoch.
    expires: Option<&'a str>,
}

/// Parses the `ACCESS:signature` that follows `AWS` in the Authorization header.
pub(super) fn header_claim(header: &str) -> Result<Claim<'_>> {
    let (access_key, signature) = header
        .trim()
        .rsplit_once(':')
        .ok_or_else(|| S3Error::argument("Authorization", "", "AWS authorization header is invalid"))?;
    Ok(Claim {
        access_key,
        signature: Cow::Borrowed(signature),
        expires: None,
    })
}

/// Parses the parameters of a presigned URL.
pub(super) fn presigned_claim<'a>(head: &'a Head<'_>) -> Result<Claim<'a>> {
    let required = |name| {
        head.parameter(name)?.ok_or_else(|| {
            S3Error::new(
                ErrorCode::AccessDenied,
                "Query-string authentication requires the Signature, Expires and AWSAccessKeyId parameters",
            )
        })
    };
    Ok(Claim {
        access_key: required("AWSAccessKeyId")?,
        // An unencoded plus sign has been decoded as a space.
        signature: Cow::Owned(required("Signature")?.replace(' ', "+")),
        expires: Some(required("Expires")?),
    })
}

/// Builds the credential for a request, with everything needed for verification except the secret.
pub(super) fn of_request(
    head: &Head<'_>,
    claim: &Claim<'_>,
    selects_operation: fn(&str) -> bool,
    now: UnixMs,
) -> Result<Credential> {
    check_unambiguous(head, selects_operation)?;
    let (scheme, date) = match claim.expires {
        None => (Scheme::Header, signed_date(head, now)?),
        Some(text) => {
            check_link(head)?;
            (Scheme::Presigned, check_expires(text, now)?)
        }
    };
    let payload = super::payload::of_version_2(head)?;
    let string_to_sign = |resource: &str| string_to_sign(head, date, resource, selects_operation);
    let path = resource_path(head);
    // Clients disagree on whether a bucket's path ends with a slash.
    let other = match (head.key(), path.strip_suffix('/')) {
        (Some(_), _) => None,
        (None, Some("")) => None,
        (None, Some(bare)) => Some(bare.to_owned()),
        (None, None) => Some(format!("{path}/")),
    };
    credential(
        claim,
        head.amz(SESSION_TOKEN)?,
        scheme,
        payload,
        string_to_sign(&path)?,
        other
            .as_deref()
            .map(string_to_sign)
            .transpose()?
            .into_iter()
            .collect(),
    )
}

/// Builds the credential for a form. The string to sign is the form's policy.
pub(super) fn of_form(fields: &FormFields) -> Result<Credential> {
    let claim = Claim {
        access_key: fields.require("awsaccesskeyid")?,
        signature: Cow::Borrowed(fields.require("signature")?),
        expires: None,
    };
    let policy = fields.require("policy")?.to_owned();
    credential(
        &claim,
        fields.get(SESSION_TOKEN),
        Scheme::Form,
        Payload::Unsigned,
        policy,
        Vec::new(),
    )
}

fn credential(
    claim: &Claim<'_>,
    session_token: Option<&str>,
    scheme: Scheme,
    payload: Payload,
    string_to_sign: String,
    other_strings_to_sign: Vec<String>,
) -> Result<Credential> {
    if claim.access_key.is_empty() || claim.access_key.len() > limits::ACCESS_KEY_BYTES_MAX {
        return Err(ErrorCode::InvalidAccessKeyId.into());
    }
    Ok(Credential {
        version: Version::Two,
        full_scope: claim.access_key.to_owned(),
        access_key_bytes: claim.access_key.len(),
        session_token: session_token.map(str::to_owned),
        scheme,
        timestamp: String::new(),
        signature: claim.signature.trim().to_owned(),
        payload,
        canonical_request: Vec::new(),
        string_to_sign,
        other_strings_to_sign,
    })
}

/// Returns whether `signature` is valid for `text`. The comparison is constant-time.
pub(super) fn matches(secret: &str, text: &str, signature: &str) -> bool {
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    let expected = BASE64.encode(hmac::sign(&key, text.as_bytes()));
    bool::from(expected.as_bytes().ct_eq(signature.as_bytes()))
}

/// Returns the Date value to sign. It is empty if `x-amz-date` is present, because that is signed with the
/// other `x-amz-` headers.
fn signed_date<'a>(head: &'a Head<'_>, now: UnixMs) -> Result<&'a str> {
    check_clock(head, now)?;
    if head.headers().contains_key("x-amz-date") {
        return Ok("");
    }
    Ok(head.header("date")?.unwrap_or(""))
}

/// Rejects a presigned URL that could do more than its signer meant.
///
/// A URL that lists one prefix has the same signature as one that lists the whole bucket, and botocore signs
/// `DELETE /bucket?encryption` like `DELETE /bucket`. An edited URL cannot be told from an original, so all URLs for buckets,
/// for the service and for S3 Control are rejected. In those for objects, the unsigned parameters only select a page.
fn check_link(head: &Head<'_>) -> Result<()> {
    if head.key().is_none() || head.amz("x-amz-account-id")?.is_some() {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "A presigned URL with Signature Version 2 can only address an object, because that version does not sign parameters \
             such as the prefix. Create the URL with Signature Version 4. In boto3, use Config(signature_version='s3v4').",
        ));
    }
    let mut names = head.headers().keys().map(HeaderName::as_str);
    names
        .find(|name| name.starts_with(EXTENSION_PREFIX))
        .map_or(Ok(()), |name| Err(unsigned_header(name)))
}

/// Checks that a presigned URL has not expired. There is no upper limit on the expiry.
fn check_expires(text: &str, now: UnixMs) -> Result<&str> {
    let end: u64 = text.parse().map_err(|_| {
        S3Error::new(
            ErrorCode::AccessDenied,
            "Invalid date (should be seconds since epoch)",
        )
        .with("Expires", text)
        // In a wrongly encoded URL, the text includes the following parameters, such as the session token.
        .with_private_reason("the Expires parameter is not a number of seconds")
    })?;
    if now.seconds() > end {
        return Err(S3Error::new(ErrorCode::AccessDenied, "Request has expired")
            .with("Expires", text)
            .with("ServerTime", now.iso8601()));
    }
    Ok(text)
}

/// Returns whether the signature covers a parameter. Besides the parameters that clients sign, it covers all
/// that select an operation, so that a signed request cannot be turned into a different one.
fn is_signed(name: &str, selects_operation: fn(&str) -> bool) -> bool {
    SIGNED_PARAMETERS.binary_search(&name).is_ok() || selects_operation(name)
}

/// Returns the path as sent, prefixed with the bucket for a virtual-hosted-style request.
fn resource_path(head: &Head<'_>) -> String {
    let path = match head.raw_path() {
        "" => "/",
        path => path,
    };
    match head.bucket() {
        Some(bucket) if head.is_virtual_host() => format!("/{bucket}{path}"),
        _ => path.to_owned(),
    }
}

/// Rejects parameters that would look like multiple parameters or headers in the string to sign. That string
/// contains them decoded, so a different request could otherwise have the same signature.
fn check_unambiguous(head: &Head<'_>, selects_operation: fn(&str) -> bool) -> Result<()> {
    let hides_another = |value: &str| {
        let mut more = value.split('&').skip(1);
        more.any(|pair| is_signed(pair.split('=').next().unwrap_or(pair), selects_operation))
    };
    for (name, value) in head.query() {
        let is_header = is_amz(name) || ["content-md5", "content-type"].contains(&name.as_ref());
        let is_unambiguous = if is_header {
            HeaderName::from_bytes(name.as_bytes()).is_ok()
                && HeaderValue::from_bytes(value.as_bytes()).is_ok()
        } else {
            !is_signed(name, selects_operation) || !hides_another(value)
        };
        if !is_unambiguous {
            let message = "This value cannot be signed unambiguously with Signature Version 2. Use Signature Version 4.";
            return Err(S3Error::argument(name, value, message));
        }
    }
    Ok(())
}

fn is_amz(name: &str) -> bool {
    name.get(..6)
        .is_some_and(|start| start.eq_ignore_ascii_case("x-amz-"))
}

fn string_to_sign(
    head: &Head<'_>,
    date: &str,
    path: &str,
    selects_operation: fn(&str) -> bool,
) -> Result<String> {
    // Presigners move headers into the query but still sign them as headers.
    let standard = |name: &'static str| -> Result<&str> { Ok(head.header_or_parameter(name)?.unwrap_or("")) };
    let mut out = format!(
        "{}\n{}\n{}\n{date}\n",
        head.method(),
        standard("content-md5")?,
        standard("content-type")?
    );
    for (name, value) in amz_headers(head) {
        out.push_str(&name);
        out.push(':');
        out.push_str(&value);
        out.push('\n');
    }
    out.push_str(path);
    let mut parameters: Vec<_> = head
        .query()
        .iter()
        .filter(|(name, _)| is_signed(name, selects_operation))
        .collect();
    parameters.sort_by_key(|(name, _)| name);
    for (index, (name, value)) in parameters.into_iter().enumerate() {
        out.push(if index == 0 { '?' } else { '&' });
        out.push_str(name);
        if !value.is_empty() {
            out.push('=');
            out.push_str(value);
        }
    }
    Ok(out)
}

/// Collects all `x-amz-` headers and query parameters, sorted by name, joining the values of a repeated name.
fn amz_headers(head: &Head<'_>) -> BTreeMap<String, String> {
    let mut found = BTreeMap::<String, String>::new();
    let mut add = |name: &str, value: &str| {
        found
            .entry(name.to_ascii_lowercase())
            .and_modify(|values| {
                values.push(',');
                values.push_str(value.trim());
            })
            .or_insert_with(|| value.trim().to_owned());
    };
    for (name, value) in head.headers() {
        if name.as_str().starts_with("x-amz-") {
            add(name.as_str(), &String::from_utf8_lossy(value.as_bytes()));
        }
    }
    for (name, value) in head.query() {
        if is_amz(name) {
            add(name, value);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::head::Endpoint;
    use crate::sigv4::{Realm, SigningKeys};
    use crate::testing::parts;

    /// The credentials from the reference's examples.
    const ACCESS_KEY: &str = "AKIAIOSFODNN7EXAMPLE";

    const SECRET: &str = "wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY";

    const HOST: &str = "awsexamplebucket1.us-west-1.s3.amazonaws.com";

    const REALM: Realm<'_> = Realm {
        region: "us-west-1",
        service: "s3",
        version_2: Some(|_| false),
    };

    fn authenticate(
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        now: &str,
    ) -> Result<super::super::Authenticated> {
        let parts = parts(method, target, headers);
        let endpoint = Endpoint::new(["us-west-1.s3.amazonaws.com"]);
        let head = Head::parse(&parts, &endpoint)?;
        let now = UnixMs::parse_amz_date(now).expect("invalid test date");
        let credential = Credential::parse(&head, REALM, now)?;
        assert_eq!(credential.access_key(), ACCESS_KEY);
        credential.verify(SECRET, &SigningKeys::new())
    }

    #[test]
    fn accepts_reference_examples_and_rejects_additions() {
        let host = ("host", HOST);
        let signed = |signature: &str| format!("AWS {ACCESS_KEY}:{signature}");
        let check = |method: &str, target: &str, headers: &[(&str, &str)], signature: &str, now: &str| {
            let authorization = signed(signature);
            let all: Vec<_> = [host, ("authorization", authorization.as_str())]
                .into_iter()
                .chain(headers.iter().copied())
                .collect();
            let got = authenticate(method, target, &all, now).expect(target);
            assert_eq!(got.scheme(), Some(Scheme::Header));
            let code = |target: &str, headers: &[(&str, &str)]| {
                let result = authenticate(method, target, headers, now);
                result.map(|_| ()).map_err(|error| error.code())
            };
            let acl_parameter = if target.contains('?') { "&acl" } else { "?acl" };
            assert_eq!(
                code(&format!("{target}{acl_parameter}"), &all),
                Err(ErrorCode::SignatureDoesNotMatch)
            );
            for added in [
                ("x-amz-acl", "public-read-write"),
                ("x-amz-copy-source", "/other/key"),
            ] {
                let more: Vec<_> = all.iter().copied().chain([added]).collect();
                assert_eq!(code(target, &more), Err(ErrorCode::SignatureDoesNotMatch));
                let parameter = format!(
                    "{target}{}{}={}",
                    if target.contains('?') { '&' } else { '?' },
                    added.0,
                    added.1
                );
                assert_eq!(code(&parameter, &all), Err(ErrorCode::SignatureDoesNotMatch));
            }
        };
        check(
            "GET",
            "/photos/puppy.jpg",
            &[("date", "Tue, 27 Mar 2007 19:36:42 +0000")],
            "qgk2+6Sv9/oM7G3qLEjTH1a1l1g=",
            "20070327T193642Z",
        );
        check(
            "PUT",
            "/photos/puppy.jpg",
            &[
                ("content-type", "image/jpeg"),
                ("content-length", "94328"),
                ("date", "Tue, 27 Mar 2007 21:15:45 +0000"),
            ],
            "iqRzw+ileNPu1fhspnRs8nOjjIA=",
            "20070327T211545Z",
        );
        check(
            "GET",
            "/?prefix=photos&max-keys=50&marker=puppy",
            &[("date", "Tue, 27 Mar 2007 19:42:41 +0000")],
            "m0WP8eCtspQl5Ahe6L1SozdX9YA=",
            "20070327T194241Z",
        );
        // A skewed clock.
        let late = authenticate(
            "GET",
            "/photos/puppy.jpg",
            &[
                host,
                ("authorization", &signed("qgk2+6Sv9/oM7G3qLEjTH1a1l1g=")),
                ("date", "Tue, 27 Mar 2007 19:36:42 +0000"),
            ],
            "20070327T203642Z",
        );
        assert_eq!(late.unwrap_err().code(), ErrorCode::RequestTimeTooSkewed);
    }

    /// The URL was generated by botocore's `HmacV1QueryAuth`, which moves headers into the query.
    #[test]
    fn botocore_presigned_urls_are_valid_until_they_expire() {
        let target = "/cask/a%20key%2B?versionId=v1&AWSAccessKeyId=AKIAIOSFODNN7EXAMPLE&Signature=@&x-amz-meta-vat=7\
                      &content-type=text%2Fplain&Expires=1445416080";
        let text = "PUT\n\ntext/plain\n1445416080\nx-amz-meta-vat:7\n/cask/a%20key%2B?versionId=v1";
        let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, SECRET.as_bytes());
        let signature = BASE64.encode(hmac::sign(&key, text.as_bytes()));
        let encoded = signature
            .replace('+', "%2B")
            .replace('/', "%2F")
            .replace('=', "%3D");
        let host = [("host", "localhost:9000")];
        let at = |target: &str, now: &str| {
            authenticate("PUT", target, &host, now)
                .map(|got| got.scheme())
                .map_err(|error| error.code())
        };
        let good = target.replace('@', &encoded);
        assert_eq!(at(&good, "20151021T082759Z"), Ok(Some(Scheme::Presigned)));
        assert_eq!(at(&good, "20151021T082801Z"), Err(ErrorCode::AccessDenied));
        // These are different requests with the same string to sign.
        for (original, smuggled) in [
            ("?versionId=v1&", "?response-expires=a%26versionId%3Dv1&"),
            ("&x-amz-meta-vat=7", "&x-amz-acl%3Aprivate%0Ax-amz-meta-vat=7"),
            ("&x-amz-meta-vat=7", "&x-amz-acl=private%0Ax-amz-meta-vat%3A7"),
        ] {
            let other = good.replace(original, smuggled);
            assert_eq!(
                at(&other, "20151021T082759Z"),
                Err(ErrorCode::InvalidArgument),
                "{other}"
            );
        }
        let longer = good.replace("1445416080", "1445416081");
        assert_eq!(
            at(&longer, "20151021T082759Z"),
            Err(ErrorCode::SignatureDoesNotMatch)
        );
    }
}
