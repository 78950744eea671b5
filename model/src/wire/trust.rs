//! What a gateway needs to know to place copies only as far as their vendors are trusted, and which vendors may learn each
//! other's addresses.

use crate::fat::placement;
use crate::fat::rows::{CopyPlace, VendorRow};
use crate::fat::trust::Site;
use crate::ids::VendorId;
use crate::wire::metad::WhatIf;
use crate::wire::traffic::TrafficReport;
use serde::{Deserialize, Serialize};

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
            zone: placement::zone(vendor),
            owner: is_assigned.then_some(vendor.characteristics.owner.as_str()),
            on_probation: self.on_probation.binary_search(&vendor.vendor).is_ok(),
        }
    }

    /// Whether `from`, which reports `traffic`, may forward a chunk to `to` in a chain. Gateways build only such chains, and
    /// the metadata service gives `from` only these addresses, apart from the targets of its send orders.
    ///
    /// Chains stay among the vendors of one assigned owner, or among those without one. A claimed owner has no effect.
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

/// Queries whose requests or responses need format level 7.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TrustQuery {
    /// The vendors that have an assigned owner or are on probation. Returns `Answer::Trust`.
    Vendors,
    /// As `Query::WhatIf`, with the limit per owner. Returns `Answer::WhatIf`.
    WhatIf(Box<WhatIf>),
    /// As `Query::Selections`, with the verdicts of level 7. Returns `Answer::Selections`.
    Selections(Vec<CopyPlace>),
}
