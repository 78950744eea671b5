//! CORS: parses a bucket's rules, finds the rule that matches a request, and produces the response headers.
//! See the Amazon S3 user guide, "Using cross-origin resource sharing", and section 3.3 of the Fetch
//! standard.

use crate::error::{ErrorCode, Result, S3Error};
use crate::head::{Head, Level};
use crate::limits;
use crate::xml::{XmlReader, XmlWriter};
use http::header::{self, HeaderMap, HeaderName, HeaderValue};

const METHODS: [&str; 5] = ["GET", "PUT", "HEAD", "POST", "DELETE"];
const VARY: HeaderValue =
    HeaderValue::from_static("Origin, Access-Control-Request-Headers, Access-Control-Request-Method");

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CorsRule {
    id: Option<String>,
    allowed_headers: Vec<Pattern>,
    allowed_methods: Vec<&'static str>,
    allowed_origins: Vec<Pattern>,
    expose_headers: Vec<String>,
    max_age_seconds: Option<u32>,
}

/// A bucket's 1 to 100 rules. The first rule that matches a request applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CorsRules(Vec<CorsRule>);

/// A pattern with at most one `*`, which matches any text.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Pattern(String);

impl Pattern {
    fn matches(&self, text: &str) -> bool {
        self.matches_with(text, <[u8]>::eq)
    }

    fn matches_ignoring_case(&self, text: &str) -> bool {
        self.matches_with(text, <[u8]>::eq_ignore_ascii_case)
    }

    fn matches_with(&self, text: &str, same: impl Fn(&[u8], &[u8]) -> bool) -> bool {
        let text = text.as_bytes();
        let Some((start, end)) = self.0.split_once('*') else {
            return same(text, self.0.as_bytes());
        };
        let middle = text.len().checked_sub(start.len() + end.len());
        middle.is_some_and(|middle| {
            let (head, tail) = text.split_at(start.len());
            same(head, start.as_bytes()) && same(&tail[middle..], end.as_bytes())
        })
    }
}

impl CorsRules {
    /// Parses a `CORSConfiguration` document.
    ///
    /// # Errors
    /// MalformedXML, or InvalidRequest for methods and wildcards that S3 does not allow.
    pub fn parse(document: &[u8]) -> Result<Self> {
        let mut xml = XmlReader::open(document, "CORSConfiguration")?;
        let mut rules = Vec::new();
        while let Some(name) = xml.next_child()? {
            if name != "CORSRule" {
                return Err(S3Error::malformed_xml());
            }
            if rules.len() >= limits::CORS_RULES_MAX {
                let message = format!(
                    "The number of CORS rules should not exceed allowed limit of {} rules.",
                    limits::CORS_RULES_MAX
                );
                return Err(S3Error::invalid_request(message));
            }
            rules.push(CorsRule::read(&mut xml)?);
        }
        xml.finish()?;
        if rules.is_empty() {
            return Err(S3Error::malformed_xml());
        }
        Ok(Self(rules))
    }

    /// Serializes the rules, with elements in the order of the API reference.
    pub fn to_xml(&self) -> String {
        XmlWriter::document("CORSConfiguration", |xml| {
            for rule in &self.0 {
                rule.write(xml);
            }
        })
    }

    /// Adds the CORS headers to a response, whether it is a success or an error. As in S3,
    /// `Access-Control-Request-*` headers are honoured even though the request is not a preflight. `Vary` is
    /// sent even if no rule matches, so that a response cached for one origin is not served to another.
    pub fn add_to(&self, request: &CrossOrigin<'_>, method: &str, headers: &mut HeaderMap) {
        headers.append(header::VARY, VARY);
        if let Some((rule, origin)) = self.find(request, request.method.unwrap_or(method)) {
            rule.add_to(request, origin, headers);
        }
    }

    fn find(&self, request: &CrossOrigin<'_>, method: &str) -> Option<(&CorsRule, &Pattern)> {
        if request.headers.len() > limits::HEADERS_MAX {
            return None;
        }
        self.0.iter().find_map(|rule| {
            let mut origins = rule.allowed_origins.iter();
            let pattern = origins.find(|allowed| allowed.matches(request.origin))?;
            let is_match = rule.allowed_methods.contains(&method)
                && request.headers.iter().all(|name| rule.allows_header(name));
            is_match.then_some((rule, pattern))
        })
    }
}

