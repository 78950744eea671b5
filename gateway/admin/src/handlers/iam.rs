//! Makes the first account's managed policies, groups and users match a desired state.
//!
//! A partial update can allow more than both the old and the new state: an Allow may be attached before the Deny that limits it.
//! All changes to an entity are therefore one command.

use super::users::{check_keys, parse_policy};
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use serde_json::Value;
use std::collections::BTreeSet;
use tracing::info;
use ullage_admin_api::iam::{
    AppliedChanges, ApplyGroup, ApplyManagedPolicy, ApplyUserAccess, DesiredUserAccess, IAM_NAME_BYTES_MAX,
    NO_BOUNDARY, is_name_character,
};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::{AccountId, UserId};
use ullage_model::limits::{TAG_KEY_CHARACTERS_MAX, TAG_VALUE_CHARACTERS_MAX};
use ullage_model::namespace::identity::quota::{
    GROUPS_PER_USER, MANAGED_CHARACTERS_MAX, VERSIONS_PER_POLICY,
};
use ullage_model::namespace::identity::{
    Change, Detail, EntityRow, EntityUpdate, IdentityCommand, Kind, NewKey, POLICIES_PER_ENTITY,
    PolicyDetail, PolicyName, PolicyVersion, TAGS_PER_ENTITY,
};
use ullage_model::namespace::rows::{ROOT_USER, UserPolicy};
use ullage_s3_policy::{Policy, PolicyKind};

/// An interrupted update of a release before 0.3.0 may have left this inline policy, which denies everything.
const GUARD_NAME: &str = "ullage-apply-in-progress";

pub(super) const HANDLERS: &[Handler] = &[
    handler!(ApplyManagedPolicy => policy),
    handler!(ApplyGroup => group),
    handler!(ApplyUserAccess => user),
];

async fn policy(call: &Call, ApplyManagedPolicy { body }: ApplyManagedPolicy) -> Result<AppliedChanges> {
    check_name(Kind::Policy, &body.name)?;
    let document = body.document.get().to_owned();
    let characters = document.chars().filter(|it| !it.is_ascii_whitespace()).count();
    check_count(characters, MANAGED_CHARACTERS_MAX, "characters in the policy")?;
    Policy::parse(&document, PolicyKind::Identity)
        .and_then(|policy| policy.check_keys(PolicyKind::Identity))
        .map_err(|error| AdminError::invalid(format!("invalid policy: {error}")))?;
    let created = WallTime(call.now.0);
    let detail = Detail::Policy(PolicyDetail::new(document.clone(), created));
    let new = EntityRow::new(ROOT_USER, &body.name, created, detail);
    let mut update = Update::begin(call, new, body.dry_run).await?;
    let json = |text: &str| serde_json::from_str::<Value>(text).ok();
    if let Detail::Policy(stored) = &update.row.detail
        && stored
            .versions
            .get(&stored.default)
            .and_then(|it| json(&it.document))
            != json(&document)
    {
        let oldest = stored.versions.keys().copied().find(|it| *it != stored.default);
        let surplus = oldest.filter(|_| stored.versions.len() >= VERSIONS_PER_POLICY);
        let add = Change::AddVersion {
            version: PolicyVersion { document, created },
            as_default: true,
        };
        update.add(
            "statements",
            surplus.map(Change::DeleteVersion).into_iter().chain([add]),
        );
    }
    update.commit().await
}

async fn group(call: &Call, ApplyGroup { body }: ApplyGroup) -> Result<AppliedChanges> {
    check_name(Kind::Group, &body.name)?;
    let new = EntityRow::new(ROOT_USER, &body.name, WallTime(call.now.0), Detail::Group);
    let mut update = Update::begin(call, new, body.dry_run).await?;
    if let Some(names) = &body.policies {
        update.set_policies(names).await?;
    }
    update.commit().await
}

