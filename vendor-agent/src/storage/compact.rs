//! The compactor: one worker per device that maintains its sealed segments. It punches holes where large dead
//! records are, removes segments that contain nothing needed, rewrites those with too much garbage, and appends
//! summaries. It sleeps until a record dies, a segment is sealed or space runs short, and then examines only the
//! segments that have changed.
//!
//! When the compactor is idle, at most a quarter of a sealed segment is garbage (see [`candidates`]). Each device needs
//! two more segments as headroom: one for new writes and one for compaction. When a device is close to its capacity,
//! the compactor also collects small amounts of garbage, and ignores its rate limit.
//!
//! Holes return space at once, but a new segment that is built from small holes is slow on a spinning disk. When
//! little other free space is left, the segments with the most holes are therefore rewritten too. That is done as late
//! as possible, when the fewest live bytes must be copied, and only as fast as new data needs the space.
//!
//! A segment is removed only when the index has no live bytes left in it. A segment with damage between its records
//! is not removed, because the index may still refer to those bytes.

mod candidates;
mod rewrite;

use crate::error::{AgentError, DeviceError};
use crate::storage::device::monitor::Monitor;
use crate::storage::device::record::is_aligned;
use crate::storage::device::scan::{ScannedBody, ScannedRecord};
use crate::storage::device::time_share::{Priority, Turn};
use crate::storage::device::{Device, Location, SegmentInfo, Space, segment_capacity};
use crate::storage::devices::DeviceLinks;
use crate::storage::local_fat::LocalFat;
use crate::storage::writer::DeviceWriter;
use candidates::Candidates;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, timeout_at};
use tokio_util::sync::CancellationToken;

/// The maximum number of dead records queued for hole punching. Any others are left to compaction.
const DEAD_MAX: usize = 1 << 16;
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The index is flushed once in this many segments. A start after a crash replays their summaries.
const SEGMENTS_PER_FLUSH: u64 = 16;
/// The free space outside small holes is kept above this many segments, and above a quarter of all free space.
const CONTIGUOUS_SEGMENTS: u64 = 4;
const CONTIGUOUS_SHARE: u64 = 4;
/// The hole of a record of this size is worth a seek.
const LARGE_RECORD_BYTES: u32 = 4 * 1024 * 1024;

#[derive(Default)]
struct Work {
    dead: Vec<Location>,
    /// The segments to examine again.
    changed: BTreeSet<u64>,
}

/// Reclaims space on one device.
pub struct Compactor {
    device: Arc<dyn Device>,
    monitor: Arc<Monitor>,
    writer: Arc<DeviceWriter>,
    fat: Arc<LocalFat>,
    links: Arc<DeviceLinks>,
    rate_bytes: u64,
    work: Mutex<Work>,
    /// The result of [`Compactor::is_short_of_space`] in the last step.
    short_of_space: AtomicBool,
    wake: Notify,
    stop: CancellationToken,
}

/// The compactor's state between steps. It is not persisted, and is rebuilt by examining the segments.
#[derive(Default)]
struct CompactorState {
    candidates: Candidates,
    /// Segments with bytes that belong to no valid record. They are left untouched, because something may
    /// refer to them.
    pinned: BTreeSet<u64>,
    /// All segments before this one are sealed and completely in the index.
    indexed: u64,
    /// The index is flushed when this segment is sealed.
    flush_at: u64,
    /// [`DeviceWriter::stored_bytes`] at the last step.
    stored_bytes: u64,
    /// The bytes of holes that may still be merged on behalf of recent writes.
    holes_allowance: u64,
    /// When the rate limit allows the next summary.
    next_summary_at: Option<Instant>,
}

impl Compactor {
    /// Creates a compactor that moves at most `rate_bytes` per second, unless the device is short of space.
    #[must_use]
    pub fn new(
        device: Arc<dyn Device>,
        monitor: Arc<Monitor>,
        writer: Arc<DeviceWriter>,
        fat: Arc<LocalFat>,
        links: Arc<DeviceLinks>,
        rate_bytes: u64,
    ) -> Self {
        Self {
            device,
            monitor,
            writer,
            fat,
            links,
            rate_bytes,
            work: Mutex::default(),
            short_of_space: AtomicBool::new(false),
            wake: Notify::new(),
            stop: CancellationToken::new(),
        }
    }

    /// Queues dead records whose space can be reclaimed.
    pub fn queue_dead(&self, locations: impl IntoIterator<Item = Location>) {
        let mut work = self.work.lock();
        work.dead.extend(locations);
        work.dead.truncate(DEAD_MAX);
        drop(work);
        self.kick();
    }

    /// Starts a step immediately.
    pub fn kick(&self) {
        self.wake.notify_one();
    }

    /// Wakes the compactor for the causes that its writer does not report: other files have used up the space, another
    /// device has returned with tombstones, or a reader has found a damaged summary.
    pub fn space_polled(&self, space: &Space) {
        if self.is_short_of_space(space) != self.was_short_of_space()
            || self.fat.has_shrunk_segments(self.device.id())
            || self.next_unsummarized(space).is_some()
        {
            self.kick();
        }
    }

