//! `ullage admin user` and `ullage admin key`.

use super::accounts::NewKeys;
use super::client::Client;
use super::print::{self, Printer, Table, ToCell as _};
use super::{bucket_user, names};
use crate::text_file;
use anyhow::Context as _;
use clap::{Args, Subcommand};
use serde_json::Value;
use serde_json::value::RawValue;
use std::path::Path;
use ullage_admin_api::users::{
    self as api, AdminAccess, CreateUser, DeleteAccessKey, DeleteUser, GetUserPolicy, ListAccessKeys,
    ListUsers, NewPolicy, NewRights, SetUserPolicy, SetUserRights,
};

const POLICY_CHOICES: &str = "a new user needs a policy
What to do: add one of these flags:
  --bucket NAME        read, write and delete the objects of one bucket; with --read-only, only read them
  --policy readonly    read every bucket
  --policy readwrite   read, write, delete and publish in every bucket
  --policy none        only what bucket policies, ACLs and IAM policies grant
  --policy FILE        what a policy document allows";

#[derive(Debug, Subcommand)]
pub(super) enum UserCommand {
    /// Create a user with an access key. Choose its rights with --bucket, --policy or --admin.
    Create(NewUser),
    /// Delete a user with its access keys and policies. Fails while the user owns buckets or reservations.
    Delete {
        /// The user's name, as shown by `user list`.
        name: String,
    },
    /// List all users.
    List,
    /// Show a user's base policy, or replace it if a policy is given. IAM policies and groups also apply.
    Policy {
        /// The user's name.
        name: String,
        /// `readwrite`, `readonly`, `none` (only the access that buckets grant), or a file that contains a
        /// policy document.
        policy: Option<String>,
    },
    /// Grant or revoke a user's rights to `ullage admin` and the console. Its S3 permissions do not change.
    Rights {
        /// The name of a user of the first account.
        name: String,
        /// `full`, `readonly` (no changes, secrets or backups) or `none`.
        rights: AdminAccess,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewUser {
    /// The user's name.
    pub(super) name: String,
    /// Limit the key to this bucket, create the bucket if necessary, and print the settings for a client [default: none].
    #[arg(long, conflicts_with_all = ["account", "policy", "admin"])]
    bucket: Option<String>,
    /// With --bucket, allow only listing and reading.
    #[arg(long, requires = "bucket", conflicts_with_all = ["account", "policy", "admin"])]
    pub(super) read_only: bool,
    /// Name or number of the user's account [default: the first account].
    #[arg(long)]
    account: Option<String>,
    #[command(flatten)]
    pub(super) keys: NewKeys,
    /// `readwrite`, `readonly`, `none` (only the access that buckets grant), or a file that contains a policy
    /// document [default: `none` with admin rights; otherwise this or --bucket is required].
    #[arg(long)]
    policy: Option<String>,
    /// Rights to `ullage admin` and the console: `full`, `readonly` or `none`.
    #[arg(
        long,
        value_name = "RIGHTS",
        default_value = "none",
        conflicts_with = "account"
    )]
    admin: AdminAccess,
}

#[derive(Debug, Subcommand)]
pub(super) enum KeyCommand {
    /// List all access keys and their users.
    List,
    /// Delete an access key. Requests signed with it are rejected from now on.
    Delete {
        /// The access key.
        access_key: String,
    },
}

pub(super) async fn run(
    client: &Client,
    global: &super::Options,
    command: &UserCommand,
    out: Printer,
) -> anyhow::Result<()> {
    match command {
        UserCommand::Create(user) => match &user.bucket {
            Some(bucket) => {
                let certificate = super::endpoint::local_s3_certificate(global);
                bucket_user::create(client, user, bucket, certificate.as_deref(), out).await
            }
            None => out.facts(&create(client, user).await?),
        },
        UserCommand::Rights { name, rights } => {
            let body = NewRights {
                user: name.clone(),
                admin: *rights,
                only_key: None,
            };
            out.facts(&client.call_raw(&SetUserRights { body }).await?.json)
        }
        UserCommand::Delete { name } => {
            let request = DeleteUser { user: name.clone() };
            out.facts(&client.call_raw(&request).await?.json)
        }
        UserCommand::List => {
            let users = client.call_raw(&ListUsers {}).await?;
            let table = Table::rows(
                &users.typed,
                &[
                    ("USER", |user| user.user.cell()),
                    ("NAME", |user| user.name.cell()),
                    ("POLICY", |user| user.policy.cell()),
                    ("ADMIN", |user| user.admin.cell()),
                ],
            );
            out.table(&users.json, &table)?;
            if !out.is_json() && !table.is_empty() {
                eprintln!("POLICY excludes IAM policies and groups, which the console and `aws iam` show.");
            }
            Ok(())
        }
        UserCommand::Policy { name, policy } => {
            let user = name.clone();
            let response = match policy {
                None => client.call_raw(&GetUserPolicy { user }).await?,
                Some(policy) => {
                    let policy = load_policy(policy)?;
                    let body = NewPolicy { user, policy };
                    client.call_raw(&SetUserPolicy { body }).await?
                }
            };
            if !out.is_json() {
                eprintln!(
                    "Any IAM policies and groups of this user still apply. The console and `aws iam` show them."
                );
            }
            // A policy document is easiest to read as JSON.
            match response.typed.policy.is_object() {
                true => print::json(&response.json),
                false => out.facts(&response.json),
            }
        }
    }
}

