//! Object owners, access control lists other than the canned ones, and account-wide settings.

use super::Store;
use crate::data::settings::{Bucket, bucket_ref};
use crate::error::Error;
use ullage_model::ids::AccountId;
use ullage_model::ids::{BucketId, UserId, VersionName};
use ullage_model::namespace::grants::{BucketGrantsRow, NewBucket, OWNERS_PER_QUERY, SetObjectGrants};
use ullage_model::namespace::request::Actor;
use ullage_model::namespace::rows::Grant;
use ullage_model::namespace::rows::{BucketAccess, BucketDocumentKind, BucketRow, PublicAccessBlock};
use ullage_model::typed::{grants_command, grants_query};

static NO_GRANTS: BucketGrantsRow = BucketGrantsRow {
    list: None,
    without_ownership_controls: false,
    policy_accounts: Vec::new(),
};

impl Bucket {
    /// Returns the access settings that are stored outside the bucket's own row.
    pub fn grants_row(&self) -> &BucketGrantsRow {
        self.features.grants.as_ref().map_or(&NO_GRANTS, |it| &it.row)
    }

    /// Returns the bucket's access control list.
    pub fn grants(&self) -> &[Grant] {
        self.grants_row()
            .list
            .as_deref()
            .unwrap_or(self.access.acl.grants())
    }

    /// Returns whether `setting` is on in the public access block of the bucket or of its account.
    pub fn blocks(&self, setting: impl Fn(PublicAccessBlock) -> bool) -> bool {
        let of_account = self.features.grants.as_ref().and_then(|it| it.account_block);
        self.access.block.into_iter().chain(of_account).any(setting)
    }
}

impl Store {
    /// Creates a bucket with all its initial settings.
    pub async fn create_bucket_with(&self, new: NewBucket) -> Result<BucketId, Error> {
        self.engine.settings.invalidate_bucket(&new.name);
        let actor = new.actor;
        let command = grants_command::CreateBucket(new);
        self.submit_as(command, actor).await
    }

    /// Changes a bucket's access settings.
    pub async fn set_bucket_grants(
        &self,
        actor: Actor,
        of: &Bucket,
        access: BucketAccess,
        grants: BucketGrantsRow,
    ) -> Result<(), Error> {
        let bucket = bucket_ref(of);
        let command = grants_command::SetBucket {
            actor,
            bucket,
            access,
            grants,
        };
        self.change_bucket(command, actor, bucket).await
    }

    /// Sets a bucket's policy. `accounts` lists the other accounts that the policy refers to.
    pub async fn set_bucket_policy(
        &self,
        actor: Actor,
        of: &Bucket,
        text: String,
        accounts: Vec<AccountId>,
    ) -> Result<(), Error> {
        let bucket = bucket_ref(of);
        if accounts == of.grants_row().policy_accounts {
            return self
                .set_bucket_document(actor, bucket, BucketDocumentKind::Policy, Some(text))
                .await;
        }
        let command = grants_command::SetPolicy {
            actor,
            bucket,
            text,
            accounts,
        };
        self.change_bucket(command, actor, bucket).await
    }

    /// Replaces a version's access control list, and returns the version's name.
    pub async fn set_object_grants(&self, change: SetObjectGrants) -> Result<Option<VersionName>, Error> {
        let settings = Some((change.actor, change.bucket));
        let command = grants_command::SetObject(change);
        self.submit(command, settings).await
    }

    /// Sets or deletes the public access block of an account.
    pub async fn set_account_block(
        &self,
        actor: Actor,
        account: AccountId,
        block: Option<PublicAccessBlock>,
    ) -> Result<(), Error> {
        let command = grants_command::SetAccountBlock {
            actor,
            account,
            block,
        };
        let result = self.submit_as(command, actor).await;
        self.engine.settings.invalidate_buckets_of(account);
        result
    }

    /// Returns the public access block of an account.
    pub async fn account_block(&self, account: AccountId) -> Result<Option<PublicAccessBlock>, Error> {
        self.query(grants_query::AccountBlock(account)).await
    }

    /// Like [`Store::buckets`], but returns only the buckets of one account.
    pub async fn buckets_of(
        &self,
        account: AccountId,
        prefix: String,
        mut after: Option<String>,
        limit: usize,
    ) -> Result<(Vec<BucketRow>, bool), Error> {
        if account != AccountId::FIRST {
            let query = grants_query::Buckets {
                account,
                prefix,
                after,
                limit,
            };
            return self.query(query).await;
        }
        // The first account's buckets have no index of their own, so scan all buckets in pages of growing
        // size and skip those of other accounts.
        let mut page_size = limit;
        loop {
            let (mut rows, more) = self.buckets(prefix.clone(), after, page_size).await?;
            after = rows.last().map(|row| row.name.clone());
            rows.retain(|row| row.account() == account);
            if !more || !rows.is_empty() {
                let more = more || rows.len() > limit;
                rows.truncate(limit);
                return Ok((rows, more));
            }
            page_size = page_size.saturating_mul(2);
        }
    }

    /// Returns the owner of each version, if it was stored for an account other than the bucket's.
    pub async fn object_owners(
        &self,
        bucket: BucketId,
        versions: &[(String, VersionName)],
    ) -> Result<Vec<Option<AccountId>>, Error> {
        let mut owners = Vec::new();
        for batch in versions.chunks(OWNERS_PER_QUERY) {
            let query = grants_query::Owners(bucket, batch.to_vec());
            owners.extend(self.query(query).await?);
        }
        Ok(owners)
    }

    /// Returns whether a user with this ID exists.
    pub async fn has_user_id(&self, user: UserId) -> Result<bool, Error> {
        self.query(grants_query::HasUser(user)).await
    }
}
