//! The health findings of `/v1/status`, as `status` and `doctor` print them. A finding can quote strings that a vendor has chosen, so
//! each field is escaped to a single line.

use super::client::{AdminApiError, Raw};
use super::suggestion;
use crate::escape;
use ullage_admin_api::health::{Finding, Group, group};
use ullage_admin_api::status::Status;
use ullage_model::health::{Code, Severity};

/// Returns the findings by cause, the most severe first.
pub(super) fn groups(status: &Status) -> Vec<Group<'_>> {
    group(status.upkeep.as_ref().map_or(&[], |it| it.findings.as_slice()))
}

/// Returns all findings, with each cause before its consequences.
pub(super) fn in_status(status: &Status) -> Vec<&Finding> {
    let groups = groups(status).into_iter();
    groups
        .flat_map(|group| std::iter::once(group.cause).chain(group.consequences))
        .collect()
}

/// Returns the first finding with `code`.
pub(super) fn find(status: &Status, code: Code) -> Option<&Finding> {
    in_status(status).into_iter().find(|it| it.code == code.name())
}

/// Returns the partial status that an error response carries when no metadata leader responds.
pub(super) fn in_error(error: &anyhow::Error) -> Option<&Raw<Status>> {
    error.downcast_ref::<AdminApiError>()?.health.as_deref()
}

/// Returns whether the finding makes `doctor` fail.
pub(super) fn is_fault(finding: &Finding) -> bool {
    finding.unhealthy || finding.severity == Severity::Critical.name()
}

/// Returns whether the finding needs no action.
pub(super) fn is_note(finding: &Finding) -> bool {
    !finding.unhealthy && finding.severity == Severity::Info.name()
}

/// Formats the findings section of the full status. Returns `None` if there are no findings.
pub(super) fn paragraph(status: &Status) -> Option<String> {
    let lines = in_status(status).into_iter().map(|finding| {
        let problem = format!("{:<9}{}: {}", finding.severity, finding.code, finding.cause);
        let (problem, next_step) = (escape::line(&problem), escape::line(&finding.next_step));
        suggestion::connect(&format!("{problem}\n         What to do: {next_step}\n"))
    });
    let lines = String::from_iter(lines);
    (!lines.is_empty()).then(|| format!("Findings:\n{lines}"))
}

#[cfg(test)]
mod tests {
    use super::paragraph;
    use crate::admin::client::decoded;
    use serde_json::json;
    use ullage_admin_api::status::GetStatus;

    #[test]
    fn vendor_text_cannot_add_lines_or_control_the_terminal() {
        let status = json!({"summary": "", "findings": [{
            "code": "device_failed", "severity": "warning", "cause": "a\nok\u{1b}[2J", "next_step": "Replace\rit.",
        }]});
        assert_eq!(
            paragraph(&decoded::<GetStatus>(status).typed).unwrap(),
            "Findings:\nwarning  device_failed: a\\nok\\u001b[2J\n         What to do: Replace\\rit.\n"
        );
        let healthy = decoded::<GetStatus>(json!({"summary": "", "findings": []}));
        assert_eq!(paragraph(&healthy.typed), None);
    }
}
