//! The scrubber, which rereads and verifies the copies of each device.
//!
//! A device has at most one scrub at a time. A *periodic* scrub starts when the device's [`schedule`] says so.
//! Unless the operator has set a rate, it reads in one burst a day, so that the disk can sleep in between.
//! An *urgent* scrub replaces it and never rests. Damage is seldom isolated, so one damaged copy starts an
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
mod verify;

use super::compare::Comparer;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::metrics::Metrics;
use crate::storage::Storage;
use crate::storage::local_fat::CopyEntry;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use parking_lot::Mutex;
use state::{Cursor, KnownDamage, Pass, State, Step, StepEnd};
use std::collections::{BTreeMap, VecDeque};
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
/// The default limit for one device, in bytes per second. A spinning disk is no faster, and an SSD would use a
/// whole core without it.
const DEVICE_RATE: u64 = 256 * 1024 * 1024;
/// The default limit is raised if a daily burst would take longer than this.
const BURST_TIME_MAX_S: u64 = 6 * 3600;

pub(super) struct ScrubTiming {
    /// Bytes per second for all periodic scrubs together; 0 disables them.
    pub(super) periodic_rate: Option<u64>,
    /// Bytes per second for all urgent scrubs together; 0 disables them.
    pub(super) urgent_rate: Option<u64>,
    /// The time between the end of a device's scrub and the start of its next periodic one.
    pub(super) pause: Duration,
    pub(super) wall: WallClock,
}

impl ScrubTiming {
    /// Returns the bytes per second for the next step of `pass`, or `None` until its next burst.
    fn step_rate(&self, state: &State, pass: &Pass) -> Option<u64> {
        match self.rate_for(pass) {
            Some(shared) => Some((shared / state.sharing_rate_with(pass)).max(1)),
            None if !pass.is_urgent() && !pass.progress.offline && pass.is_ahead(self.now_s()) => None,
            None => Some(DEVICE_RATE.max(pass.burst_bytes() / BURST_TIME_MAX_S)),
        }
    }

