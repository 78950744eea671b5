//! Findings about outbound-only vendors that have no connection to some or all of the gateways.

use super::Inputs;
use crate::leader::reachability::MissingVendors;
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorRow;
use ullage_model::health::{Code, Finding, Subject};
use ullage_model::store::{Read, StoreError};
use ullage_model::units::count;

/// The maximum number of addresses that one finding lists.
const PORTS_LISTED_MAX: usize = 3;

/// Returns the finding for an outbound-only vendor that is unreachable.
pub(super) fn not_connected(inputs: &Inputs<'_, impl Read>, row: &VendorRow) -> Finding {
    let now = inputs.metad.clock().now();
    let mut ports = inputs.leadership.soft.reachability.gateway_ports(now).addresses;
    ports.truncate(PORTS_LISTED_MAX);
    let (name, ports) = (&row.name, ports.join(", "));
    let (cause, next_step) = if ports.is_empty() {
        (
            "no gateway has a vendor port".to_owned(),
            "The store's operator must set `vendor_listen` and `vendor_advertise` on every gateway."
                .to_owned(),
        )
    } else {
        (
            format!("it has no connection to any gateway's vendor port ({ports})"),
            "Allow TCP connections from the vendor to these addresses, or correct the gateways' `vendor_advertise` \
                 settings. The vendor's log shows the error.".to_owned(),
        )
    };
    Finding::new(
        Code::VendorUnreachable,
        Subject::Vendor(row.vendor, name.clone()),
        format!("vendor {name} is outbound-only and sends heartbeats, but {cause}"),
        format!(
            "{next_step} Until then the vendor is treated as offline: it gets no new data, and its chunks are eventually \
             re-replicated."
        ),
    )
}

pub(super) fn check(inputs: &Inputs<'_, impl Read>, findings: &mut Vec<Finding>) -> Result<(), StoreError> {
    let now = inputs.metad.clock().now();
    for missing in inputs.leadership.soft.reachability.missing_vendors(now) {
        let sessions = query::sessions(inputs.rows)?;
        let session = sessions.iter().find(|row| row.instance == missing.gateway);
        let example = inputs
            .vendors
            .iter()
            .find(|(row, _)| missing.vendors.contains(&row.vendor));
        // A gateway without a session has just stopped.
        if let (Some(session), Some((example, _))) = (session, example) {
            findings.push(lacks_vendors(&session.gateway, &example.name, &missing));
        }
    }
    Ok(())
}

fn lacks_vendors(gateway: &str, example: &str, missing: &MissingVendors) -> Finding {
    let (cause, next_step) = match &missing.vendor_port {
        None => (
            "it has no vendor port".to_owned(),
            "Set `vendor_listen` and `vendor_advertise` on this gateway.".to_owned(),
        ),
        Some(port) if missing.port_is_shared => (
            format!("another gateway also announces its vendor port {port}"),
            "Give each gateway a `vendor_advertise` address that leads only to it.".to_owned(),
        ),
        Some(port) => (
            format!("no connection arrives at its vendor port {port}"),
            format!(
                "Allow TCP connections from vendors to {port}, or correct this gateway's `vendor_advertise` setting."
            ),
        ),
    };
    let vendors = count(missing.vendors.len() as u64, "outbound-only vendor");
    Finding::new(
        Code::GatewayLacksVendors,
        Subject::Cluster,
        format!("gateway {gateway} cannot reach {vendors}, such as {example}: {cause}"),
        format!("{next_step} Until then, it cannot read objects whose copies are all on such vendors."),
    )
}
