//! Vendors that accept no connections, for example behind a home router.
//!
//! Such a vendor connects to each gateway's vendor port and serves the gateway's requests over that connection.

use crate::wire::agent::Characteristics;
use serde::{Deserialize, Serialize};

/// What an outbound-only vendor registers instead of an address. It has no port, so nothing can connect to it.
pub const OUTBOUND_ONLY_ADDRESS: &str = "outbound-only";

/// The format level from which a vendor may register as outbound-only. Older gateways cannot reach such a vendor.
pub const OUTBOUND_ONLY_LEVEL: u32 = 7;

/// Connections that such a vendor keeps to each gateway: one each for small calls, writes and reads, so that none of these
/// waits behind the data of another.
pub const LANES: u8 = 3;

impl Characteristics {
    /// Whether the vendor accepts no connections and connects to the gateways instead.
    #[must_use]
    pub fn is_outbound_only(&self) -> bool {
        self.address == OUTBOUND_ONLY_ADDRESS
    }
}

/// The gateways' ports for vendors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GatewayPorts {
    /// `host:port` of each, sorted. The list may be incomplete for a few seconds after a leader change.
    pub addresses: Vec<String>,
}
