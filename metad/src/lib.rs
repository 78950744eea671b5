//! The metadata service: the File Allocation Table and the namespace, replicated with Raft and stored in
//! RocksDB.
//!
//! Only `store` uses RocksDB, and only `raft` uses openraft. All other modules propose commands ([`propose`])
//! and read the state ([`reads`]) without depending on either. [`leader`] is the leader's in-memory state,
//! and [`node`] owns all of these parts. On top of the node, `tasks` and `health` run in the background and
//! [`service`] implements the calls. [`http`] serves the calls to other services, and [`server`] runs the
//! process.

pub mod access_tokens;
mod activity;
pub mod backup;
pub mod clock;
pub mod config;
mod connections;
pub mod error;
mod health;
pub mod history;
pub mod http;
pub mod key_shares;
pub mod leader;
pub mod node;
pub mod propose;
pub mod raft;
pub mod reads;
pub mod recover;
pub mod server;
pub mod service;
pub mod space;
pub mod store;
mod tasks;

pub use error::Error;
pub use health::machines::{DriveGroup, drive_groups};

// The test utilities depend on the library, whose types differ from those of its unit tests. So the unit tests compile their own copy.
#[cfg(test)]
extern crate self as ullage_metad;
#[cfg(test)]
#[path = "../test-utils/src/lib.rs"]
#[allow(dead_code, unused_imports, reason = "the unit tests inject no faults")]
mod test_utils;
