//! Checks whether gateways can connect to a vendor at an address that it has not registered yet.
//!
//! A registered address that does not work attracts writes and raises an alarm, so a vendor that does not
//! know whether it is reachable has its candidates checked first. The gateways run the same check as for
//! registered addresses ([`super::reachability`]): the other end must present the vendor's certificate. The
//! vendor learns only whether that succeeded, so it cannot use the gateways to find out what else listens on
//! their network.

use serde::{Deserialize, Serialize};
use ullage_model::ids::VendorId;

/// The maximum number of addresses in one check.
pub const ADDRESSES_PER_CHECK: usize = 2;
/// The maximum number of checks that a gateway is given at once.
pub const CHECKS_PER_ROUND: usize = 128;

/// The IP address from which a vendor's connection reached a metadata node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ObservedAddress {
    /// IPv4 or IPv6, without brackets or port.
    pub ip: String,
}

/// A vendor starts a check, or polls its result by repeating the request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressCheck {
    /// Chosen at random. Another value starts a new check.
    pub id: u64,
    /// The candidates, as `host:port`.
    pub addresses: Vec<String>,
}

/// Which gateways could connect to an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReachedBy {
    NoGateway,
    SomeGateways,
    AllGateways,
}

/// The result of an [`AddressCheck`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressCheckResult {
    /// One entry for each address; `None` until every gateway has reported.
    pub reached: Option<Vec<ReachedBy>>,
}

/// The checks that a gateway is to run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressCheckOrders {
    /// Each with the vendor whose certificate is expected.
    pub checks: Vec<(VendorId, AddressCheck)>,
}

/// The checks that a gateway has run since its last report.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AddressCheckReport {
    /// The vendor, the id of the check, and for each address whether the vendor responded there.
    pub results: Vec<(VendorId, u64, Vec<bool>)>,
}

ullage_model::codec::versioned!(
    ObservedAddress,
    AddressCheck,
    AddressCheckResult,
    AddressCheckOrders,
    AddressCheckReport,
);
