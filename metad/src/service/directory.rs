//! Selects the addresses that a vendor is sent. A vendor's address can be that of a private home, so each
//! vendor gets only those that it needs: the vendors that it may forward chunks to in a chain, the
//! targets of its current send orders, and the sources of its current rebuild orders.

use ullage_model::fat::query;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::store::{Read, StoreError};
use ullage_model::traffic::TrafficReport;
use ullage_protocol::agent::Directory;
use ullage_protocol::rebuild::RebuildOrder;
use ullage_protocol::repair::SendOrder;

/// Returns the directory for `vendor`, which reports `traffic` and receives these orders in the same response.
pub(super) fn directory_for(
    rows: &impl Read,
    vendor: &VendorRow,
    traffic: &TrafficReport,
    (sends, rebuilds): (&[SendOrder], &[RebuildOrder]),
) -> Result<Directory, StoreError> {
    let trust = query::trust_rules(rows)?;
    let is_in_order = |other: &VendorRow| {
        let mut hops = sends.iter().flat_map(|order| &order.header.route);
        let mut sources = rebuilds.iter().flat_map(|order| &order.sources);
        hops.any(|hop| hop.vendor == other.vendor) || sources.any(|source| source.vendor == other.vendor)
    };
    let has_address = |other: &VendorRow| {
        other.state != VendorState::Revoked
            && !other.characteristics.address.is_empty()
            && !other.characteristics.is_outbound_only()
    };
    let vendors = query::vendor_rows(rows)?
        .into_iter()
        .filter(has_address)
        .filter(|other| trust.may_forward(vendor, Some(traffic), other) || is_in_order(other))
        .map(|other| (other.vendor, other.characteristics.address));
    Ok(Directory::new(vendors.collect(), query::member_addresses(rows)?))
}
