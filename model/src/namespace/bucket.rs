//! Creating, configuring and deleting buckets. Gateways check that bucket names follow the S3 naming rules.

use crate::cluster_time::WallTime;
use crate::fat::cluster;
use crate::ids::{AccountId, BucketId, UserId};
use crate::levels::FEATURES_LEVEL;
use crate::limits::{BUCKET_NAME_BYTES_MAX, BUCKETS_PER_USER, NAME_BYTES_MAX};
use crate::namespace::request::{Actor, BucketRef};
use crate::namespace::rows::{BucketAccess, BucketRow, BucketUsageRow, Quota, QuotaUtilization, Versioning};
use crate::namespace::{document, features, grants, keys, lock, revalidate};
use crate::rejection::{ObjectReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError, parse_number};
use std::ops::{Bound, ControlFlow};

#[derive(Clone, Copy, Debug)]
pub struct NewBucket<'a> {
    pub name: &'a str,
    pub region: &'a str,
    pub access: BucketAccess,
    pub now: WallTime,
}

/// Creates a bucket. Rejects with `BucketExists` if the name is taken, or with `TooManyBuckets` at the user's
/// or account's limit.
pub fn create(step: &mut Step<'_>, actor: Actor, new: &NewBucket<'_>) -> Result<Reply, TransitionError> {
    check_lengths(new)?;
    revalidate::check_actor(step, actor)?;
    insert(step, actor.user, new).map(|row| Reply::Bucket(row.bucket))
}

pub(super) fn check_lengths(new: &NewBucket<'_>) -> Result<(), TransitionError> {
    let NewBucket { name, region, .. } = *new;
    if !(1..=BUCKET_NAME_BYTES_MAX).contains(&name.len()) {
        return Err(ObjectReason::BucketNameLength { bytes: name.len() }.into());
    }
    // The region may be empty.
    if region.len() > NAME_BYTES_MAX {
        return Err(ObjectReason::RegionLength { bytes: region.len() }.into());
    }
    Ok(())
}

/// Like [`create`], but does not check the lengths or the creator.
pub(super) fn insert(
    step: &mut Step<'_>,
    creator: UserId,
    new: &NewBucket<'_>,
) -> Result<BucketRow, TransitionError> {
    let NewBucket { name, region, .. } = *new;
    if let Some(existing) = by_name(step, name)? {
        return Err(Rejection::BucketExists {
            bucket: existing.bucket,
            creator: existing.creator,
        }
        .into());
    }
    let created_count = count_by_creator(step, creator)?;
    let counted_toward_limit = match limited_account(step.level, creator) {
        Some(account) => count_in_account(step, account)?,
        None => created_count,
    };
    if counted_toward_limit >= BUCKETS_PER_USER {
        return Err(Rejection::TooManyBuckets.into());
    }
    let bucket = BucketId(cluster::mint(step, |counters| &mut counters.bucket)?);
    let row = BucketRow {
        bucket,
        name: name.to_owned(),
        creator,
        created: new.now,
        region: region.to_owned(),
        versioning: Versioning::Off,
        access: new.access,
        quota: Quota::default(),
        settings_version: cluster::next_settings_version(step, 0)?,
    };
    step.put(Column::Buckets, keys::bucket(bucket), &row);
    if let Some(key) = grants::index_key(step.level, &row) {
        step.put_number(Column::Buckets, key, bucket.0);
    }
    step.put_number(Column::Buckets, keys::bucket_by_name(name), bucket.0);
    step.put(
        Column::Buckets,
        keys::bucket_usage(bucket),
        &BucketUsageRow::default(),
    );
    set_count(step, creator, created_count + 1);
    Ok(row)
}

/// Sets the bucket's versioning state. Once enabled, versioning can be suspended but not turned off.
pub fn set_versioning(
    step: &mut Step<'_>,
    actor: Actor,
    bucket: BucketRef,
    versioning: Versioning,
) -> Result<Reply, TransitionError> {
    let mut row = revalidate::check_write(step, actor, bucket)?;
    if versioning == Versioning::Off {
        return Err(ObjectReason::VersioningOff.into());
    }
    if row.versioning != versioning {
        lock::check_suspension(step, row.bucket)?;
        super::outbox::check_suspension(step, row.bucket)?;
        row.versioning = versioning;
        settings_changed(step, row)?;
    }
    Ok(Reply::Done)
}

/// Sets a bucket's quota. Existing data is kept even if it exceeds the new quota.
pub fn set_quota(step: &mut Step<'_>, bucket: BucketId, quota: Quota) -> Result<Reply, TransitionError> {
    let row: Option<BucketRow> = step.row(Column::Buckets, &keys::bucket(bucket))?;
    let mut row = row.ok_or(Rejection::NoSuchBucket)?;
    if row.quota != quota {
        row.quota = quota;
        settings_changed(step, row)?;
    }
    Ok(Reply::Done)
}

/// Writes a bucket's row with the next settings version, which invalidates the decisions that gateways made
/// under the old one.
pub(crate) fn settings_changed(step: &mut Step<'_>, mut row: BucketRow) -> Result<(), TransitionError> {
    row.settings_version = cluster::next_settings_version(step, row.settings_version)?;
    step.put(Column::Buckets, keys::bucket(row.bucket), &row);
    Ok(())
}

/// Usage and quota statistics across buckets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Totals {
    pub usage: BucketUsageRow,
    pub without_quota: u64,
    /// Buckets that are below 90% of all their quotas.
    pub within_quota: u64,
    /// Buckets that have reached 90% of a quota, but not the quota itself.
    pub near_quota: u64,
    /// Buckets that have reached or exceeded a quota.
    pub full: u64,
}

