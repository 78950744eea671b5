//! Times a device's reads for its watchdog.
//!
//! A local file system reports its free space from memory, so only a read or write shows that its disk is stuck. Each
//! read is timed separately, and a listing from one record to the next. Work that makes many reads, or searches the
//! index between them, may therefore take any time. Replays are not timed.

use super::backup_files::BackupFiles;
use super::record::Record;
use super::scan::{ScanSummary, ScannedRecord};
use super::{Device, DurableBatch, Location, Position, SegmentInfo, Space, Wait, WritePurpose};
use crate::error::{AgentError, DeviceError};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IoSliceMut;
use std::ops::{Range, RangeInclusive};
use std::sync::Arc;
use std::time::{Duration, Instant};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_protocol::witness::SignedPosition;

/// The start and the ticks of each running read, oldest first.
#[derive(Default)]
pub(super) struct RunningReads(Mutex<BTreeMap<u64, (Instant, u32)>>);

/// Counts a read as running until it is dropped.
pub(super) struct RunningRead<'a> {
    reads: &'a RunningReads,
    number: u64,
}

impl RunningReads {
    pub(super) fn begin(&self) -> RunningRead<'_> {
        let mut running = self.0.lock();
        let number = running.last_key_value().map_or(0, |(last, _)| last + 1);
        running.insert(number, (Instant::now(), 0));
        RunningRead { reads: self, number }
    }

    /// Counts a tick. Returns the ticks of the oldest read, or 0 if none is running.
    pub(super) fn tick(&self) -> u32 {
        let mut running = self.0.lock();
        for (_, ticks) in running.values_mut() {
            *ticks += 1;
        }
        running.values().next().map_or(0, |(_, ticks)| *ticks)
    }

    /// Restarts the reads that began before a bad sector was found. A drive that returns errors is slow, but not stuck.
    pub(super) fn restart_before(&self, failure: Option<Instant>) {
        for read in self.0.lock().values_mut() {
            if let Some(failure) = failure.filter(|failure| read.0 < *failure) {
                *read = (failure, 0);
            }
        }
    }

    pub(super) fn has_older_than(&self, age: Duration) -> bool {
        let running = self.0.lock();
        running.values().next().is_some_and(|(at, _)| at.elapsed() > age)
    }
}

impl RunningRead<'_> {
    fn restart(&mut self) {
        *self = self.reads.begin();
    }
}

impl Drop for RunningRead<'_> {
    fn drop(&mut self) {
        self.reads.0.lock().remove(&self.number);
    }
}

/// Forwards every call to `inner`, including those that have a default implementation.
pub(super) struct TimedDevice {
    pub(super) inner: Arc<dyn Device>,
    pub(super) reads: Arc<RunningReads>,
}

type Each<'a> = &'a mut dyn FnMut(ScannedRecord) -> Result<(), DeviceError>;

#[warn(clippy::missing_trait_methods)]
impl Device for TimedDevice {
    fn read_into(
        &self,
        segment: u64,
        offset: u64,
        into: &mut [IoSliceMut<'_>],
        wait: Wait,
    ) -> Result<(), DeviceError> {
        let _running = self.reads.begin();
        self.inner.read_into(segment, offset, into, wait)
    }

    fn read(&self, segment: u64, offset: u64, bytes: usize, wait: Wait) -> Result<bytes::Bytes, DeviceError> {
        let _running = self.reads.begin();
        self.inner.read(segment, offset, bytes, wait)
    }

    fn opening_stamp(&self) -> Option<SignedPosition> {
        self.inner.opening_stamp()
    }

    fn save_stamp(&self, seen: &SignedPosition) -> Result<(), AgentError> {
        let _running = self.reads.begin();
        self.inner.save_stamp(seen)
    }

    fn recorded_scrub_s(&self) -> Option<u64> {
        self.inner.recorded_scrub_s()
    }

    fn record_scrub(&self, ended_s: u64) -> Result<(), AgentError> {
        let _running = self.reads.begin();
        self.inner.record_scrub(ended_s)
    }

    fn prefetch(&self, segment: u64, needed: Range<u64>, likely_end: u64) -> Result<bool, DeviceError> {
        let _running = self.reads.begin();
        self.inner.prefetch(segment, needed, likely_end)
    }

    fn scan_segment(&self, segment: u64, each: Each<'_>) -> Result<ScanSummary, DeviceError> {
        let mut running = self.reads.begin();
        self.inner.scan_segment(segment, &mut |record| {
            running.restart();
            each(record)
        })
    }

    fn id(&self) -> DeviceId {
        self.inner.id()
    }

    fn backups(&self) -> &dyn BackupFiles {
        self.inner.backups()
    }

    fn put_batch(&self, records: &[Record], purpose: WritePurpose) -> Result<DurableBatch, DeviceError> {
        self.inner.put_batch(records, purpose)
    }

    fn is_spinning(&self) -> bool {
        self.inner.is_spinning()
    }

    fn release(&self, locations: &[Location]) -> Result<u64, DeviceError> {
        self.inner.release(locations)
    }

    fn wipe(&self, segment: u64, copies: &BTreeSet<CopyId>) -> Result<(), DeviceError> {
        self.inner.wipe(segment, copies)
    }

    fn scan(&self, from: Option<Position>, each: Each<'_>) -> Result<ScanSummary, DeviceError> {
        self.inner.scan(from, each)
    }

    fn remove_segment(&self, segment: u64) -> Result<(), DeviceError> {
        self.inner.remove_segment(segment)
    }

    fn segments(&self) -> Vec<SegmentInfo> {
        self.inner.segments()
    }

    fn segments_in(&self, ids: RangeInclusive<u64>) -> Vec<SegmentInfo> {
        self.inner.segments_in(ids)
    }

    fn next_unsummarized(&self) -> Option<u64> {
        self.inner.next_unsummarized()
    }

    fn summarize(&self, segment: u64) -> Result<u64, DeviceError> {
        self.inner.summarize(segment)
    }

    fn has_segment(&self, segment: u64) -> bool {
        self.inner.has_segment(segment)
    }

    fn has_segment_of(&self, segment: u64, bytes: u64) -> bool {
        self.inner.has_segment_of(segment, bytes)
    }

    fn last_bad_sector(&self) -> Option<Instant> {
        self.inner.last_bad_sector()
    }

    fn recent_shortage(&self) -> Option<String> {
        self.inner.recent_shortage()
    }

    fn space(&self) -> Space {
        self.inner.space()
    }

    fn segment_bytes(&self) -> u64 {
        self.inner.segment_bytes()
    }
}
