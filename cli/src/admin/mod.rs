//! `ullage admin`: asks the gateway's admin port and prints what it says. The API itself is the gateway's.

mod accounts;
mod advice;
mod apply;
mod backup;
mod buckets;
mod checkout;
mod class_capacity;
mod classes;
mod client;
pub(crate) mod credentials;
mod csv;
mod doctor;
mod drain;
mod encryption;
mod endpoint;
mod findings;
mod http;
mod interrupt;
mod members;
mod move_controls;
mod overview;
mod print;
mod proof;
mod reserve;
mod scrub;
mod settlement;
mod show;
mod status;
mod tables;
mod targets;
mod units;
mod upgrade;
mod vendor_limits;
mod vendors;
mod what_if;
mod why;

use crate::text_file;
use accounts::{AccountCommand, NewKeys};
use anyhow::Context;
use apply::Apply;
use backup::Backup;
use buckets::BucketCommand;
use checkout::{Checkout, ReleaseCommand};
use clap::{Args, Subcommand};
use client::{Client, Refused};
pub use credentials::{CREDENTIALS_FILE, Credentials};
use doctor::Doctor;
pub use endpoint::{ENDPOINT_FILE, Served, beside_gateway};
use members::{InviteCommand, MetadCommand};
use reqwest::StatusCode;
use reserve::ReserveCommand;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use settlement::Settlement;
use std::path::{Path, PathBuf};
use ullage_model::units::parse_bytes;
use upgrade::UpgradeCommand;
use vendors::VendorCommand;

/// Where `--help` lists the flags that all commands have: behind a command's own.
const COMMON: usize = 100;

