//! Brings the index up to date with the records of a device. Several devices can be replayed at once, because a
//! tombstone has the same effect before and after the records that it deletes.

use super::{IndexUpdate, LocalFat};
use crate::error::{AgentError, DeviceError};
use crate::storage::device::scan::{ScanSummary, ScannedBody};
use crate::storage::device::{Device, Position};
use std::time::Duration;
use tokio::time::Instant;
use ullage_files::limits::SPIN_UP_TIMEOUT;

/// The number of records, and of the items in control records, that are added to the index together.
const BATCH_ITEMS: usize = 256;
const ESTIMATE_INTERVAL: Duration = Duration::from_secs(1);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// The last estimate of a long replay.
#[derive(Clone, Copy)]
pub(super) struct Progress {
    at: Instant,
    seconds_left: u64,
}

impl LocalFat {
    /// Replays the records of `device` that are not in the index yet.
    ///
    /// # Errors
    /// Fails if the device or the index fails, and with [`AgentError::Stopped`] once `is_stopping`. The next replay continues from
    /// there.
    pub fn replay(
        &self,
        device: &dyn Device,
        is_stopping: &dyn Fn() -> bool,
    ) -> Result<ScanSummary, AgentError> {
        let id = device.id();
        let from = self.position(id)?;
        if let Some(indexed) = from {
            self.replay_unknown_segments(device, indexed)?;
        }
        let mut failed: Option<AgentError> = None;
        let mut batch = Vec::new();
        let mut items = 0;
        let mut end = Position::default();
        let mut record_progress = self.progress_recorder(device, from);
        let scanned = device.scan(from, &mut |found| {
            record_progress(found.end.segment);
            end = found.end;
            items += found.body.items();
            batch.push((found.location, IndexUpdate::from_scan(found)));
            let stops = is_stopping();
            if failed.is_none() && (items >= BATCH_ITEMS || stops) {
                items = 0;
                let applied = self.apply(id, &std::mem::take(&mut batch), end);
                failed = applied.err().or(stops.then_some(AgentError::Stopped));
            }
            match &failed {
                Some(error) => Err(DeviceError::Read {
                    device: id,
                    segment: end.segment,
                    reason: error.to_string(),
                }),
                None => Ok(()),
            }
        });
        if failed.is_none() && !batch.is_empty() {
            self.apply(id, &batch, end)?;
        }
        if let Some(error) = failed {
            return Err(error);
        }
        let summary = scanned?;
        if summary.damaged_bytes > 0 || summary.unreadable > 0 {
            self.damaged_devices.lock().insert(id);
        }
        Ok(summary)
    }

    /// Indexes the segments before `indexed` that were missing when the index was built. Compaction would
    /// otherwise remove them as empty.
    fn replay_unknown_segments(&self, device: &dyn Device, indexed: Position) -> Result<(), AgentError> {
        let known = self.segment_rows(device.id());
        let segments = device.segments().into_iter().map(|info| info.segment);
        for segment in segments.filter(|segment| *segment < indexed.segment && !known.contains_key(segment)) {
            let mut records = Vec::new();
            let scanned = device.scan_segment(segment, &mut |found| {
                // The index must keep the newest record of closed leases.
                if !matches!(found.body, ScannedBody::Closed(_)) {
                    records.push((found.location, IndexUpdate::from_scan(found)));
                }
                Ok(())
            });
            match scanned {
                Ok(summary) => {
                    if summary.unreadable > 0 {
                        self.damaged_devices.lock().insert(device.id());
                    }
                    self.apply(device.id(), &records, indexed)?;
                }
                // The compactor keeps such a segment.
                Err(error @ DeviceError::Read { .. }) => {
                    tracing::error!(%error, "cannot index a segment")
                }
                Err(error) => return Err(error.into()),
            }
        }
        Ok(())
    }

    /// Marks `device` as damaged if a segment with pieces is missing or too short for them. All devices must have
    /// been replayed, because one may have tombstones for another.
    pub(crate) fn check_segments(&self, device: &dyn Device) {
        let mut rows = self.segment_rows(device.id()).into_iter();
        let missing = rows.find(|(segment, row)| row.live > 0 && !device.has_segment_of(*segment, row.live));
        if let Some((segment, _)) = missing {
            tracing::error!(device = %device.id(), "segments/{segment:016x}.seg is missing or truncated; scrubbing the device to find the lost copies");
            self.damaged_devices.lock().insert(device.id());
        }
    }

    /// Returns the time that a long replay still needs, if it has read a record recently.
    pub(crate) fn replay_seconds_left(&self) -> Option<u64> {
        let progress = (*self.replay_progress.lock())?;
        (progress.at.elapsed() < SPIN_UP_TIMEOUT).then_some(progress.seconds_left)
    }

    /// Returns a function that takes the segment being replayed, and records and logs the progress at intervals.
    fn progress_recorder(&self, device: &dyn Device, from: Option<Position>) -> impl FnMut(u64) {
        let id = device.id();
        let segments = device.segments_in(from.unwrap_or_default().segment..=u64::MAX);
        let started_at = Instant::now();
        let mut estimated_at = started_at;
        let mut logged_at = started_at;
        move |segment| {
            let at = Instant::now();
            if at < estimated_at + ESTIMATE_INTERVAL {
                return;
            }
            estimated_at = at;
            let done = segments.partition_point(|info| info.segment < segment) as u64;
            let total = segments.len() as u64;
            let seconds_left = started_at.elapsed().as_secs() * (total - done) / done.max(1);
            *self.replay_progress.lock() = Some(Progress { at, seconds_left });
            if at >= logged_at + LOG_INTERVAL {
                logged_at = at;
                tracing::warn!(device = %id, seconds_left, "the device is offline until it is indexed: {done} of {total} segments are done");
            }
        }
    }
}
