//! Creating, completing and aborting multipart uploads. Part data is handled in `write.rs` and
//! `copy_part.rs`.

use super::operation::Support::{Partly, Yes};
use super::operation::{Handler, Operation, Work, respond, respond_without_body};
use super::write::PUT_OBJECT;
use super::{default_class, encryption, headers, lifecycle, object_options};
use crate::api::s3::call::errors::{operation_error, write_error};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Delete, Post};
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::{CompleteRequest, NewUpload, PartSummary};
use ullage_gateway_core::error::Error;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::lifecycle::Subject;
use ullage_model::namespace::rows::{UploadRow, UploadState};
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::completion::{
    check_algorithm_declared, check_composite, check_type, combine_parts, listed_part, multipart_etag,
    no_such_part,
};
use ullage_s3_protocol::convert::{
    conditions, etag, object_checksum, parse_upload_id, row_metadata, upload_id,
};
use ullage_s3_protocol::limits::COMPLETE_BODY_MAX;
use ullage_s3_protocol::request_xml::{CompleteBody, CompletedPart};
use ullage_s3_protocol::requests::UploadRequest;
use ullage_s3_protocol::requests::multipart::{CompleteMultipartUpload, CreateMultipartUpload};
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::responses::{CompleteUploadResponse, CreateUploadResponse, deleted};
use ullage_s3_protocol::versioning::format_written_version_id;
use ullage_s3_protocol::{BodyUse, ErrorCode, Reply, Result, S3Error, sse};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly("same as PutObject; checksum algorithm and type"),
        headers: PUT_OBJECT.headers,
        rejects: &[headers::EVENT_HOLD],
        work: Work::Handler(&Handler {
            read: CreateMultipartUpload::read,
            needs: CreateMultipartUpload::needs,
            perform: |call, body, it| respond_without_body(body, create(call, it)),
        }),
        ..Operation::new("CreateMultipartUpload", Post.object(&["uploads"]))
    },
    Operation {
        support: Yes(
            "verifies conditions, part checksums, the object checksum and `x-amz-mp-object-size`. If \
             the upload uses a `COMPOSITE` checksum, parts must be numbered consecutively from 1 and \
             each must have a checksum. A retry with the same parts returns the same response for 24 \
             hours",
        ),
        body: BodyUse::Document {
            bytes_max: COMPLETE_BODY_MAX,
            checksummed: false,
        },
        headers: &[sse::CUSTOMER_ALGORITHM],
        conditional: true,
        work: Work::Handler(&Handler {
            read: CompleteMultipartUpload::read,
            needs: |it| RequiredPermissions::of_object(Action::PutObject, &it.upload.bucket, &it.upload.key),
            perform: |call, body, it| respond(complete(call, body, it)),
        }),
        ..Operation::new("CompleteMultipartUpload", Post.object(&["uploadId"]))
    },
    Operation {
        support: Yes(
            "returns NoSuchUpload for a completed upload, and leaves its object intact; `x-amz-if-match-initiated-time` returns 501",
        ),
        rejects: &[headers::CONDITIONAL_ABORT],
        work: Work::Handler(&Handler {
            read: |head| UploadRequest::read(head),
            needs: |it| RequiredPermissions::of_object(Action::AbortMultipartUpload, &it.bucket, &it.key),
            perform: |call, body, it| respond_without_body(body, abort(call, it)),
        }),
        ..Operation::new("AbortMultipartUpload", Delete.object(&["uploadId"]))
    },
];

async fn create(call: &Call<'_>, request: &CreateMultipartUpload) -> Result<Reply> {
    let reserved = call.requested_reservation().await?;
    let created = call.run_authorized_as(&request.bucket, |caller, bucket| {
        let mut new = NewUpload {
            actor: caller.actor,
            bucket: bucket_ref(&bucket),
            key: request.key.clone(),
            class: default_class::of_write(request.storage_class.as_deref(), &bucket).to_owned(),
            metadata: row_metadata(request.headers.clone(), request.tags.clone()),
            checksum: request.checksum,
            reservation: reserved.map(|under| under.reserved.0),
        };
        async move {
            object_options::apply(&request.options, call, &caller, &bucket, &mut new.metadata).await?;
            let requested = &request.options.encryption;
            let sealing = encryption::sealing(requested, call, &bucket).await?;
            sealing.apply(&mut new.metadata);
            let mut headers = sse::describe(&new.metadata, requested.customer_key());
            headers.extend(lifecycle::abort_headers(&bucket, &request.key, call.store.wall()));
            Ok((call.store.create_upload(new).await?, headers))
        }
    });
    let (created, headers) = created.await.map_err(operation_error)?;
    let response = CreateUploadResponse {
        upload_id: upload_id(created),
        bucket: request.bucket.clone(),
        key: request.key.clone(),
        checksum: request.checksum,
    };
    Ok(response.into_reply().with_encryption(headers))
}

async fn abort(call: &Call<'_>, request: &UploadRequest) -> Result<Reply> {
    let aborted = call.run_authorized(&request.bucket, |actor, bucket| async move {
        let upload = parse_upload_id(&request.upload_id)?;
        let key = request.key.clone();
        Ok(call
            .store
            .abort_upload(actor, bucket_ref(&bucket), key, upload)
            .await?)
    });
    aborted.await.map_err(operation_error)?;
    Ok(deleted())
}

