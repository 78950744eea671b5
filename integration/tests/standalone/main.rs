//! Tests of the whole store running in one process, with one module per topic (docs/internals/testing.md).
//!
//! The modules share one test binary, because separate binaries would each have to link the same crates.

mod apply;
mod backup_to_s3;
mod bad_input;
mod beginner_mistakes;
mod bit_flip;
mod closed_output;
mod command_line;
mod common_clients;
mod config;
mod container_limits;
mod crash;
mod doctor;
mod durability_strace;
mod erasure_classes;
mod everyday;
mod file_systems;
mod full_store;
mod fuse_space;
mod iam_form;
mod interrupted_uploads;
mod keygen;
mod many_chunks;
mod memory;
mod other_stores;
mod package;
mod placement;
mod preset;
mod put_get;
mod released_data;
mod root_keys;
mod secrecy;
mod service_config;
mod slow_reader;
mod systemd;
mod tenants;
mod terms;
mod typed_input;
