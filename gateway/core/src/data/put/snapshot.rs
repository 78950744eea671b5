//! What a gateway knows at one moment about the vendors of a class.
//!
//! The placement rules in [`super::select`], [`super::zones`] and [`super::machines`] read only a snapshot. A decision
//! therefore cannot mix two states of the cluster, and tests can build any state without running one.

use super::plan::Plan;
use crate::cluster::session::ClusterView;
use crate::data::engine::Engine;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::placement;
use ullage_model::fat::rows::{ClassRow, VendorState};
use ullage_model::ids::VendorId;

/// If too few vendors have space for a class, another lease is requested after this long, in case more
/// vendors have become available.
pub(super) const MORE_VENDORS_RETRY_AFTER: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) view: Arc<ClusterView>,
    /// The vendors of the newest lease. It is empty if there is no lease.
    pub(super) leased: Vec<VendorId>,
    /// The newest lease is so recent that it lists all the vendors that are available.
    pub(super) is_lease_recent: bool,
    /// The leases belong to a reservation, whose vendors are fixed.
    pub(super) is_reserved: bool,
    /// The vendors that seem to be offline from this gateway, even if the metadata service considers them healthy.
    pub(super) unreachable: BTreeSet<VendorId>,
    /// The vendors beyond the class's maximum latency.
    pub(super) distant: Vec<VendorId>,
}

impl Snapshot {
    pub(super) fn take(engine: &Engine, plan: &Plan) -> Self {
        let (paths, now) = (&engine.context.paths, plan.session.now().local);
        let (opened, leased) = plan.lease_pool.newest(&plan.class.name).unwrap_or_default();
        let distant = paths.too_far(&plan.class).into_iter();
        Self {
            view: plan.session.view(),
            leased,
            is_lease_recent: now.since(opened) < MORE_VENDORS_RETRY_AFTER,
            is_reserved: plan.lease_pool.reserved().is_some(),
            unreachable: paths.unreachable(now),
            distant: distant.map(|(vendor, _)| vendor).collect(),
        }
    }

    pub(super) fn seems_offline(&self, vendor: VendorId) -> bool {
        self.view.state(vendor) != VendorState::Healthy || self.unreachable.contains(&vendor)
    }

    /// Returns the vendors of the newest lease that are online and still suit `rule`.
    pub(super) fn usable_vendors(&self, rule: &ClassRow) -> Vec<VendorId> {
        let is_usable = |vendor: &VendorId| {
            let info = self.view.vendors.get(vendor);
            !self.seems_offline(*vendor)
                && !self.distant.contains(vendor)
                && info.is_some_and(|info| placement::check_price_and_region(rule, &info.row).is_ok())
        };
        self.leased.iter().copied().filter(is_usable).collect()
    }
}
