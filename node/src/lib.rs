//! Assembles the three services into a process.
//!
//! `lifecycle` stops the services in one order, and `supervisor` runs every vendor under one rule. Two presets use them: [`server`] is
//! `ullage node`, and [`standalone`] is a store without cluster ports. The other modules manage what such a process keeps on its machine:
//! the data directory, secrets, disks and backups. Nothing here parses flags or prints; that is the job of the command line.

pub mod backups;
pub mod credentials;
mod data_directory;
pub mod direct_agents;
pub mod disk;
pub mod endpoint;
pub mod environment;
mod error;
pub mod host_name;
pub mod http;
mod lifecycle;
pub mod process_metrics;
pub mod runtime;
pub mod secrets;
pub mod server;
pub mod services;
pub mod standalone;
pub mod supervisor;
pub mod text_file;
pub mod toml_file;

pub use error::{BadConfiguration, format_error_chain, missing_setting, program_name};
