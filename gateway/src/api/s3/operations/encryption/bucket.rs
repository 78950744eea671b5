//! A bucket's default encryption.

use crate::api::s3::call::{Body, Call};
use crate::api::s3::operations::bucket_documents;
use crate::api::s3::operations::operation::Support::{Partly, Yes};
use crate::api::s3::operations::operation::{
    OnBucket, Operation, Work, document, respond, respond_without_body,
};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use http::StatusCode;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::namespace::rows::BucketDocumentKind::Encryption;
use ullage_s3_policy::Action;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::sse::documents::{DEFAULT_RULE, Rule, read_rule, rule_document};
use ullage_s3_protocol::{ErrorCode, Reply, Result};

pub(super) const GET: Operation = Operation {
    support: Yes("returns `AES256` if none is set"),
    work: Work::Handler(&OnBucket(Action::GetEncryptionConfiguration, |call, body, it| {
        respond_without_body(body, get(call, it))
    })),
    ..Operation::new("GetBucketEncryption", Get.bucket(&["encryption"]))
};

pub(super) const PUT: Operation = Operation {
    support: Partly(
        "[encryption.md](../using-s3/encryption.md#bucket-defaults): `AES256`, `aws:kms`, `BucketKeyEnabled`, `BlockedEncryptionTypes`; `aws:kms:dsse` is 501",
    ),
    body: document(BODY_BYTES_MAX),
    work: Work::Handler(&OnBucket(Action::PutEncryptionConfiguration, |call, body, it| {
        respond(put(call, body, it))
    })),
    ..Operation::new("PutBucketEncryption", Put.bucket(&["encryption"]))
};

pub(super) const DELETE: Operation = Operation {
    support: Yes("resets the default to `AES256`"),
    work: Work::Handler(&OnBucket(Action::PutEncryptionConfiguration, |call, body, it| {
        respond_without_body(body, bucket_documents::delete(call, it, Encryption))
    })),
    ..Operation::new("DeleteBucketEncryption", Delete.bucket(&["encryption"]))
};

/// Enough for a few short elements and a key name.
pub(super) const BODY_BYTES_MAX: u64 = 16 * 1024;

pub(super) fn rule(bucket: &Bucket) -> Result<&Rule> {
    let Some(document) = bucket.document(Encryption) else {
        return Ok(&DEFAULT_RULE);
    };
    let rule = document.parse_as(|text| read_rule(text.as_bytes()).ok().map(|(rule, _)| rule));
    rule.and_then(Option::as_ref).ok_or_else(|| {
        tracing::error!(
            bucket = bucket.row.name,
            "cannot parse the bucket's default encryption; set it again with PutBucketEncryption"
        );
        ErrorCode::InternalError.into()
    })
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    const ABSENT: ErrorCode = ErrorCode::NoSuchConfiguration;
    match bucket_documents::get(call, request, Encryption, ABSENT).await {
        Err(error) if error.code() == ABSENT => Ok(Reply::xml(rule_document(None, &DEFAULT_RULE, None))),
        found => found,
    }
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let (_, document) = read_rule(&body.document().await?)?;
    bucket_documents::set(call, request, Encryption, Some(document)).await?;
    Ok(Reply::empty(StatusCode::OK))
}
