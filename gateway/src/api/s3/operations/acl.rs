//! Operations on bucket and object ACLs, and on the ownership controls that enable or disable ACLs for a
//! bucket. ACLs are evaluated in [`crate::api::s3::call::authorize`].

use super::bucket_documents::fresh_bucket;
use super::operation::Support::Yes;
use super::operation::{Handler, OnBucket, Operation, Work, document, respond, respond_without_body};
use super::read::lookup_version;
use super::requested_acl::{self, Owners};
use super::versioning::update_error;
use crate::api::s3::call::errors::operation_error;
use crate::api::s3::call::{Body, Call, audited};
use crate::api::s3::route::Verb::{Delete, Get, Put};
use futures::{FutureExt as _, TryFutureExt as _};
use http::StatusCode;
use ullage_gateway_core::data::settings::{Bucket, bucket_ref};
use ullage_model::ids::AccountId;
use ullage_model::namespace::grants::{BucketGrantsRow, SetObjectGrants};
use ullage_model::namespace::rows::{BucketAccess, ObjectOwnership, VersionRow};
use ullage_model::namespace::rows::{Grant, Grantee, OWNER_GRANT};
use ullage_s3_policy::Action;
use ullage_s3_protocol::acl::{ACL_HEADER, GROUPS, RequestAcl, name_of, parse_ownership_controls};
use ullage_s3_protocol::limits::ACL_BODY_MAX;
use ullage_s3_protocol::requests::acl::{PutBucketAcl, PutObjectAcl};
use ullage_s3_protocol::requests::needs::{RequiredPermissions, VersionActions};
use ullage_s3_protocol::requests::{BucketRequest, ObjectRequest};
use ullage_s3_protocol::responses::{ResponseGrantee, access_control_policy, deleted, ownership_controls};
use ullage_s3_protocol::versioning::{format_version_id as version_shown, version_name};
use ullage_s3_protocol::{ErrorCode, Reply, Result, S3Error, owners};

pub(super) const OPERATIONS: &[Operation] = &[
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketAcl, |call, body, it| {
            respond_without_body(body, get_bucket_acl(call, it))
        })),
        ..Operation::new("GetBucketAcl", Get.bucket(&["acl"]))
    },
    Operation {
        support: Yes(
            "canned ACLs, `x-amz-grant-*` headers or an XML body; grantees by ID, email address or group",
        ),
        body: document(ACL_BODY_MAX),
        headers: &[ACL_HEADER],
        work: Work::Handler(&Handler {
            read: PutBucketAcl::read,
            needs: |it| RequiredPermissions::of_bucket(Action::PutBucketAcl, &it.bucket),
            perform: |call, body, it| respond(put_bucket_acl(call, body, it)),
        }),
        ..Operation::new("PutBucketAcl", Put.bucket(&["acl"]))
    },
    Operation {
        support: Yes("`versionId`"),
        parameters: &["versionId"],
        work: Work::Handler(&Handler {
            read: ObjectRequest::read,
            needs: |it| {
                RequiredPermissions::of_version(
                    VersionActions {
                        current: Action::GetObjectAcl,
                        specific: Action::GetObjectVersionAcl,
                    },
                    it,
                )
            },
            perform: |call, body, it| respond_without_body(body, get_object_acl(call, it)),
        }),
        ..Operation::new("GetObjectAcl", Get.object(&["acl"]))
    },
    Operation {
        support: Yes("same as PutBucketAcl; `versionId`"),
        parameters: &["versionId"],
        body: document(ACL_BODY_MAX),
        headers: &[ACL_HEADER],
        work: Work::Handler(&Handler {
            read: PutObjectAcl::read,
            needs: |it| {
                RequiredPermissions::of_version(
                    VersionActions {
                        current: Action::PutObjectAcl,
                        specific: Action::PutObjectVersionAcl,
                    },
                    &it.object,
                )
            },
            perform: |call, body, it| respond(put_object_acl(call, body, it)),
        }),
        ..Operation::new("PutObjectAcl", Put.object(&["acl"]))
    },
    Operation {
        support: Yes(""),
        work: Work::Handler(&OnBucket(Action::GetBucketOwnershipControls, |call, body, it| {
            respond_without_body(body, get_ownership(call, it))
        })),
        ..Operation::new("GetBucketOwnershipControls", Get.bucket(&["ownershipControls"]))
    },
    Operation {
        support: Yes("all three Object Ownership settings"),
        body: document(ACL_BODY_MAX),
        work: Work::Handler(&OnBucket(Action::PutBucketOwnershipControls, |call, body, it| {
            respond(put_ownership(call, body, it))
        })),
        ..Operation::new("PutBucketOwnershipControls", Put.bucket(&["ownershipControls"]))
    },
    Operation {
        support: Yes("re-enables ACLs"),
        work: Work::Handler(&OnBucket(Action::PutBucketOwnershipControls, |call, body, it| {
            respond_without_body(body, delete_ownership(call, it))
        })),
        ..Operation::new(
            "DeleteBucketOwnershipControls",
            Delete.bucket(&["ownershipControls"]),
        )
    },
];

