//! Reads Garage's keys through version 2 of its admin API, and turns each key's bucket permissions into a policy.
//!
//! Garage's `read`, `write` and `owner` permissions are independent of each other. Policies name buckets by their global aliases.
//! A local alias exists only for one key, and may be the name of a different bucket for other keys, so it never appears in a policy.

use super::identities::{Identities, User};
use crate::admin::{client, http};
use crate::{BadConfiguration, escape};
use anyhow::{Context as _, anyhow, bail, ensure};
use reqwest::{StatusCode, Url};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use std::time::Duration;
use ullage_model::namespace::identity::{Kind, POLICIES_PER_ENTITY, quota};
use ullage_model::text;
use ullage_s3_protocol::time::UnixMs;
use ullage_s3_translate::statement::{Effect, Statement};
use ullage_transport::secret_file;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 16 << 20;

const READ: &[&str] = &[
    "GetObject",
    "ListBucket",
    "ListBucketMultipartUploads",
    "ListMultipartUploadParts",
    "GetBucketLocation",
    "GetBucketVersioning",
    "GetBucketAcl",
    "GetLifecycleConfiguration",
];
const WRITE: &[&str] = &[
    "PutObject",
    "DeleteObject",
    "AbortMultipartUpload",
    "PutLifecycleConfiguration",
];
const OWNER: &[&str] = &[
    "DeleteBucket",
    "GetBucketWebsite",
    "PutBucketWebsite",
    "DeleteBucketWebsite",
    "GetBucketCORS",
    "PutBucketCORS",
];
const CREATE: &[&str] = &["CreateBucket"];

