//! A bucket's website configuration, and the redirects of single objects. Visitors are served by [`super::website_visits`].

use super::bucket_documents;
use super::operation::Here::Yes;
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use crate::api::s3::answer::deleted;
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::api::s3::website::{ROOT, Website};
use crate::api::s3::xml::Element;
use crate::api::s3::{Head, Reply};
use crate::policy::Action;
use http::StatusCode;
use ullage_model::limits::BUCKET_DOCUMENT_BYTES_MAX;
use ullage_model::namespace::rows::BucketDocumentKind;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Yes(
            "index and error documents, redirects, 50 routing rules; [served](website.md) under `website_domain`",
        ),
        body: document(BUCKET_DOCUMENT_BYTES_MAX as u64),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketWebsite, &it.bucket),
            perform: |call, body, it| answer(put(call, body, it)),
        }),
        ..Operation::new("PutBucketWebsite", Put.bucket(&["website"]))
    },
    Operation {
        here: Yes("NoSuchWebsiteConfiguration when there is none"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketWebsite, &it.bucket),
            perform: |call, body, it| {
                let absent = ErrorCode::NoSuchWebsiteConfiguration;
                answer_bodiless(body, bucket_documents::get(call, it, KIND, absent))
            },
        }),
        ..Operation::new("GetBucketWebsite", Get.bucket(&["website"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::DeleteBucketWebsite, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, delete(call, it)),
        }),
        ..Operation::new("DeleteBucketWebsite", Delete.bucket(&["website"]))
    },
];

const KIND: BucketDocumentKind = BucketDocumentKind::Website;

/// Where a website sends those who ask for an object.
pub(super) const REDIRECT: &str = "x-amz-website-redirect-location";
/// Bytes of such a location, as in S3.
const REDIRECT_BYTES_MAX: usize = 2048;

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    call.require_level(KIND.level(), call.operation).await?;
    let root = Element::parse(&body.document().await?, ROOT)?;
    Website::read(&root)?;
    bucket_documents::set(call, request, KIND, Some(root.to_document())).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    bucket_documents::set(call, request, KIND, None).await?;
    Ok(deleted())
}

/// The redirect that an object is to be stored with.
///
/// # Errors
/// InvalidRedirectLocation for what is neither a path nor a URL of the web, or is too long.
pub(super) fn asked_redirect(head: &Head<'_>) -> Result<Option<String>> {
    let Some(to) = head.amz(REDIRECT)?.filter(|to| !to.is_empty()) else {
        return Ok(None);
    };
    if !["/", "http://", "https://"]
        .iter()
        .any(|start| to.starts_with(start))
    {
        return Err(ErrorCode::InvalidRedirectLocation.into());
    }
    if to.len() > REDIRECT_BYTES_MAX || to.contains(char::is_control) {
        return Err(S3Error::new(
            ErrorCode::InvalidRedirectLocation,
            format!(
                "The website redirect location can have {REDIRECT_BYTES_MAX} bytes, and no control characters."
            ),
        ));
    }
    Ok(Some(to.to_owned()))
}
