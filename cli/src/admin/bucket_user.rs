//! `ullage admin user create --bucket`: creates a bucket and a user whose key is limited to it.
//!
//! The store never reveals a secret key, so a run that fails before it has printed the key must not leave a finished user. The user
//! therefore starts with a policy that denies everything, and gets its real policy after the key has been printed. A repeated
//! command replaces a user that still has the first policy, and never touches any other.

use super::client::{AdminApiError, Client};
use super::doctor::s3::resolve_endpoint;
use super::print::Printer;
use super::users;
use crate::BadConfiguration;
use crate::http::read_cas;
use anyhow::{Context as _, bail};
use serde_json::value::to_raw_value;
use serde_json::{Value, json};
use std::path::Path;
use ullage_admin_api::buckets::{BucketSettingsUpdate, SetBucket};
use ullage_admin_api::status::GetStatus;
use ullage_admin_api::users::{CreateUser, DeleteUser, GetUserPolicy, NewPolicy, NewUser, SetUserPolicy};
use ullage_s3_protocol::names::check_bucket_name;
use ullage_s3_translate::statement::{self, Effect, Statement};

/// The actions of every key, separated by spaces.
const READ: &str = "ListBucket ListBucketVersions GetBucketLocation GetBucketVersioning GetObject GetObjectVersion \
                    GetObjectAttributes GetObjectVersionAttributes GetObjectTagging GetObjectVersionTagging";
/// The further actions of a key that may write. It cannot delete old versions or change settings, except that it may reset ACLs to
/// private. rclone tries to create the bucket before an upload, and fails if that is denied.
const WRITE: &str = "PutObject DeleteObject PutObjectTagging DeleteObjectTagging AbortMultipartUpload \
                     ListMultipartUploadParts ListBucketMultipartUploads CreateBucket";

/// `certificate` is that of the S3 endpoint, if the gateway is on this machine.
pub(super) async fn create(
    client: &Client,
    user: &users::NewUser,
    bucket: &str,
    certificate: Option<&Path>,
    out: Printer,
) -> anyhow::Result<()> {
    // This also keeps wildcards out of the policy.
    if check_bucket_name(bucket).is_err() {
        bail!(BadConfiguration(format!(
            "--bucket {bucket:?} is not a valid bucket name: use 3 to 63 lowercase letters, digits, dots and hyphens, without s3:// or a folder"
        )));
    }
    let s3 = client.call(&GetStatus {}).await?.s3;
    delete_unfinished(client, user.name.clone()).await?;
    let keys = user.keys.pair()?;
    let body = NewUser {
        account: None,
        name: user.name.clone(),
        access_key: keys.access_key.clone(),
        secret_key: keys.secret_key.clone(),
        policy: to_raw_value(&unfinished_policy())?,
    };
    let mut created = client.call_raw(&CreateUser { body }).await?.json;
    let request = SetBucket {
        bucket: bucket.to_owned(),
        body: BucketSettingsUpdate::default(),
    };
    let result = client.call(&request).await;
    result.context("cannot create the bucket; fix the cause, and repeat the command")?;
    let rights = if user.read_only { "" } else { ", write, delete" };
    created["rights"] = format!("read{rights} and list the objects in this bucket").into();
    created["bucket"] = bucket.into();
    let endpoint = resolve_endpoint(client.endpoint(), s3.as_deref());
    // A client accepts the certificate only under its own name.
    let certificate = certificate.filter(|_| endpoint.starts_with("https:"));
    let name = certificate.and_then(|file| read_cas("", file).ok()?.host_name());
    created["endpoint"] = match name.zip(endpoint.rsplit_once(':')) {
        Some((name, (_, port))) => format!("https://{name}:{port}").into(),
        None => endpoint.into(),
    };
    created["region"] = client.region().into();
    out.facts(&user.keys.with_generated_secret(created, keys))?;
    let body = NewPolicy {
        user: user.name.clone(),
        policy: to_raw_value(&policy(user, bucket))?,
    };
    client.call(&SetUserPolicy { body }).await.map(drop).context(
        "the key may not work yet. Repeat the command: if it reports that the user exists, this key works; otherwise use the new key",
    )
}

/// Deletes the user if an interrupted run has left it. Fails if the name belongs to any other user.
async fn delete_unfinished(client: &Client, user: String) -> anyhow::Result<()> {
    let is_missing = |error: &AdminApiError| error.status == 404;
    match client.call(&GetUserPolicy { user: user.clone() }).await {
        Ok(found) if found.policy == unfinished_policy() => client.call(&DeleteUser { user }).await.map(drop),
        Ok(_) => bail!(
            "user {user} exists already, and its secret key cannot be shown again\nWhat to do: choose another name, or first delete \
             the user and its keys with `ullage admin user delete {}`",
            crate::escape::for_shell(&user)
        ),
        Err(error) if error.downcast_ref().is_some_and(is_missing) => Ok(()),
        Err(error) => Err(error),
    }
}

fn policy(user: &users::NewUser, bucket: &str) -> Value {
    let mut actions = Vec::from_iter(READ.split(' '));
    actions.extend(WRITE.split(' ').filter(|_| !user.read_only));
    let resources = [bucket.to_owned(), format!("{bucket}/*")];
    let allow = Statement::new(Effect::Allow, &actions, resources);
    let private_acl = allow.for_private_acl();
    statement::document(&Vec::from_iter(std::iter::once(allow).chain(private_acl)))
}

fn unfinished_policy() -> Value {
    json!({"Statement": {"Sid": "UllageUserCreateInProgress", "Effect": "Deny", "Action": "*", "Resource": "*"}})
}
