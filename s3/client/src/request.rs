//! Requests and their bodies. Both can be sent more than once, so that they can be retried.

use bytes::Bytes;
use futures::stream::{self, BoxStream};
use futures::{StreamExt as _, TryStreamExt as _};
use http::Method;
use reqwest::Body;
use std::io;
use std::time::Duration;
use tokio::sync::watch;
use ullage_s3_protocol::checksum::{Checksum, ChecksumAlgorithm};

/// A body is handed to the connection in slices of this size, so that its progress can be observed.
const SLICE_BYTES: usize = 64 * 1024;

/// Header names in lower case, with their values.
pub type Headers = Vec<(String, String)>;

/// A request body, with the digests that the store verifies.
pub struct Payload {
    open: Box<dyn Fn() -> BoxStream<'static, io::Result<Bytes>> + Send + Sync>,
    pub(super) length: u64,
    pub(super) md5: Checksum,
    pub(super) sha256: Checksum,
}

impl Payload {
    /// A body that is held in memory.
    pub fn of(bytes: impl Into<Bytes>) -> Self {
        let bytes: Bytes = bytes.into();
        let md5 = Checksum::of(ChecksumAlgorithm::Md5, &bytes);
        let sha256 = Checksum::of(ChecksumAlgorithm::Sha256, &bytes);
        Self::streamed(bytes.len() as u64, md5, sha256, move || {
            stream::iter([Ok(bytes.clone())]).boxed()
        })
    }

    /// A body whose length and digests are known. `open` is called once for each attempt.
    pub fn streamed(
        length: u64,
        md5: Checksum,
        sha256: Checksum,
        open: impl Fn() -> BoxStream<'static, io::Result<Bytes>> + Send + Sync + 'static,
    ) -> Self {
        Self {
            open: Box::new(open),
            length,
            md5,
            sha256,
        }
    }

    /// Opens the body. `progress` counts the bytes that the connection has accepted.
    pub(super) fn body(&self, progress: watch::Sender<u64>) -> Body {
        let slices = (self.open)().map_ok(|mut bytes| {
            stream::iter(std::iter::from_fn(move || {
                let length = bytes.len().min(SLICE_BYTES);
                (length > 0).then(|| io::Result::Ok(bytes.split_to(length)))
            }))
        });
        let counted = slices
            .try_flatten()
            .inspect_ok(move |slice| progress.send_modify(|sent| *sent += slice.len() as u64));
        Body::wrap_stream(counted)
    }
}

/// An unsigned request.
#[must_use]
pub struct Request {
    pub(super) method: Method,
    pub(super) bucket: String,
    pub(super) key: String,
    pub(super) query: Vec<(String, String)>,
    pub(super) headers: Headers,
    pub(super) payload: Payload,
    /// Overrides the client's idle timeout.
    pub(super) idle_timeout: Option<Duration>,
}

impl Request {
    /// A request without a body. An empty `key` addresses the bucket.
    pub fn new(method: Method, bucket: &str, key: &str) -> Self {
        Self {
            method,
            bucket: bucket.to_owned(),
            key: key.to_owned(),
            query: Vec::new(),
            headers: Vec::new(),
            payload: Payload::of(""),
            idle_timeout: None,
        }
    }

    /// A ListObjectVersions request. Without the header, Google Cloud Storage responds in a format of its own.
    pub fn list_versions(bucket: &str) -> Self {
        Self::new(Method::GET, bucket, "")
            .query("versions", "")
            .header("x-amz-interop-list-objects-format", "enabled")
    }

    /// Adds a query parameter, which the client encodes.
    pub fn query(mut self, name: &str, value: &str) -> Self {
        self.query.push((name.to_owned(), value.to_owned()));
        self
    }

    /// Adds a query parameter if it has a value.
    pub fn optional_query(self, name: &str, value: Option<&str>) -> Self {
        match value {
            Some(value) => self.query(name, value),
            None => self,
        }
    }

    /// Adds a signed header, whose name must be in lower case.
    pub fn header(self, name: &str, value: &str) -> Self {
        self.headers([(name.to_owned(), value.to_owned())])
    }

    /// Adds signed headers.
    pub fn headers(mut self, headers: impl IntoIterator<Item = (String, String)>) -> Self {
        self.headers.extend(headers);
        self
    }

    /// Adds an `x-amz-checksum-…` header if there is a checksum.
    pub fn checksum(self, checksum: Option<Checksum>) -> Self {
        self.headers(checksum.map(|it| (it.algorithm().header().to_owned(), it.to_base64())))
    }

    pub fn payload(self, payload: Payload) -> Self {
        Self { payload, ..self }
    }
}
