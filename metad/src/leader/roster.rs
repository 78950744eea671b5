//! A decoded snapshot of all vendors, with the leader's knowledge of their traffic.
//!
//! In a small cluster, the move planner reads one for each step. In a large cluster, that would take too long,
//! so the leader keeps one and replaces it every few seconds. That roster only suggests candidates: `decide`
//! checks every lease and move against the current rows.

use super::soft_state::SoftState;
use std::collections::BTreeSet;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::fat::lost_after::{self, Timeouts};
use ullage_model::fat::moves::Vendors;
use ullage_model::fat::query;
use ullage_model::fat::rows::{SessionRow, SessionState, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::limits::{MOVER_INSTANCE, SMALL_CLUSTER_VENDORS};
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficState;

/// The largest [`Roster::move_scale`].
const MOVE_SCALE_MAX: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Roster {
    pub(crate) vendors: Vendors,
    /// The vendors with their traffic reserves available, for urgent repair. `None` if no vendor is near its
    /// monthly limit.
    pub(crate) with_reserves: Option<Vendors>,
    /// Offline vendors whose copies do not count because the cluster's timeout has passed, but whose own,
    /// longer timeout has not.
    pub(crate) expected_back: BTreeSet<VendorId>,
    pub(crate) revoked: Vec<VendorId>,
    /// Vendors that cannot return to service until a gateway has reached them.
    pub(crate) unreachable: Vec<VendorId>,
    /// Stale or dead vendors that send heartbeats and await their first check in this term. A previous leader may
    /// have found them unreachable.
    pub(crate) unchecked: Vec<VendorId>,
    pub(crate) has_reporting_gateways: bool,
    /// Whether a draining vendor still has copies.
    pub(crate) is_draining: bool,
}

impl Roster {
    pub(crate) fn read(rows: &impl Read, soft: &SoftState, timeouts: Timeouts) -> Result<Self, StoreError> {
        let mut roster = Self {
            vendors: Vendors::read(rows)?,
            ..Self::default()
        };
        let restricted = soft.traffic_states(TrafficState::NearLimit);
        for view in &mut roster.vendors.all {
            let vendor = view.row.vendor;
            view.traffic = restricted.get(&vendor).copied().unwrap_or_default();
            roster.is_draining |= view.plan.drain.is_some() && view.fill().0 > 0;
            match view.row.state {
                VendorState::Healthy => {}
                VendorState::Revoked => roster.revoked.push(vendor),
                VendorState::Stale | VendorState::Dead => {
                    roster
                        .unreachable
                        .extend(soft.reachability.verdict(&view.row).map(|_| vendor));
                }
            }
            if view.plan.declared_lost {
                let setting = lost_after::get(rows, (&view.row, &view.plan), timeouts, roster.vendors.now)?;
                if setting.is_some_and(|setting| setting.remaining_ms.is_some()) {
                    roster.expected_back.insert(vendor);
                }
            }
        }
        if !restricted.is_empty() {
            for view in &mut roster.with_reserves.insert(roster.vendors.clone()).all {
                if view.traffic < TrafficState::Exhausted {
                    view.traffic = TrafficState::Normal;
                }
            }
        }
        Ok(roster)
    }

    /// Sets `unchecked` and `has_reporting_gateways`, which only a large cluster needs.
    pub(crate) fn plan_checks(
        &mut self,
        rows: &impl Read,
        soft: &SoftState,
        now: MonotonicTime,
    ) -> Result<(), StoreError> {
        let all = self.vendors.all.iter().map(|view| &view.row);
        self.unchecked = all
            .filter(|row| matches!(row.state, VendorState::Stale | VendorState::Dead))
            .filter(|row| soft.reachability.is_unchecked(row, now))
            .map(|row| row.vendor)
            .collect();
        self.has_reporting_gateways = has_reporting_gateways(rows)?;
        Ok(())
    }

    /// Returns the number of vendors that are not revoked.
    pub(crate) fn admitted(&self) -> usize {
        self.vendors.all.len() - self.revoked.len()
    }

    /// Returns the factor for the cluster-wide limits on moves in flight. It is 1 in a small cluster.
    pub(crate) fn move_scale(&self) -> usize {
        self.admitted()
            .div_ceil(SMALL_CLUSTER_VENDORS)
            .clamp(1, MOVE_SCALE_MAX)
    }
}

/// Returns the live sessions, except the one under which the leader moves copies.
pub(crate) fn gateway_sessions(rows: &dyn Read) -> Result<Vec<SessionRow>, StoreError> {
    let mut sessions = query::sessions(rows)?;
    sessions.retain(|row| row.state == SessionState::Live && row.instance != MOVER_INSTANCE);
    Ok(sessions)
}

/// Whether any gateway checks which vendors it can connect to.
pub(crate) fn has_reporting_gateways(rows: &impl Read) -> Result<bool, StoreError> {
    // Instance 0 is a gateway in this process, whose vendors need no network.
    Ok(gateway_sessions(rows)?.iter().any(|row| row.instance != 0))
}
