//! Waits for the vendors' deletion receipts for a checkout, saves them, and prints a summary.

use super::S3Options;
use super::document::{Document, Vendor};
use super::files;
use super::store::Store;
use crate::admin::client::Client;
use crate::admin::print::{Cell, Printer, Table, ToCell as _};
use crate::escape;
use crate::progress::{Measure, Progress};
use anyhow::{Context as _, bail, ensure};
use clap::Subcommand;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use ullage_files::whole_file;

/// How long to wait for receipts without `--wait`. Reads in progress delay a deletion by several seconds.
const RECEIPT_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Subcommands of `ullage admin release`.
#[derive(Debug, Subcommand)]
pub(in crate::admin) enum ReleaseCommand {
    /// Fetch new deletion receipts, and check again whether the vendors still have any copies.
    Status {
        /// The receipts file that `ullage admin checkout` saved. New receipts are added to it.
        receipts: PathBuf,
        /// Wait indefinitely until every vendor has signed its deletion receipt.
        #[arg(long)]
        wait: bool,
        #[command(flatten)]
        place: S3Options,
    },
}

/// `ullage admin release status`.
pub(in crate::admin) async fn status(
    client: &Client,
    command: &ReleaseCommand,
    out: Printer,
) -> anyhow::Result<()> {
    let ReleaseCommand::Status {
        receipts,
        wait,
        place,
    } = command;
    let name = receipts.display();
    let text =
        whole_file::read_text(receipts, whole_file::LARGE).with_context(|| format!("cannot read {name}"))?;
    let json: Value = serde_json::from_str(&text).with_context(|| format!("{name} is not valid JSON"))?;
    let Document {
        bucket, key, release, ..
    } = serde_json::from_value(json).unwrap_or_default();
    for (field, value) in [("bucket", &bucket), ("key", &key), ("release", &release)] {
        ensure!(
            !value.is_empty(),
            "{name} has no {field} field; expected a receipts file saved by `ullage admin checkout`"
        );
    }
    let store = place.store(client).await?;
    let document = self::wait(&store, (&bucket, &key, &release), *wait).await?;
    let outcome = CheckoutOutcome {
        document: save(receipts, document)?,
        saved: receipts.clone(),
        file: None,
    };
    outcome.print(out)
}

/// Returns the receipts for a release once all have arrived or, unless `wait_forever` is set, once
/// `RECEIPT_TIMEOUT` expires.
pub(super) async fn wait(
    store: &Store,
    (bucket, key, id): (&str, &str, &str),
    wait_forever: bool,
) -> anyhow::Result<Document> {
    let started = Instant::now();
    let unknown = || {
        format!(
            "the store has no checkout record {id} for {bucket}/{key}; it may be more than 30 days old, or belong to another user"
        )
    };
    let mut progress = None::<Progress>;
    loop {
        let state = store.state(bucket, key, id).await?.with_context(unknown)?;
        if state.is_done() || !wait_forever && started.elapsed() > RECEIPT_TIMEOUT {
            break;
        }
        if let Some(progress) = &mut progress {
            progress.set_position(0);
        } else if started.elapsed() > POLL_INTERVAL {
            eprintln!(
                "{bucket}/{key} was deleted from the store. The vendors are deleting their copies, which usually takes about 20 seconds …"
            );
            progress = Some(Progress::new("Waiting for receipts", Measure::Time));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    store.receipts(bucket, key, id).await?.with_context(unknown)
}

/// Saves the receipts, merged with those already in the file, because the store may have discarded older
/// ones. Returns the merged document.
pub(super) fn save(path: &Path, mut document: Document) -> anyhow::Result<Document> {
    let before = whole_file::read_text(path, whole_file::LARGE).ok();
    let before = before.and_then(|text| serde_json::from_str::<Document>(&text).ok());
    if let Some(before) = before.filter(|before| before.release == document.release) {
        document.keep_receipts_of(before);
    }
    // A `Value` sorts the keys, as the gateway does.
    let json = serde_json::to_value(&document)?;
    files::save(path, format!("{json:#}\n").as_bytes())?;
    Ok(document)
}

/// The result of a checkout or of `release status`.
#[derive(Debug)]
pub(super) struct CheckoutOutcome {
    pub(super) document: Document,
    /// Where the document is saved.
    pub(super) saved: PathBuf,
    /// The downloaded object, if it is complete and has not been moved.
    pub(super) file: Option<PathBuf>,
}

impl CheckoutOutcome {
    /// Prints the outcome. Fails if a vendor still has a copy for which it signed a deletion receipt.
    pub(super) fn print(&self, out: Printer) -> anyhow::Result<()> {
        out.report(&self.json()?, &self.summary(), &self.table(), "")?;
        let vendors = self
            .document
            .vendors
            .iter()
            .filter(|vendor| vendor.still_has_copy());
        let names: Vec<&str> = vendors.filter_map(|vendor| vendor.name.as_deref()).collect();
        if names.is_empty() {
            return Ok(());
        }
        bail!(
            "these vendors signed a deletion receipt but still had a copy when rechecked: {}. Report this to the store's operator",
            names.join(", ")
        )
    }

    /// Returns the document with the paths of the files instead of its receipts.
    fn json(&self) -> anyhow::Result<Value> {
        let mut json = serde_json::to_value(&self.document)?;
        if let Some(fields) = json.as_object_mut() {
            fields.remove("receipts");
        }
        json["saved"] = json!(self.saved.display().to_string());
        json["file"] = json!(self.file.as_ref().map(|file| file.display().to_string()));
        Ok(json)
    }

    fn summary(&self) -> String {
        let escaped = |path: &Path| escape::line(&path.to_string_lossy());
        let mut message = String::new();
        if let Some(file) = self.file.as_deref() {
            message.push_str(&format!("{} is complete on disk.\n", escaped(file)));
        }
        message.push_str(&format!("{}\n", escape::line(&self.document.about)));
        let saved = escaped(self.saved.as_path());
        // The file may be named after an object's key, which a tenant chose.
        let directory = if saved.starts_with('-') { "./" } else { "" };
        let argument = escape::for_shell(&format!("{directory}{saved}"));
        if !self.document.is_done() {
            message.push_str(&format!(
                "Not all vendors have signed a deletion receipt yet. Check later with: ullage admin release status {argument}\n"
            ));
        }
        if !self.document.vendors.is_empty() {
            message.push_str(&format!("Receipts: {saved} (ullage verify {argument})\n\n"));
        }
        message
    }

    fn table(&self) -> Table {
        if self.document.vendors.is_empty() {
            return Table::default();
        }
        Table::rows::<Vendor>(
            &self.document.vendors,
            &[
                ("VENDOR", |it| it.name.cell()),
                ("COPIES", |it| it.copies.cell()),
                ("SIGNED", |it| it.signed.cell()),
                ("WAITING", |it| it.waiting.cell()),
                ("RECHECK", |it| {
                    Cell::term("asked_again", it.asked_again.as_deref().unwrap_or_default())
                }),
            ],
        )
    }
}
