//! Reversed connections, for vendors that cannot accept connections.
//!
//! The vendor connects to a gateway's vendor port and sends a preamble with its ID and a channel number. Then
//! the roles swap: the gateway is the TLS and HTTP/2 client on that socket, and the vendor serves its usual
//! routes. The preamble is only a claim. The gateway uses the connection after the vendor's certificate has
//! proved it.
//!
//! [`Dialer`] is the vendor's side, and [`serve_port`] the gateway's. The port also serves ordinary TLS
//! clients, which it recognises by their first byte.

mod dial;
mod port;

pub use dial::{Dialer, DialerParts};
pub use port::{Adopter, serve_port};

use crate::client::Target;
use crate::identity::{Expect, Identity};
use ullage_model::fat::rows::OUTBOUND_ONLY_ADDRESS;
use ullage_model::ids::VendorId;
use ullage_protocol::outbound::CONNECTIONS_PER_GATEWAY;

/// Starts a preamble. The last byte is its version. A TLS connection starts with 0x16 instead.
const MAGIC: [u8; 8] = *b"ULLAGEv1";
const PREAMBLE_BYTES: usize = 17;

/// Returns the target for calls over the connection that `vendor` has opened for `channel`.
#[must_use]
pub fn target(vendor: VendorId, channel: u8) -> Target {
    Target {
        address: OUTBOUND_ONLY_ADDRESS.to_owned(),
        expect: Expect::Exactly(Identity::Vendor(vendor)),
        channel,
    }
}

/// Returns the first bytes of a reversed connection: `ULLAGEv1`, the vendor's ID (big-endian) and the
/// channel.
#[must_use]
pub fn preamble(vendor: VendorId, channel: u8) -> Vec<u8> {
    [&MAGIC[..], &vendor.0.to_be_bytes(), &[channel]].concat()
}

fn parse_preamble(bytes: &[u8; PREAMBLE_BYTES]) -> Option<(VendorId, u8)> {
    let (&channel, vendor) = bytes.strip_prefix(&MAGIC)?.split_last()?;
    let vendor = VendorId(u64::from_be_bytes(vendor.try_into().ok()?));
    (channel < CONNECTIONS_PER_GATEWAY).then_some((vendor, channel))
}