/// Options of `ullage admin`.
#[derive(Debug, Args)]
pub struct Options {
    /// Where the gateway's admin API is: a URL or HOST:PORT [default: that of ULLAGE_ADMIN_LISTEN, else of
    /// --data, else this machine, port 9001].
    #[arg(long, global = true, display_order = COMMON, env = "ULLAGE_ADMIN_ENDPOINT")]
    endpoint: Option<String>,
    /// Data directory of a standalone store: its keys, address and region are taken from there.
    #[arg(long, global = true, display_order = COMMON, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Access key; else AWS_ACCESS_KEY_ID, else --data, else a gateway's ULLAGE_ROOT_ACCESS_KEY or ULLAGE_ROOT_ACCESS_KEY_FILE, else
    /// that of AWS_PROFILE in AWS_SHARED_CREDENTIALS_FILE.
    #[arg(long, requires = "secret_key")]
    access_key: Option<String>,
    /// Secret key; else AWS_SECRET_ACCESS_KEY, else --data, else a gateway's ULLAGE_ROOT_SECRET_KEY or ULLAGE_ROOT_SECRET_KEY_FILE.
    #[arg(long, requires = "access_key")]
    secret_key: Option<String>,
    /// Region that requests are signed for; else AWS_REGION, else AWS_DEFAULT_REGION, else a gateway's ULLAGE_REGION, else
    /// that of --data, else us-east-1.
    #[arg(long)]
    region: Option<String>,
    /// Print JSON for programs instead of tables for people.
    #[arg(long, global = true, display_order = COMMON)]
    json: bool,
    /// Print sizes and durations in tables as plain numbers, not rounded to units.
    #[arg(long, global = true, display_order = COMMON)]
    exact: bool,
    /// Round sizes and durations to units in a pipe or a file too, as on a terminal.
    #[arg(long, global = true, conflicts_with = "exact", display_order = COMMON)]
    human: bool,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Make the store have the classes, policies, users and buckets that a document says. Deletes nothing, and changes
    /// nothing the second time.
    Apply(Apply),
    /// How the store does: copies, room, work in the background.
    Status,
    /// Try the store: store objects by S3, read them back, compare, delete them. Says what is wrong and what to do, and
    /// exits with 1 then.
    Doctor(Doctor),
    /// Save the metadata: with it, the vendors and the key-encryption key everything can be restored.
    Backup(Backup),
    /// Servers that offer room.
    #[command(subcommand)]
    Vendor(VendorCommand),
    /// Pause, resume or limit repair: rebuilding lost copies, drains, and moves after a class has changed.
    #[command(subcommand)]
    Repair(move_controls::ControlCommand),
    /// Pause, resume or limit rebalancing: moves from full vendors to empty ones.
    #[command(subcommand)]
    Rebalance(move_controls::ControlCommand),
    /// Placement rules (storage classes).
    #[command(subcommand)]
    Class(ClassCommand),
    /// Where chunks are.
    #[command(subcommand)]
    Fat(FatCommand),
    /// Take an object back: fetch it to a file and, once that is whole on disk, delete it from the store and have the vendors
    /// sign that their copies are erased. If it is ended early, the same command goes on.
    #[command(disable_version_flag = true)]
    Checkout(Checkout),
    /// What became of objects that were taken back.
    #[command(subcommand)]
    Release(ReleaseCommand),
    /// Provisional FATs.
    #[command(subcommand)]
    Lease(LeaseCommand),
    /// Room kept for a user ahead of time.
    #[command(subcommand)]
    Reserve(ReserveCommand),
    /// Paths from this gateway to the vendors: round trip, hops, throughput, score, and why one is discarded.
    Path {
        #[command(subcommand)]
        command: Option<PathCommand>,
    },
    /// What vendors are owed: how much they held for how long, at which price; what went to and from them, and whether they
    /// were there.
    Settlement(Settlement),
    /// The metadata service's own nodes.
    #[command(subcommand)]
    Metad(MetadCommand),
    /// Going over to a new release.
    #[command(subcommand)]
    Upgrade(UpgradeCommand),
    /// Invitations.
    #[command(subcommand)]
    Invite(InviteCommand),
    /// Accounts: owners of buckets, each with users of its own.
    #[command(subcommand)]
    Account(AccountCommand),
    /// Users of S3.
    #[command(subcommand)]
    User(UserCommand),
    /// Access keys.
    #[command(subcommand)]
    Key(KeyCommand),
    /// Keys for SSE-KMS.
    #[command(subcommand)]
    Kms(encryption::KmsCommand),
    /// The key-encryption key, and its rotation.
    #[command(subcommand)]
    Kek(encryption::KekCommand),
    /// Buckets: what they hold and what they may hold.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Where buckets may send events and replicas.
    #[command(subcommand)]
    Target(targets::TargetCommand),
    /// Replication of buckets to other stores.
    #[command(subcommand)]
    Replication(targets::ReplicationCommand),
}

#[derive(Debug, Subcommand)]
enum ClassCommand {
    /// All classes.
    List,
    /// Make a class, or replace its rule.
    Set(classes::ClassRule),
    /// Change the named settings of a class, and keep all others.
    Update(classes::ClassUpdate),
    /// Delete a class that no object, upload, reservation, lease or lifecycle rule uses.
    Delete {
        /// The name of the class.
        name: String,
    },
}

#[derive(Debug, Subcommand)]
enum FatCommand {
    /// Where an object's bytes are: chunks, copies, pieces, scores.
    #[command(disable_version_flag = true)]
    Show {
        /// BUCKET/KEY.
        object: String,
        /// One of its old versions, or `null`; without it the current one.
        #[arg(long)]
        version: Option<String>,
        /// As it was then: "2026-12-20 14:00", "yesterday 9:30", 2h. Times without a zone are those of UTC.
        #[arg(long, value_name = "TIME")]
        at: Option<String>,
    },
    /// The FAT of all objects that a user stored, old versions among them (yours, unless --user names another).
    List {
        /// Whose objects; only the root user may ask for others'.
        #[arg(long)]
        user: Option<String>,
    },
    /// Objects that cannot be read, including old versions: `lost` if a chunk has no copy left, `unreadable` if its copies are offline.
    Lost,
    /// What happened to an object's copies in the last days: moves, losses, what became of their vendors.
    #[command(disable_version_flag = true)]
    History {
        /// BUCKET/KEY.
        object: String,
        /// One of its old versions, or `null`; without it the current one.
        #[arg(long)]
        version: Option<String>,
    },
    /// Why an object's copies lie where they do: what was found of each vendor when they were placed.
    #[command(disable_version_flag = true)]
    Why(why::Why),
    /// What would be if so much more were stored, a class had other bounds, or vendors left. Nothing is changed.
    WhatIf(what_if::WhatIf),
    /// Have the vendors sign that they hold an object; `ullage verify` checks that without any cluster.
    #[command(disable_version_flag = true)]
    Proof(proof::Proof),
    /// The copies that the FAT says a vendor holds.
    Copies {
        /// Its name or number, as `vendor list` shows them.
        vendor: String,
    },
}

