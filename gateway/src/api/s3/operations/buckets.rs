//! Operations on buckets.

use super::acl::check_ownership;
use super::listing::{reserve_listing_memory, with_permit};
use super::operation::Support::{Partly, Yes};
use super::operation::{
    Discovery, Handler, OnBucket, Operation, Work, document, respond, respond_without_body,
};
use super::requested_acl::{self, Owners};
use super::{headers, public_access};
use crate::api::limits::{CONCURRENT_BUCKET_CHECKS, LISTED_BYTES};
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb;
use crate::api::s3::route::Verb::{Delete, Get, Put};
use crate::s3_errors::s3_error;
use futures::{FutureExt as _, StreamExt as _, TryFutureExt as _, TryStreamExt as _};
use ullage_gateway_core::data::put::PutError;
use ullage_gateway_core::error::Error;
use ullage_model::ids::AccountId;
use ullage_model::namespace::grants::{BucketGrantsRow, NewBucket};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::OWNER_GRANT;
use ullage_model::namespace::rows::{BucketAccess, BucketRow};
use ullage_model::rejection::Rejection;
use ullage_s3_policy::Action;
use ullage_s3_protocol::acl::{ACL_HEADER, OWNERSHIP_HEADER};
use ullage_s3_protocol::convert::time;
use ullage_s3_protocol::limits::{CREATE_BUCKET_BODY_MAX, LIST_BUCKETS_MAX};
use ullage_s3_protocol::names::check_new_bucket_name;
use ullage_s3_protocol::owners::canonical_user;
use ullage_s3_protocol::request_xml::CreateBucketBody;
use ullage_s3_protocol::requests::BucketRequest;
use ullage_s3_protocol::requests::buckets::{CreateBucket, ListBuckets};
use ullage_s3_protocol::requests::needs::{RequestDetails, RequiredPermission, RequiredPermissions};
use ullage_s3_protocol::responses::{
    BUCKET_REGION, BucketEntry, ListBucketsResponse, bucket_created, bucket_location, deleted, head_bucket,
    tagging_document,
};
use ullage_s3_protocol::token::Position;
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(
            "lists the buckets of the caller's account; `prefix`, `max-buckets`, `continuation-token`, \
             `bucket-region`. A user of the first account without `s3:ListAllMyBuckets` sees only the \
             buckets that it may list",
        ),
        parameters: &["prefix", "max-buckets", "continuation-token", "bucket-region"],
        work: Work::Handler(&Handler {
            read: ListBuckets::read,
            // Each listed bucket is authorized separately.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond_without_body(body, list(call, it)),
        }),
        discovery: Discovery::Global,
        ..Operation::new("ListBuckets", Get.service(&[]))
    },
    Operation {
        support: Partly(
            "S3 naming rules apply, but buckets created by 0.1.0 with a dot next to a hyphen remain \
             valid. `LocationConstraint` must be the gateway's region. ACLs, object ownership, object \
             lock and tags are applied atomically. Directory buckets return 501. Re-creating a bucket \
             that you own succeeds in `us-east-1`. It returns BucketAlreadyOwnedByYou (409) in other \
             regions, and in every region if the request includes one of these settings, because they \
             would not be applied",
        ),
        body: document(CREATE_BUCKET_BODY_MAX),
        headers: &[ACL_HEADER, OWNERSHIP_HEADER],
        rejects: &[headers::UNSUPPORTED_BUCKET_TYPES],
        work: Work::Handler(&Handler {
            read: CreateBucket::read,
            // Authorization depends on the requested region, which is in the body.
            needs: |_| RequiredPermissions::ByHandler,
            perform: |call, body, it| respond(create(call, body, it)),
        }),
        discovery: Discovery::Global,
        ..Operation::new("CreateBucket", Put.bucket(&[]))
    },
    Operation {
        support: Yes("returns [`x-amz-bucket-region`](#regions), even when access is denied"),
        work: Work::Handler(&OnBucket(Action::ListBucket, |call, body, it| {
            respond_without_body(body, head(call, it))
        })),
        discovery: Discovery::RegionHeader,
        ..Operation::new("HeadBucket", Verb::Head.bucket(&[]))
    },
    Operation {
        support: Yes(
            "returns BucketNotEmpty if the bucket contains versions or delete markers; incomplete multipart uploads are deleted with the bucket",
        ),
        work: Work::Handler(&OnBucket(Action::DeleteBucket, |call, body, it| {
            respond_without_body(body, delete(call, it))
        })),
        ..Operation::new("DeleteBucket", Delete.bucket(&[]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketLocation, |call, body, it| {
            respond_without_body(body, location(call, it))
        })),
        discovery: Discovery::Global,
        ..Operation::new("GetBucketLocation", Get.bucket(&["location"]))
    },
];

