//! The bucket that receives the recovered objects. They must not be more widely readable there than they were.
//!
//! Policies cannot be compared in general, so the rules are conservative. Under its old name, the bucket must have the same
//! account and policy as it had, and its other settings may only be stricter. Under another name, even equal settings are not
//! enough, because users' own policies refer to bucket names. Such a bucket therefore has a policy that denies everything, which
//! does not apply to the operator, and which the account's root user can replace.

use super::PlanError;
use crate::fat::query;
use crate::ids::AccountId;
use crate::namespace::bucket::{self, NewBucket};
use crate::namespace::grants::{self, BucketGrantsRow};
use crate::namespace::identity::{self, AccountName, PolicyOwner, name_stamps};
use crate::namespace::lock::{self, BucketLock};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{BucketDocumentKind, BucketRow, CannedAcl, PublicAccessBlock, Quota};
use crate::namespace::{document, keys, outbox};
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// A bucket to create together with its settings, so that it never exists without them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecoveredBucket {
    /// The bucket gets a new ID and settings version.
    pub row: BucketRow,
    pub grants: BucketGrantsRow,
    pub lock: Option<BucketLock>,
    pub documents: Vec<(BucketDocumentKind, String)>,
    /// The policy's original name stamp, so that it grants nothing to users that were created since.
    pub policy_stamp: u64,
}

/// Describes the bucket to create under `name` for the objects of `source`.
pub(super) fn describe(
    past: &dyn Read,
    live: &dyn Read,
    source: &BucketRow,
    name: &str,
) -> Result<RecoveredBucket, PlanError> {
    let account = owner(live, source)?;
    let mut new = RecoveredBucket {
        row: source.clone(),
        grants: BucketGrantsRow::default(),
        lock: lock::of_bucket(past, source.bucket)?,
        documents: Vec::new(),
        policy_stamp: name_stamps::of_policy(past, PolicyOwner::Bucket(source.bucket))?,
    };
    name.clone_into(&mut new.row.name);
    if account != source.account() || live.get(Column::Users, &keys::user(source.creator))?.is_none() {
        new.row.creator = account.root();
    }
    // The owner may have deleted the bucket because it was public.
    new.row.access.block = Some(PublicAccessBlock {
        block_public_acls: true,
        ignore_public_acls: true,
        block_public_policy: true,
        restrict_public_buckets: true,
    });
    let mut kinds = vec![BucketDocumentKind::Encryption];
    if name != source.name {
        new.row.access.acl = CannedAcl::Private;
        new.row.quota = Quota::default();
        new.documents.push((BucketDocumentKind::Policy, deny_all(name)));
    } else if account == source.account() {
        new.grants = grants::of_bucket(past, source.bucket)?.unwrap_or_default().row;
        kinds = BucketDocumentKind::ALL.to_vec();
        // The bucket that received the access logs may have another owner by now.
        kinds.retain(|kind| *kind != BucketDocumentKind::Logging);
    } else {
        return Err(wider(name, "its account was deleted"));
    }
    for kind in kinds {
        let text = document::get(past, source.bucket, kind)?;
        // Falling back to `STANDARD` could leave new objects with less protection than the owner expects.
        if let (BucketDocumentKind::StorageClass, Some(class)) = (kind, &text) {
            query::class(live, class)?.ok_or_else(|| PlanError::DeletedDefaultClass(class.clone()))?;
        }
        new.documents.extend(text.map(|text| (kind, text)));
    }
    Ok(new)
}

pub(super) fn create(step: &mut Step<'_>, new: &RecoveredBucket) -> Result<BucketRow, TransitionError> {
    identity::require_account(step, new.row.account())?;
    let settings = NewBucket {
        name: &new.row.name,
        region: &new.row.region,
        access: new.row.access,
        now: new.row.created,
    };
    bucket::check_lengths(&settings)?;
    let mut row = BucketRow {
        versioning: new.row.versioning,
        quota: new.row.quota,
        ..bucket::insert(step, new.row.creator, &settings)?
    };
    step.put(Column::Buckets, keys::bucket(row.bucket), &row);
    if new.grants != BucketGrantsRow::default() {
        step.put(Column::Buckets, grants::bucket_key(row.bucket), &new.grants);
    }
    if let Some(lock) = &new.lock {
        step.put(Column::Buckets, keys::bucket_lock(row.bucket), lock);
    }
    for (kind, text) in &new.documents {
        let bucket = BucketRef {
            bucket: row.bucket,
            settings_version: row.settings_version,
        };
        document::set(step, Actor::ROOT, bucket, *kind, Some(text))?;
        row = bucket::by_index(step, &row.bucket.0.to_be_bytes())?;
    }
    name_stamps::set_of_policy(step, PolicyOwner::Bucket(row.bucket), new.policy_stamp)?;
    Ok(row)
}

