//! The metadata service's on-disk storage: the data directory with its marker and lock, the log database, and
//! the state database with its snapshots. This is the only module that uses RocksDB, and it knows nothing
//! about Raft.
//!
//! Each part has two backends: files and RocksDB, or an in-memory equivalent for simulations.

pub mod ca_record;
mod checksums;
mod directory;
mod files;
mod incoming;
mod log;
mod log_rocks;
mod memory;
mod offload;
mod options;
mod seed;
mod stalls;
mod state;
mod states;
mod steps;
mod throttled;

pub use checksums::Checksums;
pub use directory::{DataDirectory, Identity, NO_CLUSTER};
pub(crate) use files::{make_directory, sync_directory};
pub use incoming::IncomingSnapshot;
pub use log::{LogDatabase, LogEntry};
pub use memory::{DiskBehaviour, MemoryDisk};
pub use offload::offload;
pub use options::Budget;
pub use seed::Seed;
pub use stalls::Stalls;
pub use state::{StateDatabase, StateSnapshot, StateWrite};
pub use states::{OpenState, SnapshotDirectory, States};
pub use steps::{Step, Steps};
pub(crate) use throttled::Throttled;
