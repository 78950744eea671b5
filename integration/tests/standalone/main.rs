//! The whole store in one process: one module for each thing that it shows (docs/internals/testing.md).
//!
//! All of them are one binary: a binary for each would link the same crates again and again.

/// Tests start in the order of their names. These take long, and would otherwise run alone at the end.
#[path = "."]
mod ahead {
    mod main_job;
    mod released_data;
    mod slow_reader;
}

mod aliases;
mod apply;
mod backup_to_s3;
mod bad_input;
mod bit_flip;
mod closed_output;
mod command_line;
mod config;
mod crash;
mod cut_off;
mod doctor;
mod durability_strace;
mod file_systems;
mod first_hour;
mod full_store;
mod keygen;
mod many_chunks;
mod memory;
mod other_stores;
mod package;
mod placement;
mod put_get;
mod root_keys;
mod secrecy;
mod service_config;
mod systemd;
mod typed_input;
