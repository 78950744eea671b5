//! A small S3 client for tests. It signs requests correctly by default, sends keys unmodified, and returns
//! every response, including errors, so that a test can inspect the status, error code and headers.

use std::fmt;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use quick_xml::events::Event;
use ullage_s3_client::signing::{Signer, ToSign, UNSIGNED_PAYLOAD, canonical_query};
use ullage_s3_protocol::percent::{Slash, encode};

use crate::content::Content;
use crate::credentials::Credentials;
use crate::http1::{Body, Connection, Head};
use crate::retry::{self, Fault};

/// The region of a store that does not configure one.
pub const DEFAULT_REGION: &str = "us-east-1";

/// Maximum number of idle connections that one client keeps.
const MAX_IDLE_CONNECTIONS: usize = 64;
/// Maximum number of pages in a full listing, which allows 10^7 keys.
const MAX_LIST_PAGES: usize = 10_000;

/// A request before it is signed.
#[derive(Clone, Debug, Default)]
pub struct Request<'a> {
    pub method: &'a str,
    /// Empty for a request to the service itself.
    pub bucket: &'a str,
    /// Empty for a request to the bucket itself.
    pub key: &'a str,
    /// Query parameters, not encoded.
    pub query: &'a [(&'a str, &'a str)],
    /// Additional headers, with lower-case names. All of them are signed.
    pub headers: &'a [(&'a str, &'a str)],
    /// The value of `x-amz-content-sha256`. If empty, `UNSIGNED-PAYLOAD` is sent.
    pub payload_hash: &'a str,
}

impl<'a> Request<'a> {
    fn payload_hash(&self) -> &'a str {
        if self.payload_hash.is_empty() {
            UNSIGNED_PAYLOAD
        } else {
            self.payload_hash
        }
    }

    /// Creates a request for an object.
    #[must_use]
    pub fn object(method: &'a str, bucket: &'a str, key: &'a str) -> Self {
        Self {
            method,
            bucket,
            key,
            ..Self::default()
        }
    }

    /// Creates a `ListBuckets` request.
    #[must_use]
    pub fn list_buckets() -> Self {
        Self {
            method: "GET",
            ..Self::default()
        }
    }

    /// Sets the query parameters.
    #[must_use]
    pub fn query(self, query: &'a [(&'a str, &'a str)]) -> Self {
        Self { query, ..self }
    }

    /// Sets the additional headers.
    #[must_use]
    pub fn headers(self, headers: &'a [(&'a str, &'a str)]) -> Self {
        Self { headers, ..self }
    }
}

/// The errors that [`crate::settle`] does not simply wait out.
#[derive(Debug)]
pub enum Failure {
    /// A server error or a broken connection, which only a fault excuses.
    NotServed(String),
    /// No fault excuses this.
    WrongData(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::NotServed(message) | Self::WrongData(message)) = self;
        formatter.write_str(message)
    }
}

/// A complete response, including its body.
#[derive(Clone, Debug)]
pub struct Response {
    pub head: Head,
    pub body: Vec<u8>,
}

impl Response {
    #[must_use]
    pub fn status(&self) -> u16 {
        self.head.status
    }

    /// Returns the body as text.
    #[must_use]
    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    /// Returns the text of the first XML element with this name.
    #[must_use]
    pub fn element(&self, name: &str) -> Option<String> {
        elements(&self.body, name).into_iter().next()
    }

    /// Returns the ETag without its quotes.
    #[must_use]
    pub fn etag(&self) -> String {
        self.head
            .header("etag")
            .unwrap_or_default()
            .trim_matches('"')
            .to_owned()
    }

    /// Checks that the status is not a server error. 501 and 507 are deliberate rejections, like a 4xx status.
    pub fn ensure_served(&self) -> anyhow::Result<()> {
        let status = self.status();
        ensure!(
            !matches!(status, 500 | 502..=504),
            Failure::NotServed(format!("got status {status}: {}", self.text()))
        );
        Ok(())
    }

