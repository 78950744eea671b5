//! `ullage admin account`, and the key pairs for new accounts and users.

use super::Credentials;
use super::client::Client;
use super::print::{Cell, Printer, Table, ToCell as _};
use super::units::{Limit, Unit};
use clap::{Args, Subcommand};
use serde_json::Value;
use ullage_admin_api::accounts::{
    AccountQuota, AccountRateLimit, AccountUsage, CreateAccount, DeleteAccount, ListAccounts, NewAccount,
    NewRootKey, ReplaceAccountKey, SetAccountQuota, SetAccountRateLimit,
};
use ullage_model::units::parse_bytes;

#[derive(Debug, Subcommand)]
pub(super) enum AccountCommand {
    /// Create an account, and an access key for its root user.
    Create {
        /// The account's name, which S3 shows as the owner's display name.
        name: String,
        /// An email address by which ACLs can refer to the account [default: none].
        #[arg(long)]
        email: Option<String>,
        #[command(flatten)]
        keys: NewKeys,
    },
    /// List all accounts with their usage, quotas and rate limits.
    List,
    /// Limit the total size of all buckets in an account. Writes that exceed the quota fail with
    /// QuotaExceeded (403); existing objects are kept.
    Quota {
        /// The account's number or name.
        account: String,
        /// The limit, such as 500GB or 2TiB. It covers objects, noncurrent versions and parts of incomplete
        /// uploads. Required unless --none is given.
        #[arg(long, value_name = "SIZE", value_parser = parse_bytes, required_unless_present = "none")]
        bytes: Option<u64>,
        /// Remove the quota.
        #[arg(long, conflicts_with = "bytes")]
        none: bool,
    },
    /// Limit an account's S3 traffic at each gateway.
    RateLimit {
        /// The account's number or name.
        account: String,
        /// Requests per second, or `none`. Further requests fail with SlowDown (503) [default: unchanged].
        #[arg(long, value_name = "N", value_parser = Limit::count, required_unless_present_any = ["bytes", "none"])]
        requests: Option<Limit>,
        /// Uploads plus downloads, such as 50MiB/s or 1Gbit/s, or `none`. Faster transfers are delayed [default: unchanged].
        #[arg(long, value_name = "RATE", value_parser = Limit::rate)]
        bytes: Option<Limit>,
        /// Remove both limits.
        #[arg(long, conflicts_with_all = ["requests", "bytes"])]
        none: bool,
    },
    /// Replace the access key of an account's root user. Its previous keys stop working.
    ReplaceKey {
        /// The account's number or name.
        account: String,
        #[command(flatten)]
        keys: NewKeys,
    },
    /// Delete an account with its users, groups, roles and policies. The account must have no buckets.
    Delete {
        /// The account's number or name.
        account: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewKeys {
    /// The access key [default: generated].
    #[arg(long, requires = "secret_key")]
    access_key: Option<String>,
    /// The secret key [default: generated, and shown only once].
    #[arg(long, requires = "access_key")]
    secret_key: Option<String>,
}

impl NewKeys {
    /// Returns the keys from the command line, or generates a new pair.
    pub(super) fn pair(&self) -> anyhow::Result<Credentials> {
        Ok(match self.access_key.clone().zip(self.secret_key.clone()) {
            Some((access_key, secret_key)) => Credentials {
                access_key,
                secret_key,
            },
            None => Credentials::generate()?,
        })
    }

    /// Adds the secret key to the response if it was generated.
    pub(super) fn with_generated_secret(&self, mut response: Value, pair: Credentials) -> Value {
        if let Some(fields) = response.as_object_mut().filter(|_| self.secret_key.is_none()) {
            fields.insert("secret_key".to_owned(), pair.secret_key.into());
        }
        response
    }
}

pub(super) async fn run(client: &Client, command: &AccountCommand, out: Printer) -> anyhow::Result<()> {
    let response = match command {
        AccountCommand::List => return list(client, out).await,
        AccountCommand::Quota { account, bytes, .. } => {
            let body = AccountQuota {
                account: account.clone(),
                bytes: *bytes,
            };
            client.call_raw(&SetAccountQuota { body }).await?.json
        }
        AccountCommand::RateLimit {
            account,
            requests,
            bytes,
            none,
        } => {
            let accounts = client.call(&ListAccounts {}).await?;
            let stored = accounts
                .into_iter()
                .find(|stored| !none && is_named(stored, account))
                .unwrap_or_default();
            let body = AccountRateLimit {
                account: account.clone(),
                requests_per_second: Limit::or_stored(*requests, stored.requests_per_second),
                bytes_per_second: Limit::or_stored(*bytes, stored.bytes_per_second),
            };
            client.call_raw(&SetAccountRateLimit { body }).await?.json
        }
        AccountCommand::Delete { account } => {
            let account = account.clone();
            client.call_raw(&DeleteAccount { account }).await?.json
        }
        AccountCommand::Create { name, email, keys } => {
            let pair = keys.pair()?;
            let body = NewAccount {
                name: name.clone(),
                email: email.clone(),
                access_key: pair.access_key.clone(),
                secret_key: pair.secret_key.clone(),
            };
            keys.with_generated_secret(client.call_raw(&CreateAccount { body }).await?.json, pair)
        }
        AccountCommand::ReplaceKey { account, keys } => {
            let pair = keys.pair()?;
            let body = NewRootKey {
                account: account.clone(),
                access_key: pair.access_key.clone(),
                secret_key: pair.secret_key.clone(),
            };
            keys.with_generated_secret(client.call_raw(&ReplaceAccountKey { body }).await?.json, pair)
        }
    };
    out.facts(&response)
}

pub(super) fn is_named(account: &AccountUsage, name_or_number: &str) -> bool {
    let identity = &account.identity;
    identity.account == name_or_number || identity.name.eq_ignore_ascii_case(name_or_number)
}

async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let accounts = client.call_raw(&ListAccounts {}).await?;
    let table = Table::rows::<AccountUsage>(
        &accounts.typed,
        &[
            ("ACCOUNT", |it| it.identity.account.cell()),
            ("NAME", |it| it.identity.name.cell()),
            ("EMAIL", |it| it.identity.email.cell()),
            ("CANONICAL ID", |it| it.identity.canonical_id.cell()),
            ("BYTES", |it| Cell::bytes(it.bytes)),
            ("QUOTA", |it| Cell::bytes(it.quota_bytes)),
            ("REQUESTS/S", |it| it.requests_per_second.cell()),
            ("BANDWIDTH", |it| {
                Cell::with_unit(it.bytes_per_second, Unit::BytesPerSecond)
            }),
        ],
    );
    out.table(&accounts.json, &table)
}
