//! The vendors' receipts for a release: waited for, saved, and told.

use super::S3Place;
use super::place;
use super::store::Store;
use crate::admin::client::Client;
use crate::admin::print::Table;
use crate::progress::{Measure, Progress};
use crate::text_file;
use anyhow::{Context as _, bail};
use clap::Subcommand;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// How long receipts are waited for unless it is to be longer: reads that are going on hold an erasure back for some seconds.
const PATIENCE: Duration = Duration::from_secs(30);
/// Between two questions.
const PAUSE: Duration = Duration::from_secs(1);

/// What became of released objects.
#[derive(Debug, Subcommand)]
pub(in crate::admin) enum ReleaseCommand {
    /// Fetch the receipts that have come since, and ask the vendors again whether they still have copies.
    Status {
        /// The receipts that `ullage admin checkout` saved; those that have come since are added.
        receipts: PathBuf,
        /// Wait until every vendor has signed, however long that takes.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        place: S3Place,
    },
}

/// `ullage admin release status`.
pub(in crate::admin) async fn status(client: &Client, command: &ReleaseCommand) -> anyhow::Result<Value> {
    let ReleaseCommand::Status {
        receipts,
        wait,
        place,
    } = command;
    let name = receipts.display();
    let text = text_file::read(receipts).with_context(|| format!("cannot read {name}"))?;
    let document: Value =
        serde_json::from_str(&text).with_context(|| format!("{name} is no JSON document"))?;
    let field = |field: &str| {
        let text = document[field].as_str().map(str::to_owned);
        text.with_context(|| format!("{name} names no {field}: is it what `ullage admin checkout` saved?"))
    };
    let (bucket, key, id) = (field("bucket")?, field("key")?, field("release")?);
    let store = place.store(client).await?;
    let document = self::wait(&store, (&bucket, &key, &id), *wait).await?;
    let document = save(receipts, document)?;
    Ok(answer(document, receipts, None))
}

/// The receipts for a release, once all have come or `PATIENCE` is over.
pub(super) async fn wait(
    store: &Store,
    (bucket, key, id): (&str, &str, &str),
    without_end: bool,
) -> anyhow::Result<Value> {
    let began = Instant::now();
    let unknown = || {
        format!(
            "the store knows no release {id} of {bucket}/{key}: was it more than 30 days ago, or another user's?"
        )
    };
    let mut progress = None::<Progress>;
    loop {
        let state = store.state(bucket, key, id).await?.with_context(unknown)?;
        if state["state"] == "done" || !without_end && began.elapsed() > PATIENCE {
            break;
        }
        if let Some(progress) = &mut progress {
            progress.at(0);
        } else if began.elapsed() > PAUSE {
            eprintln!(
                "{bucket}/{key} is released. Its vendors are erasing their copies, some 20 seconds as a rule …"
            );
            progress = Some(Progress::new("Waiting for receipts", Measure::Time));
        }
        tokio::time::sleep(PAUSE).await;
    }
    store.receipts(bucket, key, id).await?.with_context(unknown)
}

/// Saves receipts, with those that are in the file already: the store may have forgotten them since. What is in the file then.
pub(super) fn save(path: &Path, mut document: Value) -> anyhow::Result<Value> {
    let before = text_file::read(path).ok();
    let before = before.and_then(|text| serde_json::from_str::<Value>(&text).ok());
    if let Some(before) = before.filter(|before| before["release"] == document["release"]) {
        keep(&before, &mut document);
    }
    place::save(path, format!("{document:#}\n").as_bytes())?;
    Ok(document)
}

/// Adds the receipts of `before` that `document` lacks.
fn keep(before: &Value, document: &mut Value) {
    let (Some(before), Some(receipts)) = (before["receipts"].as_array(), document["receipts"].as_array_mut())
    else {
        return;
    };
    let name = |receipt: &Value| format!("{} {}", receipt["signature"], receipt["copies"]);
    let known: BTreeSet<String> = receipts.iter().map(name).collect();
    let lost = before.iter().filter(|receipt| !known.contains(&name(receipt)));
    receipts.extend(lost.cloned());
}

/// What is told of a release.
pub(super) fn answer(mut document: Value, saved: &Path, file: Option<&Path>) -> Value {
    if let Some(fields) = document.as_object_mut() {
        fields.remove("receipts");
        fields.insert("saved".to_owned(), json!(saved.display().to_string()));
        fields.insert(
            "file".to_owned(),
            json!(file.map(|file| file.display().to_string())),
        );
    }
    document
}

/// The same for people, and a table of the vendors.
pub(in crate::admin) fn summary(answer: &Value) -> (String, Table) {
    let text = |field: &str| answer[field].as_str();
    let mut words = String::new();
    if let Some(file) = text("file") {
        words.push_str(&format!("{file} is whole on disk.\n"));
    }
    words.push_str(&format!("{}\n", text("about").unwrap_or_default()));
    let saved = text("saved").unwrap_or_default();
    if text("state") != Some("done") {
        words.push_str(&format!(
            "Not all vendors have signed yet. Later: ullage admin release status {saved}\n"
        ));
    }
    let has_receipts = answer["vendors"]
        .as_array()
        .is_some_and(|vendors| !vendors.is_empty());
    if has_receipts {
        words.push_str(&format!("Receipts: {saved} (ullage verify {saved})\n\n"));
    }
    let columns = [
        ("VENDOR", "/name"),
        ("COPIES", "/copies"),
        ("SIGNED", "/signed"),
        ("WAITING", "/waiting"),
        ("ASKED AGAIN", "/asked_again"),
    ];
    let table = if has_receipts {
        Table::rows(&answer["vendors"], &columns)
    } else {
        Table::default()
    };
    (words, table)
}

/// Fails if a vendor still has what it has signed as erased.
pub(in crate::admin) fn outcome(answer: &Value) -> anyhow::Result<()> {
    let vendors = answer["vendors"]
        .as_array()
        .map(Vec::as_slice)
        .unwrap_or_default();
    let lies = vendors
        .iter()
        .filter(|vendor| vendor["asked_again"] == "still there");
    let names: Vec<&str> = lies.filter_map(|vendor| vendor["name"].as_str()).collect();
    if names.is_empty() {
        return Ok(());
    }
    bail!(
        "signed that copies are erased, and still had one when asked again: {}. Tell the store's operator",
        names.join(", ")
    )
}
