//! A bucket's website configuration, and per-object redirects. Website requests are served by
//! [`super::website_endpoint`].

use super::bucket_documents;
use super::operation::Support::Yes;
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use http::StatusCode;
use ullage_model::limits::BUCKET_DOCUMENT_BYTES_MAX;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_policy::Action;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::website::{ROOT, Website};
use ullage_s3_protocol::xml::Element;
use ullage_s3_protocol::{ErrorCode, Reply, Result};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "index and error documents, redirects, up to 50 routing rules; [served](../using-s3/website.md) under `website_domain`",
        ),
        body: document(BUCKET_DOCUMENT_BYTES_MAX as u64),
        work: Work::Handler(&OnBucket(Action::PutBucketWebsite, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutBucketWebsite", Put.bucket(&["website"]))
    },
    Operation {
        support: Yes("returns NoSuchWebsiteConfiguration if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketWebsite, |call, body, it| {
            let absent = ErrorCode::NoSuchWebsiteConfiguration;
            respond_without_body(body, bucket_documents::get(call, it, KIND, absent))
        })),
        ..Operation::new("GetBucketWebsite", Get.bucket(&["website"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::DeleteBucketWebsite, |call, body, it| {
            respond_without_body(body, bucket_documents::delete(call, it, KIND))
        })),
        ..Operation::new("DeleteBucketWebsite", Delete.bucket(&["website"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::Website;

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let root = Element::parse(&body.document().await?, ROOT)?;
    Website::read(&root)?;
    bucket_documents::set(call, request, KIND, Some(root.to_document())).await?;
    Ok(Reply::empty(StatusCode::OK))
}
