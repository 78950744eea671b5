//! Who pays for a bucket's requests. The document is kept only where requesters do: authorization goes by its being there.

use super::bucket_documents;
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::s3::Reply;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::Result;
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Get, Put};
use crate::api::s3::xml::{Element, XmlWriter};
use crate::data::settings::Bucket;
use crate::policy::Action;
use http::StatusCode;
use ullage_model::namespace::rows::BucketDocumentKind;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Partly(
            "with `Requester`, other accounts must send `x-amz-request-payer` and get `x-amz-request-charged`, and \
             anonymous callers are refused; nobody is billed",
        ),
        body: document(BODY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketRequestPayment, &it.bucket),
            perform: |call, body, it| answer(put(call, body, it)),
        }),
        ..Operation::new("PutBucketRequestPayment", Put.bucket(&["requestPayment"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketRequestPayment, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get(call, it)),
        }),
        ..Operation::new("GetBucketRequestPayment", Get.bucket(&["requestPayment"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::RequestPayment;
const ROOT: &str = "RequestPaymentConfiguration";
const BODY_BYTES_MAX: u64 = 4096;
const REQUESTER: &str = "Requester";
const OWNER: &str = "BucketOwner";

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(KIND.level(), call.operation).await?;
    let root = Element::parse(&body.document().await?, ROOT)?;
    let payer = root.only(&["Payer"])?.required("Payer")?;
    let requester_pays = payer.one_of(&[(REQUESTER, true), (OWNER, false)])?;
    bucket_documents::set(call, request, KIND, requester_pays.then(|| written(REQUESTER))).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = bucket_documents::fresh(call, &request.bucket).await?;
    Ok(Reply::xml(written(
        bucket.document(KIND).map_or(OWNER, |_| REQUESTER),
    )))
}

fn written(payer: &str) -> String {
    XmlWriter::document(ROOT, |xml| xml.text("Payer", payer))
}

/// Whether the caller is the one who pays for what it does in this bucket.
pub(crate) fn is_charged(call: &Call<'_>, bucket: &Bucket) -> bool {
    bucket.document(KIND).is_some() && call.caller.account() != Some(bucket.account())
}
