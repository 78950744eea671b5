//! `ullage admin status`. A terminal gets the short status. Pipes and `--all` get the full one: a summary sentence, then groups of
//! fields, the most important first.

use super::client::{Client, Raw};
use super::print::{self, Cell, Numbers, Printer, Table, ToCell as _};
use super::{findings, short_status};
use crate::escape;
use anyhow::ensure;
use clap::Args;
use serde_json::Value;
use ullage_admin_api::repair::RepairOverview;
use ullage_admin_api::status::{GetStatus, Status};

/// Section titles and the JSON fields in each. All other fields come last, including any that a newer gateway
/// adds.
const GROUPS: [(&str, &[&str]); 4] = [
    (
        "Store",
        &["healthy", "distrusted", "leaving", "last_backup", "s3"],
    ),
    (
        "Copies",
        &[
            "chunks.full",
            "chunks.moving",
            "chunks.degraded",
            "chunks.last",
            "chunks.lost",
            "chunks.unreadable",
            "chunks",
            "oldest_ms",
            "repair_time_left_ms",
            "checking",
            "surveying",
        ],
    ),
    (
        "Space",
        &[
            "usable_bytes",
            "room.capacity",
            "room.used",
            "room.free",
            "room",
            "quarantined_bytes",
            "quarantined_copies",
        ],
    ),
    (
        "Background work",
        &[
            "repair",
            "rebalance",
            "conversion",
            "erase_backlog",
            "release_queue",
            "outbox",
            "lifecycle",
            "inventories",
        ],
    ),
];

/// Options of `ullage admin status`.
#[derive(Debug, Args)]
pub(super) struct StatusOptions {
    /// Show every finding and counter, as when the output is not a terminal.
    #[arg(long)]
    all: bool,
    /// Exit with status 1 unless the store is healthy. For cron: a healthy store prints nothing, except on a terminal.
    #[arg(long)]
    check: bool,
}

pub(super) async fn run(client: &Client, options: &StatusOptions, out: Printer) -> anyhow::Result<()> {
    let result = client.call_raw(&GetStatus {}).await;
    let status = result.as_ref().map_or_else(findings::in_error, Some);
    let health = status.and_then(|status| status.typed.upkeep.as_ref());
    let is_healthy = health.is_some_and(|health| health.healthy);
    match status {
        Some(status) if out.is_json() => print::json(&status.json)?,
        Some(status) if options.all || !(options.check || out.is_terminal()) => {
            print::paragraphs(&paragraphs(status, out.numbers()))?;
        }
        Some(status) if out.is_terminal() || !is_healthy => {
            let numbers = out.in_units().numbers();
            print::paragraphs(&short_status::paragraphs(client, &status.typed, numbers).await)?;
        }
        _ => {}
    }
    result?;
    ensure!(is_healthy || !options.check, "the store is not healthy");
    Ok(())
}

/// Formats the whole status as a list of paragraphs.
fn paragraphs(status: &Raw<Status>, numbers: Numbers) -> Vec<String> {
    let repair_status = status.typed.upkeep.as_ref();
    let mut tables = Vec::from_iter(repair_status.into_iter().flat_map(activity_tables));
    if let Some(protection) = repair_status.and_then(|it| it.protection.as_ref()) {
        tables.insert(0, ("Protection", labelled(protection.lines())));
    }
    if let Some(off_site) = repair_status.and_then(|it| it.off_site.as_ref()) {
        tables.push(("Off-site copy", labelled(off_site.lines())));
    }
    let mut rest = status.json.clone();
    take(&mut rest, "vendor_backup");
    for shown in [
        "summary",
        "findings",
        "protection",
        "off_site",
        "vendors",
        "moves",
        "waiting",
    ] {
        take(&mut rest, shown);
    }
    for (title, fields) in GROUPS {
        let mut table = Table::default();
        for field in fields {
            if let Some(value) = take(&mut rest, field) {
                table.add_fact(field, &value);
            }
        }
        tables.push((title, table));
    }
    if let Some(backup) = repair_status.and_then(|it| it.vendor_backup.as_ref()) {
        tables.push(("Metadata backup on vendors", labelled(backup.lines())));
    }
    take(&mut rest, "deleted_data");
    take(&mut rest, "undo");
    let deleted = status.typed.deleted_data.as_ref();
    let mut deleted = deleted.map(super::deletion_delay::table).unwrap_or_default();
    if let Some((label, text)) = status.typed.undo.as_ref().map(super::undo::line) {
        deleted.push(vec![label.cell(), text.cell()]);
    }
    tables.push(("Deleted data", deleted));
    tables.push(("Metadata service", Table::facts(&rest)));
    if status.typed.is_preview() {
        tables.clear();
    }
    let tables = tables.iter().filter(|(_, table)| !table.is_empty());
    let tables = tables.map(|(title, table)| format!("{title}:\n{}", table.to_text(numbers)));
    repair_status
        .map(|repair_status| escape::line(&repair_status.summary))
        .into_iter()
        .chain(findings::paragraph(&status.typed))
        .chain(tables)
        .collect()
}

pub(super) fn labelled(lines: impl IntoIterator<Item = (&'static str, String)>) -> Table {
    let mut table = Table::default();
    for (label, text) in lines {
        table.push(vec![label.cell(), text.cell()]);
    }
    table
}

/// Returns the tables that have rows only while there is activity to report.
fn activity_tables(repair_status: &RepairOverview) -> [(&'static str, Table); 3] {
    let vendors = repair_status.vendors.iter().filter(|vendor| {
        let is_quiet = vendor.plan == "stay" && vendor.note.is_empty() && vendor.strain.is_none();
        !is_quiet && vendor.plan != "removed"
    });
    let vendors = Table::rows(
        &Vec::from_iter(vendors),
        &[
            ("VENDOR", |vendor| vendor.name.cell()),
            ("PLAN", |vendor| Cell::term("plan", &vendor.plan)),
            ("USED", |vendor| Cell::bytes(vendor.used)),
            ("TIME LEFT", |vendor| vendor.time_left.cell()),
            ("PRESSURE", |vendor| vendor.strain.cell()),
            ("NOTE", |vendor| vendor.note.cell()),
        ],
    );
    let waiting = Table::rows(
        &repair_status.waiting,
        &[
            ("CHUNKS", |waiting| waiting.chunks.cell()),
            ("REASON", |waiting| waiting.reason.cell()),
        ],
    );
    let moves = Table::rows(
        &Vec::from_iter(repair_status.moves.iter().filter(|moves| moves.in_flight != 0)),
        &[
            ("REASON", |moves| Cell::term("reason", &moves.reason)),
            ("IN FLIGHT", |moves| moves.in_flight.cell()),
            ("DONE", |moves| moves.copies.cell()),
            ("BYTES", |moves| Cell::bytes(moves.bytes)),
            ("FAILED", |moves| moves.failed.cell()),
        ],
    );
    [
        ("Vendors to watch", vendors),
        ("Chunks waiting to move", waiting),
        ("Moves in progress", moves),
    ]
}

/// Removes and returns the field at a dotted path such as `outer.inner`.
fn take(value: &mut Value, field: &str) -> Option<Value> {
    match field.split_once('.') {
        Some((outer, inner)) => take(value.get_mut(outer)?, inner),
        None => value.as_object_mut()?.remove(field),
    }
}
