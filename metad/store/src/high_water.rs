//! The high-water mark: a lower bound of what this node has synced to its Raft log, stored outside the log.
//!
//! RocksDB cannot distinguish the torn tail that a power cut leaves from damage to synced records, and drops both. A log that
//! ends below the mark has lost data that the node acknowledged. The mark is written after the log's sync and before the
//! acknowledgement, so it is exact after a crash of the process. It is synced in the background, which avoids a second sync per
//! commit and leaves it up to a second behind after a power cut. It is never ahead of the log, because it is lowered durably before
//! a truncation.
//!
//! A second copy may be stored outside the data directory, where it reveals that the whole directory was rolled back. A missing or
//! invalid copy is ignored and rewritten. The record fits into one sector and is overwritten in place.

use super::simulated::SimulatedDisk;
use crate::error::Error;
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tokio::sync::Notify;
use ullage_files::fsync;

pub(super) const FILE: &str = "high-water";
const LAYOUT: u8 = 1;
const BODY_BYTES: usize = 96;
const RECORD_BYTES: usize = BODY_BYTES + blake3::OUT_LEN;

/// A position in the log. Positions are ordered like Raft's log IDs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogMark {
    pub term: u64,
    pub leader: u64,
    pub index: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mark {
    /// The term and the candidate of the last synced vote.
    pub vote: Option<(u64, u64)>,
    /// The last synced entry.
    pub last: Option<LogMark>,
    /// The highest position that this node has seen committed. It may not be synced here yet.
    pub committed: Option<LogMark>,
}

/// The end of the log at the start of a sync.
#[derive(Clone, Copy, Debug, Default)]
pub struct Appended {
    last: Option<LogMark>,
    /// A sync that overlaps a truncation must not raise the mark to an entry that is gone.
    truncations: u64,
}

/// The mark of an open data directory. The default stores nothing.
#[derive(Debug, Default)]
pub struct HighWater {
    node: u64,
    found: Vec<Mark>,
    copies: Vec<Location>,
    state: Mutex<State>,
    is_dirty: AtomicBool,
    became_dirty: Notify,
}

#[derive(Debug, Default)]
struct State {
    mark: Mark,
    appended: Appended,
}

#[derive(Debug)]
enum Location {
    File(PathBuf, File),
    Memory(Arc<dyn SimulatedDisk>),
}

impl Location {
    fn sync(&self) -> Result<(), Error> {
        match self {
            Self::File(path, file) => file.sync_data().map_err(Error::io("sync", path))?,
            Self::Memory(disk) => disk.sync_high_water(),
        }
        Ok(())
    }
}

impl HighWater {
    pub(super) fn open(node: u64, path: &Path) -> Result<Self, Error> {
        let mut opened = Self {
            node,
            ..Self::default()
        };
        opened.add_copy(path)?;
        Ok(opened)
    }

    pub(super) fn in_memory(disk: &dyn SimulatedDisk) -> Self {
        Self {
            found: disk.high_water().into_iter().collect(),
            copies: vec![Location::Memory(disk.share())],
            ..Self::default()
        }
    }

    /// Keeps another copy in `path`. A mark that an earlier replica has left there is ignored.
    ///
    /// # Errors
    /// [`Error::Damaged`] if a later replica has left one.
    pub(super) fn add_copy(&mut self, path: &Path) -> Result<(), Error> {
        let stored = read(path)?;
        let own = stored.filter(|(node, _)| *node == self.node);
        let index = |mark: &Mark| mark.last.map(|last| last.index);
        if let (None, Some((_, other)), Some(Location::File(inner, _))) = (own, stored, self.copies.first())
            && self.found.iter().any(|mark| index(mark) < index(&other))
        {
            let reason = format!(
                "it is an older copy: {} shows that another replica has replaced it",
                path.display()
            );
            return Err(Error::damaged(inner.parent().unwrap_or(inner), reason));
        }
        self.found.extend(own.map(|(_, mark)| mark));
        let file = File::options()
            .create(true)
            .write(true)
            .truncate(stored.is_none())
            .open(path);
        let file = file.map_err(Error::io("open", path))?;
        if own.is_none() {
            fsync::parent_of(path).map_err(Error::io("sync the directory of", path))?;
        }
        self.copies.push(Location::File(path.to_owned(), file));
        Ok(())
    }

    /// Returns the marks that the previous run has left.
    #[must_use]
    pub fn found(&self) -> &[Mark] {
        &self.found
    }

    /// Returns the highest position that this node has seen committed, also before its last restart.
    #[must_use]
    pub fn committed(&self) -> Option<LogMark> {
        let found = self.found.iter().map(|mark| mark.committed);
        found.fold(self.state().mark.committed, Ord::max)
    }

    /// Records the vote and the end of a log in which everything is synced.
    pub fn record_durable(&self, vote: Option<(u64, u64)>, last: Option<LogMark>) -> Result<(), Error> {
        if vote.is_none() && last.is_none() {
            return Ok(());
        }
        let committed = self.committed();
        let mut state = self.state();
        let is_first = self.found.is_empty() && state.mark == Mark::default();
        state.mark = Mark {
            vote,
            last,
            committed,
        };
        // The outer copy comes first, so that a predecessor's mark is gone before this replica has one.
        for copy in self.copies.iter().rev() {
            self.write(&state.mark, [copy])?;
            // Without any mark, the next start could mistake a torn tail for damage.
            if is_first {
                copy.sync()?;
            }
        }
        Ok(())
    }

