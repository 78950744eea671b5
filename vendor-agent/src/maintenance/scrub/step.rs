//! One step of a scrub: verifies the next records of a device in disk order, and reports the damaged copies.
//!
//! The index determines what is read, so copies in a truncated or missing segment are found too. Compaction
//! moves a copy only to the end of its device, and a scrub continues to that end, so it cannot miss the copy.

use super::state::{Cursor, Pass, Step, StepEnd};
use super::verify::{LiveRecord, Verdict, Window, verify};
use super::{POLL_INTERVAL, Scrubber};
use crate::error::{AgentError, DeviceError};
use crate::metrics::DeviceErrorKind;
use crate::storage::damage::LOST_MAX;
use crate::storage::device::Device;
use crate::storage::device::time_share::{Priority, TURN_BYTES};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_transport::rate_limiter::RateLimiter;

/// A step starts no further read after this time, so that progress is reported.
const STEP_TIME: Duration = Duration::from_secs(1);
/// The pause before an offline device or a failing index is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

/// One lock for each file system. Devices that share one, as all those of a standalone store do, would otherwise
/// make its disk seek between their reads.
static FILE_SYSTEMS: Mutex<BTreeMap<u64, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());

impl Scrubber {
    /// Verifies the next records of `pass` at `rate` bytes per second.
    pub(super) async fn scrub_step(&self, pass: Pass, rate: u64, previous: Option<Step>) -> Step {
        let mut step = Step::new(&pass);
        if let Some(previous) = previous {
            step.listed = previous.listed;
            step.window = previous.window;
        }
        if let Err(error) = self.verify_next(&pass, rate, &mut step).await {
            if error.is_device_error() && matches!(self.is_offline(step.device).await, Ok(true)) {
                step.end = StepEnd::Offline;
            } else {
                tracing::warn!(device = %step.device, %error, "cannot continue the scrub; retrying");
                sleep(RETRY_INTERVAL).await;
            }
        }
        self.wait_until_reported(&step.damaged).await;
        if step.end == StepEnd::Offline {
            if pass.is_urgent() && self.storage.data_dir.lock().lost_devices().contains(&step.device) {
                step.end = StepEnd::Lost;
            } else if pass.progress.offline {
                sleep(RETRY_INTERVAL).await;
            }
        }
        if step.end == StepEnd::Finished
            && let Err(error) = self.record_on_device(step.device).await
        {
            tracing::warn!(device = %step.device, %error, "cannot store the date of the scrub on the device; only the data directory has it");
        }
        step
    }

    async fn record_on_device(&self, device: DeviceId) -> Result<(), AgentError> {
        let monitor = Arc::clone(&self.storage.devices.get(device)?.monitor);
        let now_s = self.timing.now_s();
        monitor.call(move |device| device.record_scrub(now_s)).await
    }

    async fn verify_next(&self, pass: &Pass, rate: u64, step: &mut Step) -> Result<(), AgentError> {
        let started = Instant::now();
        // It is never refilled, so its delay counts from the start of the step.
        let mut limiter = RateLimiter::full(rate, Duration::ZERO);
        while step.end == StepEnd::More && started.elapsed() < STEP_TIME {
            let Some(&(first, _)) = step.listed.front() else {
                self.list_next_segment(pass, step).await?;
                continue;
            };
            let limit = u64::from(first.offset) + TURN_BYTES.min(rate);
            let records = step.listed.iter().copied();
            let run: Vec<_> = records
                .take_while(|(at, _)| u64::from(at.offset) < limit)
                .collect();
            limiter.charge(run.iter().map(|(at, _)| u64::from(at.bytes)).sum());
            if step.bytes > 0 && limiter.delay() > STEP_TIME {
                break;
            }
            sleep_until(started + limiter.delay()).await;
            let following = step.listed.get(run.len()).map(|(at, _)| *at);
            let mut window = std::mem::take(&mut step.window);
            let reading = self.in_turn(pass, move |device| {
                Ok((verify(device, &run, following, &mut window)?, window))
            });
            let (verdicts, window) = reading.await?;
            step.window = window;
            for verdict in verdicts {
                self.complete_record(step, verdict).await?;
            }
        }
        Ok(())
    }

