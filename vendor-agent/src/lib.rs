//! Ullage's vendor agent: receives chunks, forwards them, splits them into pieces, stores the pieces on
//! devices, and indexes them. Start with [`Agent`], then `data_path::ingest`.
//!
//! The agent has four layers, and each uses only those before it: [`storage`] (the disks), `membership` (the
//! vendor's membership in the cluster), `data_path` (reads and writes) and `maintenance` (background tasks).
//! [`backup`] stores backups of the metadata, beside `maintenance`.
//! `heartbeat` connects all of them to the leader, `agent` assembles them, and `run` adds the network.

mod agent;
pub mod backup;
mod config;
mod config_checks;
mod data_path;
mod environment;
mod error;
mod heartbeat;
mod http;
mod keep_free;
mod maintenance;
mod membership;
mod metrics;
mod neighbours;
pub mod network;
pub mod owner;
mod run;
mod show;
pub mod storage;
mod workers;

pub use agent::Agent;
pub use config::{Config, DeviceConfig, Disk, parse_device};
pub use data_path::downloads::DownloadTotals;
pub use environment::{
    ChunkParts, Environment, HopReports, MetadClient, MetadError, MonotonicClock, PeerSender, Randomness,
    RunEnvironment, StoredBytes, SystemClock,
};
pub use error::{AgentError, DeviceError, DeviceFailure};
pub use keep_free::KeepFree;
pub use maintenance::compare::ComparisonSummary;
pub use neighbours::Neighbours;
pub use run::{Host, Media, Service, run};
pub use show::show;
pub use storage::device::data_dir::DataDir;
pub use storage::device::key_copy::{Identity, vendor_name_on};
pub use storage::device::lock::check_device_unused;
pub use storage::device::marker::DeviceMarker;
pub use storage::listing::{LocalCopy, LocalPiece};
pub use ullage_transport::health::PUBLIC_ROUTES;
pub use workers::Workers;
