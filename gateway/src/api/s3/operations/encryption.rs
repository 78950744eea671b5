//! Server-side encryption: choosing the keys for a new object, checking whether a request may decrypt an
//! existing one, and the response headers. The keys themselves are managed in `ullage_gateway_core::kek`.

mod bucket;
pub(crate) mod kms;
mod update;

use super::operation::Operation;
use crate::api::s3::call::Call;
use crate::s3_errors::s3_error;
use kms::RequestedKms;
use ullage_gateway_core::data::get::Object;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::encryption::Sealing;
use ullage_gateway_core::kek::ObjectKey;
use ullage_model::checksum::Etag;
use ullage_model::namespace::rows::ObjectEncryption;
use ullage_model::namespace::rows::{Metadata, UploadRow};
use ullage_model::rejection::EncryptionProblem;
use ullage_s3_protocol::metadata::Headers;
use ullage_s3_protocol::sse::{self, AES256, CustomerKey, METHOD, Method, RequestedEncryption, describe};
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[bucket::GET, bucket::PUT, bucket::DELETE, update::UPDATE];

/// Chooses the encryption for a new object in this bucket. Must be called again whenever the bucket's
/// settings have changed.
pub(super) async fn sealing(
    requested: &RequestedEncryption,
    call: &Call<'_>,
    bucket: &Bucket,
) -> Result<Sealing> {
    sealing_with(requested, call, bucket, None).await
}

/// Like [`sealing`], for a copy. Also returns whether the copy can share the source's blobs, which requires
/// their data keys to be wrapped in the same way. An SSE-C object never shares blobs, so that no other key
/// can decrypt it.
pub(super) async fn sealing_of_copy(
    requested: &RequestedEncryption,
    call: &Call<'_>,
    bucket: &Bucket,
    source: &Metadata,
) -> Result<(Sealing, bool)> {
    let source = source.extras().encryption.as_ref();
    let key = match source {
        Some(ObjectEncryption::Kms(kms)) => Some(
            Box::pin(call.store.unwrap_with_kms(kms))
                .await
                .map_err(s3_error)?,
        ),
        Some(ObjectEncryption::Customer { .. }) | None => None,
    };
    let sealing = sealing_with(requested, call, bucket, key).await?;
    let shares = matches!(
        (source, sealing.encryption()),
        (None, None) | (Some(ObjectEncryption::Kms(_)), Some(ObjectEncryption::Kms(_)))
    );
    Ok((sealing, shares))
}

/// `key` is the object key to use if SSE-KMS is chosen. If it is `None`, a new key is generated.
async fn sealing_with(
    requested: &RequestedEncryption,
    call: &Call<'_>,
    bucket: &Bucket,
    key: Option<ObjectKey>,
) -> Result<Sealing> {
    let sealing = choose(requested, call, bucket, key).await?;
    call.check_kms_key(bucket, None, sealing.encryption()).await?;
    Ok(sealing)
}

async fn choose(
    requested: &RequestedEncryption,
    call: &Call<'_>,
    bucket: &Bucket,
    key: Option<ObjectKey>,
) -> Result<Sealing> {
    let rule = bucket::rule(bucket)?;
    let (name, context, named_by) = match (&requested.method, &rule.kms_key) {
        (Method::Store, _) | (Method::Default, None) => return Ok(Sealing::default()),
        (Method::Customer(customer), _) => {
            check_not_blocked(bucket, Some(customer))?;
            return Ok(call.store.seal_for_customer(customer));
        }
        (Method::Default, Some(name)) => (name.as_str(), "", bucket.creator),
        (Method::Kms { key, context }, _) => {
            require_signature(call)?;
            (key.as_str(), context.as_str(), call.caller.actor.user)
        }
    };
    let kms_key = RequestedKms {
        name,
        context,
        named_by,
        bucket_key: requested.bucket_key.unwrap_or(rule.bucket_key),
    };
    let key = key.unwrap_or_else(|| call.store.new_object_key());
    let kms = Box::pin(kms_key.wrap(call, bucket, &key)).await?;
    Ok(Sealing::new(key, ObjectEncryption::Kms(kms)))
}

/// Rejects an SSE-C write if the bucket blocks SSE-C.
pub(super) fn check_not_blocked(bucket: &Bucket, customer: Option<&CustomerKey>) -> Result<()> {
    if customer.is_some() && bucket::rule(bucket)?.blocks_customer_keys {
        return Err(S3Error::new(
            ErrorCode::AccessDenied,
            "This bucket has blocked upload requests that specify Server Side Encryption with Customer provided keys (SSE-C). \
             Please specify a different server-side encryption type.",
        ));
    }
    Ok(())
}

/// Returns the encryption for data that is added to the upload or object with this metadata.
pub(super) async fn sealing_of_existing(
    call: &Call<'_>,
    metadata: &Metadata,
    customer: Option<&CustomerKey>,
) -> Result<Sealing> {
    let (key, encryption) = match (
        verify_customer_key(metadata, customer)?,
        &metadata.extras().encryption,
    ) {
        (Some(key), Some(encryption)) => (key, encryption),
        (None, Some(encryption @ ObjectEncryption::Kms(kms))) => (
            Box::pin(call.store.unwrap_with_kms(kms))
                .await
                .map_err(s3_error)?,
            encryption,
        ),
        (None, Some(ObjectEncryption::Customer { .. })) => {
            return Err(S3Error::invalid_request(
                "The upload was initiated with a customer-provided key. Subsequent requests must include the appropriate \
                 encryption parameters.",
            ));
        }
        (_, None) => return Ok(Sealing::default()),
    };
    Ok(Sealing::new(key, encryption.clone()))
}