impl CorsRule {
    fn read(xml: &mut XmlReader<'_>) -> Result<Self> {
        let mut rule = Self::default();
        while let Some(name) = xml.next_child()? {
            let text = xml.text(limits::XML_TEXT_BYTES_MAX)?;
            match name.as_str() {
                "ID" if rule.id.is_none() && text.chars().count() <= limits::CORS_ID_CHARACTERS_MAX => {
                    rule.id = Some(text);
                }
                "AllowedHeader" => rule.allowed_headers.push(pattern("AllowedHeader", &text)?),
                "AllowedMethod" => rule.allowed_methods.push(method(&text)?),
                // S3 accepts an empty origin, which matches nothing.
                "AllowedOrigin" if text.is_empty() => rule.allowed_origins.push(Pattern(text)),
                "AllowedOrigin" => rule.allowed_origins.push(pattern("AllowedOrigin", &text)?),
                "ExposeHeader" => rule.expose_headers.push(exposed(text)?),
                "MaxAgeSeconds" if rule.max_age_seconds.is_none() => {
                    let seconds = text.trim().parse().map_err(|_| S3Error::malformed_xml())?;
                    rule.max_age_seconds = Some(seconds);
                }
                _ => return Err(S3Error::malformed_xml()),
            }
        }
        if rule.allowed_origins.is_empty() || rule.allowed_methods.is_empty() {
            return Err(S3Error::malformed_xml());
        }
        Ok(rule)
    }

    fn write(&self, xml: &mut XmlWriter) {
        xml.open("CORSRule");
        for allowed in &self.allowed_headers {
            xml.text("AllowedHeader", &allowed.0);
        }
        for allowed in &self.allowed_methods {
            xml.text("AllowedMethod", allowed);
        }
        for allowed in &self.allowed_origins {
            xml.text("AllowedOrigin", &allowed.0);
        }
        for exposed in &self.expose_headers {
            xml.text("ExposeHeader", exposed);
        }
        xml.optional_text("ID", self.id.as_deref());
        if let Some(seconds) = self.max_age_seconds {
            xml.number("MaxAgeSeconds", seconds.into());
        }
        xml.close("CORSRule");
    }

    fn allows_header(&self, name: &str) -> bool {
        let mut allowed = self.allowed_headers.iter();
        allowed.any(|allowed| allowed.matches_ignoring_case(name))
    }

    /// `origin` is the pattern that the request's origin matched.
    fn add_to(&self, request: &CrossOrigin<'_>, origin: &Pattern, headers: &mut HeaderMap) {
        if origin.0 == "*" {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, HeaderValue::from_static("*"));
        } else {
            headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, request.value.clone());
            let yes = HeaderValue::from_static("true");
            headers.insert(header::ACCESS_CONTROL_ALLOW_CREDENTIALS, yes);
        }
        let methods = self.allowed_methods.join(", ");
        set(headers, header::ACCESS_CONTROL_ALLOW_METHODS, &methods);
        if !self.expose_headers.is_empty() {
            let exposed = self.expose_headers.join(", ");
            set(headers, header::ACCESS_CONTROL_EXPOSE_HEADERS, &exposed);
        }
        if let Some(seconds) = self.max_age_seconds {
            set(headers, header::ACCESS_CONTROL_MAX_AGE, &seconds.to_string());
        }
    }
}

/// The values are always valid in a header, because the rules were validated when they were parsed.
fn set(headers: &mut HeaderMap, name: HeaderName, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

fn method(text: &str) -> Result<&'static str> {
    METHODS.into_iter().find(|known| *known == text).ok_or_else(|| {
        let message = format!("Found unsupported HTTP method in CORS config. Unsupported method is {text}");
        S3Error::invalid_request(message)
    })
}

fn pattern(element: &str, text: &str) -> Result<Pattern> {
    if text.matches('*').count() > 1 {
        let message = format!("{element} \"{text}\" can not have more than one wildcard.");
        return Err(S3Error::invalid_request(message));
    }
    if text.is_empty() || !text.bytes().all(|byte| byte.is_ascii_graphic()) {
        let message = format!("{element} \"{text}\" is not valid.");
        return Err(S3Error::invalid_request(message));
    }
    Ok(Pattern(text.to_owned()))
}

fn exposed(text: String) -> Result<String> {
    if text.contains('*') {
        let message = format!(
            "ExposeHeader \"{text}\" contains wildcard. We currently do not support wildcard for ExposeHeader."
        );
        return Err(S3Error::invalid_request(message));
    }
    match HeaderName::from_bytes(text.as_bytes()) {
        Ok(_) => Ok(text),
        Err(_) => Err(S3Error::invalid_request(format!(
            "ExposeHeader \"{text}\" is not valid."
        ))),
    }
}

