//! `ullage admin target` and `ullage admin replication`.

use super::client::Client;
use super::print::{self, Printer, Table, ToCell as _};
use crate::{BadConfiguration, text_file};
use clap::{Args, Subcommand, ValueEnum};
use std::path::{Path, PathBuf};
use ullage_admin_api::targets::{
    self as api, AddTarget, GetReplication, ListTargets, RemoveTarget, ResyncRequest, StartResync, Target,
    TargetKind, TestTarget,
};

#[derive(Debug, Subcommand)]
pub(super) enum TargetCommand {
    /// Add a notification or replication target, and show the ARN that buckets use to refer to it.
    Add(Box<NewTarget>),
    /// List all targets and their queues.
    List,
    /// Remove a target. No bucket may refer to it, and its queue must be empty.
    Remove {
        /// The target's name.
        name: String,
        /// Remove the target even if it is in use. Queued events are lost, and queued replications fail.
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
    },
    /// Send a test event now, or check that an S3 target's bucket has versioning enabled. Exits with status 1
    /// on failure.
    Test {
        /// The target's name.
        name: String,
    },
}

#[derive(Debug, Args)]
pub(super) struct NewTarget {
    /// The kind of target.
    kind: Kind,
    /// The target's name, as used in its ARN.
    name: String,
    /// The target's URL: http:// or https://, or nats:// or tls:// for NATS.
    url: String,
    /// Name or number of the account whose buckets may use the target [default: the first account].
    #[arg(long)]
    account: Option<String>,
    /// File that contains the webhook's bearer token, the NATS token or password, or the S3 secret key.
    /// Required for S3 [default: none].
    #[arg(long, value_name = "FILE", required_if_eq("kind", "s3"))]
    secret_file: Option<PathBuf>,
    /// File with the CA certificates to trust for https:// [default: the system's trusted CAs].
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// Maximum number of queued entries [default: 1000000].
    #[arg(long, value_name = "ENTRIES")]
    queue_limit: Option<u64>,
    /// Replace the existing target with this name, keeping its queue. All options must be given again.
    #[arg(long)]
    replace: bool,
    /// Do not ask for confirmation.
    #[arg(long)]
    yes: bool,
    /// NATS: the subject on which events are published. Required for NATS.
    #[arg(long, required_if_eq("kind", "nats"))]
    subject: Option<String>,
    /// NATS: consider an event delivered only after a JetStream stream has stored it.
    #[arg(long)]
    jetstream: bool,
    /// NATS: the user name. The secret file then contains this user's password [default: none].
    #[arg(long, requires = "secret_file")]
    user: Option<String>,
    /// S3: the destination bucket. Required for S3.
    #[arg(long, required_if_eq("kind", "s3"))]
    bucket: Option<String>,
    /// S3: the destination's region [default: us-east-1].
    #[arg(long)]
    region: Option<String>,
    /// S3: the access key for the destination. Required for S3.
    #[arg(long, required_if_eq("kind", "s3"))]
    access_key: Option<String>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    /// An HTTP endpoint to which events are posted.
    Webhook,
    /// A NATS server on which events are published.
    Nats,
    /// An S3 bucket to which objects are replicated.
    S3,
}

#[derive(Debug, Subcommand)]
pub(super) enum ReplicationCommand {
    /// Replicate the versions that predate the bucket's rules, and retry those that failed. The resync runs
    /// in the background.
    Resync {
        /// The source bucket in this store.
        bucket: String,
        /// Replicate every version again, for a destination that has lost its data.
        #[arg(long)]
        all: bool,
    },
    /// Show the status of a bucket's replication targets and of its resync.
    Status {
        /// The source bucket in this store.
        bucket: String,
    },
}

pub(super) async fn run(client: &Client, command: &TargetCommand, out: Printer) -> anyhow::Result<()> {
    let response = match command {
        TargetCommand::List => return list(client, out).await,
        TargetCommand::Add(new) => {
            let request = new.request()?;
            if new.replace && !new.yes {
                print::confirm(
                    "All settings of the target will be overwritten, including those that this command omits.",
                )?;
            }
            client.call_raw(&request).await?.json
        }
        TargetCommand::Remove { name, force, yes } => {
            if *force && !yes {
                print::confirm("The target's queued events and replications will be discarded.")?;
            }
            let (name, force) = (name.clone(), *force);
            client.call_raw(&RemoveTarget { name, force }).await?.json
        }
        TargetCommand::Test { name } => client.call_raw(&TestTarget { name: name.clone() }).await?.json,
    };
    out.facts(&response)
}

pub(super) async fn replication(
    client: &Client,
    command: &ReplicationCommand,
    out: Printer,
) -> anyhow::Result<()> {
    let replication = match command {
        ReplicationCommand::Resync { bucket, all } => {
            let (bucket, body) = (bucket.clone(), ResyncRequest { all: *all });
            client.call_raw(&StartResync { bucket, body }).await?
        }
        ReplicationCommand::Status { bucket } => {
            let bucket = bucket.clone();
            client.call_raw(&GetReplication { bucket }).await?
        }
    };
    out.facts(&replication.json)
}

async fn list(client: &Client, out: Printer) -> anyhow::Result<()> {
    let targets = client.call_raw(&ListTargets {}).await?;
    let table = Table::rows::<Target>(
        &targets.typed,
        &[
            ("ARN", |it| it.arn.cell()),
            ("KIND", |it| it.kind.cell()),
            ("URL", |it| it.url.cell()),
            ("STATE", |it| it.state.cell()),
            ("QUEUED", |it| it.waiting.cell()),
            ("DELIVERED", |it| it.delivered.cell()),
            ("FAILED", |it| it.failed.cell()),
            ("ERROR", |it| it.error.cell()),
        ],
    );
    out.table(&targets.json, &table)
}

impl NewTarget {
    /// Reads the files that the flags name, and returns the request that adds the target.
    fn request(&self) -> Result<AddTarget, BadConfiguration> {
        let body = api::NewTarget {
            kind: match self.kind {
                Kind::Webhook => TargetKind::Webhook,
                Kind::Nats => TargetKind::Nats,
                Kind::S3 => TargetKind::S3,
            },
            url: self.url.clone(),
            account: self.account.clone(),
            secret: read_flag_file("--secret-file", self.secret_file.as_deref())?,
            ca: read_flag_file("--ca", self.ca.as_deref())?,
            queue_limit: self.queue_limit,
            replace: self.replace,
            subject: self.subject.clone(),
            jetstream: self.jetstream,
            user: self.user.clone(),
            bucket: self.bucket.clone(),
            region: self.region.clone(),
            access_key: self.access_key.clone(),
        };
        let name = self.name.clone();
        Ok(AddTarget { name, body })
    }
}

/// Returns the file's contents without surrounding whitespace, or `None` if no file is given.
pub(super) fn read_flag_file(flag: &str, file: Option<&Path>) -> Result<Option<String>, BadConfiguration> {
    let Some(file) = file else { return Ok(None) };
    let text = text_file::read(file)
        .map_err(|error| BadConfiguration(format!("{flag} {}: {error}", file.display())))?;
    Ok(Some(text.trim().to_owned()))
}
