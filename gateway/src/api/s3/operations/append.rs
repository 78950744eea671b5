//! PutObject with `x-amz-write-offset-bytes`: appends to an object if the offset equals its current size.

use super::encryption;
use super::read::WHOLE_OBJECT;
use super::rename::{needs_to_store, require_editable};
use super::write::{DEFAULT_CHECKSUM, md5_of, put_whole};
use crate::api::io::request_body::{DecodedBody, RequestBody};
use crate::api::s3::call::authorize::Caller;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, quota};
use crate::s3_errors::s3_error;
use bytes::Bytes;
use ullage_gateway_core::data::get::Object;
use ullage_gateway_core::data::put::Upload;
use ullage_gateway_core::data::put::finalize::ObjectFinish;
use ullage_gateway_core::data::put::plan::PutRequest;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_gateway_core::data::store::edit::AppendFinish;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::checksum::Etag;
use ullage_model::namespace::edit::Append;
use ullage_model::namespace::request::{Actor, BucketRef, Conditions};
use ullage_model::namespace::rows::{Metadata, VersionRow};
use ullage_s3_protocol::checksum::{Checksum, ChecksumKind, ObjectChecksum};
use ullage_s3_protocol::conditions::WriteCondition;
use ullage_s3_protocol::convert::{etag, object_checksum, row_checksum, row_object_checksum};
use ullage_s3_protocol::md5::md5;
use ullage_s3_protocol::requests::write::PutObject;
use ullage_s3_protocol::responses::PutObjectResponse;
use ullage_s3_protocol::{ErrorCode, Reply, RequiredDigests, Result, S3Error, sse};

const SIZE: &str = "x-amz-object-size";

pub(super) async fn append(
    call: &Call<'_>,
    body: Body<'_>,
    request: &PutObject,
    offset: u64,
) -> Result<Reply> {
    let bucket = call.bucket(&request.bucket).await?;
    require_editable(&bucket)?;
    let added = body
        .plan
        .decoded_length()
        .ok_or(ErrorCode::MissingContentLength)?;
    let name = call.object_name(&bucket, &request.key, None);
    let found = call
        .store
        .open(&bucket, name, WHOLE_OBJECT)
        .await
        .map_err(s3_error)?
        .found();
    if !request
        .condition
        .holds(found.as_ref().map(|it| etag(&it.version.etag)).as_ref())
    {
        return Err(request.condition.failure_error(found.is_some()));
    }
    let size = offset.saturating_add(added);
    let reply = match found {
        None if offset == 0 => create(call, body, request).await?,
        None => return Err(ErrorCode::NoSuchKey.into()),
        Some(object) if object.version.bytes != offset => return Err(ErrorCode::InvalidWriteOffset.into()),
        Some(object) => {
            authorize(
                call,
                &call.caller,
                &bucket,
                &request.key,
                &object.version.metadata,
            )
            .await?;
            check_request(request, &object.version, added)?;
            encryption::check_not_blocked(&bucket, request.options.encryption.customer_key())?;
            quota::check(call, &bucket, &request.key, Some(size)).await?;
            extend(call, body, request, bucket_ref(&bucket), object).await?
        }
    };
    Ok(reply.with_headers([(SIZE, size.to_string())]))
}

/// Creates the object for an append at offset 0. Fails with InvalidWriteOffset if another request creates it
/// first.
async fn create(call: &Call<'_>, body: Body<'_>, request: &PutObject) -> Result<Reply> {
    let first = PutObject {
        condition: WriteCondition::if_absent(),
        offset: None,
        ..request.clone()
    };
    Box::pin(put_whole(call, body, &first))
        .await
        .map_err(|error| match error.code() {
            ErrorCode::PreconditionFailed => ErrorCode::InvalidWriteOffset.into(),
            _ => error,
        })
}

/// The appended data inherits the object's owner, tags, grants and KMS key, so the caller must be allowed to
/// store an object with them.
async fn authorize(
    call: &Call<'_>,
    caller: &Caller,
    bucket: &Bucket,
    key: &str,
    object: &Metadata,
) -> Result<()> {
    if !caller.is_root()
        && bucket
            .other_owner(object)
            .is_some_and(|owner| caller.account() != Some(owner))
    {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "Access Denied: the object belongs to another account, which could read the appended data. Overwrite the object instead.",
        ));
    }
    let needs = needs_to_store(&bucket.name, key, object, None);
    needs
        .iter()
        .try_for_each(|need| call.require(caller, bucket, need))?;
    call.check_kms_key(bucket, None, object.extras().encryption.as_ref())
        .await
}

/// Rejects options that an append cannot apply. Content-Type and similar headers are ignored, because clients
/// send them by default.
fn check_request(request: &PutObject, object: &VersionRow, added: u64) -> Result<()> {
    let options = &request.options;
    let changes = !request.headers.metadata.is_empty()
        || !request.tags.0.is_empty()
        || options.acl.is_some()
        || options.lock.locks()
        || options.redirect.is_some()
        || request
            .storage_class
            .as_ref()
            .is_some_and(|class| *class != object.class);
    if changes {
        return Err(S3Error::invalid_request(
            "An append cannot set metadata, tags, grants, object lock, a redirect or a different storage class. The object keeps its existing values.",
        ));
    }
    if added == 0 {
        return Err(S3Error::new(
            ErrorCode::InvalidArgument,
            "Request body cannot be empty when 'write offset' is specified.",
        ));
    }
    options.encryption.check_same(&object.metadata)
}

