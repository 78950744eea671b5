//! Multi-node Raft groups in one process, with real databases and real TLS over loopback sockets. Each node
//! has its own runtime, so that it can be killed at any point.

mod auto_promotion;
mod changes;
mod formation;
mod identity;
pub mod network;
mod node;
mod quarantine;
mod replication;
mod rollback;
mod snapshots;
