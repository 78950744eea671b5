//! The website endpoint, which maps a visitor's request to an object. Visitors are always anonymous, whatever
//! credentials they send. Each object is authorized as an anonymous GetObject, and their query parameters
//! never reach the S3 API.

use super::internal_request::{self, InternalRequestContext};
use super::read;
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::{OperationResponse, no_such_bucket};
use crate::api::trace;
use crate::s3_errors::s3_error;
use http::request::Parts;
use http::{HeaderName, Method, Request, StatusCode};
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_model::rejection::Rejection;
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::requests::object_options::REDIRECT;
use ullage_s3_protocol::requests::read::ReadObject;
use ullage_s3_protocol::website::{self, Website, WebsiteRequest};
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{Endpoint, ErrorCode, Head, Reply, Result, S3Error};

/// Visitor headers that policy conditions can test.
const POLICY_HEADERS: &[&str] = &["referer", "user-agent"];
/// Headers that apply to the requested page, and therefore not to an error document.
const PAGE_HEADERS: &[&str] = &[
    "range",
    "if-range",
    "if-match",
    "if-none-match",
    "if-modified-since",
    "if-unmodified-since",
];

/// Serves a request whose host is a website. Returns only errors that neither a routing rule nor the error
/// document handles.
pub(crate) async fn serve(origin: InternalRequestContext<'_>, parts: &Parts) -> Result<OperationResponse> {
    // The query string is meant for the page and can contain anything, so it is not parsed.
    let head = Head::parse_without_query(parts, &origin.shared.websites)?;
    trace::note_head(&head);
    match parts.method {
        Method::GET => origin.progress.set_operation("GetObject"),
        Method::HEAD => origin.progress.set_operation("HeadObject"),
        Method::OPTIONS => {
            origin.progress.set_operation("PreflightObject");
            return super::preflight(origin.store, &head)
                .await
                .map(OperationResponse::Whole);
        }
        _ => {
            let error = S3Error::from(ErrorCode::MethodNotAllowed).with("Method", parts.method.as_str());
            return Err(error.with_header("allow", "GET, HEAD, OPTIONS"));
        }
    }
    let name = head.bucket().unwrap_or("");
    check_bucket_name(name).map_err(|_| no_such_bucket(name))?;
    let bucket = origin
        .store
        .settings_cache()
        .bucket(name)
        .await
        .map_err(|error| match error {
            Error::Rejected(Rejection::NoSuchBucket) => no_such_bucket(name),
            other => s3_error(other),
        })?;
    let visit = WebsiteVisit {
        origin,
        parts,
        bucket: name,
        website: website_of(&bucket)?,
        url: WebsiteRequest {
            scheme: origin.peer.scheme(),
            host: head.host(),
            key: head.key().unwrap_or(""),
            query: parts.uri.query(),
        },
    };
    match visit.page().await {
        Err(error) => visit.error_response(error).await,
        found => found,
    }
}

fn website_of(bucket: &Bucket) -> Result<&Website> {
    let read = |text: &str| Website::read(&Element::parse(text.as_bytes(), website::ROOT)?);
    match bucket
        .document(BucketDocumentKind::Website)
        .and_then(|document| document.parse_as(read))
    {
        Some(website) => website.as_ref().map_err(S3Error::clone),
        None => Err(S3Error::from(ErrorCode::NoSuchWebsiteConfiguration).with("BucketName", &bucket.name)),
    }
}

struct WebsiteVisit<'a> {
    origin: InternalRequestContext<'a>,
    parts: &'a Parts,
    bucket: &'a str,
    website: &'a Website,
    url: WebsiteRequest<'a>,
}

impl WebsiteVisit<'_> {
    /// Returns the requested page, or a redirect to it.
    async fn page(&self) -> Result<OperationResponse> {
        if let Some(redirect) = self.website.redirect(&self.url, None) {
            return Ok(redirect.into());
        }
        let (key, index, method) = (self.url.key, &self.website.index, &self.parts.method);
        if key.is_empty() || key.ends_with('/') {
            return self.object(method, &format!("{key}{index}"), PAGE_HEADERS).await;
        }
        let error = match self.object(method, key, PAGE_HEADERS).await {
            Err(error) if is_missing_or_private(&error) => error,
            other => return other,
        };
        match self.object(&Method::HEAD, &format!("{key}/{index}"), &[]).await {
            Ok(_) => Ok(website::folder_redirect(&self.url).into()),
            Err(failure) if failure.status().is_server_error() => Err(failure),
            Err(_) => Err(error),
        }
    }

    /// Returns the website's redirect or error document for `error`.
    async fn error_response(&self, error: S3Error) -> Result<OperationResponse> {
        if let Some(redirect) = self.website.redirect(&self.url, Some(error.status())) {
            return Ok(redirect.into());
        }
        let document = self.website.error_document.as_deref();
        let Some(key) = document.filter(|_| is_missing_or_private(&error)) else {
            return Err(error);
        };
        let mut response = match self.object(&self.parts.method, key, &[]).await {
            Ok(response) => response,
            Err(failure) => return Err(website::with_failed_document(error, &failure)),
        };
        let reply = response.reply_mut();
        if reply.status.is_success() {
            reply.status = error.status();
            trace::note_error(&error);
            for (name, value) in website::error_headers(&error) {
                reply.set(HeaderName::from_static(name), &value);
            }
        }
        Ok(response)
    }

    /// Returns an object, or the redirect stored with it. The visitor's headers in `forwarded` are passed on,
    /// in addition to `POLICY_HEADERS`.
    async fn object(&self, method: &Method, key: &str, forwarded: &[&str]) -> Result<OperationResponse> {
        let mut request = Request::builder().method(method);
        for (name, value) in &self.parts.headers {
            if POLICY_HEADERS.contains(&name.as_str()) || forwarded.contains(&name.as_str()) {
                request = request.header(name, value);
            }
        }
        let parts = internal_request::for_object(request, self.bucket, key)?;
        let head = Head::parse(&parts, &Endpoint::default())?;
        let request = ReadObject::read(&head)?;
        let call = self
            .origin
            .call("GetObject", &head, Caller::anonymous(), request.needs());
        call.admit_tenant().await?;
        let read = if method == Method::HEAD {
            Box::pin(read::head(&call, &request))
                .await
                .map(OperationResponse::Whole)
        } else {
            Box::pin(read::get(&call, &request)).await
        };
        let mut response = match read {
            Ok(response) => response,
            // A caller that could read any object at this key learns nothing from a 404, so it does not need
            // list permission to get one.
            Err(error) if call.admitted.get().is_some() => return Err(error),
            Err(error) => return Err(call.hide_not_found(error).await),
        };
        if let Some(location) = response.reply_mut().headers.get(REDIRECT) {
            return Ok(website::redirect(StatusCode::MOVED_PERMANENTLY, location.as_bytes()).into());
        }
        drop_storage_headers(response.reply_mut());
        Ok(response)
    }
}

fn is_missing_or_private(error: &S3Error) -> bool {
    matches!(error.code(), ErrorCode::NoSuchKey | ErrorCode::AccessDenied)
}

/// Removes the headers that describe how an object is stored, which visitors do not need.
fn drop_storage_headers(reply: &mut Reply) {
    let is_storage_header = |name: &&HeaderName| {
        let rest = name.as_str().strip_prefix("x-amz-");
        rest.is_some_and(|rest| !rest.starts_with("meta-") && rest != "version-id")
    };
    let names: Vec<HeaderName> = reply.headers.keys().filter(is_storage_header).cloned().collect();
    for name in names {
        reply.headers.remove(name);
    }
}
