//! Operator commands for accounts.

use super::{AccountRow, Change, EntityRow, NewKey, ROOT_NAME, change, entities, keys, quota};
use crate::ids::AccountId;
use crate::levels::{LIMITS_LEVEL, RATE_LIMITS_LEVEL};
use crate::namespace::keys::{account_quota, account_rate_limit, reservation_limit};
use crate::namespace::rows::{LimitScope, ROOT_USER, UserPolicy};
use crate::namespace::{bounds, bucket, user};
use crate::rejection::{Dependency, Entity, Field, IdentityReason, Quota, Reason};
use crate::reply::IdentityReply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// Identifies an account in a lookup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AccountName {
    Id(AccountId),
    /// Case-insensitive.
    Email(String),
    /// Case-insensitive.
    Name(String),
}

impl AccountName {
    /// Returns whether this identifies the first account, which always exists.
    #[must_use]
    pub fn is_first(&self) -> bool {
        match self {
            Self::Id(account) => *account == AccountId::FIRST,
            Self::Email(_) => false,
            Self::Name(name) => name.eq_ignore_ascii_case(ROOT_NAME),
        }
    }
}

/// Looks up an account by ID, email address or name.
pub fn account(rows: &dyn Read, name: &AccountName) -> Result<Option<AccountRow>, StoreError> {
    let root = match name {
        _ if name.is_first() => return Ok(Some(AccountRow::first())),
        AccountName::Id(account) => Some(account.root()),
        AccountName::Email(email) => entities::indexed(rows, &keys::account_by_email(email))?,
        AccountName::Name(name) => entities::indexed(rows, &keys::account_by_name(name))?,
    };
    root.map_or(Ok(None), |root| {
        rows.row(Column::Users, &keys::account(AccountId::of(root)))
    })
}

/// Rejects a command that names an account that does not exist.
pub(in crate::namespace) fn require_account(rows: &dyn Read, id: AccountId) -> Result<(), TransitionError> {
    match account(rows, &AccountName::Id(id))? {
        Some(_) => Ok(()),
        None => Err(Reason::EntityMissing(Entity::Account { id }).into()),
    }
}

/// Returns all accounts, ordered by ID.
pub(crate) fn all(rows: &dyn Read) -> Result<Vec<AccountRow>, StoreError> {
    let later = rows.all_rows::<AccountRow>(Column::Users, keys::ACCOUNTS)?;
    Ok(std::iter::once(AccountRow::first()).chain(later).collect())
}

pub(super) fn create(
    step: &mut Step<'_>,
    name: &str,
    email: Option<&str>,
    key: &NewKey,
) -> Result<IdentityReply, TransitionError> {
    bounds::check_name(Field::AccountName, name)?;
    if account(step, &AccountName::Name(name.to_owned()))?.is_some() {
        return Err(Reason::EntityExists(Entity::AccountNamed {
            name: name.to_owned(),
        })
        .into());
    }
    if let Some(email) = email {
        bounds::check_name(Field::Email, email)?;
        if account(step, &AccountName::Email(email.to_owned()))?.is_some() {
            return Err(Reason::EntityExists(Entity::AccountWithEmail {
                email: email.to_owned(),
            })
            .into());
        }
    }
    quota::at_most(all(step)?.len() + 1, quota::ACCOUNTS_MAX, Quota::Accounts)?;
    let last = AccountId::of(entities::indexed(step, keys::LAST_ACCOUNT)?.unwrap_or(ROOT_USER));
    let row = AccountRow {
        account: AccountId(last.0 + 1),
        name: name.to_owned(),
        email: email.map(str::to_owned),
        created: key.now,
    };
    if row.account >= AccountId::ANONYMOUS {
        return Err(Reason::Quota(Quota::AccountIds, last.0).into());
    }
    let root = EntityRow {
        created: key.now,
        ..EntityRow::bare_user(row.account.root(), ROOT_NAME)
    };
    for entry in entries(&row).chain([Bytes::from_static(keys::LAST_ACCOUNT)]) {
        step.put_bytes(Column::Users, entry, keys::value(root.id));
    }
    step.put(Column::Users, keys::account(row.account), &row);
    change::apply(step, &root, &Change::AddKey(key.clone()))?;
    Ok(IdentityReply::Created(root.id))
}

/// Deletes entities in the order of their kinds, so that no remaining entity references a deleted one.
pub(super) fn delete(step: &mut Step<'_>, account: AccountId) -> Result<IdentityReply, TransitionError> {
    let row = non_first_account(step, account)?;
    if bucket::count_in_account(step, account)? > 0 {
        return Err(Reason::EntityInUse(Dependency::Buckets).into());
    }
    crate::namespace::grants::forget_account(step, account);
    let mut ids = entities::ids(step, &keys::of_account(account))?;
    ids.push(account.root());
    for id in ids.iter().take(quota::ENTITIES_PER_STEP) {
        let entity = entities::referenced(step, *id)?;
        entities::delete_entity(step, &entity);
    }
    if ids.len() > quota::ENTITIES_PER_STEP {
        return Ok(IdentityReply::More);
    }
    if step.level >= LIMITS_LEVEL {
        step.delete(Column::Buckets, account_quota(account));
        step.delete(Column::Users, reservation_limit(LimitScope::Account(account)));
    }
    if step.level >= RATE_LIMITS_LEVEL {
        step.delete(Column::Buckets, account_rate_limit(account));
    }
    for key in entries(&row).chain([keys::account(account)]) {
        step.delete(Column::Users, key);
    }
    Ok(IdentityReply::Done)
}

pub(super) fn replace_root_key(
    step: &mut Step<'_>,
    account: AccountId,
    key: &NewKey,
) -> Result<IdentityReply, TransitionError> {
    non_first_account(step, account)?;
    let before = entities::referenced(step, account.root())?;
    for (access_key, _) in before.keys() {
        user::delete_access_key(step, access_key)?;
    }
    let root = entities::referenced(step, account.root())?;
    change::apply(step, &root, &Change::AddKey(key.clone()))
}

pub(super) fn create_user(
    step: &mut Step<'_>,
    account: AccountId,
    name: &str,
    policy: &UserPolicy,
    key: &NewKey,
) -> Result<IdentityReply, TransitionError> {
    let new = EntityRow {
        created: key.now,
        ..EntityRow::bare_user(account.root(), name)
    };
    let row = entities::create(step, account, &new)?;
    user::set_policy(step, row.id, policy)?;
    change::apply(step, &row, &Change::AddKey(key.clone()))?;
    Ok(IdentityReply::Created(row.id))
}

/// Returns an account's row. Rejects the first account.
fn non_first_account(rows: &dyn Read, account: AccountId) -> Result<AccountRow, TransitionError> {
    if account == AccountId::FIRST {
        return Err(IdentityReason::FirstAccount.into());
    }
    let row = rows.row(Column::Users, &keys::account(account))?;
    row.ok_or_else(|| Reason::EntityMissing(Entity::Account { id: account }).into())
}

fn entries(row: &AccountRow) -> impl Iterator<Item = Bytes> {
    std::iter::once(keys::account_by_name(&row.name)).chain(row.email.as_deref().map(keys::account_by_email))
}
