//! Vendor trust: storage audits, assigned owners and probation.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use ullage_model::cluster_time::ClusterTime;
use ullage_model::fat::rows::TrustRow;
use ullage_model::fat::rows::{StandingRow, VendorRow};
use ullage_model::ids::VendorId;

routes! {
    /// Lists the storage audit results of all vendors that have not been removed.
    ListAudits = GET "/v1/audits", Read -> Vec<VendorAudits>;

    /// Assigns a vendor's owner, or withdraws the assignment.
    SetOwner = POST "/v1/vendors/{}/owner", Root, path(vendor: VendorId), body(NewOwner = json) -> VendorTrust;

    /// Starts or ends a vendor's probation.
    SetProbation = POST "/v1/vendors/{}/probation", Root, path(vendor: VendorId), body(NewProbation = json)
        -> VendorTrust;
}

/// The results of a vendor's storage audits since it joined.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorAudits {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// Audits that it passed.
    pub passed: u64,
    /// Audits with a wrong response.
    pub wrong: u64,
    /// Audits with a late response.
    pub slow: u64,
    /// Audits during which it was offline.
    pub offline: u64,
    /// Audits that were inconclusive.
    pub cannot_tell: u64,
    /// Seconds since the last audit, or null if there was none.
    pub last_ago_s: Option<u64>,
    /// Seconds since the last wrong response, or null if there was none.
    pub last_wrong_ago_s: Option<u64>,
    /// Whether it failed so many audits that its copies are moved to other vendors.
    pub distrusted: bool,
    /// Always true, because every agent takes part in audits.
    pub takes_part: bool,
}

impl VendorAudits {
    /// `standing_row` is `None` if the vendor was never audited.
    #[must_use]
    pub fn new(row: VendorRow, standing_row: Option<&StandingRow>, now: ClusterTime) -> Self {
        let standing = standing_row.copied().unwrap_or_default();
        let ago = |time| now.since(time) / 1000;
        Self {
            vendor: row.vendor.0,
            name: row.name,
            passed: standing.audits.passed,
            wrong: standing.audits.wrong,
            slow: standing.audits.slow,
            offline: standing.audits.offline,
            cannot_tell: standing.audits.cannot_tell,
            last_ago_s: standing_row.map(|standing_row| ago(standing_row.last)),
            last_wrong_ago_s: standing.last_wrong.map(ago),
            distrusted: standing.distrusted.is_some(),
            takes_part: true,
        }
    }
}

/// The owner to assign to a vendor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["owner"])))]
#[serde(deny_unknown_fields)]
pub struct NewOwner {
    /// The owner's name. Null withdraws the assignment.
    #[serde(deserialize_with = "Option::deserialize")]
    pub owner: Option<String>,
}

/// The probation to impose on a vendor.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[cfg_attr(test, schemars(extend("required" = ["audits"])))]
#[serde(deny_unknown_fields)]
pub struct NewProbation {
    /// The number of audits that it must pass. Null ends the probation.
    #[serde(deserialize_with = "Option::deserialize")]
    pub audits: Option<u32>,
}

/// A vendor's owner and probation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct VendorTrust {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// Its owner.
    pub owner: String,
    /// Whether the operator assigned `owner`.
    pub owner_assigned: bool,
    /// Its progress on probation, or null if it is not on probation.
    pub probation: Option<Probation>,
}

impl VendorTrust {
    #[must_use]
    pub fn new(row: &VendorRow, trust: &TrustRow) -> Self {
        Self {
            vendor: row.vendor.0,
            name: row.name.clone(),
            owner: row.characteristics.owner.clone(),
            owner_assigned: trust.owner_assigned,
            probation: Probation::of(trust),
        }
    }
}

/// A vendor's progress on probation.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct Probation {
    /// Audits passed since the probation began or since the last wrong response.
    pub passed: u32,
    /// The number of passed audits that ends the probation.
    pub required: u32,
}

impl Probation {
    pub(crate) fn of(trust: &TrustRow) -> Option<Self> {
        trust.probation.map(|probation| Self {
            passed: probation.passed,
            required: probation.required,
        })
    }
}
