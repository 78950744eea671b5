//! Network clients for other vendors and for the metadata service, and the responder for path probes. The
//! rest of the agent decides what to send and when.

mod metad;
mod peers;
pub(crate) mod probe;
mod routes;
mod shard_reads;

pub use metad::NetworkMetad;
pub use peers::NetworkPeers;
