//! Validates the head of an HTTP request and splits it into host, bucket, key and query. This module is
//! independent of operations and signatures.

use crate::error::{ErrorCode, Result, S3Error};
use crate::{limits, percent};
use http::header::{self, HeaderMap};
use http::{Method, request};
use std::borrow::Cow;

/// The gateway's domains, which determine whether a request uses path style or virtual-host style.
#[derive(Clone, Debug, Default)]
pub struct Endpoint {
    domains: Vec<String>,
}

impl Endpoint {
    /// Creates an endpoint whose virtual hosts are `bucket.<domain>` for each domain. Without domains, only
    /// path style is supported.
    pub fn new<I>(domains: I) -> Self
    where
        I: IntoIterator,
        I::Item: AsRef<str>,
    {
        let domains = domains
            .into_iter()
            .map(|d| d.as_ref().trim_matches('.').to_ascii_lowercase());
        Self {
            domains: domains.filter(|d| !d.is_empty()).collect(),
        }
    }

    /// Returns whether a request addresses one of the endpoint's virtual hosts.
    #[inline]
    pub fn is_host_of(&self, parts: &request::Parts) -> bool {
        !self.domains.is_empty() && host(parts).is_ok_and(|host| self.bucket_of_host(host).is_some())
    }

    /// Returns the bucket in a Host header, or `None` for path style.
    pub fn bucket_of_host(&self, host: &str) -> Option<String> {
        if self.domains.is_empty() {
            return None;
        }
        let name = match host.rsplit_once(':') {
            Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
            _ => host,
        };
        let name = name.trim_end_matches('.').to_ascii_lowercase();
        // The longest domain decides, so that `s3.example.com` is not a bucket of `example.com` if both are domains.
        let prefix = self
            .domains
            .iter()
            .filter_map(|domain| name.strip_suffix(domain.as_str()))
            .filter(|prefix| prefix.is_empty() || prefix.ends_with('.'))
            .min_by_key(|prefix| prefix.len())?;
        let bucket = prefix.strip_suffix('.')?;
        (!bucket.is_empty()).then(|| bucket.to_owned())
    }
}

/// A request extension with the Host header that a trusted proxy sent, if its `X-Forwarded-Host` has replaced that header.
#[derive(Clone, Debug)]
pub struct ProxyHost(pub String);

/// The kind of resource that a request addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Level {
    /// `/`
    Service,
    /// `/bucket`
    Bucket,
    /// `/bucket/key`
    Object,
}

/// A validated request head, which borrows from the request's parts.
#[derive(Debug)]
pub struct Head<'a> {
    method: &'a Method,
    headers: &'a HeaderMap,
    /// The [`length_bit`] of every header name. Most lookups are for absent headers, and this avoids parsing and hashing their names.
    name_lengths: u64,
    host: &'a str,
    proxy_host: Option<&'a str>,
    raw_path: &'a str,
    query: Vec<(Cow<'a, str>, Cow<'a, str>)>,
    bucket: Option<Cow<'a, str>>,
    key: Option<Cow<'a, str>>,
    is_virtual_host: bool,
    content_length: Option<u64>,
    transfer_chunked: bool,
}

impl<'a> Head<'a> {
    /// Validates and parses the head of a request.
    ///
    /// # Errors
    /// InvalidURI, KeyTooLongError, RequestHeaderSectionTooLarge, or InvalidRequest if Host, Content-Length
    /// or Transfer-Encoding is ambiguous, so that two HTTP parsers could interpret the request differently.
    #[inline]
    pub fn parse(parts: &'a request::Parts, endpoint: &Endpoint) -> Result<Self> {
        Self::with_query(parts, endpoint, parts.uri.query().unwrap_or(""))
    }

    /// Like [`Head::parse`], but ignores the query.
    #[inline]
    pub fn parse_without_query(parts: &'a request::Parts, endpoint: &Endpoint) -> Result<Self> {
        Self::with_query(parts, endpoint, "")
    }

