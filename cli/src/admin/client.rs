//! The HTTP client for the admin API. Requests are signed with SigV4 for the service `ullage`.

use super::doctor::fault::causes;
use super::http;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::{Context, bail, ensure};
use bytes::Bytes;
use reqwest::{Method, RequestBuilder, Response, StatusCode, Url};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use ullage_admin_api::status::{GetStatus, Status};
use ullage_admin_api::{EncodedRequest, ErrorBody, JsonRequest, PagedRequest, SERVICE};
use ullage_node::credentials::Credentials;
use ullage_protocol::restore::PREVIEW_REASON;
use ullage_s3_client::ServiceError;
use ullage_s3_client::signing::{self, Signer};
use ullage_transport::trusted_cas::TrustedCas;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for a streaming response.
const STREAM_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// Shorter than the request timeout, so that a failure to connect is recognized as such and the request is
/// known not to have been sent.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest S3 response that is buffered. A page of deletion receipts is far smaller.
const S3_RESPONSE_BYTES_MAX: usize = 64 << 20;
/// The maximum number of characters that an error quotes from an unrecognized response.
const QUOTED_MAX: usize = 200;
/// Protects against a server whose listing never ends.
const PAGES_MAX: usize = 1_000_000;
/// The context of an error for JSON that does not have the route's response type.
const UNEXPECTED_RESPONSE: &str =
    "cannot decode the gateway's response; check that --endpoint is its admin port";

/// The error codes for keys that belong to another store, or that lack the rights for a request.
const KEYS_REJECTED: [&str; 4] = [
    "InvalidAccessKeyId",
    "SignatureDoesNotMatch",
    "AuthorizationHeaderMalformed",
    "AccessDenied",
];

/// A response, both decoded and as the gateway sent it.
///
/// `--json` and the tables that list every field print `json`. Encoding `typed` again would drop the fields of a newer gateway,
/// and invent those that an older one lacks.
#[derive(Debug)]
pub struct Raw<T> {
    pub typed: T,
    pub json: Value,
}

/// An error response from the gateway.
#[derive(Debug, thiserror::Error)]
#[error("{message} ({status})")]
pub struct AdminApiError {
    pub status: StatusCode,
    /// The machine-readable error code. Empty if the response had none.
    pub code: String,
    pub message: String,
    /// `summary`, `healthy` and `findings`, which the response includes when no metadata leader responds.
    pub health: Option<Box<Raw<Status>>>,
}

/// Returns the HTTP status, if `error` is an error response from the gateway.
pub(super) fn status_of(error: &anyhow::Error) -> Option<StatusCode> {
    error.downcast_ref::<AdminApiError>().map(|it| it.status)
}

/// Returns whether the gateway responded with a 5xx status, as it does during an election.
pub(super) fn is_server_error(error: &anyhow::Error) -> bool {
    status_of(error).is_some_and(|status| status.is_server_error())
}

/// Returns whether the store is unreachable or not ready, so that a retry may succeed.
pub(super) fn is_unavailable(error: &anyhow::Error) -> bool {
    // The HTTP client's own error means that the connection closed during the response.
    is_server_error(error) || error.is::<GatewayUnreachable>() || error.is::<reqwest::Error>()
}

/// The gateway did not respond.
#[derive(Debug, thiserror::Error)]
#[error("cannot reach the gateway's admin port at {endpoint}: {cause}")]
pub struct GatewayUnreachable {
    endpoint: String,
    cause: String,
    /// Whether the request may have reached the gateway.
    pub connected: bool,
}

impl GatewayUnreachable {
    /// Returns whether a TLS handshake received something other than TLS. The HTTP client reports this only as text.
    pub fn is_plain_http(&self) -> bool {
        self.cause.contains("InvalidContentType")
    }

    /// Returns whether a plain request received something other than HTTP, such as a TLS alert.
    pub fn may_be_tls(&self) -> bool {
        self.endpoint.starts_with("http://") && self.cause.contains("invalid HTTP version")
    }

    pub fn is_certificate_rejected(&self) -> bool {
        self.cause.contains("invalid peer certificate")
    }
}

