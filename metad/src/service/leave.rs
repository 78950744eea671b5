//! Gathers the facts from which the leader decides whether a vendor that received SIGTERM may shut down.

use super::unavailable;
use crate::leader::leadership::Leadership;
use crate::leader::shutdown_approval::{Neighbour, ShutdownRequest};
use crate::node::Metad;
use std::time::Duration;
use ullage_model::fat::rows::{ClassRow, SessionState, VendorRow, VendorState};
use ullage_model::fat::{placement, query};
use ullage_model::limits::MOVER_INSTANCE;
use ullage_model::store::StoreError;
use ullage_protocol::metad::MetadError;
use ullage_protocol::repair::ShutdownApproval;

/// Number of heartbeats that a vendor may miss and still count as online.
const HEARTBEATS_MISSED: u32 = 3;

impl Metad {
    /// Decides whether the vendor in `row` may shut down now.
    pub(super) fn may_leave(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
    ) -> Result<ShutdownApproval, MetadError> {
        let situation = self.shutdown_situation(leadership, row).map_err(unavailable)?;
        let decision = leadership.soft.shutdowns.decide(&situation, self.clock().now());
        tracing::info!(vendor = %row.vendor, name = row.name, ?decision, "vendor requested approval to shut down");
        Ok(decision)
    }

    fn shutdown_situation(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
    ) -> Result<ShutdownRequest, StoreError> {
        let state = self.stale();
        let rows = state.snapshot();
        let classes = query::classes(&rows)?;
        let chunks = query::chunk_counts(&rows)?;
        // An under-replicated chunk may be missing from a zone.
        let by_zone = copies_span_zones(&classes) && chunks.misplaced + chunks.degraded + chunks.last == 0;
        let now = self.clock().now();
        let timeout = Duration::from_millis(self.config().heartbeat_ms) * HEARTBEATS_MISSED;
        let neighbour = |row: &VendorRow| {
            let last_seen = leadership.soft.vendor(row.vendor);
            let zone = placement::zone(row).filter(|_| by_zone);
            Neighbour {
                vendor: row.vendor,
                name: row.name.clone(),
                zone: zone.map(|(region, zone)| (region.to_owned(), zone.to_owned())),
                is_unresponsive: last_seen.is_none_or(|seen| now.saturating_sub(seen.at) > timeout)
                    || leadership.soft.reachability.verdict(row).is_some(),
            }
        };
        let mut others = Vec::new();
        for other in query::vendor_rows(&rows)? {
            if other.vendor == row.vendor || other.state == VendorState::Revoked {
                continue;
            }
            // Ignore vendors that were declared lost or fully drained, because nothing relies on their
            // copies.
            let plan = query::vendor_plan(&rows, other.vendor)?;
            let used = query::spaces(&rows, other.vendor)?;
            let is_empty = used.iter().all(|(_, space)| space.used == 0);
            let is_drained = plan.drain.is_some() && is_empty;
            if !plan.declared_lost && !is_drained {
                others.push(neighbour(&other));
            }
        }
        let mut sessions = query::sessions(&rows)?.into_iter();
        Ok(ShutdownRequest {
            requester: neighbour(row),
            others,
            has_gateways: sessions
                .any(|row| row.state == SessionState::Live && row.instance != MOVER_INSTANCE),
            last_copies: chunks.last,
            approval_ttl: Duration::from_millis(self.config().dead_ms),
        })
    }
}

/// Whether no zone ever holds all copies of a chunk. If so, the vendors of one zone may be offline together.
fn copies_span_zones(classes: &[ClassRow]) -> bool {
    let mut replicated = classes.iter().filter(|class| class.copies > 1);
    replicated.all(|class| class.zones > 1)
}
