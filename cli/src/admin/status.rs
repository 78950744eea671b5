//! The first line of `ullage admin status`.

use serde_json::Value;

/// The gateway's sentence about copies, and the work in the background that fails. `None` if there is neither.
pub(super) fn headline(status: &Value) -> Option<String> {
    let targets = |state: &str| status["outbox"][state].as_array().map(|names| names.len() as u64);
    let troubles = [
        (
            targets("failing"),
            "target is",
            "targets are",
            "failing (`ullage admin target list`)",
        ),
        (targets("full"), "target has", "targets have", "a full queue"),
        (
            status["inventories"]["failing"].as_u64(),
            "inventory is",
            "inventories are",
            "failing",
        ),
    ];
    let troubles = troubles
        .into_iter()
        .filter_map(|(count, one, several, what)| match count? {
            0 => None,
            1 => Some(format!("1 {one} {what}")),
            count => Some(format!("{count} {several} {what}")),
        });
    let troubles = troubles.reduce(|before, next| format!("{before} and {next}"));
    let joint = if status["healthy"] == true { "but" } else { "also" };
    let summary = status["summary"].as_str().map(str::to_owned);
    summary
        .into_iter()
        .chain(troubles)
        .reduce(|summary, troubles| format!("{summary}; {joint} {troubles}"))
}