    async fn list_next_segment(&self, pass: &Pass, step: &mut Step) -> Result<(), AgentError> {
        let fat = Arc::clone(&self.storage.fat);
        let Some(segment) = fat.next_live_segment(step.device, step.next.segment) else {
            if pass.progress.damage_found {
                self.report_missing_copies().await?;
            }
            step.end = StepEnd::Finished;
            return Ok(());
        };
        let mut records = self
            .in_turn(pass, move |device| fat.live_records(device, segment))
            .await?;
        records.retain(|(at, piece)| Cursor::from(*at) >= step.next && piece.copy.lease < pass.end);
        step.next = records
            .first()
            .map_or(Cursor::after_segment(segment), |(at, _)| Cursor::from(*at));
        step.listed = records.into();
        step.window = Window::default();
        Ok(())
    }

    /// Runs `work` within the device's share of time for background work.
    async fn in_turn<T: Send + 'static>(
        &self,
        pass: &Pass,
        work: impl FnOnce(&dyn Device) -> Result<T, AgentError> + Send + 'static,
    ) -> Result<T, AgentError> {
        let monitor = Arc::clone(&self.storage.devices.get(pass.progress.device)?.monitor);
        let lock = match monitor.file_system() {
            Some(id) => Arc::clone(FILE_SYSTEMS.lock().entry(id.device).or_default()),
            None => Arc::default(),
        };
        let _file_system = lock.lock().await;
        let priority = if pass.is_urgent() {
            Priority::Repair
        } else {
            Priority::Routine
        };
        let _turn = monitor.turn(priority).await;
        monitor.call(work).await
    }

    /// Acts on the verdict for the first listed record, and moves past it.
    async fn complete_record(&self, step: &mut Step, verdict: Verdict) -> Result<(), AgentError> {
        let Some(&(location, piece)) = step.listed.front() else {
            return Ok(());
        };
        let device = step.device;
        let is_reported = step.damaged.last() == Some(&piece.copy);
        if verdict == Verdict::Intact {
            self.metrics.scrubbed_pieces.inc();
        } else if !is_reported && self.is_still_live(device, (location, piece)).await? {
            let lost = verdict == Verdict::Unreadable;
            // Reads also fail on a mount that has just disappeared, and its copies may be intact when it
            // returns.
            if lost && self.is_offline(device).await? {
                let reason = "it went offline during the scrub".to_owned();
                return Err(DeviceError::Gone { device, reason }.into());
            }
            self.report_scrubbed_damage(device, piece.copy, lost).await;
            step.damaged.push(piece.copy);
        }
        step.listed.pop_front();
        let following = step.listed.front();
        step.copies += u64::from(following.is_none_or(|(_, other)| other.copy != piece.copy));
        step.bytes += u64::from(location.bytes);
        step.next = following.map_or(Cursor::after_segment(location.segment), |(at, _)| {
            Cursor::from(*at)
        });
        Ok(())
    }

    /// Returns false if the record was deleted or moved after it was listed.
    async fn is_still_live(
        &self,
        device: DeviceId,
        (location, piece): LiveRecord,
    ) -> Result<bool, AgentError> {
        let entry = self.stored_copy(piece.copy).await?;
        let mut pieces = entry.into_iter().flat_map(|entry| entry.pieces);
        Ok(pieces.any(|(_, row)| row.device == device && row.location() == location))
    }

    /// A record whose header is damaged drops out of the index when the device is replayed after a crash. The
    /// scrub reads only what the index lists, so such copies are found by comparing the index with the FAT.
    async fn report_missing_copies(&self) -> Result<(), AgentError> {
        let summary = self.comparer.compare_once().await?;
        if let Some(missing) = summary
            .map(|summary| summary.missing)
            .filter(|missing| *missing > 0)
        {
            tracing::warn!(
                missing,
                "the urgent scrub found that copies are missing from the index"
            );
            let damaged = self.storage.damage.damaged();
            let pending: Vec<CopyId> = damaged.iter().map(|damaged| damaged.copy).collect();
            self.wait_until_reported(&pending).await;
        }
        Ok(())
    }

    async fn wait_until_reported(&self, copies: &[CopyId]) {
        while copies.iter().any(|copy| self.storage.damage.is_pending(*copy)) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Unlike `Damage::record_read_failure`, this starts no scrub, and waits instead of dropping the copy if
    /// the report is full.
    async fn report_scrubbed_damage(&self, device: DeviceId, copy: CopyId, lost: bool) {
        let failure = DeviceErrorKind::of_failed_read(lost);
        self.metrics.count_device_error(device, failure);
        while !self.storage.damage.try_queue_damaged(copy, lost, LOST_MAX) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn is_offline(&self, device: DeviceId) -> Result<bool, AgentError> {
        let reports = self.storage.device_reports().await?;
        let report = reports.iter().find(|report| report.device == device);
        Ok(report.is_none_or(|report| report.state == DeviceState::Gone))
    }
}
