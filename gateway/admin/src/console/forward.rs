//! Converts a browser's request into the signed request that a client of S3, IAM or the admin API would have
//! sent.

use crate::error::{AdminError, Result};
use http::Request;
use http::request::Parts;
use ullage_s3_client::signing::{self, Signer};
use ullage_s3_protocol::Head;
use ullage_s3_protocol::percent::{Slash, encode};

/// Headers that are forwarded, in addition to those matching [`FORWARDED_PREFIXES`]. Never add `Origin`: a
/// bucket's CORS rules would expose the session to other pages.
const FORWARDED_HEADERS: &[&str] = &[
    "expect",
    "range",
    "transfer-encoding",
    "user-agent",
    "x-ullage-reservation",
];
const FORWARDED_PREFIXES: &[&str] = &["content-", "if-", "x-amz-"];
/// Headers that are part of the signature. They are generated here, not forwarded.
const SIGNATURE_HEADERS: &[&str] = &["x-amz-content-sha256", "x-amz-date", "x-amz-security-token"];

/// Returns the path and query for the S3 request. The page passes the bucket and key as query parameters,
/// because browsers resolve `..` in paths.
///
/// # Errors
/// 400 for an empty name or a key without a bucket, because the request would affect more than was intended.
pub(super) fn s3_target(head: &Head<'_>) -> Result<String> {
    let path = match (head.parameter("bucket")?, head.parameter("key")?) {
        (None, None) => "/".to_owned(),
        (None | Some(""), _) => return Err(AdminError::invalid("the `bucket` parameter is missing")),
        (_, Some("")) => return Err(AdminError::invalid("the `key` parameter is empty")),
        (Some(bucket), None) => format!("/{}", encode(bucket, Slash::Encode)),
        (Some(bucket), Some(key)) => {
            format!("/{}/{}", encode(bucket, Slash::Encode), encode(key, Slash::Keep))
        }
    };
    Ok(target(&path, head, &["bucket", "key"]))
}

/// Returns `path` followed by the request's query, without the parameters in `omitted`.
pub(super) fn target(path: &str, head: &Head<'_>, omitted: &[&str]) -> String {
    let parameters = head.query().iter().map(|(name, value)| (&**name, &**value));
    match signing::query(parameters.filter(|(name, _)| !omitted.contains(name))).as_str() {
        "" => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

/// Builds and signs the request head for `target` at `host`. The signature also covers `body`, if given.
///
/// # Errors
/// 400 if the request contains something that cannot be signed.
pub(super) fn signed(
    head: &Head<'_>,
    host: &str,
    target: &str,
    signer: &Signer,
    body: Option<&[u8]>,
) -> Result<Parts> {
    let mut request = Request::builder()
        .method(head.method())
        .uri(target)
        .header("host", host);
    let mut covered = vec![("host", host)];
    for (name, value) in head
        .headers()
        .iter()
        .filter(|(name, _)| is_forwarded(name.as_str()))
    {
        request = request.header(name, value);
        if name.as_str().starts_with("x-amz-") {
            let text = std::str::from_utf8(value.as_bytes())
                .map_err(|_| AdminError::invalid(format!("the header {name} is not valid UTF-8")))?;
            covered.push((name.as_str(), text));
        }
    }
    let url = format!("http://{host}{target}");
    let payload_hash = body.map_or_else(|| signing::UNSIGNED_PAYLOAD.to_owned(), signing::sha256_hex);
    for (name, value) in signer.headers(head.method().as_str(), &url, &covered, &payload_hash)? {
        request = request.header(name, value);
    }
    let request = request
        .body(())
        .map_err(|error| AdminError::invalid(error.to_string()))?;
    Ok(request.into_parts().0)
}

fn is_forwarded(name: &str) -> bool {
    let has_prefix = FORWARDED_PREFIXES.iter().any(|prefix| name.starts_with(prefix));
    FORWARDED_HEADERS.contains(&name) || (has_prefix && !SIGNATURE_HEADERS.contains(&name))
}
