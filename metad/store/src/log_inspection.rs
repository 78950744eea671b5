//! Opens the log database read-only. A normal open rewrites the readable part of the write-ahead log (WAL) and deletes its files,
//! which would destroy the records after a damaged one and the evidence of the damage.

use super::files::{is_immutable, list, make_directory, remove_tree, sync_directory};
use super::log::{LogDatabase, log_error};
use super::log_overflow::Overflow;
use super::log_rocks::RocksLog;
use super::options::{self, Budget, MARKS_COLUMN};
use crate::error::Error;
use rocksdb::{DB, DBRecoveryMode, ErrorKind};
use std::fs;
use std::path::{Path, PathBuf};

/// The directory beside the log that keeps the most recent WAL files with an unreadable end.
const TORN_DIRECTORY: &str = "torn-log";

/// How the WAL ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Tail {
    #[default]
    Complete,
    /// The last record is incomplete.
    Torn,
    /// A record is invalid, and everything after it is ignored.
    Invalid,
}

/// The log as a normal open would leave it.
#[derive(Debug, Default)]
pub struct InspectedLog {
    /// `None` if the database does not exist, or its creation was interrupted.
    pub log: Option<LogDatabase>,
    pub tail: Tail,
    pub wal_files: Vec<PathBuf>,
    /// The index after the last entry of each SST file. A lost file leaves a gap at one of them, or at the start of the log.
    pub file_boundaries: Vec<u64>,
}

impl InspectedLog {
    pub(super) fn open(path: &Path, budget: &Budget) -> Result<Self, Error> {
        if !path.exists() {
            return Ok(Self::default());
        }
        super::verify::record_types(path)?;
        let mut wal_files = list(path)?;
        let has_tables = wal_files.iter().any(|file| is_immutable(file));
        wal_files.retain(|file| file.extension().is_some_and(|kind| kind == "log"));
        let failed = |error: rocksdb::Error| log_error("open", format!("{error} (in {})", path.display()));
        let mut options = options::log(budget);
        let is_created = path.join("CURRENT").exists()
            && DB::list_cf(&options, path)
                .map_err(failed)?
                .iter()
                .any(|name| name == MARKS_COLUMN);
        if !is_created {
            let is_empty = |file: &PathBuf| file.metadata().is_ok_and(|found| found.len() == 0);
            return match !has_tables && wal_files.iter().all(is_empty) {
                true => Ok(Self::default()),
                false => Err(Error::damaged(
                    path,
                    "its file CURRENT is missing, or its MANIFEST is truncated",
                )),
            };
        }
        let mut tail = Tail::Complete;
        let db = loop {
            let (mode, next) = match tail {
                Tail::Complete => (DBRecoveryMode::AbsoluteConsistency, Some(Tail::Torn)),
                Tail::Torn => (DBRecoveryMode::TolerateCorruptedTailRecords, Some(Tail::Invalid)),
                Tail::Invalid => (DBRecoveryMode::PointInTime, None),
            };
            options.set_wal_recovery_mode(mode);
            match (
                DB::open_cf_descriptors_read_only(&options, path, options::log_columns(budget), false),
                next,
            ) {
                (Err(error), Some(next)) if error.kind() == ErrorKind::Corruption => tail = next,
                (opened, _) => break opened.map_err(failed)?,
            }
        };
        let tables = db.live_files().map_err(failed)?.into_iter();
        let file_boundaries = tables
            .filter(|file| file.column_family_name != MARKS_COLUMN)
            .filter_map(|file| u64::from_be_bytes(file.end_key?.try_into().ok()?).checked_add(1))
            .collect();
        Ok(Self {
            log: Some(RocksLog::read_only(db, Overflow::open(path, false)?).into()),
            tail,
            wal_files,
            file_boundaries,
        })
    }

    /// Links the WAL files into a subdirectory of `data`, in place of earlier ones, and returns that.
    pub fn keep_wal(&self, data: &Path) -> Result<PathBuf, Error> {
        let kept = data.join(TORN_DIRECTORY);
        remove_tree(&kept)?;
        make_directory(&kept)?;
        for file in &self.wal_files {
            fs::hard_link(file, kept.join(file.file_name().unwrap_or_default()))
                .map_err(Error::io("link", file))?;
        }
        sync_directory(&kept)?;
        Ok(kept)
    }
}
