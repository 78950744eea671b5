//! Requests to the bucket of another S3 store: path style, Signature Version 4 over headers and body, and which refusals last.

use super::outbound;
use super::sender::Failure;
use crate::api::s3::call::convert::time;
use crate::api::s3::checksum::{Checksum, ChecksumAlgorithm};
use crate::api::s3::percent::{Slash, encode};
use crate::api::s3::xml::Element;
use crate::api::signing::{self, Signer};
use crate::environment::Clock;
use aws_sigv4::http_request::SignableBody;
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{HeaderMap, Method, StatusCode};
use reqwest::{Body, Client, Url};
use std::sync::Arc;
use std::time::Duration;
use zeroize::Zeroizing;

/// How long a request may take beside the time for its bytes.
const PATIENCE: Duration = Duration::from_secs(60);
/// The same for a POST: some stores put an upload's parts together before they answer.
const POST_PATIENCE: Duration = Duration::from_secs(900);
/// A body that goes slower on average is begun again.
const BYTES_PER_SECOND_MIN: u64 = 32 * 1024;
/// Refusals with status 400 that say nothing against the object.
const PASSING: &[&str] = &[
    "AuthorizationHeaderMalformed",
    "BadDigest",
    "IllegalLocationConstraintException",
    "IncompleteBody",
    "RequestTimeout",
    "XAmzContentSHA256Mismatch",
];

/// Names in lower case, and values.
pub(super) type Headers = Vec<(String, String)>;

pub(super) struct Remote {
    pub(super) client: Client,
    pub(super) url: Url,
    pub(super) bucket: String,
    pub(super) region: String,
    pub(super) access_key: String,
    pub(super) secret_key: Zeroizing<String>,
    pub(super) clock: Arc<dyn Clock>,
}

/// A body with the digests by which its receiver verifies it.
pub(super) struct Payload {
    pub(super) body: Body,
    pub(super) bytes: u64,
    pub(super) md5: Checksum,
    pub(super) sha256: Checksum,
}

impl Payload {
    pub(super) fn of(bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        Self {
            bytes: bytes.len() as u64,
            md5: Checksum::of(ChecksumAlgorithm::Md5, &bytes),
            sha256: Checksum::of(ChecksumAlgorithm::Sha256, &bytes),
            body: bytes.into(),
        }
    }
}

pub(super) struct Request<'a> {
    pub(super) method: Method,
    /// Empty for the bucket itself.
    pub(super) key: &'a str,
    pub(super) query: &'a [(&'a str, &'a str)],
    pub(super) headers: Headers,
    pub(super) payload: Payload,
}

impl<'a> Request<'a> {
    pub(super) fn new(method: Method, key: &'a str, query: &'a [(&'a str, &'a str)]) -> Self {
        Self {
            method,
            key,
            query,
            headers: Vec::new(),
            payload: Payload::of(""),
        }
    }
}

pub(super) struct Answer {
    pub(super) status: StatusCode,
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Answer {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The text of a child of its document's root.
    pub(super) fn element(&self, root: &str, child: &'static str) -> Option<String> {
        let root = Element::parse(self.body.trim_ascii_start(), root).ok()?;
        root.text_of(child).ok()?.map(str::to_owned)
    }

    /// Itself, if it tells of success: an error may come under status 200.
    fn accepted(self) -> Result<Self, Failure> {
        let code = self.element("Error", "Code").unwrap_or_default();
        if self.status.is_success() && code.is_empty() {
            return Ok(self);
        }
        let message = self.element("Error", "Message").unwrap_or_default();
        let status = self.status.as_u16();
        let reason = format!("the store answered {status} {code:.64}: {message:.256}");
        Err(match (status, code.as_str()) {
            (400, code) if !PASSING.contains(&code) => Failure::Permanent(reason),
            (405 | 413 | 414 | 501, _) | (_, "AccessDenied" | "NoSuchKey" | "NoSuchVersion") => {
                Failure::Permanent(reason)
            }
            _ => Failure::Temporary(reason),
        })
    }
}

impl Remote {
    /// Asked anew before each write: without versioning a write destroys the replica before it. A failure says nothing against
    /// the object, so it is temporary.
    pub(super) async fn require_versioning(&self) -> Result<(), Failure> {
        let answer = self
            .call(Request::new(Method::GET, "", &[("versioning", "")]))
            .await
            .map_err(|failure| Failure::Temporary(format!("GetBucketVersioning: {failure}")))?;
        match answer.element("VersioningConfiguration", "Status").as_deref() {
            Some("Enabled") => Ok(()),
            _ => Err(Failure::Temporary(format!(
                "versioning is not enabled in its bucket {}: nothing is sent until it is",
                self.bucket
            ))),
        }
    }

    /// Sends a request that must succeed.
    pub(super) async fn call(&self, request: Request<'_>) -> Result<Answer, Failure> {
        self.send(request).await?.accepted()
    }

    /// Sends a request, whatever it is answered.
    pub(super) async fn send(&self, mut request: Request<'_>) -> Result<Answer, Failure> {
        let slash = signing::slashes_of(request.key)
            .ok_or_else(|| Failure::Permanent("a URL cannot name this key".to_owned()))?;
        let bytes = request.payload.bytes;
        let mut sent = self
            .client
            .request(request.method.clone(), self.url_of(&request, slash));
        if request.method == Method::PUT {
            request
                .headers
                .push(("content-md5".to_owned(), request.payload.md5.to_base64()));
        }
        if matches!(request.method, Method::PUT | Method::POST) {
            sent = sent.header(CONTENT_LENGTH, bytes);
        }
        let patience = if request.method == Method::POST {
            POST_PATIENCE
        } else {
            PATIENCE
        };
        for (name, value) in self.signature(&request)?.into_iter().chain(request.headers) {
            sent = sent.header(name, value);
        }
        let sent = sent.timeout(patience + Duration::from_secs(bytes / BYTES_PER_SECOND_MIN));
        let mut response = sent.body(request.payload.body).send().await?;
        let body = outbound::body(&mut response).await?;
        // Stores differ in how they sign encoded slashes. Trying for ever would let such keys fill the worker's window.
        if slash == Slash::Encode
            && response.status() == StatusCode::FORBIDDEN
            && request.method != Method::HEAD
        {
            return Err(Failure::Permanent(
                "the store answered 403 for a key with `.` or `..` between slashes".to_owned(),
            ));
        }
        Ok(Answer {
            status: response.status(),
            headers: std::mem::take(response.headers_mut()),
            body,
        })
    }

    fn url_of(&self, request: &Request<'_>, slash: Slash) -> String {
        let mut url = format!("{}/{}", self.url.origin().ascii_serialization(), self.bucket);
        if !request.key.is_empty() {
            url = format!("{url}/{}", encode(request.key, slash));
        }
        for (index, (name, value)) in request.query.iter().enumerate() {
            url = format!(
                "{url}{}{name}={}",
                if index == 0 { '?' } else { '&' },
                encode(value, Slash::Encode)
            );
        }
        url
    }

    fn signature(&self, request: &Request<'_>) -> Result<Headers, Failure> {
        let signer = Signer {
            access_key: &self.access_key,
            secret_key: &self.secret_key,
            region: &self.region,
            service: "s3",
            now: time(self.clock.wall()),
        };
        let url = self.url_of(request, Slash::Keep);
        let headers = request
            .headers
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let body = SignableBody::Precomputed(hex::encode(request.payload.sha256.bytes()));
        signer
            .headers(request.method.as_str(), &url, headers, body)
            .map_err(|error| Failure::Permanent(error.to_string()))
    }
}
