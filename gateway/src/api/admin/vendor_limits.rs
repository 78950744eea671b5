//! A vendor's traffic limits, and its own time before it is declared lost, as the admin API shows them.

use serde::Serialize;
use ullage_model::fat::lost_after::LostAfter;
use ullage_model::ids::VendorId;
use ullage_model::wire::traffic::TrafficReport;

/// Rates are in bytes per second. A limit that is not set is `null`.
#[derive(Debug, Serialize)]
pub(super) struct TrafficView {
    state: &'static str,
    #[serde(flatten)]
    report: TrafficReport,
}

impl TrafficView {
    pub(super) fn of(reports: &[(VendorId, TrafficReport)], vendor: VendorId) -> Option<Self> {
        let (_, report) = reports.iter().find(|(of, _)| *of == vendor)?;
        Some(Self {
            state: report.state().name(),
            report: *report,
        })
    }
}

/// Both fields are absent for a vendor that follows the cluster's timeout.
#[derive(Debug, Default, Serialize)]
pub(super) struct LostAfterView {
    #[serde(skip_serializing_if = "Option::is_none")]
    lost_after_ms: Option<u64>,
    /// The time that is left, while the vendor is dead.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) lost_in_ms: Option<u64>,
}

impl LostAfterView {
    pub(super) fn of(settings: &[(VendorId, LostAfter)], vendor: VendorId) -> Self {
        let found = settings.iter().find(|(of, _)| *of == vendor);
        found.map_or_else(Self::default, |(_, setting)| Self {
            lost_after_ms: Some(setting.offline_ms),
            lost_in_ms: setting.remaining_ms,
        })
    }
}