pub(super) async fn keys(client: &Client, command: &KeyCommand, out: Printer) -> anyhow::Result<()> {
    match command {
        KeyCommand::List => {
            let keys = client.call_raw(&ListAccessKeys {}).await?;
            let names = names::of_users(client, out).await;
            let mut table = Table::new(&["ACCESS KEY", "USER", "NAME"]);
            for key in &keys.typed {
                table.push(vec![
                    key.access_key.cell(),
                    key.user.cell(),
                    names.get(&key.user).cell(),
                ]);
            }
            out.table(&keys.json, &table)
        }
        KeyCommand::Delete { access_key } => {
            let access_key = access_key.clone();
            out.facts(&client.call_raw(&DeleteAccessKey { access_key }).await?.json)
        }
    }
}

/// Returns the response with the user's rights added, and with the secret key if it was generated.
async fn create(client: &Client, user: &NewUser) -> anyhow::Result<Value> {
    let policy = match (&user.policy, user.admin) {
        (Some(policy), _) => policy.as_str(),
        (None, AdminAccess::None) => anyhow::bail!(crate::BadConfiguration(POLICY_CHOICES.to_owned())),
        (None, _) => "none",
    };
    let keys = user.keys.pair()?;
    let body = api::NewUser {
        account: user.account.clone(),
        name: user.name.clone(),
        access_key: keys.access_key.clone(),
        secret_key: keys.secret_key.clone(),
        policy: load_policy(policy)?,
    };
    let mut created = client.call_raw(&CreateUser { body }).await?.json;
    if user.admin != AdminAccess::None {
        let body = NewRights {
            user: user.name.clone(),
            admin: user.admin,
            only_key: Some(keys.access_key.clone()),
        };
        let granted = client.call(&SetUserRights { body }).await;
        granted.context(
            "the user was created, but granting its admin rights failed; delete it before you retry",
        )?;
    }
    let (policy, rights) = match policy {
        "readwrite" => ("readwrite", "every S3 action on every bucket of its account"),
        "readonly" => ("readonly", "read and list every bucket of its account"),
        "none" => ("none", "only what bucket policies and ACLs grant"),
        _ => ("document", "what the policy document allows"),
    };
    if let Some(fields) = created.as_object_mut() {
        fields.insert("policy".to_owned(), policy.into());
        fields.insert("rights".to_owned(), rights.into());
        fields.insert("admin".to_owned(), user.admin.name().into());
    }
    Ok(user.keys.with_generated_secret(created, keys))
}

/// Returns a built-in policy's name as JSON, or else the verbatim contents of the policy file at that path.
fn load_policy(policy: &str) -> anyhow::Result<Box<RawValue>> {
    if matches!(policy, "readwrite" | "readonly" | "none") {
        return Ok(serde_json::value::to_raw_value(policy)?);
    }
    let invalid_policy = |error: &dyn std::fmt::Display| {
        crate::BadConfiguration(format!(
            "--policy {policy}: expected readwrite, readonly, none, or a file that contains a policy document: {error}"
        ))
    };
    let text = text_file::read(Path::new(policy)).map_err(|error| invalid_policy(&error))?;
    Ok(RawValue::from_string(text).map_err(|error| invalid_policy(&error))?)
}

#[cfg(test)]
mod tests {
    use super::load_policy;
    use crate::encodings::encodings;

    #[test]
    fn reads_policy_file_in_any_supported_encoding() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("policy.json");
        let name = path.to_string_lossy().into_owned();
        for (encoding, bytes) in encodings("{\"Sid\": \"Kühe\"}\n") {
            std::fs::write(&path, bytes)?;
            assert_eq!(load_policy(&name)?.get(), "{\"Sid\": \"Kühe\"}", "{encoding}");
        }
        std::fs::write(&path, b"{\"Sid\": \"K\xfche\"}")?;
        let message = load_policy(&name)
            .expect_err("an unsupported encoding must be rejected")
            .to_string();
        assert!(
            message.contains(&name) && message.contains("Windows-1252"),
            "{message}"
        );
        Ok(())
    }
}
