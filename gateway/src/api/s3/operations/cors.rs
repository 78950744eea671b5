//! CORS: a bucket's rules, preflight requests, and the CORS headers on other responses.

use super::bucket_documents;
use super::operation::Support::Yes;
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Delete, Get, Options, Put};
use crate::s3_errors::s3_error;
use http::request::Parts;
use http::{HeaderMap, StatusCode};
use std::sync::Arc;
use tracing::warn;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::cors::{BucketCors, CorsRules, CrossOrigin, Preflight};
use ullage_s3_protocol::limits::CORS_BODY_MAX;
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::{Endpoint, ErrorCode, Head, Reply, Result};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("returns NoSuchCORSConfiguration if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketCORS, |call, body, it| {
            respond_without_body(body, get_cors(call, it))
        })),
        ..Operation::new("GetBucketCors", Get.bucket(&["cors"]))
    },
    Operation {
        support: Yes(
            "1 to 100 rules, up to 64 KiB, IDs of up to 255 characters; at most one `*` per origin and per header; Content-MD5 or a checksum is required",
        ),
        body: document(CORS_BODY_MAX),
        digest_required: true,
        work: Work::Handler(&OnBucket(Action::PutBucketCORS, |call, body, it| {
            respond(put_cors(call, body, it))
        })),
        ..Operation::new("PutBucketCors", Put.bucket(&["cors"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::PutBucketCORS, |call, body, it| {
            respond_without_body(body, bucket_documents::delete(call, it, KIND))
        })),
        ..Operation::new("DeleteBucketCors", Delete.bucket(&["cors"]))
    },
    Operation {
        support: Yes(
            "unsigned, like every preflight; returns AccessForbidden if no rule allows the request, the \
             bucket has no rules, or it does not exist. Responses to requests with `Origin`, including \
             errors, carry the rule's headers; `Vary` is sent even if no rule matches",
        ),
        work: Work::Preflight,
        ..Operation::new("PreflightBucket", Options.bucket(&[]))
    },
    Operation {
        support: Yes("same as PreflightBucket"),
        work: Work::Preflight,
        ..Operation::new("PreflightObject", Options.object(&[]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::Cors;

async fn get_cors(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let absent = ErrorCode::NoSuchCORSConfiguration;
    bucket_documents::get(call, request, KIND, absent).await
}

async fn put_cors(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let rules = CorsRules::parse(&body.document().await?)?.to_xml();
    bucket_documents::set(call, request, KIND, Some(rules)).await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// Handles PreflightBucket and PreflightObject, which are unauthenticated and change nothing.
pub(crate) async fn preflight(store: &Store, head: &Head<'_>) -> Result<Reply> {
    let preflight = Preflight::parse(head)?;
    let name = head.bucket().unwrap_or("");
    let bucket = if check_bucket_name(name).is_ok() {
        match store.settings_cache().bucket(name).await {
            Ok(bucket) => Some(bucket),
            Err(Error::Rejected(Rejection::NoSuchBucket)) => None,
            Err(error) => return Err(s3_error(error)),
        }
    } else {
        None
    };
    let mut reply = Reply::empty(StatusCode::OK);
    let target = match (&bucket, rules(bucket.as_ref())) {
        (None, _) => BucketCors::NoBucket,
        (Some(_), None) => BucketCors::NoRules,
        (Some(_), Some(rules)) => BucketCors::Rules(rules),
    };
    reply.headers = preflight.evaluate(target)?;
    Ok(reply)
}

/// Adds the CORS headers that the bucket's rules specify for the request's origin. They are added even if the
/// caller has no access to the bucket, because otherwise the browser hides the error from the page.
pub(crate) async fn add_headers(store: &Store, endpoint: &Endpoint, parts: &Parts, headers: &mut HeaderMap) {
    let Some(origin) = CrossOrigin::from_headers(&parts.headers) else {
        return;
    };
    let Ok(head) = Head::parse_without_query(parts, endpoint) else {
        return;
    };
    let Some(name) = head.bucket().filter(|name| check_bucket_name(name).is_ok()) else {
        return;
    };
    // If the lookup fails, the response is still sent, without CORS headers.
    let bucket = store.settings_cache().bucket(name).await.ok();
    if let Some(rules) = rules(bucket.as_ref()) {
        rules.add_to(&origin, parts.method.as_str(), headers);
    }
}

fn rules(bucket: Option<&Arc<Bucket>>) -> Option<&CorsRules> {
    let bucket = bucket?;
    let read = |text: &str| read_rules(bucket, text);
    bucket.cors.as_ref()?.parse_as(read)?.as_ref()
}

/// Rules that this gateway cannot parse, because a newer gateway wrote them, allow nothing.
fn read_rules(bucket: &Bucket, text: &str) -> Option<CorsRules> {
    let read = CorsRules::parse(text.as_bytes());
    read.inspect_err(|error| warn!(bucket = bucket.row.name, %error, "cannot parse the bucket's CORS rules; no cross-origin requests are allowed"))
        .ok()
}
