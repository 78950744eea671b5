//! The failure domains of vendors, and the placement rules that gateways derive from limited trust in
//! vendors.

use crate::fat::placement;
use crate::fat::rows::{TrustRow, VendorRow};
use crate::ids::VendorId;
use crate::traffic::TrafficReport;
use serde::{Deserialize, Serialize};

/// The failure domains that a vendor belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Site<'a> {
    /// See [`placement::zone`].
    pub zone: Option<(&'a str, &'a str)>,
    /// The owner, if the operator has assigned it.
    pub owner: Option<&'a str>,
    /// Whether the vendor is on probation.
    pub on_probation: bool,
    /// See [`placement::machine`].
    pub machine: &'a str,
    /// Whether the vendor is one disk of a node.
    pub is_disk: bool,
    /// Whether `machine` is a host that the vendor has named.
    pub is_on_host: bool,
}

impl<'a> Site<'a> {
    /// Returns the site of the vendor with these rows.
    #[must_use]
    pub fn new(vendor: &'a VendorRow, trust: TrustRow) -> Self {
        Self {
            zone: placement::zone(vendor),
            owner: trust
                .owner_assigned
                .then_some(vendor.characteristics.owner.as_str()),
            on_probation: trust.probation.is_some(),
            machine: placement::machine(vendor),
            is_disk: vendor.characteristics.disk().is_some(),
            is_on_host: vendor.characteristics.host().is_some(),
        }
    }

    /// Identifies the vendor's machine. A vendor can claim any name, but not one of another owner's machines.
    #[must_use]
    pub fn machine_id(&self) -> (Option<&'a str>, &'a str) {
        (self.owner, self.machine)
    }
}

/// Placement rules that follow from limited trust in vendors. Both lists are sorted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrustRules {
    /// Vendors on probation. Together they hold at most one copy of any chunk.
    pub on_probation: Vec<VendorId>,
    /// Vendors whose rows name an owner that the operator has assigned.
    pub owner_assigned: Vec<VendorId>,
}

impl TrustRules {
    /// The failure domains that `vendor` belongs to.
    #[must_use]
    pub fn site<'a>(&self, vendor: &'a VendorRow) -> Site<'a> {
        let is_assigned = self.owner_assigned.binary_search(&vendor.vendor).is_ok();
        Site {
            owner: is_assigned.then_some(vendor.characteristics.owner.as_str()),
            on_probation: self.on_probation.binary_search(&vendor.vendor).is_ok(),
            ..Site::new(vendor, TrustRow::default())
        }
    }

    /// Whether `from`, which reports `traffic`, may forward a chunk to `to` in a chain. Gateways build only
    /// such chains, and the metadata service gives `from` only these addresses, apart from the targets of its
    /// send orders.
    ///
    /// Chains stay among the vendors of one assigned owner, or among those without one. A claimed owner has
    /// no effect.
    #[must_use]
    pub fn may_forward(&self, from: &VendorRow, traffic: Option<&TrafficReport>, to: &VendorRow) -> bool {
        let sender = self.site(from);
        let is_limited = traffic.is_some_and(|it| it.upload_rate.is_some() || it.monthly_limit.is_some());
        !sender.on_probation
            && !is_limited
            && !from.characteristics.is_outbound_only()
            && !to.characteristics.is_outbound_only()
            && sender.owner == self.site(to).owner
    }
}
