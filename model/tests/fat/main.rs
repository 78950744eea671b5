//! State transitions of the FAT and of sessions, one file per area: what each command changes, and what it
//! rejects.

#![allow(
    clippy::result_large_err,
    reason = "the size of an error does not matter in tests"
)]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod adopting;
mod audits;
mod class_rules;
mod cluster;
mod committing;
mod costs;
mod departures;
mod disk_layouts;
mod epochs;
mod erasure;
mod erasure_planning;
mod fixture;
mod garbage_collection;
mod leases;
mod ledgers;
mod lifecycle;
mod many_vendors;
mod membership;
mod names;
mod placement_history;
#[cfg(feature = "planted-defects")]
mod planted;
mod prices;
mod repair;
mod reservations;
mod sessions;
mod shard_adoption;
mod trust;
mod unresponsive_vendors;
mod vendor_limits;
mod vendor_selection;
mod vendors;
mod what_if;
mod wrong_clock;
