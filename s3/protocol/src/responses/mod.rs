//! Serializes typed responses with S3's element order, namespace and headers. Every response passes through
//! [`Reply::into_http`], which adds the request IDs and removes the body where HTTP forbids one.

mod access;
mod attributes;
mod bucket;
mod error;
mod keepalive;
mod list;
mod multipart;
mod object;
mod post;
mod release;
mod tagging;
mod uploads;
mod versions;

pub use access::{ResponseGrantee, access_control_policy, bucket_policy, ownership_controls, policy_status};
pub use attributes::{AttributesPart, ObjectAttributesResponse, PartsPage};
pub use bucket::{BucketEntry, ListBucketsResponse, bucket_created, bucket_location, deleted, head_bucket};
pub use keepalive::{KEEPALIVE_BODY_PREFIX, KEEPALIVE_WHITESPACE};
pub use list::{ListEntry, ListObjectsResponse, ListObjectsV2Response, Owner};
pub use multipart::{CompleteUploadResponse, CreateUploadResponse};
pub use object::{
    CopyResponse, DeleteObjectsResponse, DeleteOutcome, DeletedVersion, ObjectInfo, PartInfo,
    PutObjectResponse, UploadPartResponse,
};
pub use post::PostObjectResponse;
pub use release::{DeletionRecheck, receipts, released};
pub use tagging::{tagging, tagging_document};
pub use uploads::{ListPartsResponse, ListUploadsResponse, PartEntry, UploadEntry};
pub use versions::{
    ListVersionsResponse, ListedObject, VersionListEntry, bucket_versioning, delete_marker_not_allowed,
    hidden_by_delete_marker,
};

use crate::error::{ErrorCode, S3Error};
use bytes::Bytes;
use http::header::{self, HeaderMap, HeaderName, HeaderValue};
use http::{Method, Response, StatusCode};

/// The IDs of a request, included in every response and log line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RequestIds {
    /// `x-amz-request-id`
    pub request_id: String,
    /// `x-amz-id-2`: identifies the gateway that responded.
    pub host_id: String,
}

/// A response, complete except for any object data.
#[derive(Clone, Debug)]
pub struct Reply {
    pub status: StatusCode,
    /// All headers except the request IDs.
    pub headers: HeaderMap,
    /// The response document, if any. Object data is not included: the server streams it after
    /// [`Reply::into_http`].
    pub body: Bytes,
}

/// The header from which clients learn which region to sign for.
pub const BUCKET_REGION: &str = "x-amz-bucket-region";
const REQUEST_ID: HeaderName = HeaderName::from_static("x-amz-request-id");
const HOST_ID: HeaderName = HeaderName::from_static("x-amz-id-2");
const XML: HeaderValue = HeaderValue::from_static("application/xml");
/// How long a throttled client should wait before retrying.
const RETRY_AFTER_SECONDS: &str = "1";

impl Reply {
    pub fn empty(status: StatusCode) -> Self {
        Self {
            status,
            // Enough for the usual headers of an object.
            headers: HeaderMap::with_capacity(12),
            body: Bytes::new(),
        }
    }

    /// Creates a 200 response with an XML document.
    pub fn xml(document: String) -> Self {
        let mut reply = Self::empty(StatusCode::OK);
        reply.headers.insert(header::CONTENT_TYPE, XML);
        reply.body = document.into();
        reply
    }

    /// Creates the response for an error. `resource` is the request path as received.
    pub fn error(error: &S3Error, resource: &str, ids: &RequestIds) -> Self {
        let mut reply = Self::xml(error.to_xml(resource, &ids.request_id, &ids.host_id));
        reply.status = error.status();
        for (name, value) in error.headers() {
            reply.set(HeaderName::from_static(name), value);
        }
        match error.code() {
            ErrorCode::InvalidRange => {
                if let Some(bytes) = error.detail("ActualObjectSize") {
                    reply.set(header::CONTENT_RANGE, &format!("bytes */{bytes}"));
                }
            }
            ErrorCode::SlowDown | ErrorCode::ServiceUnavailable => {
                reply.set(header::RETRY_AFTER, RETRY_AFTER_SECONDS);
            }
            ErrorCode::AuthorizationHeaderMalformed | ErrorCode::AuthorizationQueryParametersError => {
                // Clients that guessed the region learn the correct one from this header.
                if let Some(region) = error.detail("Region") {
                    reply.set(HeaderName::from_static(BUCKET_REGION), region);
                }
            }
            _ => {}
        }
        reply
    }

    /// Adds headers, whose names must be in lower case.
    #[must_use]
    pub fn with_headers(mut self, headers: impl IntoIterator<Item = (&'static str, String)>) -> Self {
        for (name, value) in headers {
            self.set(HeaderName::from_static(name), &value);
        }
        self
    }

    /// Adds the headers that offer a checkout: the release token, and the algorithm of the digest that the
    /// store has for the object.
    pub fn add_release_offer(&mut self, token: &str, algorithm: &str) {
        self.set(HeaderName::from_static("x-ullage-release-token"), token);
        self.set(HeaderName::from_static("x-ullage-release-digest"), algorithm);
    }

    /// Sets a header, or skips it if the value is not valid in a header. Values produced by this crate are
    /// always valid.
    pub fn set(&mut self, name: HeaderName, value: &str) {
        if let Ok(value) = HeaderValue::from_bytes(value.as_bytes()) {
            self.headers.insert(name, value);
        }
    }

    /// Converts to an HTTP response. Adds the request IDs, and removes the body for HEAD requests and for
    /// statuses 204 and 304. `method` is the request's method.
    pub fn into_http(mut self, method: &Method, ids: &RequestIds) -> Response<Bytes> {
        self.set(REQUEST_ID, &ids.request_id);
        self.set(HOST_ID, &ids.host_id);
        let bodiless = *method == Method::HEAD
            || self.status == StatusCode::NO_CONTENT
            || self.status == StatusCode::NOT_MODIFIED;
        if bodiless {
            self.body = Bytes::new();
        }
        if self.status == StatusCode::NO_CONTENT || self.status == StatusCode::NOT_MODIFIED {
            self.headers.remove(header::CONTENT_TYPE);
            self.headers.remove(header::CONTENT_LENGTH);
        }
        let mut response = Response::new(self.body);
        *response.status_mut() = self.status;
        *response.headers_mut() = self.headers;
        response
    }
}

#[cfg(test)]
mod tests;