#[derive(Deserialize)]
struct ListedKey {
    id: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Key {
    access_key_id: String,
    secret_access_key: String,
    name: String,
    expiration: Option<String>,
    expired: bool,
    permissions: KeyPermissions,
    buckets: Vec<Bucket>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct KeyPermissions {
    create_bucket: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Bucket {
    id: String,
    global_aliases: Vec<String>,
    local_aliases: Vec<String>,
    permissions: BucketPermissions,
}

#[derive(Clone, Copy, Deserialize)]
struct BucketPermissions {
    read: bool,
    write: bool,
    owner: bool,
}

pub(super) async fn translate(
    url: &str,
    token_file: &Path,
    ca: Option<&Path>,
    identities: &mut Identities,
) -> anyhow::Result<()> {
    let api = AdminApi::new(url, token_file, ca)?;
    let keys: Vec<ListedKey> = api.get("ListKeys", &[]).await?;
    let max = quota::per_account(Kind::User);
    ensure!(
        keys.len() <= max,
        "Garage has {} keys, but an account can have only {max} users; delete unused keys",
        keys.len()
    );
    for ListedKey { id } in keys {
        let key = api
            .get("GetKeyInfo", &[("id", &id), ("showSecretKey", "true")])
            .await?;
        add_key(&key, identities)?;
    }
    Ok(())
}

fn add_key(key: &Key, identities: &mut Identities) -> anyhow::Result<()> {
    let id = &key.access_key_id;
    let mut statements = Vec::new();
    for bucket in &key.buckets {
        note_aliases(id, bucket, identities);
        let BucketPermissions { read, write, owner } = bucket.permissions;
        let create = key.permissions.create_bucket && (write || owner);
        let is_shadowed = |name: &String| {
            key.buckets
                .iter()
                .any(|it| it.id != bucket.id && it.local_aliases.contains(name))
        };
        for name in bucket.global_aliases.iter().filter(|name| !is_shadowed(name)) {
            for (_, actions) in [(read, READ), (write, WRITE), (owner, OWNER), (create, CREATE)]
                .into_iter()
                .filter(|it| it.0)
            {
                let statement = Statement::new(Effect::Allow, actions, [name.clone(), format!("{name}/*")]);
                let private_acl = statement.for_private_acl();
                statements.push(statement);
                statements.extend(private_acl);
            }
        }
    }
    if key.permissions.create_bucket {
        let reason = "It can no longer create buckets with new names, because Ullage gives a bucket's creator no permissions on it. \
                      Allow it a name prefix instead.";
        identities.note("user", id, reason);
    }
    let expires = key.expiration.as_deref().map(|text| {
        UnixMs::parse_iso8601(text)
            .with_context(|| format!("Garage reported the invalid expiration {text:?} for key {id:?}"))
    });
    let mut user = User {
        access_key: id.clone(),
        secret_key: key.secret_access_key.clone(),
        enabled: !key.expired,
        expires: expires.transpose()?,
        policies: identities.add_policy(id, statements, POLICIES_PER_ENTITY),
        ..User::default()
    };
    user.set_label(&key.name);
    identities.add_user(user);
    Ok(())
}

fn note_aliases(key: &str, bucket: &Bucket, identities: &mut Identities) {
    for alias in bucket
        .local_aliases
        .iter()
        .filter(|it| !bucket.global_aliases.contains(it))
    {
        let remedy = match bucket.global_aliases.first() {
            Some(name) => format!("The application must use the name {name}."),
            None => format!("Give bucket {} a global alias, and plan again.", bucket.id),
        };
        identities.note(
            "user",
            key,
            format!("Its local alias {alias} has no equivalent, and grants nothing. {remedy}"),
        );
    }
    if let [first, _, ..] = bucket.global_aliases.as_slice() {
        let names = bucket.global_aliases.join(", ");
        let reason = format!(
            "It has several global aliases ({names}), which would be separate buckets in Ullage. Import only one."
        );
        identities.note("bucket", first, reason);
    }
}

struct AdminApi {
    http: reqwest::Client,
    url: Url,
    token: String,
}

impl AdminApi {
    fn new(url: &str, token_file: &Path, ca: Option<&Path>) -> anyhow::Result<Self> {
        let url = client::url(url).map_err(|error| {
            BadConfiguration(format!(
                "invalid --garage-admin {}: {error}; expected a URL such as http://garage:3903",
                escape::line(url)
            ))
        })?;
        let token = secret_file::read(token_file)
            .map_err(|error| BadConfiguration(format!("--garage-token-file: {error}")))?;
        let http = http::client(&url, ca)?
            .timeout(REQUEST_TIMEOUT)
            .redirect(reqwest::redirect::Policy::none())
            .no_proxy();
        Ok(Self {
            http: http.build().context("cannot create the HTTP client")?,
            url,
            token: text::trimmed(&token).to_owned(),
        })
    }

    async fn get<T: DeserializeOwned>(&self, operation: &str, query: &[(&str, &str)]) -> anyhow::Result<T> {
        const HINT: &str =
            "check that --garage-admin is the admin port (3903 by default) of Garage 2.0 or newer";
        let mut url = self.url.clone();
        url.set_path(&format!(
            "{}/v2/{operation}",
            self.url.path().trim_end_matches('/')
        ));
        url.query_pairs_mut().extend_pairs(query);
        let failed = || format!("the {operation} request to Garage failed; {HINT}");
        let mut response = self
            .http
            .get(url)
            .bearer_auth(&self.token)
            .send()
            .await
            .with_context(failed)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
                bail!("Garage denied {operation}; check the token in --garage-token-file and its scope")
            }
            status => bail!("Garage responded to {operation} with {status}; {HINT}"),
        }
        let mut body = Vec::new();
        while let Some(chunk) = response.chunk().await.with_context(failed)? {
            body.extend_from_slice(&chunk);
            ensure!(
                body.len() <= RESPONSE_BYTES_MAX,
                "the response to {operation} exceeds {RESPONSE_BYTES_MAX} bytes; {HINT}"
            );
        }
        // The parser's message can quote a secret key.
        serde_json::from_slice(&body).map_err(|error| {
            anyhow!(
                "cannot decode line {} of the response to {operation}; {HINT}",
                error.line()
            )
        })
    }
}
