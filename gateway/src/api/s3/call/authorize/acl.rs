//! The permissions that access control lists (ACLs) grant (Amazon S3 user guide, "Mapping of ACL permissions
//! and access policy permissions").

use super::Caller;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::namespace::rows::Metadata;
use ullage_model::namespace::rows::{Grantee, Permission};
use ullage_s3_policy::{Action, Principal, PrincipalMatch};
use ullage_s3_protocol::requests::needs::RequiredPermission;

/// The service principal that the LogDelivery group represents.
const LOG_DELIVERY: &str = "logging.s3.amazonaws.com";

/// Returns whether this action reads an object's data.
pub(super) fn is_read(action: Action) -> bool {
    matches!(action, Action::GetObject | Action::GetObjectVersion)
}

/// Returns the permission that an object's ACL must grant for `need`. These actions are controlled by the
/// object's owner, and all others by the bucket's owner.
pub(super) fn required_object_permission(need: &RequiredPermission) -> Option<Permission> {
    match need.action {
        Action::GetObject
        | Action::GetObjectVersion
        | Action::GetObjectAttributes
        | Action::GetObjectVersionAttributes => Some(Permission::Read),
        Action::GetObjectAcl | Action::GetObjectVersionAcl => Some(Permission::ReadAcp),
        Action::PutObjectAcl | Action::PutObjectVersionAcl if need.of_existing => Some(Permission::WriteAcp),
        _ => None,
    }
}

/// Returns the permission that a bucket's ACL must grant for `need`.
fn required_bucket_permission(bucket: &Bucket, need: &RequiredPermission) -> Option<Permission> {
    match need.action {
        Action::ListBucket | Action::ListBucketVersions | Action::ListBucketMultipartUploads => {
            Some(Permission::Read)
        }
        Action::PutObject | Action::DeleteObject | Action::AbortMultipartUpload => Some(Permission::Write),
        // A bucket without an explicit ACL has at most a canned `public-read-write` from before format level
        // 6, which does not grant these actions.
        Action::PutObjectAcl | Action::PutObjectTagging | Action::ListMultipartUploadParts
            if !need.of_existing && bucket.grants_row().list.is_some() =>
        {
            Some(Permission::Write)
        }
        Action::GetBucketAcl => Some(Permission::ReadAcp),
        Action::PutBucketAcl => Some(Permission::WriteAcp),
        _ => None,
    }
}

/// Returns how specifically the ACL that applies to `need` names the caller. An object's ACL only counts once
/// `object` is known.
pub(super) fn reach(
    caller: &Caller,
    bucket: &Bucket,
    need: &RequiredPermission,
    object: Option<&Metadata>,
) -> PrincipalMatch {
    let is_other_account = !caller.is_anonymous() && caller.account() != Some(bucket.account());
    if is_other_account && need.action == Action::PutObjectAcl && !need.of_existing {
        // Another account that may store an object in the bucket needs no further permission to set that
        // object's ACL.
        return PrincipalMatch::Caller;
    }
    let (required, grants) = match (
        required_object_permission(need),
        object,
        required_bucket_permission(bucket, need),
    ) {
        _ if !bucket.has_acls() => return PrincipalMatch::None,
        (Some(required), Some(object), _) => (required, object.grants()),
        (None, _, Some(required)) => (required, bucket.grants()),
        _ => return PrincipalMatch::None,
    };
    let ignores_public = bucket.blocks(|it| it.ignore_public_acls)
        || matches!(
            need.action,
            Action::GetObjectAttributes | Action::GetObjectVersionAttributes
        );
    let effective = grants.iter().filter(|(grantee, permission)| {
        [required, Permission::FullControl].contains(permission) && !(ignores_public && grantee.is_public())
    });
    effective
        .map(|(grantee, _)| grantee_reach(*grantee, caller, bucket))
        .max()
        .unwrap_or_default()
}

/// Returns how specifically `grantee` names the caller. An owner needs no grant, so the owner's own grant
/// adds nothing.
fn grantee_reach(grantee: Grantee, caller: &Caller, bucket: &Bucket) -> PrincipalMatch {
    match (grantee, caller.principal(), caller.account()) {
        (Grantee::AllUsers, ..)
        | (Grantee::AuthenticatedUsers, _, Some(_))
        | (Grantee::LogDelivery, Principal::Service(LOG_DELIVERY), _) => PrincipalMatch::Caller,
        (Grantee::Id(user), Principal::User { .. }, _) if user == caller.actor.user => PrincipalMatch::Caller,
        (Grantee::Id(user), _, Some(account)) if user == account.root() => PrincipalMatch::Account,
        (Grantee::BucketOwner, _, Some(account)) if account == bucket.account() => PrincipalMatch::Account,
        _ => PrincipalMatch::None,
    }
}
