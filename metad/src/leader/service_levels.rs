//! The highest format level that each gateway and vendor supports, according to its latest request to this leader. The levels
//! are not replicated, because they are needed before an upgrade is finalized, when no new row can be stored.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::query;
use ullage_model::fat::rows::{SessionState, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::{MOVER_INSTANCE, SESSION_MS};
use ullage_model::store::{Read, StoreError};
use ullage_protocol::cluster_ca::ServiceKind;
use ullage_protocol::upgrade::{OlderServices, ServiceLevel};
use ullage_transport::identity::Identity;

/// A restarted gateway may have a new instance number, so entries are dropped once their sessions must have ended.
const GATEWAY_TTL: Duration = Duration::from_millis(4 * SESSION_MS);

#[derive(Debug, Default)]
pub(crate) struct ServiceLevels {
    gateways: Mutex<BTreeMap<u64, (MonotonicTime, u32)>>,
    vendors: Mutex<BTreeMap<VendorId, u32>>,
}

impl ServiceLevels {
    /// A vendor needs a certificate of this cluster, which bounds the number of entries.
    pub(crate) fn record(&self, service: Identity, level: u32, now: MonotonicTime) {
        match service {
            Identity::Gateway(instance) => {
                let mut gateways = self.gateways.lock();
                if gateways.insert(instance, (now, level)).is_none() {
                    gateways.retain(|_, (seen, _)| now.since(*seen) < GATEWAY_TTL);
                }
            }
            Identity::Vendor(vendor) => {
                self.vendors.lock().insert(vendor, level);
            }
            Identity::Metad(_) => {}
        }
    }

    pub(crate) fn of_vendor(&self, vendor: VendorId) -> Option<u32> {
        self.vendors.lock().get(&vendor).copied()
    }

    pub(crate) fn older(&self, rows: &dyn Read) -> Result<OlderServices, StoreError> {
        let is_older = |level: Option<u32>| level.is_none_or(|level| level < FORMAT_LEVEL);
        let mut services = Vec::new();
        for session in query::sessions(rows)? {
            // The mover and a standalone store's gateway are part of a metadata node.
            let is_separate = ![0, MOVER_INSTANCE].contains(&session.instance);
            let format_level = self
                .gateways
                .lock()
                .get(&session.instance)
                .map(|(_, level)| *level);
            if session.state == SessionState::Live && is_separate && is_older(format_level) {
                services.push(ServiceLevel {
                    kind: ServiceKind::Gateway,
                    name: session.gateway,
                    format_level,
                    online: true,
                    owner: None,
                });
            }
        }
        for row in query::vendor_rows(rows, query::Kinds::All)? {
            let format_level = self.of_vendor(row.vendor);
            if row.state != VendorState::Revoked && is_older(format_level) {
                let trust = query::vendor_trust(rows, row.vendor)?;
                services.push(ServiceLevel {
                    kind: ServiceKind::Vendor,
                    name: row.name,
                    format_level,
                    online: row.state == VendorState::Healthy,
                    owner: trust.owner_assigned.then_some(row.characteristics.owner),
                });
            }
        }
        Ok(OlderServices { services })
    }
}
