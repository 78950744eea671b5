//! Urgent scrubs. Damage seldom comes alone, so one damaged copy starts a scrub of its device, and the other damaged
//! copies are repaired before a second failure makes them the last ones. The operator can request a scrub of all devices.
//!
//! One task owns the [`State`]. It takes damage and orders from an inbox, saves the state in the data directory before a
//! heartbeat reports it, and runs one short step at a time for each device. A step ends only when the leader has
//! acknowledged the damage that it found, so the saved position never skips unreported damage after a restart.

mod state;

use crate::agent::Agent;
use crate::device::data_dir::DataDir;
use crate::error::AgentError;
use crate::heartbeat::DAMAGED_MAX;
use crate::local_fat::CopyEntry;
use crate::lost::LOST_MAX;
use crate::metrics::Failure;
use crate::sync::{Shared, lock};
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use state::{KnownDamage, Pass, State, Step, StepEnd};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep, sleep_until};
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_model::wire::agent::DeviceState;
use ullage_model::wire::scrub::{DAMAGED_PER_ORDER, ScrubOrders, ScrubReport};

/// Copies that one step lists.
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
/// A scrub covers this many leases beyond the last heartbeat's, which may be out of date. It skips later ones, because
/// it would never end while clients write faster than it reads.
const LEASE_MARGIN: u64 = 1024;

/// What the rest of the agent shares with the scrub task.
pub(crate) struct UrgentScrubs {
    inbox: Shared<Inbox>,
    work: Notify,
    published: Shared<State>,
}

#[derive(Default)]
struct Inbox {
    /// Damaged copies, with the device if it is known.
    damaged: BTreeSet<(CopyId, Option<DeviceId>)>,
    orders: ScrubOrders,
    /// No lease at or above this existed at the last heartbeat.
    next_lease: LeaseId,
}

impl UrgentScrubs {
    /// Resumes the scrubs that are saved in `data_dir`.
    pub(crate) fn load(data_dir: &DataDir) -> Self {
        let saved = data_dir.scrubs().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot resume urgent scrubs; start one with `ullage admin vendor scrub`");
            None
        });
        Self {
            inbox: Shared::default(),
            work: Notify::new(),
            published: Shared::new(saved.unwrap_or_default()),
        }
    }

    /// Starts a scrub of `device`, or of all devices that store a piece of `copy`, unless the damage is already known.
    pub(crate) fn damage_found(&self, copy: CopyId, device: Option<DeviceId>) {
        let mut inbox = lock(&self.inbox);
        if inbox.damaged.len() < DAMAGED_MAX {
            inbox.damaged.insert((copy, device));
        }
        self.work.notify_one();
    }

    /// Takes the leader's orders from a heartbeat response.
    pub(crate) fn ordered(&self, mut orders: ScrubOrders, next_lease: LeaseId) {
        orders.damaged.truncate(DAMAGED_PER_ORDER);
        let mut inbox = lock(&self.inbox);
        inbox.next_lease = next_lease;
        inbox.orders = orders;
        // Also without new orders: a device that has returned may have damaged records.
        self.work.notify_one();
    }

    /// The report for a heartbeat of an agent whose `urgent_scrub_rate` is `rate`.
    pub(crate) fn report(&self, rate: u64) -> ScrubReport {
        let report = match rate {
            0 => ScrubReport::default(),
            _ => lock(&self.published).report(),
        };
        ScrubReport {
            rate: Some(rate),
            ..report
        }
    }
}

/// The result of reading the pieces of one copy on one device.
enum Verified {
    Intact,
    /// It was deleted, or compaction keeps moving it.
    Skipped,
    Offline,
    Damaged {
        lost: bool,
    },
}

