//! The gateway's tests. They run against the real metadata service on its in-memory store, and against
//! in-memory vendors. They form a single binary, so that `support` is compiled and the metadata service is
//! linked only once.

#![allow(clippy::cast_possible_truncation, clippy::unwrap_used, missing_docs)]

mod api;
mod data_path;
mod network;
mod support;
