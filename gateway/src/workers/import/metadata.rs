//! Reads a version's headers, user metadata, tags, lock and ACL from the source.

use super::acl;
use super::bucket::BucketImport;
use super::failure::{Failure, Result};
use super::listing::Version;
use super::lock;
use super::page::{Dialect, parse_etag};
use super::source::lacks_subresource;
use http::{HeaderMap, HeaderValue, Method};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::lock::Retention;
use ullage_model::namespace::rows::{CannedAcl, Metadata};
use ullage_model::retention::Mode;
use ullage_s3_client::{Error, Request, StreamingResponse, text};
use ullage_s3_protocol::convert::row_metadata;
use ullage_s3_protocol::object_lock::{LEGAL_HOLD, MODE, UNTIL, retention_mode_name};
use ullage_s3_protocol::percent::decode_query;
use ullage_s3_protocol::requests::object_options::REDIRECT;
use ullage_s3_protocol::requests::write::PutObject;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{Endpoint, Head};

/// The response headers that describe an object in the same way as they would in a PutObject request.
const OBJECT_HEADERS: &[&str] = &[
    "cache-control",
    "content-disposition",
    "content-encoding",
    "content-language",
    "content-type",
    "expires",
    LEGAL_HOLD,
    MODE,
    UNTIL,
    REDIRECT,
];

/// One version at the source.
#[derive(Clone, Copy)]
pub(super) struct SourceObject<'a> {
    pub(super) bucket: &'a BucketImport,
    pub(super) key: &'a str,
    pub(super) version: &'a Version,
}

impl SourceObject<'_> {
    pub(super) fn request(&self, method: Method) -> Request {
        let id = self
            .bucket
            .source
            .is_versioned
            .then_some(self.version.id.as_str());
        Request::new(method, &self.bucket.name, self.key).optional_query("versionId", id)
    }

    /// Starts a GET or HEAD of the version or one of its parts, and checks that it is still the version that was listed.
    pub(super) async fn open(&self, method: Method, part: Option<u32>) -> Result<StreamingResponse> {
        let request = match part {
            Some(number) => self.request(method).query("partNumber", &number.to_string()),
            None => self.request(method).header("x-amz-checksum-mode", "ENABLED"),
        };
        let client = &self.bucket.job.source.client;
        let is_listed = |headers: &HeaderMap| {
            (part.is_some() || number(headers, "content-length").is_none_or(|it| it == self.version.bytes))
                && header(headers, "etag").and_then(parse_etag) == self.version.etag
        };
        let response = client.stream(&request).await.map_err(explain)?;
        let headers = response.headers();
        let was_decompressed = header(headers, "x-goog-stored-content-encoding") == Some("gzip")
            && !headers.contains_key("content-encoding");
        if is_listed(headers) && !was_decompressed {
            return Ok(response);
        }
        drop(response);
        // Google and Cloudflare decompress an object that is stored with gzip, unless the client accepts gzip.
        // Accepting it from the start would let proxies compress other objects.
        let request = request.header("accept-encoding", "gzip");
        let response = client.stream(&request).await.map_err(explain)?;
        is_listed(response.headers())
            .then_some(response)
            .ok_or(Failure::Changed)
    }

    /// Returns the metadata, given the response headers of `method`, and whether grants of the ACL were dropped.
    pub(super) async fn metadata(&self, method: &Method, headers: &HeaderMap) -> Result<(Metadata, bool)> {
        let mut metadata = parse_headers(headers)?;
        // Not every store counts the tags in its response to HEAD.
        let is_counted = number(headers, "x-amz-tagging-count").is_some_and(|count| count > 0);
        if is_counted || (method == Method::HEAD && self.bucket.has_tags) {
            let document = self.document("tagging", "Tagging").await?;
            let tags = document.all("TagSet").flat_map(|set| set.all("Tag"));
            let pair = |tag: &Element| {
                ["Key", "Value"]
                    .map(|name| text(tag, name).unwrap_or_default().to_owned())
                    .into()
            };
            metadata.tags = tags.map(pair).collect();
            metadata.tags.sort();
        }
        let mut drops_grants = false;
        if self.bucket.has_acls {
            (metadata.acl, drops_grants) = acl::translate(&self.document("acl", acl::ROOT).await?);
        }
        // SeaweedFS stores the ACL of an object, but does not enforce it.
        if self.bucket.source.dialect == Dialect::SeaweedFs && metadata.acl != CannedAcl::Private {
            (metadata.acl, drops_grants) = (CannedAcl::Private, true);
        }
        Ok((metadata, drops_grants))
    }

    /// Returns an empty document if the source does not have the feature.
    async fn document(&self, subresource: &str, root: &str) -> Result<Element> {
        let request = self.request(Method::GET).query(subresource, "");
        match self.bucket.job.source.client.call(&request).await {
            Ok(response) => Ok(response.document(root)?),
            // Other stores use this code for a key or version ID that they reject, which may well have tags.
            Err(error)
                if error.code() == Some("InvalidArgument")
                    && self.bucket.source.dialect != Dialect::Google =>
            {
                Err(explain(error))
            }
            Err(error) if lacks_subresource(&error) || error.code() == Some("NoSuchTagSet") => {
                Ok(Element::default())
            }
            Err(error) => Err(explain(error)),
        }
    }
}

