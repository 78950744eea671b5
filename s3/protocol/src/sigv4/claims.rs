//! Finds the credentials of a request in its Authorization header or in its query, without validating them.

use super::{ALGORITHM, SESSION_TOKEN, Scheme, malformed, version_2, version_2_unsupported};
use crate::error::{ErrorCode, Result, S3Error};
use crate::head::Head;

const INCOMPLETE_QUERY: &str = "Query-string authentication version 4 requires the X-Amz-Algorithm, X-Amz-Credential, \
     X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and X-Amz-Expires parameters.";

/// The unverified fields of a Version 4 signature, from the header, the query or a form.
pub(super) struct Claim<'a> {
    pub(super) scheme: Scheme,
    pub(super) credential: &'a str,
    pub(super) signed_headers: &'a str,
    pub(super) signature: &'a str,
}

/// The unverified credentials of either signature version.
pub(super) enum VersionedClaim<'a> {
    Two(version_2::Claim<'a>),
    Four(Claim<'a>),
}

/// Extracts the request's credentials. Returns `None` if it has none, not even incomplete ones.
pub(super) fn claim<'a>(head: &'a Head<'_>) -> Result<Option<VersionedClaim<'a>>> {
    let header = head.header("authorization")?;
    let any = |names: &[&str]| names.iter().any(|name| head.has_parameter(name));
    let query = any(&["X-Amz-Algorithm", "X-Amz-Credential", "X-Amz-Signature"]);
    let version_2 = any(&["AWSAccessKeyId", "Signature"]);
    match (header, query, version_2) {
        (None, false, false) => reject_partial_credentials(head).map(|()| None),
        (Some(header), false, false) => header_claim(header).map(Some),
        (None, true, false) => presigned_claim(head).map(|claim| Some(VersionedClaim::Four(claim))),
        (None, false, true) => version_2::presigned_claim(head).map(|claim| Some(VersionedClaim::Two(claim))),
        _ => Err(S3Error::argument(
            "Authorization",
            "",
            "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter, Signature query \
             string parameter or the Authorization header should be specified",
        )),
    }
}

/// Rejects signing parameters or a session token without credentials. Such a request was meant to be
/// authenticated, so it must not be treated as anonymous.
fn reject_partial_credentials(head: &Head<'_>) -> Result<()> {
    let signing_parameters = [
        "x-amz-algorithm",
        "x-amz-credential",
        "x-amz-signature",
        "x-amz-date",
        "x-amz-expires",
        "x-amz-signedheaders",
        SESSION_TOKEN,
    ];
    let mut names = head.query().iter().map(|(name, _)| name);
    if names.any(|name| {
        signing_parameters
            .iter()
            .any(|known| name.eq_ignore_ascii_case(known))
    }) {
        return Err(malformed(Scheme::Presigned, INCOMPLETE_QUERY));
    }
    if head.headers().contains_key(SESSION_TOKEN) {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "The request has a session token but no signature.",
        ));
    }
    Ok(())
}

fn header_claim(header: &str) -> Result<VersionedClaim<'_>> {
    if let Some(rest) = header.strip_prefix("AWS ") {
        return version_2::header_claim(rest).map(VersionedClaim::Two);
    }
    let rest = header
        .strip_prefix(ALGORITHM)
        .filter(|rest| rest.is_empty() || rest.starts_with([' ', '\t']));
    let Some(rest) = rest else {
        return Err(if header.starts_with("AWS") {
            version_2_unsupported()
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
        (Some(credential), Some(signed_headers), Some(signature)) => Ok(VersionedClaim::Four(Claim {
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
