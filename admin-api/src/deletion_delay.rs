//! The deletion delay: how long deleted data is kept before it is erased.

use crate::route::routes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use ullage_model::fat::query::VendorWithSpace;
use ullage_model::fat::retained::DelaySummary;

routes! {
    /// Returns the deletion delay and the space that deleted data occupies.
    GetDeletionDelay = GET "/v1/deletion-delay", Read -> DeletionDelay;

    /// Sets the deletion delay, also for data that is already deleted.
    SetDeletionDelay = PUT "/v1/deletion-delay", Root, body(NewDeletionDelay = json) -> DeletionDelay;
}

/// A new deletion delay.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NewDeletionDelay {
    /// At most 30 days. With 0, deleted data is erased at once.
    #[serde(deserialize_with = "ullage_model::units::milliseconds")]
    #[cfg_attr(test, schemars(with = "crate::contract_tests::Quantity"))]
    pub delay_ms: u64,
}

/// The deletion delay, and the deleted data on each vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeletionDelay {
    /// The delay and the totals.
    #[serde(flatten)]
    pub total: DeletedData,
    /// The vendors that keep deleted data.
    pub vendors: Vec<RetainedOnVendor>,
}

/// The deleted data that has not been erased yet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct DeletedData {
    /// How long deleted data is kept if its space is not needed.
    pub delay_ms: u64,
    /// The space that it occupies on all vendors. This is part of the free space.
    pub retained_bytes: u64,
    /// All data that was deleted after this Unix time is still stored, except checked-out objects. It is 0 if nothing
    /// has been erased yet, and null without a delay.
    pub complete_since_ms: Option<u64>,
}

/// The deleted data on one vendor.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(default)]
pub struct RetainedOnVendor {
    /// The vendor's ID.
    pub vendor: u64,
    /// The vendor's name.
    pub name: String,
    /// The space that deleted data occupies on it.
    pub retained_bytes: u64,
}

impl From<&DelaySummary> for DeletedData {
    fn from(summary: &DelaySummary) -> Self {
        Self {
            delay_ms: summary.delay_ms,
            retained_bytes: summary.vendors.iter().map(|(_, bytes)| bytes).sum(),
            complete_since_ms: summary.horizon.map(|time| time.0),
        }
    }
}

impl DeletionDelay {
    #[must_use]
    pub fn new(summary: &DelaySummary, vendors: Vec<VendorWithSpace>) -> Self {
        let mut names: BTreeMap<_, _> = vendors
            .into_iter()
            .map(|(row, _)| (row.vendor, row.name))
            .collect();
        let vendors = summary.vendors.iter().map(|(vendor, bytes)| RetainedOnVendor {
            vendor: vendor.0,
            name: names.remove(vendor).unwrap_or_default(),
            retained_bytes: *bytes,
        });
        Self {
            total: summary.into(),
            vendors: vendors.collect(),
        }
    }
}