fn explain(error: Error) -> Failure {
    let Error::Service(service) = &error else {
        return error.into();
    };
    match (service.status.as_u16(), service.code.as_str()) {
        (404 | 405, _) => Failure::Changed,
        (416, _) => Failure::UnreadablePart,
        (_, "InvalidObjectState") => {
            Failure::Problem("the version is archived; restore it at the source".to_owned())
        }
        (400, _) if service.message.to_ascii_lowercase().contains("encrypt") => Failure::Problem(format!(
            "the version is probably encrypted with a customer-provided key (SSE-C), and only a client with that key can copy it: {service}"
        )),
        _ => error.into(),
    }
}

fn parse_headers(headers: &HeaderMap) -> Result<Metadata> {
    lock::check_understood(headers)?;
    let (mut parts, ()) = http::Request::new(()).into_parts();
    parts.uri = http::Uri::from_static("/bucket/key");
    parts
        .headers
        .insert("host", HeaderValue::from_static("localhost"));
    for (name, value) in headers {
        if OBJECT_HEADERS.contains(&name.as_str()) || name.as_str().starts_with("x-amz-meta-") {
            parts.headers.append(name, value.clone());
        }
    }
    if lock::has_event_hold(headers) {
        parts.headers.insert(LEGAL_HOLD, HeaderValue::from_static("ON"));
        // An event hold needs no date.
        if !headers.contains_key(UNTIL) {
            parts.headers.remove(MODE);
        }
    }
    let PutObject {
        headers,
        tags,
        options,
        ..
    } = PutObject::read(&Head::parse(&parts, &Endpoint::default())?)?;
    let mut metadata = row_metadata(headers, tags);
    metadata.change_extras(|extras| {
        extras.retention = options.lock.retention;
        extras.legal_hold = options.lock.legal_hold;
        extras.redirect = options.redirect;
    });
    Ok(metadata)
}

/// Returns the name of the first attribute that differs.
pub(super) fn difference(source: &Metadata, local: &Metadata) -> Option<&'static str> {
    let (theirs, ours) = (TagsAndLock::of(source), TagsAndLock::of(local));
    let differences = [
        ("tags", theirs.tags != ours.tags),
        ("retention", theirs.retention != ours.retention),
        ("legal hold", theirs.legal_hold != ours.legal_hold),
        ("ACL", source.acl != local.acl),
        ("user metadata", source.user != local.user),
        (
            "headers",
            source.headers != local.headers || source.extras().redirect != local.extras().redirect,
        ),
    ];
    differences
        .into_iter()
        .find_map(|(name, differs)| differs.then_some(name))
}

/// The attributes of a MinIO version that can change while its date stays the same.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct TagsAndLock {
    tags: Vec<(String, String)>,
    retention: Option<Retention>,
    legal_hold: Option<bool>,
}

impl TagsAndLock {
    pub(super) fn of(metadata: &Metadata) -> Self {
        let (mut tags, extras) = (metadata.tags.clone(), metadata.extras());
        tags.sort();
        Self {
            tags,
            retention: extras.retention.map(|it| Retention::new(it.mode, it.until)),
            legal_hold: extras.legal_hold,
        }
    }

    /// Parses MinIO's extension of a listing's entry. Without it, the caller must request the attributes.
    pub(super) fn from_listing(entry: &Element) -> Option<Self> {
        let headers = entry.all("UserMetadata").next()?;
        let is_foreign_lock = |it: &Element| lock::is_foreign(&it.name.to_ascii_lowercase(), &it.text);
        if headers.children.iter().any(is_foreign_lock) {
            return None;
        }
        let header = |name: &str| {
            let found = headers
                .children
                .iter()
                .find(|it| it.name.eq_ignore_ascii_case(name));
            found.map(|it| it.text.as_str()).filter(|it| !it.is_empty())
        };
        let mut tags = Vec::new();
        for pair in text(entry, "UserTags").unwrap_or_default().split_terminator('&') {
            let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
            tags.push((decode_query(key)?.into_owned(), decode_query(value)?.into_owned()));
        }
        tags.sort();
        let mut retention = None;
        if let Some(name) = header(MODE) {
            let mut modes = [Mode::Governance, Mode::Compliance].into_iter();
            let mode = modes.find(|mode| name.eq_ignore_ascii_case(retention_mode_name(*mode)))?;
            retention = Some(Retention::new(
                mode,
                WallTime(UnixMs::parse_iso8601(header(UNTIL)?)?.0),
            ));
        }
        let legal_hold = header(LEGAL_HOLD).map(|status| status.eq_ignore_ascii_case("ON"));
        Some(Self {
            tags,
            retention,
            legal_hold,
        })
    }
}

pub(super) fn header<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

pub(super) fn number(headers: &HeaderMap, name: &str) -> Option<u64> {
    header(headers, name)?.parse().ok()
}
