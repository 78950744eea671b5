//! Compares access keys, users and the other entities, and keeps later revocations.
//!
//! A user that was deleted since may own restored data, so it returns without its keys. That also ends its temporary credentials
//! and console sessions, which are valid only with the key that obtained them. A role needs no key, so it is deleted again.

use super::access::{Access, may_have_effect};
use super::sentences::{Sentences, Subject};
use super::{CREATED, Comparer};
use crate::ids::UserId;
use crate::levels::{FEATURES_LEVEL, FIRST_FORMAT_LEVEL, SIGN_OUTS_LEVEL};
use crate::namespace::identity::{self, Change, EntityRow, EntityUpdate, Kind, ROOT_NAME, sign_outs};
use crate::namespace::rows::{AccessKeyRow, ROOT_USER, UserRow};
use crate::namespace::{keys, user};
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, KeyRange, Read, StoreError};
use std::collections::BTreeMap;

const UNKNOWN: &str =
    "No later state is readable, so Ullage cannot know which keys and permissions were revoked since.";
const WORKING_KEYS: &str =
    "Besides the root keys, {count} will work: {names}. Check with `ullage admin key list`.";
const ONLY_ROOT_KEYS: &str =
    "There are no access keys except the root keys. Roles and public buckets work as they did then.";
const DELETED_USERS: &str = "Accepting brings back {count} deleted since, with data and permissions but without any access key: \
    {names}.";
const REPLACED_SECRETS: &str = "Accepting deactivates {count} whose secret was replaced since: {names}. The earlier secret may have \
    leaked, and the later one may be an intruder's, so set a new secret before you activate such a key.";

/// Returns the sentences about access for a restore that has no later state to compare with.
pub(super) fn working_keys(rows: &dyn Read) -> Result<Vec<String>, StoreError> {
    let mut working = Sentences::default();
    for (id, row) in access_keys(rows)? {
        if identity::signer(rows, &id)?.is_some() {
            working.add(WORKING_KEYS, &key_subject(rows, &id, row.user)?);
        }
    }
    let working = working
        .into_text()
        .pop()
        .unwrap_or_else(|| ONLY_ROOT_KEYS.to_owned());
    Ok(vec![UNKNOWN.to_owned(), working])
}

