//! PutObject and UploadPart, the operations that upload data. The body is decoded and verified as the data
//! path reads it. The object or part is committed only after the last byte, so a digest mismatch changes
//! nothing.

use super::multipart::open_upload;
use super::operation::Support::{Partly, Yes};
use super::operation::{Handler, Operation, Work, respond};
use super::{append, default_class, encryption, headers, object_options};
use crate::api::io::request_body::{ByteSource, DecodedBody, RequestBody};
use crate::api::reservations::RESERVATION_HEADER;
use crate::api::s3::call::errors::{operation_error, write_error};
use crate::api::s3::call::{Body, Call, quota};
use crate::api::s3::route::Verb::Put;
use bytes::Bytes;
use std::sync::Arc;
use ullage_gateway_core::data::put::Upload;
use ullage_gateway_core::data::put::finalize::{ObjectFinish, PartFinish};
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::checksum::Etag;
use ullage_model::ids::UploadRef;
use ullage_model::namespace::lifecycle::Subject;
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::Metadata;
use ullage_s3_policy::Action;
use ullage_s3_protocol::body::BodyDigests;
use ullage_s3_protocol::checksum::ChecksumAlgorithm;
use ullage_s3_protocol::conditions::WriteCondition;
use ullage_s3_protocol::convert::{conditions, etag, object_checksum, row_checksum, row_metadata};
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::requests::write::{OFFSET, PutObject, UploadPart};
use ullage_s3_protocol::responses::{PutObjectResponse, UploadPartResponse};
use ullage_s3_protocol::versioning::format_written_version_id;
use ullage_s3_protocol::{BodyPlan, BodyUse, ErrorCode, Reply, RequiredDigests, Result, S3Error, sse};

pub(super) const OPERATIONS: &[Operation] = &[
    PUT_OBJECT,
    Operation {
        support: Yes(
            "Content-MD5, all ten checksum algorithms in a header or trailer, all payload types, SSE-C; \
             if the upload uses a `COMPOSITE` checksum, every part must include its own",
        ),
        body: BodyUse::Object,
        headers: &[RESERVATION_HEADER, sse::CUSTOMER_ALGORITHM],
        rejects: &[headers::WRITE_AT_OFFSET],
        work: Work::Handler(&Handler {
            read: UploadPart::read,
            needs: |it| RequiredPermissions::of_object(Action::PutObject, &it.upload.bucket, &it.upload.key),
            perform: |call, body, it| respond(upload_part(call, body, it)),
        }),
        ..Operation::new("UploadPart", Put.object(&["partNumber", "uploadId"]))
    },
];

/// A separate constant, because PostObject accepts the same headers as form fields.
pub(crate) const PUT_OBJECT: Operation = Operation {
    support: Partly(
        "Content-MD5, all ten checksum algorithms in a header or trailer (CRC64NVME is computed if none \
         is sent), all payload types, with or without a length, `If-Match` and `If-None-Match` with `*` \
         and ETags, user metadata, tags, system headers, the storage classes defined in the FAT, \
         [SSE-S3, SSE-KMS and SSE-C](../using-s3/encryption.md), ACLs and grants, [object lock](../using-s3/object-lock.md), \
         website redirects, `x-amz-write-offset-bytes`; `aws:kms:dsse` and event holds return 501",
    ),
    body: BodyUse::Object,
    headers: &[
        "x-amz-acl",
        "x-amz-grant-full-control",
        "x-amz-grant-read",
        "x-amz-grant-read-acp",
        "x-amz-grant-write",
        "x-amz-grant-write-acp",
        "x-amz-website-redirect-location",
        sse::METHOD,
        sse::KMS_KEY,
        sse::CUSTOMER_ALGORITHM,
        "x-amz-storage-class",
        RESERVATION_HEADER,
    ],
    rejects: &[headers::CONTENT_RANGE, headers::EVENT_HOLD],
    conditional: true,
    work: Work::Handler(&Handler {
        read: PutObject::read,
        needs: PutObject::needs,
        perform: |call, body, it| respond(put(call, body, it)),
    }),
    ..Operation::new("PutObject", Put.object(&[]))
};

