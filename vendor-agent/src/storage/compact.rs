//! The compactor: one worker per device that reclaims the space of dead records. It punches holes where large
//! dead records are, removes segments that contain nothing needed, and rewrites the needed records of
//! segments that contain too much garbage.
//!
//! When the compactor is idle, at most a quarter of a sealed segment is garbage ([`GARBAGE_SHARE`]).
//! Tombstones and other control records do not count as garbage until [`REMOVALS_TO_RECHECK`] segments have
//! been removed since they were last checked. Each device needs two more segments as headroom: one for new
//! writes and one for compaction. When a device is close to its capacity, the compactor also collects small
//! amounts of garbage, and ignores its rate limit.
//!
//! Live pieces are rewritten through the device writer, and the old segment is removed only when the index
//! has no live bytes left in it. A tombstone is rewritten as long as another segment with a record that it
//! deletes may still exist. A segment with damage between its records is not removed, because the index may
//! still refer to those bytes.

use crate::error::{AgentError, DeviceError};
use crate::storage::device::record::{ClosedState, HEADER_BYTES, PieceHeader, RecordBody, Tombstone};
use crate::storage::device::scan::ScannedBody;
use crate::storage::device::{Device, Location, SegmentInfo, Wait, segment_capacity};
use crate::storage::local_fat::{IndexUpdate, LocalFat};
use crate::storage::writer::{DeviceWriter, MovedPiece, WriteJob};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, oneshot};
use tokio::time::{sleep, timeout};
use ullage_model::ids::{CopyId, DeviceId};

/// One in this many bytes of a sealed segment may be garbage.
pub const GARBAGE_SHARE: u64 = 4;
/// A segment with less garbage than this is not compacted.
const GARBAGE_BYTES_MIN: u64 = 16 * 1024;
/// The control records of a segment are rechecked after this many segments have been removed.
pub const REMOVALS_TO_RECHECK: u64 = 8;
/// The number of bytes to move in one step.
const MOVE_BYTES: usize = 1024 * 1024;
/// The maximum number of dead records queued for hole punching. Any others are left to compaction.
const DEAD_MAX: usize = 1 << 16;
/// How often the compactor runs if it is not woken.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Checks whether a segment on any of this vendor's devices may still exist.
pub trait SegmentsExist: Send + Sync + 'static {
    /// Returns false only if the device is online and does not have the segment.
    fn may_exist(&self, device: DeviceId, segment: u64) -> bool;
}

#[derive(Default)]
struct Work {
    dead: Vec<Location>,
    woken: bool,
}

/// Reclaims space on one device.
pub struct Compactor {
    device: Arc<dyn Device>,
    writer: Arc<DeviceWriter>,
    fat: Arc<LocalFat>,
    exists: Arc<dyn SegmentsExist>,
    rate_bytes: u64,
    work: Mutex<Work>,
    wake: Notify,
    stopping: AtomicBool,
}

/// The compactor's state between rounds. It is not persisted, and is rebuilt by examining the segments.
#[derive(Default)]
struct CompactorState {
    removals: u64,
    checked: BTreeMap<u64, u64>,
    /// Segments with bytes that belong to no valid record. They are left untouched, because something may
    /// refer to them.
    pinned: BTreeSet<u64>,
    sealed: usize,
}

impl Compactor {
    /// Creates a compactor that moves at most `rate_bytes` per second, unless the device is short of space.
    #[must_use]
    pub fn new(
        device: Arc<dyn Device>,
        writer: Arc<DeviceWriter>,
        fat: Arc<LocalFat>,
        exists: Arc<dyn SegmentsExist>,
        rate_bytes: u64,
    ) -> Self {
        Self {
            device,
            writer,
            fat,
            exists,
            rate_bytes: rate_bytes.max(1),
            work: Mutex::default(),
            wake: Notify::new(),
            stopping: AtomicBool::new(false),
        }
    }

    /// Queues dead records whose space can be reclaimed.
    pub fn queue_dead(&self, locations: impl IntoIterator<Item = Location>) {
        let mut work = self.work.lock();
        work.dead.extend(locations);
        work.dead.truncate(DEAD_MAX);
        work.woken = true;
        drop(work);
        self.wake.notify_one();
    }

