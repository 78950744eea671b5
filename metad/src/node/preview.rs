//! What the calls of a preview share with the task that builds it. See `server/preview.rs`.

use super::Metad;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_protocol::calls;
use ullage_protocol::metad::MetadError;
use ullage_protocol::restore::{Consent, PREVIEW_REASON, PreviewReport};

/// What a preview serves at all times. Vendors can neither register nor get orders.
const OWN_CALLS: [&str; 4] = [
    calls::BACKUP_POLL.spec.route.path,
    calls::EXTEND_CERTIFICATE.spec.route.path,
    calls::RESTORE.spec.route.path,
    calls::STATUS.spec.route.path,
];
/// What it serves once it is built: all that a gateway needs to read.
const READ_CALLS: [&str; 14] = [
    calls::SESSION_OPEN.spec.route.path,
    calls::SESSION_RENEW.spec.route.path,
    calls::SESSION_END.spec.route.path,
    calls::QUERY.spec.route.path,
    calls::QUERY_MANY.spec.route.path,
    calls::REPAIR_STATUS.spec.route.path,
    calls::LIST_DISKS.spec.route.path,
    calls::MACHINE_REPORT.spec.route.path,
    calls::REACHABILITY.spec.route.path,
    calls::ALERT_LEASE.spec.route.path,
    calls::TRACE_REPORT.spec.route.path,
    calls::TRACE_READ.spec.route.path,
    calls::MEMBERS.spec.route.path,
    calls::OLDER_SERVICES.spec.route.path,
];

#[derive(Debug, Default)]
pub(crate) struct Preview {
    /// This node runs the preview, and not one of its peers.
    pub(crate) is_running: bool,
    /// Set once it is built.
    pub(crate) report: Option<PreviewReport>,
    /// The vendors that serve its reads, with their addresses.
    pub(crate) readers: BTreeMap<VendorId, String>,
    /// The gateways that have opened a session, and so know that it is a preview.
    pub(crate) gateways: BTreeSet<u64>,
    /// Set while the operator's acceptance is being carried out.
    pub(crate) consent: Option<Consent>,
}

impl Preview {
    /// Replaces the state and the address that `row` had when the backup was taken.
    pub(crate) fn update(&self, row: &mut VendorRow) {
        match self.readers.get(&row.vendor) {
            _ if row.state == VendorState::Revoked => {}
            Some(address) => {
                (row.state, row.characteristics.address) = (VendorState::Healthy, address.clone())
            }
            None => row.state = VendorState::Dead,
        }
    }
}

impl Metad {
    #[must_use]
    pub fn is_preview(&self) -> bool {
        self.config().is_preview
    }

    /// Rejects the call at `path` if this is a preview that does not serve it.
    pub(crate) fn admit_call(&self, path: &str) -> Result<(), MetadError> {
        if !self.is_preview() || OWN_CALLS.contains(&path) {
            return Ok(());
        }
        match self.preview.lock().report {
            Some(_) if READ_CALLS.contains(&path) => Ok(()),
            // A vendor's owner cannot follow the advice for the operator.
            None if path != calls::OWN_STATUS.spec.route.path => {
                Err(MetadError::Unavailable(self.describe_loading()))
            }
            _ => Err(MetadError::Unavailable(PREVIEW_REASON.to_owned())),
        }
    }

    /// Returns what a preview without a report is doing.
    pub(crate) fn describe_loading(&self) -> String {
        match self.config().surroundings.startup.step() {
            Some(step) => format!("The node {step}. {}", step.advice().unwrap_or_default())
                .trim_end()
                .to_owned(),
            None => "another metadata node runs the preview of a restore".to_owned(),
        }
    }
}
