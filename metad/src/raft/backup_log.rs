//! Reads the committed log for a continuous backup, and applies such a log to a full backup.
//!
//! Replay runs the same state machine as a replica, and extends the same digest. A segment carries the digest of the node that
//! it was read from, so a replay that does not reproduce the cluster's state is detected. Rows go to a database on disk, and
//! one segment is applied at a time.

use super::digest::{self, Digest};
use super::log_store::PurgeMark;
use super::machine::{Machine as _, ModelMachine};
use super::types::{decode, decode_entry};
use crate::backup::{Chain, Header, LogSegment, Summary};
use crate::error::Error;
use crate::store::{Budget, LogDatabase, Seed, StateDatabase, StateWrite};
use bytes::Bytes;
use openraft::EntryPayload;
use std::ops::Range;
use std::path::Path;
use ullage_model::store::{Change, Overlay};

/// How much of the log is read from disk at once.
const READ_BYTES: usize = 4 * 1024 * 1024;
/// The number of entries whose changes are written together.
const BATCH_ENTRIES: usize = 256;
/// The size of the block cache, and of the write buffers, during a verification.
const VERIFY_MEMORY_BYTES: usize = 64 * 1024 * 1024;

/// How much of a chain has been applied.
#[derive(Clone, Debug)]
pub struct Replayed {
    /// Describes the resulting state.
    pub header: Header,
    pub full: Summary,
    pub segments: u64,
}

/// Replays `chain` into a new database in `scratch`, which the caller deletes afterwards.
///
/// # Errors
/// A message that names the file that cannot be read or applied.
pub fn verify_chain(
    chain: Chain,
    scratch: &Path,
    progress: &mut dyn FnMut(&Replayed),
) -> Result<Replayed, String> {
    let budget = Budget::new(VERIFY_MEMORY_BYTES, VERIFY_MEMORY_BYTES);
    let seed = Seed::create(scratch, &budget).map_err(|error| error.to_string())?;
    replay(chain, seed.rows(), progress)
}

/// Loads `chain` into the empty database `rows`.
pub(super) fn replay(
    mut chain: Chain,
    rows: &StateDatabase,
    progress: &mut dyn FnMut(&Replayed),
) -> Result<Replayed, String> {
    let mut done = Replayed {
        header: chain.full.header().clone(),
        full: Summary::default(),
        segments: 0,
    };
    loop {
        let block = chain
            .full
            .rows()
            .map_err(|error| format!("{}: {error}", chain.name))?;
        done.full = chain.full.read_so_far().clone();
        let Some(changes) = block else { break };
        write(rows, changes).map_err(|error| error.to_string())?;
        progress(&done);
    }
    for segment in chain.segments {
        let (name, segment) = segment?;
        advance(rows, &mut done.header, &segment)
            .map_err(|reason| format!("cannot apply {name}: {reason}"))?;
        done.segments += 1;
        progress(&done);
    }
    Ok(done)
}

/// Applies the entries of `segment` that follow `state`, and updates `state`.
fn advance(rows: &StateDatabase, state: &mut Header, segment: &LogSegment) -> Result<(), String> {
    let overlap = state.log_index.checked_sub(segment.header.after);
    let overlap = overlap.ok_or_else(|| format!("log entry {} is missing", state.log_index + 1))?;
    let entries = usize::try_from(overlap)
        .ok()
        .and_then(|overlap| segment.entries.get(overlap..));
    let Some(entries @ [_, ..]) = entries else {
        return Ok(());
    };
    let before = blake3::Hash::from_hex(&state.changes).map_err(|error| error.to_string())?;
    let digest = apply(rows, state.log_index, before.into(), entries).map_err(|error| error.to_string())?;
    let (changes, source) = (hex::encode(digest), &segment.header.state);
    if segment.is_current() && changes != source.changes {
        return Err(format!(
            "the replayed state differs from the cluster's at log entry {}; try release {}, which wrote the log, or an earlier time",
            source.log_index, source.release
        ));
    }
    *state = Header {
        log_index: segment.last(),
        changes,
        time_ms: segment.header.time_ms,
        ..source.clone()
    };
    Ok(())
}

/// Applies the `entries` that follow `index`, and returns the new digest.
pub(super) fn apply(
    rows: &StateDatabase,
    mut index: u64,
    mut digest: Digest,
    entries: &[Bytes],
) -> Result<Digest, Error> {
    for batch in entries.chunks(BATCH_ENTRIES) {
        let mut overlay = Overlay::new(rows);
        for entry in batch {
            index += 1;
            let changes = if entry.is_empty() {
                Vec::new()
            } else {
                ModelMachine.apply(&overlay, index, entry)?.changes
            };
            digest = digest::extend(&digest, index, &changes);
            overlay.apply(changes);
        }
        write(rows, overlay.into_changes())?;
    }
    rows.flush_tombstones_if_needed()?;
    Ok(digest)
}

pub(super) fn write(rows: &StateDatabase, changes: Vec<Change>) -> Result<(), Error> {
    rows.write(&StateWrite {
        changes,
        raft: Vec::new(),
    })
}

/// Returns the first entries of `range`, which must be applied already, as [`LogSegment::entries`]. Returns none if the first
/// one is purged.
pub(super) fn read(log: &LogDatabase, range: Range<u64>) -> Result<Vec<Bytes>, Error> {
    let corrupt = |error: std::io::Error| Error::Corrupt {
        database: "log",
        reason: error.to_string(),
    };
    let stored = log.entries(range.clone(), READ_BYTES)?;
    // Purged entries stay on disk for a while. If a snapshot replaced them, they may never have been committed.
    let purged = log
        .purged()?
        .map(|mark| decode::<PurgeMark>(&mark))
        .transpose()
        .map_err(corrupt)?;
    if purged.is_some_and(|mark| mark.log_id.index >= range.start) {
        return Ok(Vec::new());
    }
    let consecutive = stored
        .iter()
        .zip(range)
        .take_while(|((index, _), expected)| index == expected);
    consecutive
        .map(
            |((index, stored), _)| match decode_entry(*index, stored).map_err(corrupt)?.payload {
                EntryPayload::Normal(command) => Ok(command.0),
                EntryPayload::Blank | EntryPayload::Membership(_) => Ok(Bytes::new()),
            },
        )
        .collect()
}

#[cfg(test)]
mod tests {
    use super::{Budget, Bytes, Header, LogSegment, Seed, advance, digest};
    use crate::backup::LogSegmentHeader;
    use ullage_model::cluster_time::{ClusterTime, WallTime};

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
        let from = |index, digest| advance(seed.rows(), &mut state(index, digest), &segment);
        assert_eq!(from(5, [1; 32]), Ok(()));
        assert!(from(5, [2; 32]).unwrap_err().contains("differs"));
        assert!(from(3, [1; 32]).unwrap_err().contains("entry 4 is missing"));
    }
}
