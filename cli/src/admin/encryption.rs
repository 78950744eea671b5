//! `ullage admin kms` and `ullage admin kek`.

use super::client::Client;
use super::print::Table;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use clap::{Args, Subcommand};
use serde_json::{Value, json};
use std::time::Duration;

/// Between two requests of a rotation, each of which works for a second.
const PAUSE: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum KmsCommand {
    /// Make a key. Clients name it alias/KEY, or by its id or ARN.
    Create(NamedKey),
    /// The keys of all accounts.
    List,
    /// Give a key new material for new objects. Stored objects stay readable.
    Rotate(NamedKey),
    /// Refuse to read and store objects with a key, until it is enabled again.
    Disable(NamedKey),
    /// Make a disabled key usable again.
    Enable(NamedKey),
}

#[derive(Debug, Args)]
pub(super) struct NamedKey {
    /// Its name; of a key that is there also its id or ARN.
    key: String,
    /// Name or number of its account [default: the first account].
    #[arg(long)]
    account: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum KekCommand {
    /// Which key is in use, which gateways hold a new one, and how far a rotation is.
    Status,
    /// Go over to the key that was added to every gateway's kek_file, and wrap all stored keys with it. If it is ended early,
    /// the same command goes on.
    Rotate,
}

pub(super) async fn kms(client: &Client, command: &KmsCommand) -> anyhow::Result<Value> {
    let (action, NamedKey { key, account }) = match command {
        KmsCommand::List => return client.get("/v1/kms", &[]).await,
        KmsCommand::Create(key) => ("create", key),
        KmsCommand::Rotate(key) => ("rotate", key),
        KmsCommand::Disable(key) => ("disable", key),
        KmsCommand::Enable(key) => ("enable", key),
    };
    client
        .post(
            "/v1/kms",
            &json!({"action": action, "key": key, "account": account}),
        )
        .await
}

pub(super) fn kms_table(answer: &Value) -> Table {
    if !answer.is_array() {
        return Table::facts(answer);
    }
    Table::rows(
        answer,
        &[
            ("ALIAS", "/alias"),
            ("ENABLED", "/enabled"),
            ("VERSION", "/version"),
            ("ARN", "/arn"),
        ],
    )
}

pub(super) async fn kek(client: &Client, command: &KekCommand) -> anyhow::Result<Value> {
    match command {
        KekCommand::Status => client.get("/v1/kek", &[]).await,
        KekCommand::Rotate => rotate(client).await,
    }
}

async fn rotate(client: &Client) -> anyhow::Result<Value> {
    let mut progress = Progress::new("Rewrapping", Measure::Count("keys"));
    loop {
        let answer = client.post("/v1/kek", &json!({})).await?;
        if answer["rotation"] == "done" {
            ensure!(
                answer["keys_damaged"] == 0,
                "the rotation is over, but {} stored keys open under no key-encryption key; the gateway's log names them",
                answer["keys_damaged"]
            );
            return Ok(answer);
        }
        let note = match answer["rotation"] == "waiting" {
            true => "waiting for gateways to go over to the new key".to_owned(),
            false => format!("{} rows read in pass {}", answer["rows_read"], answer["pass"]),
        };
        progress.noting(answer["keys_rewrapped"].as_u64().unwrap_or_default(), &note);
        tokio::time::sleep(PAUSE).await;
    }
}

/// How a rotation stands, in words.
pub(super) fn kek_summary(answer: &Value) -> String {
    let (pass, rows, keys) = (&answer["pass"], &answer["rows_read"], &answer["keys_rewrapped"]);
    let rotation = match answer["rotation"].as_str() {
        Some("waiting") => "Its rotation waits for gateways to go over to it.".to_owned(),
        Some("rewrapping") => {
            format!("Its rotation has rewrapped {keys} keys so far, and read {rows} rows in pass {pass}.")
        }
        Some("done") => format!(
            "Its rotation is done: {keys} keys were rewrapped.\nGateways need no earlier key; backups from before the rotation do."
        ),
        _ => "It was never rotated.".to_owned(),
    };
    format!(
        "The key-encryption key is {}. {rotation}",
        answer["kek"].as_str().unwrap_or_default()
    )
}

pub(super) fn kek_table(answer: &Value) -> Table {
    Table::rows(
        &answer["gateways"],
        &[("GATEWAY", "/name"), ("NEW KEY", "/next_kek")],
    )
}
