//! Users and access keys.

use crate::fat::cluster;
use crate::ids::{AccountId, UserId};
use crate::levels::FEATURES_LEVEL;
use crate::limits::USER_POLICY_BYTES_MAX;
use crate::namespace::rows::{AccessKeyRow, UserPolicy, UserRow, WrappedKey};
use crate::namespace::{bounds, identity, keys};
use crate::rejection::{Field, IdentityReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Creates a user with its first access key.
///
/// # Errors
/// Returns `UserExists` if the name or access key is taken, and `Invalid` for an invalid argument.
pub fn create(
    step: &mut Step<'_>,
    name: &str,
    policy: &UserPolicy,
    access_key: &str,
    sealed_secret: &WrappedKey,
) -> Result<Reply, TransitionError> {
    bounds::check_name(Field::UserName, name)?;
    bounds::check_name(Field::AccessKey, access_key)?;
    bounds::check_wrapped_key(sealed_secret)?;
    check_policy(policy)?;
    if step.get(Column::Users, &keys::user_by_name(name))?.is_some() {
        return Err(Rejection::UserExists(name.to_owned()).into());
    }
    if step.get(Column::Users, &keys::access_key(access_key))?.is_some() {
        return Err(Rejection::UserExists(access_key.to_owned()).into());
    }
    let user = mint(step)?;
    let row = UserRow {
        user,
        name: name.to_owned(),
        policy: policy.clone(),
        settings_version: cluster::next_settings_version(step, 0)?,
    };
    let key_row = AccessKeyRow {
        user,
        sealed_secret: sealed_secret.clone(),
    };
    step.put(Column::Users, keys::user(user), &row);
    step.put_number(Column::Users, keys::user_by_name(name), user.0);
    step.put(Column::Users, keys::access_key(access_key), &key_row);
    identity::name_stamps::stamp_name(step, user)?;
    Ok(Reply::User(user))
}

/// Allocates a user id in the first account.
///
/// # Errors
/// Returns `Invalid` if the epoch has reached the bit that marks the ids of other accounts.
pub(super) fn mint(step: &mut Step<'_>) -> Result<UserId, TransitionError> {
    let user = UserId(cluster::mint(step, |counters| &mut counters.user)?);
    if step.level >= FEATURES_LEVEL && AccountId::of(user) != AccountId::FIRST {
        return Err(IdentityReason::UserIdsExhausted.into());
    }
    Ok(user)
}

/// Sets a user's policy. Setting the same policy again has no effect.
///
/// # Errors
/// `NoSuchUser`, `Invalid`.
pub fn set_policy(step: &mut Step<'_>, user: UserId, policy: &UserPolicy) -> Result<Reply, TransitionError> {
    check_policy(policy)?;
    let key = keys::user(user);
    let mut row: UserRow = step.row(Column::Users, &key)?.ok_or(Rejection::NoSuchUser)?;
    if user == AccountId::of(user).root() {
        return Err(IdentityReason::RootUserPolicy.into());
    }
    if row.policy != *policy {
        row.policy = policy.clone();
        row.settings_version = cluster::next_settings_version(step, row.settings_version)?;
        step.put(Column::Users, key, &row);
    }
    Ok(Reply::Done)
}

/// Checks only the policy's length. The gateway validates its contents.
fn check_policy(policy: &UserPolicy) -> Result<(), Rejection> {
    match policy {
        UserPolicy::Document(text) if !(1..=USER_POLICY_BYTES_MAX).contains(&text.len()) => {
            Err(IdentityReason::UserPolicyLength { bytes: text.len() }.into())
        }
        _ => Ok(()),
    }
}

/// Replaces the secret of one of the user's access keys. Writes that were authorized with the old secret become stale.
pub(super) fn replace_secret(
    step: &mut Step<'_>,
    user: UserId,
    new: &identity::NewKey,
) -> Result<(), TransitionError> {
    bounds::check_wrapped_key(&new.sealed_secret)?;
    let key = keys::access_key(&new.access_key);
    let stored: Option<AccessKeyRow> = step.row(Column::Users, &key)?;
    let mut key_row = stored
        .filter(|it| it.user == user)
        .ok_or(Rejection::NoSuchAccessKey)?;
    key_row.sealed_secret = new.sealed_secret.clone();
    step.put(Column::Users, key, &key_row);
    let mut row = by_id(step, user)?;
    row.settings_version = cluster::next_settings_version(step, row.settings_version)?;
    step.put(Column::Users, keys::user(user), &row);
    Ok(())
}

/// Deletes an access key but keeps its user. The user's settings version is incremented, so that requests
/// that a gateway authorized with the key are rejected as stale.
///
/// # Errors
/// `NoSuchAccessKey`.
pub fn delete_access_key(step: &mut Step<'_>, access_key: &str) -> Result<Reply, TransitionError> {
    let key = keys::access_key(access_key);
    let row: AccessKeyRow = step.row(Column::Users, &key)?.ok_or(Rejection::NoSuchAccessKey)?;
    let mut user = by_id(step, row.user)?;
    user.settings_version = cluster::next_settings_version(step, user.settings_version)?;
    identity::key_use::delete_key_rows(step, access_key);
    step.put(Column::Users, keys::user(row.user), &user);
    identity::remove_key(step, row.user, access_key)?;
    Ok(Reply::Done)
}

/// Returns an access key with its user. If the user's row does not describe all of its permissions, the
/// sealed secret is returned empty. A gateway that cannot query `IdentityQuery::Signer` for the rest then
/// accepts no requests with this key.
pub(crate) fn by_access_key(
    rows: &dyn Read,
    access_key: &str,
) -> Result<Option<(AccessKeyRow, UserRow)>, StoreError> {
    let Some(mut row) = rows.row::<AccessKeyRow>(Column::Users, &keys::access_key(access_key))? else {
        return Ok(None);
    };
    if identity::is_managed(rows, row.user)? {
        row.sealed_secret.bytes.clear();
    }
    let user = by_id(rows, row.user)?;
    Ok(Some((row, user)))
}

/// Returns the user that an access key belongs to.
///
/// # Errors
/// Fails if the store fails or the user does not exist.
pub(crate) fn by_id(rows: &dyn Read, user: UserId) -> Result<UserRow, StoreError> {
    rows.row(Column::Users, &keys::user(user))?.ok_or_else(|| {
        StoreError::Inconsistent(format!("an access key refers to {user}, which does not exist"))
    })
}
