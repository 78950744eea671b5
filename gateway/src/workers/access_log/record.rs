//! Formats one line of Amazon's server access log format. Client input is escaped so that it stays within its
//! field, and nothing is logged that would let a reader replay a request.

use crate::workers::snake_case;
use http::Method;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;
use ullage_gateway_core::data::settings::Bucket;
use ullage_s3_protocol::owners::owner;
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::sigv4::{Scheme, Version};
use ullage_s3_protocol::time::UnixMs;

/// The maximum number of bytes of client input in a field. This fits the longest encoded key and a query
/// string.
const FIELD_BYTES_MAX: usize = 4096;
/// The suffixes of query parameter names whose values are secret.
const SECRET_SUFFIXES: [&str; 5] = [
    "signature=",
    "security-token=",
    "release-token=",
    "customer-key=",
    "ullage-release=",
];
/// The placeholder for a value that is unknown or does not apply.
const PLACEHOLDER: &str = "-";

/// One operation of a request in one bucket. Each gets its own log record.
#[derive(Clone, Debug)]
pub(crate) struct Subject {
    pub(crate) bucket: Arc<Bucket>,
    pub(crate) operation: String,
    pub(crate) key: Option<String>,
    pub(crate) version: Option<String>,
    /// Set if the outcome differs from that of the whole request.
    pub(crate) outcome: Option<Outcome>,
}

/// HTTP status and error code.
pub(super) type Outcome = (u16, Option<String>);

/// The signer of a request. All fields are `None` for an anonymous request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Signer {
    pub(crate) name: Option<String>,
    pub(crate) scheme: Option<Scheme>,
    pub(crate) version: Option<Version>,
}

/// The fields that all records of a request share.
#[derive(Debug)]
pub(crate) struct Record {
    pub(crate) at: UnixMs,
    pub(crate) address: IpAddr,
    pub(crate) signer: Signer,
    pub(crate) request_id: String,
    pub(crate) host_id: String,
    pub(crate) request_line: String,
    pub(crate) outcome: Outcome,
    pub(crate) bytes_sent: u64,
    pub(crate) object_bytes: Option<u64>,
    /// The time until the response headers were ready.
    pub(crate) turn_around: Duration,
    pub(crate) referer: Option<String>,
    pub(crate) user_agent: Option<String>,
    pub(crate) host: Option<String>,
}

impl Record {
    /// Formats a log line, including the newline. `total` is the time until the last byte of the response.
    pub(crate) fn line(&self, subject: &Subject, total: Duration) -> String {
        let (status, error) = subject.outcome.as_ref().unwrap_or(&self.outcome);
        let key = subject.key.as_ref().map(|key| percent::encode(key, Slash::Keep));
        let number = |number: Option<u64>| number.map_or_else(|| PLACEHOLDER.to_owned(), |it| it.to_string());
        let version = self.signer.version.map_or(PLACEHOLDER, |version| match version {
            Version::Two => "SigV2",
            Version::Four => "SigV4",
        });
        let scheme = self.signer.scheme.map_or(PLACEHOLDER, |scheme| match scheme {
            Scheme::Header => "AuthHeader",
            Scheme::Presigned => "QueryString",
            Scheme::Form => "HtmlForm",
        });
        // A request can delete a thousand keys, so its request line and headers appear only in its main
        // record.
        let once = |text: Option<&str>| quoted(text.filter(|_| subject.outcome.is_none()));
        let fields: [&str; 26] = [
            &owner(subject.bucket.creator).id,
            &subject.bucket.name,
            &time(self.at),
            &self.address.to_string(),
            &unquoted(self.signer.name.as_deref()),
            &self.request_id,
            &unquoted(Some(&subject.operation)),
            &unquoted(key.as_deref()),
            &once(Some(&self.request_line)),
            &status.to_string(),
            &unquoted(error.as_deref()),
            &number(Some(self.bytes_sent).filter(|bytes| *bytes > 0 && subject.outcome.is_none())),
            &number(self.object_bytes),
            &total.as_millis().to_string(),
            &self.turn_around.as_millis().to_string(),
            &once(self.referer.as_deref()),
            &once(self.user_agent.as_deref()),
            &unquoted(subject.version.as_deref()),
            &self.host_id,
            version,
            PLACEHOLDER, // Cipher suite.
            scheme,
            &unquoted(self.host.as_deref().filter(|_| subject.outcome.is_none())),
            PLACEHOLDER, // TLS version.
            PLACEHOLDER, // Access point.
            PLACEHOLDER, // Whether an ACL was required.
        ];
        fields.join(" ") + "\n"
    }
}

