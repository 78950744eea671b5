//! Ullage's S3 gateway. Each layer depends only on those below it: [`http`] accepts connections, [`api`] parses
//! requests and builds responses, `workers` runs background work, and [`ullage_gateway_core`] reads and writes
//! objects.

pub mod api;
mod background_md5;
pub mod config;
pub mod http;
pub mod oidc_files;
pub mod proxies;
mod run;
mod s3_errors;
pub mod workers;

pub use run::{ClusterConnections, Environment, Links, OptionalVendorPort, connect, root_keys, run};
