//! What has to be done so that a store has what a document says: nothing where it has it already.

use super::document::{Bucket, Class, Document, User};
use crate::BadConfiguration;
use crate::admin::client::{Client, Refused};
use crate::admin::credentials::Credentials;
use anyhow::{Context, bail};
use reqwest::{Method, StatusCode};
use serde_json::{Value, json};
use ullage_model::fat::rows::majority;
use ullage_model::limits::CHUNK_BYTES_DEFAULT;
use ullage_model::units;

/// What is done to one thing.
pub(super) struct Change {
    /// `class`, `user`, `bucket`, `account` or `limits`.
    pub(super) kind: &'static str,
    pub(super) name: String,
    /// The settings that it gets; of a new one, all that the document names.
    pub(super) settings: Vec<&'static str>,
    pub(super) is_new: bool,
    /// The policy that a user gets, as `user list` names it.
    policy: Option<String>,
    requests: Vec<(Method, String, Value)>,
}

impl Change {
    /// Changes one setting of something that exists, by a PUT of `body`.
    pub(super) fn setting(
        kind: &'static str,
        name: &str,
        setting: &'static str,
        path: &str,
        body: Value,
    ) -> Self {
        Self {
            kind,
            name: name.to_owned(),
            settings: vec![setting],
            is_new: false,
            policy: None,
            requests: vec![(Method::PUT, path.to_owned(), body)],
        }
    }

    /// For programs.
    pub(super) fn view(&self) -> Value {
        let mut view = json!({
            "kind": self.kind,
            "name": self.name,
            "change": if self.is_new { "made" } else { "changed" },
            "settings": self.settings,
        });
        if let Some(policy) = &self.policy {
            view["policy"] = policy.as_str().into();
        }
        view
    }

    pub(super) async fn make(self, client: &Client) -> anyhow::Result<()> {
        for (method, path, body) in &self.requests {
            let sent = client.send_json(method, path, body).await;
            sent.with_context(|| format!("{} {}", self.kind, self.name))?;
        }
        Ok(())
    }
}

/// All changes, in their order: buckets' policies name users.
pub(super) async fn changes(client: &Client, document: &Document) -> anyhow::Result<Vec<Change>> {
    let mut changes = Vec::new();
    let classes = client.get("/v1/classes", &[]).await?;
    for (name, class) in &document.classes {
        let known = find(&classes, "name", name);
        changes.extend(change_of_class(name, class, known)?);
    }
    if !document.users.is_empty() {
        let (users, keys) = (
            client.get("/v1/users", &[]).await?,
            client.get("/v1/keys", &[]).await?,
        );
        for user in &document.users {
            changes.extend(change_of_user(client, document, user, (&users, &keys)).await?);
        }
    }
    for bucket in &document.buckets {
        let path = format!("/v1/buckets/{}", bucket.name);
        let known = match client.get(&path, &[]).await {
            Err(error) if is_answered(&error, StatusCode::NOT_FOUND) => None,
            known => Some(known?),
        };
        let policy = document.policy_of_bucket(bucket).map_err(BadConfiguration)?;
        changes.extend(change_of_bucket(bucket, policy, known.as_ref()));
    }
    changes.extend(document.limits.changes(client).await?);
    Ok(changes)
}

fn is_answered(error: &anyhow::Error, status: StatusCode) -> bool {
    error
        .downcast_ref::<Refused>()
        .is_some_and(|refused| refused.status == status)
}

/// The entry of a list whose field is this text.
fn find<'a>(list: &'a Value, field: &str, text: &str) -> Option<&'a Value> {
    list.as_array()?.iter().find(|entry| entry[field] == text)
}

