//! Converts the ACL of a request into the grants to store, and checks that the bucket accepts them.

use super::public_access;
use crate::api::s3::call::Call;
use crate::api::s3::call::authorize::Caller;
use crate::s3_errors::s3_error;
use ullage_gateway_core::data::settings::Bucket;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::identity::AccountName;
use ullage_model::namespace::rows::{CannedAcl, Metadata, ObjectOwnership};
use ullage_model::namespace::rows::{Grant, Grantee, OWNER_GRANT};
use ullage_s3_protocol::acl::{BUCKET_OWNER_FULL_CONTROL, RequestAcl, RequestGrantee};
use ullage_s3_protocol::owners::{canonical_user, parse_canonical_id};
use ullage_s3_protocol::{ErrorCode, Result, S3Error};

/// The users that [`Grantee::Owner`] and [`Grantee::BucketOwner`] refer to in one ACL.
#[derive(Clone, Copy, Debug)]
pub(super) struct Owners {
    pub(super) owner: UserId,
    /// Set only if the object is owned by an account other than the bucket's.
    of_bucket: Option<UserId>,
}

impl Owners {
    pub(super) fn of_bucket(creator: UserId) -> Self {
        Self {
            owner: canonical_user(creator),
            of_bucket: None,
        }
    }

    pub(super) fn of_object(bucket: &Bucket, owner: UserId, other_owner: Option<AccountId>) -> Self {
        Self {
            owner: canonical_user(owner),
            of_bucket: other_owner.map(|_| canonical_user(bucket.creator)),
        }
    }

    /// Resolves an ACL to grants.
    ///
    /// # Errors
    /// InvalidArgument or UnresolvableGrantByEmailAddress for an unknown grantee; AccessDenied if the ACL
    /// names a different owner.
    pub(super) async fn resolve(self, call: &Call<'_>, requested: &RequestAcl) -> Result<Vec<Grant>> {
        let mut resolved = Vec::new();
        match requested {
            RequestAcl::Canned(grants) => {
                resolved.extend_from_slice(grants);
                resolved.retain(|(grantee, _)| *grantee != Grantee::BucketOwner || self.of_bucket.is_some());
            }
            RequestAcl::Listed { owner: Some(id), .. } if parse_canonical_id(id) != Some(self.owner) => {
                return Err(S3Error::new(
                    ErrorCode::AccessDenied,
                    "The owner of a bucket or object cannot be changed.",
                ));
            }
            RequestAcl::Listed { grants, .. } => {
                for (named, permission) in grants {
                    resolved.push((self.grantee(call, named).await?, *permission));
                }
            }
        }
        Ok(resolved)
    }

    async fn grantee(self, call: &Call<'_>, named: &RequestGrantee) -> Result<Grantee> {
        let user = match named {
            RequestGrantee::Group(group) => return Ok(*group),
            RequestGrantee::Id(id) => match parse_canonical_id(id) {
                Some(user) if user == self.owner || Some(user) == self.of_bucket => user,
                _ => user_by_canonical_id(call, id).await?,
            },
            RequestGrantee::Email(address) => {
                let found = call.store.account(AccountName::Email(address.clone())).await;
                let unknown = || {
                    S3Error::from(ErrorCode::UnresolvableGrantByEmailAddress).with("EmailAddress", address)
                };
                found.map_err(s3_error)?.ok_or_else(unknown)?.account.root()
            }
        };
        Ok(match user {
            _ if user == self.owner => Grantee::Owner,
            _ if Some(user) == self.of_bucket => Grantee::BucketOwner,
            _ => Grantee::Id(user),
        })
    }
}

/// Returns the account root, or the user of the first account, that has this canonical ID.
async fn user_by_canonical_id(call: &Call<'_>, id: &str) -> Result<UserId> {
    let unknown = || S3Error::argument("CanonicalUser/ID", id, "Invalid id");
    let user = parse_canonical_id(id).ok_or_else(unknown)?;
    let account = AccountId::of(user);
    let exists = if user == account.root() {
        call.store
            .account(AccountName::Id(account))
            .await
            .map(|found| found.is_some())
    } else {
        call.store.has_user_id(user).await
    };
    exists.map_err(s3_error)?.then_some(user).ok_or_else(unknown)
}

/// Returns whether the ACL grants access only to the owner. A bucket with ACLs disabled accepts only such
/// ACLs.
pub(super) fn is_owner_only(grants: &[Grant]) -> bool {
    grants.iter().all(|(grantee, _)| *grantee == Grantee::Owner)
}

/// Rejects an ACL that grants access to others if the bucket has ACLs disabled
/// (AccessControlListNotSupported), and a public ACL if BlockPublicAcls is set (AccessDenied).
pub(super) fn check(bucket: &Bucket, grants: &[Grant]) -> Result<()> {
    if !bucket.has_acls() && !is_owner_only(grants) {
        return Err(ErrorCode::AccessControlListNotSupported.into());
    }
    public_access::check_acl(bucket.blocks(|it| it.block_public_acls), grants)
}

/// Converts a bucket's ACL to its stored form. `public-read-write` is stored with explicit grants, because the canned ACL alone
/// keeps the narrower meaning that it has in old buckets.
pub(super) fn to_stored_bucket_acl(grants: Vec<Grant>) -> (CannedAcl, Option<Vec<Grant>>) {
    match CannedAcl::of(&grants) {
        Some(canned @ CannedAcl::PublicReadWrite) => (canned, Some(grants)),
        Some(canned) => (canned, None),
        None => (CannedAcl::Private, Some(grants)),
    }
}

/// Sets the object's owner and ACL. Objects written by the cluster's root user, a service or an anonymous
/// caller belong to the bucket owner.
pub(super) async fn apply(
    acl: Option<&RequestAcl>,
    call: &Call<'_>,
    caller: &Caller,
    bucket: &Bucket,
    metadata: &mut Metadata,
) -> Result<()> {
    let stays_with_writer = match bucket.access.ownership {
        ObjectOwnership::ObjectWriter => true,
        ObjectOwnership::BucketOwnerPreferred => acl != Some(&RequestAcl::Canned(BUCKET_OWNER_FULL_CONTROL)),
        ObjectOwnership::BucketOwnerEnforced => false,
    };
    let other_writer = caller
        .account()
        .filter(|account| *account != bucket.account() && !caller.is_root());
    let other_owner = other_writer.filter(|_| stays_with_writer);
    let Some(requested) = acl else {
        metadata.set_grants(other_owner, &[OWNER_GRANT]);
        return Ok(());
    };
    // Every other canned ACL, including `private`, would leave the writer's account in control.
    if other_writer.is_some()
        && !bucket.has_acls()
        && matches!(requested, RequestAcl::Canned(list) if *list != BUCKET_OWNER_FULL_CONTROL)
    {
        return Err(ErrorCode::AccessControlListNotSupported.into());
    }
    let owner = match other_owner {
        Some(account) => account.root(),
        None if caller.account() == Some(bucket.account()) => caller.actor.user,
        None => bucket.creator,
    };
    let owners = Owners::of_object(bucket, owner, other_owner);
    // Boxed, because few objects are written with an ACL.
    let grants = Box::pin(owners.resolve(call, requested)).await?;
    check(bucket, &grants)?;
    metadata.set_grants(other_owner, &grants);
    Ok(())
}
