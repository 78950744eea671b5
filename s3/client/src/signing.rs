//! Signature Version 4 for outgoing requests: to S3 stores, to the admin API, on behalf of console users, and from tests.
//!
//! The key derivation and the HMAC come from `aws-sigv4`. The canonical request is built here, because that crate's signer derives
//! the day's key again for every request, which would distort the benchmark, and rejects the malformed requests that tests send.
//! A test checks that both produce the same signatures. Paths follow S3's rule: they are encoded once and never normalised.

use super::Headers;
use aws_sigv4::sign::v4::{calculate_signature, generate_signing_key};
use http::{HeaderName, HeaderValue, Uri};
use parking_lot::Mutex;
use sha2::{Digest as _, Sha256};
use std::time::{Duration, SystemTime};
use ullage_s3_protocol::percent::{Slash, decode_query, encode};
use ullage_s3_protocol::time::UnixMs;
use zeroize::Zeroizing;

/// The payload hash of a request whose body is not signed.
pub const UNSIGNED_PAYLOAD: &str = "UNSIGNED-PAYLOAD";

const ALGORITHM: &str = "AWS4-HMAC-SHA256";
const CONTENT_SHA256: &str = "x-amz-content-sha256";
const DATE: &str = "x-amz-date";
const SECURITY_TOKEN: &str = "x-amz-security-token";
/// Headers that a proxy may rewrite, and that are therefore not signed. Google Cloud Storage extends `Accept-Encoding`.
const UNSIGNED_HEADERS: [&str; 5] = [
    "accept-encoding",
    "authorization",
    "transfer-encoding",
    "user-agent",
    "x-amzn-trace-id",
];
const SECONDS_PER_DAY: u64 = 86_400;

type SigningKey = Zeroizing<Vec<u8>>;

/// A URL or a header is not well formed.
#[derive(Debug, thiserror::Error)]
#[error("the request cannot be signed: failed to create canonical request")]
pub struct Unsignable;

/// The parts of a request that a signature covers.
pub struct ToSign<'a> {
    pub method: &'a str,
    /// The path, already encoded.
    pub path: &'a str,
    /// The query, as [`canonical_query`] returns it.
    pub query: &'a str,
    /// The value of the `Host` header.
    pub host: &'a str,
    /// Further headers, in any order, with names in lower case.
    pub headers: &'a [(&'a str, &'a str)],
    /// The value of `x-amz-content-sha256`.
    pub payload_hash: &'a str,
}

/// Signs the requests of one user for one region and service.
pub struct Signer {
    access_key: String,
    secret_key: Zeroizing<String>,
    session_token: Option<String>,
    region: String,
    service: String,
    clock: Box<dyn Fn() -> UnixMs + Send + Sync>,
    /// The most recent signing key, with the day that it is valid for (in days since 1970).
    cached_key: Mutex<Option<(u64, SigningKey)>>,
}

impl Signer {
    /// Creates a signer that uses the system clock. `service` is `s3`, `iam`, `sts`, or `ullage` for the admin API.
    pub fn new(access_key: &str, secret_key: &str, region: &str, service: &str) -> Self {
        Self {
            access_key: access_key.to_owned(),
            secret_key: Zeroizing::new(secret_key.to_owned()),
            session_token: None,
            region: region.to_owned(),
            service: service.to_owned(),
            clock: Box::new(system_time),
            cached_key: Mutex::new(None),
        }
    }

    /// Sets the token of temporary credentials.
    #[must_use]
    pub fn with_session_token(mut self, token: Option<&str>) -> Self {
        self.session_token = token.map(str::to_owned);
        self
    }

    /// Dates signatures with `clock` instead of the system clock.
    #[must_use]
    pub fn with_clock(mut self, clock: impl Fn() -> UnixMs + Send + Sync + 'static) -> Self {
        self.clock = Box::new(clock);
        self
    }

