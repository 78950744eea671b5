//! Standard terms for the admin API's field names and enumerated values. The JSON cannot change, because programs
//! rely on it, so tables translate it. `--json` and CSV print the API's own names.

/// Field names, or whole dotted paths, and their labels.
const FIELDS: [(&str, &str); 15] = [
    ("chunks.degraded", "chunks.under_replicated"),
    ("chunks.full", "chunks.fully_replicated"),
    ("chunks.last", "chunks.last_copy"),
    ("erase_backlog", "deletion_backlog"),
    ("erased", "deleted"),
    ("erasing", "deleting"),
    ("least", "write_quorum"),
    ("leaving", "shutting_down"),
    ("lifecycle.walks", "lifecycle.scans"),
    ("oldest_ms", "oldest_under_replicated_ms"),
    ("release_queue", "garbage_queue"),
    ("resync.seen", "resync.examined"),
    ("room", "space"),
    ("strain", "pressure"),
    ("surveying", "placement_scan"),
];

/// A field's name, one of its values, and the term that is shown for that value.
const VALUES: [(&str, &str, &str); 18] = [
    ("asked_again", "gone", "deleted"),
    ("asked_again", "not reached", "unreachable"),
    ("asked_again", "still there", "still stored"),
    ("change", "made", "created"),
    ("event", "back", "returned"),
    ("event", "erased", "deleted"),
    ("event", "given up", "declared lost"),
    ("event", "staying", "drain cancelled"),
    ("plan", "given up", "declared lost"),
    ("plan", "stay", "none"),
    ("reason", "balance", "rebalance"),
    ("reason", "relief", "offload"),
    ("state", "away", "offline"),
    ("state", "bad", "damaged"),
    ("state", "erasing", "deleting"),
    ("state", "gone", "offline"),
    ("state", "short", "short of space"),
    ("state", "used up", "exhausted"),
];

/// Returns the label of the field at a dotted `path`.
pub(super) fn field(path: &str) -> String {
    fn label(name: &str) -> &str {
        let entry = FIELDS.iter().find(|(known, _)| *known == name);
        entry.map_or(name, |(_, label)| label)
    }
    Vec::from_iter(label(path).split('.').map(label)).join(".")
}

/// Returns the term for a value of `field`. The field matters, because a vendor or a bucket may have any of these values as its name.
pub(super) fn value<'a>(field: &str, value: &'a str) -> &'a str {
    let entry = VALUES
        .iter()
        .find(|(name, known, _)| (*name, *known) == (field, value));
    entry.map_or(value, |(_, _, term)| term)
}
