//! A test client that uses a raw socket and signs requests with the `aws-sigv4` crate.

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{
    PayloadChecksumKind, PercentEncodingMode, SignableBody, SignableRequest, SigningSettings,
    UriPathNormalizationMode, sign,
};
use aws_sigv4::sign::v4;
use std::fmt::Write as _;
use std::net::SocketAddr;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

/// A client for one user and one listener.
#[derive(Clone, Debug)]
pub struct Client {
    address: SocketAddr,
    host: String,
    service: &'static str,
    access_key: String,
    secret_key: String,
}

/// A response that has been read in full.
#[derive(Clone, Debug, Default)]
pub struct TestResponse {
    pub status: u16,
    headers: Vec<(String, String)>,
    pub body: Vec<u8>,
    /// The number of 1xx responses that preceded this one.
    pub interim: usize,
}

impl TestResponse {
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(known, _)| known == name);
        found.map(|(_, value)| value.as_str())
    }

    pub fn text(&self) -> String {
        String::from_utf8_lossy(&self.body).into_owned()
    }

    pub fn element(&self, name: &str) -> Option<String> {
        let text = self.text();
        let (_, rest) = text.split_once(&format!("<{name}>"))?;
        Some(rest.split_once(&format!("</{name}>"))?.0.to_owned())
    }

    pub fn elements(&self, name: &str) -> Vec<String> {
        let (open, close) = (format!("<{name}>"), format!("</{name}>"));
        let text = self.text();
        let found = text.split(&open).skip(1);
        found
            .filter_map(|rest| Some(rest.split_once(&close)?.0.to_owned()))
            .collect()
    }

    /// Asserts that CreateMultipartUpload succeeded, and returns the upload's ID.
    #[track_caller]
    pub fn expect_upload_id(self) -> String {
        self.expect(200).element("UploadId").expect("missing UploadId")
    }

    #[track_caller]
    pub fn expect(self, status: u16) -> Self {
        assert_eq!(self.status, status, "{}", self.text());
        self
    }

    /// Asserts that this is a well-formed S3 error with the given status and code.
    #[track_caller]
    pub fn expect_error(&self, status: u16, code: &str) {
        let actual = (self.status, self.element("Code").unwrap_or_default());
        assert_eq!(actual, (status, code.to_owned()), "{}", self.text());
        assert_eq!(
            self.element("RequestId").as_deref(),
            self.header("x-amz-request-id")
        );
        assert!(self.header("x-amz-id-2").is_some());
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", self.text()))
    }
}

impl Client {
    pub fn new(address: SocketAddr, service: &'static str, access_key: &str, secret_key: &str) -> Self {
        Self {
            address,
            host: address.to_string(),
            service,
            access_key: access_key.to_owned(),
            secret_key: secret_key.to_owned(),
        }
    }

    /// Returns a copy of this client that sends a different `Host` header.
    pub fn at_host(&self, host: &str) -> Self {
        Self {
            host: host.to_owned(),
            ..self.clone()
        }
    }

    /// Returns the signed head of a request with a body of `length` bytes. `target` must already be
    /// percent-encoded.
    pub fn head(&self, method: &str, target: &str, headers: &[(&str, &str)], length: usize) -> String {
        let host = &self.host;
        let mut settings = SigningSettings::default();
        settings.percent_encoding_mode = PercentEncodingMode::Single;
        // The `x-amz-content-sha256` header is added to the signed headers below.
        settings.payload_checksum_kind = PayloadChecksumKind::NoHeader;
        settings.uri_path_normalization_mode = UriPathNormalizationMode::Disabled;
        let identity = Credentials::new(&self.access_key, &self.secret_key, None, None, "tests").into();
        let parameters = v4::SigningParams::builder()
            .identity(&identity)
            .region(super::REGION)
            .name(self.service)
            .time(SystemTime::now())
            .settings(settings)
            .build()
            .expect("parameters");
        let given = headers.iter().find(|(name, _)| *name == "x-amz-content-sha256");
        let payload = given.map_or("UNSIGNED-PAYLOAD", |(_, value)| *value);
        let mut headers = headers.to_vec();
        if given.is_none() {
            headers.push(("x-amz-content-sha256", payload));
        }
        let signed_headers = headers.iter().copied().filter(|(name, _)| *name != "expect");
        let signable = SignableRequest::new(
            method,
            format!("http://{host}{target}"),
            signed_headers,
            SignableBody::Precomputed(payload.to_owned()),
        );
        let (instructions, _) = sign(signable.expect("signable"), &parameters.into())
            .expect("signed")
            .into_parts();
        let mut head = format!("{method} {target} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\n");
        for (name, value) in headers.iter().copied().chain(instructions.headers()) {
            let _ = write!(head, "{name}: {value}\r\n");
        }
        head + "\r\n"
    }

    /// Sends a signed request and reads the response.
    pub async fn send(
        &self,
        method: &str,
        target: &str,
        headers: &[(&str, &str)],
        body: &[u8],
    ) -> TestResponse {
        let mut bytes = self.head(method, target, headers, body.len()).into_bytes();
        bytes.extend_from_slice(body);
        let response = self.raw(&bytes, method == "HEAD").await;
        response.unwrap_or_else(|| panic!("{method} {target}: no response"))
    }