    /// Returns the headers to add to a request, which sign it together with `headers`. The values are not strings, because `http`
    /// accepts only ASCII strings, and an access key or a region may be any UTF-8.
    ///
    /// # Errors
    /// If the URL or a header is invalid.
    pub fn headers(
        &self,
        method: &str,
        url: &str,
        headers: &[(&str, &str)],
        payload_hash: &str,
    ) -> Result<Vec<(&'static str, HeaderValue)>, Unsignable> {
        let target = Target::parse(url).ok_or(Unsignable)?;
        let token = self.session_token.as_deref().map(|token| (SECURITY_TOKEN, token));
        let mut checked = Vec::new();
        for (name, value) in headers.iter().copied().chain(token) {
            header_value(value)?;
            let name = HeaderName::from_bytes(name.as_bytes()).map_err(|_| Unsignable)?;
            if !UNSIGNED_HEADERS.contains(&name.as_str()) {
                checked.push((name, value));
            }
        }
        let headers: Vec<(&str, &str)> = checked
            .iter()
            .map(|(name, value)| (name.as_str(), *value))
            .collect();
        let host = headers.iter().find(|(name, _)| *name == "host");
        let (date, authorization) = self.sign(&ToSign {
            method,
            path: &target.path,
            query: &target.canonical_query(&[]),
            host: host.map_or(target.host.as_str(), |(_, value)| *value),
            headers: &headers,
            payload_hash,
        });
        let added = [
            (DATE, date.as_str()),
            ("authorization", authorization.as_str()),
            (CONTENT_SHA256, payload_hash),
        ];
        let added = added.into_iter().chain(token);
        added.map(|(name, it)| Ok((name, header_value(it)?))).collect()
    }

    /// Returns the encoded query parameters that allow a GET of `url` until `ttl` has passed.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn presign(&self, url: &str, ttl: Duration) -> Result<String, Unsignable> {
        let target = Target::parse(url).ok_or(Unsignable)?;
        let now = (self.clock)();
        let date = now.amz_date();
        let scope = self.scope(&date);
        let credential = format!("{}/{scope}", self.access_key);
        let expires = ttl.as_secs().to_string();
        let token = self
            .session_token
            .as_deref()
            .map(|token| ("X-Amz-Security-Token", token));
        let parameters = [
            ("X-Amz-Algorithm", ALGORITHM),
            ("X-Amz-Credential", credential.as_str()),
            ("X-Amz-Date", date.as_str()),
            ("X-Amz-Expires", expires.as_str()),
            ("X-Amz-SignedHeaders", "host"),
        ];
        let covered: Vec<(&str, &str)> = parameters.into_iter().chain(token).collect();
        let request = ToSign {
            method: "GET",
            path: &target.path,
            query: &target.canonical_query(&covered),
            host: &target.host,
            headers: &[],
            payload_hash: UNSIGNED_PAYLOAD,
        };
        let (canonical, _) = canonical_request(&request, &[]);
        let signature = self.signature(&canonical, now, &date, &scope);
        let signature = [("X-Amz-Signature", signature.as_str())];
        Ok(query(parameters.into_iter().chain(signature).chain(token)))
    }

    /// Signs `request` without validating it. Returns the values of `x-amz-date` and `authorization`. The caller must also send
    /// `x-amz-content-sha256`.
    pub fn sign(&self, request: &ToSign<'_>) -> (String, String) {
        let now = (self.clock)();
        let date = now.amz_date();
        let scope = self.scope(&date);
        let mut added = vec![(CONTENT_SHA256, request.payload_hash), (DATE, date.as_str())];
        added.extend(self.session_token.as_deref().map(|token| (SECURITY_TOKEN, token)));
        let (canonical, names) = canonical_request(request, &added);
        let signature = self.signature(&canonical, now, &date, &scope);
        let authorization = format!(
            "{ALGORITHM} Credential={}/{scope}, SignedHeaders={names}, Signature={signature}",
            self.access_key
        );
        (date, authorization)
    }

    fn scope(&self, date: &str) -> String {
        format!("{}/{}/{}/aws4_request", &date[..8], self.region, self.service)
    }

    fn signature(&self, canonical_request: &str, now: UnixMs, date: &str, scope: &str) -> String {
        let digest = sha256_hex(canonical_request.as_bytes());
        let to_sign = format!("{ALGORITHM}\n{date}\n{scope}\n{digest}");
        let today = now.seconds() / SECONDS_PER_DAY;
        let mut cached = self.cached_key.lock();
        cached.take_if(|(day, _)| *day != today);
        let (_, key) = cached.get_or_insert_with(|| {
            let key = generate_signing_key(
                &self.secret_key,
                now.to_system_time(),
                &self.region,
                &self.service,
            );
            (today, Zeroizing::new(key.as_ref().to_vec()))
        });
        calculate_signature(key.as_slice(), to_sign.as_bytes())
    }
}

/// The signed parts of a URL.
struct Target {
    host: String,
    path: String,
    /// Decoded names and values.
    parameters: Vec<(String, String)>,
}

