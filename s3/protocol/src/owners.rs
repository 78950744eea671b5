//! The owners shown in responses. Resources are owned by accounts, but each user of the first account has a
//! separate canonical ID.

use crate::error::{Result, S3Error};
use crate::responses::Owner;
use ullage_model::ids::AccountId;
use ullage_model::ids::UserId;
use ullage_model::namespace::rows::{ANONYMOUS_USER, BucketRow, Metadata, ROOT_USER, VersionRow};

/// The reserved name of the root user.
pub const ROOT_NAME: &str = "root";
/// The reserved name of unauthenticated callers.
pub const ANONYMOUS_NAME: &str = "anonymous";

/// Returns the user whose canonical ID represents `user`.
pub fn canonical_user(user: UserId) -> UserId {
    match AccountId::of(user) {
        AccountId::FIRST | AccountId::ANONYMOUS => user,
        account => account.root(),
    }
}

/// Returns the user whose canonical ID represents the owner of a version.
pub fn of_version(bucket: &BucketRow, version: &VersionRow) -> UserId {
    of_object(bucket, version.creator, &version.metadata)
}

/// Like [`of_version`], for an object that `creator` has stored or is still uploading.
pub fn of_object(bucket: &BucketRow, creator: UserId, metadata: &Metadata) -> UserId {
    match (
        bucket.other_owner(metadata),
        bucket.account(),
        AccountId::of(creator),
    ) {
        (Some(account), ..) => account.root(),
        (None, AccountId::FIRST, AccountId::FIRST | AccountId::ANONYMOUS) => creator,
        (None, ..) => canonical_user(bucket.creator),
    }
}

/// Returns the S3 `Owner` for a user, without looking up the account's name.
pub fn owner(user: UserId) -> Owner {
    Owner {
        id: format!("{:064x}", canonical_user(user).0),
        display_name: match (user, AccountId::of(user)) {
            (ROOT_USER, _) => ROOT_NAME.to_owned(),
            (ANONYMOUS_USER, _) => ANONYMOUS_NAME.to_owned(),
            (_, AccountId::FIRST) => user.to_string(),
            (_, account) => account.to_string(),
        },
    }
}

/// Converts a canonical ID produced by [`owner`] back to a user ID. Does not check that the user exists.
pub fn parse_canonical_id(id: &str) -> Option<UserId> {
    let user = UserId(u64::from_str_radix(id, 16).ok()?);
    (owner(user).id == id).then_some(user)
}

/// Returns AccessDenied if the client's expected bucket owner, given as an account number or a canonical ID,
/// does not match.
pub fn check_owner(expected: Option<&str>, bucket: &BucketRow) -> Result<()> {
    let is_owner =
        |id: &str| AccountId::parse(id) == Some(bucket.account()) || id == owner(bucket.creator).id;
    if expected.is_none_or(is_owner) {
        Ok(())
    } else {
        Err(S3Error::denied(
            "the bucket does not have the owner that the request expects",
        ))
    }
}
