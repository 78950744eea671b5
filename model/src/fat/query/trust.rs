//! Assigned owners and probation: see [`crate::fat::trust`].

use super::by_vendor;
use crate::fat::keys;
use crate::fat::rows::{Probation, TrustRow, VendorRow};
use crate::fat::site::{Site, TrustRules};
use crate::ids::VendorId;
use crate::step::ReadRows;
use crate::store::{Column, Read, StoreError};

pub fn vendor_trust(rows: &dyn Read, vendor: VendorId) -> Result<TrustRow, StoreError> {
    let row = rows.row(Column::Vendors, &keys::vendor_trust(vendor))?;
    Ok(row.unwrap_or_default())
}

/// Returns a vendor's progress, if it is on probation.
pub fn probation(rows: &dyn Read, vendor: VendorId) -> Result<Option<Probation>, StoreError> {
    Ok(vendor_trust(rows, vendor)?.probation)
}

/// Returns the vendors that have an assigned owner or are on probation, sorted by id.
pub fn vendors_trust(rows: &dyn Read) -> Result<Vec<(VendorId, TrustRow)>, StoreError> {
    by_vendor(rows, Column::Vendors, keys::VENDOR_TRUST)
}

/// Returns the trust rules for all vendors.
pub fn trust_rules(rows: &dyn Read) -> Result<TrustRules, StoreError> {
    let mut rules = TrustRules::default();
    for (vendor, row) in vendors_trust(rows)? {
        rules.on_probation.extend(row.probation.map(|_| vendor));
        rules.owner_assigned.extend(row.owner_assigned.then_some(vendor));
    }
    Ok(rules)
}

/// Returns the trust rules for `vendors`, which must be sorted by id.
pub fn trust_rules_of(rows: &dyn Read, vendors: &[VendorRow]) -> Result<TrustRules, StoreError> {
    let mut rules = TrustRules::default();
    for vendor in vendors.iter().map(|row| row.vendor) {
        let row = vendor_trust(rows, vendor)?;
        rules.on_probation.extend(row.probation.map(|_| vendor));
        rules.owner_assigned.extend(row.owner_assigned.then_some(vendor));
    }
    Ok(rules)
}

/// Returns the site of each of `vendors`.
pub fn sites<'a>(
    rows: &dyn Read,
    vendors: impl IntoIterator<Item = &'a VendorRow>,
) -> Result<Vec<Site<'a>>, StoreError> {
    let site = |row: &'a VendorRow| Ok(Site::new(row, vendor_trust(rows, row.vendor)?));
    vendors.into_iter().map(site).collect()
}
