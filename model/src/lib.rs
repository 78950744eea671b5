//! The File Allocation Table, the namespace and the wire messages of Ullage as pure code: no clock, no disk,
//! no network, no randomness.

pub mod address;
pub mod admin;
pub mod cluster_time;
pub mod codec;
pub mod command;
pub mod decide;
pub mod digest_tree;
pub mod fair_share;
pub mod fat;
pub mod health;
pub mod health_log;
pub mod ids;
pub mod invariants;
pub mod limits;
pub mod namespace;
pub mod parse_error;
pub mod planted;
pub mod rejection;
pub mod session;
pub mod step;
pub mod store;
pub mod text;
pub mod units;
pub mod wire;
