//! Block Public Access: the settings that override ACLs and policies, and the checks that reject new public
//! ones. Their effect on existing ACLs and policies is implemented in [`crate::api::s3::call::authorize`].

use super::acl::set_access;
use super::bucket_documents::fresh_bucket;
use super::operation::Support::Yes;
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use crate::api::s3::accepted::ACCOUNT;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::s3_errors::s3_error;
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::ids::AccountId;
use ullage_model::namespace::rows::Grant;
use ullage_model::namespace::rows::PublicAccessBlock;
use ullage_s3_policy::{Action, Policy};
use ullage_s3_protocol::limits::ACL_BODY_MAX;
use ullage_s3_protocol::public_access::{block_document, parse_block};
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::needs::RequiredPermissions;
use ullage_s3_protocol::responses::deleted;
use ullage_s3_protocol::{ErrorCode, Head, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes("returns NoSuchPublicAccessBlockConfiguration if none is set"),
        work: Work::Handler(&OnBucket(Action::GetBucketPublicAccessBlock, |call, body, it| {
            respond_without_body(body, get(call, it))
        })),
        ..Operation::new("GetPublicAccessBlock", Get.bucket(&["publicAccessBlock"]))
    },
    Operation {
        support: Yes(
            "all four settings, enforced as described in [access.md](../using-s3/access.md); omitted settings are off",
        ),
        body: document(ACL_BODY_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketPublicAccessBlock, |call, body, it| {
            respond(put(call, body, it))
        })),
        ..Operation::new("PutPublicAccessBlock", Put.bucket(&["publicAccessBlock"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::PutBucketPublicAccessBlock, |call, body, it| {
            respond_without_body(body, delete(call, it))
        })),
        ..Operation::new("DeletePublicAccessBlock", Delete.bucket(&["publicAccessBlock"]))
    },
    Operation {
        support: Yes("the S3 Control operation GetPublicAccessBlock"),
        headers: &[ACCOUNT],
        work: Work::Handler(&Handler {
            read: parse_account,
            needs: |_| RequiredPermissions::of_bucket(Action::GetAccountPublicAccessBlock, ""),
            perform: |call, body, it| respond_without_body(body, get_account_block(call, *it)),
        }),
        ..Operation::new(
            "GetAccountPublicAccessBlock",
            Get.object(&[]).with_header(ACCOUNT),
        )
    },
    Operation {
        support: Yes("the S3 Control operation PutPublicAccessBlock"),
        headers: &[ACCOUNT],
        body: document(ACL_BODY_MAX),
        work: Work::Handler(&Handler {
            read: parse_account,
            needs: |_| RequiredPermissions::of_bucket(Action::PutAccountPublicAccessBlock, ""),
            perform: |call, body, it| respond(put_account_block(call, body, *it)),
        }),
        ..Operation::new(
            "PutAccountPublicAccessBlock",
            Put.object(&[]).with_header(ACCOUNT),
        )
    },
    Operation {
        support: Yes("the S3 Control operation DeletePublicAccessBlock"),
        headers: &[ACCOUNT],
        work: Work::Handler(&Handler {
            read: parse_account,
            needs: |_| RequiredPermissions::of_bucket(Action::PutAccountPublicAccessBlock, ""),
            perform: |call, body, it| respond_without_body(body, set_account_block(call, *it, None)),
        }),
        ..Operation::new(
            "DeleteAccountPublicAccessBlock",
            Delete.object(&[]).with_header(ACCOUNT),
        )
    },
];

/// The S3 Control path of an account's settings.
const ACCOUNT_PATH: &str = "/v20180820/configuration/publicAccessBlock";

async fn get(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = fresh_bucket(call, &request.bucket).await?;
    let block = bucket.row.access.block.ok_or_else(|| {
        S3Error::from(ErrorCode::NoSuchPublicAccessBlockConfiguration).with("BucketName", &request.bucket)
    })?;
    Ok(Reply::xml(block_document(block)))
}

async fn put(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let block = parse_block(&body.document().await?)?;
    set(call, request, Some(block)).await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    set(call, request, None).await?;
    Ok(deleted())
}

async fn set(call: &Call<'_>, request: &BucketRequest, block: Option<PublicAccessBlock>) -> Result<()> {
    set_access(call, &request.bucket, |_, access, _| {
        access.block = block;
        Ok(())
    })
    .await
}

fn parse_account(head: &Head<'_>) -> Result<AccountId> {
    if head.raw_path() != ACCOUNT_PATH {
        return Err(S3Error::unsupported_header(ACCOUNT));
    }
    let number = head.amz(ACCOUNT)?.unwrap_or_default();
    AccountId::parse(number)
        .ok_or_else(|| S3Error::argument(ACCOUNT, number, "The account ID must have 12 digits"))
}

fn require_own_account(call: &Call<'_>, account: AccountId) -> Result<()> {
    if call.caller.account() != Some(account) {
        return Err(denied(
            "Access Denied: x-amz-account-id must be the caller's own account.",
        ));
    }
    Ok(())
}

/// Returns the account-level settings, if there are any.
pub(super) async fn account_block(call: &Call<'_>, account: AccountId) -> Result<Option<PublicAccessBlock>> {
    call.store.account_block(account).await.map_err(s3_error)
}

async fn get_account_block(call: &Call<'_>, account: AccountId) -> Result<Reply> {
    require_own_account(call, account)?;
    let block = account_block(call, account)
        .await?
        .ok_or(ErrorCode::NoSuchPublicAccessBlockConfiguration)?;
    Ok(Reply::xml(block_document(block)))
}

async fn put_account_block(call: &Call<'_>, body: Body<'_>, account: AccountId) -> Result<Reply> {
    set_account_block(call, account, Some(parse_block(&body.document().await?)?)).await
}

async fn set_account_block(
    call: &Call<'_>,
    account: AccountId,
    block: Option<PublicAccessBlock>,
) -> Result<Reply> {
    require_own_account(call, account)?;
    let result = call.run_authorized_without_bucket(call.needs(), |actor| async move {
        Ok(call.store.set_account_block(actor, account, block).await?)
    });
    audited(call, "*", result.map_err(operation_error).boxed()).await?;
    Ok(block.map_or_else(deleted, |_| Reply::empty(StatusCode::OK)))
}

fn denied(message: &'static str) -> S3Error {
    S3Error::new(ErrorCode::AccessDenied, message)
}

/// If `is_blocked`, rejects with AccessDenied an ACL that grants access to all users or to all authenticated
/// users.
pub(super) fn check_acl(is_blocked: bool, grants: &[Grant]) -> Result<()> {
    if is_blocked && grants.iter().any(|(grantee, _)| grantee.is_public()) {
        return Err(denied(
            "Access Denied: public access control lists are prevented by the BlockPublicAcls setting of this bucket or its account.",
        ));
    }
    Ok(())
}

/// Rejects a public policy with AccessDenied if BlockPublicPolicy is set.
pub(super) fn check_policy(bucket: &Bucket, policy: &Policy) -> Result<()> {
    if bucket.blocks(|it| it.block_public_policy) && policy.is_public() {
        return Err(denied(
            "Access Denied: public policies are prevented by the BlockPublicPolicy setting of this bucket or its account.",
        ));
    }
    Ok(())
}
