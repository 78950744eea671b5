//! Ownership and ACLs other than the canned ACLs of [`super::access`]. Gateways evaluate the grants.
//!
//! | key in `Column::Buckets` | value |
//! |---|---|
//! | `Gb` bucket | [`BucketGrantsRow`] |
//! | `Ga` account | [`AccountBlockRow`] |
//! | `Gn` account, name | the bucket's ID; not used for the first account |

mod change;
mod query;
mod rows;

pub use change::{GrantsCommand, NewBucket, SetObjectGrants};
pub(crate) use change::{check_grants, decide};
pub(crate) use query::respond;
pub use query::{GrantsQuery, GrantsResponse, OWNERS_PER_QUERY};
pub use rows::{AccountBlockRow, BucketGrants, BucketGrantsRow, GRANTS_MAX};

use crate::ids::{AccountId, BucketId};
use crate::levels::FEATURES_LEVEL;
use crate::namespace::keys;
use crate::namespace::rows::{BucketRow, PublicAccessBlock};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;

pub(super) fn bucket_key(bucket: BucketId) -> Bytes {
    [b"Gb".as_slice(), &bucket.0.to_be_bytes()].concat().into()
}

pub(crate) fn block_key(account: AccountId) -> Bytes {
    [b"Ga".as_slice(), &account.0.to_be_bytes()].concat().into()
}

fn name_key(account: AccountId, name: &str) -> Bytes {
    [b"Gn".as_slice(), &account.0.to_be_bytes(), name.as_bytes()]
        .concat()
        .into()
}

/// Returns the bucket's key in its account's bucket index, or `None` if the account has no such index.
pub(crate) fn index_key(level: u32, bucket: &BucketRow) -> Option<Bytes> {
    let account = bucket.account();
    (level >= FEATURES_LEVEL && account != AccountId::FIRST).then(|| name_key(account, &bucket.name))
}

pub(crate) fn bucket_row(rows: &dyn Read, bucket: BucketId) -> Result<BucketGrantsRow, StoreError> {
    Ok(rows
        .row(Column::Buckets, &bucket_key(bucket))?
        .unwrap_or_default())
}

pub(crate) fn account_block(
    rows: &dyn Read,
    account: AccountId,
) -> Result<Option<PublicAccessBlock>, StoreError> {
    let row: Option<AccountBlockRow> = rows.row(Column::Buckets, &block_key(account))?;
    Ok(row.map(|row| row.block))
}

pub(crate) fn of_bucket(rows: &dyn Read, bucket: BucketId) -> Result<Option<BucketGrants>, StoreError> {
    let Some(row) = rows.row::<BucketRow>(Column::Buckets, &keys::bucket(bucket))? else {
        return Ok(None);
    };
    let grants = BucketGrants {
        row: bucket_row(rows, bucket)?,
        account_block: account_block(rows, row.account())?,
    };
    // A gateway that does not support accounts cannot decode this, and therefore denies all access to another
    // account's bucket.
    Ok(Some(grants).filter(|it| *it != BucketGrants::default() || row.account() != AccountId::FIRST))
}

/// Deletes the grants row of a bucket that is being deleted.
pub(crate) fn forget_bucket(step: &mut Step<'_>, bucket: BucketId) -> Result<(), TransitionError> {
    Ok(step.delete_if_present(Column::Buckets, bucket_key(bucket))?)
}

/// Deletes an account's public access block, either on request or because the account is being deleted.
pub(crate) fn forget_account(step: &mut Step<'_>, account: AccountId) {
    step.delete(Column::Buckets, block_key(account));
}
