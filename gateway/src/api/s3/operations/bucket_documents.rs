//! Shared code for bucket settings that are stored as documents. A document is returned exactly as it was
//! stored.

use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Call, audited};
use futures::{FutureExt as _, TryFutureExt as _};
use std::sync::Arc;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::responses::deleted;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

/// Responds with the stored document, or with the error `absent` if there is none.
pub(super) async fn get(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: BucketDocumentKind,
    absent: ErrorCode,
) -> Result<Reply> {
    document(call, request, kind, absent).await.map(Reply::xml)
}

/// Returns the stored document, or the error `absent` if there is none.
pub(super) async fn document(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: BucketDocumentKind,
    absent: ErrorCode,
) -> Result<String> {
    let name = &request.bucket;
    let found = call.run_authorized(name, |_, bucket| async move {
        Ok(call.store.bucket_document(&bucket, kind).await?)
    });
    let found = found.await.map_err(operation_error)?;
    found.ok_or_else(|| S3Error::from(absent).with("BucketName", name))
}

/// Returns the bucket's current settings, for responses that report them. The cached copy may predate a
/// change made through another gateway.
pub(super) async fn fresh_bucket(call: &Call<'_>, name: &str) -> Result<Arc<Bucket>> {
    let confirmed = call.run_authorized(name, |_, bucket| async move {
        Ok(call.store.settings_cache().confirm_bucket(&bucket).await?)
    });
    confirmed.await.map_err(operation_error)?;
    call.bucket(name).await
}

/// Stores a validated document, or deletes it if `document` is `None`.
pub(super) async fn set(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: BucketDocumentKind,
    document: Option<String>,
) -> Result<()> {
    let name = &request.bucket;
    let document = &document;
    let result = call.run_authorized(name, |actor, bucket| async move {
        let set = call
            .store
            .set_bucket_document(actor, bucket_ref(&bucket), kind, document.clone());
        Ok(set.await?)
    });
    audited(call, name, result.map_err(operation_error).boxed()).await
}

/// Deletes the document, if there is one.
pub(super) async fn delete(
    call: &Call<'_>,
    request: &BucketRequest,
    kind: BucketDocumentKind,
) -> Result<Reply> {
    set(call, request, kind, None).await?;
    Ok(deleted())
}
