//! Records whether a user or role already had its name when a bucket or trust policy was saved.
//!
//! Policies are stored as text, and a name in them can pass to another entity. A counter therefore advances whenever a user or
//! role is created or renamed. The entity is stamped with the new value, and a policy with the value at which it is saved. An
//! entity whose stamp is higher than the policy's is not the one that the policy's author meant.
//!
//! A missing stamp is 0, so entities and policies from before format level 8 keep matching each other. Stamps are deleted with
//! their owners, and include the epoch, so that they also increase across a restore.

use super::{Detail, Kind, entities, keys};
use crate::fat::cluster;
use crate::ids::{AccountId, BucketId, UserId};
use crate::levels::NAME_STAMPS_LEVEL;
use crate::namespace::document;
use crate::namespace::rows::BucketDocumentKind;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The resource that a policy with principals belongs to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PolicyOwner {
    Bucket(BucketId),
    Role(UserId),
}

/// The users and roles that a policy names. The policy's size limit bounds their number.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NamesInPolicy {
    owner: PolicyOwner,
    /// Prevents the use of a replaced text with its successor's stamp.
    text_digest: [u8; 32],
    names: Vec<(AccountId, Kind, String)>,
}

impl NamesInPolicy {
    #[must_use]
    pub fn new(owner: PolicyOwner, text: &str, names: Vec<(AccountId, Kind, String)>) -> Self {
        Self {
            owner,
            text_digest: digest(text),
            names,
        }
    }
}

/// The current holder of a name in a policy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameHolder {
    None,
    /// This entity had the name when the policy was saved.
    Original(UserId),
    /// The holder got the name afterwards.
    Later,
}

/// Returns the holder of each name, or `None` if the policy has been replaced or deleted.
pub(super) fn holders(rows: &dyn Read, query: &NamesInPolicy) -> Result<Option<Vec<NameHolder>>, StoreError> {
    let text = match query.owner {
        PolicyOwner::Bucket(bucket) => document::get(rows, bucket, BucketDocumentKind::Policy)?,
        PolicyOwner::Role(role) => match entities::outline(rows, role)?.map(|row| row.detail) {
            Some(Detail::Role(role)) => Some(role.trust),
            _ => None,
        },
    };
    if text.as_deref().map(digest) != Some(query.text_digest) {
        return Ok(None);
    }
    let saved = of_policy(rows, query.owner)?;
    let mut holders = Vec::new();
    for (account, kind, name) in &query.names {
        holders.push(match entities::find(rows, *account, *kind, name)? {
            Some(id) if read(rows, &keys::name_stamp(id))? <= saved => NameHolder::Original(id),
            Some(_) => NameHolder::Later,
            None => NameHolder::None,
        });
    }
    Ok(Some(holders))
}

/// Records that a user or role has a new name or path.
pub(in crate::namespace) fn stamp_name(step: &mut Step<'_>, id: UserId) -> Result<(), TransitionError> {
    if step.level >= NAME_STAMPS_LEVEL {
        let stamp = cluster::next_settings_version(step, current(step)?)?;
        write(step, Bytes::from_static(keys::LAST_STAMP), stamp);
        write(step, keys::name_stamp(id), stamp);
    }
    Ok(())
}

/// Records that a policy is being saved. Returns whether its stamp changed.
pub(in crate::namespace) fn stamp_policy(
    step: &mut Step<'_>,
    owner: PolicyOwner,
) -> Result<bool, StoreError> {
    let stamp = current(step)?;
    set_of_policy(step, owner, stamp)
}

pub(in crate::namespace) fn of_policy(rows: &dyn Read, owner: PolicyOwner) -> Result<u64, StoreError> {
    read(rows, &keys::policy_stamp(owner))
}

/// Returns whether the stamp changed. Below the format level, all stamps are 0, so nothing is written.
pub(in crate::namespace) fn set_of_policy(
    step: &mut Step<'_>,
    owner: PolicyOwner,
    stamp: u64,
) -> Result<bool, StoreError> {
    let differs = of_policy(step, owner)? != stamp;
    if differs {
        write(step, keys::policy_stamp(owner), stamp);
    }
    Ok(differs)
}

pub(super) fn forget_entity(step: &mut Step<'_>, id: UserId) {
    if step.level >= NAME_STAMPS_LEVEL {
        step.delete(Column::Users, keys::name_stamp(id));
        step.delete(Column::Users, keys::policy_stamp(PolicyOwner::Role(id)));
    }
}

fn digest(text: &str) -> [u8; 32] {
    *blake3::hash(text.as_bytes()).as_bytes()
}

fn current(rows: &dyn Read) -> Result<u64, StoreError> {
    read(rows, keys::LAST_STAMP)
}

/// Stamps are encoded like the IDs in index entries.
fn read(rows: &dyn Read, key: &[u8]) -> Result<u64, StoreError> {
    Ok(entities::indexed(rows, key)?.map_or(0, |stamp| stamp.0))
}

fn write(step: &mut Step<'_>, key: Bytes, stamp: u64) {
    match stamp {
        0 => step.delete(Column::Users, key),
        _ => step.put_bytes(Column::Users, key, keys::value(UserId(stamp))),
    }
}
