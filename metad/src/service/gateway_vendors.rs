//! Selects the vendors that a session renewal returns. In a large cluster, a gateway gets only those that it
//! uses, and looks up others on demand.

use crate::leader::leadership::Leadership;
use ullage_model::fat::query;
use ullage_model::fat::rows::{ClassRow, VendorRow, VendorState};
use ullage_model::fat::site::TrustRules;
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::SESSION_MS;
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficReport;
use ullage_protocol::metad::VendorSelection;
use ullage_protocol::reachability::expects_connections;

/// No gateway uses an unreachable vendor, so each gets this many to check. They rotate once per session TTL.
const UNREACHABLE_PER_GATEWAY: usize = 32;
/// Thousands of vendors may return at once, and most pass their first check quickly. These do not rotate, because
/// each leaves the list when it is reached or declared unreachable.
const UNCHECKED_PER_GATEWAY: usize = 1024;
/// Healthy vendors that every gateway also checks, so that the leader can distinguish an isolated gateway from
/// one that knows only unreachable vendors.
const REFERENCE_VENDORS: usize = 2;

/// See the fields of the same names in `RenewSessionReply`.
pub(super) struct GatewayVendors {
    pub(super) vendors: Vec<VendorRow>,
    pub(super) traffic: Vec<(VendorId, TrafficReport)>,
    pub(super) trust: TrustRules,
    pub(super) is_partial: bool,
    pub(super) revoked: Vec<VendorId>,
}

pub(super) fn select(
    rows: &impl Read,
    leadership: &Leadership,
    session: SessionId,
    selection: VendorSelection,
) -> Result<GatewayVendors, StoreError> {
    let (ids, revoked) = match (selection, leadership.roster()) {
        (VendorSelection::Lookup(ids), _) => (ids, Vec::new()),
        (VendorSelection::InUse(mut ids), Some(roster)) if allows_partial_views(rows)? => {
            for lease in query::session_leases(rows, session)? {
                ids.extend(
                    query::lease_rows(rows, lease.lease)?
                        .into_iter()
                        .map(|(vendor, _)| vendor),
                );
            }
            let turn = session.0.wrapping_add(roster.vendors.now.0 / SESSION_MS);
            ids.extend(group(&roster.unreachable, UNREACHABLE_PER_GATEWAY, turn));
            ids.extend(group(&roster.unchecked, UNCHECKED_PER_GATEWAY, session.0));
            if !ids.is_empty() {
                let all = roster.vendors.all.iter().map(|view| &view.row);
                let listening = all.filter(|row| {
                    row.state == VendorState::Healthy
                        && expects_connections(row)
                        && !row.characteristics.is_outbound_only()
                });
                ids.extend(listening.take(REFERENCE_VENDORS).map(|row| row.vendor));
            }
            (ids, roster.revoked.clone())
        }
        _ => {
            return Ok(GatewayVendors {
                vendors: query::vendor_rows(rows, query::Kinds::All)?,
                traffic: leadership.soft.traffic(TrafficReport::has_limits),
                trust: query::trust_rules(rows)?,
                is_partial: false,
                revoked: Vec::new(),
            });
        }
    };
    let vendors = query::vendors_by_id(rows, ids.into_iter())?;
    let traffic = vendors
        .iter()
        .filter_map(|row| Some((row.vendor, leadership.soft.vendor(row.vendor)?.traffic)));
    Ok(GatewayVendors {
        traffic: traffic.filter(|(_, report)| report.has_limits()).collect(),
        trust: query::trust_rules_of(rows, &vendors)?,
        vendors,
        is_partial: true,
        revoked,
    })
}

/// Splits `vendors` into groups of `size`, and returns the one that `turn` selects.
fn group(vendors: &[VendorId], size: usize, turn: u64) -> &[VendorId] {
    let mut groups = vendors.chunks(size);
    let index = turn % groups.len().max(1) as u64;
    groups
        .nth(usize::try_from(index).unwrap_or(0))
        .unwrap_or_default()
}

/// Whether a gateway may know only some of the vendors. If a class has a latency constraint, it must probe all of them to find
/// the near ones.
fn allows_partial_views(rows: &impl Read) -> Result<bool, StoreError> {
    let limits_latency = |class: &ClassRow| class.bounds.max_latency_ms.is_some();
    Ok(!query::classes(rows)?.iter().any(limits_latency))
}
