//! The leader's health report in one sentence.

use ullage_model::fat::rows::ChunkCounts;
use ullage_model::health::{Code, Finding, HealthReport, Severity, Unreadable};
use ullage_model::units::in_words;

/// The sentence quotes at most this many findings.
const CAUSES_MAX: usize = 3;

/// What the sentence is made of.
#[derive(Clone, Copy, Debug)]
pub(super) struct Facts<'a> {
    /// Number of vendors that have not been removed.
    pub(super) vendors: u64,
    /// Bytes that copies take.
    pub(super) used: u64,
    /// Bytes offered in all.
    pub(super) capacity: u64,
    /// A placement scan is running, because a vendor, a class or the format level has changed.
    pub(super) checking: bool,
    pub(super) report: &'a HealthReport,
    /// `None` at format levels that do not count chunks.
    pub(super) chunks: Option<ChunkCounts>,
}

pub(super) fn count(number: u64, noun: &str) -> String {
    format!("{number} {noun}{}", if number == 1 { "" } else { "s" })
}

/// How long `bytes` take at `rate` bytes per second, in words; nothing if nobody can say.
pub(super) fn time_left(bytes: u64, rate: u64) -> Option<String> {
    let seconds = bytes.checked_div(rate)?;
    Some(match seconds {
        0..60 => "less than a minute".to_owned(),
        60..7200 => format!("about {}", count(seconds / 60, "minute")),
        _ => format!("about {}", count(seconds / 3600, "hour")),
    })
}

/// Whether somebody must look.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Healthy,
    /// Nothing is known to be wrong, but copies are being judged anew.
    Checking,
    AtRisk,
}

/// The sentence, and whether the store is healthy.
pub(super) fn summary(facts: &Facts<'_>) -> (String, Verdict) {
    let findings = &facts.report.findings;
    if !facts.report.is_healthy() {
        let affects_reads =
            |finding: &Finding| finding.is(Code::DataLost) || finding.is(Code::DataUnreadable);
        let state = match findings.iter().any(affects_reads) {
            true => "data at risk",
            false => "at risk",
        };
        let causes = causes(findings.iter().filter(|finding| finding.unhealthy));
        return (format!("{state}: {causes}"), Verdict::AtRisk);
    }
    let store = format!(
        "{}, {} of {} used",
        count(facts.vendors, "vendor"),
        in_words(facts.used),
        in_words(facts.capacity)
    );
    let warnings = match causes(
        findings
            .iter()
            .filter(|finding| finding.severity > Severity::Info),
    ) {
        causes if causes.is_empty() => causes,
        causes => format!("; warning: {causes}"),
    };
    let Some(chunks) = facts.chunks else {
        return (format!("healthy: {store}{warnings}"), Verdict::Healthy);
    };
    if facts.checking {
        let line = format!("copies are being checked: {store}{warnings}");
        return (line, Verdict::Checking);
    }
    let moving = match chunks.misplaced {
        0 => String::new(),
        misplaced => format!("; {} to be moved to another vendor", count(misplaced, "chunk")),
    };
    let line = format!("healthy: {store}, every chunk has its copies{moving}{warnings}");
    (line, Verdict::Healthy)
}

/// The causes of the first findings, and the number of the others.
fn causes<'a>(mut findings: impl Iterator<Item = &'a Finding>) -> String {
    let quoted = findings.by_ref().take(CAUSES_MAX);
    let quoted: Vec<&str> = quoted.map(|finding| finding.cause.as_str()).collect();
    match findings.count() {
        0 => quoted.join("; "),
        more => format!("{}; and {more} more", quoted.join("; ")),
    }
}

/// Numbers of chunks as the API answers them.
#[derive(Debug, serde::Serialize)]
pub(super) struct Chunks {
    /// With all their copies, `moving` ones among them.
    full: u64,
    /// A copy short, with more than one left.
    degraded: u64,
    /// With one copy left of several.
    last: u64,
    /// Without a copy that can be read now.
    lost: u64,
    /// With copies that are to lie elsewhere.
    moving: u64,
    /// Not lost, but with all copies on vendors or devices that are offline. They are also counted above.
    unreadable: u64,
    /// The leader is still counting them, or runs a release that does not count them.
    unreadable_is_lower_bound: bool,
}

impl Chunks {
    pub(super) fn new(counts: ChunkCounts, unreadable: Unreadable) -> Self {
        Self {
            full: counts.full + counts.misplaced,
            degraded: counts.degraded,
            last: counts.last,
            lost: counts.lost,
            moving: counts.misplaced,
            unreadable: unreadable.chunks,
            unreadable_is_lower_bound: unreadable.scanning,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Facts, Verdict, in_words, summary, time_left};
    use ullage_model::fat::rows::ChunkCounts;
    use ullage_model::health::{Code, Finding, HealthReport, Subject};

    /// The summary of findings whose causes are their codes.
    fn summary_of(codes: &[Code], checking: bool) -> (String, Verdict) {
        let finding = |code: &Code| Finding::new(*code, Subject::Cluster, code.name(), "");
        let report = HealthReport {
            findings: codes.iter().map(finding).collect(),
            ..HealthReport::default()
        };
        summary(&Facts {
            vendors: 4,
            used: 12_300 << 30,
            capacity: 40 << 40,
            checking,
            report: &report,
            chunks: Some(ChunkCounts::default()),
        })
    }

    #[test]
    fn healthy_summary_quotes_warnings_but_not_advice() {
        let healthy = "healthy: 4 vendors, 12 TiB of 40 TiB used, every chunk has its copies";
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
    fn numbers_are_read_at_a_glance() {
        assert_eq!(in_words(17), "17 B");
        assert_eq!(in_words(1 << 20), "1.0 MiB");
        assert_eq!(in_words(1023 << 30), "1.0 TiB");
        assert_eq!(in_words(u64::MAX), "16 EiB");
        assert_eq!(time_left(100, 0), None);
        assert_eq!(time_left(100, 10).as_deref(), Some("less than a minute"));
        assert_eq!(time_left(600, 10).as_deref(), Some("about 1 minute"));
        assert_eq!(time_left(1 << 20, 10).as_deref(), Some("about 29 hours"));
    }
}
