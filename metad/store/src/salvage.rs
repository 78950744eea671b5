//! Opens what is readable in a data directory that may be damaged. Every database is opened as a hard-linked copy in a scratch
//! subdirectory, so that the original stays as it was found.

use super::directory::lock;
use super::files::{link_database, list, make_directory, remove_tree};
use super::log::{LogDatabase, log_error};
use super::marker::{MARKER, check_format};
use super::options::{self, Budget};
use super::state::StateDatabase;
use super::states::States;
use super::steps::Steps;
use super::verify::{self, Pace};
use super::{high_water, quarantine};
use crate::error::Error;
use bytes::Bytes;
use std::path::{Path, PathBuf};
use ullage_files::directory_lock::DirectoryLock;
use ullage_files::rocksdb_records;

const MEMORY_BYTES: usize = 64 << 20;

/// A locked data directory. The databases that it returns must be closed before it is dropped.
#[derive(Debug)]
pub struct Salvage {
    data: PathBuf,
    scratch: PathBuf,
    budget: Budget,
    _lock: DirectoryLock,
}

impl Salvage {
    pub fn open(data: &Path) -> Result<Self, Error> {
        check_format(data)?;
        let opened = Self {
            _lock: lock(data)?,
            data: data.to_owned(),
            scratch: data.join("recovering"),
            budget: Budget::new(MEMORY_BYTES, MEMORY_BYTES),
        };
        remove_tree(&opened.scratch)?;
        make_directory(&opened.scratch)?;
        Ok(opened)
    }

    pub fn has_marker(&self) -> bool {
        self.data.join(MARKER).exists()
    }

    /// Returns the index of the last entry that is known to have been synced.
    pub fn synced_index(&self, high_water_copy: Option<&Path>) -> Result<Option<u64>, Error> {
        let mut index = None;
        for path in high_water_copy
            .into_iter()
            .chain([&*self.data.join(high_water::FILE)])
        {
            index = index.max(high_water::read(path)?.and_then(|(_, mark)| Some(mark.last?.index)));
        }
        Ok(index)
    }

    /// Opens the intact state or snapshot whose Raft `rows` have the highest `rank`, or an empty state if there is none.
    pub fn best_state(
        &self,
        rows: &'static [&'static str],
        rank: fn(&[Option<Bytes>]) -> Option<u64>,
    ) -> Result<States, Error> {
        let original = self.data.join("state");
        let paths = if original.exists() {
            list(&original)?
        } else {
            Vec::new()
        };
        let mut candidates = Vec::new();
        for path in paths {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            if name.starts_with("db-") || name.starts_with("snapshot-") {
                let found = unless_damaged(StateDatabase::read_checkpoint_rows(&path, &self.budget, rows))?;
                candidates.extend(found.map(|found| (rank(&found), path)));
            }
        }
        candidates.sort();
        let root = self.scratch.join("state");
        make_directory(&root)?;
        for (_, path) in candidates.iter().rev() {
            if unless_damaged(verify::state(path, &mut Pace::default()))?.is_some() {
                link_database(path, &root.join("db-1"), || Ok(()))?;
                break;
            }
        }
        States::open(&root, &self.budget, Steps::default(), rows)
    }

    /// Opens the log up to its first damaged record. Returns `None` if it is missing, or too damaged to open.
    pub fn log(&self) -> Result<Option<LogDatabase>, Error> {
        self.open_log("raft-log", |_| Ok(()))
    }

    /// Opens the log with a new MANIFEST that lists all readable files. It may have gaps.
    pub fn repaired_log(&self) -> Result<Option<LogDatabase>, Error> {
        self.open_log("repaired-log", |path| {
            rocksdb::DB::repair(&options::log(&self.budget), path).map_err(|error| log_error("open", error))
        })
    }

    fn open_log(
        &self,
        name: &str,
        prepare: impl FnOnce(&Path) -> Result<(), Error>,
    ) -> Result<Option<LogDatabase>, Error> {
        let original = self.data.join("raft-log");
        if !original.exists() || list(&original)?.is_empty() {
            return Ok(None);
        }
        let copy = self.scratch.join(name);
        link_database(&original, &copy, || Ok(()))?;
        for record in rocksdb_records::find_invalid(&copy).map_err(Error::io("read", &copy))? {
            record.overwrite_type().map_err(Error::io("write", &copy))?;
        }
        unless_damaged(prepare(&copy).and_then(|()| LogDatabase::open(&copy, &self.budget, Steps::default())))
    }

    /// Moves the replica to `target`, which leaves the directory ready for a new one.
    pub fn move_replica(&self, target: &Path) -> Result<(), Error> {
        let mut entries = quarantine::entries(&self.data);
        entries.retain(|name| *name != super::RECOVERED);
        let moved = quarantine::move_replica(&self.data, &entries, [target.to_owned()])?;
        moved.map(drop).ok_or_else(|| Error::Recovery {
            path: target.to_owned(),
            reason: "it already holds a replica; move it elsewhere".to_owned(),
        })
    }
}

impl Drop for Salvage {
    fn drop(&mut self) {
        if let Err(error) = remove_tree(&self.scratch) {
            tracing::warn!(%error, "cannot remove the scratch directory of the recovery");
        }
    }
}

/// Logs damage and returns `None` for it. Other errors, such as a full disk, are no reason to abandon data.
pub fn unless_damaged<T>(result: Result<T, Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "skipping damaged metadata");
            Ok(None)
        }
        result => result.map(Some),
    }
}
