//! Applies the log of a continuous backup to a full backup.
//!
//! Replay runs the same state machine as a replica, and extends the same digest. A segment carries the digest of the node that
//! it was read from, so a replay that does not reproduce the cluster's state is detected. It also names the leaderships
//! at its ends, which reveal a segment of another history. Rows go to a database on disk, and one segment is applied at a time.

use crate::backup::{BackupError, Chain, Decoder, Header, HistoryMark, LogSegment, RestoreError, Summary};
use bytes::Bytes;
use std::path::Path;
use std::time::Duration;
use ullage_metad_raft::stored::digest::{self, Digest};
use ullage_metad_raft::stored::{HotRead, HotRows, Machine as _, ModelMachine};
use ullage_metad_store::{Budget, BulkLoad, Error, Pace, Seed, StateDatabase, StateWrite, run_blocking};
use ullage_model::fat::lineage;
use ullage_model::store::{Change, Overlay};

/// Changes are written once they affect this many rows.
const BATCH_ROWS: usize = 4096;
/// The size of the block cache, and of the write buffers, during a verification.
const VERIFY_MEMORY_BYTES: usize = 64 * 1024 * 1024;

/// How much of a chain has been applied.
#[derive(Clone, Debug, Default)]
pub struct Replayed {
    /// Describes the resulting state.
    pub header: Header,
    pub full: Summary,
    pub segments: u64,
    /// An estimate, while a backup on the vendors is replayed up to a given time.
    pub time_left: Option<Duration>,
}

/// A replay whose input is pushed to it: first a full backup, then segments. It occupies a thread only during a step.
#[derive(Debug)]
pub struct Replay(Box<ReplayState>);

#[derive(Debug)]
struct ReplayState {
    seed: Seed,
    decoder: Decoder,
    load: BulkLoad,
    hot: HotRows,
    done: Replayed,
}

impl Replay {
    #[must_use]
    pub fn new(seed: Seed) -> Self {
        Self(Box::new(ReplayState {
            load: seed.bulk_load(),
            seed,
            decoder: Decoder::default(),
            hot: HotRows::default(),
            done: Replayed::default(),
        }))
    }

    /// Loads the next bytes of the full backup.
    ///
    /// # Errors
    /// Fails if the backup is damaged or too new, or if the database cannot be written.
    pub async fn load(self, bytes: Bytes) -> Result<Self, RestoreError> {
        self.step(move |state| state.load(&bytes)).await
    }

    /// Applies `segments`, except for the entries that are applied already.
    ///
    /// # Errors
    /// Fails if the full backup is incomplete, an entry is missing, or the result differs from the cluster's state.
    pub async fn apply(self, segments: Vec<(String, LogSegment)>) -> Result<Self, RestoreError> {
        self.step(move |state| {
            state.check_loaded()?;
            for (file, segment) in segments {
                advance(
                    state.seed.rows(),
                    &mut state.hot,
                    &mut state.done,
                    &file,
                    &segment,
                )?;
            }
            Ok(())
        })
        .await
    }

    #[must_use]
    pub fn progress(&self) -> &Replayed {
        &self.0.done
    }

    #[must_use]
    pub fn rows(&self) -> &StateDatabase {
        self.0.seed.rows()
    }

    /// # Errors
    /// Fails if the full backup is incomplete.
    pub fn finish(self) -> Result<(Seed, Replayed), RestoreError> {
        self.0.check_loaded()?;
        let ReplayState { seed, done, .. } = *self.0;
        Ok((seed, done))
    }

    async fn step(
        mut self,
        work: impl FnOnce(&mut ReplayState) -> Result<(), RestoreError> + Send + 'static,
    ) -> Result<Self, RestoreError> {
        let blocks = self.rows().blocks();
        let step = run_blocking(blocks, move || work(&mut self.0).map(|()| self));
        step.await?
    }
}

impl ReplayState {
    fn load(&mut self, bytes: &[u8]) -> Result<(), RestoreError> {
        self.decoder.push(bytes);
        if let Some(header) = self.decoder.header()? {
            self.done.header.clone_from(header);
        }
        while let Some(rows) = self.decoder.rows()? {
            self.load.add(self.seed.rows(), rows)?;
        }
        self.done.full = self.decoder.read_so_far();
        if self.decoder.is_complete() {
            self.hot = finish_load(&mut self.load, self.seed.rows())?;
        }
        Ok(())
    }

    fn check_loaded(&self) -> Result<(), RestoreError> {
        if self.decoder.is_complete() {
            Ok(())
        } else {
            Err(BackupError::Truncated(self.done.full.bytes).into())
        }
    }
}