/// Parses `endpoint` as a URL. The scheme defaults to `http`.
pub(super) fn url(endpoint: &str) -> Result<Url, String> {
    let endpoint = endpoint.trim();
    let url = if endpoint.contains("://") {
        Url::parse(endpoint)
    } else {
        let (_, port) = endpoint
            .trim_end_matches('/')
            .rsplit_once(':')
            .unwrap_or_default();
        if port.parse::<u16>().is_err() {
            return Err("the port is missing".to_owned());
        }
        Url::parse(&format!("http://{endpoint}"))
    };
    let url = url.map_err(|error| error.to_string())?;
    if !matches!(url.scheme(), "http" | "https") {
        return Err(format!("unsupported URL scheme {}://", url.scheme()));
    }
    Ok(url)
}

/// A client for one gateway's admin port.
#[derive(Clone, Debug)]
pub struct Client {
    endpoint: Url,
    region: String,
    credentials: Credentials,
    http: reqwest::Client,
    /// Signs all requests once the store has rejected `credentials`.
    fallback: Option<Box<Self>>,
    is_rejected: Arc<AtomicBool>,
}

impl Client {
    pub fn new(
        endpoint: &str,
        region: &str,
        credentials: Credentials,
        trusted: Option<&TrustedCas>,
    ) -> anyhow::Result<Self> {
        let endpoint = url(endpoint).map_err(|error| {
            crate::BadConfiguration(format!(
                "invalid --endpoint {endpoint}: {error}; expected a URL such as http://host:9001, or HOST:PORT"
            ))
        })?;
        let http = http::client_trusting(&endpoint, trusted)?
            .connect_timeout(CONNECT_TIMEOUT)
            .timeout(REQUEST_TIMEOUT)
            .no_proxy();
        let http = http.build().context("cannot create the HTTP client")?;
        Ok(Self {
            endpoint,
            region: region.to_owned(),
            credentials,
            http,
            fallback: None,
            is_rejected: Arc::default(),
        })
    }

    /// Continues with the keys and the region of `fallback` if the store rejects this client's.
    pub(super) fn or_else(mut self, fallback: Option<Self>) -> Self {
        self.fallback = fallback.map(Box::new);
        self
    }

    /// Returns the client whose keys are in use. It has no fallback, so a request that is optional cannot change the keys.
    pub(super) fn current(&self) -> Self {
        let fallback = self.fallback.as_deref();
        let fallback = fallback.filter(|_| self.is_rejected.load(Ordering::Relaxed));
        fallback.unwrap_or(self).clone().or_else(None)
    }

    /// Returns a copy of this client that signs with other credentials.
    pub fn signing_with(&self, credentials: Credentials) -> Self {
        let mut other = self.current();
        other.credentials = credentials;
        other
    }

    pub(super) fn endpoint(&self) -> &Url {
        &self.endpoint
    }

    pub(super) fn access_key(&self) -> String {
        self.current().credentials.access_key
    }

    pub(super) fn region(&self) -> String {
        self.current().region
    }

    /// Creates an S3 client with the same credentials and region, for the value of `--s3`.
    ///
    /// # Errors
    /// `BadConfiguration` for an invalid flag. The inner error means that TLS cannot be set up.
    pub(super) fn s3(
        &self,
        s3: &str,
        trusted: Option<&TrustedCas>,
        attempts: u32,
    ) -> anyhow::Result<reqwest::Result<ullage_s3_client::Client>> {
        let endpoint = url(s3).map_err(|error| {
            crate::BadConfiguration(format!(
                "invalid --s3 {s3}: {error}; expected a URL such as https://s3.example.com, or HOST:PORT"
            ))
        })?;
        let http = http::client_trusting(&endpoint, trusted)?.no_proxy();
        let keys = self.current().credentials;
        let config = ullage_s3_client::Config {
            endpoint,
            region: self.region(),
            access_key: keys.access_key,
            secret_key: keys.secret_key.into(),
            session_token: None,
            idle_timeout: REQUEST_TIMEOUT,
            attempts,
            response_bytes_max: S3_RESPONSE_BYTES_MAX,
        };
        Ok(ullage_s3_client::Client::new(http, config))
    }

    /// Sends an unsigned GET, and returns the response regardless of its status.
    pub(super) async fn get_unsigned(&self, path: &str) -> reqwest::Result<Response> {
        let mut url = self.endpoint.clone();
        url.set_path(path);
        self.http.get(url).send().await
    }

