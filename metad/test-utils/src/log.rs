//! The in-memory backend of the log.

use super::MemoryDisk;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;
use ullage_metad_store::Error;
use ullage_metad_store::{LogBackend, LogChange, Stalls};

/// An owned change, which is buffered until it is synced.
#[derive(Clone, Debug)]
enum BufferedLogChange {
    Entry(u64, Bytes),
    Mark(Bytes, Bytes),
    Truncate(u64),
}

impl BufferedLogChange {
    fn of(change: &LogChange<'_>) -> Self {
        match change {
            LogChange::Entry(entry) => {
                Self::Entry(entry.index, [entry.header, entry.payload].concat().into())
            }
            LogChange::Mark(name, mark) => {
                Self::Mark(Bytes::copy_from_slice(name), Bytes::copy_from_slice(mark))
            }
            LogChange::Truncate(first) => Self::Truncate(*first),
        }
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct LogImage {
    entries: BTreeMap<u64, Bytes>,
    marks: BTreeMap<Bytes, Bytes>,
}

impl LogImage {
    fn apply(&mut self, batch: &[BufferedLogChange]) {
        for change in batch {
            match change {
                BufferedLogChange::Entry(index, entry) => drop(self.entries.insert(*index, entry.clone())),
                BufferedLogChange::Mark(name, mark) => drop(self.marks.insert(name.clone(), mark.clone())),
                BufferedLogChange::Truncate(first) => drop(self.entries.split_off(first)),
            }
        }
    }
}

/// The log on a simulated disk, both as its node sees it and as a crash would leave it.
#[derive(Debug, Default)]
pub(super) struct LogDisk {
    live: LogImage,
    durable: LogImage,
    /// Batches that are in `live` but not in `durable`, oldest first.
    unsynced: Vec<Vec<BufferedLogChange>>,
    /// Number of batches that have become durable since the disk was created.
    synced: u64,
    /// Number of crashes so far. Writes through a handle from before the last crash are ignored.
    generation: u64,
}

impl LogDisk {
    pub(super) fn crash(&mut self, random: u64) {
        let surviving = random % (self.unsynced.len() as u64 + 1);
        self.sync_up_to(self.synced + surviving);
        self.unsynced.clear();
        self.generation += 1;
        self.live = self.durable.clone();
    }

    pub(super) fn durable(&self) -> LogImage {
        self.durable.clone()
    }

    pub(super) fn restore(&mut self, earlier: &LogImage) {
        self.durable = earlier.clone();
        self.crash(0);
    }

    pub(super) fn sync_all(&mut self) {
        self.sync_up_to(self.written());
    }

    fn written(&self) -> u64 {
        self.synced + self.unsynced.len() as u64
    }

    fn sync_up_to(&mut self, batches: u64) {
        let count = usize::try_from(batches.saturating_sub(self.synced)).unwrap_or(usize::MAX);
        for batch in self.unsynced.drain(..count.min(self.unsynced.len())) {
            self.durable.apply(&batch);
            self.synced += 1;
        }
    }
}

/// A node's handle to the log on its disk.
#[derive(Clone, Debug)]
pub(super) struct MemoryLog {
    disk: MemoryDisk,
    generation: u64,
}

impl MemoryLog {
    pub(super) fn new(disk: &MemoryDisk) -> Self {
        let generation = disk.lock().log.generation;
        Self {
            disk: disk.clone(),
            generation,
        }
    }
}

impl LogBackend for MemoryLog {
    fn write(&self, _: &'static str, batch: &[LogChange<'_>], sync: bool) -> Result<(), Error> {
        let batch: Vec<BufferedLogChange> = batch.iter().map(BufferedLogChange::of).collect();
        let mut disk = self.disk.lock();
        if disk.log.generation != self.generation {
            return Ok(());
        }
        disk.log.live.apply(&batch);
        disk.log.unsynced.push(batch);
        if sync {
            let all = disk
                .log
                .written()
                .saturating_sub(disk.behaviour.unsynced_batches_on_sync);
            disk.log.sync_up_to(all);
        }
        Ok(())
    }

    fn sync_delay(&self) -> Option<Duration> {
        Some(self.disk.sync_delay())
    }

    fn write_stalls(&self) -> Result<Stalls, Error> {
        Ok(Stalls::default())
    }

    fn written(&self) -> u64 {
        self.disk.lock().log.written()
    }

    fn sync_written(&self, written: u64) -> Result<(), Error> {
        let mut disk = self.disk.lock();
        if disk.log.generation == self.generation {
            let durable = written.saturating_sub(disk.behaviour.unsynced_batches_on_sync);
            disk.log.sync_up_to(durable);
        }
        Ok(())
    }

    fn reclaim(&self, purged: u64) -> Result<(), Error> {
        let mut disk = self.disk.lock();
        let log = &mut disk.log;
        // As with SST files, entries are only dropped if both they and their purge are durable.
        if log.unsynced.is_empty() {
            log.live.entries = log.live.entries.split_off(&(purged + 1));
            log.durable.entries = log.durable.entries.split_off(&(purged + 1));
        }
        Ok(())
    }

    fn mark(&self, name: &[u8]) -> Result<Option<Bytes>, Error> {
        Ok(self.disk.lock().log.live.marks.get(name).cloned())
    }

    fn first(&self) -> Result<Option<u64>, Error> {
        Ok(self.disk.lock().log.live.entries.keys().next().copied())
    }

    fn last(&self) -> Result<Option<(u64, Bytes)>, Error> {
        let disk = self.disk.lock();
        let last = disk.log.live.entries.last_key_value();
        Ok(last.map(|(index, entry)| (*index, entry.clone())))
    }

    fn get(&self, index: u64) -> Result<Option<Bytes>, Error> {
        Ok(self.disk.lock().log.live.entries.get(&index).cloned())
    }

    fn entries(&self, range: Range<u64>, bytes_max: usize) -> Result<Vec<(u64, Bytes)>, Error> {
        let disk = self.disk.lock();
        let mut bytes = 0;
        let mut found = Vec::new();
        for (index, entry) in disk.log.live.entries.range(range) {
            bytes += entry.len();
            if bytes > bytes_max && !found.is_empty() {
                break;
            }
            found.push((*index, entry.clone()));
        }
        Ok(found)
    }
}
