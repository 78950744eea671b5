//! Changes to an existing entity.

use super::name_stamps::{self, PolicyOwner};
use super::{Detail, EntityRow, KeyState, Kind, NewKey, PolicyName, PolicyVersion, entities, keys};
use crate::ids::UserId;
use crate::namespace::rows::{AccessKeyRow, UserPolicy};
use crate::namespace::{bounds, keys as user_keys, user};
use crate::rejection::{Dependency, Entity, Field, IdentityReason, Quota, Reason};
use crate::reply::IdentityReply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};

/// The name under which the policy in a `UserRow` appears among that user's inline policies. It can be read
/// and deleted through IAM.
pub const OPERATOR_POLICY: &str = "ullage-user-policy";

/// A change to one entity.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// Deletes the entity, provided that it has no keys, groups, policies or non-default versions and that
    /// nothing references it.
    Delete,
    /// Changes the name and path of a user or group.
    Rename { name: String, path: String },
    /// Adds tags, replacing those with the same keys.
    Tag(Vec<(String, String)>),
    /// Removes the tags with these keys.
    Untag(Vec<String>),
    /// Sets an inline policy.
    PutInline { name: String, document: String },
    /// Deletes the inline policy with this name.
    DeleteInline(String),
    /// Attaches a managed policy.
    Attach(PolicyName),
    /// Detaches a managed policy.
    Detach(PolicyName),
    /// Sets or deletes the permissions boundary.
    SetBoundary(Option<PolicyName>),
    /// Adds a user to this group.
    Join(UserId),
    /// Removes a user from this group.
    Leave(UserId),
    /// Adds an access key to a user.
    AddKey(NewKey),
    /// Activates or deactivates an access key.
    SetKeyActive(String, bool),
    /// Deletes an access key.
    DeleteKey(String),
    /// Replaces a role's trust policy.
    SetTrust(String),
    /// Updates the fields of a role that are set.
    UpdateRole {
        description: Option<String>,
        /// The maximum session duration.
        session_seconds_max: Option<u32>,
    },
    /// Adds a version to a managed policy.
    AddVersion {
        version: PolicyVersion,
        /// Whether the new version becomes the default.
        as_default: bool,
    },
    /// Sets the default version of a managed policy.
    SetDefaultVersion(u32),
    /// Deletes a policy version other than the default.
    DeleteVersion(u32),
    /// Adds an audience to a provider.
    AddClientId(String),
    /// Removes an audience from a provider.
    RemoveClientId(String),
    /// Replaces a provider's thumbprints.
    SetThumbprints(Vec<String>),
}

pub(super) fn apply(
    step: &mut Step<'_>,
    before: &EntityRow,
    change: &Change,
) -> Result<IdentityReply, TransitionError> {
    let is_key_change = matches!(
        change,
        Change::AddKey(_) | Change::SetKeyActive(..) | Change::DeleteKey(_)
    );
    if before.is_root() && !is_key_change {
        return Err(IdentityReason::RootUserChange.into());
    }
    let mut row = before.clone();
    let mut reply = IdentityReply::Done;
    match change {
        Change::Delete => {
            check_unused(step, before)?;
            entities::delete_entity(step, before);
            return Ok(reply);
        }
        Change::Rename { name, path } if matches!(row.kind(), Kind::User | Kind::Group) => {
            row.name.clone_from(name);
            row.path.clone_from(path);
        }
        Change::Tag(tags) => {
            row.tags
                .retain(|(key, _)| !tags.iter().any(|(new, _)| new.eq_ignore_ascii_case(key)));
            row.tags.extend_from_slice(tags);
        }
        Change::Untag(removed_keys) => row
            .tags
            .retain(|(key, _)| !removed_keys.iter().any(|it| it.eq_ignore_ascii_case(key))),
        Change::PutInline { name, .. } if name == OPERATOR_POLICY => {
            return Err(IdentityReason::OperatorPolicy {
                name: name.to_owned(),
            }
            .into());
        }
        Change::PutInline { name, document } => {
            row.inline.insert(name.clone(), document.clone());
        }
        Change::DeleteInline(name)
            if name == OPERATOR_POLICY && operator_policy(step, before)? != UserPolicy::None =>
        {
            user::set_policy(step, row.id, &UserPolicy::None)?;
        }
        Change::DeleteInline(name) => {
            row.inline
                .remove(name)
                .ok_or_else(|| Reason::EntityMissing(Entity::InlinePolicy { name: name.clone() }))?;
        }
        Change::Attach(name) => {
            row.attached.insert(name.clone());
        }
        Change::Detach(name) => {
            row.attached.take(name).ok_or_else(|| {
                Reason::EntityMissing(Entity::AttachedPolicy {
                    name: name.name().to_owned(),
                })
            })?;
        }
        Change::SetBoundary(name) => row.boundary.clone_from(name),
        _ => reply = apply_by_kind(step, &mut row, change)?,
    }
    if (&row.name, &row.path, &row.tags, &row.boundary)
        != (&before.name, &before.path, &before.tags, &before.boundary)
    {
        row.revision += 1;
    }
    entities::save(step, Some(before), &row)?;
    Ok(reply)
}