    /// Checks that the response has this status.
    ///
    /// # Errors
    /// If it does not. The error includes the actual status and the S3 error.
    pub fn expect(self, status: u16) -> anyhow::Result<Self> {
        if self.status() != status {
            self.ensure_served()?;
            bail!("got status {}, expected {status}: {}", self.status(), self.text());
        }
        Ok(self)
    }
}

/// Returns the `Content-MD5` value for a body. `DeleteObjects` rejects a body that has neither this header
/// nor a checksum.
#[must_use]
pub fn content_md5(body: &[u8]) -> String {
    BASE64_STANDARD.encode(Md5::digest(body))
}

/// Returns the text of every XML element with this name, with entities resolved.
#[must_use]
pub fn elements(xml: &[u8], name: &str) -> Vec<String> {
    let text = String::from_utf8_lossy(xml);
    let mut reader = quick_xml::Reader::from_str(&text);
    let mut found = Vec::new();
    let mut inside: Option<String> = None;
    while let Ok(event) = reader.read_event() {
        match event {
            Event::Start(tag) if tag.local_name().as_ref() == name => inside = Some(String::new()),
            Event::Empty(tag) if tag.local_name().as_ref() == name => found.push(String::new()),
            Event::End(tag) if tag.local_name().as_ref() == name => found.extend(inside.take()),
            Event::Text(text) => {
                if let Some(value) = &mut inside {
                    value.push_str(&text);
                }
            }
            Event::GeneralRef(entity) => {
                if let Some(value) = &mut inside {
                    value.push_str(&resolve(&entity));
                }
            }
            Event::Eof => break,
            _ => {}
        }
    }
    found
}

fn resolve(entity: &str) -> String {
    let number = entity
        .strip_prefix('#')
        .and_then(|digits| match digits.strip_prefix(['x', 'X']) {
            Some(hex) => u32::from_str_radix(hex, 16).ok(),
            None => digits.parse().ok(),
        });
    match (entity, number.and_then(char::from_u32)) {
        (_, Some(character)) => character.to_string(),
        ("amp", _) => "&".to_owned(),
        ("lt", _) => "<".to_owned(),
        ("gt", _) => ">".to_owned(),
        ("quot", _) => "\"".to_owned(),
        ("apos", _) => "'".to_owned(),
        _ => format!("&{entity};"),
    }
}

/// A client for one endpoint and one user. Clones share the pool of idle connections.
#[derive(Clone)]
pub struct S3 {
    address: SocketAddr,
    host: Arc<str>,
    credentials: Arc<Credentials>,
    signer: Arc<Signer>,
    idle: Arc<Mutex<Vec<Connection>>>,
    fault: Option<Fault>,
}

impl S3 {
    /// Creates a client for the endpoint at `address` in region us-east-1.
    #[must_use]
    pub fn new(address: SocketAddr, credentials: Credentials) -> Self {
        Self::in_region(address, credentials, DEFAULT_REGION)
    }

    /// Creates a client for the endpoint at `address` in `region`.
    #[must_use]
    pub fn in_region(address: SocketAddr, credentials: Credentials, region: &str) -> Self {
        Self {
            address,
            host: address.to_string().into(),
            signer: Arc::new(credentials.signer(region, "s3")),
            credentials: Arc::new(credentials),
            idle: Arc::default(),
            fault: None,
        }
    }

    /// Creates a client for the admin API at `address`, for requests that `ullage admin` does not send.
    #[must_use]
    pub fn for_admin_api(address: SocketAddr, credentials: Credentials, region: &str) -> Self {
        Self {
            signer: Arc::new(credentials.signer(region, ullage_admin_api::SERVICE)),
            ..Self::new(address, credentials)
        }
    }

    /// Creates a client for the IAM API at the S3 endpoint `address`.
    #[must_use]
    pub fn for_iam(address: SocketAddr, credentials: Credentials) -> Self {
        Self {
            signer: Arc::new(credentials.signer(DEFAULT_REGION, "iam")),
            ..Self::new(address, credentials)
        }
    }

