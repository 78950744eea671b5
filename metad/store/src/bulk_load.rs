//! Loads sorted rows into an empty state database. They are written to SST files, which RocksDB adds to its last level because
//! they do not overlap. Each row is therefore written once, and no compaction is due afterwards.

use super::options::{self, Budget};
use super::state::{StateDatabase, StateWrite, family, state_error};
use crate::error::Error;
use rocksdb::{DB, IngestExternalFileOptions, SstFileWriter};
use ullage_model::store::{Change, Column};

/// Fewer rows than this are not worth a file and its syncs, and go to the memtable.
const BUFFER_BYTES_MIN: usize = 1024 * 1024;
const BUFFER_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Buffers the rows of one file, in the memory that the memtables do not need yet.
#[derive(Debug)]
pub struct BulkLoad {
    /// `None` on a simulated disk.
    budget: Option<Budget>,
    rows: Vec<Change>,
    bytes: usize,
    bytes_max: usize,
}

impl BulkLoad {
    pub fn new(budget: Option<Budget>) -> Self {
        let available = budget.as_ref().map_or(0, Budget::write_buffer_limit);
        Self {
            budget,
            rows: Vec::new(),
            bytes: 0,
            bytes_max: (available / 2).clamp(BUFFER_BYTES_MIN, BUFFER_BYTES_MAX),
        }
    }

    /// Adds `rows`, which must follow all earlier rows of their column in key order.
    pub fn add(&mut self, state: &StateDatabase, rows: Vec<Change>) -> Result<(), Error> {
        if let Some(delta) = state.delta() {
            return delta.load(&rows);
        }
        for row in rows {
            if self.bytes >= self.bytes_max || self.rows.last().is_some_and(|last| last.column != row.column)
            {
                self.flush(state)?;
            }
            self.bytes += size_of::<Change>() + row.key.len() + value(&row).len();
            self.rows.push(row);
        }
        Ok(())
    }

    /// Makes all added rows readable. Call it after the last row.
    pub fn flush(&mut self, state: &StateDatabase) -> Result<(), Error> {
        if let Some(delta) = state.delta() {
            return delta.finish_load();
        }
        let changes = std::mem::take(&mut self.rows);
        let bytes = std::mem::take(&mut self.bytes);
        match (state.rocks(), &self.budget, changes.first()) {
            // `StateDatabase::write` must see the system rows, because it caches the absence of one.
            (Some(db), Some(budget), Some(first))
                if bytes >= BUFFER_BYTES_MIN && first.column != Column::System =>
            {
                ingest(db, budget, first.column, &changes)
            }
            _ => state.write(&StateWrite {
                changes,
                raft: Vec::new(),
            }),
        }
    }
}

fn ingest(db: &DB, budget: &Budget, column: Column, rows: &[Change]) -> Result<(), Error> {
    let failed = |error: rocksdb::Error| state_error("load a backup into", error);
    let path = db.path().join("loading");
    let options = options::state_column(budget, column);
    let mut file = SstFileWriter::create(&options);
    file.open(&path).map_err(failed)?;
    for row in rows {
        file.put(&row.key, value(row)).map_err(failed)?;
    }
    file.finish().map_err(failed)?;
    let mut ingestion = IngestExternalFileOptions::default();
    ingestion.set_move_files(true);
    db.ingest_external_file_cf_opts(family(db, column.name())?, &ingestion, vec![path])
        .map_err(failed)
}

fn value(row: &Change) -> &[u8] {
    row.value.as_deref().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use crate::{Budget, Pace, States, Steps};
    use ullage_model::store::{Change, Column, Read};

    #[test]
    fn loads_into_the_last_level_and_becomes_a_valid_state() {
        let directory = tempfile::tempdir().unwrap();
        let budget = Budget::new(4 << 20, 4 << 20);
        let states = States::open(&directory.path().join("state"), &budget, Steps::default(), &[]).unwrap();
        let seed = states.scratch("test").unwrap();
        let rows = [Column::Live, Column::Inline].into_iter().flat_map(|column| {
            (0..4000_u32).map(move |number| Change {
                column,
                key: number.to_be_bytes().to_vec().into(),
                value: Some(number.to_be_bytes().repeat(250).into()),
            })
        });
        let rows: Vec<_> = rows.collect();
        let mut load = seed.bulk_load();
        load.add(seed.rows(), rows.clone()).unwrap();
        load.flush(seed.rows()).unwrap();
        let files = seed.rows().rocks().unwrap().live_files().unwrap();
        // The last few rows of each column go to the memtable, which RocksDB may flush to level 0 at any time.
        let loaded = files.iter().filter(|file| file.num_entries > 1000);
        assert_eq!(loaded.map(|file| file.level).collect::<Vec<_>>(), [6; 4]);

        let snapshot = states.seed_into_snapshot(seed, Vec::new()).unwrap();
        let state = states.install(&snapshot).unwrap();
        states.scrub(&mut Pace::default()).unwrap();
        for row in rows {
            assert_eq!(state.get(row.column, &row.key).unwrap(), row.value);
        }
    }
}