fn apply_by_kind(
    step: &mut Step<'_>,
    row: &mut EntityRow,
    change: &Change,
) -> Result<IdentityReply, TransitionError> {
    let (account, kind) = (row.account(), row.kind());
    match (&mut row.detail, change) {
        (Detail::User(user), Change::Join(group)) => {
            let found = entities::outline(step, *group)?;
            if !found.is_some_and(|it| it.kind() == Kind::Group && it.account() == account) {
                return Err(Reason::EntityMissing(Entity::Group).into());
            }
            user.groups.insert(*group);
        }
        (Detail::User(user), Change::Leave(group)) => {
            user.groups.remove(group);
        }
        (Detail::User(user), Change::AddKey(key)) => {
            user.keys
                .insert(key.access_key.clone(), put_key(step, row.id, key)?);
        }
        (Detail::User(user), Change::SetKeyActive(key, is_active)) => {
            user.keys.get_mut(key).ok_or_else(|| missing_key(key))?.is_active = *is_active;
        }
        (Detail::User(user), Change::DeleteKey(key)) => {
            user.keys.remove(key).ok_or_else(|| missing_key(key))?;
            super::key_use::delete_key_rows(step, key);
        }
        (Detail::Role(role), Change::SetTrust(trust)) => {
            role.trust.clone_from(trust);
            name_stamps::stamp_policy(step, PolicyOwner::Role(row.id))?;
        }
        (
            Detail::Role(role),
            Change::UpdateRole {
                description,
                session_seconds_max,
            },
        ) => {
            role.session_seconds_max = session_seconds_max.unwrap_or(role.session_seconds_max);
            if let Some(description) = description {
                row.description.clone_from(description);
            }
        }
        (Detail::Policy(policy), Change::AddVersion { version, as_default }) => {
            let used_up = || Reason::Quota(Quota::PolicyVersionIds, u32::MAX.into());
            policy.last = policy.last.checked_add(1).ok_or_else(used_up)?;
            policy.versions.insert(policy.last, version.clone());
            if *as_default {
                policy.default = policy.last;
            }
            return Ok(IdentityReply::Version(policy.last));
        }
        (Detail::Policy(policy), Change::SetDefaultVersion(number)) => policy.default = *number,
        (Detail::Policy(policy), Change::DeleteVersion(number)) => {
            if policy.default == *number {
                return Err(Reason::EntityInUse(Dependency::DefaultVersion).into());
            }
            policy
                .versions
                .remove(number)
                .ok_or(Reason::EntityMissing(Entity::PolicyVersion { number: *number }))?;
        }
        (Detail::Provider(provider), Change::AddClientId(id)) => {
            provider.client_ids.insert(id.clone());
        }
        (Detail::Provider(provider), Change::RemoveClientId(id)) => {
            provider.client_ids.remove(id);
        }
        (Detail::Provider(provider), Change::SetThumbprints(all)) => provider.thumbprints.clone_from(all),
        _ => return Err(IdentityReason::ChangeNotApplicable { kind: kind.into() }.into()),
    }
    Ok(IdentityReply::Done)
}

fn put_key(step: &mut Step<'_>, user: UserId, new: &NewKey) -> Result<KeyState, TransitionError> {
    bounds::check_name(Field::AccessKey, &new.access_key)?;
    bounds::check_wrapped_key(&new.sealed_secret)?;
    let key = user_keys::access_key(&new.access_key);
    if step.get(Column::Users, &key)?.is_some() {
        return Err(Reason::EntityExists(Entity::AccessKey {
            id: new.access_key.clone(),
        })
        .into());
    }
    step.put(
        Column::Users,
        key,
        &AccessKeyRow {
            user,
            sealed_secret: new.sealed_secret.clone(),
        },
    );
    Ok(KeyState {
        is_active: true,
        created: new.now,
    })
}

/// Returns the policy that the operator set for a user, or `UserPolicy::None` for other kinds of entities.
pub(super) fn operator_policy(rows: &dyn Read, row: &EntityRow) -> Result<UserPolicy, StoreError> {
    match row.kind() {
        Kind::User => Ok(user::by_id(rows, row.id)?.policy),
        _ => Ok(UserPolicy::None),
    }
}

fn check_unused(rows: &dyn Read, row: &EntityRow) -> Result<(), TransitionError> {
    let is_referenced = match entities::link_to(row) {
        Some(link) => !entities::ids(rows, &keys::linked(row.account(), &link))?.is_empty(),
        None => false,
    };
    let has_inline = !row.inline.is_empty() || operator_policy(rows, row)? != UserPolicy::None;
    let has_versions = matches!(&row.detail, Detail::Policy(policy) if policy.versions.len() > 1);
    let obstacles = [
        (row.keys().next().is_some(), Dependency::AccessKeys),
        (row.groups().next().is_some(), Dependency::Groups),
        (has_inline, Dependency::InlinePolicies),
        (!row.attached.is_empty(), Dependency::AttachedPolicies),
        (is_referenced && row.kind() == Kind::Group, Dependency::Members),
        (is_referenced, Dependency::Attachments),
        (has_versions, Dependency::OtherVersions),
    ];
    match obstacles.into_iter().find(|(applies, _)| *applies) {
        Some((_, dependency)) => Err(Reason::EntityInUse(dependency).into()),
        None => Ok(()),
    }
}

fn missing_key(id: &str) -> Reason {
    Reason::EntityMissing(Entity::AccessKey { id: id.to_owned() })
}
