//! Successful responses, streamed or buffered, and the parsing of error documents.

use super::{Error, ServiceError};
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, StatusCode};
use std::time::Duration;
use ullage_s3_protocol::xml::Element;

/// The longest error document that is parsed.
const ERROR_BYTES_MAX: usize = 64 * 1024;

/// A response whose body has not been read yet.
#[derive(Debug)]
pub struct StreamingResponse {
    inner: reqwest::Response,
    idle_timeout: Duration,
}

impl StreamingResponse {
    pub(super) async fn check_status(
        inner: reqwest::Response,
        idle_timeout: Duration,
    ) -> Result<Self, Error> {
        let status = inner.status();
        let mut response = Self { inner, idle_timeout };
        if status.is_success() {
            return Ok(response);
        }
        // Report the status even if the error document cannot be read.
        let body = response.read(ERROR_BYTES_MAX).await.unwrap_or_default();
        let mut error = ServiceError::parse(status, &body).unwrap_or(ServiceError {
            status,
            code: String::new(),
            message: String::new(),
            region: String::new(),
        });
        // Amazon's redirects name the region only in a header.
        if status.is_redirection()
            && let Some(region) = response.headers().get("x-amz-bucket-region")
        {
            error.region = String::from_utf8_lossy(region.as_bytes()).into_owned();
        }
        Err(Error::Service(error))
    }

    pub fn headers(&self) -> &HeaderMap {
        self.inner.headers()
    }

    /// Returns the next bytes of the body, or `None` at its end.
    ///
    /// # Errors
    /// If the connection breaks or stalls.
    pub fn chunk(&mut self) -> BoxFuture<'_, Result<Option<Bytes>, Error>> {
        Box::pin(async move {
            let chunk = tokio::time::timeout(self.idle_timeout, self.inner.chunk()).await;
            Ok(chunk.map_err(|_| Error::Stalled(self.idle_timeout))??)
        })
    }

    pub(super) async fn buffer(mut self, bytes_max: usize) -> Result<Response, Error> {
        let body = self.read(bytes_max).await?;
        match ServiceError::parse(self.inner.status(), &body) {
            Some(error) => Err(Error::Service(error)),
            None => Ok(Response {
                headers: std::mem::take(self.inner.headers_mut()),
                body,
            }),
        }
    }

    async fn read(&mut self, bytes_max: usize) -> Result<Vec<u8>, Error> {
        let mut body = Vec::new();
        while let Some(chunk) = self.chunk().await? {
            if body.len() + chunk.len() > bytes_max {
                return Err(Error::InvalidResponse(format!("it exceeds {bytes_max} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

/// A buffered response.
#[derive(Debug)]
pub struct Response {
    headers: HeaderMap,
    body: Vec<u8>,
}

impl Response {
    /// A header's value, if it is present and ASCII.
    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// The ETag header, which distinguishes a store from a server that returns 200 to everything.
    ///
    /// # Errors
    /// If it is missing.
    pub fn etag(&self) -> Result<&str, Error> {
        self.header("etag")
            .ok_or_else(|| Error::InvalidResponse("it has no ETag".to_owned()))
    }

    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// Parses the body, which must be an XML document with this root element.
    pub fn document(&self, root: &str) -> Result<Element, Error> {
        parse(&self.body, root)
            .ok_or_else(|| Error::InvalidResponse(format!("it is not a valid {root} document")))
    }
}

/// The text of the first child with this name.
pub fn text<'a>(element: &'a Element, name: &'static str) -> Option<&'a str> {
    element.all(name).next().map(|child| child.text.as_str())
}

/// Like [`text`], but fails if the child is missing or empty.
pub fn required_text<'a>(element: &'a Element, name: &'static str) -> Result<&'a str, Error> {
    text(element, name)
        .filter(|text| !text.is_empty())
        .ok_or_else(|| Error::InvalidResponse(format!("{} has no {name}", element.name)))
}

/// Stores send white space before the document to keep a slow request's connection open.
fn parse(body: &[u8], root: &str) -> Option<Element> {
    Element::parse(body.trim_ascii_start(), root).ok()
}

impl ServiceError {
    /// Parses the body of a response. Returns `None` unless it is an S3 error document.
    pub fn parse(status: StatusCode, body: &[u8]) -> Option<Self> {
        let document = parse(body, "Error")?;
        let field = |name| text(&document, name).unwrap_or_default().to_owned();
        Some(Self {
            status,
            code: field("Code"),
            message: field("Message"),
            region: field("Region"),
        })
    }
}
