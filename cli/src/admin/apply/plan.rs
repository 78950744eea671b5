//! Computes the changes needed to make a store match a document. Anything that already matches produces no
//! change.

use super::document::{Bucket, Class, Document, User};
use super::iam;
use crate::BadConfiguration;
use crate::admin::client::{AdminApiError, Client, status_of};
use anyhow::{Context, bail};
use reqwest::StatusCode;
use serde::Serialize;
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use ullage_admin_api::buckets::{
    BucketDetails, BucketQuota, BucketSettingsUpdate, GetBucket, SetBucket, SetBucketQuota, VersioningUpdate,
};
use ullage_admin_api::classes::{self, ClassRule, ListClasses, SetClass};
use ullage_admin_api::fat::ListUserObjects;
use ullage_admin_api::redundancy::Redundancy;
use ullage_admin_api::users::{
    self, AccessKey, CreateUser, GetUserPolicy, ListAccessKeys, ListUsers, NewPolicy, NewUser, SetUserPolicy,
};
use ullage_admin_api::{EncodedRequest, Request as _};
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units;
use ullage_node::credentials::Credentials;

/// A change to one resource, with the requests that apply it.
pub(super) struct Change {
    pub(super) description: ChangeDescription,
    requests: Vec<EncodedRequest>,
}

/// A change as the command prints it.
#[derive(Clone, PartialEq, Serialize)]
pub(super) struct ChangeDescription {
    /// `class`, `policy`, `group`, `user`, `bucket`, `account` or `limits`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// `made` (created) or `changed`.
    pub(super) change: &'static str,
    /// The settings that change. For a new resource, all settings that the document specifies.
    pub(super) settings: Vec<&'static str>,
    /// The user's new policy, as `user list` shows it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) policy: Option<String>,
}

impl Change {
    pub(super) fn new(
        kind: &'static str,
        name: &str,
        is_new: bool,
        settings: Vec<&'static str>,
        requests: Vec<EncodedRequest>,
    ) -> Self {
        let description = ChangeDescription {
            kind,
            name: name.to_owned(),
            change: if is_new { "made" } else { "changed" },
            settings,
            policy: None,
        };
        Self {
            description,
            requests,
        }
    }

    /// Changes one setting of an existing resource.
    pub(super) fn setting(
        kind: &'static str,
        name: &str,
        setting: &'static str,
        request: EncodedRequest,
    ) -> Self {
        Self::new(kind, name, false, vec![setting], vec![request])
    }

    /// Adds the IAM settings to the creation of a user. They and the user's own policy may restrict each other, as a boundary or
    /// an expiry date does, so neither order is safe. The first request therefore creates the user without access, and the
    /// policy is set last.
    fn with_iam_settings(mut self, iam: Option<Self>) -> Self {
        if let Some(iam) = iam {
            self.requests.splice(1..1, iam.requests);
            self.description.settings.extend(iam.description.settings);
        }
        self
    }

    pub(super) async fn execute(self, client: &Client) -> anyhow::Result<()> {
        let ChangeDescription { kind, name, .. } = self.description;
        for request in self.requests {
            let sent = client.send(request).await;
            sent.with_context(|| format!("{kind} {name}"))?;
        }
        Ok(())
    }
}

/// Returns all changes in dependency order: bucket policies refer to users, so users come first.
pub(super) async fn changes(client: &Client, document: &Document) -> anyhow::Result<Vec<Change>> {
    let mut changes = Vec::new();
    let classes = client.call(&ListClasses {}).await?;
    for (name, class) in &document.classes {
        let existing = classes.iter().find(|existing| existing.name == *name);
        changes.extend(plan_class_change(name, class, existing)?);
    }
    changes.extend(iam::changes(client, document).await?);
    if !document.users.is_empty() {
        let users = client.call(&ListUsers {}).await?;
        let keys = client.call(&ListAccessKeys {}).await?;
        for user in &document.users {
            changes.extend(plan_user_change(client, document, user, &users, &keys).await?);
        }
    }
    for bucket in &document.buckets {
        let request = GetBucket {
            bucket: bucket.name.clone(),
        };
        let existing = match client.call(&request).await {
            Err(error) if status_of(&error) == Some(StatusCode::NOT_FOUND) => None,
            existing => Some(existing?),
        };
        let policy = document.bucket_policy(bucket).map_err(BadConfiguration)?;
        let policy = policy.filter(|policy| must_save_policy(policy, existing.as_ref(), &changes));
        changes.extend(plan_bucket_change(bucket, policy, existing.as_ref())?);
    }
    changes.extend(document.limits.changes(client).await?);
    changes.extend(super::admin_rights::changes(client, document).await?);
    Ok(changes)
}

