//! The S3 client that replication, imports, backups, `doctor` and `checkout` share, and the signer for all outgoing requests ([`signing`]).
//!
//! Requests use path style and Signature Version 4, and follow the strictest rules of the common stores: every PUT carries
//! Content-MD5 (Amazon requires a checksum in Object Lock buckets), and every PUT and POST carries Content-Length (Google Cloud
//! Storage requires it even without a body). A transfer may take any time while it makes progress.
//!
//! The caller supplies the HTTP settings (trusted CAs, proxies, name resolution), because they differ between a gateway and the
//! command line.

mod error;
mod operations;
mod request;
mod response;
pub mod signing;
#[cfg(test)]
mod tests;

pub use error::{Error, ServiceError};
pub use operations::{ObjectVersion, Upload, UploadedPart};
pub use request::{Headers, Payload, Request};
pub use response::{Response, StreamingResponse, required_text, text};

use futures::future::BoxFuture;
use http::Method;
use http::header::CONTENT_LENGTH;
use reqwest::{ClientBuilder, Url};
use signing::Signer;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::watch;
use ullage_protocol::backoff::Backoff;
use ullage_s3_protocol::percent::{Slash, encode};
use ullage_s3_protocol::time::UnixMs;
use zeroize::Zeroizing;

/// The number of attempts limits the delay.
const BACKOFF: Backoff = Backoff {
    first: Duration::from_millis(500),
    max: Duration::MAX,
};
/// The default limit of Linux's socket send buffer. The client cannot see these bytes leave, so it allows time for them.
const SEND_BUFFER_BYTES: u32 = 4 << 20;
/// Each idle timeout must drain at least this many bytes of the send buffer.
const DRAINED_BYTES_PER_TIMEOUT: u32 = 2 << 20;

/// The store to connect to, the credentials, and the client's limits.
pub struct Config {
    /// The store's URL. A path in it precedes the bucket name.
    pub endpoint: Url,
    /// The region in signatures.
    pub region: String,
    pub access_key: String,
    pub secret_key: Zeroizing<String>,
    /// The token of temporary credentials.
    pub session_token: Option<String>,
    /// How long a request may make no progress in either direction.
    pub idle_timeout: Duration,
    /// The maximum number of times that [`Client::call`] sends a request that fails with a transient error; 1
    /// disables retries.
    pub attempts: u32,
    /// The longest response body that [`Client::call`] buffers.
    pub response_bytes_max: usize,
}

/// A client of one S3 endpoint.
pub struct Client {
    http: reqwest::Client,
    config: Config,
    signer: Signer,
}

impl Client {
    /// Creates a client without connecting. `http` must not set a timeout for whole requests.
    ///
    /// # Errors
    /// If TLS cannot be set up.
    pub fn new(http: ClientBuilder, config: Config) -> reqwest::Result<Self> {
        // reqwest's default would close a connection whose receiver pauses for 30 s, before the idle timeout.
        #[cfg(target_os = "linux")]
        let http = http.tcp_user_timeout(None);
        let signer = Signer::new(&config.access_key, &config.secret_key, &config.region, "s3")
            .with_session_token(config.session_token.as_deref());
        Ok(Self {
            http: http.build()?,
            config,
            signer,
        })
    }

    /// Dates signatures with `clock` instead of the system clock.
    #[must_use]
    pub fn with_clock(self, clock: impl Fn() -> UnixMs + Send + Sync + 'static) -> Self {
        Self {
            signer: self.signer.with_clock(clock),
            ..self
        }
    }

    pub fn config(&self) -> &Config {
        &self.config
    }

    /// Sends a request and buffers the response, retrying transient errors.
    ///
    /// # Errors
    /// As [`Client::stream`], and also for an error document under status 200, which slow operations return.
    pub fn call<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<Response, Error>> {
        Box::pin(async move {
            let (mut attempt, mut delay) = (1, BACKOFF.first);
            loop {
                let result = match self.stream(request).await {
                    Ok(response) => response.buffer(self.config.response_bytes_max).await,
                    Err(error) => Err(error),
                };
                match result {
                    Err(error) if error.is_transient() && attempt < self.config.attempts => {
                        tokio::time::sleep(delay).await;
                        (attempt, delay) = (attempt + 1, BACKOFF.after(delay));
                    }
                    result => return result,
                }
            }
        })
    }

