//! Protects the metadata, and brings it back: mirrors, backups and restores, and the rule that decides which history is current.
//!
//! [`Recovery`] plugs the mirrors and the restores into a Raft group. The other modules also work on a stopped replica, or on files
//! alone. The leader's tasks that send backups to vendors are in `ullage-metad`.

pub mod backup;
pub mod history;
pub mod mirror;
pub mod peer_stamps;
pub mod preview;
pub mod recover;
mod replica;
pub mod restore;
mod site;
mod stored_replica;

pub use replica::{Recovery, RecoveryConfig};
pub use site::MirrorSite;
pub use stored_replica::StoredReplica;
