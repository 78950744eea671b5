//! Whom answers name as owners. An account owns; in the first account each user is still shown with a canonical id of its own.

use super::errors::s3_error;
use super::{ANONYMOUS_NAME, Call, ROOT_NAME};
use crate::api::s3::answer::Owner;
use crate::api::s3::error::{ErrorCode, Result};
use std::collections::btree_map::{BTreeMap, Entry};
use ullage_model::ids::{UserId, VersionName};
use ullage_model::namespace::identity::{AccountId, AccountName};
use ullage_model::namespace::rows::{ANONYMOUS_USER, BucketRow, LiveRow, Metadata, ROOT_USER, VersionRow};

/// Whose canonical id stands for a user.
pub(crate) fn shown_as(user: UserId) -> UserId {
    match AccountId::of(user) {
        AccountId::FIRST | AccountId::NOBODY => user,
        account => account.root(),
    }
}

/// Whose canonical id stands for the owner of a version.
pub(crate) fn of_version(bucket: &BucketRow, version: &VersionRow) -> UserId {
    of_object(bucket, version.creator, &version.metadata)
}

/// The same of an object that `creator` has stored, or is uploading.
pub(crate) fn of_object(bucket: &BucketRow, creator: UserId, metadata: &Metadata) -> UserId {
    match (
        bucket.other_owner(metadata),
        bucket.account(),
        AccountId::of(creator),
    ) {
        (Some(account), ..) => account.root(),
        (None, AccountId::FIRST, AccountId::FIRST | AccountId::NOBODY) => creator,
        (None, ..) => shown_as(bucket.creator),
    }
}

/// What S3 calls an owner, without looking up the name of its account.
pub(crate) fn owner(user: UserId) -> Owner {
    Owner {
        id: format!("{:064x}", shown_as(user).0),
        display_name: match (user, AccountId::of(user)) {
            (ROOT_USER, _) => ROOT_NAME.to_owned(),
            (ANONYMOUS_USER, _) => ANONYMOUS_NAME.to_owned(),
            (_, AccountId::FIRST) => user.to_string(),
            (_, account) => account.to_string(),
        },
    }
}

/// The inverse of [`owner`]'s id, whether there is such a user or not.
pub(crate) fn parse_canonical_id(id: &str) -> Option<UserId> {
    let user = UserId(u64::from_str_radix(id, 16).ok()?);
    (owner(user).id == id).then_some(user)
}

/// Refuses with AccessDenied if the client expects another owner of the bucket, by account number or canonical id.
pub(super) fn check_owner(expected: Option<&str>, bucket: &BucketRow) -> Result<()> {
    let is_owner =
        |named: &str| AccountId::parse(named) == Some(bucket.account()) || named == owner(bucket.creator).id;
    if expected.is_none_or(is_owner) {
        Ok(())
    } else {
        Err(ErrorCode::AccessDenied.into())
    }
}

impl Call<'_> {
    /// As [`owner`], with the name of its account as long as there is that account.
    pub(crate) async fn named_owner(&self, user: UserId) -> Result<Owner> {
        let (mut owner, account) = (owner(user), AccountId::of(user));
        if !matches!(account, AccountId::FIRST | AccountId::NOBODY)
            && let Some(row) = self
                .store
                .account(AccountName::Id(account))
                .await
                .map_err(s3_error)?
        {
            owner.display_name.clone_from(&row.name);
        }
        Ok(owner)
    }
}

/// Entries of a listing that another account than the bucket's has written, and so may own. Nothing is looked up for others.
#[derive(Debug, Default)]
pub(crate) struct OtherWriters {
    places: Vec<usize>,
    versions: Vec<(String, VersionName)>,
}

impl OtherWriters {
    /// Notes the entry at this `place` of the listing, if it is one.
    pub(crate) fn note(&mut self, bucket: &BucketRow, place: usize, key: &str, row: &LiveRow) {
        if bucket.has_acls() && ![bucket.account(), AccountId::NOBODY].contains(&AccountId::of(row.creator)) {
            self.places.push(place);
            self.versions.push((key.to_owned(), row.name()));
        }
    }

    /// The places of those that the bucket's account does not own, with their owners.
    pub(crate) async fn owners(self, call: &Call<'_>, bucket: &BucketRow) -> Result<Vec<(usize, Owner)>> {
        let accounts = call
            .store
            .object_owners(bucket.bucket, &self.versions)
            .await
            .map_err(s3_error)?;
        let (mut owners, mut named) = (Vec::new(), BTreeMap::new());
        for (place, account) in self.places.into_iter().zip(accounts) {
            let Some(account) = account else { continue };
            let owner: &Owner = match named.entry(account) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => unknown.insert(call.named_owner(account.root()).await?),
            };
            owners.push((place, owner.clone()));
        }
        Ok(owners)
    }
}
