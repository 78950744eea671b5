//! `ullage admin target` and `ullage admin replication`.

use super::client::Client;
use super::print::Table;
use crate::{BadConfiguration, text_file};
use clap::{Args, Subcommand, ValueEnum};
use serde::Serialize;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

#[derive(Debug, Subcommand)]
pub(super) enum TargetCommand {
    /// Make a target, and show the ARN by which buckets name it.
    Add(Box<NewTarget>),
    /// All targets with their queues.
    List,
    /// Remove a target that no bucket names and for which nothing waits.
    Remove {
        /// Its name.
        name: String,
        /// Remove it all the same: events that wait are lost, and replicas that wait fail.
        #[arg(long)]
        force: bool,
    },
    /// Send a test event now, or ask a store whether its bucket keeps versions. Exits with 1 if that fails.
    Test {
        /// Its name.
        name: String,
    },
}

#[derive(Debug, Args, Serialize)]
pub(super) struct NewTarget {
    /// What it is.
    kind: Kind,
    /// What ARNs call it.
    #[serde(skip)]
    name: String,
    /// Where it is: http:// or https://; nats:// or tls:// for NATS.
    url: String,
    /// Name or number of the account whose buckets may name it [default: the first account].
    #[arg(long)]
    account: Option<String>,
    /// File with a webhook's bearer token, the token or password for NATS, or a store's secret key.
    #[arg(long, value_name = "FILE", required_if_eq("kind", "s3"))]
    #[serde(skip)]
    secret_file: Option<PathBuf>,
    /// File with the certificates to trust for https://, in place of the system's.
    #[arg(long, value_name = "FILE")]
    #[serde(skip)]
    ca: Option<PathBuf>,
    /// How many entries may wait [default: 1000000].
    #[arg(long, value_name = "ENTRIES")]
    queue_limit: Option<u64>,
    /// Change the target of this name, keeping its queue. Give all its options again.
    #[arg(long)]
    replace: bool,
    /// NATS: the subject of events.
    #[arg(long, required_if_eq("kind", "nats"))]
    subject: Option<String>,
    /// NATS: an event is delivered only when a JetStream stream has stored it.
    #[arg(long)]
    jetstream: bool,
    /// NATS: the user whose password the secret is.
    #[arg(long, requires = "secret_file")]
    user: Option<String>,
    /// S3: the bucket that gets the replicas.
    #[arg(long, required_if_eq("kind", "s3"))]
    bucket: Option<String>,
    /// S3: that store's region [default: us-east-1].
    #[arg(long)]
    region: Option<String>,
    /// S3: the access key at that store.
    #[arg(long, required_if_eq("kind", "s3"))]
    access_key: Option<String>,
}

#[derive(Clone, Copy, Debug, Serialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
enum Kind {
    /// Events are posted to it.
    Webhook,
    /// Events are published there.
    Nats,
    /// Objects are replicated to it.
    S3,
}

#[derive(Debug, Subcommand)]
pub(super) enum ReplicationCommand {
    /// Send the versions that are older than the bucket's rules, and those that have failed. It goes on in the background.
    Resync {
        /// The bucket here.
        bucket: String,
        /// Send every version again, to a destination that has lost them.
        #[arg(long)]
        all: bool,
    },
    /// How a bucket's targets and its resync stand.
    Status {
        /// The bucket here.
        bucket: String,
    },
}

pub(super) async fn ask(client: &Client, command: &TargetCommand) -> anyhow::Result<Value> {
    match command {
        TargetCommand::Add(new) => {
            let mut document = serde_json::to_value(new)?;
            document["secret"] = read("--secret-file", new.secret_file.as_deref())?;
            document["ca"] = read("--ca", new.ca.as_deref())?;
            client.put(&path("targets", &new.name), &document).await
        }
        TargetCommand::List => client.get("/v1/targets", &[]).await,
        TargetCommand::Remove { name, force } => {
            client
                .delete_with(&path("targets", name), &[("force", &force.to_string())])
                .await
        }
        TargetCommand::Test { name } => client.post(&(path("targets", name) + "/test"), &json!({})).await,
    }
}

pub(super) async fn replication(client: &Client, command: &ReplicationCommand) -> anyhow::Result<Value> {
    match command {
        ReplicationCommand::Resync { bucket, all } => {
            client
                .post(&(path("replication", bucket) + "/resync"), &json!({"all": all}))
                .await
        }
        ReplicationCommand::Status { bucket } => client.get(&path("replication", bucket), &[]).await,
    }
}

pub(super) fn table(answer: &Value) -> Table {
    if !answer.is_array() {
        return Table::facts(answer);
    }
    let columns = [
        ("ARN", "/arn"),
        ("KIND", "/kind"),
        ("URL", "/url"),
        ("STATE", "/state"),
        ("WAITING", "/waiting"),
        ("DELIVERED", "/delivered"),
        ("FAILED", "/failed"),
        ("ERROR", "/error"),
    ];
    Table::rows(answer, &columns)
}

fn path(family: &str, name: &str) -> String {
    format!("/v1/{family}/{name}")
}

/// The text of a file without white space around it; `null` if none is named.
fn read(flag: &str, file: Option<&Path>) -> Result<Value, BadConfiguration> {
    let Some(file) = file else { return Ok(Value::Null) };
    let text = text_file::read(file)
        .map_err(|error| BadConfiguration(format!("{flag} {}: {error}", file.display())))?;
    Ok(text.trim().into())
}
