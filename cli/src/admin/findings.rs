//! The health findings of `/v1/status`, as `status` and `doctor` print them.

use super::client::{AdminApiError, Raw};
use crate::escape;
use serde_json::Value;
use ullage_admin_api::status::Status;
use ullage_model::health::Severity;

/// A health finding. Its text can quote vendor-supplied strings, so each field is escaped to a single line.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    pub(super) code: String,
    pub(super) severity: String,
    pub(super) cause: String,
    pub(super) next_step: String,
    unhealthy: bool,
    /// The finding as the gateway returned it.
    pub(super) json: &'a Value,
}

impl Finding<'_> {
    /// Returns whether this finding makes `doctor` fail.
    pub(super) fn is_fault(&self) -> bool {
        self.unhealthy || self.severity == Severity::Critical.name()
    }
}

/// Returns the findings in a `/v1/status` response, the most severe first.
pub(super) fn in_status(status: &Raw<Status>) -> Vec<Finding<'_>> {
    let typed = status
        .typed
        .upkeep
        .iter()
        .flat_map(|repair_status| &repair_status.findings);
    let json = status.json["findings"].as_array().into_iter().flatten();
    let findings = typed.zip(json).map(|(finding, json)| Finding {
        code: escape::line(&finding.code),
        severity: escape::line(&finding.severity),
        cause: escape::line(&finding.cause),
        next_step: escape::line(&finding.next_step),
        unhealthy: finding.unhealthy,
        json,
    });
    findings.collect()
}

/// Returns the partial status that an error response carries when no metadata leader responds.
pub(super) fn in_error(error: &anyhow::Error) -> Option<&Raw<Status>> {
    error.downcast_ref::<AdminApiError>()?.health.as_deref()
}

/// Formats the findings section of `ullage admin status`. Returns `None` if there are no findings.
pub(super) fn paragraph(status: &Raw<Status>) -> Option<String> {
    let lines = in_status(status).into_iter().map(|finding| {
        format!(
            "{:<9}{}: {}\n         What to do: {}\n",
            finding.severity, finding.code, finding.cause, finding.next_step
        )
    });
    let lines = lines.collect::<Vec<_>>().concat();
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
            paragraph(&decoded::<GetStatus>(status)).unwrap(),
            "Findings:\nwarning  device_failed: a\\nok\\u001b[2J\n         What to do: Replace\\rit.\n"
        );
        let healthy = decoded::<GetStatus>(json!({"summary": "", "findings": []}));
        assert_eq!(paragraph(&healthy), None);
    }
}
