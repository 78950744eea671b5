//! GetObject and HeadObject. Unverified data is never sent. If the first bytes fail verification, the
//! response is an error; if later bytes fail, the connection is aborted.

use super::operation::Support::Yes;
use super::operation::{Handler, Operation, Work, respond_without_body};
use super::versioning::found;
use super::{encryption, object_options, release};
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Call, OperationResponse};
use crate::api::s3::route::Verb;
use crate::api::s3::route::Verb::Get;
use crate::s3_errors::s3_error;
use futures::StreamExt as _;
use http::StatusCode;
use std::sync::Arc;
use ullage_gateway_core::data::get::FoundVersion;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::namespace::lookup::{ByteRange, LocatedPart};
use ullage_model::namespace::rows::{BucketRow, Content, VersionRow};
use ullage_s3_protocol::convert::{checksum, etag, object_checksum, object_headers, time};
use ullage_s3_protocol::range::RangeRequest;
use ullage_s3_protocol::requests::read::ReadObject;
use ullage_s3_protocol::requests::release::OFFER;
use ullage_s3_protocol::responses::{ObjectInfo, PartInfo};
use ullage_s3_protocol::versioning::{format_version_id, version_name};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error, sse};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "conditions, a single range in any form (multiple ranges return the whole object), \
             `If-Range`, `partNumber`, `versionId`, `response-*` (not for anonymous callers), \
             `x-amz-checksum-mode`, `x-amz-tagging-count`, SSE-C; returns encryption, object lock, \
             expiration, replication status and redirect headers; \
             [`x-ullage-release`](../using-s3/checkout.md#with-any-s3-client)",
        ),
        parameters: PARAMETERS,
        headers: &[OFFER, sse::CUSTOMER_ALGORITHM],
        work: Work::Handler(&Handler {
            read: ReadObject::read,
            needs: ReadObject::needs,
            perform: |call, body, it| respond_without_body(body, get(call, it)),
        }),
        ..Operation::new("GetObject", Get.object(&[]))
    },
    Operation {
        support: Yes(
            "conditions, ranges, `partNumber`, `versionId`, `response-*` (not for anonymous callers), \
             `x-amz-checksum-mode`, `x-amz-tagging-count`, SSE-C; returns encryption, object lock, \
             expiration, replication status and redirect headers; \
             [`x-ullage-release`](../using-s3/checkout.md#with-any-s3-client)",
        ),
        parameters: PARAMETERS,
        headers: &[OFFER, sse::CUSTOMER_ALGORITHM],
        work: Work::Handler(&Handler {
            read: ReadObject::read,
            needs: ReadObject::needs,
            perform: |call, body, it| respond_without_body(body, head(call, it)),
        }),
        ..Operation::new("HeadObject", Verb::Head.object(&[]))
    },
];

/// Anonymous callers may not use the `response-*` parameters.
const PARAMETERS: &[&str] = &[
    "versionId",
    "response-content-type",
    "response-cache-control",
    "response-content-disposition",
    "response-content-encoding",
    "response-content-language",
    "response-expires",
    "partNumber",
];

pub(super) async fn get(call: &Call<'_>, request: &ReadObject) -> Result<OperationResponse> {
    // Conditions and If-Range are evaluated once the version is known. This range only selects which chunk
    // locations to fetch with the version.
    let range_hint = match request.part_number {
        Some(number) => ByteRange::Part(number),
        None => request.range.map_or(WHOLE_OBJECT, to_byte_range),
    };
    let version_id = request.version_id.as_deref();
    let version = version_name(version_id)?;
    let object = call.run_authorized_read(&request.bucket, |bucket, permission| async move {
        let name = call.object_name(&bucket, &request.key, version);
        let object = call.store.open(&bucket, name, range_hint).await?;
        Ok((permission.check_found(object, |object| &object.version)?, bucket))
    });
    let (object, bucket) = object.await.map_err(operation_error)?;
    let mut object = found(object, "GET", &request.key, version_id)?;
    encryption::reject_method_header(call)?;
    let encryption_headers = encryption::unlock(call, &mut object, request.customer_key.as_ref())?;
    let option_headers = object_options::describe(call, &bucket, &request.key, &object.version);
    let info = object_info(&mut object.version, object.part.as_ref());
    let (reply, range) = match info.respond(request) {
        Ok(response) => response,
        Err(error) => return Err(with_part_count(call, error, &object.version).await),
    };
    let mut reply = reply
        .with_version(format_version_id(object.version_name))
        .with_encryption(encryption_headers)
        .with_headers(option_headers);
    add_release_offer(call, request, (&bucket, &object.version), &mut reply).await?;
    let Some(range) = range else {
        return Ok(OperationResponse::Whole(reply));
    };
    let mut bytes = object.read(range.start, range.length);
    let first = bytes.next().await.map_err(s3_error)?.unwrap_or_default();
    if bytes.remaining() == 0 && first.len() as u64 == range.length {
        reply.body = first;
        return Ok(OperationResponse::Whole(reply));
    }
    Ok(OperationResponse::Object {
        reply,
        first,
        rest: bytes.into_stream().boxed(),
        bytes: range.length,
    })
}

