//! Transitions of the FAT and of sessions, one file per area: what each changes, and what it refuses.

#![allow(
    clippy::result_large_err,
    reason = "the size of an error does not matter in tests"
)]
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[path = "../support/mod.rs"]
mod support;

mod accounts;
mod adopting;
mod audits;
mod choice;
mod class_rules;
mod cluster;
mod costs;
mod departures;
mod epochs;
mod leases;
mod lifecycle;
mod names;
mod past;
#[cfg(feature = "planted-defects")]
mod planted;
mod prices;
mod release;
mod reservations;
mod scene;
mod sessions;
mod settling;
mod silent_vendors;
mod trust;
mod upkeep;
mod vendor_limits;
mod vendors;
mod vendors_in_and_out;
mod what_if;
