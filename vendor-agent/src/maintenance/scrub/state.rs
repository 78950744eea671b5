//! The running scrubs and their progress. This module does no I/O.
//!
//! A scrub reads the copies of its device in the order of their records. New damage ahead of an urgent scrub
//! needs no action, because the scrub will reach it. New damage behind it shows that the device is
//! deteriorating, so one more scrub follows. Damage that is already known starts nothing: a copy that cannot
//! be repaired would otherwise trigger a scrub each time a client reads it.

use super::schedule::Schedule;
use super::verify::{LiveRecord, Window};
use crate::storage::device::Location;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::ids::{CopyId, DeviceId, LeaseId};
use ullage_model::limits::DEVICES_PER_VENDOR;
use ullage_protocol::scrub::{DeviceScrub, SCRUB_DAYS_MAX, ScrubAge, ScrubAges, ScrubReport};

/// The maximum number of damaged copies that are remembered.
const KNOWN_MAX: usize = 65_536;
/// When the limit is reached, the set is cleared, but at most once in this interval, because each clearing
/// may start a scrub.
const OVERFLOW_PAUSE: Duration = Duration::from_secs(3600);
const DAY_S: u64 = 86_400;
/// The number of daily bursts in a periodic scrub. With the default pause, a device is scrubbed every two weeks.
const BURSTS: u64 = SCRUB_DAYS_MAX - 1;
/// A smaller burst is not worth waking a disk for. This takes a spinning disk about 8 minutes.
const BURST_BYTES_MIN: u64 = 64 << 30;

/// The position of a record on its device.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) segment: u64,
    offset: u32,
}

impl Cursor {
    pub(super) fn after_segment(segment: u64) -> Self {
        Self {
            segment: segment.saturating_add(1),
            offset: 0,
        }
    }
}

impl From<Location> for Cursor {
    fn from(Location { segment, offset, .. }: Location) -> Self {
        Self { segment, offset }
    }
}

/// The scrub of one device.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pass {
    pub(super) progress: DeviceScrub,
    /// The records before this are verified, and the leader knows which of them are damaged.
    #[serde(default)]
    next: Cursor,
    /// By the wall clock. Earlier releases write neither this nor `next`.
    #[serde(default)]
    started_s: u64,
    /// Copies under this and later leases were written after the start, and are skipped.
    pub(super) end: LeaseId,
    /// Another scrub follows this one.
    repeat: bool,
}

impl Pass {
    pub(super) fn new(device: DeviceId, total_bytes: u64, end: LeaseId, started_s: u64) -> Self {
        Self {
            progress: DeviceScrub {
                device,
                total_bytes,
                ..DeviceScrub::default()
            },
            next: Cursor::default(),
            started_s,
            end,
            repeat: false,
        }
    }

    /// Restarts a scrub that an earlier release has saved, because that release read in another order.
    pub(super) fn upgrade(&mut self, now_s: u64) {
        if self.started_s == 0 {
            self.started_s = now_s;
            self.progress.copies = 0;
            self.progress.bytes = 0;
        }
    }

    /// The amount that must be read each day to finish in time.
    pub(super) fn burst_bytes(&self) -> u64 {
        self.progress.total_bytes.div_ceil(BURSTS).max(BURST_BYTES_MIN)
    }

    /// Whether the bursts up to today's are complete. The last one has no limit, because the data may have grown.
    pub(super) fn is_ahead(&self, now_s: u64) -> bool {
        // A start in the future comes from a wrong clock, and must not suspend the scrub.
        let bursts = now_s
            .checked_sub(self.started_s)
            .map_or(BURSTS, |age_s| age_s / DAY_S + 1);
        bursts < BURSTS && self.progress.bytes >= self.burst_bytes().saturating_mul(bursts)
    }

    /// Whether this scrub has advanced exactly to the end of `step`.
    pub(super) fn continues(&self, step: &Step) -> bool {
        self.progress.device == step.device && self.next == step.next
    }

    pub(super) fn is_urgent(&self) -> bool {
        self.progress.requested || self.progress.damage_found
    }
}

/// Why a step ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StepEnd {
    /// Further copies may follow.
    More,
    /// No copy is left.
    Finished,
    /// The device is offline.
    Offline,
    /// The copies of the device were reported lost. They are all verified if it returns.
    Lost,
}

