//! The CAs that each service has reported to this leader. A service without a report counts as not ready for a rotation, so a
//! change of leader delays the retirement of a secret but never allows it too early.

use super::roster::gateway_sessions;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::cluster_ca::{CaRow, Fingerprint};
use ullage_model::fat::query::VendorWithSpace;
use ullage_model::fat::rows::VendorState;
use ullage_model::ids::VendorId;
use ullage_model::store::{Read, StoreError};
use ullage_protocol::cluster_ca::{
    CaReport, CaUsage, REPORT_INTERVAL_MS, RotationStatus, ServiceKind, ServiceStatus,
};
use ullage_transport::identity::Identity;

/// How long the report of a gateway or metadata node counts. It may have been restarted with other secrets since. A vendor's
/// report does not expire, because its certificates are on its disk.
const REPORT_TTL: Duration = Duration::from_millis(5 * REPORT_INTERVAL_MS);
/// How often the vendors of a small cluster report while there is no rotation.
const IDLE_INTERVAL_MS: u64 = 10_000;
/// Limits the reports of all vendors together to 100 a second.
const INTERVAL_MS_PER_VENDOR: u64 = 10;

#[derive(Debug, Default)]
pub(crate) struct CaReports {
    /// Gateways and metadata nodes, with the time of their report.
    secret_holders: Mutex<BTreeMap<Identity, (MonotonicTime, CaReport)>>,
    vendors: Mutex<BTreeMap<VendorId, CaReport>>,
}

impl CaReports {
    /// The caller must have checked that a vendor is registered, which bounds the number of reports.
    pub(crate) fn record(&self, from: Identity, report: CaReport, now: MonotonicTime) {
        if let Identity::Vendor(vendor) = from {
            self.vendors.lock().insert(vendor, report);
        } else {
            // The leader's own reports keep this running.
            let mut holders = self.secret_holders.lock();
            holders.retain(|_, (at, _)| now.since(*at) < REPORT_TTL);
            holders.insert(from, (now, report));
        }
    }

    pub(crate) fn vendor_interval_ms(&self, is_rotating: bool) -> u64 {
        let shortest = if is_rotating {
            REPORT_INTERVAL_MS
        } else {
            IDLE_INTERVAL_MS
        };
        shortest.max(self.vendors.lock().len() as u64 * INTERVAL_MS_PER_VENDOR)
    }

    /// Returns one of `cas` that a vendor uses.
    pub(crate) fn used_by_a_vendor(&self, cas: &[Fingerprint]) -> Option<Fingerprint> {
        let vendors = self.vendors.lock();
        vendors
            .values()
            .flat_map(|report| &report.cas)
            .find(|ca| cas.contains(ca))
            .copied()
    }

    /// Compares the reports with `row`. `members` are the metadata nodes with their addresses.
    pub(crate) fn status(
        &self,
        row: CaRow,
        rows: &dyn Read,
        members: BTreeMap<u64, String>,
        vendors: &[VendorWithSpace],
    ) -> Result<RotationStatus, StoreError> {
        let newest = row.next.unwrap_or(row.current);
        let holder = |kind, identity, name| {
            let holders = self.secret_holders.lock();
            let report = holders.get(&identity).map(|(_, report)| report);
            ServiceStatus {
                kind,
                name,
                online: report.is_some(),
                usage: CaUsage::of(report, newest),
            }
        };
        let mut services = Vec::new();
        for (node, address) in members {
            services.push(holder(ServiceKind::Metad, Identity::Metad(node), address));
        }
        for session in gateway_sessions(rows)? {
            let identity = Identity::Gateway(session.instance);
            services.push(holder(ServiceKind::Gateway, identity, session.gateway));
        }
        let reports = self.vendors.lock();
        let admitted = vendors
            .iter()
            .filter(|(vendor, _)| vendor.state != VendorState::Revoked);
        for (vendor, _) in admitted.clone() {
            let usage = CaUsage::of(reports.get(&vendor.vendor), newest);
            let is_done = match row.next {
                Some(_) => usage.has_newest(),
                None => usage == CaUsage::Latest || row.retired.is_empty(),
            };
            if !is_done {
                services.push(ServiceStatus {
                    kind: ServiceKind::Vendor,
                    name: vendor.name.clone(),
                    online: vendor.state == VendorState::Healthy,
                    usage,
                });
            }
        }
        Ok(RotationStatus {
            row,
            vendors: admitted.count() as u64,
            services,
        })
    }
}
