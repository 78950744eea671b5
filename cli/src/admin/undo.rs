//! The line of `status` that shows how far back a deletion can be undone.

use super::units::Unit;
use ullage_admin_api::undo::Undo;
use ullage_s3_protocol::time::UnixMs;

/// Returns the label and the text.
pub(super) fn line(undo: &Undo) -> (&'static str, String) {
    let Some(since) = undo.since_ms.map(|since_ms| UnixMs(since_ms).iso8601()) else {
        let cause = match undo.delay_ms {
            0 => "the store has no deletion delay; run `ullage admin deletion-delay set 14d`",
            _ => "the vendors have no complete backup of the metadata",
        };
        return ("undo", format!("not possible, because {cause}"));
    };
    let reach = Unit::Seconds.format(undo.reach_ms / 1000);
    let delay = Unit::Milliseconds.format(undo.delay_ms);
    let cause = match undo.limited_by.as_str() {
        "history" => ", where the metadata history begins",
        "erasure" => "; older deleted data has been erased",
        _ => "",
    };
    ("undo", format!("{reach} of {delay}, back to {since}{cause}"))
}