/// What one step of a scrub did.
#[derive(Debug)]
pub(super) struct Step {
    pub(super) device: DeviceId,
    pub(super) next: Cursor,
    /// The records from `next` to the end of its segment, if they have been listed.
    pub(super) listed: VecDeque<LiveRecord>,
    pub(super) window: Window,
    pub(super) copies: u64,
    pub(super) bytes: u64,
    pub(super) damaged: Vec<CopyId>,
    pub(super) end: StepEnd,
}

impl Step {
    pub(super) fn new(pass: &Pass) -> Self {
        Self {
            device: pass.progress.device,
            next: pass.next,
            listed: VecDeque::new(),
            window: Window::default(),
            copies: 0,
            bytes: 0,
            damaged: Vec::new(),
            end: StepEnd::More,
        }
    }
}

/// The content of the file `scrubs` in the data directory. The fields are described at [`ScrubReport`].
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct State {
    pub(super) request: u64,
    pub(super) running: Vec<Pass>,
    completed: Vec<DeviceScrub>,
    #[serde(skip)]
    pub(super) acknowledged: Vec<CopyId>,
    /// Earlier releases do not write this.
    #[serde(default)]
    pub(super) schedule: Schedule,
    /// The file could not be read, so any device may be overdue.
    #[serde(skip)]
    pub(super) was_lost: bool,
}

impl State {
    pub(super) fn after_loss() -> Self {
        Self {
            was_lost: true,
            ..Self::default()
        }
    }

    /// Omits the devices whose scrub waits for their return, because they are reported as failed.
    pub(super) fn ages(&self, now_s: u64) -> ScrubAges {
        let online = self.schedule.ages(now_s).filter_map(|age| {
            let Some(pass) = self
                .running
                .iter()
                .find(|pass| pass.progress.device == age.device)
            else {
                return Some(age);
            };
            let is_late = now_s.saturating_sub(pass.started_s) > SCRUB_DAYS_MAX * DAY_S;
            (!pass.progress.offline).then_some(ScrubAge { is_late, ..age })
        });
        ScrubAges {
            devices: online.take(DEVICES_PER_VENDOR).collect(),
        }
    }

    /// Returns how many scrubs share the rate of `pass`, which is at least 1.
    pub(super) fn sharing_rate_with(&self, pass: &Pass) -> u64 {
        let shares = |other: &&Pass| other.is_urgent() == pass.is_urgent() && !other.progress.offline;
        self.running.iter().filter(shares).count().max(1) as u64
    }

    pub(super) fn urgent_pass(&mut self, device: DeviceId) -> Option<&mut Pass> {
        let mut running = self.running.iter_mut();
        running.find(|pass| pass.progress.device == device && pass.is_urgent())
    }

    /// Does nothing if `device` is already being scrubbed.
    pub(super) fn start_periodic(&mut self, device: DeviceId, new_pass: impl Fn(DeviceId) -> Pass) {
        if self.running.iter().all(|pass| pass.progress.device != device) {
            self.running.push(new_pass(device));
        }
    }

    pub(super) fn report(&self) -> ScrubReport {
        let urgent = self.running.iter().filter(|pass| pass.is_urgent());
        ScrubReport {
            rate: None,
            request: self.request,
            running: urgent.map(|pass| pass.progress).collect(),
            completed: self.completed.clone(),
            acknowledged: self.acknowledged.clone(),
        }
    }

    /// Whether a scrub has started, ended or got another reason, or an order was accepted.
    pub(super) fn differs_beyond_progress(&self, other: &Self) -> bool {
        let reasons = |pass: &Pass| {
            let scrub = pass.progress;
            (scrub.device, scrub.requested, scrub.damage_found, pass.repeat)
        };
        (self.request, &self.acknowledged) != (other.request, &other.acknowledged)
            || !(self.running.iter().map(reasons)).eq(other.running.iter().map(reasons))
    }

    /// Scrubs `devices` from the beginning, so that the result of `request` covers only reads made after it.
    pub(super) fn start_requested(
        &mut self,
        request: u64,
        devices: BTreeSet<DeviceId>,
        new_pass: impl Fn(DeviceId) -> Pass,
    ) {
        tracing::info!(request, "the operator requested a scrub of all devices");
        let before = std::mem::take(&mut self.running);
        self.request = request;
        self.completed.clear();
        for device in devices {
            let mut pass = new_pass(device);
            pass.progress.requested = true;
            pass.progress.damage_found =
                (before.iter()).any(|old| old.progress.device == device && old.progress.damage_found);
            self.running.push(pass);
        }
    }