    /// Records that the entries up to `last` are written, but not synced yet.
    pub fn record_append(&self, last: Option<LogMark>) {
        self.state().appended.last = last;
    }

    /// Returns the argument of [`HighWater::record_sync`] for a sync that starts now.
    #[must_use]
    pub fn appended(&self) -> Appended {
        self.state().appended
    }

    pub fn record_sync(&self, synced: Appended) -> Result<(), Error> {
        let mut state = self.state();
        if synced.truncations != state.appended.truncations || synced.last <= state.mark.last {
            return Ok(());
        }
        state.mark.last = synced.last;
        self.write(&state.mark, &self.copies)
    }

    pub fn record_commit(&self, committed: Option<LogMark>) -> Result<(), Error> {
        let mut state = self.state();
        state.mark.committed = state.mark.committed.max(committed);
        // This runs in Raft's main task, so the other copy is left to the next sync of the log.
        self.write(&state.mark, self.copies.first())
    }

    /// Durably lowers the mark, so that the entries after `last` may be deleted.
    pub fn prepare_truncation(&self, last: Option<LogMark>) -> Result<(), Error> {
        let mut state = self.state();
        state.appended.truncations += 1;
        state.appended.last = last;
        state.mark.last = state.mark.last.min(last);
        self.write(&state.mark, &self.copies)?;
        self.sync_copies()
    }

    /// Waits until the mark needs a [`HighWater::sync`].
    pub async fn changed(&self) {
        self.became_dirty.notified().await;
    }

    /// Makes the mark durable if it has changed.
    pub fn sync(&self) -> Result<(), Error> {
        match self.is_dirty.swap(false, Ordering::AcqRel) {
            true => self.sync_copies(),
            false => Ok(()),
        }
    }

    fn sync_copies(&self) -> Result<(), Error> {
        self.copies.iter().try_for_each(Location::sync)
    }

    fn write<'a>(&self, mark: &Mark, copies: impl IntoIterator<Item = &'a Location>) -> Result<(), Error> {
        for copy in copies {
            match copy {
                Location::File(path, file) => encode(self.node, mark)
                    .and_then(|record| file.write_all_at(&record, 0))
                    .map_err(Error::io("write", path))?,
                Location::Memory(disk) => disk.write_high_water(*mark),
            }
        }
        if !self.is_dirty.swap(true, Ordering::AcqRel) {
            self.became_dirty.notify_one();
        }
        Ok(())
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }
}

/// Returns the mark in `path` with the ID of its node.
pub(super) fn read(path: &Path) -> Result<Option<(u64, Mark)>, Error> {
    let decoded = match super::files::read(path) {
        Ok(Some(bytes)) if !bytes.is_empty() => decode(&bytes),
        Ok(_) => return Ok(None),
        Err(Error::Damaged { .. }) => None,
        Err(error) => return Err(error),
    };
    if decoded.is_none() {
        tracing::warn!(file = %path.display(), "ignoring a damaged high-water mark of the Raft log; check the disk");
    }
    Ok(decoded)
}

fn encode(node: u64, mark: &Mark) -> std::io::Result<[u8; RECORD_BYTES]> {
    let mut record = [0; RECORD_BYTES];
    let (body, checksum) = record.split_at_mut(BODY_BYTES);
    postcard::to_slice(&(LAYOUT, node, mark), body).map_err(std::io::Error::other)?;
    checksum.copy_from_slice(blake3::hash(body).as_bytes());
    Ok(record)
}

fn decode(bytes: &[u8]) -> Option<(u64, Mark)> {
    let (body, checksum) = bytes.get(..RECORD_BYTES)?.split_at(BODY_BYTES);
    let (layout, node, mark): (u8, u64, Mark) = postcard::from_bytes(body).ok()?;
    (layout == LAYOUT && blake3::hash(body) == *checksum).then_some((node, mark))
}

#[cfg(test)]
mod tests {
    use super::{HighWater, LogMark, Mark, decode, encode, read};

    fn at(index: u64) -> Option<LogMark> {
        Some(LogMark {
            term: u64::MAX,
            leader: u64::MAX,
            index,
        })
    }

    #[test]
    fn largest_mark_fits_and_every_damaged_byte_is_detected() {
        let mark = Mark {
            vote: Some((u64::MAX, u64::MAX)),
            last: at(u64::MAX),
            committed: at(u64::MAX),
        };
        let record = encode(u64::MAX, &mark).unwrap();
        assert_eq!(decode(&record), Some((u64::MAX, mark)));
        for offset in 0..record.len() {
            let mut damaged = record;
            damaged[offset] ^= 1;
            assert_eq!(decode(&damaged), None, "{offset}");
        }
    }

    #[test]
    fn sync_that_overlaps_a_truncation_does_not_raise_the_mark() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("mark");
        let high_water = HighWater::open(1, &path).unwrap();
        high_water.record_durable(None, at(7)).unwrap();
        high_water.record_append(at(9));
        let syncing = high_water.appended();
        high_water.prepare_truncation(at(5)).unwrap();
        high_water.record_sync(syncing).unwrap();
        assert_eq!(read(&path).unwrap().unwrap().1.last, at(5));
    }
}
