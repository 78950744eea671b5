//! The scrubber, which rereads and verifies the copies of each device.
//!
//! A device has at most one scrub at a time. A *periodic* scrub starts when the device's [`schedule`] says so.
//! An *urgent* scrub replaces it and reads faster. Damage is seldom isolated, so one damaged copy starts an
//! urgent scrub of its device, and the other damaged copies are repaired before a second failure makes them the
//! last ones. The operator can request an urgent scrub of all devices.
//!
//! One task owns the [`State`]. It takes damage and orders from an inbox, saves the state in the data
//! directory before a heartbeat reports it, and runs one short step at a time for each device. A step ends
//! only when the leader has acknowledged the damage that it found, so the saved position never skips
//! unreported damage after a restart.

mod schedule;
mod state;
mod step;

use super::compare::Comparer;
use crate::data_path::read::Reader;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::local_fat::CopyEntry;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use state::{KnownDamage, Pass, State, Step, StepEnd};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_protocol::repair::ScrubState;
use ullage_protocol::scrub::{ScrubAges, ScrubReport};
use ullage_transport::credentials::WallClock;

/// How often the schedule is checked, unless the pause between scrubs is shorter.
const SCHEDULE_INTERVAL: Duration = Duration::from_secs(60);
/// How often the position is saved. A restart repeats at most this much work.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How often a step checks whether the leader has acknowledged its damaged copies.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A scrub covers this many leases beyond the last heartbeat's, which may be out of date. It skips later
/// ones, because it would never end while clients write faster than it reads.
const LEASE_MARGIN: u64 = 1024;

pub(super) struct ScrubTiming {
    /// Bytes per second for all periodic scrubs together; 0 disables them.
    pub(super) periodic_rate: u64,
    /// Bytes per second for all urgent scrubs together; 0 disables them.
    pub(super) urgent_rate: u64,
    /// The time between the end of a device's scrub and the start of its next periodic one.
    pub(super) pause: Duration,
    pub(super) wall: WallClock,
}

impl ScrubTiming {
    fn rate_for(&self, pass: &Pass) -> u64 {
        if pass.is_urgent() {
            self.urgent_rate
        } else {
            self.periodic_rate
        }
    }

    fn now_s(&self) -> u64 {
        (self.wall)()
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_secs()
    }
}

pub(crate) struct Scrubber {
    /// The state that heartbeats report.
    published: Mutex<State>,
    timing: ScrubTiming,
    storage: Arc<Storage>,
    membership: Arc<Membership>,
    reader: Arc<Reader>,
    comparer: Arc<Comparer>,
    metrics: Arc<Metrics>,
    report: Arc<Notify>,
}

