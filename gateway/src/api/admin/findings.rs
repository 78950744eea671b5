//! Health findings as the admin API returns them.
//!
//! The leader evaluates health, so the gateway creates findings in only two cases: when no leader responds, and during
//! an upgrade, while the leader runs a release that reports none.

use super::error::AdminError;
use super::summary::count;
use crate::error::Error;
use serde::Serialize;
use ullage_model::fat::rows::{ChunkCounts, VendorRow, VendorState};
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::wire::agent::DeviceState;

/// One entry of `findings`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct FindingView {
    code: String,
    severity: &'static str,
    unhealthy: bool,
    subject: SubjectView,
    cause: String,
    next_step: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
struct SubjectView {
    kind: &'static str,
    name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    vendor: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    device: Option<u32>,
}

impl From<Finding> for FindingView {
    fn from(finding: Finding) -> Self {
        let subject = SubjectView {
            kind: finding.subject.kind(),
            name: finding.subject.name().to_owned(),
            vendor: finding.subject.vendor().map(|vendor| vendor.0),
            device: match finding.subject {
                Subject::Device(_, _, device) => Some(device.0),
                _ => None,
            },
        };
        Self {
            code: finding.code,
            severity: finding.severity.name(),
            unhealthy: finding.unhealthy,
            subject,
            cause: finding.cause,
            next_step: finding.next_step,
        }
    }
}

/// The fields of `/v1/status` that its 503 response has, too. They are constants, so they reveal nothing about the store.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct NoQuorum {
    summary: String,
    healthy: bool,
    findings: [FindingView; 1],
}

impl NoQuorum {
    pub(super) fn new() -> Self {
        let finding = Finding::new(
            Code::MetadataNoQuorum,
            Subject::Cluster,
            "no leader of the metadata service responds to this gateway",
            "Check that more than half of the metadata nodes are running, and that they can reach each other and be reached \
             from the gateway. If a majority is permanently lost, `ullage metad --recover-alone` continues with one \
             remaining node.",
        );
        Self {
            summary: format!("unavailable: {}", finding.cause),
            healthy: false,
            findings: [finding.into()],
        }
    }
}

/// The response of `/v1/status` to a failed query: with the finding `metadata_no_quorum` if no leader responded.
pub(super) fn status_error(error: Error) -> AdminError {
    match error {
        // A session renewal that times out has an unknown outcome, but a status request changes nothing.
        Error::Unavailable(reason) | Error::OutcomeUnknown(reason) => AdminError {
            health: Some(Box::new(NoQuorum::new())),
            ..AdminError::from(Error::Unavailable(reason))
        },
        other => other.into(),
    }
}

/// Findings about chunks, for a leader that reports none.
pub(super) fn fallback_for_chunks(chunks: ChunkCounts) -> Vec<Finding> {
    let kinds = [
        (Code::DataLost, chunks.lost, "no readable copy"),
        (Code::DataOnLastCopy, chunks.last, "only one copy"),
        (Code::DataUnderReplicated, chunks.degraded, "too few copies"),
    ];
    let next_step = "Bring back the vendors and devices that `ullage admin vendor list` shows as offline.";
    kinds
        .into_iter()
        .filter(|(_, number, _)| *number > 0)
        .map(|(code, number, what)| {
            let cause = format!("{} with {what}", count(number, "chunk"));
            Finding::new(code, Subject::Cluster, cause, next_step)
        })
        .collect()
}

/// The finding about a vendor that has not been removed, for a leader that reports none.
pub(super) fn fallback_for_vendor(row: &VendorRow, has_copies: bool, is_distrusted: bool) -> Option<Finding> {
    let has_failed_device = row.devices.iter().any(|device| device.state == DeviceState::Gone);
    let (code, what) = if row.state != VendorState::Healthy {
        (Code::VendorOffline, "is offline")
    } else if has_copies && has_failed_device {
        (Code::DeviceFailed, "has a failed device")
    } else if is_distrusted {
        (Code::VendorDistrusted, "failed repeated storage audits")
    } else {
        return None;
    };
    Some(Finding::new(
        code,
        Subject::Vendor(row.vendor, row.name.clone()),
        format!("vendor {} {what}", row.name),
        "Check the vendor's machine, its disks and its log.",
    ))
}
