//! Tests of the metadata service. They form one program, so that the helpers are compiled and the service is
//! linked only once. Only `tests/big_delete.rs` needs to run alone.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod fakes;
mod full_disk;
mod group;
mod in_memory_store;
mod kill;
mod log_overflow;
mod loopback;
mod raft_cluster;
mod service;
mod service_cluster;
mod store;
mod support;
