//! Explains an error to the operator. S3's errors echo the request, including its secrets, so only known parts are used.

use http::StatusCode;
use ullage_s3_protocol::{ErrorCode, S3Error};

const HARMLESS_DETAILS: [&str; 4] = ["RequestTime", "Expires", "ServerTime", "HeadersNotSigned"];
/// Only the start of an unknown access key is shown, because the client may have swapped it with the secret key.
const UNKNOWN_KEY_CHARACTERS: usize = 4;

pub(super) fn of(error: &S3Error) -> Option<String> {
    if let Some(reason) = error.private_reason() {
        return Some(reason.to_owned());
    }
    if let Some(region) = error.detail("Region") {
        return Some(format!("the request must be signed for the region {region}"));
    }
    match error.code() {
        ErrorCode::SignatureDoesNotMatch => Some(signature_mismatch(error)),
        ErrorCode::InvalidAccessKeyId => Some(format!(
            "the access key {:.UNKNOWN_KEY_CHARACTERS$}… is unknown or inactive",
            error.detail("AWSAccessKeyId").unwrap_or_default()
        )),
        _ if error.status() == StatusCode::FORBIDDEN => {
            let details = HARMLESS_DETAILS.map(|name| Some(format!("; {name}: {}", error.detail(name)?)));
            let message = error.message().trim_end_matches('.').to_owned();
            Some(
                std::iter::once(message)
                    .chain(details.into_iter().flatten())
                    .collect(),
            )
        }
        ErrorCode::NotImplemented => None,
        _ => error
            .status()
            .is_server_error()
            .then(|| error.message().to_owned()),
    }
}

/// A signature is one hash, so the server cannot determine which input differs. It can name what proxies usually change.
fn signature_mismatch(error: &S3Error) -> String {
    let algorithm = error.detail("StringToSign").and_then(|text| text.lines().next());
    match algorithm {
        Some("AWS4-HMAC-SHA256") => {}
        Some("AWS4-HMAC-SHA256-PAYLOAD") => {
            return "the signature of a chunk of the body does not match".to_owned();
        }
        Some("AWS4-HMAC-SHA256-TRAILER") => return "the signature of the trailer does not match".to_owned(),
        _ => {
            return "the Version 2 or form signature does not match: the secret key is wrong, or the request was changed"
                .to_owned();
        }
    }
    // The headers follow the method, the path and the query, and end at an empty line.
    let lines = error
        .detail("CanonicalRequest")
        .unwrap_or_default()
        .lines()
        .skip(3);
    let headers: Vec<_> = lines.map_while(|line| line.split_once(':')).collect();
    if let Some((name, _)) = headers.iter().find(|(_, value)| value.is_empty()) {
        return format!("the signature does not match, and the signed header {name} is missing or empty");
    }
    let names = headers.iter().map(|&(name, value)| match name {
        "host" => format!("host ({value})"),
        _ => name.to_owned(),
    });
    format!(
        "the signature does not match: the secret key is wrong, or the path, the query or a signed header was changed: {}",
        Vec::from_iter(names).join(", ")
    )
}
