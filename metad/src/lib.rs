//! The metadata service: the File Allocation Table and the namespace, replicated with Raft and stored in
//! RocksDB.
//!
//! Three crates below this one hold the databases ([`store`]), Raft ([`raft`]), and the mirrors, backups and restores ([`recovery`]).
//! This crate proposes commands ([`propose`]) and reads the state ([`reads`]) without using RocksDB or openraft. [`leader`] is the
//! leader's in-memory state, and [`node`] owns all of these parts. On top of the node, `tasks` and `health` run in the background
//! and [`service`] implements the calls. [`http`] serves the calls to other services, and [`server`] runs the process.

pub mod access_tokens;
pub mod clock;
pub mod config;
mod connections;
mod health;
pub mod http;
pub mod key_shares;
pub mod leader;
pub mod node;
pub mod propose;
pub mod reads;
pub mod server;
pub mod service;
mod tasks;

pub use error::Error;
pub use recovery::{backup, history, recover};
pub use store::{error, space};
pub use ullage_metad_health::drives::{DriveGroup, drive_groups};
pub use ullage_metad_raft as raft;
pub use ullage_metad_recovery as recovery;
pub use ullage_metad_store as store;
