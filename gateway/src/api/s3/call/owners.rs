//! Looks up the names of the owners that responses show.

use super::Call;
use crate::s3_errors::s3_error;
use std::collections::btree_map::{BTreeMap, Entry};
use ullage_model::ids::AccountId;
use ullage_model::ids::{UserId, VersionName};
use ullage_model::namespace::identity::AccountName;
use ullage_model::namespace::rows::{BucketRow, LiveRow};
use ullage_s3_protocol::Result;
use ullage_s3_protocol::owners::owner;
use ullage_s3_protocol::responses::Owner;

impl Call<'_> {
    /// Like [`owner`], but uses the account's name as the display name if the account still exists.
    pub(crate) async fn named_owner(&self, user: UserId) -> Result<Owner> {
        let (mut owner, account) = (owner(user), AccountId::of(user));
        if !matches!(account, AccountId::FIRST | AccountId::ANONYMOUS)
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

/// The entries of a listing that were written, and so may be owned, by an account other than the bucket's.
/// Owners are only looked up for these entries.
#[derive(Debug, Default)]
pub(crate) struct OtherWriters {
    indexes: Vec<usize>,
    versions: Vec<(String, VersionName)>,
}

impl OtherWriters {
    /// Records the entry at `index` in the listing if another account wrote it.
    pub(crate) fn note(&mut self, bucket: &BucketRow, index: usize, key: &str, row: &LiveRow) {
        if bucket.has_acls()
            && ![bucket.account(), AccountId::ANONYMOUS].contains(&AccountId::of(row.creator))
        {
            self.indexes.push(index);
            self.versions.push((key.to_owned(), row.name()));
        }
    }

    /// Returns the index and owner of each entry that the bucket's account does not own.
    pub(crate) async fn owners(self, call: &Call<'_>, bucket: &BucketRow) -> Result<Vec<(usize, Owner)>> {
        let accounts = call
            .store
            .object_owners(bucket.bucket, &self.versions)
            .await
            .map_err(s3_error)?;
        let (mut owners, mut by_account) = (Vec::new(), BTreeMap::new());
        for (index, account) in self.indexes.into_iter().zip(accounts) {
            let Some(account) = account else { continue };
            let owner: &Owner = match by_account.entry(account) {
                Entry::Occupied(known) => known.into_mut(),
                Entry::Vacant(unknown) => unknown.insert(call.named_owner(account.root()).await?),
            };
            owners.push((index, owner.clone()));
        }
        Ok(owners)
    }
}
