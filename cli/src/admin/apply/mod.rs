//! `ullage admin apply`: configures a store from a declarative document. It creates and updates, but never
//! deletes. Anything that already matches the document is left unchanged, so the command is idempotent.

mod admin_rights;
mod document;
mod iam;
mod limits;
mod plan;
mod yaml;

use super::client::{Client, is_unavailable, status_of};
use super::print::{Cell, Printer, Table, ToCell as _};
use super::terms;
use crate::progress::{Measure, Progress};
use clap::Args;
use document::Document;
use plan::ChangeDescription;
use reqwest::StatusCode;
use serde_json::json;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// How long to wait before retrying when the store is unavailable.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// How many times to plan again after a conflict with a concurrent change.
const CONFLICTS_MAX: u32 = 5;

/// Options of `ullage admin apply`.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// A YAML or JSON file with classes, policies, groups, users, buckets and limits (docs/operating/administration.md). Use -
    /// for standard input.
    file: PathBuf,
    /// How long to wait for the store to become available. 0 disables waiting.
    #[arg(long = "wait", value_name = "TIME", value_parser = super::units::duration_s, default_value = "5m")]
    wait_s: u64,
    /// Show what would change, without changing anything.
    #[arg(long)]
    dry_run: bool,
}

pub(super) async fn run(client: &Client, options: &Apply, out: Printer) -> anyhow::Result<()> {
    let document = Document::read(&options.file)?;
    // This is not an error, because a template may render to nothing.
    if document.is_empty() {
        eprintln!("Warning: the document is empty: it describes nothing to create or change.");
    }
    let changes = apply(client, &document, options).await?;
    let (summary, table) = match (changes.is_empty(), options.dry_run) {
        (true, _) if document.is_empty() => ("Nothing to change.\n", Table::default()),
        (true, _) => (
            "Nothing to change: the store already matches the document.\n",
            Table::default(),
        ),
        (false, true) => ("Planned changes (dry run):\n", table(&changes)),
        (false, false) => ("Changed:\n", table(&changes)),
    };
    let json = json!({ "dry_run": options.dry_run, "changes": changes });
    out.report(&json, summary, &table, "")
}

/// Applies the document, and returns all changes.
async fn apply(
    client: &Client,
    document: &Document,
    options: &Apply,
) -> anyhow::Result<Vec<ChangeDescription>> {
    let deadline = Instant::now() + Duration::from_secs(options.wait_s);
    let (mut changes, mut conflicts, mut wait_progress) = (Vec::new(), 0, None);
    while let Err(error) = attempt(client, document, options.dry_run, &mut changes).await {
        if status_of(&error) == Some(StatusCode::CONFLICT) && conflicts < CONFLICTS_MAX {
            // Another client created the same resource concurrently.
            conflicts += 1;
        } else if is_unavailable(&error) && Instant::now() + RETRY_INTERVAL < deadline {
            let progress = wait_progress.get_or_insert_with(|| {
                eprintln!("Waiting for the store: {}", crate::format_error_chain(&error));
                Progress::new("Waiting", Measure::Time)
            });
            progress.set_position(0);
            tokio::time::sleep(RETRY_INTERVAL).await;
        } else {
            return Err(error);
        }
    }
    Ok(changes)
}

/// Compares the store with the document and applies the differences. It is safe to call again after an error:
/// completed changes are not repeated, and they remain in `changes`.
async fn attempt(
    client: &Client,
    document: &Document,
    dry_run: bool,
    changes: &mut Vec<ChangeDescription>,
) -> anyhow::Result<()> {
    for change in plan::changes(client, document).await? {
        // Record the change first: it may take effect even if its response is lost.
        if !changes.contains(&change.description) {
            changes.push(change.description.clone());
        }
        if !dry_run {
            change.execute(client).await?;
        }
    }
    Ok(())
}

fn table(changes: &[ChangeDescription]) -> Table {
    Table::rows::<ChangeDescription>(
        changes,
        &[
            ("KIND", |it| it.kind.cell()),
            ("NAME", |it| it.name.cell()),
            ("CHANGE", |it| Cell::term("change", it.change)),
            ("SETTINGS", |it| {
                Vec::from_iter(it.settings.iter().map(|name| terms::field(name))).cell()
            }),
            ("POLICY", |it| it.policy.cell()),
        ],
    )
}
