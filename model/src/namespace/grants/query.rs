//! Queries about the buckets and objects that accounts own.

use super::{account_block, name_key};
use crate::ids::{AccountId, BucketId, UserId, VersionName};
use crate::namespace::rows::{BucketRow, PublicAccessBlock, VersionEntry};
use crate::namespace::{keys, query, version};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// The maximum number of versions in one [`GrantsQuery::Owners`]. With the longest keys, they fill a quarter
/// of a message.
pub const OWNERS_PER_QUERY: usize = 250;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsQuery {
    /// A page of an account's buckets, ordered by name. Not for the first account.
    Buckets {
        account: AccountId,
        /// Returns only names with this prefix.
        prefix: String,
        /// Returns only names that sort after this one.
        after: Option<String>,
        /// The maximum number of buckets to return.
        limit: usize,
    },
    /// The account that each of these versions was stored for, if it is not the bucket's account. At most
    /// [`OWNERS_PER_QUERY`] versions.
    Owners(BucketId, Vec<(String, VersionName)>),
    /// Whether this user exists.
    HasUser(UserId),
    /// The public access block of an account.
    AccountBlock(AccountId),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GrantsResponse {
    /// The page, and whether more buckets follow.
    Buckets(Vec<BucketRow>, bool),
    /// In request order. A version that has been deleted also yields `None`.
    Owners(Vec<Option<AccountId>>),
    HasUser(bool),
    /// `None` if no block is set.
    AccountBlock(Option<PublicAccessBlock>),
}

pub(crate) fn respond(rows: &dyn Read, request: &GrantsQuery) -> Result<GrantsResponse, StoreError> {
    Ok(match request {
        GrantsQuery::Buckets {
            account,
            prefix,
            after,
            limit,
        } => {
            let index = |name: &str| name_key(*account, name);
            let (found, more) = query::buckets(rows, index, prefix, after.as_deref(), *limit)?;
            GrantsResponse::Buckets(found, more)
        }
        GrantsQuery::Owners(bucket, versions) => {
            let mut owners = Vec::new();
            for (key, name) in versions.iter().take(OWNERS_PER_QUERY) {
                owners.push(match version::named(rows, *bucket, key, *name)? {
                    Some(VersionEntry::Object(version)) => version.metadata.stored_for(),
                    _ => None,
                });
            }
            GrantsResponse::Owners(owners)
        }
        GrantsQuery::HasUser(user) => {
            GrantsResponse::HasUser(rows.get(Column::Users, &keys::user(*user))?.is_some())
        }
        GrantsQuery::AccountBlock(account) => GrantsResponse::AccountBlock(account_block(rows, *account)?),
    })
}
