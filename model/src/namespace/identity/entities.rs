//! Reads and writes entities, and maintains their index entries, their access keys, and the settings versions
//! of users and roles.

use super::name_stamps::{self, PolicyOwner};
use super::{Detail, EntityRow, KeyState, Kind, Link, PolicyName, ROOT_NAME, keys, quota};
use crate::cluster_time::WallTime;
use crate::fat::cluster;
use crate::ids::{AccountId, UserId};
use crate::levels::{LIMITS_LEVEL, OPERATORS_LEVEL, SIGN_OUTS_LEVEL};
use crate::namespace::keys as user_keys;
use crate::namespace::rows::{AccessKeyRow, LimitScope, UserPolicy, UserRow};
use crate::rejection::{Entity, IdentityReason, Quota, Reason};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError};
use bytes::Bytes;
use std::collections::BTreeSet;

/// Looks up an entity by name, ignoring case. A user that IAM has never modified is found only by its exact
/// name. Never returns a root user.
pub fn find(
    rows: &dyn Read,
    account: AccountId,
    kind: Kind,
    name: &str,
) -> Result<Option<UserId>, StoreError> {
    if name.contains('\0') {
        return Ok(None);
    }
    if kind == Kind::User {
        let exact = indexed(rows, &user_keys::user_by_name(&keys::qualified(account, name)))?;
        if exact.is_some_and(|id| AccountId::of(id) == account) {
            return Ok(exact);
        }
    }
    Ok(ids(rows, &keys::named(account, kind, name))?.first().copied())
}

/// Returns whether a user has an `EntityRow` in addition to its `UserRow`.
pub(in crate::namespace) fn is_managed(rows: &dyn Read, user: UserId) -> Result<bool, StoreError> {
    Ok(rows.get(Column::Users, &keys::entity(user))?.is_some())
}

/// Whether the operator created this user in the first account. Only their entities have the date 0.
pub(in crate::namespace) fn is_operator_created(rows: &dyn Read, user: UserId) -> Result<bool, StoreError> {
    Ok(AccountId::of(user) == AccountId::FIRST
        && outline(rows, user)?.is_some_and(|row| row.created == WallTime(0)))
}

/// Removes an access key that the operator has deleted from the user's entity row.
pub(in crate::namespace) fn remove_key(
    step: &mut Step<'_>,
    user: UserId,
    access_key: &str,
) -> Result<(), StoreError> {
    if let Some(mut row) = step.row::<EntityRow>(Column::Users, &keys::entity(user))?
        && let Detail::User(detail) = &mut row.detail
    {
        detail.keys.remove(access_key);
        step.put(Column::Users, keys::entity(user), &row);
    }
    Ok(())
}

/// Returns the ID that an index entry points to.
pub(super) fn indexed(rows: &dyn Read, key: &[u8]) -> Result<Option<UserId>, StoreError> {
    rows.get(Column::Users, key)?
        .map(|value| keys::id(&value))
        .transpose()
}

/// Returns the IDs that the index entries with this prefix point to. Account quotas bound their number.
pub(super) fn ids(rows: &dyn Read, prefix: &[u8]) -> Result<Vec<UserId>, StoreError> {
    let range = KeyRange::prefix(prefix);
    let found = rows.raw_rows(Column::Users, &range, Direction::Forward, usize::MAX)?;
    found.iter().map(|(_, id)| keys::id(id)).collect()
}

/// Returns an entity. For a user without an `EntityRow`, the result omits the access keys.
pub(super) fn outline(rows: &dyn Read, id: UserId) -> Result<Option<EntityRow>, StoreError> {
    if let Some(row) = rows.row(Column::Users, &keys::entity(id))? {
        return Ok(Some(row));
    }
    let user: Option<UserRow> = rows.row(Column::Users, &user_keys::user(id))?;
    Ok(user.map(|user| EntityRow::bare_user(id, &user.name)))
}