    /// Returns a client that retries as an SDK does, for use while `fault` is in effect. The streaming methods,
    /// [`S3::open`] and [`S3::check`], never retry.
    #[must_use]
    pub fn retrying(&self, fault: Fault) -> Self {
        Self {
            fault: Some(fault),
            ..self.clone()
        }
    }

    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Returns the signed head of a request with a body of `length` bytes.
    #[must_use]
    pub fn head_bytes(&self, request: &Request<'_>, length: u64) -> Vec<u8> {
        let (path, query) = target(request);
        let to_sign = ToSign {
            method: request.method,
            path: &path,
            query: &query,
            host: &self.host,
            headers: request.headers,
            payload_hash: request.payload_hash(),
        };
        let (stamp, authorization) = self.signer.sign(&to_sign);
        let mut head = unsigned_head(request, &path, &query, &self.host, length);
        head.push_str(&format!(
            "x-amz-date: {stamp}\r\nauthorization: {authorization}\r\n\r\n"
        ));
        head.into_bytes()
    }

    /// Returns the unsigned head of a request, as an anonymous client would send it.
    #[must_use]
    pub fn anonymous_head_bytes(&self, request: &Request<'_>, length: u64) -> Vec<u8> {
        let (path, query) = target(request);
        let mut head = unsigned_head(request, &path, &query, &self.host, length);
        head.push_str("\r\n");
        head.into_bytes()
    }

    /// Takes a connection that is still open from the pool. Servers close connections that have been idle for
    /// a long time.
    fn take_idle_connection(&self) -> Option<Connection> {
        let mut idle = self.idle.lock();
        std::iter::from_fn(|| idle.pop()).find(Connection::is_idle)
    }