/// Applies `change` to the bucket's current access settings and grants.
pub(super) async fn set_access(
    call: &Call<'_>,
    name: &str,
    change: impl Fn(&Bucket, &mut BucketAccess, &mut BucketGrantsRow) -> Result<()> + Send + Sync,
) -> Result<()> {
    let change = &change;
    let result = call.run_authorized(name, |actor, bucket| async move {
        let (mut access, mut grants) = (bucket.access, bucket.grants_row().clone());
        change(&bucket, &mut access, &mut grants)?;
        Ok(call
            .store
            .set_bucket_grants(actor, &bucket, access, grants)
            .await?)
    });
    audited(call, name, result.map_err(operation_error).boxed()).await
}

async fn get_bucket_acl(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = fresh_bucket(call, &request.bucket).await?;
    acl_reply(call, &bucket, Owners::of_bucket(bucket.creator), bucket.grants()).await
}

/// Builds the response for an ACL. If the bucket has ACLs disabled, it shows only the owner, with full
/// control.
async fn acl_reply(call: &Call<'_>, bucket: &Bucket, owners: Owners, grants: &[Grant]) -> Result<Reply> {
    let grants = if bucket.has_acls() { grants } else { &[OWNER_GRANT] };
    let owner = call.named_owner(owners.owner).await?;
    let mut entries = Vec::new();
    for &(grantee, permission) in grants {
        let grantee = match grantee {
            Grantee::Owner => ResponseGrantee::User(owner.clone()),
            Grantee::BucketOwner => ResponseGrantee::User(call.named_owner(bucket.creator).await?),
            Grantee::Id(user) => ResponseGrantee::User(call.named_owner(user).await?),
            group => ResponseGrantee::Group(name_of(&GROUPS, &group)),
        };
        entries.push((grantee, permission));
    }
    Ok(access_control_policy(&owner, &entries))
}

/// Reads the ACL from the request's headers or from its body.
async fn read_acl(body: Body<'_>, headers: Option<&RequestAcl>) -> Result<RequestAcl> {
    let document = body.document().await?;
    match headers {
        Some(_) if !document.is_empty() => Err(ErrorCode::UnexpectedContent.into()),
        Some(acl) => Ok(acl.clone()),
        None if document.is_empty() => Err(S3Error::new(
            ErrorCode::MissingSecurityHeader,
            "Your request was missing a required header: x-amz-acl, or an AccessControlPolicy as the body.",
        )),
        None => RequestAcl::parse_document(&document),
    }
}

/// Like [`requested_acl::check`]. Amazon rejects every ACL update when ACLs are disabled, but the first
/// account may still set a private ACL, for backward compatibility.
fn check_replacement(bucket: &Bucket, grants: &[Grant]) -> Result<()> {
    if !bucket.has_acls() && bucket.account() != AccountId::FIRST {
        return Err(ErrorCode::AccessControlListNotSupported.into());
    }
    requested_acl::check(bucket, grants)
}

