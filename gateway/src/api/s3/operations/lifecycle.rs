//! A bucket's lifecycle rules, the response headers derived from them, and RestoreObject. The leader of the
//! metadata service applies the rules (`ullage_model::namespace::lifecycle`).

use super::bucket_documents;
use super::operation::Support::{Partly, Yes};
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use super::read::lookup_version;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Delete, Get, Post, Put};
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::lifecycle::{BucketLifecycle, Day, SmallObjects, Subject};
use ullage_model::namespace::rows::VersionRow;
use ullage_model::rejection::LifecycleProblem;
use ullage_s3_policy::Action;
use ullage_s3_protocol::archive::is_archive;
use ullage_s3_protocol::convert::time;
use ullage_s3_protocol::lifecycle::{read, write};
use ullage_s3_protocol::metadata::Headers;
use ullage_s3_protocol::percent::{self, Slash};
use ullage_s3_protocol::requests::needs::{RequiredPermissions, VersionActions};
use ullage_s3_protocol::requests::{BucketRequest, ObjectRequest};
use ullage_s3_protocol::responses::deleted;
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "see [lifecycle.md](../using-s3/lifecycle.md); the legacy PutBucketLifecycle format is also accepted",
        ),
        body: document(RULES_DOCUMENT_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutLifecycleConfiguration, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutBucketLifecycleConfiguration", Put.bucket(&["lifecycle"]))
    },
    Operation {
        support: Yes("returns each rule in the format in which it was set"),
        work: Work::Handler(&OnBucket(Action::GetLifecycleConfiguration, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new("GetBucketLifecycleConfiguration", Get.bucket(&["lifecycle"]))
    },
    Operation {
        support: Yes("no object expires after the response is sent"),
        work: Work::Handler(&OnBucket(Action::PutLifecycleConfiguration, |call, body, it| {
            respond_without_body(body, configure(call, it, None).map_ok(|()| deleted()))
        })),
        ..Operation::new("DeleteBucketLifecycle", Delete.bucket(&["lifecycle"]))
    },
    Operation {
        support: Partly(
            "returns 200 for `GLACIER` and `DEEP_ARCHIVE`, which [always count as \
             restored](#storage-classes), and InvalidObjectState for other classes; `SELECT` requests \
             return 501",
        ),
        parameters: &["versionId"],
        body: document(RESTORE_DOCUMENT_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| RequiredPermissions::of_version(VersionActions::same(Action::RestoreObject), it),
            perform: |call, body, it| respond(restore(call, body, it)),
        }),
        ..Operation::new("RestoreObject", Post.object(&["restore"]))
    },
];

/// Enough for 1000 rules of 1 KiB each.
const RULES_DOCUMENT_BYTES_MAX: u64 = 1024 * 1024;
/// Enough for a number of days, a tier and a description.
const RESTORE_DOCUMENT_BYTES_MAX: u64 = 64 * 1024;
/// The end of the year 9999, in milliseconds since the Unix epoch. HTTP cannot express later dates.
const LAST_DATE: WallTime = WallTime(253_402_300_799_000);

const MINIMUM_SIZE: &str = "x-amz-transition-default-minimum-object-size";

fn minimum_size(small_objects: SmallObjects) -> &'static str {
    match small_objects {
        SmallObjects::Stay => "all_storage_classes_128K",
        SmallObjects::ByClass => "varies_by_storage_class",
    }
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let small_objects = match call
        .request
        .head
        .amz(MINIMUM_SIZE)?
        .filter(|text| !text.is_empty())
    {
        None => SmallObjects::default(),
        Some(text) => [SmallObjects::Stay, SmallObjects::ByClass]
            .into_iter()
            .find(|it| minimum_size(*it).eq_ignore_ascii_case(text))
            .ok_or_else(|| {
                S3Error::invalid_request(format!(
                    "Invalid TransitionDefaultMinimumObjectSize found: {text:.64}"
                ))
            })?,
    };
    let lifecycle = BucketLifecycle {
        rules: read::rules(&body.document().await?)?,
        small_objects,
    };
    if !lifecycle.is_bounded() {
        return Err((&LifecycleProblem::OutOfBounds).into());
    }
    configure(call, request, Some(&lifecycle)).await?;
    Ok(Reply::empty(StatusCode::OK).with_headers([(MINIMUM_SIZE, minimum_size(small_objects).to_owned())]))
}

