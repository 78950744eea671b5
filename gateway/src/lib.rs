//! Ullage's S3 gateway. It has four layers, each of which depends only on those below it: [`http`] accepts
//! connections, [`api`] parses requests and builds responses, [`data`] implements the read and write paths on
//! top of the File Allocation Table, and [`cluster`] manages the session, leased space and the clients of the
//! other services. Background work is in `workers`, between [`api`] and [`data`].

pub mod api;
mod background_md5;
pub mod cluster;
pub mod config;
pub mod data;
pub mod environment;
pub mod error;
pub mod http;
pub mod kek;
pub mod limits;
pub mod memory;
pub mod metrics;
pub mod oidc_files;
pub mod proxies;
mod run;
mod s3_errors;
mod workers;

pub use run::{ClusterConnections, Environment, connect, root_keys, run};
