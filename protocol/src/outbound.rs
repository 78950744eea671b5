//! Vendors that accept no connections, for example behind a home router.
//!
//! Such a vendor connects to each gateway's vendor port and serves the gateway's requests over that
//! connection.

use serde::{Deserialize, Serialize};

/// The number of connections that such a vendor keeps to each gateway: one each for small calls, writes and
/// reads, so that none of these waits behind the data of another.
pub const CONNECTIONS_PER_GATEWAY: u8 = 3;

/// The gateways' ports for vendors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayPorts {
    /// `host:port` of each, sorted. The list may be incomplete for a few seconds after a leader change.
    pub addresses: Vec<String>,
}
