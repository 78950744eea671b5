//! What is printed of a command's answer: JSON, or sentences and a table.

use super::client::Client;
use super::members::{self, InviteCommand};
use super::move_controls;
use super::print::{self, Numbers, list};
use super::settlement::{self, Settlement};
use super::{Command, FatCommand, KeyCommand, Options, UserCommand, VendorCommand};
use super::{apply, backup, checkout, doctor, encryption, reserve, status, tables, upgrade, what_if, why};
use crate::escape;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io::IsTerminal as _;
use std::time::Duration;

/// How long a table waits for names to stand beside its numbers.
const NAMES_WITHIN: Duration = Duration::from_secs(5);

/// Shows what a command was answered, and fails if the answer is bad news.
pub(super) fn show(options: &Options, command: &Command, answer: &Value) -> anyhow::Result<()> {
    let numbers = numbers(options, command);
    match command {
        // Written as it came.
        Command::Fat(FatCommand::Proof(_)) => {}
        _ if options.json => print::json(answer)?,
        // A policy's document is JSON for people too.
        Command::User(UserCommand::Policy { .. }) if answer["policy"].is_object() => print::json(answer)?,
        Command::Settlement(Settlement { csv: true, .. }) => print::csv(&settlement::as_csv(answer)?)?,
        Command::Invite(InviteCommand::Vendor(_)) => members::print_invitation(answer)?,
        Command::Status => print::paragraphs(&status::paragraphs(answer, numbers))?,
        _ => {
            introduce(command, answer)?;
            print::text(&tables::table(command, answer), numbers)?;
            match command {
                Command::Fat(FatCommand::Why(_)) => why::conclude(&escaped(answer))?,
                Command::Backup(options) => backup::outcome(options)?,
                _ => {}
            }
        }
    }
    match command {
        Command::Doctor(_) => doctor::outcome(answer),
        Command::Vendor(VendorCommand::Scrub { .. }) => super::scrub::outcome(answer),
        Command::Checkout(_) | Command::Release(_) => checkout::outcome(answer),
        _ => Ok(()),
    }
}

/// Units are for terminals: scripts cut plain numbers out of the columns, but for those of four tables that have none.
fn numbers(options: &Options, command: &Command) -> Numbers {
    let always_in_units = matches!(
        command,
        Command::Vendor(VendorCommand::List { .. })
            | Command::Reserve(_)
            | Command::Settlement(_)
            | Command::Fat(FatCommand::WhatIf(_))
    );
    if !options.exact && (options.human || always_in_units || std::io::stdout().is_terminal()) {
        Numbers::InUnits
    } else {
        Numbers::Exact
    }
}

/// Prints what stands above the table.
fn introduce(command: &Command, answer: &Value) -> anyhow::Result<()> {
    if answer.is_array() {
        return Ok(());
    }
    let answer = &escaped(answer);
    match command {
        Command::Checkout(_) | Command::Release(_) => print::print(&checkout::summary(answer).0),
        Command::Reserve(command) => print::print(&reserve::summary(command, answer).unwrap_or_default()),
        Command::Repair(_) => {
            let warning =
                "Drains wait, and no lost copy is rebuilt, even for a chunk that has only one copy left.";
            print::print(&move_controls::summary("Repair", warning, answer))
        }
        Command::Rebalance(_) => {
            let note = "Repair, drains and offloading are not affected.";
            print::print(&move_controls::summary("Rebalancing", note, answer))
        }
        Command::Vendor(VendorCommand::Scrub { .. }) => print::print(&super::scrub::summary(answer)),
        Command::Apply(_) => print::print(&format!("{}\n", apply::summary(answer))),
        Command::Kek(_) => print::print(&format!("{}\n\n", encryption::kek_summary(answer))),
        Command::Upgrade(_) => print::print(&format!("{}\n", upgrade::summary(answer))),
        Command::Fat(FatCommand::Why(_)) => why::introduce(answer),
        Command::Fat(FatCommand::WhatIf(_)) => what_if::introduce(answer),
        _ => Ok(()),
    }
}

/// `value` with each text on one line, so that a name in a sentence cannot pass for a line of ours.
fn escaped(value: &Value) -> Value {
    match value {
        Value::String(text) => escape::line(text).into(),
        Value::Array(entries) => entries.iter().map(escaped).collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(name, value)| (name.clone(), escaped(value)))
            .collect(),
        other => other.clone(),
    }
}

/// Adds a `name` where the answer has only the number of a vendor or user. The table is of use without, and `path` must
/// work while the metadata service is away: a failure is only noted.
pub(super) async fn add_names(client: &Client, command: &Command, answer: &mut Value) {
    let (path, at, field) = match command {
        Command::Fat(FatCommand::Show { .. }) | Command::Path { .. } => ("/v1/status", "vendors", "vendor"),
        Command::Key(KeyCommand::List) => ("/v1/users", "", "user"),
        _ => return,
    };
    let Ok(Ok(known)) = tokio::time::timeout(NAMES_WITHIN, client.get(path, &[])).await else {
        eprintln!("Note: the store does not tell the names of {field}s now.");
        return;
    };
    let known = known.as_array().map_or_else(|| list(&known, at), Vec::as_slice);
    let names = known
        .iter()
        .filter_map(|it| Some((it[field].as_u64()?, &it["name"])));
    name(answer, field, &names.collect());
}

fn name(value: &mut Value, field: &str, names: &BTreeMap<u64, &Value>) {
    match value {
        Value::Array(entries) => entries.iter_mut().for_each(|entry| name(entry, field, names)),
        Value::Object(fields) => {
            fields.values_mut().for_each(|inner| name(inner, field, names));
            if let Some(&known) = fields.get(field).and_then(|number| names.get(&number.as_u64()?)) {
                fields.insert("name".to_owned(), known.clone());
            }
        }
        _ => {}
    }
}