    fn with_query(parts: &'a request::Parts, endpoint: &Endpoint, raw_query: &'a str) -> Result<Self> {
        check_header_limits(&parts.headers)?;
        let host = host(parts)?;
        let (content_length, transfer_chunked) = framing(&parts.headers)?;
        let raw_path = parts.uri.path();
        if raw_path.len() + raw_query.len() > limits::TARGET_BYTES_MAX {
            return Err(ErrorCode::RequestHeaderSectionTooLarge.into());
        }
        let bucket_of_host = endpoint.bucket_of_host(host);
        let proxy_host = parts
            .extensions
            .get::<ProxyHost>()
            .map(|host| host.0.as_str())
            .filter(|host| endpoint.bucket_of_host(host) == bucket_of_host);
        let is_virtual_host = bucket_of_host.is_some();
        let (bucket, key) = address(raw_path, bucket_of_host)?;
        Ok(Self {
            method: &parts.method,
            headers: &parts.headers,
            name_lengths: parts
                .headers
                .keys()
                .fold(0, |bits, name| bits | length_bit(name.as_str())),
            host,
            proxy_host,
            raw_path,
            query: parse_query(raw_query)?,
            bucket,
            key,
            is_virtual_host,
            content_length,
            transfer_chunked,
        })
    }

    #[inline]
    pub fn method(&self) -> &'a Method {
        self.method
    }

    #[inline]
    pub fn headers(&self) -> &'a HeaderMap {
        self.headers
    }

    /// Returns the host as sent, including its port, from the Host header or `:authority`.
    #[inline]
    pub fn host(&self) -> &'a str {
        self.host
    }

    /// Returns the [`ProxyHost`] if it addresses the same resource as the host. An application may presign a URL for the gateway's
    /// internal name, which its proxy then restores.
    pub(crate) fn proxy_host(&self) -> Option<&'a str> {
        self.proxy_host
    }

    /// Returns whether the bucket is in the host name rather than in the path.
    #[inline]
    pub fn is_virtual_host(&self) -> bool {
        self.is_virtual_host
    }

    /// Returns the percent-encoded path as sent, which is the Resource in error documents.
    #[inline]
    pub fn raw_path(&self) -> &'a str {
        self.raw_path
    }

    /// Returns the decoded bucket name, which has not been validated against S3's naming rules.
    #[inline]
    pub fn bucket(&self) -> Option<&str> {
        self.bucket.as_deref()
    }

    /// Returns the key, percent-decoded once and not otherwise normalised.
    #[inline]
    pub fn key(&self) -> Option<&str> {
        self.key.as_deref()
    }

    pub fn level(&self) -> Level {
        match (&self.bucket, &self.key) {
            (None, _) => Level::Service,
            (Some(_), None) => Level::Bucket,
            (Some(_), Some(_)) => Level::Object,
        }
    }

    /// Returns Content-Length, which includes any aws-chunked framing.
    #[inline]
    pub fn content_length(&self) -> Option<u64> {
        self.content_length
    }

    /// Returns whether the headers declare a body of unknown or non-zero length. This is reliable only for
    /// HTTP/1.1: an HTTP/2 body without Content-Length is detected only when it arrives.
    #[inline]
    pub fn has_body(&self) -> bool {
        self.transfer_chunked || self.content_length.is_some_and(|length| length > 0)
    }

    /// Returns all decoded query parameters, in request order.
    #[inline]
    pub fn query(&self) -> &[(Cow<'a, str>, Cow<'a, str>)] {
        &self.query
    }

    /// Returns whether the query has this parameter, with or without a value.
    #[inline]
    pub fn has_parameter(&self, name: &str) -> bool {
        self.query.iter().any(|(known, _)| known == name)
    }

    /// Returns a header, or the query parameter to which Signature Version 2 presigners move it.
    ///
    /// # Errors
    /// As [`Head::header`] and [`Head::parameter`].
    pub fn header_or_parameter(&self, name: &'static str) -> Result<Option<&str>> {
        match self.header(name)? {
            Some(value) => Ok(Some(value)),
            None => self.parameter(name),
        }
    }

    /// Returns a query parameter's value, which is empty if the parameter has none.
    ///
    /// # Errors
    /// InvalidArgument if the parameter is repeated.
    pub fn parameter(&self, name: &str) -> Result<Option<&str>> {
        let mut values = self.query.iter().filter(|(known, _)| known == name);
        let value = values.next();
        if let Some((_, second)) = values.next() {
            return Err(S3Error::argument(
                name,
                second,
                "The parameter is given more than once",
            ));
        }
        Ok(value.map(|(_, value)| &**value))
    }

    /// Returns a header's trimmed value. `name` must be in lower case.
    ///
    /// # Errors
    /// InvalidArgument if the header is repeated or is not UTF-8.
    pub fn header(&self, name: &'static str) -> Result<Option<&'a str>> {
        if self.name_lengths & length_bit(name) == 0 {
            return Ok(None);
        }
        let mut values = self.headers.get_all(name).iter();
        let Some(value) = values.next() else {
            return Ok(None);
        };
        if values.next().is_some() {
            return Err(S3Error::argument(name, "", "The header is given more than once"));
        }
        match std::str::from_utf8(value.as_bytes()) {
            Ok(text) => Ok(Some(text.trim())),
            Err(_) => Err(S3Error::argument(name, "", "The header is not UTF-8")),
        }
    }

    /// Returns a list-valued header, with repeated lines joined by `,`.
    ///
    /// # Errors
    /// InvalidArgument if it is not UTF-8.
    pub fn list_header(&self, name: &'static str) -> Result<Option<Cow<'a, str>>> {
        if self.name_lengths & length_bit(name) == 0 {
            return Ok(None);
        }
        let mut joined: Option<Cow<'a, str>> = None;
        for value in self.headers.get_all(name) {
            let text = std::str::from_utf8(value.as_bytes())
                .map_err(|_| S3Error::argument(name, "", "The header is not UTF-8"))?;
            joined = Some(match joined {
                None => Cow::Borrowed(text.trim()),
                Some(before) => Cow::Owned(format!("{before},{}", text.trim())),
            });
        }
        Ok(joined)
    }

    /// Returns an `x-amz-…` value from the header, or from the query parameter of the same name (ignoring
    /// case) to which presigners move headers.
    ///
    /// # Errors
    /// InvalidArgument if it occurs more than once across the headers and the query.
    pub fn amz(&self, name: &'static str) -> Result<Option<&str>> {
        let header = self.header(name)?;
        let mut values = self
            .query
            .iter()
            .filter(|(known, _)| known.eq_ignore_ascii_case(name));
        let parameter = values.next();
        if values.next().is_some() || (header.is_some() && parameter.is_some()) {
            return Err(S3Error::argument(name, "", "The value is given more than once"));
        }
        Ok(header.or_else(|| parameter.map(|(_, value)| value.trim())))
    }
}

#[inline]
fn length_bit(name: &str) -> u64 {
    1 << (name.len() % 64)
}

fn check_header_limits(headers: &HeaderMap) -> Result<()> {
    let bytes: usize = headers
        .iter()
        .map(|(name, value)| name.as_str().len() + value.len())
        .sum();
    if headers.len() > limits::HEADERS_MAX || bytes > limits::HEADER_BYTES_MAX {
        return Err(ErrorCode::RequestHeaderSectionTooLarge.into());
    }
    Ok(())
}

/// Returns the request's single host, from the Host header or the target's authority (HTTP/2 and absolute
/// form). If both are present, they must match.
fn host(parts: &request::Parts) -> Result<&str> {
    let bad = S3Error::invalid_request;
    let mut values = parts.headers.get_all(header::HOST).iter();
    let header = values.next();
    if values.next().is_some() {
        return Err(bad("The request has more than one Host header"));
    }
    let authority = parts.uri.authority().map(http::uri::Authority::as_str);
    let host = match (header, authority) {
        (Some(value), authority) => {
            let value = value
                .to_str()
                .map_err(|_| bad("The Host header is not valid"))?
                .trim();
            if authority.is_some_and(|authority| !authority.eq_ignore_ascii_case(value)) {
                return Err(bad("The Host header and the request target name different hosts"));
            }
            value
        }
        (None, Some(authority)) => authority,
        (None, None) => "",
    };
    if host.is_empty() || host.contains(['/', '@', ',', ' ']) {
        return Err(bad("The request must have exactly one valid Host header"));
    }
    Ok(host)
}

/// Returns Content-Length and whether the transfer is chunked. A request must not have both, and each header
/// is accepted only in a form that all HTTP parsers interpret identically.
fn framing(headers: &HeaderMap) -> Result<(Option<u64>, bool)> {
    let bad = S3Error::invalid_request;
    let mut chunked = false;
    for value in headers.get_all(header::TRANSFER_ENCODING) {
        if chunked || !value.as_bytes().eq_ignore_ascii_case(b"chunked") {
            return Err(bad("The Transfer-Encoding is not supported"));
        }
        chunked = true;
    }
    let mut values = headers.get_all(header::CONTENT_LENGTH).iter();
    let Some(value) = values.next() else {
        return Ok((None, chunked));
    };
    if chunked {
        return Err(bad(
            "The request must not have both Content-Length and Transfer-Encoding",
        ));
    }
    let digits = value.to_str().unwrap_or("");
    if values.next().is_some() || digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return Err(bad("The Content-Length is not valid"));
    }
    let length = digits
        .parse()
        .map_err(|_| bad("The Content-Length is not valid"))?;
    Ok((Some(length), false))
}