    /// Something other than an urgent scrub found `copy` damaged for the first time.
    pub(super) fn damage_found(
        &mut self,
        device: DeviceId,
        copy: CopyId,
        at: Cursor,
        new_pass: impl Fn(DeviceId) -> Pass,
    ) {
        if let Some(pass) = self.urgent_pass(device) {
            pass.progress.damage_found = true;
            pass.repeat |= at < pass.next;
        } else {
            tracing::warn!(%device, %copy, "found a damaged copy; starting an urgent scrub of its device");
            self.start_after_damage(new_pass(device));
        }
    }

    /// The replay of `device` has skipped damaged records.
    pub(super) fn records_damaged(&mut self, device: DeviceId, new_pass: impl Fn(DeviceId) -> Pass) {
        if let Some(pass) = self.urgent_pass(device) {
            pass.progress.damage_found = true;
        } else {
            tracing::warn!(%device, "found damaged records; starting an urgent scrub of their device");
            self.start_after_damage(new_pass(device));
        }
    }

    fn start_after_damage(&mut self, mut pass: Pass) {
        // A periodic scrub may have read its first copies weeks ago, so its position is not kept.
        self.running
            .retain(|old| old.progress.device != pass.progress.device);
        pass.progress.damage_found = true;
        self.running.push(pass);
    }

    pub(super) fn advance(&mut self, step: &Step, new_pass: impl Fn(DeviceId) -> Pass) {
        let device = step.device;
        let Some(index) = self
            .running
            .iter()
            .position(|pass| pass.progress.device == device)
        else {
            return;
        };
        let pass = &mut self.running[index];
        pass.next = step.next;
        let is_urgent = pass.is_urgent();
        let scrub = &mut pass.progress;
        scrub.copies += step.copies;
        scrub.bytes += step.bytes;
        scrub.damaged += step.damaged.len() as u64;
        scrub.damage_found |= is_urgent && !step.damaged.is_empty();
        scrub.offline = matches!(step.end, StepEnd::Offline | StepEnd::Lost);
        if step.end == StepEnd::More {
            return;
        }
        // The operator does not wait for an offline device, but all other scrubs do.
        if scrub.requested {
            self.completed.push(*scrub);
            scrub.requested = false;
        }
        if step.end == StepEnd::Offline && (scrub.damage_found || !is_urgent) {
            return;
        }
        let (copies, damaged, complete) = (scrub.copies, scrub.damaged, !scrub.offline);
        if scrub.damage_found {
            tracing::warn!(%device, copies, damaged, complete, "urgent scrub ended; check the disk of this device");
        } else if is_urgent {
            tracing::info!(%device, copies, complete, "urgent scrub ended without finding damage");
        } else {
            tracing::info!(%device, copies, damaged, "scrub completed");
        }
        if self.running.remove(index).repeat && step.end == StepEnd::Finished {
            tracing::warn!(%device, "new damage appeared during the urgent scrub; scrubbing the device again");
            self.start_after_damage(new_pass(device));
        }
    }
}

/// The damaged copies that this process has found.
#[derive(Debug, Default)]
pub(super) struct KnownDamage {
    copies: BTreeSet<CopyId>,
    cleared: Option<Instant>,
}

impl KnownDamage {
    pub(super) fn extend(&mut self, copies: &[CopyId]) {
        let space = KNOWN_MAX.saturating_sub(self.copies.len());
        self.copies.extend(copies.iter().take(space));
    }