async fn complete(call: &Call<'_>, body: Body<'_>, request: &CompleteMultipartUpload) -> Result<Reply> {
    let UploadRequest {
        bucket,
        key,
        upload_id,
    } = &request.upload;
    let bucket_row = call.bucket(bucket).await?;
    let upload = parse_upload_id(upload_id)?;
    let document = CompleteBody::parse(&body.document().await?)?;
    let row = find_upload(call, &bucket_row, (key, upload), upload_id).await?;
    check_type(&row, request.checksum_type)?;
    check_algorithm_declared(&row, request.checksum.as_ref())?;
    let parts = document
        .parts
        .iter()
        .map(|part| listed_part(&row, upload_id, part));
    let parts = parts.collect::<Result<Vec<_>>>()?;
    check_composite(&row, &document.parts)?;
    encryption::check_completion(&row, request.customer_key.as_ref())?;
    let shows_checksum = encryption::may_show_checksums(call, &row)?;
    let encryption_headers = sse::describe(&row.metadata, request.customer_key.as_ref());
    call.progress.set_encryption_headers(&encryption_headers);
    call.progress.allow_early_response();
    let completed = call.run_authorized(bucket, |actor, bucket| {
        let complete = CompleteRequest {
            actor,
            bucket: bucket_ref(&bucket),
            key: key.clone(),
            upload,
            parts: parts.clone(),
            conditions: conditions(&request.condition),
            expected_bytes: request.object_bytes,
        };
        let row = &row;
        async move {
            let mut expiration = None;
            let whole = |parts: &[PartSummary]| {
                let subject = Subject {
                    key,
                    bytes: parts.iter().map(|(_, _, bytes)| bytes).sum(),
                    tags: &row.metadata.tags,
                    created: call.store.wall(),
                };
                expiration = lifecycle::expiration(&bucket, subject);
                combine_parts(row, request, parts)
            };
            let completed = call.store.complete_upload(&complete, whole).await?;
            Ok((completed, expiration))
        }
    });
    let (completed, expiration) = completed.await.map_err(|error| match error {
        PutError::Failed(Error::Rejected(rejection)) => {
            completion_error(rejection, upload_id, &document.parts, request)
        }
        other => write_error(other, &request.condition),
    })?;
    // An earlier request may have completed the upload with a different list of parts.
    if completed.etag != multipart_etag(parts.iter().map(|part| &part.etag)) {
        return Err(no_such_upload(upload_id));
    }
    let response = CompleteUploadResponse {
        location: CompleteUploadResponse::location(call.url),
        bucket: bucket.clone(),
        key: key.clone(),
        etag: etag(&completed.etag),
        checksum: completed
            .checksum
            .as_ref()
            .filter(|_| shows_checksum)
            .and_then(object_checksum),
    };
    Ok(response
        .into_reply()
        .with_encryption(encryption_headers)
        .with_version(format_written_version_id(completed.version))
        .with_headers(expiration))
}

/// Returns an upload that still accepts parts. Fails with NoSuchUpload if it does not exist or has been
/// completed.
pub(super) async fn open_upload(
    call: &Call<'_>,
    bucket: &Bucket,
    request: &UploadRequest,
) -> Result<(UploadRef, UploadRow)> {
    let UploadRequest { key, upload_id, .. } = request;
    let upload = parse_upload_id(upload_id)?;
    let row = find_upload(call, bucket, (key, upload), upload_id).await?;
    match row.state {
        UploadState::Completed { .. } => Err(no_such_upload(upload_id)),
        _ => Ok((upload, row)),
    }
}

/// Returns the upload, even if it has been completed.
async fn find_upload(
    call: &Call<'_>,
    bucket: &Bucket,
    (key, upload): (&str, UploadRef),
    upload_id: &str,
) -> Result<UploadRow> {
    let row = call.store.upload(bucket.bucket, key.to_owned(), upload);
    row.await
        .map_err(s3_error)?
        .ok_or_else(|| no_such_upload(upload_id))
}

fn no_such_upload(upload_id: &str) -> S3Error {
    S3Error::from(ErrorCode::NoSuchUpload).with("UploadId", upload_id)
}

/// Converts a rejection to an S3 error. An error about a part identifies it as the client listed it.
fn completion_error(
    rejection: Rejection,
    upload_id: &str,
    parts: &[CompletedPart],
    request: &CompleteMultipartUpload,
) -> S3Error {
    let listed = |number| parts.iter().find(|part| part.part_number == number);
    match rejection {
        Rejection::InvalidPart(number) => match listed(number) {
            Some(part) => no_such_part(upload_id, part),
            None => s3_error(Error::Rejected(rejection)),
        },
        Rejection::PartTooSmall { number, .. } => {
            let error = write_error(Error::Rejected(rejection).into(), &request.condition);
            match listed(number) {
                Some(part) => error.with("ETag", part.etag.as_str()),
                None => error,
            }
        }
        _ => write_error(Error::Rejected(rejection).into(), &request.condition),
    }
}
