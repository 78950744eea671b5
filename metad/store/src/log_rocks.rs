//! The RocksDB backend of the log. Entries are keyed by their big-endian index, and the markers are in a
//! separate column family.

use super::log::{LogBackend, LogChange, log_error};
use super::log_overflow::{self, Contents, Overflow};
use super::options::{self, Budget, MARKS_COLUMN};
use super::stalls::{self, Stalls};
use crate::error::Error;
use bytes::Bytes;
use parking_lot::MutexGuard;
use rocksdb::{ColumnFamily, DB, IteratorMode, ReadOptions, WriteBatch, WriteOptions};
use std::ops::Range;
use std::path::Path;

#[derive(derive_more::Debug)]
#[debug("RocksLog({:?})", db.path())]
pub(super) struct RocksLog {
    db: DB,
    /// Present if `db` is read-only.
    overflow: Option<Box<Overflow>>,
}

impl Drop for RocksLog {
    /// Closing waits for RocksDB's automatic resume after a full disk, which may not end until it is cancelled.
    fn drop(&mut self) {
        self.db.cancel_all_background_work(true);
    }
}

fn key(index: u64) -> [u8; 8] {
    index.to_be_bytes()
}

fn index(key: &[u8]) -> Result<u64, Error> {
    let bytes = key.try_into().map_err(|_| {
        log_error(
            "read",
            format!("a key has the invalid length of {} bytes", key.len()),
        )
    })?;
    Ok(u64::from_be_bytes(bytes))
}

impl RocksLog {
    pub(super) fn open(path: &Path, budget: &Budget) -> Result<Self, Error> {
        super::verify::record_types(path)?;
        let columns = options::log_columns(budget);
        let db = options::log_in(path, budget)
            .and_then(|options| DB::open_cf_descriptors(&options, path, columns))
            .map_err(|error| log_error("open", error))?;
        super::files::make_directory(path)?;
        let log = Self { db, overflow: None };
        let overflow = Contents::read(path)?;
        let changes = overflow.changes();
        if !changes.is_empty() {
            log.write("move the overflow file into", &changes, true)?;
        }
        log_overflow::clear(path)?;
        Ok(log)
    }

    pub(super) fn open_on_full_disk(path: &Path, budget: &Budget) -> Result<Self, Error> {
        super::verify::record_types(path)?;
        // As after a normal open, everything that can be read must be durable.
        super::files::sync_tree(path)?;
        let db = DB::open_cf_descriptors_read_only(
            &options::log(budget),
            path,
            options::log_columns(budget),
            false,
        )
        .map_err(|error| log_error("open", error))?;
        Ok(Self::read_only(db, Overflow::open(path, true)?))
    }

    pub(super) fn read_only(db: DB, overflow: Overflow) -> Self {
        Self {
            db,
            overflow: Some(Box::new(overflow)),
        }
    }

    fn overflow(&self) -> Option<MutexGuard<'_, Contents>> {
        self.overflow.as_ref().map(|overflow| overflow.contents())
    }

    fn marks(&self) -> Result<&ColumnFamily, Error> {
        self.db
            .cf_handle(MARKS_COLUMN)
            .ok_or_else(|| log_error("use", "the column family for markers is missing"))
    }
}

