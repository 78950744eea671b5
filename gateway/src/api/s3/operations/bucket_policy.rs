//! Bucket policies: what others may do with a bucket and its objects. What they come to is in
//! [`crate::api::s3::call::authorize`].

use super::bucket_documents;
use super::operation::Here::{Partly, Yes};
use super::operation::{Handler, Operation, Work, answer, answer_bodiless, document};
use super::public_access;
use crate::api::s3::Reply;
use crate::api::s3::answer::{bucket_policy, deleted, policy_status};
use crate::api::s3::call::authorize::Needs;
use crate::api::s3::call::errors::s3_error;
use crate::api::s3::call::{Body, Call};
use crate::api::s3::error::{ErrorCode, Result, S3Error};
use crate::api::s3::limits::BUCKET_POLICY_BYTES_MAX;
use crate::api::s3::requests::BucketRequest;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::data::settings::Bucket;
use crate::data::store::Store;
use crate::policy::{Action, Policy, PolicyError, PolicyKind};
use http::StatusCode;
use std::collections::BTreeSet;
use ullage_model::namespace::rows::BucketDocumentKind;

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        here: Yes("NoSuchBucketPolicy when there is none"),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketPolicy, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_policy(call, it)),
        }),
        ..Operation::new("GetBucketPolicy", Get.bucket(&["policy"]))
    },
    Operation {
        here: Partly("up to 20 KiB; see [access.md](access.md) for what a policy may say"),
        body: document(BUCKET_POLICY_BYTES_MAX),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::PutBucketPolicy, &it.bucket),
            perform: |call, body, it| answer(put_policy(call, body, it)),
        }),
        ..Operation::new("PutBucketPolicy", Put.bucket(&["policy"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::DeleteBucketPolicy, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, delete_policy(call, it)),
        }),
        ..Operation::new("DeleteBucketPolicy", Delete.bucket(&["policy"]))
    },
    Operation {
        here: Yes(""),
        work: Work::Handler(&Handler {
            read: BucketRequest::read,
            needs: |it| Needs::of_bucket(Action::GetBucketPolicyStatus, &it.bucket),
            perform: |call, body, it| answer_bodiless(body, get_policy_status(call, it)),
        }),
        ..Operation::new("GetBucketPolicyStatus", Get.bucket(&["policyStatus"]))
    },
];

const ABSENT: (BucketDocumentKind, ErrorCode) = (BucketDocumentKind::Policy, ErrorCode::NoSuchBucketPolicy);

/// GetBucketPolicy.
async fn get_policy(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let document = bucket_documents::document(call, request, ABSENT.0, ABSENT.1).await?;
    Ok(bucket_policy(document))
}

/// GetBucketPolicyStatus.
async fn get_policy_status(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let document = bucket_documents::document(call, request, ABSENT.0, ABSENT.1).await?;
    let policy = Policy::parse(&document, PolicyKind::Bucket(&request.bucket));
    // One that cannot be read any more denies everything, which is not public.
    Ok(policy_status(policy.is_ok_and(|policy| policy.is_public())))
}

/// PutBucketPolicy. Kept as it was written, once it is understood whole.
async fn put_policy(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let document = body.document().await?;
    let (text, policy) = understood(call.store, &request.bucket, &document).await?;
    let kind = BucketDocumentKind::Policy;
    let check = |bucket: &Bucket| public_access::check_policy(bucket, &policy);
    bucket_documents::set_checked(call, request, kind, Some(text), check).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// The text to be stored of a policy for `bucket`, and what it says.
///
/// # Errors
/// MalformedPolicy for what is not understood whole or names a user that there is not; that the metadata service does not
/// answer.
pub(crate) async fn understood(store: &Store, bucket: &str, document: &[u8]) -> Result<(String, Policy)> {
    // What is stored has no byte order mark: gateways of the first release could not read it.
    let text = ullage_model::text::decode(document)
        .map_err(|_| malformed("Policies must be valid JSON in UTF-8."))?
        .into_owned();
    let policy = Policy::parse(&text, PolicyKind::Bucket(bucket)).map_err(|error| malformed(&error))?;
    check_users(store, &policy).await?;
    Ok((text, policy))
}

/// DeleteBucketPolicy.
async fn delete_policy(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let kind = BucketDocumentKind::Policy;
    bucket_documents::set(call, request, kind, None).await?;
    Ok(deleted())
}

fn malformed(why: impl ToString) -> S3Error {
    S3Error::new(ErrorCode::MalformedPolicy, why.to_string())
}

impl From<PolicyError> for S3Error {
    fn from(error: PolicyError) -> Self {
        malformed(&error)
    }
}

/// A name that no user has is a mistake: what it was meant to grant or deny, it would not.
async fn check_users(store: &Store, policy: &Policy) -> Result<()> {
    let named: BTreeSet<String> = policy
        .members_named()
        .filter_map(|(_, member)| match member {
            crate::policy::Member::User(name) => Some(name.clone()),
            _ => None,
        })
        .collect();
    let named = named.into_iter().collect();
    let unknown = store.without_user(named).await.map_err(s3_error)?;
    match unknown.first() {
        None => Ok(()),
        Some(name) => Err(malformed(format!(
            "Invalid principal in policy: there is no user {name:?}."
        ))),
    }
}