/// Like [`outline`], for an entity that another row references and that must therefore exist.
pub(super) fn referenced(rows: &dyn Read, id: UserId) -> Result<EntityRow, StoreError> {
    outline(rows, id)?
        .ok_or_else(|| StoreError::Inconsistent(format!("a row refers to {id}, which does not exist")))
}

/// Returns a complete entity. For a user without an `EntityRow`, this scans all access keys to find the
/// user's.
pub(super) fn load(rows: &dyn Read, id: UserId) -> Result<Option<EntityRow>, StoreError> {
    let mut found = outline(rows, id)?;
    if let Some(Detail::User(user)) = found.as_mut().map(|row| &mut row.detail)
        && !is_managed(rows, id)?
    {
        let prefix = user_keys::access_key("");
        let all = rows.rows::<AccessKeyRow>(Column::Users, &KeyRange::prefix(&prefix), usize::MAX)?;
        for (key, _) in all.iter().filter(|(_, row)| row.user == id) {
            let state = KeyState {
                is_active: true,
                created: WallTime(0),
            };
            user.keys
                .insert(String::from_utf8_lossy(&key[prefix.len()..]).into_owned(), state);
        }
    }
    Ok(found)
}

/// Returns the account's own managed policy with exactly this name and path.
pub(super) fn policy(
    rows: &dyn Read,
    account: AccountId,
    name: &PolicyName,
) -> Result<Option<EntityRow>, StoreError> {
    let found = find(rows, account, Kind::Policy, name.name())?;
    let row = found.map(|id| referenced(rows, id)).transpose()?;
    Ok(row.filter(|row| row.policy_name() == *name))
}

/// Returns the key of the `UserRow` of a user or role.
pub(super) fn actor_key(row: &EntityRow) -> Option<Bytes> {
    match row.kind() {
        Kind::User => Some(user_keys::user(row.id)),
        Kind::Role => Some(keys::role(row.id)),
        Kind::Group | Kind::Policy | Kind::Provider => None,
    }
}

/// Returns the link by which other entities reference a group or a managed policy.
pub(super) fn link_to(row: &EntityRow) -> Option<Link> {
    match row.kind() {
        Kind::Group => Some(Link::Member(row.id)),
        Kind::Policy => Some(Link::Uses(row.policy_name())),
        Kind::User | Kind::Role | Kind::Provider => None,
    }
}

/// Creates an entity from `new`, with a newly allocated ID.
pub(super) fn create(
    step: &mut Step<'_>,
    account: AccountId,
    new: &EntityRow,
) -> Result<EntityRow, TransitionError> {
    super::require_account(step, account)?;
    if new.keys().next().is_some() || new.groups().next().is_some() {
        return Err(IdentityReason::NewUserNotEmpty.into());
    }
    let row = EntityRow {
        id: super::numbers::mint(step, account)?,
        revision: 0,
        ..new.clone()
    };
    save(step, None, &row)?;
    if row.kind() == Kind::Role {
        name_stamps::stamp_policy(step, PolicyOwner::Role(row.id))?;
    }
    Ok(row)
}

/// Writes an entity after checking that it is within all limits and that the policies it references exist.
/// `before` is its previous row.
pub(super) fn save(
    step: &mut Step<'_>,
    before: Option<&EntityRow>,
    row: &EntityRow,
) -> Result<(), TransitionError> {
    let (account, kind) = (row.account(), row.kind());
    quota::check(row)?;
    if !row.is_root() && before.is_none_or(|before| before.name != row.name) {
        check_name_is_free(step, row)?;
    }
    if !is_managed(step, row.id)? {
        let count = ids(step, &keys::of_kind(account, kind))?.len();
        quota::at_most(
            count + 1,
            quota::per_account(kind),
            Quota::Entities { kind: kind.into() },
        )?;
    }
    for name in row.attached.iter().chain(&row.boundary) {
        if matches!(name, PolicyName::Own { .. }) && policy(step, account, name)?.is_none() {
            return Err(Reason::EntityMissing(Entity::Policy {
                name: name.name().to_owned(),
            })
            .into());
        }
    }
    let is_new_name = before.is_none_or(|before| before.name != row.name || before.path != row.path);
    if is_new_name && matches!(kind, Kind::User | Kind::Role) {
        name_stamps::stamp_name(step, row.id)?;
    }
    let entries = keys::entries(row);
    if let Some(before) = before {
        for stale in keys::entries(before).difference(&entries) {
            step.delete(Column::Users, stale.clone());
        }
    }
    for entry in entries {
        step.put_bytes(Column::Users, entry, keys::value(row.id));
    }
    step.put(Column::Users, keys::entity(row.id), row);
    bump_versions(step, row, &mut BTreeSet::new())
}