    /// Signals [`Compactor::run`] to return.
    pub fn stop(&self) {
        self.stop.cancel();
        self.kick();
    }

    /// Runs until [`Compactor::stop`] is called. It needs a dedicated worker.
    pub async fn run(&self) {
        let mut state = CompactorState::default();
        while !self.stop.is_cancelled() {
            match self.step(&mut state).await {
                Ok(()) | Err(AgentError::Stopped) => {}
                Err(error) => {
                    // Other components learn of the failure from the device's state.
                    tracing::warn!(device = %self.device.id(), %error, "compaction cannot reclaim space");
                    self.pause(RETRY_PAUSE).await;
                }
            }
        }
    }

    /// Writes at most one summary and rewrites at most one segment, or waits until there may be work.
    async fn step(&self, state: &mut CompactorState) -> Result<(), AgentError> {
        self.release_dead()?;
        self.examine_changes(state)?;
        let space = self.device.space();
        let urgent = self.is_short_of_space(&space);
        self.short_of_space.store(urgent, Ordering::Relaxed);
        // While the index is degraded, compaction keeps every tombstone, so rewriting them frees nothing.
        let recheck = state
            .candidates
            .due_for_recheck(urgent)
            .filter(|_| !self.fat.is_degraded());
        let for_garbage = state.candidates.most_garbage(urgent).or(recheck);
        // Merging holes frees nothing, and must not take the last space from new writes.
        let for_holes = self.most_fragmented(state, &space).filter(|_| !urgent);
        let priority = if urgent || for_holes.is_some() {
            Priority::Urgent
        } else {
            Priority::Routine
        };

        state.next_summary_at.take_if(|at| *at <= Instant::now());
        if let (Some(segment), None) = (self.next_unsummarized(&space), state.next_summary_at) {
            let _turn = self.turn(priority).await?;
            let scanned = self.device.summarize(segment)?;
            state.next_summary_at = Some(Instant::now() + self.time_for(scanned));
        }
        match (for_garbage.or(for_holes), state.next_summary_at) {
            (Some(victim), _) => {
                let compacted = self.compact(state, victim, for_garbage.is_none(), priority).await;
                if matches!(compacted, Err(AgentError::Device(DeviceError::Read { .. }))) {
                    // It is tried again when one of its pieces dies, as the unreadable one will after a scrub.
                    state.candidates.skip(victim.segment);
                }
                compacted?;
            }
            (None, Some(at)) => timeout_at(at, self.wake.notified()).await.unwrap_or_default(),
            (None, None) => self.wake.notified().await,
        }
        Ok(())
    }

    /// Punching holes moves no data and frees space at once, so it takes no turn.
    fn release_dead(&self) -> Result<(), DeviceError> {
        let mut work = self.work.lock();
        let mut dead = std::mem::take(&mut work.dead);
        work.changed.extend(dead.iter().map(|location| location.segment));
        drop(work);
        dead.sort_unstable();
        self.device.release(&dead).map(drop)
    }

    fn examine_changes(&self, state: &mut CompactorState) -> Result<(), AgentError> {
        // Read the position before the rows, so that the rows include everything written to earlier segments.
        let indexed = self.fat.position(self.device.id())?.unwrap_or_default().segment;
        let newer = self.device.segments_in(state.indexed..=u64::MAX);
        state.indexed = indexed;
        if let Some(last) = newer
            .iter()
            .rfind(|info| info.sealed && info.segment >= state.flush_at)
        {
            self.fat.flush();
            state.flush_at = last.segment.saturating_add(SEGMENTS_PER_FLUSH);
        }
        let mut changed = self.fat.take_shrunk_segments(self.device.id());
        changed.extend(newer.iter().map(|info| info.segment));
        changed.append(&mut self.work.lock().changed);
        while let Some(&segment) = changed.first().filter(|_| !self.stop.is_cancelled()) {
            if let Err(error) = self.examine(state, segment) {
                self.work.lock().changed.append(&mut changed);
                return Err(error);
            }
            changed.remove(&segment);
        }
        Ok(())
    }

    fn examine(&self, state: &mut CompactorState, segment: u64) -> Result<(), AgentError> {
        let info = self.device.segments_in(segment..=segment).pop();
        let Some(info) = info.filter(|info| info.sealed && !state.pinned.contains(&segment)) else {
            return Ok(());
        };
        let row = self.fat.segment_row(self.device.id(), segment);
        if row.is_none() && info.allocated > 0 && self.is_unreadable(segment)? {
            self.pin(state, segment, "has no readable records");
            return Ok(());
        }
        let row = row.unwrap_or_default();
        if row.live == 0 && row.control == 0 && segment < state.indexed {
            return self.remove(state, segment);
        }
        state.candidates.update(info, row);
        Ok(())
    }

