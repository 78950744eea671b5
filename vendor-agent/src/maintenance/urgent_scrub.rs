//! Urgent scrubs. Damage is seldom isolated, so one damaged copy starts a scrub of its device, and the other
//! damaged copies are repaired before a second failure makes them the last ones. The operator can request a
//! scrub of all devices.
//!
//! One task owns the [`State`]. It takes damage and orders from an inbox, saves the state in the data
//! directory before a heartbeat reports it, and runs one short step at a time for each device. A step ends
//! only when the leader has acknowledged the damage that it found, so the saved position never skips
//! unreported damage after a restart.

mod state;

use super::compare::Comparer;
use crate::data_path::read::Reader;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::{DeviceErrorKind, Metrics};
use crate::storage::Storage;
use crate::storage::damage::LOST_MAX;
use crate::storage::local_fat::CopyEntry;
use crate::sync::{Shared, lock};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use state::{KnownDamage, Pass, State, Step, StepEnd};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_model::fat::rows::DeviceState;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::scrub::ScrubReport;

/// The number of copies that one step lists.
const PAGE: usize = 256;
/// A step starts no further copy after this time, so that progress is reported.
const STEP_TIME: Duration = Duration::from_secs(1);
/// How often the position is saved. A restart repeats at most this much work.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How often a step checks whether the leader has acknowledged its damaged copies.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// The pause before an offline device or a failing index is tried again.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);
/// How often a copy is read if compaction keeps moving it.
const READ_ATTEMPTS: usize = 3;
/// A scrub covers this many leases beyond the last heartbeat's, which may be out of date. It skips later
/// ones, because it would never end while clients write faster than it reads.
const LEASE_MARGIN: u64 = 1024;

/// The result of reading the pieces of one copy on one device.
enum VerifyOutcome {
    Intact,
    /// It was deleted, or compaction keeps moving it.
    Skipped,
    Offline,
    Damaged {
        lost: bool,
    },
}

/// Runs the urgent scrubs.
pub(crate) struct UrgentScrubber {
    /// The state that heartbeats report.
    published: Shared<State>,
    /// Bytes per second for all devices together; 0 disables urgent scrubs.
    rate: u64,
    storage: Arc<Storage>,
    membership: Arc<Membership>,
    reader: Arc<Reader>,
    comparer: Arc<Comparer>,
    metrics: Arc<Metrics>,
    report: Arc<Notify>,
}

