//! `ullage admin apply`: makes a store have what a document says. It creates and changes, and never deletes; what is there
//! already is left alone, so that it can be run again and again.

mod document;
mod limits;
mod plan;
mod yaml;

use super::client::{Client, Refused, Unreachable};
use super::print::Table;
use crate::progress::{Measure, Progress};
use clap::Args;
use document::Document;
use reqwest::StatusCode;
use serde_json::{Value, json};
use std::path::PathBuf;
use std::time::{Duration, Instant};
use ullage_model::units::parse_seconds;

/// How long to wait before a store that did not answer is asked again.
const PAUSE: Duration = Duration::from_secs(1);
/// How often everything is looked at anew because somebody else changed it at the same time.
const CONFLICTS_MAX: u32 = 5;

/// Options of `ullage admin apply`.
#[derive(Debug, Args)]
pub(super) struct Apply {
    /// YAML or JSON with classes, policies, users, buckets and limits (docs/administration.md); - is standard input.
    file: PathBuf,
    /// How long to wait for a store that does not answer yet; 0 = not at all.
    #[arg(long = "wait", value_name = "TIME", value_parser = parse_seconds, default_value = "5m")]
    wait_s: u64,
    /// Show what would change, and change nothing.
    #[arg(long)]
    dry_run: bool,
}

/// Does it, and tells all changes.
pub(super) async fn apply(client: &Client, options: &Apply) -> anyhow::Result<Value> {
    let document = Document::read(&options.file)?;
    let deadline = Instant::now() + Duration::from_secs(options.wait_s);
    let (mut changes, mut conflicts, mut waits) = (Vec::new(), 0, None);
    while let Err(error) = attempt(client, &document, options.dry_run, &mut changes).await {
        match Obstacle::of(&error) {
            Obstacle::Conflict if conflicts < CONFLICTS_MAX => conflicts += 1,
            Obstacle::Away if Instant::now() + PAUSE < deadline => {
                let progress = waits.get_or_insert_with(|| {
                    eprintln!("Waiting for the store: {}", crate::told(&error));
                    Progress::new("Waiting", Measure::Time)
                });
                progress.at(0);
                tokio::time::sleep(PAUSE).await;
            }
            _ => return Err(error),
        }
    }
    Ok(json!({ "dry_run": options.dry_run, "changes": changes }))
}

/// Compares and changes. After an error it can be called again: what was done by then is not to be done any more, and
/// stays among the `changes`.
async fn attempt(
    client: &Client,
    document: &Document,
    dry_run: bool,
    changes: &mut Vec<Value>,
) -> anyhow::Result<()> {
    for change in plan::changes(client, document).await? {
        let view = change.view();
        // One whose answer was lost may have been made all the same.
        if !changes.contains(&view) {
            changes.push(view);
        }
        if !dry_run {
            change.make(client).await?;
        }
    }
    Ok(())
}

/// What stands in the way, and whether it may pass.
enum Obstacle {
    /// The store does not answer, or not yet.
    Away,
    /// Somebody else made the same thing in between.
    Conflict,
    Lasting,
}

impl Obstacle {
    fn of(error: &anyhow::Error) -> Self {
        match error.downcast_ref::<Refused>().map(|refused| refused.status) {
            Some(StatusCode::CONFLICT) => Self::Conflict,
            Some(status) if status.is_server_error() => Self::Away,
            None if error.is::<Unreachable>() || error.is::<reqwest::Error>() => Self::Away,
            _ => Self::Lasting,
        }
    }
}

/// What the answer means, in words.
pub(super) fn summary(answer: &Value) -> &'static str {
    let is_empty = answer["changes"].as_array().is_none_or(Vec::is_empty);
    match (is_empty, answer["dry_run"] == true) {
        (true, _) => "Nothing to change: the store has all of it.",
        (false, true) => "This would change:",
        (false, false) => "Changed:",
    }
}

/// A row for each change; nothing at all if there is none.
pub(super) fn table(answer: &Value) -> Table {
    let changes = answer.get("changes").unwrap_or(&Value::Null);
    if changes.as_array().is_none_or(Vec::is_empty) {
        return Table::default();
    }
    Table::rows(
        changes,
        &[
            ("WHAT", "/kind"),
            ("NAME", "/name"),
            ("CHANGE", "/change"),
            ("SETTINGS", "/settings"),
            ("POLICY", "/policy"),
        ],
    )
}
