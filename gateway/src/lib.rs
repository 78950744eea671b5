//! Ullage's S3 gateway on four floors, each of which knows only those below: [`http`] listens, [`api`] understands and answers,
//! [`data`] keeps the File Allocation Table's flows, [`cluster`] holds session, room and the other services.

pub mod api;
pub mod cluster;
pub mod config;
pub mod crypt;
pub mod data;
pub mod environment;
pub mod error;
pub mod http;
pub mod kek;
pub mod limits;
pub mod memory;
pub mod metrics;
pub mod oidc_files;
pub mod policy;
pub mod proxies;
mod run;
pub mod select;
pub mod time;

pub use run::{Connected, Environment, connect, root_keys, run};
