//! The status for a person, modelled on `zpool status`: the state, each cause with its consequences and its action, and the disks.

use super::client::Client;
use super::print::{Numbers, Table};
use super::{disks, findings, suggestion};
use crate::escape;
use ullage_admin_api::disks::ListDisks;
use ullage_admin_api::status::Status;
use ullage_model::units::{count, format_bytes};

/// Notes only fill what problems leave of this many lines, so that a healthy node with four disks needs at most 16.
const FINDING_LINES: usize = 4;
/// The columns of `disk list` up to the errors.
const DISK_COLUMNS: usize = 6;

/// Returns the paragraphs of the short status.
pub(super) async fn paragraphs(client: &Client, status: &Status, numbers: Numbers) -> Vec<String> {
    let line = |(label, text): (&str, String)| match label {
        "" => format!("{:14}{}\n", "", escape::line(&text)),
        _ => format!("{label:>12}: {}\n", escape::line(&text)),
    };
    let report = String::from_iter(fields(status).into_iter().map(line));
    let mut paragraphs = vec![suggestion::connect(&report)];
    if status.has_disks() && !status.is_preview() {
        paragraphs.push(match client.call(&ListDisks {}).await {
            Ok(disks) => Table::rows(&disks, &disks::COLUMNS[..DISK_COLUMNS]).to_text(numbers),
            Err(error) => format!("The disks cannot be listed: {error}"),
        });
    }
    paragraphs
}

/// Returns the label and the text of each line. A consequence and a continuation have no label.
fn fields(status: &Status) -> Vec<(&'static str, String)> {
    let Some(health) = &status.upkeep else {
        return vec![("state", "the leader did not report it".to_owned())];
    };
    let (mut fields, mut notes) = (Vec::new(), Vec::new());
    for group in findings::groups(status) {
        let (cause, consequences) = (group.cause, group.consequences.iter());
        let text = format!("{} ({})", cause.cause, cause.code);
        if findings::is_note(cause) && consequences.clone().all(|it| findings::is_note(it)) {
            // Notes report planned work, whose advice may be the only hint that it is stuck.
            notes.push([("note", text), ("advice", cause.next_step.clone())]);
            continue;
        }
        let is_fault = cause.unhealthy || consequences.clone().any(|it| it.unhealthy);
        fields.push((if is_fault { "cause" } else { "warning" }, text));
        fields.extend(consequences.map(|it| ("", format!("- {}", it.cause))));
        // The advice for a fault offers several choices, so each sentence gets its own line.
        let advice = if is_fault {
            sentences(&cause.next_step)
        } else {
            vec![cause.next_step.clone()]
        };
        fields.extend(std::iter::once("action").chain(std::iter::repeat("")).zip(advice));
    }
    // After its first colon, the summary quotes the same problems.
    let state = match health.summary.split_once(':') {
        Some((state, _)) if !fields.is_empty() => state,
        _ => &health.summary,
    };
    let hidden = notes.split_off((FINDING_LINES.saturating_sub(fields.len()) / 2).min(notes.len()));
    fields.insert(0, ("state", state.to_owned()));
    if status.is_preview() {
        return fields;
    }
    fields.extend(notes.into_iter().flatten());
    fields.extend(health.protection.iter().flat_map(|protection| protection.lines()));
    let free = |bytes| format!("{} free for large objects", format_bytes(bytes));
    let usable_bytes = status.usable_bytes.filter(|_| health.protection.is_none());
    fields.extend(usable_bytes.map(|bytes| ("usable space", free(bytes))));
    fields.extend(status.undo.as_ref().map(super::undo::line));
    fields.extend(health.off_site.iter().flat_map(|off_site| off_site.lines()));
    let hidden = match hidden.len() {
        0 => String::new(),
        number => format!(", with {}", count(number, "more note")),
    };
    fields.push(("details", format!("`ullage admin status --all`{hidden}")));
    fields
}

/// Splits `text` after each sentence, but never inside a command.
fn sentences(text: &str) -> Vec<String> {
    let mut sentences: Vec<String> = Vec::new();
    for part in text.split_inclusive(". ") {
        match sentences.last_mut() {
            Some(last) if last.matches('`').count() % 2 == 1 => last.push_str(part),
            _ => sentences.push(part.to_owned()),
        }
    }
    Vec::from_iter(sentences.iter().map(|it| it.trim_end().to_owned()))
}

#[cfg(test)]
mod tests {
    use super::fields;
    use crate::admin::client::decoded;
    use serde_json::{Value, json};
    use ullage_admin_api::status::GetStatus;

    fn lines(status: Value) -> Vec<String> {
        let fields = fields(&decoded::<GetStatus>(status).typed);
        Vec::from_iter(fields.iter().map(|(label, text)| format!("{label}|{text}")))
    }

    #[test]
    fn notes_never_displace_a_problem() {
        let note = json!({"code": "n", "severity": "info", "cause": "note"});
        let status = json!({"summary": "at risk: effect; root", "findings": [
            {"code": "e", "severity": "critical", "unhealthy": true, "cause": "effect", "next_step": "No.", "caused_by": "r"},
            note, note, note,
            {"code": "r", "severity": "info", "cause": "root", "next_step": "Act. Run `a. b`."},
        ]});
        let expected = [
            "state|at risk",
            "cause|root (r)",
            "|- effect",
            "action|Act.",
            "|Run `a. b`.",
            "details|`ullage admin status --all`, with 3 more notes",
        ];
        assert_eq!(lines(status), expected);
    }

    #[test]
    fn preview_has_only_its_finding() {
        let finding = json!({"code": "restore_preview", "severity": "critical", "unhealthy": true, "cause": "c", "next_step": "Review."});
        let lines =
            lines(json!({"summary": "read-only preview: c", "findings": [finding], "usable_bytes": 5}));
        assert_eq!(
            lines,
            [
                "state|read-only preview",
                "cause|c (restore_preview)",
                "action|Review."
            ]
        );
    }

    #[test]
    fn note_has_its_advice() {
        let note = json!({"code": "n", "severity": "info", "cause": "draining", "next_step": "Add a disk."});
        let lines = lines(json!({"summary": "healthy", "findings": [note]}));
        assert_eq!(lines[1..3], ["note|draining (n)", "advice|Add a disk."]);
    }
}
