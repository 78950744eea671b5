//! Network clients for the other services. They implement the same traits as the in-process clients.
//! `ullage_protocol` defines the messages and `ullage_transport` carries them. These clients look for a
//! metadata node that responds, but leave all other failure handling to the data path.

mod agents;
mod backup;
mod batches;
mod failover;
mod metad;
mod probing;
mod put;
mod relay;
mod traces;
mod vendor_port;

pub use agents::NetworkAgents;
pub use metad::NetworkMetad;
pub use vendor_port::VENDOR_PORT_ROUTES;
pub use vendor_port::VendorPort;

/// The connection channel for small, latency-sensitive calls.
const CHANNEL_CALLS: u8 = 0;
/// The connection channel for chunks that are written to vendors.
const CHANNEL_WRITES: u8 = 1;
/// The connection channel for chunks that are read from vendors.
const CHANNEL_READS: u8 = 2;
// An outbound-only vendor opens one connection for each channel.
const _: () = assert!(CHANNEL_READS + 1 == ullage_protocol::outbound::CONNECTIONS_PER_GATEWAY);