impl Scrubber {
    /// Resumes the scrubs that are saved in the data directory.
    pub(super) fn load(
        timing: ScrubTiming,
        storage: &Arc<Storage>,
        membership: &Arc<Membership>,
        reader: &Arc<Reader>,
        comparer: &Arc<Comparer>,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        let saved = storage.data_dir.lock().scrubs().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot resume scrubs; periodic scrubs start again from the beginning");
            Some(State::after_loss())
        });
        let mut state: State = saved.unwrap_or_default();
        state.running.retain(|pass| timing.rate_for(pass) > 0);
        Self {
            published: Mutex::new(state),
            timing,
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            reader: Arc::clone(reader),
            comparer: Arc::clone(comparer),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        }
    }

    /// The urgent scrubs, for the next heartbeat.
    pub(crate) fn urgent_scrubs(&self) -> ScrubReport {
        let report = match self.timing.urgent_rate {
            0 => ScrubReport::default(),
            _ => self.published.lock().report(),
        };
        ScrubReport {
            rate: Some(self.timing.urgent_rate),
            ..report
        }
    }

    pub(crate) fn ages(&self) -> ScrubAges {
        self.published.lock().ages(self.timing.now_s())
    }

    /// The progress of the vendor as a whole.
    pub(crate) fn summary(&self) -> ScrubState {
        let ages = self.ages();
        let is_complete = ages.devices.iter().all(|age| age.was_scrubbed);
        let state = self.published.lock();
        ScrubState {
            finished_ago_s: ages.oldest_s().filter(|_| is_complete),
            copies: state.running.iter().map(|pass| pass.progress.copies).sum(),
        }
    }

    /// Runs scrubs until it is dropped.
    pub(crate) async fn run(&self) {
        while !self.membership.is_ready() {
            sleep(POLL_INTERVAL).await;
        }
        let mut state = self.published.lock().clone();
        let mut known = KnownDamage::default();
        let mut steps = FuturesUnordered::new();
        // For each device with a step in `steps`, whether that step is urgent.
        let mut stepping = BTreeMap::new();
        let mut saved = Instant::now();
        let mut next_schedule_check = Instant::now();
        loop {
            let mut has_restarted = false;
            if self.timing.urgent_rate > 0 {
                has_restarted = self.accept_scrub_request(&mut state);
                self.accept_damage(&mut state, &mut known).await;
            }
            if Instant::now() >= next_schedule_check {
                self.start_due_scrubs(&mut state);
                next_schedule_check = Instant::now() + SCHEDULE_INTERVAL.min(self.timing.pause);
            }
            // A step of a replaced scrub would move its successor past copies that it has not read.
            has_restarted |= state
                .running
                .iter()
                .any(|pass| stepping.get(&pass.progress.device) == Some(&!pass.is_urgent()));
            if has_restarted {
                steps.clear();
                stepping.clear();
            }
            self.publish(&state, &mut saved).await;
            for pass in &state.running {
                if stepping.insert(pass.progress.device, pass.is_urgent()).is_none() {
                    let rate = self.timing.rate_for(pass) / state.sharing_rate_with(pass);
                    steps.push(self.scrub_step(*pass, rate.max(1)));
                }
            }
            tokio::select! {
                biased;
                Some(step) = steps.next(), if !steps.is_empty() => {
                    stepping.remove(&step.device);
                    self.complete_step(&mut state, &mut known, &step);
                }
                // Every heartbeat response notifies this, so the schedule needs no timer.
                () = self.storage.damage.scrubs.work.notified() => {}
            }
        }
    }

    fn start_due_scrubs(&self, state: &mut State) {
        let devices = self.storage.fat.devices();
        let now_s = self.timing.now_s();
        state.schedule.track(&devices, now_s);
        if self.timing.periodic_rate == 0 {
            return;
        }
        let due = if std::mem::take(&mut state.was_lost) {
            devices
        } else {
            state.schedule.due(now_s, self.timing.pause.as_secs())
        };
        for device in due {
            state.start_periodic(device, |device| self.new_pass(device));
        }
    }

    async fn publish(&self, state: &State, saved: &mut Instant) {
        let (has_changed, has_new_dates) = {
            let published = self.published.lock();
            (
                state.differs_beyond_progress(&published),
                state.schedule != published.schedule,
            )
        };
        let is_advancing = state.running.iter().any(|pass| !pass.progress.offline);
        if has_changed || has_new_dates || (is_advancing && saved.elapsed() >= SAVE_INTERVAL) {
            self.save_scrubs(state.clone()).await;
            *saved = Instant::now();
        }
        self.published.lock().clone_from(state);
        if has_changed {
            self.report.notify_one();
        }
    }

    fn complete_step(&self, state: &mut State, known: &mut KnownDamage, step: &Step) {
        if state.urgent_pass(step.device).is_some() {
            known.extend(&step.damaged);
        } else {
            for copy in &step.damaged {
                tracing::warn!(device = %step.device, %copy, "copy is damaged");
                self.storage.damage.scrubs.damage_found(*copy, Some(step.device));
            }
        }
        if step.end == StepEnd::Finished {
            state.schedule.record_completion(step.device, self.timing.now_s());
        }
        state.advance(step, |device| self.new_pass(device));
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
        for device in self.storage.fat.take_damaged_devices() {
            state.records_damaged(device, |device| self.new_pass(device));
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
            tracing::warn!(%error, "cannot save the state of scrubs; they continue, but may not survive a restart");
        }
    }
}