    fn is_unreadable(&self, segment: u64) -> Result<bool, DeviceError> {
        match self.device.scan_segment(segment, &mut |_| Ok(())) {
            Ok(summary) => Ok(summary.records == 0 || summary.unreadable > 0),
            Err(DeviceError::Read { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    fn is_short_of_space(&self, space: &Space) -> bool {
        let headroom = 2 * self.device.segment_bytes();
        space.allocated + headroom > segment_capacity(space.capacity, space.backup_bytes)
            || space.file_system_free.saturating_sub(space.owner.keep_free) < headroom
            || space.owner.offloading
            || space.fault.is_some()
    }

    fn was_short_of_space(&self) -> bool {
        self.short_of_space.load(Ordering::Relaxed)
    }

    /// Summaries take neither the owner's space nor the space that compaction needs.
    fn next_unsummarized(&self, space: &Space) -> Option<u64> {
        let spare = space.file_system_free.saturating_sub(space.owner.keep_free);
        let has_space =
            space.fault.is_none() && !space.owner.offloading && spare > self.device.segment_bytes();
        self.device.next_unsummarized().filter(|_| has_space)
    }

    /// Returns the segment to rewrite if new segments would soon be built from small holes.
    fn most_fragmented(&self, state: &mut CompactorState, space: &Space) -> Option<SegmentInfo> {
        let reserve = CONTIGUOUS_SEGMENTS * self.device.segment_bytes();
        let stored = self.writer.stored_bytes();
        // Merging twice as much as is written lets a fragmented disk recover.
        let earned = 2 * (stored - std::mem::replace(&mut state.stored_bytes, stored));
        state.holes_allowance = (state.holes_allowance + earned).min(reserve);
        let contiguous = space
            .file_system_free
            .saturating_sub(state.candidates.small_holes());
        let is_fragmented = contiguous < reserve.max(space.file_system_free / CONTIGUOUS_SHARE);
        state
            .candidates
            .most_holes()
            .filter(|info| is_fragmented && info.holes <= state.holes_allowance)
    }

    async fn compact(
        &self,
        state: &mut CompactorState,
        victim: SegmentInfo,
        is_for_holes: bool,
        priority: Priority,
    ) -> Result<(), AgentError> {
        let segment = victim.segment;
        // Punching may still remove its garbage.
        if !is_for_holes
            && self
                .work
                .lock()
                .dead
                .iter()
                .any(|dead| dead.segment == segment && is_aligned(dead.bytes.into()))
        {
            return Ok(());
        }
        // The latest writes to the segment may not be in the index yet, and must not be mistaken for garbage.
        if segment >= state.indexed {
            self.wait_for_writer().await?;
            if self.fat.position(self.device.id())?.unwrap_or_default().segment > state.indexed {
                return Ok(());
            }
        }
        let mut records = Vec::new();
        let turn = self.turn(priority).await?;
        let scanned = self.device.scan_segment(segment, &mut |record| {
            records.push(record);
            Ok(())
        })?;
        drop(turn);
        if scanned.damaged_bytes > 0 || scanned.unreadable > 0 {
            self.pin(state, segment, "has damaged bytes between its records");
            return Ok(());
        }
        if is_for_holes && small_record_bytes(&records) < victim.holes / 2 {
            state.candidates.ignore_holes(segment);
            return Ok(());
        }
        let has_tombstones = records
            .iter()
            .any(|record| matches!(record.body, ScannedBody::Deleted(_)));
        self.rewrite(records, priority).await?;
        if self
            .fat
            .segment_row(self.device.id(), segment)
            .is_some_and(|row| row.live > 0)
        {
            self.pin(state, segment, "has live pieces that the scan did not find");
            return Ok(());
        }
        if has_tombstones {
            // A replay cannot repeat deletions whose tombstones are gone, and their copies would appear to be lost.
            self.fat.flush();
        }
        state.holes_allowance = state.holes_allowance.saturating_sub(victim.holes);
        self.remove(state, segment)
    }

    fn pin(&self, state: &mut CompactorState, segment: u64, cause: &str) {
        tracing::error!(device = %self.device.id(), segment, "segment {cause} and will not be removed");
        state.pinned.insert(segment);
        state.candidates.skip(segment);
    }

    fn remove(&self, state: &mut CompactorState, segment: u64) -> Result<(), AgentError> {
        self.device.remove_segment(segment)?;
        state.candidates.record_removal(segment);
        self.fat.forget_segment(self.device.id(), segment)
    }

    async fn turn(&self, priority: Priority) -> Result<Turn, AgentError> {
        let turn = self
            .stop
            .run_until_cancelled(self.monitor.time_share.turn(priority));
        turn.await.ok_or(AgentError::Stopped)
    }

    async fn pause(&self, duration: Duration) {
        self.stop.run_until_cancelled(sleep(duration)).await;
    }

    /// Returns how long `bytes` take at the rate limit, but at most a second per MiB.
    fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_micros(bytes * 1_000_000 / self.rate_bytes.max(1 << 20))
    }
}

fn small_record_bytes(records: &[ScannedRecord]) -> u64 {
    let sizes = records.iter().map(|record| record.location.bytes);
    sizes
        .filter(|bytes| *bytes < LARGE_RECORD_BYTES)
        .map(u64::from)
        .sum()
}