fn check_name_is_free(rows: &dyn Read, row: &EntityRow) -> Result<(), TransitionError> {
    let (account, kind) = (row.account(), row.kind());
    let mut holders = ids(rows, &keys::named(account, kind, &row.name))?;
    if kind == Kind::User {
        holders.extend(indexed(
            rows,
            &user_keys::user_by_name(&keys::qualified(account, &row.name)),
        )?);
    }
    let is_reserved = kind == Kind::User && matches!(row.name.as_str(), ROOT_NAME | "anonymous");
    if is_reserved || holders.iter().any(|id| *id != row.id) {
        return Err(Reason::EntityExists(Entity::Named {
            kind: kind.into(),
            name: row.name.clone(),
        })
        .into());
    }
    Ok(())
}

/// Increments the settings version of each user and role whose permissions depend on this entity, once each.
/// The recursion is at most two links deep: from a policy to a group to a user.
fn bump_versions(
    step: &mut Step<'_>,
    row: &EntityRow,
    visited: &mut BTreeSet<UserId>,
) -> Result<(), TransitionError> {
    if let Some(key) = actor_key(row) {
        let before: Option<UserRow> = step.row(Column::Users, &key)?;
        let (policy, version) = before.map_or((UserPolicy::None, 0), |it| (it.policy, it.settings_version));
        let user = UserRow {
            user: row.id,
            name: keys::qualified(row.account(), &row.name),
            policy,
            settings_version: cluster::next_settings_version(step, version)?,
        };
        step.put(Column::Users, key, &user);
    }
    if let Some(link) = link_to(row) {
        for id in ids(step, &keys::linked(row.account(), &link))? {
            if visited.insert(id) {
                let dependent = referenced(step, id)?;
                bump_versions(step, &dependent, visited)?;
            }
        }
    }
    Ok(())
}

/// Deletes an entity and all rows that belong to it. No other entity may reference it.
pub(super) fn delete_entity(step: &mut Step<'_>, row: &EntityRow) {
    for (access_key, _) in row.keys() {
        super::key_use::delete_key_rows(step, access_key);
    }
    if step.level >= LIMITS_LEVEL && row.kind() == Kind::User {
        step.delete(
            Column::Users,
            user_keys::reservation_limit(LimitScope::User(row.id)),
        );
    }
    if step.level >= OPERATORS_LEVEL && row.account() == AccountId::FIRST {
        step.delete(Column::Users, keys::admin_rights(row.id));
        step.delete(Column::Users, keys::user_created(row.id));
    }
    if step.level >= SIGN_OUTS_LEVEL {
        step.delete(Column::Users, keys::sign_outs(row.id));
    }
    name_stamps::forget_entity(step, row.id);
    for key in keys::entries(row).into_iter().chain(actor_key(row)) {
        step.delete(Column::Users, key);
    }
    step.delete(Column::Users, keys::entity(row.id));
}

/// Deletes a user even if it has keys, policies or groups.
pub(crate) fn delete_user(step: &mut Step<'_>, user: UserId) -> Result<(), StoreError> {
    if let Some(row) = load(step, user)? {
        delete_entity(step, &row);
    }
    Ok(())
}

/// Returns whether a user or another entity has this ID.
pub(crate) fn exists(rows: &dyn Read, id: UserId) -> Result<bool, StoreError> {
    Ok(outline(rows, id)?.is_some())
}