impl Comparer<'_> {
    pub(super) fn compare_access_keys(&mut self) -> Result<(), StoreError> {
        let mut later = access_keys(self.later)?;
        for (id, row) in access_keys(self.restored)? {
            let subject = key_subject(self.restored, &id, row.user)?;
            // The ID of a deleted key can be given to another user.
            if later.get(&id).is_some_and(|now| now.user == row.user)
                && let Some(now) = later.remove(&id)
            {
                self.compare_remaining_key(&id, &subject, &row, &now)?;
            } else {
                self.keep("revocation", &subject, FIRST_FORMAT_LEVEL, |step| {
                    user::delete_access_key(step, &id)
                })?;
            }
        }
        for (id, now) in later {
            self.discarded
                .add(CREATED, &key_subject(self.later, &id, now.user)?);
        }
        Ok(())
    }

    fn compare_remaining_key(
        &mut self,
        id: &str,
        subject: &Subject,
        row: &AccessKeyRow,
        now: &AccessKeyRow,
    ) -> Result<(), StoreError> {
        if identity::signer(self.restored, id)?.is_none() {
            return Ok(());
        }
        let is_rewrapped = now.sealed_secret.kek != row.sealed_secret.kek;
        let is_replaced = !is_rewrapped && now != row;
        if is_replaced || identity::signer(self.later, id)?.is_none() {
            let is_kept = self.keep("revocation", subject, FIRST_FORMAT_LEVEL, |step| {
                if step.level < FEATURES_LEVEL {
                    // At these levels, a key cannot be inactive.
                    return user::delete_access_key(step, id).map(drop);
                }
                apply(step, row.user, Change::SetKeyActive(id.to_owned(), false))
            })?;
            if is_kept && is_replaced {
                self.kept.add(REPLACED_SECRETS, subject);
            }
        } else if is_rewrapped && user::by_id(self.later, row.user)? != user::by_id(self.restored, row.user)?
        {
            // Secrets under different KEKs cannot be compared, but replacing one changes the user's settings version.
            self.widen("secret, if it was replaced,", subject);
        }
        Ok(())
    }

    pub(super) fn compare_entities(&mut self) -> Result<(), StoreError> {
        self.keep_sign_outs(ROOT_USER, &Subject::new("user", ROOT_NAME))?;
        let mut later = entities(self.later)?;
        for (id, row) in entities(self.restored)? {
            let subject = entity_subject(&row);
            let later_access = match later.remove(&id) {
                Some(now) => {
                    self.keep_sign_outs(id, &subject)?;
                    self.keep_session_revocations(&subject, &row, &now)?;
                    Access::of_entity(self.later, &now)?
                }
                None if row.kind() == Kind::Role => {
                    self.keep("deletion", &subject, FEATURES_LEVEL, |step| {
                        identity::delete_user(step, id).map_err(TransitionError::Store)
                    })?;
                    continue;
                }
                None if row.kind() == Kind::User && self.is_descendant => {
                    self.kept.add(DELETED_USERS, &subject);
                    continue;
                }
                None => Access::default(),
            };
            let access = Access::of_entity(&self.step, &row)?;
            self.compare_access(&subject, &access, &later_access);
        }
        for now in later.values() {
            self.discarded.add(CREATED, &entity_subject(now));
        }
        Ok(())
    }

    fn keep_sign_outs(&mut self, id: UserId, subject: &Subject) -> Result<(), StoreError> {
        let before = sign_outs::load(self.restored, id)?.unwrap_or_default();
        let mut merged = before.clone();
        merged.merge(&sign_outs::load(self.later, id)?.unwrap_or_default());
        if merged != before {
            self.keep("console sign-outs", subject, SIGN_OUTS_LEVEL, |step| {
                sign_outs::record(step, id, &merged)
            })?;
        }
        Ok(())
    }

    /// Temporary credentials are not stored. They are revoked by an inline policy that denies those issued before some time.
    fn keep_session_revocations(
        &mut self,
        subject: &Subject,
        row: &EntityRow,
        now: &EntityRow,
    ) -> Result<(), StoreError> {
        for (name, document) in &now.inline {
            let is_revocation = document.contains("TokenIssueTime") && !may_have_effect(document, "Allow");
            if is_revocation && row.inline.get(name) != Some(document) {
                let change = Change::PutInline {
                    name: name.clone(),
                    document: document.clone(),
                };
                self.keep("revocation of sessions", subject, FEATURES_LEVEL, |step| {
                    apply(step, row.id, change)
                })?;
            }
        }
        Ok(())
    }
}

fn apply(step: &mut Step<'_>, entity: UserId, change: Change) -> Result<(), TransitionError> {
    let update = EntityUpdate {
        entity,
        changes: vec![change],
        policy: None,
        secrets: Vec::new(),
    };
    update.apply(step)
}

fn access_keys(rows: &dyn Read) -> Result<BTreeMap<String, AccessKeyRow>, StoreError> {
    let prefix = keys::access_key("");
    let found = rows.rows::<AccessKeyRow>(Column::Users, &KeyRange::prefix(&prefix), usize::MAX)?;
    let id = |key: &[u8]| String::from_utf8_lossy(&key[prefix.len()..]).into_owned();
    Ok(found.into_iter().map(|(key, row)| (id(&key), row)).collect())
}

/// Includes the users that have no `EntityRow`.
fn entities(rows: &dyn Read) -> Result<BTreeMap<UserId, EntityRow>, StoreError> {
    let mut found = BTreeMap::new();
    for row in rows.all_rows::<UserRow>(Column::Users, keys::USERS)? {
        found.insert(row.user, EntityRow::bare_user(row.user, &row.name));
    }
    for row in rows.all_rows::<EntityRow>(Column::Users, identity::keys::ENTITIES)? {
        found.insert(row.id, row);
    }
    Ok(found)
}

fn key_subject(rows: &dyn Read, id: &str, owner: UserId) -> Result<Subject, StoreError> {
    let owner = user::by_id(rows, owner)?.name;
    Ok(Subject::new("access key", &format!("{id} ({owner})")))
}

fn entity_subject(row: &EntityRow) -> Subject {
    let noun = match row.kind() {
        Kind::User => "user",
        Kind::Role => "role",
        Kind::Group => "group",
        Kind::Policy => "policy",
        Kind::Provider => "identity provider",
    };
    Subject::new(noun, &identity::keys::qualified(row.account(), &row.name))
}