type Address<'a> = (Option<Cow<'a, str>>, Option<Cow<'a, str>>);

/// Returns the bucket and key. The path is split at its first `/` before decoding, so `%2F` never ends the
/// bucket name. The remainder is the key, without normalisation.
fn address(raw_path: &str, bucket_of_host: Option<String>) -> Result<Address<'_>> {
    let invalid = || S3Error::from(ErrorCode::InvalidURI).with("URI", raw_path);
    let path = match raw_path {
        "" => "",
        path => path.strip_prefix('/').ok_or_else(invalid)?,
    };
    let (bucket, raw_key) = match bucket_of_host {
        Some(bucket) => (Some(Cow::Owned(bucket)), path),
        None if path.is_empty() => (None, ""),
        None => {
            let (bucket, key) = path.split_once('/').unwrap_or((path, ""));
            (Some(percent::decode_path(bucket).ok_or_else(invalid)?), key)
        }
    };
    if raw_key.is_empty() {
        return Ok((bucket, None));
    }
    let key = percent::decode_path(raw_key).ok_or_else(invalid)?;
    if key.len() > limits::KEY_BYTES_MAX {
        return Err(S3Error::from(ErrorCode::KeyTooLongError)
            .with("Size", key.len().to_string())
            .with("MaxSizeAllowed", limits::KEY_BYTES_MAX.to_string()));
    }
    Ok((bucket, Some(key)))
}