/// The names of the settings whose value in the document differs from the store's.
#[derive(Default)]
struct ChangedSettings(Vec<&'static str>);

impl ChangedSettings {
    /// Returns the document's value, or else the stored one. Records `name` if the value changes.
    fn merge<T: PartialEq>(
        &mut self,
        name: &'static str,
        desired: Option<T>,
        stored: Option<T>,
    ) -> Option<T> {
        if desired.is_some() && desired != stored {
            self.0.push(name);
        }
        desired.or(stored)
    }
}

/// The API replaces a class as a whole, so settings that the document omits are sent with their stored or
/// default values.
fn plan_class_change(
    name: &str,
    desired: &Class,
    existing: Option<&classes::Class>,
) -> anyhow::Result<Option<Change>> {
    let mut changed = ChangedSettings::default();
    let stored = existing.map(classes::Class::redundancy);
    let Some(redundancy) = desired.redundancy(name).map_err(BadConfiguration)?.or(stored) else {
        bail!(BadConfiguration(format!(
            "class {name} does not exist yet, so the document must specify its `copies`, or its `data_shards` and \
             `parity_shards`"
        )));
    };
    changed.merge("copies", desired.copies, stored.and_then(Redundancy::copies));
    changed.merge(
        "data_shards",
        desired.data_shards,
        stored.and_then(Redundancy::data_shards),
    );
    changed.merge(
        "parity_shards",
        desired.parity_shards,
        stored.and_then(Redundancy::parity_shards),
    );
    let write_quorum = changed.merge("least", desired.write_quorum, existing.map(|it| it.least));
    // A default write quorum keeps following the layout, and one that was chosen does not carry over a conversion.
    let follows_layout = |class: &classes::Class| {
        let stored = class.redundancy();
        class.least == stored.default_write_quorum() || stored.needs_conversion_to(redundancy)
    };
    let use_default_quorum = desired.write_quorum.is_none() && existing.is_none_or(follows_layout);
    let body = ClassRule {
        copies: redundancy.copies(),
        data_shards: redundancy.data_shards(),
        parity_shards: redundancy.parity_shards(),
        least: write_quorum.filter(|_| !use_default_quorum),
        zones: changed
            .merge("zones", desired.zones, existing.map(|it| it.zones))
            .unwrap_or(0),
        device_class: changed.merge(
            "device_class",
            desired.device_class.clone(),
            existing.and_then(|it| it.device_class.clone()),
        ),
        max_price: changed.merge(
            "max_price",
            desired.max_price,
            existing.and_then(|it| it.max_price),
        ),
        pieces: changed
            .merge("pieces", desired.pieces, existing.map(|it| it.pieces))
            .unwrap_or(1),
        chunk_bytes: changed
            .merge(
                "chunk_bytes",
                desired.chunk_bytes,
                existing.map(|it| it.chunk_bytes),
            )
            .unwrap_or(CHUNK_BYTES_DEFAULT),
        regions: changed.merge(
            "regions",
            desired.regions.clone(),
            existing.map(|it| it.regions.clone()),
        ),
        max_latency_ms: changed.merge(
            "max_latency_ms",
            desired.max_latency.or(desired.max_latency_ms),
            existing.and_then(|it| it.max_latency_ms).map(u64::from),
        ),
        min_availability: changed.merge(
            "min_availability",
            desired.min_availability.map(units::as_share),
            existing.and_then(|it| it.min_availability),
        ),
        max_copies_per_owner: changed
            .merge(
                "max_copies_per_owner",
                desired.max_copies_per_owner,
                existing.and_then(|it| it.max_copies_per_owner.flatten()),
            )
            .map(Some),
    };
    let ChangedSettings(settings) = changed;
    if existing.is_some() && settings.is_empty() {
        return Ok(None);
    }
    let request = SetClass {
        name: name.to_owned(),
        body,
    };
    let requests = vec![request.encode()?];
    Ok(Some(Change::new(
        "class",
        name,
        existing.is_none(),
        settings,
        requests,
    )))
}

async fn plan_user_change(
    client: &Client,
    document: &Document,
    user: &User,
    users: &[users::User],
    keys: &[AccessKey],
) -> anyhow::Result<Option<Change>> {
    let (name, access_key) = (user.name(), user.access_key.as_str());
    let policy = document.user_policy(user).map_err(BadConfiguration)?;
    let secret_key = user.secret_key()?;
    let is_operator = user.admin.is_some_and(|it| it != users::AdminAccess::None);
    let policy_name = policy
        .as_ref()
        .map_or("none", |policy| policy.as_str().unwrap_or("document"));
    let policy_name = policy_name.to_owned();
    let change = |settings, is_new, requests| {
        let mut change = Change::new("user", name, is_new, settings, requests);
        change.description.policy = Some(policy_name.clone());
        change
    };
    let owner = keys
        .iter()
        .find(|key| key.access_key == access_key)
        .map(|key| key.user);
    let Some(existing) = users.iter().find(|existing| existing.name == name) else {
        if owner.is_some() {
            bail!("user {name}: access key {access_key} belongs to another user");
        }
        let secret_key = secret_key.ok_or_else(|| {
            BadConfiguration(format!(
                "user {name} does not exist yet, so the document must specify its secret_key or secret_key_file"
            ))
        })?;
        if policy.is_none() && !user.has_iam_settings() && !is_operator {
            bail!(BadConfiguration(format!(
                "user {name} does not exist yet, so the document must specify its `policy`: readonly (every bucket), readwrite (every \
                 bucket), none, an entry of `policies`, or a policy document"
            )));
        }
        let settings = policy.iter().map(|_| "policy").collect();
        // A user's policy and its IAM settings must take effect together.
        let (initial, deferred) = match user.has_iam_settings() && policy_name != "none" {
            true => (Some(in_progress_policy()), policy),
            false => (policy, None),
        };
        let body = NewUser {
            account: None,
            name: name.to_owned(),
            access_key: access_key.to_owned(),
            secret_key,
            policy: to_raw_value(&initial.unwrap_or_else(|| "none".into()))?,
        };
        let mut requests = vec![CreateUser { body }.encode()?];
        requests.extend(deferred.map(|policy| set_policy(name, &policy)).transpose()?);
        let iam = iam::user_change(client, user).await?;
        return Ok(Some(change(settings, true, requests).with_iam_settings(iam)));
    };
    if owner != Some(existing.user) {
        bail!(
            "user {name} already exists and does not have access key {access_key}. A user keeps the \
             access key that it was created with; change only the secret key, or assign this key to a user with a different name"
        );
    }
    let new_secret = match secret_key.as_deref() {
        Some(secret) if must_set_secret(client, user, secret).await? => Some(secret),
        _ => None,
    };
    let request = GetUserPolicy {
        user: name.to_owned(),
    };
    let new_policy = match &policy {
        Some(policy) if !is_same_policy(&client.call(&request).await?.policy, policy) => Some(policy),
        _ => None,
    };
    let needs_atomic = new_secret.is_some() || (new_policy.is_some() && user.has_iam_settings());
    if needs_atomic {
        let mut planned = iam::atomic_user_change(client, user, new_policy, new_secret).await?;
        if let Some(planned) = &mut planned {
            planned.description.policy = new_policy.map(|_| policy_name.clone());
        }
        return Ok(planned);
    }
    match new_policy {
        Some(policy) => Ok(Some(change(
            vec!["policy"],
            false,
            vec![set_policy(name, policy)?],
        ))),
        None => iam::user_change(client, user).await,
    }
}

/// Returns the policy that a user has until both its IAM settings and its own policy have been set.
fn in_progress_policy() -> Value {
    json!({"Statement": {"Sid": "UllageApplyInProgress", "Effect": "Deny", "Action": "*", "Resource": "*"}})
}

fn set_policy(name: &str, policy: &Value) -> serde_json::Result<EncodedRequest> {
    let body = NewPolicy {
        user: name.to_owned(),
        policy: to_raw_value(policy)?,
    };
    SetUserPolicy { body }.encode()
}

/// Compares a stored policy with one from the document, in which every scalar is a string.
fn is_same_policy(stored: &Value, desired: &Value) -> bool {
    match (stored, desired) {
        (Value::Number(number), Value::String(text)) => number.to_string() == *text,
        (Value::Bool(flag), Value::String(text)) => flag.to_string() == *text,
        (Value::Array(stored), Value::Array(desired)) => {
            stored.len() == desired.len() && stored.iter().zip(desired).all(|(a, b)| is_same_policy(a, b))
        }
        (Value::Object(stored), Value::Object(desired)) => {
            let is_same =
                |(name, a): (&String, &Value)| desired.get(name).is_some_and(|b| is_same_policy(a, b));
            stored.len() == desired.len() && stored.iter().all(is_same)
        }
        _ => stored == desired,
    }
}

/// Returns whether the document's secret has to be stored. The store never reveals secrets, so this sends a request
/// signed with it. The secret of an inactive key cannot be checked, so it is always set on activation: the
/// document may hold the replacement for a secret that has leaked.
async fn must_set_secret(client: &Client, user: &User, secret_key: &str) -> anyhow::Result<bool> {
    let keys = Credentials {
        access_key: user.access_key.clone(),
        secret_key: secret_key.to_owned(),
    };
    // No bucket name sorts after `~`, so the store has nothing to scan.
    let request = ListUserObjects {
        user: None,
        after: Some("~/".to_owned()),
    };
    match client.signing_with(keys).call(&request).await {
        Err(error)
            if error
                .downcast_ref::<AdminApiError>()
                .is_some_and(|it| it.code == "InvalidAccessKeyId") =>
        {
            Ok(user.enabled == Some(true))
        }
        Err(error) if status_of(&error) == Some(StatusCode::FORBIDDEN) => Ok(true),
        result => result.map(|_| false),
    }
}

/// A bucket policy grants nothing to users that are created after it, so an unchanged one may have to be saved again.
fn must_save_policy(policy: &Value, existing: Option<&BucketDetails>, earlier: &[Change]) -> bool {
    let Some(existing) = existing else { return true };
    let text = policy.to_string();
    let creates_named_user = |Change { description: it, .. }: &Change| {
        it.kind == "user" && it.change == "made" && text.contains(&format!(":user/{}\"", it.name))
    };
    existing
        .policy
        .as_ref()
        .is_none_or(|stored| !is_same_policy(stored, policy))
        || !existing.recreated_principals.is_empty()
        || earlier.iter().any(creates_named_user)
}

fn plan_bucket_change(
    desired: &Bucket,
    policy: Option<Value>,
    existing: Option<&BucketDetails>,
) -> anyhow::Result<Option<Change>> {
    let mut settings = Vec::new();
    let mut body = BucketSettingsUpdate::default();
    let is_versioned = existing.is_some_and(|existing| existing.bucket.versioning == "enabled");
    if let Some(versioning) = desired.versioning.filter(|desired| *desired != is_versioned) {
        settings.push("versioning");
        body.versioning = Some(match versioning {
            true => VersioningUpdate::Enabled,
            false => VersioningUpdate::Suspended,
        });
    }
    if desired.storage_class.is_some()
        && desired.storage_class.as_ref() != existing.map(|it| &it.storage_class)
    {
        settings.push("storage_class");
        body.storage_class.clone_from(&desired.storage_class);
    }
    if let Some(policy) = policy {
        settings.push("policy");
        body.policy = Some(to_raw_value(&policy)?);
    }
    let mut requests = Vec::new();
    if existing.is_none() || !settings.is_empty() {
        let bucket = desired.name.clone();
        requests.push(SetBucket { bucket, body }.encode()?);
    }
    let current_quota = existing.map_or((None, None), |it| {
        (it.bucket.quota_bytes, it.bucket.quota_objects)
    });
    let (bytes, objects) = (
        desired.quota.bytes.or(current_quota.0),
        desired.quota.objects.or(current_quota.1),
    );
    if (bytes, objects) != current_quota {
        settings.push("quota");
        let (bucket, body) = (desired.name.clone(), BucketQuota { bytes, objects });
        requests.push(SetBucketQuota { bucket, body }.encode()?);
    }
    Ok((!requests.is_empty())
        .then(|| Change::new("bucket", &desired.name, existing.is_none(), settings, requests)))
}
