//! Operations on bucket policies. Policies are evaluated in [`crate::api::s3::call::authorize`].

use super::operation::Support::Yes;
use super::operation::{OnBucket, Operation, Work, document, respond, respond_without_body};
use super::{bucket_documents, public_access};
use crate::api::s3::call::errors::{Attempt, operation_error};
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::s3_errors::s3_error;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use std::collections::BTreeSet;
use ullage_gateway_core::data::settings::Bucket;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::{AccountName, Kind};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::BucketDocumentKind;
use ullage_s3_policy::{Action, Member, Policy, PolicyKind};
use ullage_s3_protocol::limits::BUCKET_POLICY_BYTES_MAX;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::responses::{bucket_policy, policy_status};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("returns NoSuchBucketPolicy if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketPolicy, |call, body, it| {
            respond_without_body(body, get_policy(call, it))
        })),
        ..Operation::new("GetBucketPolicy", Get.bucket(&["policy"]))
    },
    Operation {
        support: Yes(
            "up to 20 KiB; see [access.md](../using-s3/access.md) for the supported policy elements",
        ),
        body: document(BUCKET_POLICY_BYTES_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketPolicy, |call, body, it| {
            respond(put_policy(call, body, it))
        })),
        ..Operation::new("PutBucketPolicy", Put.bucket(&["policy"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::DeleteBucketPolicy, |call, body, it| {
            respond_without_body(body, delete_policy(call, it))
        })),
        ..Operation::new("DeleteBucketPolicy", Delete.bucket(&["policy"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketPolicyStatus, |call, body, it| {
            respond_without_body(body, get_policy_status(call, it))
        })),
        ..Operation::new("GetBucketPolicyStatus", Get.bucket(&["policyStatus"]))
    },
];

const ABSENT: ErrorCode = ErrorCode::NoSuchBucketPolicy;

async fn get_policy(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    require_bucket_account(call, request).await?;
    let document = bucket_documents::document(call, request, BucketDocumentKind::Policy, ABSENT).await?;
    Ok(bucket_policy(document))
}

async fn get_policy_status(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let document = bucket_documents::document(call, request, BucketDocumentKind::Policy, ABSENT).await?;
    let policy = Policy::parse(&document, PolicyKind::Bucket(&request.bucket));
    // A policy that cannot be parsed denies everything, so it is not public.
    Ok(policy_status(policy.is_ok_and(|policy| policy.is_public())))
}

/// Validates the whole policy, then stores it as it was written.
async fn put_policy(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let account = require_bucket_account(call, request).await?;
    let document = body.document().await?;
    let policy = &BucketPolicy::read(call.store, (account, &request.bucket), &document).await?;
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        policy.set(call.store, actor, &bucket).await
    });
    audited(call, &request.bucket, result.map_err(operation_error).boxed()).await?;
    Ok(Reply::empty(StatusCode::NO_CONTENT))
}

/// Returns the bucket's account. Other accounts cannot read or change the bucket policy, even if the policy
/// allows it.
async fn require_bucket_account(call: &Call<'_>, request: &BucketRequest) -> Result<AccountId> {
    let account = call.bucket(&request.bucket).await?.account();
    match call.caller.account().unwrap_or(AccountId::FIRST) {
        caller_account if caller_account == account || call.caller.is_root() => Ok(account),
        _ => Err(ErrorCode::MethodNotAllowed.into()),
    }
}

/// A fully validated bucket policy.
#[derive(Debug)]
pub struct BucketPolicy {
    text: String,
    policy: Policy,
    /// The other accounts that the policy names.
    accounts: Vec<AccountId>,
}

impl BucketPolicy {
    /// Parses and validates a policy for the given account and bucket.
    ///
    /// # Errors
    /// MalformedPolicy if the policy is invalid or names an unknown principal. Also fails if the metadata service does not respond.
    pub async fn read(store: &Store, (account, bucket): (AccountId, &str), document: &[u8]) -> Result<Self> {
        let text = ullage_model::text::decode(document)
            .map_err(|_| malformed("Policies must be valid JSON in UTF-8."))?
            .into_owned();
        let policy = Policy::parse(&text, PolicyKind::Bucket(bucket))?;
        let accounts = check_principals(store, account, &policy).await?;
        Ok(Self {
            text,
            policy,
            accounts,
        })
    }

    /// Stores the policy on the bucket. A public policy fails with AccessDenied if BlockPublicPolicy is set.
    pub async fn set(&self, store: &Store, actor: Actor, bucket: &Bucket) -> Attempt<()> {
        public_access::check_policy(bucket, &self.policy)?;
        Ok(store
            .set_bucket_policy(actor, bucket, self.text.clone(), self.accounts.clone())
            .await?)
    }
}

async fn delete_policy(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    require_bucket_account(call, request).await?;
    bucket_documents::delete(call, request, BucketDocumentKind::Policy).await
}

fn malformed(reason: impl ToString) -> S3Error {
    S3Error::new(ErrorCode::MalformedPolicy, reason.to_string())
}

/// Rejects unknown principals, because a statement that names one would not grant or deny what its author
/// intended. Returns the other accounts that the policy names.
async fn check_principals(
    store: &Store,
    own_account_id: AccountId,
    policy: &Policy,
) -> Result<Vec<AccountId>> {
    let unknown = |what: String| malformed(format!("Invalid principal in policy: {what} does not exist."));
    let named: BTreeSet<_> = policy.named_members().collect();
    let mut others = BTreeSet::new();
    for (number, member) in named {
        let mut account = number.unwrap_or(own_account_id);
        if account != own_account_id && !others.contains(&account) {
            match store.account(AccountName::Id(account)).await.map_err(s3_error)? {
                Some(_) => others.extend([account]),
                // Treat an unknown account as the first account, so that policies written for Amazon keep
                // working in it.
                None if own_account_id == AccountId::FIRST => account = own_account_id,
                None => return Err(unknown(format!("account {account}"))),
            }
        }
        let (kind, label, name) = match member {
            Member::User(name) => (Kind::User, "user", name),
            Member::Role(name) => (Kind::Role, "role", name),
            Member::Root | Member::Session(_) | Member::FederatedUser(_) => continue,
        };
        if !principal_exists(store, account, kind, name)
            .await
            .map_err(s3_error)?
        {
            return Err(unknown(format!("{label} {name:?} in account {account}")));
        }
    }
    Ok(others.into_iter().collect())
}

/// Returns whether the account has a user or role with exactly this path and name.
async fn principal_exists(
    store: &Store,
    account: AccountId,
    kind: Kind,
    path_and_name: &str,
) -> std::result::Result<bool, Error> {
    let found = store
        .entity(
            account,
            kind,
            path_and_name.rsplit('/').next().unwrap_or(path_and_name),
        )
        .await?;
    Ok(found.is_some_and(|it| format!("{}{}", it.row.path, it.row.name) == format!("/{path_and_name}")))
}