fn parse_query(raw: &str) -> Result<Vec<(Cow<'_, str>, Cow<'_, str>)>> {
    let mut query = Vec::new();
    for pair in raw.split('&').filter(|pair| !pair.is_empty()) {
        if query.len() == limits::QUERY_PARAMETERS_MAX {
            return Err(S3Error::invalid_request(
                "The request has too many query parameters",
            ));
        }
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        match (percent::decode_query(name), percent::decode_query(value)) {
            (Some(name), Some(value)) => query.push((name, value)),
            _ => return Err(S3Error::from(ErrorCode::InvalidURI).with("URI", pair)),
        }
    }
    Ok(query)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::parts;

    fn check(target: &str, headers: &[(&str, &str)], expected: Result<(Option<&str>, Option<&str>)>) {
        let parts = parts("GET", target, headers);
        let endpoint = Endpoint::new(["S3.Example.com"]);
        let got = Head::parse(&parts, &endpoint)
            .map(|head| (head.bucket().map(str::to_owned), head.key().map(str::to_owned)));
        let got = got
            .as_ref()
            .map(|(b, k)| (b.as_deref(), k.as_deref()))
            .map_err(S3Error::code);
        assert_eq!(got, expected.map_err(|e| e.code()), "{target} {headers:?}");
    }

    fn rejected(code: ErrorCode) -> Result<(Option<&'static str>, Option<&'static str>)> {
        Err(code.into())
    }

    #[test]
    fn keys_are_not_normalised() {
        check("/", &[], Ok((None, None)));
        check("/b", &[], Ok((Some("b"), None)));
        check("/b/", &[], Ok((Some("b"), None)));
        check("/b//", &[], Ok((Some("b"), Some("/"))));
        check("/b/../a//c/./", &[], Ok((Some("b"), Some("../a//c/./"))));
        check("/b/a%2Fb+c%2520%00", &[], Ok((Some("b"), Some("a/b+c%20\0"))));
        check("/b%2Fc/k", &[], Ok((Some("b/c"), Some("k"))));
        check("/b/%ff", &[], rejected(ErrorCode::InvalidURI));
        check("/b/%4", &[], rejected(ErrorCode::InvalidURI));
        let long = format!("/b/{}", "%E2%82%AC".repeat(341));
        check(&long, &[], Ok((Some("b"), Some("€".repeat(341).as_str()))));
        check(&format!("{long}aa"), &[], rejected(ErrorCode::KeyTooLongError));
    }

    #[test]
    fn host_determines_addressing_style() {
        check(
            "/k/a",
            &[("host", "my.bucket.s3.example.com:9000")],
            Ok((Some("my.bucket"), Some("k/a"))),
        );
        check("/", &[("host", "B.s3.example.com")], Ok((Some("b"), None)));
        check("/b/k", &[("host", "s3.example.com")], Ok((Some("b"), Some("k"))));
        check("/b/k", &[("host", "xs3.example.com")], Ok((Some("b"), Some("k"))));
        check("/b/k", &[("host", "[::1]:9000")], Ok((Some("b"), Some("k"))));
        check(
            "http://a.s3.example.com/k",
            &[("host", "a.s3.example.com")],
            Ok((Some("a"), Some("k"))),
        );
    }

    #[test]
    fn rejects_ambiguous_request_heads() {
        let bad = || rejected(ErrorCode::InvalidRequest);
        check("/b", &[("host", "a"), ("host", "a")], bad());
        check("/b", &[("host", "")], bad());
        check("/b", &[("host", "a/b")], bad());
        check("http://a/b", &[("host", "c")], bad());
        check(
            "/b",
            &[("content-length", "3"), ("transfer-encoding", "chunked")],
            bad(),
        );
        check("/b", &[("content-length", "3"), ("content-length", "3")], bad());
        check("/b", &[("content-length", "+3")], bad());
        check("/b", &[("content-length", "99999999999999999999999")], bad());
        check("/b", &[("transfer-encoding", "gzip, chunked")], bad());
        check(
            "/b",
            &[("transfer-encoding", "chunked"), ("transfer-encoding", "chunked")],
            bad(),
        );
    }

    #[test]
    fn enforces_header_and_query_limits() {
        let many: Vec<(String, String)> = (0..200).map(|n| (format!("x-{n}"), "v".into())).collect();
        let many: Vec<(&str, &str)> = many.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        check("/b", &many, rejected(ErrorCode::RequestHeaderSectionTooLarge));
        let long = "v".repeat(limits::HEADER_BYTES_MAX);
        check(
            "/b",
            &[("x-a", &long)],
            rejected(ErrorCode::RequestHeaderSectionTooLarge),
        );
        let target = format!("/b?{}", "a&".repeat(limits::QUERY_PARAMETERS_MAX + 1));
        check(&target, &[], rejected(ErrorCode::InvalidRequest));
    }

    #[test]
    fn duplicate_values_are_rejected_on_lookup() {
        let parts = parts(
            "GET",
            "/b?a=1&a=2&X-Amz-Acl=private&c",
            &[("x-amz-acl", "private")],
        );
        let endpoint = Endpoint::default();
        let head = Head::parse(&parts, &endpoint).unwrap();
        assert!(head.parameter("a").is_err());
        assert!(head.amz("x-amz-acl").is_err());
        assert_eq!(head.parameter("c"), Ok(Some("")));
        assert_eq!(head.parameter("d"), Ok(None));
    }
}