impl LogBackend for RocksLog {
    fn write(&self, action: &'static str, changes: &[LogChange<'_>], sync: bool) -> Result<(), Error> {
        if let Some(overflow) = &self.overflow {
            return overflow
                .write(changes, sync)
                .map_err(|error| log_error(action, error));
        }
        let mut batch = WriteBatch::default();
        let mut value = Vec::new();
        for change in changes {
            match change {
                LogChange::Entry(entry) => {
                    value.clear();
                    value.extend_from_slice(entry.header);
                    value.extend_from_slice(entry.payload);
                    batch.put(key(entry.index), &value);
                }
                LogChange::Mark(name, mark) => batch.put_cf(self.marks()?, name, mark),
                LogChange::Truncate(first) => batch.delete_range(key(*first), key(u64::MAX)),
            }
        }
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.db
            .write_opt(batch, &options)
            .map_err(|error| log_error(action, error))
    }

    fn sync_written(&self, _: u64) -> Result<(), Error> {
        match &self.overflow {
            Some(overflow) => overflow.sync().map_err(|error| log_error("sync", error)),
            None => self.db.flush_wal(true).map_err(|error| log_error("sync", error)),
        }
    }

    fn reclaim(&self, purged: u64) -> Result<(), Error> {
        if self.overflow.is_some() {
            return Ok(());
        }
        self.db
            .delete_file_in_range(key(0), key(purged))
            .map_err(|error| log_error("reclaim", error))
    }

    fn first(&self) -> Result<Option<u64>, Error> {
        let entry = self.db.iterator(IteratorMode::Start).next().transpose();
        let entry = entry.map_err(|error| log_error("read", error))?;
        let first = entry.map(|(key, _)| index(&key)).transpose()?;
        Ok(match self.overflow() {
            Some(overflow) if first.is_none_or(|first| first >= overflow.first_hidden()) => {
                overflow.entries.keys().next().copied()
            }
            _ => first,
        })
    }

    fn last(&self) -> Result<Option<(u64, Bytes)>, Error> {
        let mut options = ReadOptions::default();
        if let Some(overflow) = self.overflow() {
            if let Some((index, entry)) = overflow.entries.last_key_value() {
                return Ok(Some((*index, entry.clone())));
            }
            options.set_iterate_upper_bound(key(overflow.first_hidden()));
        }
        let Some(entry) = self.db.iterator_opt(IteratorMode::End, options).next() else {
            return Ok(None);
        };
        let (key, value) = entry.map_err(|error| log_error("read", error))?;
        Ok(Some((index(&key)?, Bytes::from(value))))
    }

    fn get(&self, index: u64) -> Result<Option<Bytes>, Error> {
        if let Some(overflow) = self
            .overflow()
            .filter(|overflow| index >= overflow.first_hidden())
        {
            return Ok(overflow.entries.get(&index).cloned());
        }
        let found = self
            .db
            .get(key(index))
            .map_err(|error| log_error("read", error))?;
        Ok(found.map(Bytes::from))
    }

    fn entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        let overflow = self.overflow();
        let first_hidden = overflow
            .as_ref()
            .map_or(u64::MAX, |overflow| overflow.first_hidden());
        let mut found = Vec::new();
        let mut options = ReadOptions::default();
        options.set_iterate_lower_bound(key(range.start));
        options.set_iterate_upper_bound(key(first_hidden.clamp(range.start, range.end)));
        options.set_auto_readahead_size(true);
        // A replica that catches up reads gigabytes once, which would evict the state's filters.
        options.fill_cache(false);
        let mut bytes = 0;
        let stored = self.db.iterator_opt(IteratorMode::Start, options).map(|entry| {
            let (key, value) = entry.map_err(|error| log_error("read", error))?;
            Ok::<_, Error>((index(&key)?, Bytes::from(value)))
        });
        let newer = overflow
            .iter()
            .flat_map(|overflow| overflow.entries.range(range.clone()));
        for entry in stored.chain(newer.map(|(index, value)| Ok((*index, value.clone())))) {
            let (index, value) = entry?;
            bytes += value.len();
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push((index, value));
        }
        Ok(found)
    }

    fn mark(&self, name: &[u8]) -> Result<Option<Bytes>, Error> {
        if let Some(mark) = self
            .overflow()
            .and_then(|overflow| overflow.marks.get(name).cloned())
        {
            return Ok(Some(mark));
        }
        let found = self
            .db
            .get_cf(self.marks()?, name)
            .map_err(|error| log_error("read", error))?;
        Ok(found.map(Bytes::from))
    }

    fn write_stalls(&self) -> Result<Stalls, Error> {
        stalls::count_stalls(&self.db, [MARKS_COLUMN]).map_err(|error| log_error("inspect", error))
    }
}