/// A class is replaced whole: what the document does not say is sent as it is, or as it is by default.
fn change_of_class(name: &str, wanted: &Class, known: Option<&Value>) -> anyhow::Result<Option<Change>> {
    let mut settings = Vec::new();
    let mut setting = |name: &'static str, wanted: Option<Value>, default: Value| {
        let now = known.and_then(|known| known.get(name)).cloned();
        if wanted.is_some() && wanted != now {
            settings.push(name);
        }
        wanted.or(now).unwrap_or(default)
    };
    let copies = setting("copies", wanted.copies.map(Value::from), Value::Null);
    if copies.is_null() {
        bail!(BadConfiguration(format!(
            "class {name} is new: the document must say its `copies`"
        )));
    }
    let least = setting("least", wanted.least.map(Value::from), Value::Null);
    let mut body = json!({
        "copies": copies,
        "zones": setting("zones", wanted.zones.map(Value::from), 0.into()),
        "device_class": setting("device_class", wanted.device_class.clone().map(Value::from), Value::Null),
        "max_price": setting("max_price", wanted.max_price.map(Value::from), Value::Null),
        "pieces": setting("pieces", wanted.pieces.map(Value::from), 1.into()),
        "chunk_bytes": setting("chunk_bytes", wanted.chunk_bytes.map(Value::from), CHUNK_BYTES_DEFAULT.into()),
    });
    // Gateways of earlier releases do not know these: they are told only what is not so by default.
    for (name, wanted) in [
        ("regions", wanted.regions.as_ref().map(|regions| json!(regions))),
        ("max_latency_ms", wanted.max_latency.map(Value::from)),
        (
            "min_availability",
            wanted.min_availability.map(|parts| json!(units::as_share(parts))),
        ),
        (
            "max_copies_per_owner",
            wanted.max_copies_per_owner.map(Value::from),
        ),
    ] {
        let value = setting(name, wanted, Value::Null);
        if !value.is_null() {
            body[name] = value;
        }
    }
    // What follows from the number of copies goes on to do so.
    let now = known.and_then(|known| u32::try_from(known["copies"].as_u64()?).ok());
    let follows = wanted.least.is_none() && now.is_none_or(|copies| least == majority(copies));
    if !follows && !least.is_null() {
        body["least"] = least;
    }
    Ok((known.is_none() || !settings.is_empty()).then(|| Change {
        kind: "class",
        name: name.to_owned(),
        settings,
        is_new: known.is_none(),
        policy: None,
        requests: vec![(Method::PUT, format!("/v1/classes/{name}"), body)],
    }))
}

async fn change_of_user(
    client: &Client,
    document: &Document,
    user: &User,
    (users, keys): (&Value, &Value),
) -> anyhow::Result<Option<Change>> {
    let (name, access_key) = (user.name(), user.access_key.as_str());
    let policy = document.policy_of_user(user).map_err(BadConfiguration)?;
    let secret_key = user.secret_key()?;
    let policy_name = policy
        .as_ref()
        .map_or("readwrite", |policy| policy.as_str().unwrap_or("document"));
    let policy_name = policy_name.to_owned();
    let change = |settings, is_new, request| {
        Some(Change {
            kind: "user",
            name: name.to_owned(),
            settings,
            is_new,
            policy: Some(policy_name.clone()),
            requests: vec![request],
        })
    };
    let owner = find(keys, "access_key", access_key).map(|key| &key["user"]);
    let Some(known) = find(users, "name", name) else {
        if owner.is_some() {
            bail!("user {name}: the access key {access_key} is another user's");
        }
        let secret_key = secret_key.ok_or_else(|| {
            BadConfiguration(format!(
                "user {name} is new: the document must have its secret_key or secret_key_file"
            ))
        })?;
        let settings = policy.iter().map(|_| "policy").collect();
        let body = json!({
            "name": name,
            "access_key": access_key,
            "secret_key": secret_key,
            "policy": policy.unwrap_or_else(|| "readwrite".into()),
        });
        return Ok(change(
            settings,
            true,
            (Method::POST, "/v1/users".to_owned(), body),
        ));
    };
    if owner != Some(&known["user"]) {
        bail!(
            "user {name} is there without the access key {access_key}. Users keep the keys that they were made with: give \
             this one to a user of another name"
        );
    }
    if let Some(secret_key) = secret_key {
        check_secret(client, name, access_key, secret_key).await?;
    }
    let Some(policy) = policy else { return Ok(None) };
    let now = client.get("/v1/users/policy", &[("user", name)]).await?;
    if is_same_policy(&now["policy"], &policy) {
        return Ok(None);
    }
    let body = json!({ "user": name, "policy": policy });
    let request = (Method::PUT, "/v1/users/policy".to_owned(), body);
    Ok(change(vec!["policy"], false, request))
}