/// As in S3, completing an SSE-C upload requires its key only if the upload was created with a checksum
/// algorithm.
pub(super) fn check_completion(upload: &UploadRow, customer: Option<&CustomerKey>) -> Result<()> {
    match (
        verify_customer_key(&upload.metadata, customer)?,
        &upload.metadata.extras().encryption,
    ) {
        (None, Some(ObjectEncryption::Customer { .. })) if upload.checksum.is_some() => {
            Err(S3Error::invalid_request(
                "The upload was initiated with a checksum algorithm and a customer-provided key. Complete it with that key.",
            ))
        }
        _ => Ok(()),
    }
}

/// Returns whether the response may include an upload's checksums. They are computed from the plaintext, so with SSE-C the
/// request must supply the key.
pub(super) fn may_show_checksums(call: &Call<'_>, upload: &UploadRow) -> Result<bool> {
    match &upload.metadata.extras().encryption {
        Some(ObjectEncryption::Customer { .. }) => {
            let customer = sse::customer_key(call.request.head)?;
            Ok(verify_customer_key(&upload.metadata, customer.as_ref())?.is_some())
        }
        Some(ObjectEncryption::Kms(_)) | None => Ok(true),
    }
}

/// Returns the ETag to store for data with this MD5. Listings show ETags to callers without the SSE-C key, who could confirm a
/// guess of the content from its MD5. All parts of an upload share the object key, so a retried part keeps its ETag.
pub(super) fn stored_etag(sealing: &Sealing, md5: Etag) -> Etag {
    match (sealing.encryption(), sealing.key(), md5) {
        (Some(ObjectEncryption::Customer { .. }), Some(key), Etag::Md5(md5)) => {
            Etag::Md5(key.conceal_md5(md5))
        }
        _ => md5,
    }
}

/// If a request supplies an SSE-C key, checks that the upload or object was created with that key, and returns
/// the object key.
fn verify_customer_key(metadata: &Metadata, customer: Option<&CustomerKey>) -> Result<Option<ObjectKey>> {
    let Some(customer) = customer else { return Ok(None) };
    let key = match &metadata.extras().encryption {
        Some(ObjectEncryption::Customer { object_key }) => ObjectKey::open_for_customer(customer, object_key),
        Some(ObjectEncryption::Kms(_)) | None => None,
    };
    let message = "The provided encryption parameters did not match the ones used originally.";
    key.map(Some).ok_or_else(|| S3Error::invalid_request(message))
}

/// Checks that a request with this SSE-C key, or with none, may read a version or its metadata. Returns the
/// object key of an SSE-C object.
pub(super) fn check_read(
    call: &Call<'_>,
    metadata: &Metadata,
    customer: Option<&CustomerKey>,
) -> Result<Option<ObjectKey>> {
    match (&metadata.extras().encryption, customer) {
        (None, None) => Ok(None),
        (Some(ObjectEncryption::Kms(_)), None) => require_signature(call).map(|()| None),
        (Some(ObjectEncryption::Customer { .. }), None) => Err((&EncryptionProblem::CustomerKeyNeeded).into()),
        (Some(ObjectEncryption::Customer { object_key }), Some(customer)) => ObjectKey::open_for_customer(customer, object_key).map(Some).ok_or_else(|| {
            S3Error::new(
                ErrorCode::AccessDenied,
                "Requests specifying Server Side Encryption with Customer provided keys must provide the correct secret key.",
            )
        }),
        (_, Some(_)) => Err(S3Error::invalid_request("The encryption parameters are not applicable to this object.")),
    }
}

/// Makes an object readable if [`check_read`] allows it. Returns the headers from [`describe`].
pub(super) fn unlock(
    call: &Call<'_>,
    object: &mut Object,
    customer: Option<&CustomerKey>,
) -> Result<Headers> {
    if let Some(key) = check_read(call, &object.version.metadata, customer)? {
        object.unlock(key);
    }
    Ok(describe(&object.version.metadata, customer))
}

/// As in S3, a read must not specify an encryption method. The parser rejects the header, which leaves the
/// query parameter. There `AES256` is ignored, so that URLs presigned for earlier releases keep working.
pub(super) fn reject_method_header(call: &Call<'_>) -> Result<()> {
    if let Ok(Some(method)) = call.request.head.amz(METHOD)
        && !method.is_empty()
        && !method.eq_ignore_ascii_case(AES256)
    {
        return Err(S3Error::argument(
            METHOD,
            method,
            format!("{METHOD} header is not supported for this operation."),
        ));
    }
    Ok(())
}

fn require_signature(call: &Call<'_>) -> Result<()> {
    if call.caller.is_anonymous() {
        let message = "Requests specifying Server Side Encryption with KMS managed keys must be signed.";
        return Err(S3Error::argument("Authorization", "null", message));
    }
    Ok(())
}
