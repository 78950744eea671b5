//! What the store needs from a simulated disk, which replaces RocksDB in tests and simulations. `metad/test-utils/` implements
//! these traits, so the binary contains no implementation of them.

use super::{LogBackend, Mark, StateWrite, Tail};
use crate::error::Error;
use bytes::Bytes;
use std::any::Any;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use ullage_model::store::{Read, StoreError};

/// Holds the databases of one replica, and survives a crash of its node.
pub trait SimulatedDisk: Debug + Send + Sync {
    /// Returns another handle to the same disk.
    fn share(&self) -> Arc<dyn SimulatedDisk>;

    /// Returns the directory for data that must be in real files.
    fn scratch(&self) -> PathBuf;

    /// Whether a node has opened its databases on this disk.
    fn was_used(&self) -> bool;

    /// Creates a new directory for this run's snapshots in transit.
    fn start(&self) -> Result<PathBuf, Error>;

    fn open_log(&self) -> Box<dyn LogBackend>;

    fn tail(&self) -> Tail;

    fn high_water(&self) -> Option<Mark>;

    fn write_high_water(&self, mark: Mark);

    fn sync_high_water(&self);

    /// Opens the state as of the last flush.
    fn open_state(&self) -> Box<dyn SimulatedState>;

    /// Creates an empty state that is independent of this disk's own.
    fn create_scratch_state(&self) -> Box<dyn SimulatedState>;

    /// Returns the durable snapshot.
    fn snapshot(&self) -> Option<Arc<dyn Image>>;

    /// Makes `snapshot` the durable snapshot.
    fn publish(&self, snapshot: Arc<dyn Image>);

    /// Replaces the state and the snapshot in one durable step.
    fn install(&self, snapshot: Arc<dyn Image>) -> Box<dyn SimulatedState>;

    /// The inverse of [`Image::to_bytes`].
    fn decode_image(&self, bytes: &[u8]) -> Result<Arc<dyn Image>, StoreError>;
}

/// A node's handle to the state on its disk. A state that was replaced stays readable through its handle.
pub trait SimulatedState: Send + Sync {
    /// Returns the current state.
    fn image(&self) -> Arc<dyn Image>;

    /// Writes a batch atomically. It becomes durable with the next flush.
    fn write(&self, write: &StateWrite);

    /// Makes everything written so far durable.
    fn flush(&self);
}

/// The state at one instant.
pub trait Image: Any + Read + Debug + Send + Sync {
    /// Returns one of Raft's own rows.
    fn raft_row(&self, name: &str) -> Option<Bytes>;

    /// Fails if a block does not match its checksum. `path` names the image in the error.
    fn verify(&self, path: &Path) -> Result<(), Error>;

    /// Serializes the whole image.
    fn to_bytes(&self) -> Result<Vec<u8>, StoreError>;
}