async fn configure(call: &Call<'_>, request: &BucketRequest, rules: Option<&BucketLifecycle>) -> Result<()> {
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        call.store
            .configure_lifecycle(actor, bucket_ref(&bucket), rules.cloned())
            .await?;
        Ok(())
    });
    audited(call, &request.bucket, result.map_err(operation_error).boxed()).await
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = bucket_documents::fresh_bucket(call, &request.bucket).await?;
    let Some(lifecycle) = &bucket.features.lifecycle else {
        return Err(
            S3Error::from(ErrorCode::NoSuchLifecycleConfiguration).with("BucketName", &request.bucket)
        );
    };
    let minimum = minimum_size(lifecycle.small_objects).to_owned();
    Ok(Reply::xml(write::document(&lifecycle.rules)).with_headers([(MINIMUM_SIZE, minimum)]))
}

async fn restore(call: &Call<'_>, body: Body<'_>, request: &ObjectRequest) -> Result<Reply> {
    let document = body.document().await?;
    if !document.is_empty() {
        let restore_request = Element::parse(&document, "RestoreRequest")?;
        if restore_request.text_of("Type")? == Some("SELECT")
            || restore_request.child("OutputLocation")?.is_some()
        {
            let message = "RestoreObject does not run queries or write to an OutputLocation. Use SelectObjectContent or CopyObject.";
            return Err(S3Error::new(ErrorCode::NotImplemented, message));
        }
    }
    let (found, _) = lookup_version(call, "POST", request.as_parts(), None).await?;
    if is_archive(&found.version.class) {
        // Amazon returns 202 when a restore starts, and 200 if the object is already restored.
        return Ok(Reply::empty(StatusCode::OK));
    }
    let message = "Restore is not allowed for the object's current storage class. The object can be read without restoring it.";
    Err(S3Error::new(ErrorCode::InvalidObjectState, message).with("StorageClass", found.version.class))
}

/// Adds `x-amz-expiration`, unless the request names a version ID, which may refer to a noncurrent version.
pub(super) fn describe(
    call: &Call<'_>,
    bucket: &Bucket,
    key: &str,
    version: &VersionRow,
    headers: &mut Headers,
) {
    if bucket.features.lifecycle.is_some() && matches!(call.request.head.parameter("versionId"), Ok(None)) {
        headers.extend(expiration(bucket, Subject::of(key, version)));
    }
}

/// Returns the `x-amz-expiration` header for a current version, if a rule expires it.
pub(super) fn expiration(bucket: &Bucket, subject: Subject<'_>) -> Option<(&'static str, String)> {
    let (due, rule) = bucket
        .features
        .lifecycle
        .as_ref()?
        .expiration(subject, Day::REAL)?;
    let value = format!(
        "expiry-date=\"{}\", rule-id=\"{}\"",
        http_date(due),
        percent::encode(&rule.id, Slash::Keep)
    );
    Some(("x-amz-expiration", value))
}

/// Returns the headers that report when an upload will be aborted and by which rule, if any rule applies.
pub(super) fn abort_headers(bucket: &Bucket, key: &str, initiated: WallTime) -> Headers {
    let rules = bucket.features.lifecycle.as_ref();
    let Some((due, rule)) = rules.and_then(|it| it.abort(key, initiated, Day::REAL)) else {
        return Headers::new();
    };
    // Clients do not decode this header, so the ID is encoded only if it is not a valid header value.
    let is_plain = rule.id.bytes().all(|byte| matches!(byte, b' '..=b'~'));
    let id = if is_plain {
        rule.id.clone()
    } else {
        percent::encode(&rule.id, Slash::Keep)
    };
    vec![("x-amz-abort-date", http_date(due)), ("x-amz-abort-rule-id", id)]
}

fn http_date(due: WallTime) -> String {
    time(due.min(LAST_DATE)).http_date()
}