/// Replays `chain` into a new database in `scratch`, and deletes that database.
///
/// # Errors
/// A message that names the file that cannot be read or applied.
pub fn verify_chain(
    chain: Chain,
    scratch: &Path,
    progress: &mut dyn FnMut(&Replayed),
) -> Result<Replayed, RestoreError> {
    let budget = Budget::new(VERIFY_MEMORY_BYTES, VERIFY_MEMORY_BYTES);
    let seed = Seed::create(scratch, &budget)?;
    replay(chain, &seed, &mut Pace::default(), progress)
}

/// Loads `chain` into the empty database `seed`.
pub(crate) fn replay(
    mut chain: Chain,
    seed: &Seed,
    pace: &mut Pace,
    progress: &mut dyn FnMut(&Replayed),
) -> Result<Replayed, RestoreError> {
    let rows = seed.rows();
    let mut load = seed.bulk_load();
    let mut done = Replayed {
        header: chain.full.header().clone(),
        ..Replayed::default()
    };
    loop {
        let block = chain
            .full
            .rows()
            .map_err(|error| RestoreError::Source(format!("{}: {error}", chain.name)))?;
        done.full = chain.full.read_so_far().clone();
        let Some(changes) = block else { break };
        load.add(rows, changes)?;
        pace.step()?;
        progress(&done);
    }
    let mut hot = finish_load(&mut load, rows)?;
    for segment in chain.segments {
        let (file, segment) = segment.map_err(RestoreError::Source)?;
        advance(rows, &mut hot, &mut done, &file, &segment)?;
        pace.step()?;
        progress(&done);
    }
    Ok(done)
}

pub(crate) fn finish_load(load: &mut BulkLoad, rows: &StateDatabase) -> Result<HotRows, Error> {
    load.flush(rows)?;
    Ok(HotRows::load(rows, 0)?)
}

/// Checks that `segment` belongs to the replayed history, and applies its entries that follow `done`.
fn advance(
    rows: &StateDatabase,
    hot: &mut HotRows,
    done: &mut Replayed,
    file: &str,
    segment: &LogSegment,
) -> Result<(), RestoreError> {
    let (state, header) = (&done.header, &segment.header);
    let (index, time) = (state.log_index, state.time_ms);
    let Some(overlap) = index.checked_sub(header.after) else {
        let cause = format!("log entry {} is missing before {file}", index + 1);
        return Err(RestoreError::Incomplete { index, time, cause });
    };
    let check_history = |at: u64, theirs: &HistoryMark| -> Result<(), RestoreError> {
        let ours = HistoryMark {
            leadership: lineage::get(rows)?
                .position(at)
                .map(|it| format!("{:016x}", it.leadership)),
            entry: state.history.entry.clone().filter(|_| at == index),
        };
        match ours.contradicts(theirs) {
            true => Err(RestoreError::Forked {
                file: file.to_owned(),
                index: at,
                time,
            }),
            false => Ok(()),
        }
    };
    check_history(header.after, &header.history_before)?;
    let entries = usize::try_from(overlap)
        .ok()
        .and_then(|overlap| segment.entries.get(overlap..))
        .unwrap_or_default();
    // Two histories can diverge within the overlap. The segment's end hides that if a leadership begins in its remaining entries.
    if !entries.is_empty() {
        check_history(
            index,
            &segment.history_after(segment.entries.len() - entries.len()),
        )?;
    }
    let before =
        blake3::Hash::from_hex(&state.changes).map_err(|error| BackupError::Corrupt(error.to_string()))?;
    let changes = hex::encode(apply(rows, hot, index, before.into(), entries)?);
    check_history(segment.last(), &header.history_at_end)?;
    if entries.is_empty() {
        return Ok(());
    }
    if segment.is_current() && changes != header.state.changes {
        return Err(RestoreError::Diverged {
            file: file.to_owned(),
            index: segment.last(),
            release: header.state.release.clone(),
        });
    }
    done.segments += 1;
    done.header = Header {
        log_index: segment.last(),
        changes,
        time_ms: header.time_ms,
        history: header.history_at_end.clone(),
        ..header.state.clone()
    };
    Ok(())
}