/// Compares a stored policy with one from the document, in which every scalar is a string.
fn is_same_policy(stored: &Value, wanted: &Value) -> bool {
    match (stored, wanted) {
        (Value::Number(number), Value::String(text)) => number.to_string() == *text,
        (Value::Bool(truth), Value::String(text)) => truth.to_string() == *text,
        (Value::Array(stored), Value::Array(wanted)) => {
            stored.len() == wanted.len() && stored.iter().zip(wanted).all(|(a, b)| is_same_policy(a, b))
        }
        (Value::Object(stored), Value::Object(wanted)) => {
            let is_same =
                |(name, a): (&String, &Value)| wanted.get(name).is_some_and(|b| is_same_policy(a, b));
            stored.len() == wanted.len() && stored.iter().all(is_same)
        }
        _ => stored == wanted,
    }
}

/// Requires that an access key has this secret. The store never tells one, but takes what is signed with it.
async fn check_secret(
    client: &Client,
    name: &str,
    access_key: &str,
    secret_key: String,
) -> anyhow::Result<()> {
    let keys = Credentials {
        access_key: access_key.to_owned(),
        secret_key,
    };
    // No bucket name sorts after `~`, so the store has nothing to scan.
    match client
        .signing_with(keys)
        .get("/v1/fat/user", &[("after", "~/")])
        .await
    {
        Err(error) if is_answered(&error, StatusCode::FORBIDDEN) => bail!(
            "user {name}: the access key {access_key} has another secret key than the document says. Secrets do not \
             change: give a new pair of keys to a user of another name, and delete the old one with `ullage admin key delete`"
        ),
        answer => answer.map(drop),
    }
}

fn change_of_bucket(wanted: &Bucket, policy: Option<Value>, known: Option<&Value>) -> Option<Change> {
    let mut settings = Vec::new();
    let mut body = json!({});
    let is_versioned = known.is_some_and(|known| known["versioning"] == "enabled");
    if let Some(versioning) = wanted.versioning.filter(|wanted| *wanted != is_versioned) {
        settings.push("versioning");
        body["versioning"] = if versioning { "enabled" } else { "suspended" }.into();
    }
    if let Some(policy) =
        policy.filter(|policy| known.is_none_or(|known| !is_same_policy(&known["policy"], policy)))
    {
        settings.push("policy");
        body["policy"] = policy;
    }
    let path = format!("/v1/buckets/{}", wanted.name);
    let mut requests = Vec::new();
    if known.is_none() || !settings.is_empty() {
        requests.push((Method::PUT, path.clone(), body));
    }
    let bound = |name: &str| known.and_then(|known| known[name].as_u64());
    let now = (bound("quota_bytes"), bound("quota_objects"));
    let quota = (wanted.quota.bytes.or(now.0), wanted.quota.objects.or(now.1));
    if quota != now {
        settings.push("quota");
        let body = json!({ "bytes": quota.0, "objects": quota.1 });
        requests.push((Method::PUT, format!("{path}/quota"), body));
    }
    (!requests.is_empty()).then(|| Change {
        kind: "bucket",
        name: wanted.name.clone(),
        settings,
        is_new: known.is_none(),
        policy: None,
        requests,
    })
}