async fn extend(
    call: &Call<'_>,
    body: Body<'_>,
    request: &PutObject,
    bucket: BucketRef,
    object: Object,
) -> Result<Reply> {
    let old = object.version.clone();
    let customer = request.options.encryption.customer_key();
    let sealing = encryption::sealing_of_existing(call, &old.metadata, customer).await?;
    let prefix = data_to_rewrite(object, &sealing).await?;
    let put = PutRequest {
        class: old.class.clone(),
        bytes: body
            .plan
            .decoded_length()
            .map(|added| added + prefix.len() as u64),
        reserved: call.requested_reservation().await?,
        request_id: call.request_id,
    };
    let old_checksum = old.checksum.as_ref().and_then(object_checksum);
    let wanted = RequiredDigests {
        md5: true,
        checksum: Some(old_checksum.map_or(DEFAULT_CHECKSUM, |it| it.checksum.algorithm())),
    };
    let mut upload = AppendUpload {
        call,
        request,
        settings: (call.caller.actor, bucket),
        old: &old,
        sealing,
        prefix,
        body: DecodedBody::new(body.wire, body.plan, wanted),
        added: 0,
    };
    let stored = call.store.put(&put, &mut upload).await.map_err(operation_error)?;
    // Clients compare this checksum with the checksum of the data that they sent.
    let response = PutObjectResponse {
        headers: sse::describe(&old.metadata, customer),
        etag: etag(&stored.etag),
        checksum: upload.body.digests()?.checksum,
    };
    Ok(response.into_reply())
}

/// Returns the object's existing data if it is small enough to be rewritten whole, and an empty buffer
/// otherwise.
async fn data_to_rewrite(mut object: Object, sealing: &Sealing) -> Result<Bytes> {
    let (mut all, bytes) = (Vec::new(), object.version.bytes);
    if bytes > 0 && Append::rewrites(&object.version) {
        if let Some(key) = sealing.key() {
            object.unlock(key.clone());
        }
        let mut stream = object.read(0, bytes);
        while let Some(bytes_read) = stream.next().await.map_err(s3_error)? {
            all.extend_from_slice(&bytes_read);
        }
    }
    Ok(all.into())
}

/// An upload that appends the request body to an existing object.
struct AppendUpload<'a> {
    call: &'a Call<'a>,
    request: &'a PutObject,
    settings: (Actor, BucketRef),
    old: &'a VersionRow,
    sealing: Sealing,
    /// Existing data that is rewritten in front of the body.
    prefix: Bytes,
    body: DecodedBody<'a, RequestBody>,
    /// Bytes of the body read so far.
    added: u64,
}

impl AppendUpload<'_> {
    /// Returns the checksum of the whole object if it can be combined from the old and the appended checksum,
    /// which requires CRCs of the same algorithm.
    fn whole_checksum(&self, added: &Checksum) -> Option<ObjectChecksum> {
        let before = object_checksum(self.old.checksum.as_ref()?)
            .filter(|it| it.kind() == ChecksumKind::FullObject)?;
        ObjectChecksum::from_parts(
            ChecksumKind::FullObject,
            &[(before.checksum, self.old.bytes), (*added, self.added)],
        )
    }
}

impl Upload for AppendUpload<'_> {
    type Finish = AppendFinish;
    type Rejection = S3Error;

    fn object_key(&self) -> Option<&ObjectKey> {
        self.sealing.key()
    }

    async fn ready(&mut self) -> Result<()> {
        self.body.submit_backlog().await
    }

    async fn next(&mut self) -> Result<Option<Bytes>> {
        if !self.prefix.is_empty() {
            return Ok(Some(std::mem::take(&mut self.prefix)));
        }
        let next = self.body.next().await?;
        self.added += next.as_ref().map_or(0, Bytes::len) as u64;
        Ok(next)
    }

    async fn finish(&mut self, stale: bool) -> Result<AppendFinish> {
        let digests = self.body.digests()?;
        if stale {
            let (caller, bucket) = self.call.reauthorize(&self.request.bucket).await?;
            authorize(self.call, &caller, &bucket, &self.request.key, &self.old.metadata).await?;
            self.settings = (caller.actor, bucket_ref(&bucket));
        }
        let checksum = digests.checksum.as_ref();
        let whole = ObjectFinish {
            actor: self.settings.0,
            bucket: self.settings.1,
            key: self.request.key.clone(),
            conditions: Conditions::default(),
            etag: next_etag(
                self.old,
                encryption::stored_etag(&self.sealing, md5_of(&digests)?),
            ),
            checksum: checksum
                .and_then(|it| self.whole_checksum(it))
                .as_ref()
                .map(row_object_checksum),
            metadata: Metadata::default(),
        };
        Ok(AppendFinish {
            to: self.old.version,
            whole,
            checksum: checksum.map(row_checksum),
        })
    }
}

/// Returns an ETag in multipart form, which indicates to clients that it is not the MD5 of the data.
fn next_etag(old: &VersionRow, added: Etag) -> Etag {
    let digest = |(Etag::Md5(digest) | Etag::Multipart(digest, _))| digest;
    let parts = match old.etag {
        _ if Append::rewrites(old) => 1,
        Etag::Md5(_) => 2,
        Etag::Multipart(_, parts) => parts.saturating_add(1),
    };
    Etag::Multipart(md5(&[digest(old.etag), digest(added)].concat()), parts)
}
