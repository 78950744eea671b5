//! Explains to a browser on the S3 port, and to an S3 client on the admin port, which port to use. The
//! callers are not authenticated, so the messages name only the default ports and nothing that is configured.

use http::request::Parts;
use http::{HeaderName, header};
use ullage_s3_protocol::{ErrorCode, S3Error};

/// The S3 error code with which the admin port responds to S3 clients.
pub const WRONG_PORT: &str = "WrongPort";

/// Adds the console's location to the error for a browser's unsigned `GET /`. Returns any other error
/// unchanged.
pub(super) fn explain_to_browser(error: S3Error, parts: &Parts, operation: Option<&str>) -> S3Error {
    let is_browser = operation == Some("ListBuckets")
        && parts.uri.query().is_none()
        && !parts.headers.contains_key(header::AUTHORIZATION)
        && header_text(parts, header::ACCEPT).contains("text/html");
    if !is_browser || error.code() != ErrorCode::AccessDenied {
        return error;
    }
    S3Error::new(
        ErrorCode::AccessDenied,
        "Access Denied. This is the S3 port, which is for S3 clients. The web console is at /console/ on the admin \
         port; by default, that is http://127.0.0.1:9001/console/ on the server.",
    )
}

/// Returns the error document for a request to the admin port that is signed for S3, IAM or STS. AWS clients
/// cannot show the message of a JSON error. Requests for the admin API's own routes get its usual errors.
pub fn explain_to_aws_client(parts: &Parts) -> Option<String> {
    let path = parts.uri.path();
    if path.starts_with("/v1/") {
        return None;
    }
    let (scope, _) = header_text(parts, header::AUTHORIZATION).split_once("/aws4_request")?;
    let error = S3Error::invalid_request(
        "This is the admin port. Set the endpoint URL to the S3 port, which is 9000 by default.",
    );
    let error = error.with_code_name(WRONG_PORT);
    match scope.rsplit('/').next()? {
        "s3" => Some(error.to_xml(path, "", "")),
        "iam" | "sts" => Some(error.to_control_xml(path, "", "")),
        _ => None,
    }
}

fn header_text(parts: &Parts, name: HeaderName) -> &str {
    let value = parts.headers.get(name);
    value.and_then(|value| value.to_str().ok()).unwrap_or_default()
}
