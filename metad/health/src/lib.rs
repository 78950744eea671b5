//! Evaluates a store's health, as a pure function from [`Facts`] to findings.
//!
//! The metadata leader collects the facts once per evaluation. Each function in `checks` then decides which findings apply, without
//! seeing those of any other. `text` has the wording of every finding, and [`commands`] every command that one advises. Last, `causes`
//! relates the findings to each other, so that one fault is shown as one message.

mod causes;
mod checks;
pub mod commands;
pub mod drives;
pub mod facts;
pub mod protection;
pub mod quorum;
#[cfg(test)]
mod tests;
mod text;

pub use checks::classes::is_impaired;
pub use facts::Facts;
pub use text::services::service_names;
pub use text::{describe_indexing, gateway, noun};

use std::cmp::Reverse;
use std::collections::BTreeMap;
use ullage_model::health::HealthReport;
use ullage_model::store::StoreError;

/// The maximum number of findings per code in a status response.
const FINDINGS_PER_CODE: usize = 20;

/// Runs every check.
pub fn evaluate(facts: &Facts<'_>) -> Result<HealthReport, StoreError> {
    let mut findings = Vec::new();
    for check in checks::ALL {
        findings.extend(check(facts)?);
    }
    causes::relate(facts, &mut findings)?;
    findings.sort_by_key(|finding| Reverse((finding.severity, finding.unhealthy)));
    let unreadable = facts.leader.scan.unreadable;
    Ok(HealthReport { findings, unreadable })
}

/// Returns the health of a restore's preview, which runs no checks.
#[must_use]
pub fn preview() -> HealthReport {
    HealthReport {
        findings: vec![text::history::preview()],
        ..HealthReport::default()
    }
}

/// Replaces the findings beyond `FINDINGS_PER_CODE` of each code with one that counts them.
#[must_use]
pub fn bounded(mut report: HealthReport) -> HealthReport {
    let mut totals: BTreeMap<String, usize> = BTreeMap::new();
    for finding in &report.findings {
        *totals.entry(finding.code.clone()).or_default() += 1;
    }
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    report.findings.retain_mut(|finding| {
        let before = counts.entry(finding.code.clone()).or_default();
        *before += 1;
        let total = totals.get(&finding.code).copied().unwrap_or(0);
        if *before == FINDINGS_PER_CODE && total > FINDINGS_PER_CODE {
            text::summarize(finding, total - FINDINGS_PER_CODE + 1);
        }
        *before <= FINDINGS_PER_CODE
    });
    report
}