#[derive(Debug, Subcommand)]
enum LeaseCommand {
    /// Open and closing leases with their rows.
    List,
}

#[derive(Debug, Subcommand)]
enum PathCommand {
    /// The same.
    List,
}

#[derive(Debug, Subcommand)]
enum UserCommand {
    /// Make a user with an access key.
    Create(NewUser),
    /// Delete a user with its access keys and policies. Refused while it owns buckets or reservations.
    Delete {
        /// The user's name, as `user list` shows it.
        name: String,
    },
    /// All users.
    List,
    /// What a user may do; with a policy, change it.
    Policy {
        /// The user's name.
        name: String,
        /// `readwrite`, `readonly`, `none` (nothing but what buckets grant), or a file with a policy document.
        policy: Option<String>,
    },
}

#[derive(Debug, Args)]
struct NewUser {
    /// Its name.
    name: String,
    /// Number or name of its account [default: the first].
    #[arg(long)]
    account: Option<String>,
    #[command(flatten)]
    keys: NewKeys,
    /// `readwrite`, `readonly`, `none` (nothing but what buckets grant), or a file with a policy document.
    #[arg(long, default_value = "readwrite")]
    policy: String,
}

#[derive(Debug, Subcommand)]
enum KeyCommand {
    /// All access keys with their users.
    List,
    /// Delete an access key: requests signed with it are refused from now on.
    Delete {
        /// The access key.
        access_key: String,
    },
}

/// Runs `ullage admin`.
pub fn run(options: Options) -> anyhow::Result<()> {
    if let Some(command @ Command::Backup(backup)) = &options.command
        && let Some(answer) = backup.offline()
    {
        return show::show(&options, command, &answer?);
    }
    let elsewhere = options.is_elsewhere();
    let given = options.access_key.clone().zip(options.secret_key.clone());
    let credentials = Credentials::find(given, options.data.as_deref(), elsewhere);
    let (endpoint, region) = endpoint::find(&options, elsewhere);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("cannot start the runtime")?;
    let Some(command) = &options.command else {
        let keys = credentials.as_ref().cloned().unwrap_or_default();
        let client = Client::new(&endpoint, &region, keys)?;
        return runtime.block_on(overview::run(&client, &options, credentials.err()));
    };
    let client = Client::new(&endpoint, &region, credentials?)?;
    let answer = runtime.block_on(ask(&client, command, options.json));
    if let (Command::Status, Err(error)) = (command, &answer)
        && let Some(health) = findings::in_error(error)
    {
        show::show(&options, command, health)?;
    }
    let mut answer = answer.map_err(|error| advice::advised(with_source(error, &options), command))?;
    if !options.json {
        runtime.block_on(show::add_names(&client, command, &mut answer));
    }
    show::show(&options, command, &answer)
}

impl Options {
    /// Whether the AWS variables are another store's.
    fn is_elsewhere(&self) -> bool {
        matches!(&self.command, Some(Command::Backup(backup)) if backup.is_elsewhere())
    }
}

/// Adds to an error about keys where they came from, if that was not `--data`.
fn with_source(error: anyhow::Error, options: &Options) -> anyhow::Error {
    let wins = options.data.is_some()
        && options.access_key.is_none()
        && !options.is_elsewhere()
        && Credentials::of_aws().is_some();
    let about_keys = error
        .downcast_ref::<Refused>()
        .is_some_and(|refused| refused.status == StatusCode::FORBIDDEN);
    if wins && about_keys {
        return error.context(
            "the keys are those of AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, which win over --data: unset them to use the \
             store's own",
        );
    }
    error
}

