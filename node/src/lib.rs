//! Assembles the three services into a process.
//!
//! `services` opens each service, `lifecycle` stops them in one order, and `supervisor` runs their vendors under one rule. [`server`]
//! starts them as `ullage node`, or as its preset `ullage standalone`, whose settings and directory are in [`standalone`]. [`vendor`] runs the
//! single vendor of `ullage vendor run`.
//!
//! The other modules manage what such a process keeps on its machine: the data directory, secrets, disks and backups.
//! Settings are declared here, but the command line parses them and does all the printing.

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
pub mod key_shares;
mod lifecycle;
mod ownership;
pub mod process_metrics;
pub mod runtime;
pub mod secrets;
pub mod server;
pub mod services;
pub mod standalone;
pub mod supervisor;
pub mod text_file;
pub mod time_zone;
pub mod toml_file;
pub mod vendor;

pub use error::{BadConfiguration, format_error_chain, missing_setting, program_name};
