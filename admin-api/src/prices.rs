//! Approval of vendors' price increases.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::ids::VendorId;

routes! {
    /// Approves a vendor's price increase.
    ApprovePrice = POST "/v1/vendors/{}/approve-price", Root, path(vendor: VendorId), body(Approval = optional_json)
        -> ApprovedPrice;

    /// Returns whether price increases need approval.
    GetPriceApproval = GET "/v1/price-approval", Read -> PriceApproval;

    /// Configures whether price increases need approval.
    SetPriceApproval = PUT "/v1/price-approval", Root, body(NewPriceApproval = json) -> PriceApproval;
}

/// The price to approve.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields, default)]
pub struct Approval {
    /// The price that the vendor has requested. Required if the vendor has raised its requested price.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub price: Option<u64>,
}

/// The result of approving a price.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ApprovedPrice {
    /// The vendor's ID.
    pub vendor: u64,
    /// The approved price, in millionths of the cluster's currency per GiB-month.
    pub price: u64,
}

/// The new policy for price increases.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewPriceApproval {
    /// Whether increases wait for the operator's approval.
    pub required: bool,
}

/// The policy for price increases.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct PriceApproval {
    /// Whether increases wait for the operator's approval.
    pub required: bool,
}