    /// Starts a round immediately.
    pub fn kick(&self) {
        self.work.lock().woken = true;
        self.wake.notify_one();
    }

    /// Signals [`Compactor::run`] to return.
    pub fn stop(&self) {
        self.stopping.store(true, Ordering::Relaxed);
        self.wake.notify_one();
    }

    /// Runs until [`Compactor::stop`] is called. It needs a dedicated worker.
    pub async fn run(&self) {
        let mut state = CompactorState::default();
        while let Some(dead) = self.next_dead().await {
            if let Err(error) = self.round(&mut state, &dead).await {
                tracing::warn!(device = %self.device.id(), %error, "compaction cannot reclaim space");
                // Other components learn of the failure from the device's state. Retry after a delay.
                sleep(POLL_INTERVAL.min(Duration::from_millis(200))).await;
            }
        }
    }

    /// Waits for the next round, and returns the records that have become dead since the last one. Returns
    /// `None` once the compactor is stopped.
    async fn next_dead(&self) -> Option<Vec<Location>> {
        if !self.work.lock().woken && !self.stopping.load(Ordering::Relaxed) {
            // A round is due after either a wakeup or the timeout.
            let _ = timeout(POLL_INTERVAL, self.wake.notified()).await;
        }
        if self.stopping.load(Ordering::Relaxed) {
            return None;
        }
        let mut work = self.work.lock();
        work.woken = false;
        Some(std::mem::take(&mut work.dead))
    }

    async fn round(&self, state: &mut CompactorState, dead: &[Location]) -> Result<(), AgentError> {
        self.device.release(dead)?;
        self.flush_index(state);
        while !self.stopping.load(Ordering::Relaxed) {
            let segments = self.device.segments();
            // Read the position before the rows, so that the rows include everything written to segments
            // before `indexed`.
            let indexed = self.fat.position(self.device.id())?.unwrap_or_default().segment;
            let rows = self.fat.segment_rows(self.device.id());
            for info in segments.iter().filter(|info| info.sealed) {
                if state.pinned.contains(&info.segment) {
                    continue;
                }
                if !rows.contains_key(&info.segment)
                    && info.allocated > 0
                    && self.is_unreadable(info.segment)?
                {
                    tracing::error!(device = %self.device.id(), segment = info.segment, "segment has no readable records and will not be removed");
                    state.pinned.insert(info.segment);
                    continue;
                }
                let row = rows.get(&info.segment).copied().unwrap_or_default();
                if row.live == 0 && row.control == 0 && info.segment < indexed {
                    self.remove(state, info.segment)?;
                }
            }
            // List the segments again, without those that were just removed.
            let segments = self.device.segments();
            let urgent = self.is_short_of_space(&segments);
            let Some(victim) = self.victim(state, &segments, urgent) else {
                break;
            };
            // The latest writes to the segment may not be in the index yet, and must not be mistaken for
            // garbage.
            if victim >= indexed {
                self.wait_for_writer().await?;
                if self.victim(state, &segments, urgent) != Some(victim) {
                    continue;
                }
            }
            self.compact(state, victim, urgent).await?;
            // Punching holes frees space at once, so it does not wait for the remaining segments.
            let dead = std::mem::take(&mut self.work.lock().dead);
            self.device.release(&dead)?;
        }
        Ok(())
    }