/// The checksum that is computed if the client sends none, as in S3.
pub(super) const DEFAULT_CHECKSUM: ChecksumAlgorithm = ChecksumAlgorithm::Crc64Nvme;

async fn put(call: &Call<'_>, body: Body<'_>, request: &PutObject) -> Result<Reply> {
    match request.offset {
        // Boxed, because few requests append.
        Some(offset) => Box::pin(append::append(call, body, request, offset)).await,
        None => put_whole(call, body, request).await,
    }
}

pub(super) async fn put_whole(call: &Call<'_>, body: Body<'_>, request: &PutObject) -> Result<Reply> {
    let (response, version) = store_object(call, (body.wire, body.plan), request).await?;
    Ok(response.into_reply().with_version(version))
}

/// Stores the data from `source` as an object. Returns the response, and the version ID if there is one to
/// report.
pub(super) async fn store_object<S: ByteSource>(
    call: &Call<'_>,
    (source, plan): (&mut S, BodyPlan),
    request: &PutObject,
) -> Result<(PutObjectResponse, Option<String>)> {
    // A form that requests an append must not overwrite the object.
    if request.offset.is_some() {
        return Err(S3Error::unsupported_header(OFFSET));
    }
    let bucket = call.bucket(&request.bucket).await?;
    let mut metadata = row_metadata(request.headers.clone(), request.tags.clone());
    object_options::apply(&request.options, call, &call.caller, &bucket, &mut metadata).await?;
    // A conditional write skips the early quota check, because a failed condition must be reported first.
    if matches!(request.condition, WriteCondition::Always) {
        quota::check(call, &bucket, &request.key, plan.decoded_length()).await?;
    }
    let put_request = PutRequest {
        class: default_class::of_write(request.storage_class.as_deref(), &bucket).to_owned(),
        bytes: plan.decoded_length(),
        reserved: call.requested_reservation().await?,
        request_id: call.request_id,
    };
    let wanted = RequiredDigests {
        md5: true,
        checksum: Some(DEFAULT_CHECKSUM),
    };
    let requested_encryption = &request.options.encryption;
    let sealing = encryption::sealing(requested_encryption, call, &bucket).await?;
    let mut upload = ObjectUpload {
        call,
        sealing,
        body: DecodedBody::new(source, plan, wanted),
        actor: call.caller.actor,
        bucket,
        request,
        metadata,
    };
    let stored = call.store.put(&put_request, &mut upload).await;
    let stored = stored.map_err(|error| write_error(error, &request.condition))?;
    let subject = Subject {
        key: &request.key,
        bytes: stored.bytes,
        tags: &request.tags.0,
        created: stored.modified,
    };
    let mut headers = sse::describe(&upload.metadata, requested_encryption.customer_key());
    headers.extend(super::lifecycle::expiration(&upload.bucket, subject));
    let response = PutObjectResponse {
        headers,
        etag: etag(&stored.etag),
        checksum: stored
            .checksum
            .as_ref()
            .and_then(object_checksum)
            .map(|object| object.checksum),
    };
    Ok((response, format_written_version_id(stored.version)))
}

async fn upload_part(call: &Call<'_>, body: Body<'_>, request: &UploadPart) -> Result<Reply> {
    let bucket = call.bucket(&request.upload.bucket).await?;
    let (upload_ref, row) = open_upload(call, &bucket, &request.upload).await?;
    let upload_algorithm = row.checksum.map(|(algorithm, _)| algorithm);
    body.plan.check_upload_checksum(row.checksum)?;
    let customer_key = request.customer_key.as_ref();
    encryption::check_not_blocked(&bucket, customer_key)?;
    let sealing = encryption::sealing_of_existing(call, &row.metadata, customer_key).await?;
    let part = (upload_ref, request.part_number);
    quota::check_part(call, &bucket, part, body.plan.decoded_length()).await?;
    // If the client requested no checksum, one is still computed for the whole object's checksum, but it is
    // not returned.
    let returns_checksum = upload_algorithm
        .or(body.plan.declared_checksum().algorithm())
        .is_some();
    let put_request = PutRequest {
        reserved: call.reservation_for_part(&row).await?,
        class: row.class,
        bytes: body.plan.decoded_length(),
        request_id: call.request_id,
    };
    let wanted = RequiredDigests {
        md5: true,
        checksum: Some(upload_algorithm.unwrap_or(DEFAULT_CHECKSUM)),
    };
    let mut upload = PartUpload {
        call,
        sealing,
        body: DecodedBody::new(body.wire, body.plan, wanted),
        actor: call.caller.actor,
        bucket,
        key: request.upload.key.clone(),
        upload: upload_ref,
        number: request.part_number,
    };
    let stored = call.store.put(&put_request, &mut upload).await;
    let stored = stored.map_err(operation_error)?;
    let checksum = stored.checksum.filter(|_| returns_checksum);
    let response = UploadPartResponse {
        etag: etag(&stored.etag),
        checksum: checksum
            .as_ref()
            .and_then(object_checksum)
            .map(|object| object.checksum),
    };
    Ok(response
        .into_reply()
        .with_encryption(sse::describe(&row.metadata, customer_key)))
}

