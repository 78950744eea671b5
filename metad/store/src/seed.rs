//! A temporary database that is filled from a backup. It either becomes the state of an empty node, or is read and deleted. It is
//! stored alongside the node's own database. Leftovers of a crash are removed at the next start.

use super::bulk_load::BulkLoad;
use super::delta::Delta;
use super::files::remove_tree;
use super::incoming::IncomingSnapshot;
use super::options::Budget;
use super::state::{StateDatabase, StateWrite};
use super::states::{Backend, SnapshotDirectory, States};
use super::steps::Steps;
use crate::error::Error;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// The name of every seed's directory starts with this.
pub(super) const SEED: &str = "seed";

/// A state database that is being filled. Dropping it closes the database and then deletes it.
#[derive(Debug)]
pub struct Seed {
    database: StateDatabase,
    directory: TemporaryDirectory,
    /// `None` on a simulated disk.
    budget: Option<Budget>,
}

impl States {
    /// Creates an empty database that shares the memory of the node's own. `purpose` appears in its directory's name.
    pub fn scratch(&self, purpose: &str) -> Result<Seed, Error> {
        Seed::open(self.scratch_path(purpose), &self.backend)
    }

    /// Like [`Self::scratch`], but it takes space only for the rows that differ from the node's own state. It is slower, must be
    /// loaded before it is read, and cannot become a snapshot.
    pub fn small_scratch(&self, purpose: &str) -> Result<Seed, Error> {
        let Some(budget) = self.budget() else {
            return self.scratch(purpose);
        };
        let directory = TemporaryDirectory(self.scratch_path(purpose));
        let delta = Delta::create(&directory.0, &self.current(), budget)?;
        Ok(Seed {
            database: StateDatabase::from_delta(delta),
            directory,
            budget: Some(budget.clone()),
        })
    }

    fn scratch_path(&self, purpose: &str) -> PathBuf {
        self.root()
            .join(format!("{SEED}-{purpose}-{}", self.next_number()))
    }

    /// Adds Raft's rows to `seed` and turns it into a complete, durable snapshot. Unless it is installed, the
    /// snapshot is deleted with its last handle.
    pub fn seed_into_snapshot(
        &self,
        seed: Seed,
        raft: Vec<(&'static str, Bytes)>,
    ) -> Result<Arc<SnapshotDirectory>, Error> {
        let changes = Vec::new();
        seed.database.write(&StateWrite { changes, raft })?;
        if let Some(image) = seed.database.image() {
            return self.materialize(image);
        }
        seed.database.flush()?;
        drop(seed.database);
        self.received(IncomingSnapshot::open(seed.directory.0.clone())?)
    }
}

impl Seed {
    /// Creates an empty database in a subdirectory of `parent`.
    pub fn create(parent: &Path, budget: &Budget) -> Result<Self, Error> {
        Self::open(parent.join(SEED), &Backend::Files(budget.clone()))
    }

    fn open(path: PathBuf, backend: &Backend) -> Result<Self, Error> {
        remove_tree(&path)?;
        let directory = TemporaryDirectory(path);
        let (database, budget) = match backend {
            Backend::Files(budget) => (
                StateDatabase::open(&directory.0, budget, Steps::default())?,
                Some(budget.clone()),
            ),
            Backend::Memory(disk) => (
                StateDatabase::in_memory(disk.create_scratch_state(), Steps::default()),
                None,
            ),
        };
        Ok(Self {
            database,
            directory,
            budget,
        })
    }

    #[must_use]
    pub fn rows(&self) -> &StateDatabase {
        &self.database
    }

    #[must_use]
    pub fn bulk_load(&self) -> BulkLoad {
        BulkLoad::new(self.budget.clone())
    }
}

#[derive(Debug)]
struct TemporaryDirectory(PathBuf);

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.0) {
            tracing::warn!(%error, "cannot remove a temporary database; it will be removed at the next start");
        }
    }
}
