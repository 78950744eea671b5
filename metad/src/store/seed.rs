//! A temporary database that is filled with restored state and then becomes the state of an empty node. It is
//! stored alongside the node's own database. Leftovers of an interrupted attempt are removed by the next one.

use super::files::remove_tree;
use super::incoming::IncomingSnapshot;
use super::options::Budget;
use super::state::{StateDatabase, StateWrite};
use super::states::{SnapshotDirectory, States};
use super::steps::Steps;
use crate::error::Error;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use std::sync::Arc;

/// A state database that is being filled.
#[derive(Debug)]
pub struct Seed {
    database: StateDatabase,
    path: PathBuf,
}

impl States {
    /// Creates an empty seed database.
    pub fn seed(&self, budget: &Budget) -> Result<Seed, Error> {
        Seed::create(self.root(), budget)
    }

    /// Adds Raft's rows to `seed` and turns it into a complete, durable snapshot. Unless it is installed, the
    /// snapshot is deleted with its last handle.
    pub fn seed_into_snapshot(
        &self,
        seed: Seed,
        raft: Vec<(&'static str, Bytes)>,
    ) -> Result<Arc<SnapshotDirectory>, Error> {
        let Seed { database, path } = seed;
        let changes = Vec::new();
        database.write(&StateWrite { changes, raft })?;
        database.flush()?;
        drop(database);
        self.received(IncomingSnapshot::open(path)?)
    }
}

impl Seed {
    /// Creates an empty database in a subdirectory of `parent`.
    pub fn create(parent: &Path, budget: &Budget) -> Result<Self, Error> {
        let path = parent.join("seed");
        remove_tree(&path)?;
        let database = StateDatabase::open(&path, budget, Steps::default())?;
        Ok(Self { database, path })
    }

    #[must_use]
    pub fn rows(&self) -> &StateDatabase {
        &self.database
    }
}