/// A request with an `Origin` header.
#[derive(Clone, Debug)]
pub struct CrossOrigin<'a> {
    origin: &'a str,
    value: &'a HeaderValue,
    /// `Access-Control-Request-Method`
    method: Option<&'a str>,
    /// `Access-Control-Request-Headers`, in lower case.
    headers: Vec<String>,
}

impl<'a> CrossOrigin<'a> {
    /// Returns `None` unless the request has exactly one non-empty `Origin` header.
    pub fn from_headers(headers: &'a HeaderMap) -> Option<Self> {
        let mut values = headers.get_all(header::ORIGIN).iter();
        let value = values.next().filter(|_| values.next().is_none())?;
        let origin = value.to_str().ok().filter(|origin| !origin.is_empty())?;
        let text = |name: HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
        let requested = text(header::ACCESS_CONTROL_REQUEST_HEADERS).unwrap_or("");
        let names = requested
            .split(',')
            .map(str::trim)
            .filter(|name| !name.is_empty());
        // One name more than the limit is enough for the request to match no rule.
        let names = names.take(limits::HEADERS_MAX + 1);
        Some(Self {
            origin,
            value,
            method: text(header::ACCESS_CONTROL_REQUEST_METHOD),
            headers: names.map(str::to_ascii_lowercase).collect(),
        })
    }
}

/// A CORS preflight, with which a browser checks whether a page from this origin may send a request.
#[derive(Clone, Debug)]
pub struct Preflight<'a> {
    origin: CrossOrigin<'a>,
    level: Level,
}

/// The CORS configuration of the bucket that a preflight addresses.
#[derive(Clone, Copy, Debug)]
pub enum BucketCors<'a> {
    /// The bucket does not exist.
    NoBucket,
    /// The bucket has no CORS rules.
    NoRules,
    Rules(&'a CorsRules),
}

impl<'a> Preflight<'a> {
    /// Fails with BadRequest if the request has no `Origin`.
    pub fn parse(head: &'a Head<'_>) -> Result<Self> {
        let origin = CrossOrigin::from_headers(head.headers()).ok_or_else(|| {
            bad_request("Insufficient information. Origin request header needed.".to_owned())
        })?;
        Ok(Self {
            origin,
            level: head.level(),
        })
    }

    /// Returns the response headers.
    ///
    /// # Errors
    /// AccessForbidden if there are no rules or none allows the request; BadRequest if the requested method
    /// is missing or invalid.
    pub fn evaluate(&self, bucket: BucketCors<'_>) -> Result<HeaderMap> {
        let rules = match bucket {
            BucketCors::NoBucket => {
                return Err(self.forbidden("CORSResponse: Bucket not found", Level::Bucket));
            }
            BucketCors::NoRules => {
                let message = "CORSResponse: CORS is not enabled for this bucket.";
                return Err(self.forbidden(message, Level::Bucket));
            }
            BucketCors::Rules(rules) => rules,
        };
        let method = self.origin.method.unwrap_or("null");
        if !METHODS.contains(&method) {
            let message = format!("Invalid Access-Control-Request-Method: {method}");
            return Err(bad_request(message));
        }
        let (rule, pattern) = rules.find(&self.origin, method).ok_or_else(|| {
            self.forbidden(
                "CORSResponse: This CORS request is not allowed. This is usually because the evalution of Origin, \
                 request method / Access-Control-Request-Method or Access-Control-Request-Headers are not whitelisted \
                 by the resource's CORS spec.",
                self.level,
            )
        })?;
        let mut headers = HeaderMap::new();
        headers.insert(header::VARY, VARY);
        rule.add_to(&self.origin, pattern, &mut headers);
        if !self.origin.headers.is_empty() {
            let allowed = self.origin.headers.join(", ");
            set(&mut headers, header::ACCESS_CONTROL_ALLOW_HEADERS, &allowed);
        }
        Ok(headers)
    }

    fn forbidden(&self, message: &'static str, level: Level) -> S3Error {
        let resource = match level {
            Level::Object => "OBJECT",
            Level::Bucket | Level::Service => "BUCKET",
        };
        S3Error::new(ErrorCode::AccessForbidden, message)
            .with("Method", self.origin.method.unwrap_or("OPTIONS"))
            .with("ResourceType", resource)
    }
}

fn bad_request(message: String) -> S3Error {
    S3Error::new(ErrorCode::BadRequest, message)
}

#[cfg(test)]
mod tests;