async fn user(call: &Call, ApplyUserAccess { body }: ApplyUserAccess) -> Result<AppliedChanges> {
    let mut update = Update::begin(call, EntityRow::bare_user(ROOT_USER, &body.user), body.dry_run).await?;
    if update.result.created && !body.dry_run {
        return Err(missing(Kind::User, &body.user));
    }
    if let Some(names) = &body.policies {
        update.set_policies(names).await?;
    }
    if let Some(names) = &body.groups {
        update.set_groups(names).await?;
    }
    if let Some(name) = &body.boundary {
        update.set_boundary(name).await?;
    }
    update.set_tags(&body)?;
    update.set_key_status(&body)?;
    update.set_policy_and_secrets(&body)?;
    update.commit().await
}

/// The changes to one entity.
struct Update<'a> {
    call: &'a Call,
    /// The stored entity, or a new one whose ID is a placeholder.
    row: EntityRow,
    dry_run: bool,
    changes: Vec<Change>,
    policy: Option<UserPolicy>,
    secrets: Vec<NewKey>,
    result: AppliedChanges,
}

impl<'a> Update<'a> {
    async fn begin(call: &'a Call, new: EntityRow, dry_run: bool) -> Result<Self> {
        let stored = call.store.entity(AccountId::FIRST, new.kind(), &new.name).await?;
        let result = AppliedChanges {
            created: stored.is_none(),
            settings: Vec::new(),
            atomic: true,
        };
        Ok(Self {
            call,
            row: stored.map_or(new, |it| it.row),
            dry_run,
            changes: Vec::new(),
            policy: None,
            secrets: Vec::new(),
            result,
        })
    }

    fn add(&mut self, setting: &str, changes: impl IntoIterator<Item = Change>) {
        let before = self.changes.len();
        self.changes.extend(changes);
        if self.changes.len() > before && !self.result.settings.iter().any(|it| it == setting) {
            self.result.settings.push(setting.to_owned());
        }
    }

    /// Looks up a policy or a group. In a dry run, a missing one is represented by a row that has only its name.
    async fn referenced(&self, kind: Kind, name: &str) -> Result<EntityRow> {
        match self.call.store.entity(AccountId::FIRST, kind, name).await? {
            Some(entity) => Ok(entity.row),
            None if self.dry_run => Ok(EntityRow::bare_user(ROOT_USER, name)),
            None => Err(missing(kind, name)),
        }
    }

    async fn set_policies(&mut self, names: &BTreeSet<String>) -> Result<()> {
        check_count(names.len(), POLICIES_PER_ENTITY, "managed policies")?;
        let mut desired = BTreeSet::<PolicyName>::new();
        for name in names {
            desired.insert(self.referenced(Kind::Policy, name).await?.policy_name());
        }
        let stored = self.row.attached.clone();
        self.add(
            "policies",
            stored.difference(&desired).cloned().map(Change::Detach),
        );
        self.add(
            "policies",
            desired.difference(&stored).cloned().map(Change::Attach),
        );
        Ok(())
    }

    async fn set_groups(&mut self, names: &BTreeSet<String>) -> Result<()> {
        check_count(names.len(), GROUPS_PER_USER, "groups")?;
        let mut desired = BTreeSet::new();
        for name in names {
            desired.insert(self.referenced(Kind::Group, name).await?.id);
        }
        let stored: BTreeSet<UserId> = self.row.groups().collect();
        self.add("groups", stored.difference(&desired).copied().map(Change::Leave));
        self.add("groups", desired.difference(&stored).copied().map(Change::Join));
        Ok(())
    }

    async fn set_boundary(&mut self, name: &str) -> Result<()> {
        let desired = match name {
            NO_BOUNDARY => None,
            name => Some(self.referenced(Kind::Policy, name).await?.policy_name()),
        };
        if desired != self.row.boundary {
            self.add("boundary", [Change::SetBoundary(desired)]);
        }
        Ok(())
    }

