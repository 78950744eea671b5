//! Returns the space of deleted rows to a disk that is short of it.
//!
//! Inline objects are in blob files, which shrink only when a compaction drops their keys and rewrites the remaining payloads. A store
//! that rejects writes starts no compaction, so the column is compacted when its garbage is a noticeable share of the headroom. Without
//! space for the rewrite, only the files that have no live payload are dropped. The old files are freed when the snapshot is renewed.

use super::files::is_immutable;
use super::options::BLOB_AGE_CUTOFF;
use super::state::{StateDatabase, family, state_error};
use super::states::States;
use crate::error::Error;
use crate::space::Available;
use rocksdb::{BottommostLevelCompaction, CompactOptions};
use std::path::Path;
use ullage_model::fat::query;
use ullage_model::store::Column;

/// Deleted inline objects take at most 1/N of the headroom.
const HEADROOM_PER_GARBAGE: u64 = 8;
const GARBAGE_BYTES_MIN: u64 = 1024 * 1024;
/// Keys, headers and authentication tags add less than 1/N to the smallest payload of the column.
const PAYLOAD_PER_OVERHEAD: u64 = 4;

#[derive(Clone, Copy, Debug, Default)]
pub struct InlineCompaction {
    /// Whether the last compaction could rewrite the payloads, and the live and stored bytes before it. Repeating it frees nothing
    /// until they change.
    exhausted_at: Option<(bool, u64, u64)>,
}

impl InlineCompaction {
    /// Returns whether it compacted the column. It blocks until that is done.
    pub fn run_if_due(&mut self, state: &StateDatabase, space: Available) -> Result<bool, Error> {
        let Some(db) = state.rocks() else { return Ok(false) };
        let column = family(db, Column::Inline.name())?;
        let property = |name: &str| {
            let value = db.property_int_value_cf(column, name);
            value
                .map(Option::unwrap_or_default)
                .map_err(|error| state_error("inspect", error))
        };
        // After a restore, the payloads are in the tables.
        let table_bytes = property("rocksdb.live-sst-files-size")?;
        let stored_bytes = table_bytes + property("rocksdb.live-blob-file-size")?;
        let used_bytes = query::inline(state)?.used_bytes;
        let live_bytes = used_bytes + used_bytes / PAYLOAD_PER_OVERHEAD;
        let allowed_bytes = (space.headroom_bytes / HEADROOM_PER_GARBAGE).max(GARBAGE_BYTES_MIN);
        let writable_bytes = space.free_bytes / 2;
        if stored_bytes.saturating_sub(live_bytes) < allowed_bytes
            || table_bytes.min(live_bytes) > writable_bytes
        {
            return Ok(false);
        }
        let can_rewrite = live_bytes <= writable_bytes;
        let sizes = (can_rewrite, live_bytes, stored_bytes);
        if self.exhausted_at.replace(sizes) == Some(sizes) {
            return Ok(false);
        }
        let set_cutoff = |cutoff: f64| {
            let option = ("blob_garbage_collection_age_cutoff", &*cutoff.to_string());
            db.set_options_cf(column, &[option])
                .map_err(|error| state_error("configure", error))
        };
        set_cutoff(if can_rewrite { 1.0 } else { 0.0 })?;
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(false);
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        // An I/O error fails the next write, as for any compaction.
        db.compact_range_cf_opt(column, None::<&[u8]>, None::<&[u8]>, &options);
        set_cutoff(BLOB_AGE_CUTOFF)?;
        tracing::debug!(stored_bytes, live_bytes, "compacted the inline objects");
        Ok(true)
    }
}

impl States {
    /// Returns the size of the snapshot's files that the state no longer uses.
    pub fn pinned_bytes(&self) -> Result<u64, Error> {
        let state = self.current();
        let files = self.snapshot().map(|snapshot| snapshot.files()).transpose()?;
        let pinned = files
            .iter()
            .flatten()
            .filter(|(name, _)| is_immutable(Path::new(name)) && !state.path().join(name).exists());
        Ok(pinned.map(|(_, bytes)| bytes).sum())
    }

    /// Replaces the snapshot with one that shares the state's present files, unless an entry has been applied since.
    pub fn renew_snapshot(&self) -> Result<(), Error> {
        let renewed = self.checkpoint(&self.current())?;
        self.publish(&renewed, |current, renewed| {
            current.raft_rows() != renewed.raft_rows()
        })
        .map(drop)
    }
}

#[cfg(test)]
mod tests {
    use super::{Available, Column, InlineCompaction, StateDatabase};
    use crate::{Budget, StateWrite, Steps};
    use bytes::Bytes;
    use rand::rngs::StdRng;
    use rand::{Rng, SeedableRng};
    use ullage_model::store::Change;

    #[test]
    fn compaction_that_freed_nothing_is_repeated_only_after_a_change() {
        let directory = tempfile::tempdir().unwrap();
        let budget = Budget::new(8 << 20, 8 << 20);
        let state = StateDatabase::open(directory.path(), &budget, Steps::default()).unwrap();
        // No row accounts for these payloads, so they look like garbage, but no compaction can drop them.
        let store = |key: u8| {
            let mut payload = vec![0; 2 << 20];
            StdRng::seed_from_u64(key.into()).fill_bytes(&mut payload);
            let change = Change {
                column: Column::Inline,
                key: Bytes::from(vec![key]),
                value: Some(payload.into()),
            };
            let write = StateWrite {
                changes: vec![change],
                raft: Vec::new(),
            };
            state.write(&write).unwrap();
            state.flush().unwrap();
        };
        let space = Available {
            free_bytes: 64 << 20,
            headroom_bytes: 0,
        };
        let mut compaction = InlineCompaction::default();
        for key in 0..2 {
            store(key);
            let runs = (0..10).filter(|_| compaction.run_if_due(&state, space).unwrap());
            // The first run may change the size of the tables, which allows another.
            let runs = runs.count();
            assert!((1..=3).contains(&runs), "{runs} compactions");
        }
    }
}
