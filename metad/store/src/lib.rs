//! The metadata service's on-disk storage: the data directory with its marker and lock, the log database, and
//! the state database with its snapshots. This is the only crate of the service that uses RocksDB, and it knows nothing
//! about Raft.
//!
//! Each part has two backends: files and RocksDB, or a [`SimulatedDisk`].

pub mod activity;
mod blocking;
mod bulk_load;
pub mod ca_record;
mod checksums;
mod databases;
mod delta;
mod directory;
pub mod error;
pub mod files;
mod high_water;
mod incoming;
mod known_clones;
mod log;
mod log_inspection;
mod log_overflow;
mod log_rocks;
mod marker;
mod options;
mod pointer;
pub mod preview;
pub mod quarantine;
mod reclaim;
mod replacement;
mod salvage;
mod scan;
mod seed;
mod simulated;
pub mod space;
mod stalls;
mod state;
mod state_overlay;
mod states;
mod steps;
mod throttled;
mod tombstones;
mod verify;

pub use blocking::{run_blocking, track_blocking};
pub use bulk_load::BulkLoad;
pub use checksums::Checksums;
pub use databases::Databases;
pub use directory::{BEFORE_UPGRADE, RECOVERED};
pub use directory::{DataDirectory, LogOverflow, Outside};
pub use error::Error;
pub use high_water::{HighWater, LogMark, Mark};
pub use incoming::IncomingSnapshot;
pub use known_clones::KnownClones;
pub use log::{LogBackend, LogChange, LogDatabase, LogEntry};
pub use log_inspection::InspectedLog;
pub use log_inspection::Tail;
pub use marker::{Identity, NO_CLUSTER};
pub use options::Budget;
pub use reclaim::InlineCompaction;
pub use replacement::Replacement;
pub use salvage::{Salvage, unless_damaged};
pub use seed::Seed;
pub use simulated::{Image, SimulatedDisk, SimulatedState};
pub use stalls::Stalls;
pub use state::{StateDatabase, StateSnapshot, StateWrite};
pub use states::{OpenState, SnapshotDirectory, States};
pub use steps::{Step, Steps};
pub use throttled::Throttled;
pub use verify::Pace;