    /// Remembers `copy`, and returns whether it is a reason for a scrub.
    pub(super) fn is_new(&mut self, copy: CopyId, now: Instant) -> bool {
        if self.copies.len() >= KNOWN_MAX && !self.copies.contains(&copy) {
            if self.cleared.is_some_and(|since| now < since + OVERFLOW_PAUSE) {
                return false;
            }
            self.copies.clear();
            self.cleared = Some(now);
        }
        self.copies.insert(copy)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEVICE: DeviceId = DeviceId(0);

    fn copy(lease: u64) -> CopyId {
        CopyId {
            lease: LeaseId(lease),
            ..CopyId::default()
        }
    }

    fn new_pass(device: DeviceId) -> Pass {
        Pass::new(device, 100, LeaseId(u64::MAX), DAY_S)
    }

    fn damage_found(state: &mut State, segment: u64) {
        state.damage_found(DEVICE, copy(segment), Cursor { segment, offset: 0 }, new_pass);
    }

    fn advance(state: &mut State, after: u64, damaged: &[CopyId], end: StepEnd) {
        let step = Step {
            next: Cursor::after_segment(after),
            damaged: damaged.to_vec(),
            end,
            ..Step::new(&state.running[0])
        };
        state.advance(&step, new_pass);
    }

    #[test]
    fn only_new_damage_behind_the_position_repeats_a_scrub() {
        for (damaged, scrubs_left) in [(6, 0), (5, 1)] {
            let mut state = State::default();
            damage_found(&mut state, 1);
            advance(&mut state, 5, &[copy(1), copy(2)], StepEnd::More);
            damage_found(&mut state, damaged);
            advance(&mut state, 9, &[], StepEnd::Finished);
            assert_eq!(state.running.len(), scrubs_left, "copy {damaged}");
        }
    }

    #[test]
    fn request_restarts_scrub_and_does_not_wait_for_offline_device() {
        let mut state = State::default();
        damage_found(&mut state, 1);
        advance(&mut state, 5, &[], StepEnd::More);
        state.start_requested(1, BTreeSet::from([DEVICE]), new_pass);
        assert_eq!(state.running[0].next.segment, 0);
        advance(&mut state, 2, &[], StepEnd::Offline);
        let report = state.report();
        assert!(report.completed[0].offline);
        assert!(report.running[0].damage_found && !report.running[0].requested);
        advance(&mut state, 2, &[], StepEnd::Lost);
        assert_eq!((state.running.len(), state.completed.len()), (0, 1));
    }

    #[test]
    fn periodic_scrub_waits_for_its_device_and_damage_replaces_it() {
        let mut state = State::default();
        state.start_periodic(DEVICE, new_pass);
        advance(&mut state, 5, &[], StepEnd::Offline);
        state.start_periodic(DEVICE, new_pass);
        assert_eq!((state.running.len(), state.running[0].next.segment), (1, 6));
        assert!(state.report().running.is_empty());
        damage_found(&mut state, 7);
        assert_eq!((state.running.len(), state.running[0].next.segment), (1, 0));
        assert!(state.report().running[0].damage_found);
    }

    #[test]
    fn large_device_is_read_in_daily_bursts_and_catches_up_after_an_outage() {
        let mut pass = Pass::new(DEVICE, 13 << 40, LeaseId(1), DAY_S);
        assert!(!pass.is_ahead(DAY_S));
        pass.progress.bytes = 1 << 40;
        assert!(pass.is_ahead(2 * DAY_S - 1) && !pass.is_ahead(2 * DAY_S) && !pass.is_ahead(0));
        pass.progress.bytes = 4 << 40;
        assert!(!pass.is_ahead(5 * DAY_S));
        pass.progress.bytes = 20 << 40;
        assert!(pass.is_ahead(12 * DAY_S) && !pass.is_ahead(13 * DAY_S));
    }

    #[test]
    fn restarts_the_scrub_of_an_earlier_release() {
        let saved = r#"{"request":3,"completed":[],"running":[{"after":null,"end":9,"repeat":false,"progress":
            {"device":0,"requested":true,"damage_found":false,"offline":false,"copies":5,"damaged":0,"bytes":7,"total_bytes":9}}]}"#;
        let mut state: State = serde_json::from_str(saved).unwrap();
        state.running[0].upgrade(DAY_S);
        assert_eq!((state.request, state.running[0].progress.bytes), (3, 0));
    }

    #[test]
    fn known_damage_starts_no_scrub_and_an_overflow_starts_one_per_hour() {
        let (mut known, now) = (KnownDamage::default(), Instant::now());
        let many: Vec<CopyId> = (10..).take(KNOWN_MAX).map(copy).collect();
        assert!(known.is_new(copy(1), now) && !known.is_new(copy(1), now));
        known.extend(&many);
        assert!(!known.is_new(copy(10), now));
        assert!(known.is_new(copy(2), now));
        known.extend(&many);
        assert!(!known.is_new(copy(3), now));
        assert!(known.is_new(copy(3), now + OVERFLOW_PAUSE));
    }
}
