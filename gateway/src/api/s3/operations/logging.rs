//! A bucket's access logging configuration. The records are written in [`crate::workers::access_log`].

use super::operation::Support::Yes;
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use super::{bucket_documents, delivery};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Get, Put};
use crate::s3_errors::s3_error;
use crate::workers::access_log::logging_of;
use http::StatusCode;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::logging::{Logging, ROOT};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::xml::XmlWriter;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "[access logs](../using-s3/reports.md#access-logs) in both key formats, with target grants; the caller needs write access to the target bucket",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketLogging, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutBucketLogging", Put.bucket(&["logging"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketLogging, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new("GetBucketLogging", Get.bucket(&["logging"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::Logging;
/// Enough for the 100 grants that an object can have.
const BODY_BYTES_MAX: u64 = 32 * 1024;

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let logging = Logging::parse(&body.document().await?)?;
    if let Some(logging) = &logging {
        check_target(call, &request.bucket, logging).await?;
    }
    bucket_documents::set(call, request, KIND, logging.as_ref().map(Logging::to_document)).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn check_target(call: &Call<'_>, source: &str, logging: &Logging) -> Result<()> {
    let source = call.bucket(source).await?;
    let destination = logging.destination(&source);
    let invalid = |message: &'static str| {
        S3Error::new(ErrorCode::InvalidTargetBucketForLogging, message)
            .with("TargetBucket", &destination.bucket)
    };
    let target = call.store.settings_cache().bucket(&destination.bucket).await;
    let target = target.map_err(|error| match error {
        Error::Rejected(Rejection::NoSuchBucket) => invalid("The target bucket for logging does not exist"),
        other => s3_error(other),
    })?;
    if target.account() != source.account() {
        return Err(invalid(
            "The owner for the bucket to be logged and the target bucket must be the same.",
        ));
    }
    let key = logging.key(&source, call.region, call.request.now, 0);
    delivery::check(call, &destination, &key)
        .await
        .map_err(|error| match error.code() {
            ErrorCode::AccessControlListNotSupported => {
                invalid("Target grants are not allowed if the target bucket's Object Ownership is BucketOwnerEnforced.")
            }
            _ => error,
        })
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = bucket_documents::fresh_bucket(call, &request.bucket).await?;
    let disabled = || XmlWriter::document(ROOT, |_| ());
    Ok(Reply::xml(
        logging_of(&bucket).map_or_else(disabled, |logging| logging.to_document()),
    ))
}
