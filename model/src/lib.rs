//! The replicated state machine of Ullage as pure code: no clock, no disk, no network, no randomness.
//!
//! The modules form layers, and each imports only those below it:
//!
//! 1. Basic types: [`ids`], [`codec`], [`store`], [`limits`], [`rejection`], [`reply`], [`step`] and the
//!    other small modules.
//! 2. [`fat`]: vendors, their space, and where each chunk is stored.
//! 3. [`namespace`]: buckets, objects, uploads and users.
//! 4. [`admin`], [`session`] and [`preview`]: changes that span both.
//! 5. [`command`] and [`decide`] for writes, [`query`] for reads, and [`typed`] for their response types.

pub mod address;
pub mod admin;
pub mod checksum;
pub mod cluster_time;
pub mod codec;
pub mod command;
pub mod decide;
pub mod digest_tree;
pub mod escape;
pub mod fair_share;
pub mod fat;
pub mod health;
pub mod health_log;
pub mod ids;
pub mod inventory;
pub mod levels;
pub mod limits;
pub mod namespace;
pub mod origin;
pub mod parse_error;
pub mod planted;
pub mod preview;
pub mod query;
pub mod recovery_outcome;
pub mod rejection;
pub mod reply;
pub mod retention;
pub mod session;
pub mod shell;
pub mod signature;
pub mod step;
pub mod store;
pub mod text;
pub mod traffic;
pub mod typed;
pub mod units;

// The test utilities depend on the library, whose types differ from those of its unit tests. So the unit tests compile their own copy.
#[cfg(test)]
extern crate self as ullage_model;
#[cfg(test)]
#[path = "../test-utils/src/invariants/mod.rs"]
mod invariants;
