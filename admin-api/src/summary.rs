//! Summarizes the leader's health report in one sentence.

use crate::health::group;
use ullage_model::fat::rows::ChunkCounts;
use ullage_model::health::{Code, Finding, HealthReport, Severity};
use ullage_model::units::count;
use ullage_model::units::format_bytes;

/// The sentence quotes at most this many findings.
const CAUSES_MAX: usize = 3;

/// The inputs of the summary sentence.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SummaryInputs<'a> {
    /// Number of vendors that have not been removed.
    pub(crate) vendors: u64,
    /// All of them are disks of nodes.
    pub(crate) are_disks: bool,
    /// Bytes occupied by copies.
    pub(crate) used: u64,
    /// Total capacity in bytes.
    pub(crate) capacity: u64,
    /// A placement scan is running, because a vendor, a class or the format level has changed.
    pub(crate) checking: bool,
    pub(crate) report: &'a HealthReport,
    pub(crate) chunks: ChunkCounts,
}

/// Whether the cluster needs the operator's attention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Healthy,
    /// No problem is known, but the placement of copies is being re-evaluated.
    Checking,
    AtRisk,
}

/// Returns the summary sentence and the overall verdict.
pub(crate) fn summary(inputs: &SummaryInputs<'_>) -> (String, Verdict) {
    let findings = &inputs.report.findings;
    if !inputs.report.is_healthy() {
        let affects_reads =
            |finding: &Finding| finding.is(Code::DataLost) || finding.is(Code::DataUnreadable);
        let state = match findings.iter().any(affects_reads) {
            _ if findings
                .iter()
                .any(|finding| finding.is(Code::MetadataRolledBack)) =>
            {
                "unavailable"
            }
            _ if findings.iter().any(|finding| finding.is(Code::RestorePreview)) => "read-only preview",
            true => "data at risk",
            false => "at risk",
        };
        let causes = causes(findings, |finding| finding.unhealthy);
        return (format!("{state}: {causes}"), Verdict::AtRisk);
    }
    let store = format!(
        "{}, {} of {} used",
        count(inputs.vendors, if inputs.are_disks { "disk" } else { "vendor" }),
        format_bytes(inputs.used),
        format_bytes(inputs.capacity)
    );
    let warnings = match causes(findings, |finding| finding.severity != Severity::Info.name()) {
        causes if causes.is_empty() => causes,
        causes => format!("; warning: {causes}"),
    };
    if inputs.checking {
        let line = format!("checking copy placement: {store}{warnings}");
        return (line, Verdict::Checking);
    }
    let moving = match inputs.chunks.misplaced {
        0 => String::new(),
        misplaced => format!("; {} to be moved to another vendor", count(misplaced, "chunk")),
    };
    let line = format!("healthy: {store}, all chunks fully replicated{moving}{warnings}");
    (line, Verdict::Healthy)
}

/// Joins the first `CAUSES_MAX` causes that are relevant or have a relevant consequence, each with the most severe of those, and appends
/// the number of remaining ones.
fn causes(findings: &[Finding], is_relevant: fn(&crate::health::Finding) -> bool) -> String {
    let findings = Vec::from_iter(findings.iter().cloned().map(crate::health::Finding::from));
    let mut causes = group(&findings).into_iter().filter_map(|group| {
        match group.consequences.iter().find(|it| is_relevant(it)) {
            Some(worst) => Some(format!("{}; as a result, {}", group.cause.cause, worst.cause)),
            None => is_relevant(group.cause).then(|| group.cause.cause.clone()),
        }
    });
    let quoted = Vec::from_iter(causes.by_ref().take(CAUSES_MAX));
    match causes.count() {
        0 => quoted.join("; "),
        more => format!("{}; and {more} more", quoted.join("; ")),
    }
}

/// Formats the time needed to transfer `bytes` at `rate` bytes per second. Returns `None` if the rate is 0.
pub(crate) fn time_left(bytes: u64, rate: u64) -> Option<String> {
    let seconds = bytes.checked_div(rate)?;
    Some(match seconds {
        0..60 => "less than a minute".to_owned(),
        60..7200 => format!("about {}", count(seconds / 60, "minute")),
        _ => format!("about {}", count(seconds / 3600, "hour")),
    })
}

#[cfg(test)]
mod tests {
    use super::{SummaryInputs, Verdict, format_bytes, summary, time_left};
    use ullage_model::fat::rows::ChunkCounts;
    use ullage_model::health::{Code, Finding, HealthReport, Subject};

    /// Returns the summary of findings that use their codes as their causes.
    fn summary_of(codes: &[Code], checking: bool) -> (String, Verdict) {
        let finding = |code: &Code| Finding::new(*code, Subject::Cluster, code.name(), "");
        let report = HealthReport {
            findings: codes.iter().map(finding).collect(),
            ..HealthReport::default()
        };
        summary(&SummaryInputs {
            vendors: 4,
            are_disks: false,
            used: 12_300 << 30,
            capacity: 40 << 40,
            checking,
            report: &report,
            chunks: ChunkCounts::default(),
        })
    }

    #[test]
    fn healthy_summary_quotes_warnings_but_not_advice() {
        let healthy = "healthy: 4 vendors, 12 TiB of 40 TiB used, all chunks fully replicated";
        assert_eq!(
            summary_of(&[Code::BackupMissing], false),
            (healthy.to_owned(), Verdict::Healthy)
        );
        assert_eq!(
            summary_of(&[Code::SpaceLow, Code::BackupMissing], false),
            (format!("{healthy}; warning: space_low"), Verdict::Healthy)
        );
        assert_eq!(summary_of(&[], true).1, Verdict::Checking);
    }

    #[test]
    fn unhealthy_summary_quotes_the_first_causes_even_during_a_scan() {
        assert_eq!(
            summary_of(&[Code::VendorOffline, Code::SpaceLow], true),
            ("at risk: vendor_offline".to_owned(), Verdict::AtRisk)
        );
        let offline = Code::VendorOffline;
        assert_eq!(
            summary_of(&[Code::DataUnreadable, offline, offline, offline, offline], false).0,
            "data at risk: data_unreadable; vendor_offline; vendor_offline; and 2 more"
        );
    }

    #[test]
    fn formats_sizes_and_remaining_time() {
        assert_eq!(format_bytes(17), "17 B");
        assert_eq!(format_bytes(1 << 20), "1.0 MiB");
        assert_eq!(format_bytes(1023 << 30), "1.0 TiB");
        assert_eq!(format_bytes(u64::MAX), "16 EiB");
        assert_eq!(time_left(100, 0), None);
        assert_eq!(time_left(100, 10).as_deref(), Some("less than a minute"));
        assert_eq!(time_left(600, 10).as_deref(), Some("about 1 minute"));
        assert_eq!(time_left(1 << 20, 10).as_deref(), Some("about 29 hours"));
    }
}