/// The region in which re-creating a bucket that the caller owns succeeds.
const LENIENT_REGION: &str = "us-east-1";
/// The number of buckets that one page scans for a caller who may not see all of them. The page then ends,
/// even if it is not full.
const SCANNED_BUCKETS_MAX: usize = 1000;

/// Lists the buckets of the caller's account.
async fn list(call: &Call<'_>, request: &ListBuckets) -> Result<Reply> {
    let may_see_all = call.may_see_all_buckets()?;
    let account = AccountId::of(call.caller.actor.user);
    let max_buckets = request.max_buckets.unwrap_or(LIST_BUCKETS_MAX);
    let memory = reserve_listing_memory(call, max_buckets, LISTED_BYTES.bucket).await?;
    let limit = max_buckets as usize;
    let prefix = request.prefix.clone().unwrap_or_default();
    let mut after = request.after.as_ref().map(|position| position.text().to_owned());
    let mut buckets = Vec::new();
    // Every bucket is in the gateway's region.
    let mut more = request
        .bucket_region
        .as_deref()
        .is_none_or(|region| region == call.region);
    let mut scanned = 0;
    while more && buckets.len() < limit && scanned < SCANNED_BUCKETS_MAX.max(limit) {
        let page = call
            .store
            .buckets_of(account, prefix.clone(), after.take(), limit - buckets.len())
            .await;
        let (rows, is_more) = page.map_err(s3_error)?;
        scanned += rows.len();
        after = rows.last().map(|row| row.name.clone());
        more = is_more && after.is_some();
        let visible = if may_see_all {
            rows
        } else {
            listable(call, rows).await?
        };
        buckets.extend(visible.into_iter().map(|row| BucketEntry {
            created: time(row.created),
            region: request.max_buckets.map(|_| call.region.to_owned()),
            name: row.name,
        }));
    }
    let next = after
        .filter(|_| more)
        .map(|name| Position::AfterKey(name).encode());
    let response = ListBucketsResponse {
        owner: call.named_owner(call.caller.actor.user).await?,
        buckets,
        next,
        prefix: request.prefix.clone(),
    };
    Ok(with_permit(memory, response.into_reply()))
}

/// Filters `rows` to the buckets that the caller may list, preserving their order.
async fn listable(call: &Call<'_>, rows: Vec<BucketRow>) -> Result<Vec<BucketRow>> {
    let checked = rows.into_iter().map(|row| async move {
        match call.may_list(&row.name).await {
            Ok(true) => Ok(Some(row)),
            Ok(false) => Ok(None),
            // The bucket was deleted after it was listed.
            Err(error) if error.code() == ErrorCode::NoSuchBucket => Ok(None),
            Err(error) => Err(error),
        }
    });
    let checked = futures::stream::iter(checked).buffered(CONCURRENT_BUCKET_CHECKS);
    let checked: Vec<Option<BucketRow>> = checked.try_collect().await?;
    Ok(checked.into_iter().flatten().collect())
}

async fn create(call: &Call<'_>, body: Body<'_>, request: &CreateBucket) -> Result<Reply> {
    call.require_identity()?;
    let document = CreateBucketBody::parse(&body.document().await?)?;
    document.check_region(call.region)?;
    audited(
        call,
        &request.bucket,
        create_bucket(call, request, &document).boxed(),
    )
    .await
}

async fn create_bucket(
    call: &Call<'_>,
    request: &CreateBucket,
    document: &CreateBucketBody,
) -> Result<Reply> {
    let name = &request.bucket;
    let needs = required_permissions(request, document);
    let has_settings = needs.len() > 1;
    let created = call.run_authorized_without_bucket(&needs, |actor| async move {
        if let Err(name_error) = check_new_bucket_name(name) {
            // An existing bucket may have a name that is invalid for new buckets. Re-creating it gets the
            // same response as for any other existing bucket.
            match call.store.settings_cache().bucket(name).await {
                Err(Error::Rejected(Rejection::NoSuchBucket)) => return Err(PutError::Rejected(name_error)),
                found => drop(found?),
            }
        }
        let new = new_bucket(call, actor, request, document).await?;
        if new.grants == BucketGrantsRow::default() && new.tags.is_none() && !new.object_lock {
            return Ok(call
                .store
                .create_bucket(actor, name, call.region, new.access)
                .await?);
        }
        Ok(call.store.create_bucket_with(new).await?)
    });
    match created.await {
        Ok(_) => Ok(bucket_created(name)),
        Err(PutError::Failed(Error::Rejected(Rejection::BucketExists { creator, .. }))) => {
            let code = if canonical_user(creator) != canonical_user(call.caller.actor.user) {
                ErrorCode::BucketAlreadyExists
            } else if call.region == LENIENT_REGION && !has_settings {
                return Ok(bucket_created(name));
            } else {
                ErrorCode::BucketAlreadyOwnedByYou
            };
            Err(S3Error::from(code)
                .with("BucketName", name)
                .with_header(BUCKET_REGION, call.region))
        }
        Err(error) => Err(operation_error(error)),
    }
}