impl Target {
    fn parse(url: &str) -> Option<Self> {
        let uri: Uri = url.parse().ok()?;
        let authority = uri.authority()?;
        // HTTP clients leave a default port out of the Host header.
        let host = match (uri.scheme_str(), authority.port_u16()) {
            (Some("http"), Some(80)) | (Some("https"), Some(443)) => authority.host(),
            _ => authority.as_str(),
        };
        let mut parameters = Vec::new();
        for pair in uri
            .query()
            .unwrap_or_default()
            .split('&')
            .filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            parameters.push((
                decode_query(name)?.into_owned(),
                decode_query(value)?.into_owned(),
            ));
        }
        Some(Self {
            host: host.to_owned(),
            path: uri.path().to_owned(),
            parameters,
        })
    }

    fn canonical_query(&self, added: &[(&str, &str)]) -> String {
        let own = self
            .parameters
            .iter()
            .map(|(name, value)| (name.as_str(), value.as_str()));
        let mut parameters: Vec<(&str, &str)> = own.collect();
        parameters.extend_from_slice(added);
        canonical_query(&parameters)
    }
}

/// Returns the canonical request and the list of signed headers. `Host` and the `added` headers replace any of the same name.
fn canonical_request(request: &ToSign<'_>, added: &[(&str, &str)]) -> (String, String) {
    let mut headers: Vec<(&str, &str)> = Vec::with_capacity(1 + added.len() + request.headers.len());
    headers.push(("host", request.host));
    headers.extend_from_slice(added);
    for &(name, value) in request.headers {
        if name != "host" && added.iter().all(|(other, _)| *other != name) {
            headers.push((name, value));
        }
    }
    // The sort is stable, so the values of a repeated header keep their order.
    headers.sort_by_key(|&(name, _)| name);
    let (mut canonical, mut names) = (String::with_capacity(512), String::with_capacity(64));
    canonical.extend([request.method, "\n", request.path, "\n", request.query, "\n"]);
    for repeats in headers.chunk_by(|a, b| a.0 == b.0) {
        let name = repeats[0].0;
        names.extend([if names.is_empty() { "" } else { ";" }, name]);
        canonical.push_str(name);
        for (index, (_, value)) in repeats.iter().enumerate() {
            canonical.push(if index == 0 { ':' } else { ',' });
            let mut words = value.split(' ').filter(|word| !word.is_empty());
            canonical.extend(words.next());
            canonical.extend(words.flat_map(|word| [" ", word]));
        }
        canonical.push('\n');
    }
    canonical.extend(["\n", names.as_str(), "\n", request.payload_hash]);
    (canonical, names)
}

/// Returns the SHA-256 of `bytes` in hexadecimal, which is the payload hash of a signed body.
pub fn sha256_hex(bytes: &[u8]) -> String {
    hex::encode(Sha256::digest(bytes))
}

fn header_value(text: &str) -> Result<HeaderValue, Unsignable> {
    HeaderValue::from_bytes(text.as_bytes()).map_err(|_| Unsignable)
}

/// Returns the system clock's time in whole seconds.
pub fn system_time() -> UnixMs {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    UnixMs::from_seconds(elapsed.as_secs())
}

/// Returns names and values as a query in canonical form: encoded, then sorted.
pub fn canonical_query(parameters: &[(&str, &str)]) -> String {
    let mut encoded: Vec<[String; 2]> = parameters
        .iter()
        .map(|&(name, value)| [name, value].map(|text| encode(text, Slash::Encode)))
        .collect();
    encoded.sort();
    let pairs: Vec<String> = encoded.iter().map(|pair| pair.join("=")).collect();
    pairs.join("&")
}

/// Returns the headers in each of the forms to which stores canonicalize them before verifying a signature.
/// All stores collapse runs of spaces, some also tabs, and MinIO all Unicode white space. The three forms are
/// equal for most requests.
pub(super) fn canonical_forms(headers: &Headers) -> [Headers; 3] {
    let rules: [fn(char) -> bool; 3] = [|c| c == ' ', |c| c == ' ' || c == '\t', char::is_whitespace];
    rules.map(|is_space| {
        let collapse = |(name, value): &(String, String)| {
            let words: Vec<&str> = value.split(is_space).filter(|word| !word.is_empty()).collect();
            (name.clone(), words.join(" "))
        };
        headers.iter().map(collapse).collect()
    })
}

/// Formats names and values as a URL query string, without the leading `?`.
pub fn query<'a>(parameters: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let pair = |(name, value)| format!("{}={}", encode(name, Slash::Encode), encode(value, Slash::Encode));
    parameters.map(pair).collect::<Vec<_>>().join("&")
}

/// Returns how the slashes in `key` must be encoded in a URL, or `None` if no URL can express the key. HTTP
/// clients resolve `.` and `..` path segments, which would address a different key or bucket. Encoding the
/// slashes prevents that.
pub fn slash_encoding(key: &str) -> Option<Slash> {
    let is_dots = |segment: &str| matches!(segment, "." | "..");
    if is_dots(key) {
        None
    } else if key.split('/').any(is_dots) {
        Some(Slash::Encode)
    } else {
        Some(Slash::Keep)
    }
}
