//! Requester Pays. The document is stored only if the requester pays, and authorization checks only whether
//! it exists.

use super::bucket_documents;
use super::operation::Support::{Partly, Yes};
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::call::{Body, Call};
use crate::api::s3::route::Verb::{Get, Put};
use http::StatusCode;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_policy::Action;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::xml::{Element, XmlWriter};
use ullage_s3_protocol::{Reply, Result};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Partly(
            "with `Requester`, other accounts must send `x-amz-request-payer` and receive \
             `x-amz-request-charged`, and anonymous callers are rejected; no actual billing takes place",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketRequestPayment, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutBucketRequestPayment", Put.bucket(&["requestPayment"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketRequestPayment, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new("GetBucketRequestPayment", Get.bucket(&["requestPayment"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::RequestPayment;
const ROOT: &str = "RequestPaymentConfiguration";
const BODY_BYTES_MAX: u64 = 4096;
const REQUESTER: &str = "Requester";
const OWNER: &str = "BucketOwner";

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let root = Element::parse(&body.document().await?, ROOT)?;
    let payer = root.only(&["Payer"])?.required("Payer")?;
    let requester_pays = payer.one_of(&[(REQUESTER, true), (OWNER, false)])?;
    bucket_documents::set(
        call,
        request,
        KIND,
        requester_pays.then(|| payment_document(REQUESTER)),
    )
    .await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = bucket_documents::fresh_bucket(call, &request.bucket).await?;
    Ok(Reply::xml(payment_document(
        bucket.document(KIND).map_or(OWNER, |_| REQUESTER),
    )))
}

fn payment_document(payer: &str) -> String {
    XmlWriter::document(ROOT, |xml| xml.text("Payer", payer))
}