    fn set_tags(&mut self, desired: &DesiredUserAccess) -> Result<()> {
        let mut keys = BTreeSet::new();
        for (key, value) in &desired.tags {
            if !(1..=TAG_KEY_CHARACTERS_MAX).contains(&key.chars().count())
                || value.chars().count() > TAG_VALUE_CHARACTERS_MAX
                || key.chars().chain(value.chars()).any(char::is_control)
                || !keys.insert(key.to_lowercase())
            {
                return Err(AdminError::invalid(format!(
                    "invalid tag {key:?}: use a unique key of 1 to {TAG_KEY_CHARACTERS_MAX} characters and a value of up to \
                     {TAG_VALUE_CHARACTERS_MAX}, without control characters"
                )));
            }
        }
        keys.extend(self.row.tags.iter().map(|(key, _)| key.to_lowercase()));
        check_count(keys.len(), TAGS_PER_ENTITY, "tags")?;
        let tags = Vec::from_iter(desired.tags.clone());
        if !tags.iter().all(|tag| self.row.tags.contains(tag)) {
            self.add("tags", [Change::Tag(tags)]);
        }
        Ok(())
    }

    fn set_key_status(&mut self, desired: &DesiredUserAccess) -> Result<()> {
        for (key, is_active) in &desired.keys {
            let was_active = match self.row.keys().find(|(stored, _)| *stored == key) {
                Some((_, state)) => state.is_active,
                None if self.dry_run => true,
                None => {
                    let message = format!("user {:?} has no access key {key:?}", desired.user);
                    return Err(AdminError::not_found(message));
                }
            };
            if was_active != *is_active {
                self.add("enabled", [Change::SetKeyActive(key.clone(), *is_active)]);
            }
        }
        Ok(())
    }

    fn set_policy_and_secrets(&mut self, desired: &DesiredUserAccess) -> Result<()> {
        if let Some(policy) = &desired.policy {
            self.policy = Some(parse_policy(policy.get())?);
            self.result.settings.push("policy".to_owned());
        }
        for (access_key, secret) in &desired.secrets {
            check_keys(self.call, access_key, secret)?;
            self.secrets
                .push(self.call.store.new_access_key(access_key, secret));
        }
        if !self.secrets.is_empty() {
            self.result.settings.push("secret_key".to_owned());
        }
        Ok(())
    }

    async fn commit(mut self) -> Result<AppliedChanges> {
        if self.row.inline.contains_key(GUARD_NAME) {
            self.add("policies", [Change::DeleteInline(GUARD_NAME.to_owned())]);
        }
        if !self.dry_run && (self.result.created || !self.result.settings.is_empty()) {
            let line = AuditLine::new(|outcome| {
                info!(
                    target: AUDIT,
                    user = self.call.name,
                    kind = %self.row.kind(),
                    of = self.row.name,
                    settings = self.result.settings.join(","),
                    outcome,
                    "IAM entity change"
                );
            });
            line.during(self.submit(), |error: &AdminError| error.code)
                .await?;
        }
        Ok(self.result)
    }

    async fn submit(&self) -> Result<()> {
        let (store, actor) = (&self.call.store, self.call.caller.actor);
        let entity = match self.result.created {
            true => {
                store
                    .create_identity(IdentityCommand::Create(actor, self.row.clone()))
                    .await?
            }
            false => self.row.id,
        };
        if !self.result.settings.is_empty() {
            let update = EntityUpdate {
                entity,
                changes: self.changes.clone(),
                policy: self.policy.clone(),
                secrets: self.secrets.clone(),
            };
            store.update_entity(update).await?;
        }
        Ok(())
    }
}

fn check_name(kind: Kind, name: &str) -> Result<()> {
    if (1..=IAM_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_name_character) {
        return Ok(());
    }
    Err(AdminError::invalid(format!(
        "a {kind} name must be 1 to {IAM_NAME_BYTES_MAX} characters long and contain only letters, digits and _+=,.@-"
    )))
}

fn check_count(count: usize, max: usize, counted: &str) -> Result<()> {
    if count > max {
        return Err(AdminError::invalid(format!(
            "{count} {counted} exceed the limit of {max}"
        )));
    }
    Ok(())
}

fn missing(kind: Kind, name: &str) -> AdminError {
    AdminError::not_found(format!(
        "the first account has no {kind} {name:?}; create it first"
    ))
}