    /// Checks that an admin port responds at the endpoint. Needs no credentials.
    pub(super) async fn check_live(&self) -> anyhow::Result<()> {
        let response = self.get_unsigned(ullage_transport::health::LIVE).await;
        let status = response.map_err(|error| self.unreachable(&error))?.status();
        ensure!(status.is_success(), parse_error_response(status, b""));
        Ok(())
    }

    fn unreachable(&self, error: &reqwest::Error) -> GatewayUnreachable {
        GatewayUnreachable {
            endpoint: self.endpoint.to_string(),
            cause: causes(error),
            connected: !error.is_connect(),
        }
    }

    /// Sends `request` and decodes its response.
    pub async fn call<R: JsonRequest>(&self, request: &R) -> anyhow::Result<R::Response> {
        let body = self.send(request.encode()?).await?;
        R::decode_response(&body).context(UNEXPECTED_RESPONSE)
    }

    /// Like [`Self::call`], but also keeps the JSON for printing.
    pub async fn call_raw<R: JsonRequest>(&self, request: &R) -> anyhow::Result<Raw<R::Response>> {
        let body = self.send(request.encode()?).await?;
        Ok(Raw {
            typed: R::decode_response(&body).context(UNEXPECTED_RESPONSE)?,
            json: serde_json::from_slice(&body)?,
        })
    }

    /// Returns the entries of all pages of a listing. The JSON is an array of them.
    pub async fn pages<R: PagedRequest>(&self, mut request: R) -> anyhow::Result<Raw<Vec<R::Entry>>> {
        let path = request.encode()?.path;
        let (mut typed, mut json) = (Vec::new(), Vec::new());
        let mut progress = Progress::new("Listing", Measure::Count("entries"));
        for _ in 0..PAGES_MAX {
            let mut page = self.call_raw(&request).await?;
            match page.json.get_mut(R::ENTRIES).map(Value::take) {
                Some(Value::Array(entries)) => json.extend(entries),
                _ => bail!("the response from {path} has no {} list", R::ENTRIES),
            }
            let (entries, cursor) = R::split(page.typed);
            typed.extend(entries);
            let Some(cursor) = cursor else {
                let json = Value::Array(json);
                return Ok(Raw { typed, json });
            };
            progress.set_position(json.len() as u64);
            request.continue_at(cursor);
        }
        bail!("the listing of {path} did not end after {PAGES_MAX} pages")
    }

    /// Sends `request` and returns the JSON body of its response.
    ///
    /// # Errors
    /// [`GatewayUnreachable`], or [`AdminApiError`] for an error status or a response that is not JSON.
    pub async fn send(&self, request: EncodedRequest) -> anyhow::Result<Bytes> {
        let response = self.authorized(request, REQUEST_TIMEOUT).await?;
        let status = response.status();
        let body = response
            .bytes()
            .await
            .context("cannot read the gateway's response body")?;
        let is_json = serde_json::from_slice::<IgnoredAny>(&body).is_ok();
        ensure!(is_json, parse_error_response(status, &body));
        Ok(body)
    }

    /// Sends a request whose response streams for a long time.
    pub(super) async fn stream(&self, request: EncodedRequest) -> anyhow::Result<Response> {
        self.authorized(request, STREAM_TIMEOUT).await
    }

    /// Signs and sends a request. If the store rejects the keys, repeats it with those of the fallback.
    async fn authorized(&self, request: EncodedRequest, timeout: Duration) -> anyhow::Result<Response> {
        let signed = self.current().signed(request.clone())?;
        let result = self.execute(signed.timeout(timeout)).await;
        let error = result
            .as_ref()
            .err()
            .and_then(|it| it.downcast_ref::<AdminApiError>());
        // The preview of a restore rejects a read only because of its keys.
        let is_rejected = error.is_some_and(|it| {
            KEYS_REJECTED.contains(&it.code.as_str())
                || (request.method == "GET" && it.message == PREVIEW_REASON)
        });
        let Some(fallback) = self.fallback.as_ref().filter(|_| is_rejected) else {
            return result;
        };
        if !self.is_rejected.swap(true, Ordering::Relaxed) {
            eprintln!("Note: the store rejected AWS_ACCESS_KEY_ID, so the keys of --data are used.");
        }
        self.execute(fallback.signed(request)?.timeout(timeout)).await
    }