    /// Sends a request, and returns the response head and the connection from which to read the body.
    ///
    /// # Errors
    /// If no response was received. The outcome of the request is then unknown.
    pub async fn open(&self, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<(Connection, Head)> {
        let mut connection = match self.take_idle_connection() {
            Some(connection) => connection,
            None => Connection::open(self.address).await?,
        };
        connection
            .send(self.head_bytes(request, body.length()), body)
            .await?;
        let head = connection.read_head(request.method == "HEAD").await?;
        Ok((connection, head))
    }

    /// Sends a request and reads the whole response.
    ///
    /// # Errors
    /// If no complete response was received. The outcome of the request is then unknown.
    pub async fn send(&self, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<Response> {
        match self.fault {
            Some(fault) => Box::pin(retry::send(fault, self, request, body)).await,
            None => self.send_once(request, body).await,
        }
    }

    pub(crate) async fn send_once(&self, request: &Request<'_>, body: Body<'_>) -> anyhow::Result<Response> {
        let context =
            || Failure::NotServed(format!("{} /{}/{}", request.method, request.bucket, request.key));
        let (mut connection, mut head) = self.open(request, body).await.with_context(context)?;
        let body = connection.read_body(&mut head).await.with_context(context)?;
        self.return_to_pool(connection, &head);
        Ok(Response { head, body })
    }

    /// Returns a connection to the pool, unless the server is closing it. The response must have been read
    /// completely.
    pub fn return_to_pool(&self, connection: Connection, head: &Head) {
        let mut idle = self.idle.lock();
        if !head.close && idle.len() < MAX_IDLE_CONNECTIONS {
            idle.push(connection);
        }
    }

    /// Creates a bucket.
    ///
    /// # Errors
    /// If the status is not 200.
    pub async fn create_bucket(&self, bucket: &str) -> anyhow::Result<Response> {
        self.send(&Request::object("PUT", bucket, ""), Body::Empty)
            .await?
            .expect(200)
    }

    /// Puts an object.
    ///
    /// # Errors
    /// If the status is not 200.
    pub async fn put(&self, bucket: &str, key: &str, body: Body<'_>) -> anyhow::Result<Response> {
        self.send(&Request::object("PUT", bucket, key), body)
            .await?
            .expect(200)
    }

    /// Gets an object, and returns the response regardless of its status.
    ///
    /// # Errors
    /// If no complete response was received.
    pub async fn get(&self, bucket: &str, key: &str) -> anyhow::Result<Response> {
        self.send(&Request::object("GET", bucket, key), Body::Empty).await
    }

    /// Deletes an object.
    ///
    /// # Errors
    /// If the status is not 204.
    pub async fn delete(&self, bucket: &str, key: &str) -> anyhow::Result<Response> {
        self.send(&Request::object("DELETE", bucket, key), Body::Empty)
            .await?
            .expect(204)
    }

    /// Gets an object and verifies each byte as it arrives, without buffering the body.
    ///
    /// # Errors
    /// If the status is not 200, or the content or length is wrong.
    pub async fn check(&self, bucket: &str, key: &str, content: Content) -> anyhow::Result<()> {
        let (mut connection, mut head) = self
            .open(&Request::object("GET", bucket, key), Body::Empty)
            .await
            .with_context(|| Failure::NotServed(format!("GET /{bucket}/{key}")))?;
        if head.status != 200 {
            let body = connection.read_body(&mut head).await?;
            let rejected = Response { head, body }.expect(200);
            return rejected.map(drop).with_context(|| format!("GET /{bucket}/{key}"));
        }
        let length = check_body(&mut connection, &mut head, content).await;
        let length = length.with_context(|| format!("GET /{bucket}/{key}"))?;
        ensure!(
            length == content.length,
            "/{bucket}/{key} has {length} bytes, expected {}",
            content.length
        );
        self.return_to_pool(connection, &head);
        Ok(())
    }

    /// Lists every key under a prefix, following pagination.
    ///
    /// # Errors
    /// If a status is not 200, or the listing is not in byte order or does not end.
    pub async fn list_keys(&self, bucket: &str, prefix: &str) -> anyhow::Result<Vec<String>> {
        let mut keys: Vec<String> = Vec::new();
        let mut token = String::new();
        for _ in 0..MAX_LIST_PAGES {
            let mut query = vec![("list-type", "2"), ("prefix", prefix), ("encoding-type", "url")];
            if !token.is_empty() {
                query.push(("continuation-token", &token));
            }
            let request = Request::object("GET", bucket, "").query(&query);
            let page = self.send(&request, Body::Empty).await?.expect(200)?;
            for key in elements(&page.body, "Key") {
                let decoded = percent_encoding::percent_decode_str(&key.replace('+', " "))
                    .decode_utf8_lossy()
                    .into_owned();
                ensure!(
                    keys.last()
                        .is_none_or(|last| last.as_bytes() < decoded.as_bytes()),
                    Failure::WrongData(format!("{decoded:?} is listed out of order"))
                );
                keys.push(decoded);
            }
            if page.element("IsTruncated").as_deref() != Some("true") {
                return Ok(keys);
            }
            token = page
                .element("NextContinuationToken")
                .context("a truncated page has no continuation token")?;
        }
        bail!("listing of {bucket}/{prefix} does not end")
    }

    /// Uploads a body as a multipart upload, one part at a time.
    ///
    /// # Errors
    /// If any request fails.
    pub async fn put_multipart(
        &self,
        bucket: &str,
        key: &str,
        content: Content,
        part: u64,
    ) -> anyhow::Result<Response> {
        let upload = self.create_upload(bucket, key).await?;
        let mut etags = Vec::new();
        let mut offset = 0;
        while offset < content.length {
            let body = content.part(offset, part);
            etags.push(self.put_part(bucket, key, &upload, etags.len() + 1, body).await?);
            offset += body.length;
        }
        self.complete_upload(bucket, key, &upload, &etags).await
    }

    /// Creates a multipart upload and returns its id.
    ///
    /// # Errors
    /// If the status is not 200.
    pub async fn create_upload(&self, bucket: &str, key: &str) -> anyhow::Result<String> {
        let request = Request::object("POST", bucket, key).query(&[("uploads", "")]);
        let response = self.send(&request, Body::Empty).await?.expect(200)?;
        response
            .element("UploadId")
            .context("no UploadId in the response")
    }

    /// Uploads one part and returns its ETag.
    ///
    /// # Errors
    /// If the status is not 200.
    pub async fn put_part(
        &self,
        bucket: &str,
        key: &str,
        upload: &str,
        number: usize,
        content: Content,
    ) -> anyhow::Result<String> {
        let number = number.to_string();
        let query = [("partNumber", number.as_str()), ("uploadId", upload)];
        let request = Request::object("PUT", bucket, key).query(&query);
        let response = self.send(&request, Body::Content(content)).await?;
        Ok(response.expect(200)?.etag())
    }

    /// Completes a multipart upload, given the ETags of the parts in order.
    ///
    /// # Errors
    /// If the status is not 200, or if the body of a 200 response contains an error, which S3 allows.
    pub async fn complete_upload(
        &self,
        bucket: &str,
        key: &str,
        upload: &str,
        etags: &[String],
    ) -> anyhow::Result<Response> {
        let mut xml = String::from("<CompleteMultipartUpload>");
        for (index, etag) in etags.iter().enumerate() {
            xml.push_str(&format!(
                "<Part><PartNumber>{}</PartNumber><ETag>\"{etag}\"</ETag></Part>",
                index + 1
            ));
        }
        xml.push_str("</CompleteMultipartUpload>");
        let query = [("uploadId", upload)];
        let request = Request::object("POST", bucket, key).query(&query);
        let response = self
            .send(&request, Body::Bytes(xml.as_bytes()))
            .await?
            .expect(200)?;
        ensure!(
            response.element("ETag").is_some(),
            "CompleteMultipartUpload failed after status 200: {}",
            response.text()
        );
        Ok(response)
    }
}

/// Reads a body, verifies it as it arrives, and returns its length.
///
/// # Errors
/// If a byte is wrong, or the connection closes early.
pub async fn check_body(
    connection: &mut Connection,
    head: &mut Head,
    content: Content,
) -> anyhow::Result<u64> {
    let mut offset = 0;
    let truncated = || Failure::NotServed("the body was truncated".to_owned());
    while let Some(piece) = connection.next_piece(head).await.with_context(truncated)? {
        if let Err(mismatch) = content.check(offset, piece) {
            bail!(Failure::WrongData(format!(
                "WRONG BYTE at offset {} of {}",
                mismatch.offset, content.length
            )));
        }
        offset += piece.len() as u64;
    }
    Ok(offset)
}

fn target(request: &Request<'_>) -> (String, String) {
    let path = match (request.bucket, request.key) {
        ("", _) => "/".to_owned(),
        (bucket, "") => format!("/{}", encode(bucket, Slash::Keep)),
        (bucket, key) => format!("/{}/{}", encode(bucket, Slash::Keep), encode(key, Slash::Keep)),
    };
    (path, canonical_query(request.query))
}

fn unsigned_head(request: &Request<'_>, path: &str, query: &str, host: &str, length: u64) -> String {
    let mark = if query.is_empty() { "" } else { "?" };
    let mut head = format!(
        "{} {path}{mark}{query} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\nx-amz-content-sha256: {}\r\n",
        request.method,
        request.payload_hash()
    );
    for (name, value) in request.headers {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_xml_elements_and_resolves_entities() {
        let xml =
            b"<?xml version=\"1.0\"?><R xmlns=\"x\"><Key>a&amp;b&#x41;&#66;</Key><Key/><Key>c</Key></R>";
        assert_eq!(elements(xml, "Key"), ["a&bAB", "", "c"]);
        assert!(elements(xml, "Missing").is_empty());
    }
}