    /// Sends a request and returns when the response headers have arrived. Transient errors are not retried.
    ///
    /// # Errors
    /// If the request is invalid, the connection fails or stalls, or the status is not 2xx.
    pub fn stream<'a>(&'a self, request: &'a Request) -> BoxFuture<'a, Result<StreamingResponse, Error>> {
        Box::pin(async move {
            let [usual, others @ ..] = signing::canonical_forms(&request.headers);
            let mut result = Box::pin(self.send(request, &usual)).await;
            let mut previous = &usual;
            for form in &others {
                let is_mismatch =
                    matches!(&result, Err(error) if error.code() == Some("SignatureDoesNotMatch"));
                if is_mismatch && form != previous {
                    result = Box::pin(self.send(request, form)).await;
                }
                previous = form;
            }
            result
        })
    }

    /// Sends the request's headers unchanged, with a signature over `signed`.
    async fn send(&self, request: &Request, signed: &Headers) -> Result<StreamingResponse, Error> {
        let slash = signing::slash_encoding(&request.key).ok_or_else(|| {
            Error::InvalidRequest("the object keys . and .. cannot be expressed in a URL".to_owned())
        })?;
        let payload = &request.payload;
        let mut builder = self
            .http
            .request(request.method.clone(), self.url(request, slash));
        if matches!(request.method, Method::PUT | Method::POST) {
            builder = builder.header(CONTENT_LENGTH, payload.length);
        }
        let md5 =
            (request.method == Method::PUT).then(|| ("content-md5".to_owned(), payload.md5.to_base64()));
        let covered: Vec<(&str, &str)> = (signed.iter().chain(&md5))
            .map(|(name, value)| (name.as_str(), value.as_str()))
            .collect();
        let signature = self.signer.headers(
            request.method.as_str(),
            &self.url(request, Slash::Keep),
            &covered,
            &hex::encode(payload.sha256.bytes()),
        );
        let signature = signature.map_err(|error| Error::InvalidRequest(error.to_string()))?;
        for (name, value) in request.headers.iter().chain(&md5) {
            // As a string, a value may contain only ASCII.
            builder = builder.header(name, value.as_bytes());
        }
        for (name, value) in signature {
            builder = builder.header(name, value);
        }
        let (progress, sent) = watch::channel(0);
        if payload.length > 0 {
            builder = builder.body(payload.body(progress.clone()));
        }
        let timeout = request.idle_timeout.unwrap_or(self.config.idle_timeout);
        let response = with_idle_timeout(builder.send(), sent, timeout).await??;
        StreamingResponse::check_status(response, timeout).await
    }

    fn url(&self, request: &Request, slash: Slash) -> String {
        let endpoint = &self.config.endpoint;
        let mut url = format!(
            "{}{}/{}",
            endpoint.origin().ascii_serialization(),
            endpoint.path().trim_end_matches('/'),
            encode(&request.bucket, Slash::Encode)
        );
        if !request.key.is_empty() {
            url = format!("{url}/{}", encode(&request.key, slash));
        }
        if !request.query.is_empty() {
            let parameters = request.query.iter();
            let query = signing::query(parameters.map(|(name, value)| (name.as_str(), value.as_str())));
            url = format!("{url}?{query}");
        }
        url
    }
}

/// Waits for `response` while the count of body bytes in `sent` keeps growing.
async fn with_idle_timeout<T>(
    response: impl Future<Output = T>,
    mut sent: watch::Receiver<u64>,
    idle_timeout: Duration,
) -> Result<T, Error> {
    let mut response = pin!(response);
    loop {
        let buffered = u32::try_from(*sent.borrow_and_update()).unwrap_or(u32::MAX);
        let limit = idle_timeout + idle_timeout * buffered.min(SEND_BUFFER_BYTES) / DRAINED_BYTES_PER_TIMEOUT;
        tokio::select! {
            biased;
            response = &mut response => return Ok(response),
            Ok(()) = sent.changed() => {}
            () = tokio::time::sleep(limit) => return Err(Error::Stalled(limit)),
        }
    }
}