    fn signed(&self, request: EncodedRequest) -> anyhow::Result<RequestBuilder> {
        let mut url = self.endpoint.clone();
        url.set_path(&request.path);
        if !request.query.is_empty() {
            let query = request.query.iter().map(|(name, value)| (*name, value.as_str()));
            url.set_query(Some(&signing::query(query)));
        }
        let keys = &self.credentials;
        let signer = Signer::new(&keys.access_key, &keys.secret_key, &self.region, SERVICE);
        let digest = signing::sha256_hex(&request.body);
        let headers = signer.headers(request.method, url.as_str(), &[], &digest)?;
        let method = Method::from_bytes(request.method.as_bytes())?;
        let mut builder = self.http.request(method, url).body(request.body);
        for (name, value) in headers {
            builder = builder.header(name, value);
        }
        Ok(builder)
    }

    /// Returns the response if its status is a success.
    async fn execute(&self, request: RequestBuilder) -> anyhow::Result<Response> {
        let response = request.send().await.map_err(|error| self.unreachable(&error))?;
        let status = response.status();
        if status.is_success() {
            return Ok(response);
        }
        let body = response
            .bytes()
            .await
            .context("cannot read the gateway's response body")?;
        bail!(parse_error_response(status, &body))
    }
}

/// Converts a response's status and body into an error.
fn parse_error_response(status: StatusCode, body: &[u8]) -> AdminApiError {
    let Some(error) = ErrorBody::decode(body) else {
        return AdminApiError {
            status,
            code: String::new(),
            message: describe_foreign_response(status, &String::from_utf8_lossy(body)),
            health: None,
        };
    };
    AdminApiError {
        status,
        code: error.code,
        message: escape::line(&error.message),
        health: if error.findings.is_empty() {
            None
        } else {
            health(body)
        },
    }
}

/// Returns the health fields of an error body, which have the same names as in a status.
fn health(body: &[u8]) -> Option<Box<Raw<Status>>> {
    let mut json: Value = serde_json::from_slice(body).ok()?;
    json.as_object_mut()?
        .retain(|name, _| matches!(name.as_str(), "summary" | "healthy" | "findings"));
    let typed = GetStatus::decode_response(body).ok()?;
    Some(Box::new(Raw { typed, json }))
}

/// Describes a response that did not come from the admin API.
fn describe_foreign_response(status: StatusCode, text: &str) -> String {
    if ServiceError::parse(status, text.as_bytes()).is_some_and(|error| !error.code.is_empty()) {
        return "this is the S3 port, not the admin API's port".to_owned();
    }
    let excerpt: String = text.trim().chars().take(QUOTED_MAX).collect();
    let separator = if excerpt.is_empty() { "" } else { ": " };
    format!(
        "the response is not from the admin API{separator}{}",
        escape::line(&excerpt)
    )
}

/// Decodes `json` as the response to `R`.
#[cfg(test)]
pub(super) fn decoded<R: JsonRequest>(json: Value) -> Raw<R::Response> {
    let typed = R::decode_response(json.to_string().as_bytes()).expect("a valid response");
    Raw { typed, json }
}

#[cfg(test)]
mod tests {
    use super::url;

    #[test]
    fn endpoint_scheme_is_optional() {
        for (endpoint, expected) in [
            ("http://127.0.0.1:9001", "http://127.0.0.1:9001/"),
            ("HTTPS://admin.example.com/", "https://admin.example.com/"),
            ("127.0.0.1:9001", "http://127.0.0.1:9001/"),
            ("localhost:9001/", "http://localhost:9001/"),
            (" [::1]:9001\r\n", "http://[::1]:9001/"),
        ] {
            assert_eq!(
                url(endpoint).map(String::from).as_deref(),
                Ok(expected),
                "{endpoint}"
            );
        }
        for endpoint in ["", "gateway", "9001", ":9001", "ftp://gateway:9001", "http://"] {
            assert!(url(endpoint).is_err(), "{endpoint}");
        }
    }
}