impl UrgentScrubber {
    /// Resumes the scrubs that are saved in the data directory.
    pub(super) fn load(
        rate: u64,
        storage: &Arc<Storage>,
        membership: &Arc<Membership>,
        reader: &Arc<Reader>,
        comparer: &Arc<Comparer>,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        let saved = lock(&storage.data_dir).scrubs().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot resume urgent scrubs; start one with `ullage admin vendor scrub`");
            None
        });
        Self {
            published: Shared::new(saved.unwrap_or_default()),
            rate,
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            reader: Arc::clone(reader),
            comparer: Arc::clone(comparer),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        }
    }

    /// The progress for the next heartbeat.
    pub(crate) fn state(&self) -> ScrubReport {
        let report = match self.rate {
            0 => ScrubReport::default(),
            _ => lock(&self.published).report(),
        };
        ScrubReport {
            rate: Some(self.rate),
            ..report
        }
    }

    /// Runs urgent scrubs until it is dropped.
    pub(crate) async fn run(&self) {
        if self.rate == 0 {
            return std::future::pending().await;
        }
        while !self.membership.is_ready() {
            sleep(POLL_INTERVAL).await;
        }
        let mut state = lock(&self.published).clone();
        let mut known = KnownDamage::default();
        let (mut steps, mut stepping) = (FuturesUnordered::new(), BTreeSet::new());
        let mut saved = Instant::now();
        loop {
            if self.accept_scrub_request(&mut state) {
                steps.clear();
                stepping.clear();
            }
            self.accept_damage(&mut state, &mut known).await;
            for device in self.storage.fat.take_damaged_devices() {
                state.records_damaged(device, |device| self.new_pass(device));
            }
            let is_due = !state.running.is_empty() && saved.elapsed() >= SAVE_INTERVAL;
            let has_changed = state.differs_beyond_progress(&lock(&self.published));
            if has_changed || is_due {
                self.save_scrubs(state.clone()).await;
                saved = Instant::now();
            }
            lock(&self.published).clone_from(&state);
            if has_changed {
                self.report.notify_one();
            }
            let rate = (self.rate / state.running.len().max(1) as u64).max(1);
            for pass in &state.running {
                if stepping.insert(pass.progress.device) {
                    steps.push(self.scrub_step(*pass, rate));
                }
            }
            tokio::select! {
                biased;
                Some(step) = steps.next(), if !steps.is_empty() => {
                    stepping.remove(&step.device);
                    known.extend(&step.damaged);
                    state.advance(&step, |device| self.new_pass(device));
                }
                () = self.storage.damage.scrubs.work.notified() => {}
            }
        }
    }

    fn new_pass(&self, device: DeviceId) -> Pass {
        let next_lease = self.storage.damage.scrubs.next_lease();
        let end = LeaseId(next_lease.0.saturating_add(LEASE_MARGIN));
        Pass::new(device, self.storage.fat.live_bytes(device), end)
    }

    /// Returns whether the operator's request has restarted all scrubs.
    fn accept_scrub_request(&self, state: &mut State) -> bool {
        let request = self.storage.damage.scrubs.request();
        let is_new = request > state.request;
        if is_new {
            state.start_requested(request, self.storage.fat.devices(), |device| {
                self.new_pass(device)
            });
        }
        is_new
    }

    async fn accept_damage(&self, state: &mut State, known: &mut KnownDamage) {
        let (mut damaged, ordered) = self.storage.damage.scrubs.take_damage();
        if ordered != state.acknowledged {
            damaged.extend(ordered.iter().map(|copy| (*copy, None)));
            state.acknowledged = ordered;
        }
        for (copy, device) in damaged {
            if !known.is_new(copy, Instant::now()) {
                continue;
            }
            let devices = match device {
                Some(device) => BTreeSet::from([device]),
                None => self.devices_of(copy).await,
            };
            for device in devices {
                state.damage_found(device, copy, |device| self.new_pass(device));
            }
        }
    }

    /// The devices that store `copy`: none if it was moved or deleted, and all if the index cannot be read.
    async fn devices_of(&self, copy: CopyId) -> BTreeSet<DeviceId> {
        match self.stored_copy(copy).await {
            Ok(entry) => {
                let pieces = entry.into_iter().flat_map(|entry| entry.pieces);
                pieces.map(|(_, piece)| piece.device).collect()
            }
            Err(error) => {
                tracing::warn!(%copy, %error, "cannot find the device of a damaged copy; scrubbing all devices");
                self.storage.fat.devices()
            }
        }
    }

    async fn stored_copy(&self, copy: CopyId) -> Result<Option<CopyEntry>, AgentError> {
        let entry = self.storage.find(copy).await?;
        Ok(entry.filter(|entry| entry.tombstones.is_empty()))
    }

    async fn save_scrubs(&self, state: State) {
        let saving = self.storage.save(move |data_dir| data_dir.save_scrubs(&state));
        if let Err(error) = saving.await {
            tracing::warn!(%error, "cannot save the state of urgent scrubs; they continue, but may not survive a restart");
        }
    }

    /// Verifies the next copies of `pass` at `rate` bytes per second.
    async fn scrub_step(&self, pass: Pass, rate: u64) -> Step {
        let mut step = Step::new(&pass);
        if let Err(error) = self.verify_page(&pass, rate, &mut step).await {
            tracing::warn!(device = %step.device, %error, "cannot continue the urgent scrub; retrying");
            sleep(RETRY_INTERVAL).await;
        }
        self.wait_until_reported(&step.damaged).await;
        if step.end == StepEnd::Offline {
            if lock(&self.storage.data_dir).lost_devices().contains(&step.device) {
                step.end = StepEnd::Lost;
            } else if pass.progress.offline {
                sleep(RETRY_INTERVAL).await;
            }
        }
        step
    }

    async fn verify_page(&self, pass: &Pass, rate: u64, step: &mut Step) -> Result<(), AgentError> {
        let (started, device) = (Instant::now(), step.device);
        let mut page = self.storage.list(pass.after, PAGE).await?;
        page.retain(|entry| entry.copy.lease < pass.end);
        if page.is_empty() {
            if pass.progress.damage_found {
                self.report_missing_copies().await?;
            }
            step.end = StepEnd::Finished;
        }
        for entry in page {
            let pieces = entry.pieces.iter().filter(|(_, piece)| piece.device == device);
            let bytes: u64 = pieces.map(|(_, piece)| u64::from(piece.bytes)).sum();
            if bytes > 0 && entry.tombstones.is_empty() {
                let due = Duration::from_micros((step.bytes + bytes).saturating_mul(1_000_000) / rate);
                if step.copies > 0 && due.max(started.elapsed()) > STEP_TIME {
                    break;
                }
                sleep_until(started + due).await;
                match self.verify_on_device(device, entry.copy).await? {
                    VerifyOutcome::Intact => step.copies += 1,
                    VerifyOutcome::Skipped => {}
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
                Ok(read) if read < payload_bytes => return Ok(VerifyOutcome::Offline),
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