    fn is_unreadable(&self, segment: u64) -> Result<bool, DeviceError> {
        match self.device.scan_segment(segment, &mut |_| Ok(())) {
            Ok(summary) => Ok(summary.records == 0),
            Err(DeviceError::Read { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Flushes the index after each sealed segment, because startup replays everything written since the last
    /// flush.
    fn flush_index(&self, state: &mut CompactorState) {
        let sealed = self.device.segments().iter().filter(|info| info.sealed).count();
        if sealed > state.sealed {
            self.fat.flush();
        }
        state.sealed = sealed;
    }

    fn is_short_of_space(&self, segments: &[SegmentInfo]) -> bool {
        let allocated: u64 = segments.iter().map(|info| info.allocated).sum();
        let space = self.device.space();
        let headroom = 2 * self.device.segment_bytes();
        allocated + headroom > segment_capacity(space.capacity, space.backup_bytes)
            || space.file_system_free.saturating_sub(space.owner.keep_free) < headroom
            || space.owner.offloading
            || space.fault.is_some()
    }

    fn victim(&self, state: &mut CompactorState, segments: &[SegmentInfo], urgent: bool) -> Option<u64> {
        let rows = self.fat.segment_rows(self.device.id());
        let mut best = None;
        for info in segments.iter().filter(|info| info.sealed) {
            let last_checked = *state.checked.entry(info.segment).or_insert(state.removals);
            if state.pinned.contains(&info.segment) {
                continue;
            }
            let row = rows.get(&info.segment).copied().unwrap_or_default();
            // While the index is degraded, compaction keeps every tombstone, so rewriting them frees nothing.
            let recheck = !self.fat.is_degraded()
                && state.removals >= last_checked + if urgent { 1 } else { REMOVALS_TO_RECHECK };
            let needed = row.live + if recheck { 0 } else { row.control };
            let garbage = info.allocated.saturating_sub(needed);
            let share = if urgent { 64 } else { GARBAGE_SHARE };
            if garbage >= GARBAGE_BYTES_MIN
                && garbage * share > info.allocated
                && best.is_none_or(|(most, _)| garbage > most)
            {
                best = Some((garbage, info.segment));
            }
        }
        best.map(|(_, segment)| segment)
    }

    async fn compact(
        &self,
        compactor_state: &mut CompactorState,
        segment: u64,
        urgent: bool,
    ) -> Result<(), AgentError> {
        let mut records = Vec::new();
        let summary = self.device.scan_segment(segment, &mut |scanned| {
            records.push((scanned.location, scanned.body));
            Ok(())
        })?;
        compactor_state.checked.insert(segment, compactor_state.removals);
        if summary.damaged_bytes > 0 {
            tracing::error!(device = %self.device.id(), segment, bytes = summary.damaged_bytes, "segment has damaged bytes between its records and will not be compacted");
            compactor_state.pinned.insert(segment);
            return Ok(());
        }
        let has_tombstones = records
            .iter()
            .any(|(_, body)| matches!(body, ScannedBody::Deleted(_)));
        let mut moved = Vec::new();
        let mut bytes = 0;
        let mut dead = Vec::new();
        for (location, body) in records {
            if self.stopping.load(Ordering::Relaxed) {
                return Ok(());
            }
            match body {
                ScannedBody::Piece(header) => {
                    if !self.is_live(&header, location)? {
                        dead.push(location);
                        continue;
                    }
                    let payload = self.device.read(
                        segment,
                        u64::from(location.offset) + HEADER_BYTES as u64,
                        location.bytes as usize - HEADER_BYTES,
                        Wait::ForMedium,
                    )?;
                    bytes += payload.len();
                    moved.push(MovedPiece {
                        header,
                        from: location,
                        payload,
                    });
                }
                ScannedBody::Deleted(items) => self.rewrite_tombstones(location, items).await?,
                ScannedBody::Kept(copies) => self.rewrite_keep_marks(copies).await?,
                ScannedBody::Closed(state) => self.rewrite_closed_leases(location, state).await?,
            }
            if bytes >= MOVE_BYTES {
                self.move_pieces(std::mem::take(&mut moved)).await?;
                self.throttle(bytes, urgent).await;
                bytes = 0;
            }
        }
        self.move_pieces(moved).await?;
        self.device.release(&dead)?;
        let live = self
            .fat
            .segment_rows(self.device.id())
            .get(&segment)
            .copied()
            .unwrap_or_default()
            .live;
        if live > 0 {
            tracing::error!(device = %self.device.id(), segment, live, "segment has live pieces that the scan did not find and will not be removed");
            compactor_state.pinned.insert(segment);
            return Ok(());
        }
        if has_tombstones {
            // A replay cannot repeat deletions whose tombstones are gone, and their copies would appear to be lost.
            self.fat.flush();
        }
        self.remove(compactor_state, segment)
    }

    fn is_live(&self, header: &PieceHeader, location: Location) -> Result<bool, AgentError> {
        let entry = self.fat.lookup(header.copy, Wait::ForMedium)?;
        Ok(entry
            .iter()
            .flat_map(|entry| &entry.pieces)
            .any(|(first_frame, row)| {
                *first_frame == header.first_frame
                    && row.device == self.device.id()
                    && row.location() == location
            }))
    }

    async fn rewrite_tombstones(&self, location: Location, items: Vec<Tombstone>) -> Result<(), AgentError> {
        let own = |device: DeviceId, segment: u64| device == self.device.id() && segment == location.segment;
        // The files of a degraded index still list the deleted pieces. After a restart only these tombstones
        // remove them.
        let keep_all = self.fat.is_degraded();
        let (needed, done): (Vec<Tombstone>, Vec<Tombstone>) = items.into_iter().partition(|item| {
            keep_all
                || item
                    .killed
                    .iter()
                    .any(|&(device, segment)| !own(device, segment) && self.exists.may_exist(device, segment))
        });
        if !needed.is_empty() {
            let update = IndexUpdate::MovedTombstones(needed.clone(), location);
            self.control(RecordBody::Deleted(needed), update).await?;
        }
        let copies: Vec<CopyId> = done.iter().map(|item| item.copy).collect();
        self.fat.drop_tombstones(self.device.id(), location, &copies)
    }

    async fn rewrite_keep_marks(&self, copies: Vec<CopyId>) -> Result<(), AgentError> {
        let mut needed = Vec::new();
        for copy in copies {
            let entry = self.fat.lookup(copy, Wait::ForMedium)?;
            if entry.is_some_and(|entry| !entry.pieces.is_empty() && entry.kept.contains(&self.device.id())) {
                needed.push(copy);
            }
        }
        if needed.is_empty() {
            return Ok(());
        }
        self.control(RecordBody::Kept(needed.clone()), IndexUpdate::Kept(needed))
            .await
    }

    async fn rewrite_closed_leases(&self, location: Location, state: ClosedState) -> Result<(), AgentError> {
        let newest = self.fat.closed_row(self.device.id())?;
        if newest.is_some_and(|row| (row.segment, row.offset) == (location.segment, location.offset)) {
            self.control(RecordBody::Closed(state.clone()), IndexUpdate::Closed(state))
                .await?;
        }
        Ok(())
    }

    async fn control(&self, body: RecordBody, update: IndexUpdate) -> Result<(), AgentError> {
        let (done, completion) = oneshot::channel();
        self.writer.submit(WriteJob::Control { body, update, done });
        self.wait(completion).await
    }

    async fn move_pieces(&self, pieces: Vec<MovedPiece>) -> Result<(), AgentError> {
        if pieces.is_empty() {
            return Ok(());
        }
        self.submit_move(pieces).await
    }

    /// Waits until all previously submitted jobs are durable and in the index, or have failed.
    async fn wait_for_writer(&self) -> Result<(), AgentError> {
        self.submit_move(Vec::new()).await
    }

    async fn submit_move(&self, pieces: Vec<MovedPiece>) -> Result<(), AgentError> {
        let (done, completion) = oneshot::channel();
        self.writer.submit(WriteJob::Move { pieces, done });
        self.wait(completion).await
    }

    async fn wait(&self, completion: oneshot::Receiver<Result<(), DeviceError>>) -> Result<(), AgentError> {
        match completion.await {
            Ok(result) => Ok(result?),
            Err(_) => Err(DeviceError::Gone {
                device: self.device.id(),
                reason: "its writer has stopped".to_owned(),
            }
            .into()),
        }
    }

    async fn throttle(&self, bytes: usize, urgent: bool) {
        if !urgent {
            let seconds = bytes as f64 / self.rate_bytes as f64;
            sleep(Duration::from_secs_f64(seconds.min(1.0))).await;
        }
    }

    fn remove(&self, state: &mut CompactorState, segment: u64) -> Result<(), AgentError> {
        self.device.remove_segment(segment)?;
        state.removals += 1;
        state.checked.remove(&segment);
        self.fat.forget_segment(self.device.id(), segment)
    }
}
