//! `ullage admin kms` and `ullage admin kek`.

use super::client::{Client, Raw};
use super::print::{Printer, Table, ToCell as _};
use super::rotation::call_after_backup;
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::ensure;
use clap::{Args, Subcommand};
use std::time::Duration;
use ullage_admin_api::encryption::{
    ChangeKmsKey, GatewayKek, GetKek, Kek, KeyAction, KeyRequest, KmsKey, ListKmsKeys, RotateKek,
};

/// The delay between the requests of a rotation. Each request does one second of work.
const ROTATION_STEP_DELAY: Duration = Duration::from_millis(100);

#[derive(Debug, Subcommand)]
pub(super) enum KmsCommand {
    /// Create a key. Clients refer to it as alias/KEY, or by its ID or ARN.
    Create(NamedKey),
    /// List the keys of all accounts.
    List,
    /// Generate new key material for new objects. Existing objects remain readable.
    Rotate(NamedKey),
    /// Disable a key. Reads and writes of objects that use it are rejected until it is enabled again.
    Disable(NamedKey),
    /// Enable a disabled key.
    Enable(NamedKey),
}

#[derive(Debug, Args)]
pub(super) struct NamedKey {
    /// The key's name or, for an existing key, its ID or ARN.
    key: String,
    /// Name or number of the key's account [default: the first account].
    #[arg(long)]
    account: Option<String>,
}

#[derive(Debug, Subcommand)]
pub(super) enum KekCommand {
    /// Show which key is in use, which gateways have a new key, and the progress of a rotation.
    Status,
    /// Switch to the new key that was added to every gateway's kek_file, and rewrap all stored keys with it.
    /// If interrupted, run the same command again to resume.
    Rotate,
}

pub(super) async fn kms(client: &Client, command: &KmsCommand, out: Printer) -> anyhow::Result<()> {
    let (action, NamedKey { key, account }) = match command {
        KmsCommand::List => return list_keys(client, out).await,
        KmsCommand::Create(key) => (KeyAction::Create, key),
        KmsCommand::Rotate(key) => (KeyAction::Rotate, key),
        KmsCommand::Disable(key) => (KeyAction::Disable, key),
        KmsCommand::Enable(key) => (KeyAction::Enable, key),
    };
    let body = KeyRequest {
        action,
        key: key.clone(),
        account: account.clone(),
    };
    out.facts(&client.call_raw(&ChangeKmsKey { body }).await?.json)
}

async fn list_keys(client: &Client, out: Printer) -> anyhow::Result<()> {
    let keys = client.call_raw(&ListKmsKeys {}).await?;
    let table = Table::rows::<KmsKey>(
        &keys.typed,
        &[
            ("ALIAS", |it| it.alias.cell()),
            ("ENABLED", |it| it.enabled.cell()),
            ("VERSION", |it| it.version.cell()),
            ("ARN", |it| it.arn.cell()),
        ],
    );
    out.table(&keys.json, &table)
}

pub(super) async fn kek(client: &Client, command: &KekCommand, out: Printer) -> anyhow::Result<()> {
    let kek = match command {
        KekCommand::Status => client.call_raw(&GetKek {}).await?,
        KekCommand::Rotate => rotate(client).await?,
    };
    let table = Table::rows::<GatewayKek>(
        &kek.typed.gateways,
        &[
            ("GATEWAY", |it| it.name.cell()),
            ("NEW KEY", |it| it.next_kek.cell()),
        ],
    );
    out.report(&kek.json, &kek_summary(&kek.typed), &table, "")
}

async fn rotate(client: &Client) -> anyhow::Result<Raw<Kek>> {
    let mut progress = Progress::new("Rewrapping", Measure::Count("keys"));
    loop {
        let response = call_after_backup(client, &RotateKek {}).await?;
        let kek = &response.typed;
        if kek.rotation == "done" {
            ensure!(
                kek.keys_damaged == 0,
                "the rotation finished, but {} stored keys cannot be unwrapped with any key-encryption key; see the gateway's log for the list",
                kek.keys_damaged
            );
            return Ok(response);
        }
        let note = match kek.rotation == "waiting" {
            true => "waiting for gateways to switch to the new key".to_owned(),
            false => format!("{} rows read in pass {}", kek.rows_read, kek.pass),
        };
        progress.set_position_with_note(kek.keys_rewrapped, &note);
        tokio::time::sleep(ROTATION_STEP_DELAY).await;
    }
}

/// Describes the current key and the state of its rotation.
fn kek_summary(kek: &Kek) -> String {
    let (pass, rows, keys) = (kek.pass, kek.rows_read, kek.keys_rewrapped);
    let rotation = match kek.rotation.as_str() {
        "waiting" => "The rotation is waiting for gateways to switch to it.".to_owned(),
        "rewrapping" => {
            format!("The rotation has rewrapped {keys} keys so far, and has read {rows} rows in pass {pass}.")
        }
        "done" => format!(
            "The rotation is complete: {keys} keys were rewrapped.\nGateways no longer need the earlier keys, but backups from before the rotation still do."
        ),
        _ => "It has never been rotated.".to_owned(),
    };
    format!(
        "The key-encryption key is {}. {rotation}\n\n",
        escape::line(&kek.kek)
    )
}
