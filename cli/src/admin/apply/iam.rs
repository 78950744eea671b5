//! The IAM parts of a document: managed policies, groups, and the users' links to them. The gateway compares them with the stored
//! entities, so each one is planned by a dry run of the request that applies it.

use super::document::{Document, User};
use super::plan::Change;
use crate::BadConfiguration;
use crate::admin::client::Client;
use anyhow::Context as _;
use serde::de::Error as _;
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::to_raw_value;
use std::collections::BTreeSet;
use ullage_admin_api::JsonRequest;
use ullage_admin_api::iam::{
    AppliedChanges, ApplyGroup, ApplyManagedPolicy, ApplyUserAccess, DesiredGroup, DesiredManagedPolicy,
    DesiredUserAccess,
};

const SETTINGS: [&str; 8] = [
    "policy",
    "secret_key",
    "statements",
    "policies",
    "groups",
    "boundary",
    "tags",
    "enabled",
];

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Group {
    pub(super) name: String,
    #[serde(default, deserialize_with = "names")]
    policies: Option<BTreeSet<String>>,
}

/// Deserializes a list of names. The top-level sections with the same keys may be empty, but here an empty value is probably a
/// template variable that was not set.
pub(super) fn names<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<BTreeSet<String>>, D::Error> {
    match Option::deserialize(deserializer)? {
        None => Err(D::Error::custom(
            "a list of policies or groups is empty; write [] for none, or remove it",
        )),
        names => Ok(names),
    }
}

/// Returns the changes to managed policies, followed by those to the groups that refer to them.
pub(super) async fn changes(client: &Client, document: &Document) -> anyhow::Result<Vec<Change>> {
    let mut changes = Vec::new();
    for policy in &document.managed_policies {
        let text = to_raw_value(&document.managed_policy(policy).map_err(BadConfiguration)?)?;
        let request = |dry_run| ApplyManagedPolicy {
            body: DesiredManagedPolicy {
                name: policy.name.clone(),
                document: text.clone(),
                dry_run,
            },
        };
        changes.extend(plan(client, "policy", &policy.name, request).await?);
    }
    for group in &document.groups {
        let request = |dry_run| ApplyGroup {
            body: DesiredGroup {
                name: group.name.clone(),
                policies: group.policies.clone(),
                dry_run,
            },
        };
        changes.extend(plan(client, "group", &group.name, request).await?);
    }
    Ok(changes)
}

/// Returns the change to a user's IAM settings. It must be executed after the user has been created.
pub(super) async fn user_change(client: &Client, user: &User) -> anyhow::Result<Option<Change>> {
    if !user.has_iam_settings() {
        return Ok(None);
    }
    plan(client, "user", user.name(), |dry_run| user_request(user, dry_run)).await
}

/// Returns one request that sets an existing user's IAM settings together with a new policy or secret.
pub(super) async fn atomic_user_change(
    client: &Client,
    user: &User,
    policy: Option<&Value>,
    secret_key: Option<&str>,
) -> anyhow::Result<Option<Change>> {
    let policy = policy.map(to_raw_value).transpose()?;
    let request = |dry_run| {
        let mut request = user_request(user, dry_run);
        request.body.policy.clone_from(&policy);
        let secret = secret_key.map(|it| (user.access_key.clone(), it.to_owned()));
        request.body.secrets.extend(secret);
        request
    };
    plan(client, "user", user.name(), request).await
}

fn user_request(user: &User, dry_run: bool) -> ApplyUserAccess {
    let body = DesiredUserAccess {
        user: user.name().to_owned(),
        policies: user.policies.clone(),
        groups: user.groups.clone(),
        boundary: user.boundary.clone(),
        tags: user.tags.clone(),
        keys: user
            .enabled
            .iter()
            .map(|it| (user.access_key.clone(), *it))
            .collect(),
        dry_run,
        ..DesiredUserAccess::default()
    };
    ApplyUserAccess { body }
}

async fn plan<R: JsonRequest<Response = AppliedChanges>>(
    client: &Client,
    kind: &'static str,
    name: &str,
    request: impl Fn(bool) -> R,
) -> anyhow::Result<Option<Change>> {
    let planned = client.call(&request(true)).await;
    let planned = planned.with_context(|| format!("{kind} {name}"))?;
    if !planned.created && planned.settings.is_empty() {
        return Ok(None);
    }
    let differs = |setting: &&str| planned.settings.iter().any(|it| it == setting);
    let settings = SETTINGS.into_iter().filter(differs).collect();
    let requests = vec![request(false).encode()?];
    Ok(Some(Change::new(kind, name, planned.created, settings, requests)))
}