pub(super) fn md5_of(digests: &BodyDigests) -> Result<Etag> {
    digests
        .md5
        .map(Etag::Md5)
        .ok_or_else(|| ErrorCode::InternalError.into())
}

/// An upload that stores the request body as an object.
struct ObjectUpload<'a, S> {
    call: &'a Call<'a>,
    body: DecodedBody<'a, S>,
    actor: Actor,
    bucket: Arc<Bucket>,
    request: &'a PutObject,
    metadata: Metadata,
    sealing: Sealing,
}

impl<S: ByteSource> Upload for ObjectUpload<'_, S> {
    type Finish = ObjectFinish;
    type Rejection = S3Error;

    fn object_key(&self) -> Option<&ObjectKey> {
        self.sealing.key()
    }

    async fn ready(&mut self) -> Result<()> {
        self.body.submit_backlog().await
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        self.body.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<ObjectFinish> {
        let digests = self.body.digests()?;
        if stale {
            let (caller, bucket) = self.call.reauthorize(&self.bucket.name).await?;
            default_class::require_unchanged(self.request.storage_class.as_deref(), &self.bucket, &bucket)?;
            object_options::apply(
                &self.request.options,
                self.call,
                &caller,
                &bucket,
                &mut self.metadata,
            )
            .await?;
            self.sealing = encryption::sealing(&self.request.options.encryption, self.call, &bucket).await?;
            (self.actor, self.bucket) = (caller.actor, bucket);
        }
        self.sealing.apply(&mut self.metadata);
        Ok(ObjectFinish {
            actor: self.actor,
            bucket: bucket_ref(&self.bucket),
            key: self.request.key.clone(),
            conditions: conditions(&self.request.condition),
            etag: encryption::stored_etag(&self.sealing, md5_of(&digests)?),
            checksum: digests.checksum.as_ref().map(row_checksum),
            metadata: self.metadata.clone(),
        })
    }
}

/// An upload that stores the request body as a part.
struct PartUpload<'a> {
    call: &'a Call<'a>,
    body: DecodedBody<'a, RequestBody>,
    actor: Actor,
    bucket: Arc<Bucket>,
    key: String,
    upload: UploadRef,
    number: u32,
    sealing: Sealing,
}

impl Upload for PartUpload<'_> {
    type Finish = PartFinish;
    type Rejection = S3Error;

    fn object_key(&self) -> Option<&ObjectKey> {
        self.sealing.key()
    }

    async fn ready(&mut self) -> Result<()> {
        self.body.submit_backlog().await
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        self.body.next().await
    }

    async fn finish(&mut self, stale: bool) -> Result<PartFinish> {
        let digests = self.body.digests()?;
        if stale {
            let (caller, bucket) = self.call.reauthorize(&self.bucket.name).await?;
            (self.actor, self.bucket) = (caller.actor, bucket);
        }
        Ok(PartFinish {
            actor: self.actor,
            bucket: bucket_ref(&self.bucket),
            key: self.key.clone(),
            upload: self.upload,
            number: self.number,
            etag: encryption::stored_etag(&self.sealing, md5_of(&digests)?),
            checksum: digests.checksum.as_ref().map(row_checksum),
        })
    }
}