pub(super) async fn head(call: &Call<'_>, request: &ReadObject) -> Result<Reply> {
    let named = (
        request.bucket.as_str(),
        request.key.as_str(),
        request.version_id.as_deref(),
    );
    let (mut found, bucket) = lookup_version(call, "HEAD", named, request.part_number).await?;
    encryption::reject_method_header(call)?;
    encryption::check_read(call, &found.version.metadata, request.customer_key.as_ref())?;
    let encryption_headers = sse::describe(&found.version.metadata, request.customer_key.as_ref());
    let option_headers = object_options::describe(call, &bucket, &request.key, &found.version);
    match object_info(&mut found.version, found.part.as_ref()).respond(request) {
        Ok((reply, _)) => {
            let mut reply = reply
                .with_version(format_version_id(found.name))
                .with_encryption(encryption_headers)
                .with_headers(option_headers);
            add_release_offer(call, request, (&bucket, &found.version), &mut reply).await?;
            Ok(reply)
        }
        Err(error) => Err(with_part_count(call, error, &found.version).await),
    }
}

/// Adds a release offer to the response if the client requested one.
async fn add_release_offer(
    call: &Call<'_>,
    request: &ReadObject,
    (bucket, version): (&BucketRow, &VersionRow),
    reply: &mut Reply,
) -> Result<()> {
    if !request.offer || reply.status == StatusCode::NOT_MODIFIED {
        return Ok(());
    }
    let names = (request.bucket.as_str(), request.key.as_str());
    // Boxed, because few reads request an offer.
    Box::pin(release::offer(call, names, bucket, version, reply)).await
}

/// Adds the actual number of parts to an InvalidPartNumber error.
async fn with_part_count(call: &Call<'_>, error: S3Error, version: &VersionRow) -> S3Error {
    if error.code() != ErrorCode::InvalidPartNumber {
        return error;
    }
    let count = match &version.content {
        Content::Manifest(manifest) => match call.store.object_parts(*manifest, 0, 1).await {
            Ok((_, count)) => count,
            Err(other) => return s3_error(other),
        },
        Content::Empty | Content::Single(_) | Content::Shared(_) | Content::Held(..) => 1,
    };
    error.with("ActualPartCount", count.to_string())
}

/// Looks up the metadata of an object or of the named version, and optionally of one part, and checks the
/// permissions that the operation needs. Also returns the bucket settings that the check used.
///
/// # Errors
/// NoSuchBucket, NoSuchKey, NoSuchVersion, AccessDenied; MethodNotAllowed if the named version is a delete
/// marker; or the error of the lookup.
pub(super) async fn lookup_version(
    call: &Call<'_>,
    method: &'static str,
    (bucket, key, version_id): (&str, &str, Option<&str>),
    part: Option<u32>,
) -> Result<(FoundVersion, Arc<Bucket>)> {
    let version = version_name(version_id)?;
    let result = call.run_authorized_read(bucket, |bucket, permission| async move {
        let name = call.object_name(&bucket, key, version);
        let head = call.store.head_with_part(&bucket, &name, part).await?;
        Ok((permission.check_found(head, |found| &found.version)?, bucket))
    });
    let (lookup, bucket) = result.await.map_err(operation_error)?;
    Ok((found(lookup, method, key, version_id)?, bucket))
}

pub(super) const WHOLE_OBJECT: ByteRange = ByteRange::From {
    first: 0,
    bytes: u64::MAX,
};

fn to_byte_range(range: RangeRequest) -> ByteRange {
    match range {
        RangeRequest::Between(first, last) => ByteRange::From {
            first,
            bytes: (last - first).saturating_add(1),
        },
        RangeRequest::From(first) => ByteRange::From {
            first,
            bytes: u64::MAX,
        },
        RangeRequest::Last(bytes) => ByteRange::Last(bytes),
    }
}

/// Builds the S3 description of a version. Moves the headers and class out of `version`, because reading the
/// data does not need them.
fn object_info(version: &mut VersionRow, part: Option<&LocatedPart>) -> ObjectInfo {
    let metadata = std::mem::take(&mut version.metadata);
    // A release offer depends on the encryption.
    version.metadata.extras.clone_from(&metadata.extras);
    ObjectInfo {
        bytes: version.bytes,
        etag: etag(&version.etag),
        last_modified: time(version.modified),
        tags: metadata.tags.len(),
        headers: object_headers(metadata),
        storage_class: std::mem::take(&mut version.class),
        checksum: version.checksum.as_ref().and_then(object_checksum),
        part: part.map(|located| PartInfo {
            offset: located.part.offset,
            bytes: located.part.bytes,
            checksum: located.part.checksum.as_ref().and_then(checksum),
            total_parts: located.of,
        }),
    }
}
