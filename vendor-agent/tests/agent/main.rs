//! The vendor agent's tests. They form a single binary, so that `support` is compiled and the agent is linked
//! only once. Only `tests/tasks.rs` needs its own process.

#![allow(
    clippy::cast_possible_truncation,
    clippy::unwrap_used,
    reason = "a test fails by panicking"
)]

mod backups;
mod compaction;
mod crash;
mod damaged_files;
mod device_faults;
mod devices;
mod full_devices;
mod host;
mod intake;
mod keys;
mod maintenance;
mod moves;
mod network;
mod preview;
mod quarantine;
mod rebuilds;
mod summaries;
mod support;
mod traffic;