/// Does what the command says, and answers what is to be shown.
async fn ask(client: &Client, command: &Command, as_json: bool) -> anyhow::Result<Value> {
    match command {
        Command::Apply(options) => apply::apply(client, options).await,
        Command::Status => client.get("/v1/status", &[]).await,
        Command::Backup(options) => backup::make(client, options).await,
        Command::Doctor(options) => doctor::run(client, options, as_json).await,
        Command::Checkout(options) => checkout::run(client, options).await,
        Command::Release(command) => checkout::status(client, command).await,
        Command::Vendor(command) => vendors::ask(client, command).await,
        Command::Class(ClassCommand::List) => client.get("/v1/classes", &[]).await,
        Command::Class(ClassCommand::Set(rule)) => classes::set(client, rule).await,
        Command::Class(ClassCommand::Update(update)) => classes::update(client, update).await,
        Command::Class(ClassCommand::Delete { name }) => classes::delete(client, name).await,
        Command::Fat(FatCommand::Show { object, version, at }) => {
            let mut named = named(object, version.as_deref())?;
            named.extend(at.as_deref().map(|at| ("at", at)));
            client.get("/v1/fat/object", &named).await
        }
        Command::Fat(FatCommand::History { object, version }) => {
            client
                .get("/v1/fat/history", &named(object, version.as_deref())?)
                .await
        }
        Command::Fat(FatCommand::WhatIf(asked)) => what_if::ask(client, asked).await,
        Command::Fat(FatCommand::Why(why)) => why::ask(client, why).await,
        Command::Fat(FatCommand::List { user }) => {
            let user: Vec<(&str, &str)> = user.iter().map(|user| ("user", user.as_str())).collect();
            client.pages("/v1/fat/user", &user, "objects").await
        }
        Command::Fat(FatCommand::Lost) => client.pages("/v1/fat/lost", &[], "objects").await,
        Command::Fat(FatCommand::Proof(options)) => proof::print(client, options).await,
        Command::Fat(FatCommand::Copies { vendor }) => {
            let vendor = vendors::number_or_name(client, vendor).await?;
            client
                .pages(&format!("/v1/fat/vendor/{vendor}"), &[], "copies")
                .await
        }
        Command::Repair(command) => move_controls::request(client, "/v1/repair", command).await,
        Command::Rebalance(command) => move_controls::request(client, "/v1/rebalance", command).await,
        Command::Reserve(command) => reserve::ask(client, command).await,
        Command::Lease(LeaseCommand::List) => client.get("/v1/leases", &[]).await,
        Command::Path { .. } => client.get("/v1/paths", &[]).await,
        Command::Settlement(options) => settlement::ask(client, options).await,
        Command::Metad(command) => members::metad(client, command).await,
        Command::Kms(command) => encryption::kms(client, command).await,
        Command::Kek(command) => encryption::kek(client, command).await,
        Command::Upgrade(command) => upgrade::ask(client, command).await,
        Command::Invite(InviteCommand::Vendor(invitation)) => members::invite(client, invitation).await,
        Command::Account(command) => accounts::ask(client, command).await,
        Command::User(UserCommand::Create(user)) => create_user(client, user).await,
        Command::User(UserCommand::Delete { name }) => {
            client.delete_with("/v1/users", &[("user", name.as_str())]).await
        }
        Command::User(UserCommand::List) => client.get("/v1/users", &[]).await,
        Command::User(UserCommand::Policy { name, policy: new }) => {
            policy(client, name, new.as_deref()).await
        }
        Command::Target(command) => targets::ask(client, command).await,
        Command::Replication(command) => targets::replication(client, command).await,
        Command::Bucket(command) => buckets::ask(client, command).await,
        Command::Key(KeyCommand::List) => client.get("/v1/keys", &[]).await,
        Command::Key(KeyCommand::Delete { access_key }) => {
            client.delete(&format!("/v1/keys/{access_key}")).await
        }
    }
}