/// Applies the `entries` that follow `index`, and returns the new digest.
pub(crate) fn apply(
    rows: &StateDatabase,
    hot: &mut HotRows,
    mut index: u64,
    mut digest: Digest,
    entries: &[Bytes],
) -> Result<Digest, Error> {
    let mut entries = entries.iter();
    while !entries.as_slice().is_empty() {
        let mut overlay = Overlay::new(HotRead {
            hot: &*hot,
            below: rows,
        });
        while overlay.changed_rows() < BATCH_ROWS
            && let Some(entry) = entries.next()
        {
            index += 1;
            let changes = if entry.is_empty() {
                Vec::new()
            } else {
                ModelMachine.apply(&overlay, index, entry)?.changes
            };
            digest = digest::extend(&digest, index, &changes);
            overlay.apply(changes);
        }
        let batch = StateWrite {
            changes: overlay.into_changes(),
            raft: Vec::new(),
        };
        rows.write(&batch)?;
        hot.write_through(batch.changes);
        rows.remove_tombstones_if_needed()?;
    }
    Ok(digest)
}

pub(crate) fn write(rows: &StateDatabase, changes: Vec<Change>) -> Result<(), Error> {
    rows.write(&StateWrite {
        changes,
        raft: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use super::{Budget, Bytes, Header, HotRows, LogSegment, Seed, advance, digest};
    use crate::backup::{LogSegmentHeader, RestoreError};
    use ullage_model::cluster_time::{ClusterTime, WallTime};
    use ullage_model::codec;
    use ullage_model::command::Command;
    use ullage_model::fat::lineage::{HistoryPosition, LineageChange, LineageRow};
    use ullage_model::store::{Change, Column};

    #[test]
    fn replay_skips_overlap_and_rejects_a_gap_or_another_digest() {
        let directory = tempfile::tempdir().unwrap();
        let seed = Seed::create(directory.path(), &Budget::new(8 << 20, 8 << 20)).unwrap();
        let state = |log_index, digest| Header {
            log_index,
            changes: hex::encode(digest),
            ..Header::default()
        };
        let segment = LogSegment {
            header: LogSegmentHeader {
                state: state(6, digest::extend(&[1; 32], 6, &[])),
                after: 4,
                time_ms: WallTime(0),
                cluster_time_ms: ClusterTime(0),
                ..LogSegmentHeader::default()
            },
            entries: vec![Bytes::new(); 2],
        };
        let from = |index, digest| {
            let mut done = super::Replayed {
                header: state(index, digest),
                ..Default::default()
            };
            advance(seed.rows(), &mut HotRows::default(), &mut done, "file", &segment)
                .map_err(|error| error.to_string())
        };
        assert_eq!(from(5, [1; 32]), Ok(()));
        assert!(from(5, [2; 32]).unwrap_err().contains("differs"));
        assert!(from(3, [1; 32]).unwrap_err().contains("entry 4 is missing"));
    }

    /// A segment that was cut at the requested time has no digest and no mark at its end.
    #[test]
    fn replay_rejects_a_cut_segment_whose_overlap_is_from_another_history() {
        let lead = |leadership| {
            let change = LineageChange::Lead {
                leadership,
                witnessed_term: 0,
            };
            codec::encode(&Command::ChangeLineage(change))
        };
        // The replayed history has leadership 1 from index 1, and leadership 2 from index 5.
        let continue_with = |overlap: [Bytes; 2]| {
            let directory = tempfile::tempdir().unwrap();
            let seed = Seed::create(directory.path(), &Budget::new(8 << 20, 8 << 20)).unwrap();
            let mut lineage = LineageRow::default();
            for (leadership, index) in [(1, 1), (2, 5)] {
                lineage.lead(HistoryPosition { leadership, index });
            }
            let row = Change {
                column: Column::System,
                key: Bytes::from_static(b"lineage/leaders"),
                value: Some(codec::encode(&lineage)),
            };
            super::write(seed.rows(), vec![row]).unwrap();
            let mut done = super::Replayed::default();
            done.header.log_index = 6;
            done.header.changes = hex::encode([0; 32]);
            done.header.history.entry = Some(blake3::hash(b"").to_string());
            let mut header = LogSegmentHeader {
                after: 4,
                ..LogSegmentHeader::default()
            };
            header.history_before.leadership = Some(format!("{:016x}", 1));
            let entries = overlap.into_iter().chain([Bytes::new()]).collect();
            advance(
                seed.rows(),
                &mut HotRows::default(),
                &mut done,
                "file",
                &LogSegment { header, entries },
            )
        };
        continue_with([lead(2), Bytes::new()]).unwrap();
        for overlap in [
            [Bytes::new(), Bytes::new()],
            [lead(3), Bytes::new()],
            [Bytes::new(), lead(2)],
        ] {
            let result = continue_with(overlap);
            assert!(
                matches!(result, Err(RestoreError::Forked { index: 6, .. })),
                "{result:?}"
            );
        }
    }
}
