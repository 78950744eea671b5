//! `ullage admin status` for people: a sentence, then the fields in groups, what matters most first.

use super::findings;
use super::print::{Numbers, Table, list};
use crate::escape;
use serde_json::Value;

/// Titles, and the fields below them. Fields that are not named here come last.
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
            "checking",
            "surveying",
        ],
    ),
    (
        "Room",
        &[
            "room.capacity",
            "room.used",
            "room.free",
            "room",
            "quarantined_bytes",
            "quarantined_copies",
        ],
    ),
    (
        "Work in the background",
        &[
            "repair",
            "rebalance",
            "erase_backlog",
            "release_queue",
            "outbox",
            "lifecycle",
            "inventories",
        ],
    ),
];

/// All of `status`.
pub(super) fn paragraphs(status: &Value, numbers: Numbers) -> Vec<String> {
    let mut tables = Vec::from(under_way(status));
    let mut rest = status.clone();
    for shown in ["summary", "findings", "vendors", "moves", "waiting"] {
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
    tables.push(("Metadata service", Table::facts(&rest)));
    let tables = tables.iter().filter(|(_, table)| !table.is_empty());
    let tables = tables.map(|(title, table)| format!("{title}:\n{}", table.to_text(numbers)));
    status["summary"]
        .as_str()
        .map(escape::line)
        .into_iter()
        .chain(findings::paragraph(status))
        .chain(tables)
        .collect()
}

/// Tables that have rows only while something is going on.
fn under_way(status: &Value) -> [(&'static str, Table); 3] {
    let vendors = list(status, "vendors").iter().filter(|vendor| {
        let is_quiet = vendor["plan"] == "stay" && vendor["note"] == "" && vendor["strain"].is_null();
        !is_quiet && vendor["plan"] != "removed"
    });
    let of_vendors = [
        ("VENDOR", "/name"),
        ("PLAN", "/plan"),
        ("USED", "/used"),
        ("TIME LEFT", "/time_left"),
        ("STRAIN", "/strain"),
        ("NOTE", "/note"),
    ];
    let moves = list(status, "moves")
        .iter()
        .filter(|moves| moves["in_flight"] != 0);
    let of_moves = [
        ("WHY", "/reason"),
        ("IN FLIGHT", "/in_flight"),
        ("DONE", "/copies"),
        ("BYTES", "/bytes"),
        ("FAILED", "/failed"),
    ];
    let of_waiting = [("CHUNKS", "/chunks"), ("WHY", "/reason")];
    [
        (
            "Vendors to watch",
            Table::rows(&vendors.cloned().collect(), &of_vendors),
        ),
        ("Chunks that wait", Table::rows(&status["waiting"], &of_waiting)),
        (
            "Copies on their way",
            Table::rows(&moves.cloned().collect(), &of_moves),
        ),
    ]
}

/// Takes the field `outer.inner` out.
fn take(value: &mut Value, field: &str) -> Option<Value> {
    match field.split_once('.') {
        Some((outer, inner)) => take(value.get_mut(outer)?, inner),
        None => value.as_object_mut()?.remove(field),
    }
}