/// Builds the requested bucket, after checking that its settings are consistent and that its account allows
/// them.
async fn new_bucket(
    call: &Call<'_>,
    actor: Actor,
    request: &CreateBucket,
    document: &CreateBucketBody,
) -> Result<NewBucket> {
    let account = AccountId::of(actor.user);
    let grants = match &request.acl {
        Some(requested) => Owners::of_bucket(actor.user).resolve(call, requested).await?,
        None => vec![OWNER_GRANT],
    };
    let ownership = request.ownership.unwrap_or_default();
    check_ownership(ownership, &grants)?;
    if !requested_acl::is_owner_only(&grants) {
        let block = public_access::account_block(call, account).await?;
        public_access::check_acl(block.is_some_and(|it| it.block_public_acls), &grants)?;
    }
    let (acl, list) = requested_acl::to_stored_bucket_acl(grants);
    Ok(NewBucket {
        actor,
        name: request.bucket.clone(),
        region: call.region.to_owned(),
        now: call.shared.clock.wall(),
        access: BucketAccess {
            acl,
            ownership,
            block: None,
        },
        grants: BucketGrantsRow {
            list,
            // For backward compatibility, buckets of the first account start with `ObjectWriter`.
            without_ownership_controls: request.ownership.is_none() && account != AccountId::FIRST,
            policy_accounts: Vec::new(),
        },
        tags: document
            .tags
            .as_ref()
            .filter(|tags| !tags.0.is_empty())
            .map(tagging_document),
        object_lock: request.object_lock,
    })
}

/// Returns the permissions needed to create the bucket. Each setting in the request adds its own.
fn required_permissions(request: &CreateBucket, document: &CreateBucketBody) -> Vec<RequiredPermission> {
    let mut actions = vec![Action::CreateBucket];
    if request.acl.is_some() {
        actions.push(Action::PutBucketAcl);
    }
    if request.ownership.is_some() {
        actions.push(Action::PutBucketOwnershipControls);
    }
    if request.object_lock {
        actions.extend([
            Action::PutBucketObjectLockConfiguration,
            Action::PutBucketVersioning,
        ]);
    }
    let tags = document.tags.clone().map(|tags| tags.0).unwrap_or_default();
    if !tags.is_empty() {
        actions.push(Action::TagResource);
    }
    let details = RequestDetails {
        location: document.location_constraint.clone(),
        tags,
        ..RequestDetails::default()
    };
    let needs = actions
        .into_iter()
        .map(|action| RequiredPermission::bucket(action, &request.bucket).with_details(details.clone()));
    needs.collect()
}

async fn head(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = call.bucket(&request.bucket).await?;
    if call.caller.is_anonymous() {
        return Ok(head_bucket());
    }
    Ok(head_bucket().with_headers([
        (
            "x-ullage-public",
            bucket.public_cause().unwrap_or("no").to_owned(),
        ),
        ("x-ullage-public-acls", bucket.honours_public_acls().to_string()),
    ]))
}

async fn delete(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let result = call.run_authorized(&request.bucket, |actor, bucket| async move {
        Ok(call.store.delete_bucket(actor, &bucket).await?)
    });
    let result = result.map_err(|error| match error {
        PutError::Failed(Error::Rejected(Rejection::BucketNotEmpty)) => {
            S3Error::from(ErrorCode::BucketNotEmpty).with("BucketName", &request.bucket)
        }
        error => operation_error(error),
    });
    audited(call, &request.bucket, result.boxed()).await?;
    Ok(deleted())
}

/// Returns the gateway's region, even if the gateway had a different one when the bucket was created, because
/// clients sign for the region in this response.
async fn location(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    call.bucket(&request.bucket).await?;
    Ok(bucket_location(call.region))
}
