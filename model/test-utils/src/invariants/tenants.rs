//! Invariants of the rows that belong to an account, a user or an access key: none of them outlives its owner.

use super::ensure;
use ullage_model::ids::AccountId;
use ullage_model::namespace::identity::key_use::{self, KeyUseRow};
use ullage_model::namespace::identity::{self, AccountName};
use ullage_model::namespace::keys;
use ullage_model::namespace::rows::{LimitScope, ROOT_USER};
use ullage_model::namespace::tenant_limits::{rates, reservations, storage};
use ullage_model::step::ReadRows;
use ullage_model::store::{Column, KeyRange, Read, StoreError};

pub(super) fn check_limits(rows: &dyn Read) -> Result<(), StoreError> {
    let totals = storage::totals(rows)?;
    for row in storage::quotas(rows)? {
        let counted = totals.get(&row.account).copied().unwrap_or(0);
        ensure(row.stored == counted && has_account(rows, row.account)?, || {
            format!("{row:?} has no account, or its buckets hold {counted} bytes")
        })?;
    }
    for row in rates::all(rows)? {
        ensure(has_account(rows, row.account)?, || {
            format!("{row:?} has no account")
        })?;
    }
    for (scope, _) in reservations::all(rows)? {
        let exists = match scope {
            LimitScope::Default => true,
            LimitScope::Account(account) => has_account(rows, account)?,
            LimitScope::User(user) => rows.get(Column::Users, &keys::user(user))?.is_some(),
        };
        ensure(exists, || {
            format!("{scope:?} has a reservation limit, but does not exist")
        })?;
    }
    Ok(())
}

pub(super) fn check_key_uses(rows: &dyn Read) -> Result<(), StoreError> {
    let prefix = identity::keys::key_use("");
    for (key, used) in rows.rows::<KeyUseRow>(Column::Users, &KeyRange::prefix(&prefix), usize::MAX)? {
        let access_key = String::from_utf8_lossy(&key[prefix.len()..]);
        let exists = used.user == ROOT_USER || key_use::owner(rows, &access_key)? == Some(used.user);
        ensure(exists, || {
            format!("the last use of the deleted access key {access_key} is still stored")
        })?;
    }
    Ok(())
}

fn has_account(rows: &dyn Read, account: AccountId) -> Result<bool, StoreError> {
    Ok(identity::account(rows, &AccountName::Id(account))?.is_some())
}
