//! Entity counts of an account, for GetAccountSummary. Only index entries are read.

use super::{Kind, entities, keys};
use crate::ids::AccountId;
use crate::namespace::keys as user_keys;
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// How many entities of each kind an account has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccountSummary {
    /// Excludes the root user.
    pub users: usize,
    pub roles: usize,
    pub groups: usize,
    /// The account's own managed policies.
    pub policies: usize,
    /// OpenID Connect providers.
    pub providers: usize,
    /// Managed policies, built-in ones included, that are attached to an entity or are its boundary.
    pub policies_in_use: usize,
    /// Whether the root user has an access key.
    pub root_has_keys: bool,
}

pub(super) fn summary(rows: &dyn Read, account: AccountId) -> Result<AccountSummary, StoreError> {
    let count = |kind| entities::ids(rows, &keys::of_kind(account, kind)).map(|ids| ids.len());
    let (users, root_has_keys) = if account == AccountId::FIRST {
        // Users that IAM has never modified appear only in the name index that all accounts share.
        let all = entities::ids(rows, &user_keys::user_by_name(""))?;
        (
            all.into_iter().filter(|id| AccountId::of(*id) == account).count(),
            true,
        )
    } else {
        let root = entities::outline(rows, account.root())?;
        (
            count(Kind::User)?,
            root.is_some_and(|row| row.keys().next().is_some()),
        )
    };
    let mut in_use = BTreeSet::new();
    let links = KeyRange::prefix(&keys::policy_links(account));
    rows.scan(Column::Users, &links, Direction::Forward, &mut |key, id| {
        // The policy's name is followed by one byte for the kind of link, and by the entity's ID.
        in_use.insert(key[..key.len().saturating_sub(1 + id.len())].to_vec());
        ControlFlow::Continue(())
    })?;
    Ok(AccountSummary {
        users,
        roles: count(Kind::Role)?,
        groups: count(Kind::Group)?,
        policies: count(Kind::Policy)?,
        providers: count(Kind::Provider)?,
        policies_in_use: in_use.len(),
        root_has_keys,
    })
}
