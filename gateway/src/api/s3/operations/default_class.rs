//! A bucket's default storage class, which applies to writes that name no class. The stored document is the name
//! of the class, and is absent for `STANDARD`. S3 has no operation to delete the setting.

use super::bucket_documents;
use super::operation::Support::Yes;
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Get, Put};
use crate::s3_errors::s3_error;
use http::StatusCode;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_policy::Action;
use ullage_s3_protocol::convert::DEFAULT_CLASS;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::xml::{Element, XmlWriter};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("accepts [any class](#storage-classes); `STANDARD` removes the setting"),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(
            Action::PutBucketDefaultStorageClass,
            |call, body, it| respond(put(call, body, it)),
        )),
        ..Operation::new("PutBucketDefaultStorageClass", Put.bucket(&[SUBRESOURCE]))
    },
    Operation {
        support: Yes("returns `STANDARD` if none is set"),
        work: Work::Handler(&OnBucket(
            Action::GetBucketDefaultStorageClass,
            |call, body, it| respond_without_body(body, get(call, it)),
        )),
        ..Operation::new("GetBucketDefaultStorageClass", Get.bucket(&[SUBRESOURCE]))
    },
];

const SUBRESOURCE: &str = "default-storage-class";
const ROOT: &str = "DefaultStorageClassConfiguration";
const CLASS: &str = "DefaultStorageClass";
const BODY_BYTES_MAX: u64 = 4096;

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let root = Element::parse(&body.document().await?, ROOT)?;
    let class = validate(call.store, &root.only(&[CLASS])?.required(CLASS)?.text).await?;
    bucket_documents::set(call, request, BucketDocumentKind::StorageClass, class).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = bucket_documents::fresh_bucket(call, &request.bucket).await?;
    let class = of_write(None, &bucket);
    Ok(Reply::xml(XmlWriter::document(ROOT, |xml| {
        xml.text(CLASS, class)
    })))
}

/// Checks that `class` exists, and returns the document that makes it a bucket's default.
pub async fn validate(store: &Store, class: &str) -> Result<Option<String>> {
    // The class may be too new for this gateway's view.
    Box::pin(store.refresh()).await.map_err(s3_error)?;
    if !store.view().classes.contains_key(class) {
        let message = format!(
            "The storage class {class:?} does not exist. An operator can create it with `ullage admin class set`."
        );
        return Err(
            S3Error::new(ErrorCode::InvalidStorageClass, message).with("StorageClassRequested", class)
        );
    }
    Ok((class != DEFAULT_CLASS).then(|| class.to_owned()))
}

/// Returns the class of a new object in `bucket`, given the request's `x-amz-storage-class`.
pub fn of_write<'a>(requested: Option<&'a str>, bucket: &'a Bucket) -> &'a str {
    requested.or(bucket.default_class()).unwrap_or(DEFAULT_CLASS)
}

/// Fails with a retryable error if a write would get another class under the bucket's new settings. Its data is
/// already placed, so committing it would ignore both the new default and the policy conditions on it.
pub(super) fn require_unchanged(requested: Option<&str>, old: &Bucket, new: &Bucket) -> Result<()> {
    if of_write(requested, old) == of_write(requested, new) {
        return Ok(());
    }
    let message = "The bucket's default storage class changed while the object was being stored. Try again.";
    Err(S3Error::new(ErrorCode::ServiceUnavailable, message))
}
