//! *Operators*: users of the first account that have rights to the admin API.
//!
//! The rights are a row of their own, keyed by the user's ID. No policy can express them, and a new user with
//! the same name does not inherit them. Every long-term key of the user carries them, so IAM permissions must
//! not suffice to control those keys.

use super::{Change, keys};
use crate::codec::versioned;
use crate::ids::{AccountId, UserId};
use crate::namespace::keys as user_keys;
use crate::namespace::rows::{ROOT_USER, UserRow};
use crate::rejection::Rejection;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A user's rights to the admin API, in ascending order. `None` is not stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum AdminRights {
    #[default]
    None,
    ReadOnly,
    Full,
}

versioned!(AdminRights);

/// Replaces a user's admin rights.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SetAdminRights {
    /// Must still have full rights, so that a request in flight cannot undo its sender's revocation.
    pub caller: UserId,
    pub user: UserId,
    /// The user's settings version when the gateway read its keys. It is checked only if the rights increase,
    /// so that a user cannot evade a revocation by changing its keys.
    pub settings_version: u64,
    pub rights: AdminRights,
}

impl Change {
    /// Whether `actor` must not make this change if `entity` is an operator. Renaming is included because
    /// rights are revoked, and requests are logged, by name.
    #[must_use]
    pub fn is_denied_on_operator(&self, actor: UserId, entity: UserId) -> bool {
        match self {
            Self::AddKey(_) | Self::SetKeyActive(..) | Self::DeleteKey(_) => {
                actor != ROOT_USER && actor != entity
            }
            Self::Rename { .. } | Self::Delete => actor != ROOT_USER,
            _ => false,
        }
    }
}

pub(crate) fn set(step: &mut Step<'_>, command: &SetAdminRights) -> Result<(), TransitionError> {
    let row: Option<UserRow> = step.row(Column::Users, &user_keys::user(command.user))?;
    let row = row
        .filter(|row| AccountId::of(row.user) == AccountId::FIRST)
        .ok_or(Rejection::NoSuchUser)?;
    let is_increase = command.rights > rights(step, row.user)?;
    if rights(step, command.caller)? != AdminRights::Full
        || (is_increase && row.settings_version != command.settings_version)
    {
        return Err(Rejection::StaleSettings.into());
    }
    let stored = (command.rights != AdminRights::None).then_some(&command.rights);
    step.put_or_delete(Column::Users, keys::admin_rights(row.user), stored);
    Ok(())
}

pub(crate) fn rights(rows: &dyn Read, user: UserId) -> Result<AdminRights, StoreError> {
    if user == ROOT_USER {
        return Ok(AdminRights::Full);
    }
    Ok(rows
        .row::<AdminRights>(Column::Users, &keys::admin_rights(user))?
        .unwrap_or_default())
}

pub(super) fn all(rows: &dyn Read) -> Result<BTreeMap<UserId, AdminRights>, StoreError> {
    rows.rows::<AdminRights>(Column::Users, &KeyRange::prefix(keys::ADMIN_RIGHTS), usize::MAX)?
        .into_iter()
        .map(|(key, rights)| Ok((keys::id(&key[keys::ADMIN_RIGHTS.len()..])?, rights)))
        .collect()
}