/// Returns the usage and quota statistics of all buckets.
pub fn totals(rows: &dyn Read) -> Result<Totals, StoreError> {
    const PAGE_ROWS: usize = 1024;
    let mut totals = Totals::default();
    let mut range = KeyRange::prefix(keys::BUCKETS);
    loop {
        let page = rows.rows::<BucketRow>(Column::Buckets, &range, PAGE_ROWS)?;
        let Some((last, _)) = page.last() else {
            return Ok(totals);
        };
        range.start = Bound::Excluded(last.clone());
        for (_, row) in page {
            let usage: BucketUsageRow = rows
                .row(Column::Buckets, &keys::bucket_usage(row.bucket))?
                .unwrap_or_default();
            totals.usage = totals.usage.plus(&usage);
            let count = match row.quota.utilization(&usage) {
                None => &mut totals.without_quota,
                Some(QuotaUtilization::Below) => &mut totals.within_quota,
                Some(QuotaUtilization::Near) => &mut totals.near_quota,
                Some(QuotaUtilization::Full) => &mut totals.full,
            };
            *count += 1;
        }
    }
}

/// Deletes a bucket. Rejects with `BucketNotEmpty` if it has versions, delete markers or open uploads.
pub fn delete(step: &mut Step<'_>, actor: Actor, bucket: BucketRef) -> Result<Reply, TransitionError> {
    let row = revalidate::check_write(step, actor, bucket)?;
    let versions = KeyRange::prefix(&row.bucket.0.to_be_bytes());
    let uploads = KeyRange::prefix(&keys::uploads_in_bucket(row.bucket));
    if step.has_rows(Column::Versions, &versions)? || step.has_rows(Column::Uploads, &uploads)? {
        return Err(Rejection::BucketNotEmpty.into());
    }
    let created_count = count_by_creator(step, row.creator)?
        .checked_sub(1)
        .ok_or_else(|| {
            StoreError::Inconsistent(format!("the bucket count of {} would be negative", row.creator))
        })?;
    step.delete(Column::Buckets, keys::bucket(row.bucket));
    step.delete(Column::Buckets, keys::bucket_by_name(&row.name));
    step.delete(Column::Buckets, keys::bucket_usage(row.bucket));
    if let Some(key) = grants::index_key(step.level, &row) {
        step.delete(Column::Buckets, key);
    }
    document::delete_all(step, row.bucket)?;
    features::forget_bucket(step, row.bucket)?;
    set_count(step, row.creator, created_count);
    Ok(Reply::Done)
}

/// Looks up a bucket by name. Fails if the name index points to a missing bucket.
pub fn by_name(rows: &dyn Read, name: &str) -> Result<Option<BucketRow>, StoreError> {
    let Some(id) = rows.get(Column::Buckets, &keys::bucket_by_name(name))? else {
        return Ok(None);
    };
    by_index(rows, &id).map(Some)
}

/// Returns the account of a bucket, or the first account if the bucket has been deleted.
pub(crate) fn account(rows: &dyn Read, bucket: BucketId) -> Result<AccountId, StoreError> {
    let row: Option<BucketRow> = rows.row(Column::Buckets, &keys::bucket(bucket))?;
    Ok(row.map_or(AccountId::FIRST, |row| row.account()))
}

/// Returns the bucket that a value in the name index points to.
pub(crate) fn by_index(rows: &dyn Read, id: &[u8]) -> Result<BucketRow, StoreError> {
    let id = BucketId(number(id)?);
    rows.row(Column::Buckets, &keys::bucket(id))?.ok_or_else(|| {
        StoreError::Inconsistent(format!(
            "the bucket name index refers to {id}, which does not exist"
        ))
    })
}

/// Returns the number of existing buckets that `user` created.
pub fn count_by_creator(rows: &dyn Read, user: UserId) -> Result<u64, StoreError> {
    match rows.get(Column::Buckets, &keys::bucket_count(user))? {
        Some(bytes) => number(&bytes),
        None => Ok(0),
    }
}

/// Returns the account whose shared limits apply to `user`, or `None` if the user has its own limits.
///
/// An account creates its own users and roles, so together they get the limits of a single user. In the first
/// account each user has separate limits.
pub(crate) fn limited_account(level: u32, user: UserId) -> Option<AccountId> {
    Some(AccountId::of(user)).filter(|account| level >= FEATURES_LEVEL && *account != AccountId::FIRST)
}

/// Returns the number of buckets in an account. Every creator of an existing bucket has a counter row whose
/// key ends with the creator's ID.
pub(crate) fn count_in_account(rows: &dyn Read, account: AccountId) -> Result<u64, StoreError> {
    let sample = keys::bucket_count(account.root());
    let prefix = &sample[..sample.len() - size_of::<u64>()];
    let mut count = 0;
    rows.try_scan(Column::Buckets, &KeyRange::prefix(prefix), |key, value| {
        if AccountId::of(UserId(number(&key[prefix.len()..])?)) == account {
            count += number(value)?;
        }
        Ok(ControlFlow::Continue(()))
    })?;
    Ok(count)
}

fn set_count(step: &mut Step<'_>, user: UserId, created_count: u64) {
    let key = keys::bucket_count(user);
    if created_count == 0 {
        step.delete(Column::Buckets, key);
    } else {
        step.put_number(Column::Buckets, key, created_count);
    }
}

fn number(bytes: &[u8]) -> Result<u64, StoreError> {
    parse_number(bytes, "a number in the buckets column")
}