/// Formats a time as `[06/Feb/2019:00:00:38 +0000]`.
fn time(at: UnixMs) -> String {
    // `Wed, 06 Feb 2019 00:00:38 GMT`
    let date = at.http_date();
    format!("[{}:{} +0000]", date[5..16].replace(' ', "/"), &date[17..25])
}

fn unquoted(text: Option<&str>) -> String {
    escaped(text).replace(' ', "%20")
}

fn quoted(text: Option<&str>) -> String {
    format!("\"{}\"", escaped(text))
}

fn escaped(text: Option<&str>) -> String {
    let text = text.filter(|text| !text.is_empty()).unwrap_or(PLACEHOLDER);
    let mut field = String::new();
    for byte in text.bytes().take(FIELD_BYTES_MAX) {
        if (b' '..=b'~').contains(&byte) && !matches!(byte, b'"' | b'\\') {
            field.push(char::from(byte));
        } else {
            percent::encode_into(&mut field, &[byte], Slash::Keep);
        }
    }
    field
}

/// Returns the URL with `XXXX` in place of every query value that is a secret, or that contains a URL with a
/// secret.
pub(crate) fn redact_secrets(url: &str) -> String {
    let Some((path, query)) = url.split_once('?') else {
        return url.to_owned();
    };
    let is_harmless = |decoded: &str| !SECRET_SUFFIXES.iter().any(|secret| decoded.contains(secret));
    let pairs = query.split('&').map(|pair| {
        if percent::decode_query(pair).is_some_and(|decoded| is_harmless(&decoded.to_ascii_lowercase())) {
            return pair.to_owned();
        }
        format!("{}=XXXX", pair.split_once('=').map_or("", |(name, _)| name))
    });
    format!("{path}?{}", pairs.collect::<Vec<_>>().join("&"))
}

/// Converts an operation name from the API reference to its name in access logs, such as
/// `REST.GET.OBJECT`.
pub(crate) fn operation(method: &Method, name: &str) -> String {
    let resource = match name {
        "CopyObject" => return "REST.COPY.OBJECT".to_owned(),
        "UploadPartCopy" => return "REST.COPY.PART".to_owned(),
        "ListObjects" | "ListObjectsV2" | "CreateBucket" | "HeadBucket" | "DeleteBucket" => "BUCKET",
        "ListObjectVersions" => "BUCKETVERSIONS",
        "DeleteObjects" => "MULTI_OBJECT_DELETE",
        "CreateMultipartUpload" | "ListMultipartUploads" => "UPLOADS",
        "CompleteMultipartUpload" | "AbortMultipartUpload" | "ListParts" => "UPLOAD",
        "UploadPart" => "PART",
        "GetObjectAcl" | "PutObjectAcl" => "ACL",
        "GetBucketPolicy" | "PutBucketPolicy" | "DeleteBucketPolicy" => "BUCKETPOLICY",
        "GetBucketLogging" | "PutBucketLogging" => "LOGGING_STATUS",
        "PreflightBucket" | "PreflightObject" => "PREFLIGHT",
        "SelectObjectContent" => "SELECT",
        other => &resource_of(other),
    };
    format!("REST.{method}.{resource}")
}

/// Converts `GetBucketRequestPayment` to `REQUEST_PAYMENT`, and `PutObjectTagging` to `OBJECT_TAGGING`.
fn resource_of(name: &str) -> String {
    let verbs = ["Get", "Put", "Head", "Post", "Delete", "List"];
    let rest = verbs
        .iter()
        .find_map(|verb| name.strip_prefix(verb))
        .unwrap_or(name);
    let rest = rest
        .trim_start_matches("Bucket")
        .trim_end_matches("Configurations")
        .trim_end_matches("Configuration");
    snake_case(rest).to_ascii_uppercase()
}