async fn put_bucket_acl(call: &Call<'_>, body: Body<'_>, request: &PutBucketAcl) -> Result<Reply> {
    let owners = Owners::of_bucket(call.bucket(&request.bucket).await?.creator);
    let requested = read_acl(body, request.acl.as_ref()).await?;
    let grants = owners.resolve(call, &requested).await?;
    let stored_acl = requested_acl::to_stored_bucket_acl(grants.clone());
    set_access(call, &request.bucket, |bucket, access, row| {
        (access.acl, row.list) = stored_acl.clone();
        check_replacement(bucket, &grants)
    })
    .await?;
    Ok(Reply::empty(StatusCode::OK))
}

async fn get_ownership(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    let bucket = fresh_bucket(call, &request.bucket).await?;
    if bucket.grants_row().without_ownership_controls {
        return Err(
            S3Error::from(ErrorCode::OwnershipControlsNotFoundError).with("BucketName", &request.bucket)
        );
    }
    Ok(ownership_controls(bucket.access.ownership))
}

/// ACLs cannot be disabled while the bucket's ACL grants access to anyone but the owner.
pub(super) fn check_ownership(ownership: ObjectOwnership, grants: &[Grant]) -> Result<()> {
    if ownership == ObjectOwnership::BucketOwnerEnforced && !requested_acl::is_owner_only(grants) {
        return Err(ErrorCode::InvalidBucketAclWithObjectOwnership.into());
    }
    Ok(())
}

async fn put_ownership(call: &Call<'_>, body: Body<'_>, request: &BucketRequest) -> Result<Reply> {
    let ownership = parse_ownership_controls(&body.document().await?)?;
    set_access(call, &request.bucket, |bucket, access, row| {
        access.ownership = ownership;
        row.without_ownership_controls = false;
        check_ownership(ownership, bucket.grants())
    })
    .await?;
    Ok(Reply::empty(StatusCode::OK))
}

/// Deleting the ownership controls re-enables ACLs.
async fn delete_ownership(call: &Call<'_>, request: &BucketRequest) -> Result<Reply> {
    set_access(call, &request.bucket, |_, access, row| {
        access.ownership = ObjectOwnership::ObjectWriter;
        row.without_ownership_controls = true;
        Ok(())
    })
    .await?;
    Ok(deleted())
}

fn owners_of(bucket: &Bucket, version: &VersionRow) -> Owners {
    Owners::of_object(
        bucket,
        owners::of_version(bucket, version),
        bucket.other_owner(&version.metadata),
    )
}

async fn get_object_acl(call: &Call<'_>, request: &ObjectRequest) -> Result<Reply> {
    let (found, bucket) = lookup_version(call, "GET", request.as_parts(), None).await?;
    let reply = acl_reply(
        call,
        &bucket,
        owners_of(&bucket, &found.version),
        found.version.metadata.grants(),
    )
    .await?;
    Ok(reply.with_version(version_shown(found.name)))
}

async fn put_object_acl(call: &Call<'_>, body: Body<'_>, request: &PutObjectAcl) -> Result<Reply> {
    let (bucket, key, version_id) = request.object.as_parts();
    let version = version_name(version_id)?;
    let requested = &read_acl(body, request.acl.as_ref()).await?;
    let set = call.run_authorized_by_owner(bucket, (key, version), |actor, bucket, found, seen| async move {
        let grants = owners_of(&bucket, &found).resolve(call, requested).await?;
        check_replacement(&bucket, &grants)?;
        let (bucket, key) = (bucket_ref(&bucket), key.to_owned());
        let change = SetObjectGrants {
            actor,
            bucket,
            key,
            version,
            stored_for: found.metadata.stored_for(),
            seen: seen.map(|seen| (seen, found.metadata.grants().to_vec())),
            grants,
        };
        Ok(call.store.set_object_grants(change).await?)
    });
    let changed = set
        .await
        .map_err(|error| update_error(error, "PUT", key, version_id))?;
    Ok(Reply::empty(StatusCode::OK).with_version(version_shown(changed)))
}
