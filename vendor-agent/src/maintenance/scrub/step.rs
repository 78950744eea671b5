//! One step of a scrub: verifies the next copies of a device, and reports the damaged ones.

use super::state::{Pass, Step, StepEnd};
use super::{POLL_INTERVAL, Scrubber};
use crate::error::AgentError;
use crate::metrics::DeviceErrorKind;
use crate::storage::damage::LOST_MAX;
use std::time::Duration;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_transport::rate_limiter::RateLimiter;

/// The number of copies that one step lists.
const PAGE: usize = 256;
/// A step starts no further copy after this time, so that progress is reported.
const STEP_TIME: Duration = Duration::from_secs(1);
/// The pause before an offline device or a failing index is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// The pause before each step of a periodic scrub. The rate does not limit pages without copies on the device.
const PERIODIC_STEP_PAUSE: Duration = Duration::from_millis(10);
/// How often a copy is read if compaction keeps moving it.
const READ_ATTEMPTS: usize = 3;

/// The result of reading the pieces of one copy on one device.
enum VerifyOutcome {
    Intact,
    /// It was deleted, or compaction keeps moving it.
    Skipped,
    Offline,
    /// The device is online, but the agent is short of file descriptors or memory.
    Postponed,
    Damaged {
        lost: bool,
    },
}

impl Scrubber {
    /// Verifies the next copies of `pass` at `rate` bytes per second.
    pub(super) async fn scrub_step(&self, pass: Pass, rate: u64) -> Step {
        let mut step = Step::new(&pass);
        if let Err(error) = self.verify_page(&pass, rate, &mut step).await {
            tracing::warn!(device = %step.device, %error, "cannot continue the scrub; retrying");
            sleep(RETRY_INTERVAL).await;
        }
        self.wait_until_reported(&step.damaged).await;
        if step.end == StepEnd::Offline {
            if pass.is_urgent() && self.storage.data_dir.lock().lost_devices().contains(&step.device) {
                step.end = StepEnd::Lost;
            } else if pass.progress.offline {
                sleep(RETRY_INTERVAL).await;
            }
        }
        step
    }

    async fn verify_page(&self, pass: &Pass, rate: u64, step: &mut Step) -> Result<(), AgentError> {
        let (started, device) = (Instant::now(), step.device);
        if !pass.is_urgent() {
            sleep(PERIODIC_STEP_PAUSE).await;
        }
        let mut page = self.storage.list(pass.after, PAGE).await?;
        page.retain(|entry| entry.copy.lease < pass.end);
        if page.is_empty() {
            if pass.progress.damage_found {
                self.report_missing_copies().await?;
            }
            step.end = StepEnd::Finished;
        }
        // It is never refilled, so its delay counts from the start of the step.
        let mut limiter = RateLimiter::full(rate, Duration::ZERO);
        for entry in page {
            let pieces = entry.pieces.iter().filter(|(_, piece)| piece.device == device);
            let bytes: u64 = pieces.map(|(_, piece)| u64::from(piece.bytes)).sum();
            if bytes > 0 && entry.tombstones.is_empty() {
                limiter.charge(bytes);
                let due = limiter.delay();
                if step.copies > 0 && due.max(started.elapsed()) > STEP_TIME {
                    break;
                }
                sleep_until(started + due).await;
                match self.verify_on_device(device, entry.copy).await? {
                    VerifyOutcome::Intact => step.copies += 1,
                    VerifyOutcome::Skipped => {}
                    VerifyOutcome::Postponed => {
                        sleep(RETRY_INTERVAL).await;
                        break;
                    }
                    VerifyOutcome::Offline => {
                        step.end = StepEnd::Offline;
                        break;
                    }
                    VerifyOutcome::Damaged { lost } => {
                        self.report_scrubbed_damage(device, entry.copy, lost).await;
                        step.copies += 1;
                        step.damaged.push(entry.copy);
                    }
                }
                step.bytes += bytes;
            }
            step.after = Some(entry.copy);
        }
        Ok(())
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
        let failure = if lost {
            DeviceErrorKind::Read
        } else {
            DeviceErrorKind::Damaged
        };
        self.metrics.count_device_error(device, failure);
        while !self.storage.damage.try_queue_damaged(copy, lost, LOST_MAX) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn verify_on_device(&self, device: DeviceId, copy: CopyId) -> Result<VerifyOutcome, AgentError> {
        for _ in 0..READ_ATTEMPTS {
            let Some(entry) = self.stored_copy(copy).await? else {
                break;
            };
            let mut part = entry.clone();
            part.pieces.retain(|(_, piece)| piece.device == device);
            let headers = part
                .pieces
                .iter()
                .map(|(first, piece)| piece.header(copy, *first));
            let payload_bytes: u64 = headers.map(|header| header.payload_bytes()).sum();
            let lost = match self.reader.verify_copy(&part).await {
                Ok(read) if read < payload_bytes => {
                    return Ok(match self.is_offline(device).await? {
                        true => VerifyOutcome::Offline,
                        false => VerifyOutcome::Postponed,
                    });
                }
                Ok(_) => return Ok(VerifyOutcome::Intact),
                Err((_, lost)) => lost,
            };
            if self.stored_copy(copy).await? != Some(entry) {
                continue;
            }
            // Reads also fail on a mount that has just disappeared, and its copies may be intact when it
            // returns.
            if lost && self.is_offline(device).await? {
                return Ok(VerifyOutcome::Offline);
            }
            return Ok(VerifyOutcome::Damaged { lost });
        }
        Ok(VerifyOutcome::Skipped)
    }

    async fn is_offline(&self, device: DeviceId) -> Result<bool, AgentError> {
        let reports = self.storage.device_reports().await?;
        let report = reports.iter().find(|report| report.device == device);
        Ok(report.is_none_or(|report| report.state == DeviceState::Gone))
    }
}