/// Fails unless it is certain that `destination` gives nobody access that `source` did not give.
pub(super) fn check(
    past: &dyn Read,
    live: &dyn Read,
    source: &BucketRow,
    destination: &BucketRow,
) -> Result<(), PlanError> {
    let require = |holds: bool, cause| holds.then_some(()).ok_or_else(|| wider(&destination.name, cause));
    let old_document = |kind| document::get(past, source.bucket, kind);
    let new_document = |kind| document::get(live, destination.bucket, kind);
    let policy = new_document(BucketDocumentKind::Policy)?;
    let is_closed = policy == Some(deny_all(&destination.name));
    let account = if is_closed {
        owner(live, source)?
    } else {
        source.account()
    };
    require(destination.account() == account, "it belongs to another account")?;
    require(
        is_closed || destination.name == source.name,
        "it exists and is open to users",
    )?;
    require(
        destination.has_acls() == source.has_acls(),
        "its object ownership has changed",
    )?;
    let replication = outbox::replication(live, destination.bucket)?;
    require(
        replication.is_empty() || replication == outbox::replication(past, source.bucket)?,
        "its replication rules have changed",
    )?;
    if is_closed {
        return Ok(());
    }
    let old = grants::of_bucket(past, source.bucket)?.unwrap_or_default();
    let new = grants::of_bucket(live, destination.bucket)?.unwrap_or_default();
    require(
        policy == old_document(BucketDocumentKind::Policy)?
            && new.row.policy_accounts == old.row.policy_accounts,
        "its bucket policy has changed",
    )?;
    let old_acl = old.row.list.as_deref().unwrap_or(source.access.acl.grants());
    let new_acl = new.row.list.as_deref().unwrap_or(destination.access.acl.grants());
    require(
        new_acl.iter().all(|grant| old_acl.contains(grant)),
        "its ACL has new grants",
    )?;
    let is_kept = |flag: fn(PublicAccessBlock) -> bool| {
        let was_set = source.access.block.is_some_and(flag) || old.account_block.is_some_and(flag);
        !was_set || destination.access.block.is_some_and(flag) || new.account_block.is_some_and(flag)
    };
    require(
        is_kept(|block| block.ignore_public_acls) && is_kept(|block| block.restrict_public_buckets),
        "a public access block was lifted",
    )?;
    require(
        new_document(BucketDocumentKind::Website)?.is_none()
            || old_document(BucketDocumentKind::Website)?.is_some(),
        "it has become a website",
    )?;
    // Requester Pays denies anonymous requests.
    require(
        old_document(BucketDocumentKind::RequestPayment)?.is_none()
            || new_document(BucketDocumentKind::RequestPayment)?.is_some(),
        "Requester Pays was turned off",
    )
}

/// Returns the account of `source`, or the operator's if that was deleted.
fn owner(live: &dyn Read, source: &BucketRow) -> Result<AccountId, StoreError> {
    let found = identity::account(live, &AccountName::Id(source.account()))?;
    Ok(found.map_or(AccountId::FIRST, |row| row.account))
}

fn deny_all(bucket: &str) -> String {
    format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"RecoveredObjects","Effect":"Deny","Principal":"*","Action":"s3:*","Resource":["arn:aws:s3:::{bucket}","arn:aws:s3:::{bucket}/*"]}}]}}"#
    )
}

fn wider(bucket: &str, cause: &'static str) -> PlanError {
    let bucket = bucket.to_owned();
    PlanError::WiderAccess { bucket, cause }
}