impl Agent {
    /// Runs urgent scrubs until it is dropped.
    pub(crate) async fn run_urgent_scrubs(self: &Arc<Self>) {
        if self.config.urgent_scrub_rate == 0 {
            return std::future::pending().await;
        }
        while !self.is_ready() {
            sleep(POLL_INTERVAL).await;
        }
        let scrubs = &self.urgent_scrubs;
        let mut state = lock(&scrubs.published).clone();
        let mut known = KnownDamage::default();
        let (mut steps, mut stepping) = (FuturesUnordered::new(), BTreeSet::new());
        let mut saved = Instant::now();
        loop {
            if self.accept_scrub_request(&mut state) {
                steps.clear();
                stepping.clear();
            }
            self.accept_damage(&mut state, &mut known).await;
            for device in self.fat.take_damaged_devices() {
                state.records_damaged(device, |device| self.new_pass(device));
            }
            let is_due = !state.running.is_empty() && saved.elapsed() >= SAVE_INTERVAL;
            let has_changed = state.differs_beyond_progress(&lock(&scrubs.published));
            if has_changed || is_due {
                self.save_scrubs(state.clone()).await;
                saved = Instant::now();
            }
            lock(&scrubs.published).clone_from(&state);
            if has_changed {
                self.report.notify_one();
            }
            let rate = (self.config.urgent_scrub_rate / state.running.len().max(1) as u64).max(1);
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
                () = scrubs.work.notified() => {}
            }
        }
    }

    fn new_pass(&self, device: DeviceId) -> Pass {
        let next_lease = lock(&self.urgent_scrubs.inbox).next_lease;
        let end = LeaseId(next_lease.0.saturating_add(LEASE_MARGIN));
        Pass::new(device, self.fat.live_bytes(device), end)
    }

    /// Returns whether the operator's request has restarted all scrubs.
    fn accept_scrub_request(&self, state: &mut State) -> bool {
        let request = lock(&self.urgent_scrubs.inbox).orders.request;
        let is_new = request > state.request;
        if is_new {
            state.start_requested(request, self.fat.devices(), |device| self.new_pass(device));
        }
        is_new
    }

    async fn accept_damage(&self, state: &mut State, known: &mut KnownDamage) {
        let (mut damaged, ordered) = {
            let mut inbox = lock(&self.urgent_scrubs.inbox);
            (std::mem::take(&mut inbox.damaged), inbox.orders.damaged.clone())
        };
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
                self.fat.devices()
            }
        }
    }

    async fn stored_copy(&self, copy: CopyId) -> Result<Option<CopyEntry>, AgentError> {
        let entry = self.lookup(copy).await;
        let entry = entry.map_err(|error| AgentError::Index(error.to_string()))?;
        Ok(entry.filter(|entry| entry.erased.is_empty()))
    }

    async fn save_scrubs(self: &Arc<Self>, state: State) {
        let agent = Arc::clone(self);
        let save = move || lock(&agent.data_dir).save_scrubs(&state);
        if let Err(error) = self.workers.blocking(save).await.and_then(|saved| saved) {
            tracing::warn!(%error, "cannot save the state of urgent scrubs; they continue, but may not survive a restart");
        }
    }

    /// Verifies the next copies of `pass` at `rate` bytes per second.
    async fn scrub_step(self: &Arc<Self>, pass: Pass, rate: u64) -> Step {
        let mut step = Step::new(&pass);
        if let Err(error) = self.verify_page(&pass, rate, &mut step).await {
            tracing::warn!(device = %step.device, %error, "cannot continue the urgent scrub; retrying");
            sleep(RETRY_INTERVAL).await;
        }
        self.wait_until_reported(&step.damaged).await;
        if step.end == StepEnd::Offline {
            if lock(&self.data_dir).lost_devices().contains(&step.device) {
                step.end = StepEnd::Lost;
            } else if pass.progress.offline {
                sleep(RETRY_INTERVAL).await;
            }
        }
        step
    }

    async fn verify_page(
        self: &Arc<Self>,
        pass: &Pass,
        rate: u64,
        step: &mut Step,
    ) -> Result<(), AgentError> {
        let (started, device) = (Instant::now(), step.device);
        let (fat, after) = (Arc::clone(&self.fat), pass.after);
        let mut page = self.workers.blocking(move || fat.list(after, PAGE)).await??;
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
            if bytes > 0 && entry.erased.is_empty() {
                let due = Duration::from_micros((step.bytes + bytes).saturating_mul(1_000_000) / rate);
                if step.copies > 0 && due.max(started.elapsed()) > STEP_TIME {
                    break;
                }
                sleep_until(started + due).await;
                match self.verify_on_device(device, entry.copy).await? {
                    Verified::Intact => step.copies += 1,
                    Verified::Skipped => {}
                    Verified::Offline => {
                        step.end = StepEnd::Offline;
                        break;
                    }
                    Verified::Damaged { lost } => {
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

    /// A record whose header is damaged drops out of the index when the device is replayed after a crash. The scrub reads
    /// only what the index lists, so such copies are found by comparing the index with the FAT.
    async fn report_missing_copies(self: &Arc<Self>) -> Result<(), AgentError> {
        let compared = self.compare_once().await?;
        if let Some(missing) = compared
            .map(|compared| compared.missing)
            .filter(|missing| *missing > 0)
        {
            tracing::warn!(
                missing,
                "the urgent scrub found that copies are missing from the index"
            );
            let pending: Vec<CopyId> = lock(&self.damaged).keys().copied().collect();
            self.wait_until_reported(&pending).await;
        }
        Ok(())
    }

    async fn wait_until_reported(&self, copies: &[CopyId]) {
        while copies.iter().any(|copy| lock(&self.damaged).contains_key(copy)) {
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Unlike [`Agent::note_failed`], this starts no scrub, and waits instead of dropping the copy if the report is full.
    async fn report_scrubbed_damage(&self, device: DeviceId, copy: CopyId, lost: bool) {
        let failure = if lost { Failure::Read } else { Failure::Damaged };
        self.metrics.device_failed(device, failure);
        while !self.remember_damaged(copy, lost, LOST_MAX) {
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn verify_on_device(
        self: &Arc<Self>,
        device: DeviceId,
        copy: CopyId,
    ) -> Result<Verified, AgentError> {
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
            let lost = match self.verify_copy(&part).await {
                Ok(read) if read < payload_bytes => return Ok(Verified::Offline),
                Ok(_) => return Ok(Verified::Intact),
                Err((_, lost)) => lost,
            };
            if self.stored_copy(copy).await? != Some(entry) {
                continue;
            }
            // Reads also fail on a mount that has just gone, and its copies may be intact when it returns.
            if lost && self.is_offline(device).await? {
                return Ok(Verified::Offline);
            }
            return Ok(Verified::Damaged { lost });
        }
        Ok(Verified::Skipped)
    }

    async fn is_offline(self: &Arc<Self>, device: DeviceId) -> Result<bool, AgentError> {
        let agent = Arc::clone(self);
        let reports = self.workers.blocking(move || agent.devices.reports()).await?;
        let report = reports.iter().find(|report| report.device == device);
        Ok(report.is_none_or(|report| report.state == DeviceState::Gone))
    }
}