    /// Sends a request without a signature.
    pub async fn unsigned(&self, method: &str, target: &str) -> TestResponse {
        let head = format!("{method} {target} HTTP/1.1\r\nhost: {}\r\n\r\n", self.address);
        self.raw(head.as_bytes(), method == "HEAD")
            .await
            .expect("expected a response")
    }

    /// Sends the bytes unchanged. Returns `None` if the server closes the connection without a response.
    pub async fn raw(&self, bytes: &[u8], is_head: bool) -> Option<TestResponse> {
        let mut connection = Connection::open(self.address).await;
        connection.send(bytes).await;
        connection.response(is_head).await
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    pub async fn connect(&self) -> Connection {
        Connection::open(self.address).await
    }

    /// Opens a connection with a small receive buffer, so that little unread data fits into it.
    pub async fn connect_with_small_buffer(&self) -> Connection {
        let socket = tokio::net::TcpSocket::new_v4().expect("failed to create a socket");
        socket
            .set_recv_buffer_size(4096)
            .expect("failed to set the receive buffer size");
        Connection {
            stream: socket.connect(self.address).await.expect("failed to connect"),
            buffered: Vec::new(),
        }
    }
}

pub struct Connection {
    stream: TcpStream,
    buffered: Vec<u8>,
}

impl Connection {
    async fn open(address: SocketAddr) -> Self {
        Self {
            stream: TcpStream::connect(address).await.expect("failed to connect"),
            buffered: Vec::new(),
        }
    }

    /// Sends as much as the server accepts. Write errors are ignored, because the server may reject the
    /// request early.
    pub async fn send(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes).await;
    }

    pub async fn finish_sending(&mut self) {
        let _ = self.stream.shutdown().await;
    }

    /// Reads the next response. Returns `None` if the connection closes before the response is complete.
    pub async fn response(&mut self, is_head: bool) -> Option<TestResponse> {
        tokio::time::timeout(RESPONSE_TIMEOUT, self.read_response(is_head))
            .await
            .expect("timed out waiting for a response")
    }

    async fn read_response(&mut self, is_head: bool) -> Option<TestResponse> {
        let mut response = TestResponse::default();
        loop {
            let end = loop {
                let at = self.buffered.windows(4).position(|window| window == b"\r\n\r\n");
                match at {
                    Some(at) => break at + 4,
                    None => self.fill_buffer().await?,
                }
            };
            let head = String::from_utf8(self.buffered.drain(..end).collect())
                .expect("the response head should be ASCII");
            let mut lines = head.lines();
            response.status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
            if response.status < 200 {
                response.interim += 1;
                continue;
            }
            let fields = lines.filter_map(|line| line.split_once(": "));
            response.headers = fields
                .map(|(name, value)| (name.to_lowercase(), value.to_owned()))
                .collect();
            break;
        }
        let bodiless = is_head || matches!(response.status, 204 | 304);
        let length = response
            .header("content-length")
            .and_then(|text| text.parse().ok())
            .unwrap_or(0);
        if response.header("transfer-encoding") == Some("chunked") {
            response.body = self.chunks().await?;
        } else if !bodiless {
            while self.buffered.len() < length {
                self.fill_buffer().await?;
            }
            response.body = self.buffered.drain(..length).collect();
        }
        Some(response)
    }

    /// Reads a response body in chunked transfer encoding.
    async fn chunks(&mut self) -> Option<Vec<u8>> {
        let mut body = Vec::new();
        loop {
            let end = loop {
                match self.buffered.windows(2).position(|window| window == b"\r\n") {
                    Some(at) => break at,
                    None => self.fill_buffer().await?,
                }
            };
            let size: Vec<u8> = self.buffered.drain(..end + 2).collect();
            let size = usize::from_str_radix(std::str::from_utf8(&size).ok()?.trim(), 16).ok()?;
            while self.buffered.len() < size + 2 {
                self.fill_buffer().await?;
            }
            body.extend(self.buffered.drain(..size));
            self.buffered.drain(..2);
            if size == 0 {
                return Some(body);
            }
        }
    }

    async fn fill_buffer(&mut self) -> Option<()> {
        let read = self.stream.read_buf(&mut self.buffered).await.ok()?;
        (read > 0).then_some(())
    }

    /// Waits for more bytes and returns everything that is buffered. Panics if the connection has closed.
    pub async fn read_some(&mut self) -> Vec<u8> {
        self.fill_buffer().await.expect("bytes");
        std::mem::take(&mut self.buffered)
    }

    /// Waits for more bytes and returns everything that is buffered, which may be nothing once the connection
    /// has closed.
    pub async fn read(&mut self) -> Vec<u8> {
        let _ = self.fill_buffer().await;
        std::mem::take(&mut self.buffered)
    }

    /// Reads until the server closes the connection.
    pub async fn read_to_end(&mut self) -> Vec<u8> {
        while self.fill_buffer().await.is_some() {}
        std::mem::take(&mut self.buffered)
    }

    /// Returns whether the server closes the connection without sending another byte.
    pub async fn is_closed(&mut self) -> bool {
        tokio::time::timeout(RESPONSE_TIMEOUT, self.fill_buffer())
            .await
            .is_ok_and(|more| more.is_none())
    }
}