/// A price as settings have it.
fn price(text: &str) -> Result<u64, String> {
    text.trim()
        .parse()
        .map_err(|_| "a price is a whole number of millionths: 10000 is 0.01 for a GiB and month".to_owned())
}

/// The parameters that name an object.
fn named<'a>(object: &'a str, version: Option<&'a str>) -> anyhow::Result<Vec<(&'static str, &'a str)>> {
    let object = object.strip_prefix("s3://").unwrap_or(object);
    let (bucket, key) = object
        .split_once('/')
        .filter(|(bucket, key)| !bucket.is_empty() && !key.is_empty())
        .with_context(|| format!("{object} does not name an object: give BUCKET/KEY"))?;
    let mut named = vec![("bucket", bucket), ("key", key)];
    named.extend(version.map(|version| ("version", version)));
    Ok(named)
}

async fn create_user(client: &Client, user: &NewUser) -> anyhow::Result<Value> {
    #[derive(Serialize)]
    struct Body<'a> {
        #[serde(skip_serializing_if = "Option::is_none")]
        account: Option<&'a str>,
        name: &'a str,
        access_key: &'a str,
        secret_key: &'a str,
        policy: Box<RawValue>,
    }
    let keys = user.keys.pair()?;
    let body = Body {
        account: user.account.as_deref(),
        name: &user.name,
        access_key: &keys.access_key,
        secret_key: &keys.secret_key,
        policy: policy_named(&user.policy)?,
    };
    let mut answer = client.post("/v1/users", &body).await?;
    let (policy, rights) = match user.policy.as_str() {
        "readwrite" => ("readwrite", "every S3 action on every bucket of its account"),
        "readonly" => ("readonly", "read and list every bucket of its account"),
        "none" => ("none", "only what bucket policies and ACLs grant"),
        _ => ("document", "what the policy document allows"),
    };
    if let Some(made) = answer.as_object_mut() {
        made.insert("policy".to_owned(), policy.into());
        made.insert("rights".to_owned(), rights.into());
    }
    Ok(user.keys.shown(answer, keys))
}

async fn policy(client: &Client, name: &str, policy: Option<&str>) -> anyhow::Result<Value> {
    #[derive(Serialize)]
    struct Body<'a> {
        user: &'a str,
        policy: Box<RawValue>,
    }
    match policy {
        None => client.get("/v1/users/policy", &[("user", name)]).await,
        Some(policy) => {
            let policy = policy_named(policy)?;
            client.put("/v1/users/policy", &Body { user: name, policy }).await
        }
    }
}

/// A policy's name, or the document in a file, as it is written there.
fn policy_named(policy: &str) -> anyhow::Result<Box<RawValue>> {
    if matches!(policy, "readwrite" | "readonly" | "none") {
        return Ok(serde_json::value::to_raw_value(policy)?);
    }
    let wrong = |error: &dyn std::fmt::Display| {
        crate::BadConfiguration(format!(
            "--policy {policy}: neither readwrite, readonly or none, nor a file with a policy: {error}"
        ))
    };
    let text = text_file::read(Path::new(policy)).map_err(|error| wrong(&error))?;
    Ok(RawValue::from_string(text).map_err(|error| wrong(&error))?)
}

#[cfg(test)]
mod tests {
    use super::policy_named;
    use crate::text_file::testing::saved;

    #[test]
    fn a_policy_is_read_however_it_was_saved() -> anyhow::Result<()> {
        let directory = tempfile::tempdir()?;
        let path = directory.path().join("policy.json");
        let name = path.to_string_lossy().into_owned();
        for (how, bytes) in saved("{\"Sid\": \"Kühe\"}\n") {
            std::fs::write(&path, bytes)?;
            assert_eq!(policy_named(&name)?.get(), "{\"Sid\": \"Kühe\"}", "{how}");
        }
        std::fs::write(&path, b"{\"Sid\": \"K\xfche\"}")?;
        let refused = policy_named(&name).expect_err("another encoding").to_string();
        assert!(
            refused.contains(&name) && refused.contains("Windows-1252"),
            "{refused}"
        );
        Ok(())
    }
}
