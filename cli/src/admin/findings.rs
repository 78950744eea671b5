//! The health findings of `/v1/status`, as `status` and `doctor` print them.

use super::client::Refused;
use super::print::list;
use crate::escape;
use serde_json::Value;
use ullage_model::health::Severity;

/// A finding. Its texts can quote what vendors supply, so each is escaped to a single line.
#[derive(Debug)]
pub(super) struct Finding<'a> {
    pub(super) code: String,
    pub(super) severity: String,
    pub(super) cause: String,
    pub(super) next_step: String,
    /// As the gateway returned it.
    pub(super) json: &'a Value,
}

impl Finding<'_> {
    /// Whether `doctor` fails because of it.
    pub(super) fn is_fault(&self) -> bool {
        self.json["unhealthy"] == true || self.severity == Severity::Critical.name()
    }
}

/// The findings in a response of `/v1/status`, the most severe first.
pub(super) fn in_status(status: &Value) -> Vec<Finding<'_>> {
    let text = |value: &Value| escape::line(value.as_str().unwrap_or_default());
    let findings = list(status, "findings").iter().map(|json| Finding {
        code: text(&json["code"]),
        severity: text(&json["severity"]),
        cause: text(&json["cause"]),
        next_step: text(&json["next_step"]),
        json,
    });
    findings.collect()
}

/// The part of the status that an error response has when no metadata leader responds.
pub(super) fn in_error(error: &anyhow::Error) -> Option<&Value> {
    error.downcast_ref::<Refused>()?.health.as_ref()
}

/// The paragraph of `ullage admin status`; `None` without findings.
pub(super) fn paragraph(status: &Value) -> Option<String> {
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
    use serde_json::json;

    #[test]
    fn text_from_a_vendor_cannot_add_lines_or_control_the_terminal() {
        let status = json!({"findings": [{
            "code": "device_failed", "severity": "warning", "cause": "a\nok\u{1b}[2J", "next_step": "Replace\rit.",
        }]});
        assert_eq!(
            paragraph(&status).unwrap(),
            "Findings:\nwarning  device_failed: a\\nok\\u001b[2J\n         What to do: Replace\\rit.\n"
        );
        assert_eq!(paragraph(&json!({"findings": []})), None);
    }
}
