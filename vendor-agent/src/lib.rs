//! Ullage's vendor agent: takes chunks, passes them on, cuts them into pieces, keeps the pieces on devices,
//! and knows where they are. Start with [`Agent`], then `ingest`. Only `device` and `local_fat` touch disks.

mod agent;
mod audits;
mod capacity;
mod compact;
mod compare;
mod config;
mod configured_devices;
pub mod device;
mod devices;
mod enrol;
mod environment;
mod error;
mod findings;
mod grants;
mod heartbeat;
mod http;
mod ingest;
mod joining;
mod known_services;
mod lane;
mod leases;
mod leaving;
pub mod local_fat;
mod lost;
mod metrics;
mod monitor;
pub mod network;
mod offering;
mod opening;
pub mod owner;
mod probe;
mod proving;
mod quarantine;
mod read;
mod readmission;
mod receipts;
mod release;
mod relief;
mod removal;
mod run;
mod scrub;
mod sending;
mod show;
mod sync;
mod traffic;
mod urgent_scrub;
mod workers;

pub use agent::{Agent, LocalCopy, LocalPiece};
pub use compare::Compared;
pub use config::{Config, DeviceConfig};
pub use device::KeepFree;
pub use device::data_dir::{DataDir, DeviceMarker};
pub use device::files::hex_of;
pub use device::key_copy::Identity;
pub use environment::{
    ChunkParts, Environment, HopReports, MetadClient, MetadError, MonotonicClock, PeerSender, SystemClock,
};
pub use error::AgentError;
pub use http::ROUTES;
pub use http::admin::PUBLIC_ROUTES;
pub use run::{Randomness, RunEnvironment, Service, run};
pub use show::show;
pub use workers::Workers;