    fn rate_for(&self, pass: &Pass) -> Option<u64> {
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

/// The last write of the state.
struct Saved {
    at: Instant,
    running: Vec<Pass>,
}

pub(crate) struct Scrubber {
    /// The state that heartbeats report.
    published: Mutex<State>,
    timing: ScrubTiming,
    storage: Arc<Storage>,
    membership: Arc<Membership>,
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
        comparer: &Arc<Comparer>,
        metrics: &Arc<Metrics>,
        report: &Arc<Notify>,
    ) -> Self {
        let saved = storage.data_dir.lock().scrubs().unwrap_or_else(|error| {
            tracing::error!(%error, "cannot resume scrubs; periodic scrubs start again from the beginning");
            Some(State::after_loss())
        });
        let mut state: State = saved.unwrap_or_default();
        state.running.retain(|pass| timing.rate_for(pass) != Some(0));
        for pass in &mut state.running {
            pass.upgrade(timing.now_s());
        }
        Self {
            published: Mutex::new(state),
            timing,
            storage: Arc::clone(storage),
            membership: Arc::clone(membership),
            comparer: Arc::clone(comparer),
            metrics: Arc::clone(metrics),
            report: Arc::clone(report),
        }
    }

    /// The urgent scrubs, for the next heartbeat.
    pub(crate) fn urgent_scrubs(&self) -> ScrubReport {
        let report = match self.timing.urgent_rate {
            Some(0) => ScrubReport::default(),
            _ => self.published.lock().report(),
        };
        ScrubReport {
            rate: Some(self.timing.urgent_rate.unwrap_or(DEVICE_RATE)),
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
        let mut finished: VecDeque<Step> = VecDeque::new();
        // For each device with a step in `steps` or `finished`, whether that step is urgent.
        let mut stepping = BTreeMap::new();
        // The successor of this step need not list the same segment again.
        let mut previous: Option<Step> = None;
        let mut saved = Saved {
            at: Instant::now(),
            running: state.running.clone(),
        };
        let mut next_schedule_check: Option<Instant> = None;
        loop {
            let mut has_restarted = false;
            if self.timing.urgent_rate != Some(0) {
                has_restarted = self.accept_scrub_request(&mut state);
                let accepting = self.accept_damage(&mut state, &mut known);
                run_beside_steps(accepting, &mut steps, &mut finished).await;
            }
            if next_schedule_check.is_none_or(|due| Instant::now() >= due) {
                self.start_due_scrubs(&mut state, next_schedule_check.is_none());
                next_schedule_check = Some(Instant::now() + SCHEDULE_INTERVAL.min(self.timing.pause));
            }
            // A step of a replaced scrub would move its successor past copies that it has not read.
            has_restarted |= state
                .running
                .iter()
                .any(|pass| stepping.get(&pass.progress.device) == Some(&!pass.is_urgent()));
            if has_restarted {
                steps.clear();
                finished.clear();
                stepping.clear();
            }
            run_beside_steps(self.publish(&state, &mut saved), &mut steps, &mut finished).await;
            for pass in &state.running {
                if let Some(rate) = self.timing.step_rate(&state, pass)
                    && stepping.insert(pass.progress.device, pass.is_urgent()).is_none()
                {
                    steps.push(self.scrub_step(*pass, rate, previous.take_if(|step| pass.continues(step))));
                }
            }
            if finished.is_empty() {
                tokio::select! {
                    biased;
                    Some(step) = steps.next(), if !steps.is_empty() => finished.push_back(step),
                    // Every heartbeat response notifies this, so the schedule needs no timer.
                    () = self.storage.damage.scrubs.work.notified() => {}
                }
            }
            previous = finished.pop_front();
            if let Some(step) = &previous {
                stepping.remove(&step.device);
                self.complete_step(&mut state, &mut known, step);
            }
        }
    }

    fn start_due_scrubs(&self, state: &mut State, is_first_check: bool) {
        let devices = self.storage.fat.devices();
        let now_s = self.timing.now_s();
        // A device that was empty for a while has only new data, to which its old date does not apply.
        let recorded = |device| {
            self.storage
                .devices
                .get(device)
                .ok()
                .filter(|_| is_first_check)?
                .device
                .recorded_scrub_s()
        };
        state.schedule.track(&devices, now_s, recorded);
        if self.timing.periodic_rate == Some(0) {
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

    async fn publish(&self, state: &State, saved: &mut Saved) {
        let (has_changed, has_new_dates) = {
            let published = self.published.lock();
            (
                state.differs_beyond_progress(&published),
                state.schedule != published.schedule,
            )
        };
        let has_advanced = state.running != saved.running;
        if has_changed || has_new_dates || (has_advanced && saved.at.elapsed() >= SAVE_INTERVAL) {
            self.save_scrubs(state.clone()).await;
            saved.at = Instant::now();
            saved.running.clone_from(&state.running);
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
        Pass::new(
            device,
            self.storage.fat.live_bytes(device),
            end,
            self.timing.now_s(),
        )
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
            let mut places = self.places_of(copy).await;
            if let Some(device) = device {
                places = BTreeMap::from([(device, places.remove(&device).unwrap_or_default())]);
            }
            for (device, at) in places {
                state.damage_found(device, copy, at, |device| self.new_pass(device));
            }
        }
        for device in self.storage.fat.take_damaged_devices() {
            state.records_damaged(device, |device| self.new_pass(device));
        }
    }

    /// Where `copy` is stored: nowhere if it was moved or deleted, and on all devices if the index cannot be read.
    async fn places_of(&self, copy: CopyId) -> BTreeMap<DeviceId, Cursor> {
        match self.stored_copy(copy).await {
            Ok(entry) => {
                let pieces = entry.into_iter().flat_map(|entry| entry.pieces);
                pieces
                    .map(|(_, piece)| (piece.device, piece.location().into()))
                    .collect()
            }
            Err(error) => {
                tracing::warn!(%copy, %error, "cannot find the device of a damaged copy; scrubbing all devices");
                let devices = self.storage.fat.devices().into_iter();
                devices.map(|device| (device, Cursor::default())).collect()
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

/// Keeps polling `steps` until `work` is done. A step that is not polled would keep its device's turn, so a slow data
/// directory would stall repair.
async fn run_beside_steps<T>(
    work: impl Future<Output = ()>,
    steps: &mut FuturesUnordered<impl Future<Output = T>>,
    finished: &mut VecDeque<T>,
) {
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            biased;
            () = &mut work => return,
            Some(step) = steps.next(), if !steps.is_empty() => finished.push_back(step),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{Duration, FuturesUnordered, VecDeque, run_beside_steps, sleep};
    use crate::storage::device::time_share::{Priority, TimeShare};

    #[tokio::test(start_paused = true)]
    async fn step_releases_its_turn_during_a_slow_save() {
        let share = TimeShare::default();
        let turn = share.turn(Priority::Routine).await;
        let (mut steps, mut finished) = (FuturesUnordered::new(), VecDeque::new());
        steps.push(async move {
            sleep(Duration::from_secs(1)).await;
            drop(turn);
            7_u8
        });
        run_beside_steps(sleep(Duration::from_secs(60)), &mut steps, &mut finished).await;
        assert_eq!(finished, [7]);
    }
}
