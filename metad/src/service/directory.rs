//! Selects the addresses that a vendor is sent. A vendor's address can be that of a private home, so each
//! vendor gets only those that it needs: the vendors that it may forward chunks to in a chain, the
//! targets of its current send orders, and the sources of its current rebuild orders. In a large cluster,
//! the first group is limited to the vendors on which the same gateway holds leases.

use crate::leader::heartbeat_state::HeartbeatState;
use std::collections::BTreeSet;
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
    common: &HeartbeatState,
    vendor: &VendorRow,
    traffic: &TrafficReport,
    (sends, rebuilds): (&[SendOrder], &[RebuildOrder]),
) -> Result<Directory, StoreError> {
    let forwarded = rebuilds.iter().flat_map(|order| &order.header.route);
    let hops = sends
        .iter()
        .flat_map(|order| &order.header.route)
        .chain(forwarded.filter(|hop| hop.vendor != vendor.vendor))
        .map(|hop| hop.vendor);
    let sources = rebuilds
        .iter()
        .flat_map(|order| &order.sources)
        .map(|source| source.vendor);
    let in_orders: BTreeSet<_> = hops.chain(sources).collect();
    let (trust, others) = match common.leases.as_ref() {
        None => (
            query::trust_rules(rows)?,
            query::vendor_rows(rows, query::Kinds::All)?,
        ),
        // The chain peers, if there are any, include the vendor itself.
        Some(leases) => {
            let others = query::vendors_by_id(
                rows,
                leases.chain_peers(vendor.vendor).chain(in_orders.iter().copied()),
            )?;
            (query::trust_rules_of(rows, &others)?, others)
        }
    };
    let has_address = |other: &VendorRow| {
        other.state != VendorState::Revoked
            && !other.characteristics.address.is_empty()
            && !other.characteristics.is_outbound_only()
    };
    let vendors = others
        .into_iter()
        .filter(has_address)
        .filter(|other| trust.may_forward(vendor, Some(traffic), other) || in_orders.contains(&other.vendor))
        .map(|other| (other.vendor, other.characteristics.address));
    Ok(Directory::new(vendors.collect(), common.metad.clone()))
}
