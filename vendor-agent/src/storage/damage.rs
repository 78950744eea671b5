//! Damaged, lost and recovered copies that the leader has not acknowledged yet. Every heartbeat repeats them
//! until it has. Heartbeats also report the segments whose bad sectors prevent deletion receipts.

use super::scrub_inbox::ScrubInbox;
use crate::metrics::{DeviceErrorKind, Metrics};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::ids::{CopyId, DeviceId};
use ullage_model::limits::COPIES_PER_BATCH;

/// The maximum number of damaged copies in one report. Any others are detected again later.
const DAMAGED_MAX: usize = 1024;
/// The maximum number of lost copies waiting to be reported. The rest of the report is left for damage that
/// is detected in other ways.
pub(crate) const LOST_MAX: usize = DAMAGED_MAX / 2;
/// The leader repeats a deletion order until it gets the receipt, so an older failure belongs to an order that has ended.
const WIPE_FAILURE_TTL: Duration = Duration::from_secs(600);

pub(crate) struct Damage {
    /// The value is `true` if the copy is lost.
    damaged: Mutex<BTreeMap<CopyId, bool>>,
    /// Copies that were reported lost and are readable again.
    recovered: Mutex<BTreeSet<CopyId>>,
    /// The segments whose last wipe failed to read them, and when.
    pub(super) unwiped: Mutex<BTreeMap<(DeviceId, u64), Instant>>,
    pub(crate) scrubs: ScrubInbox,
    report: Arc<Notify>,
    metrics: Arc<Metrics>,
}

impl Damage {
    pub(super) fn new(report: Arc<Notify>, metrics: Arc<Metrics>) -> Self {
        Self {
            damaged: Mutex::default(),
            recovered: Mutex::default(),
            unwiped: Mutex::default(),
            scrubs: ScrubInbox::default(),
            report,
            metrics,
        }
    }

    /// Records that `device` did not return `copy` intact: counts the error, queues the copy for reporting,
    /// and starts an urgent scrub of the device.
    pub(crate) fn record_read_failure(&self, device: DeviceId, copy: CopyId, lost: bool) {
        let failure = DeviceErrorKind::of_failed_read(lost);
        self.metrics.count_device_error(device, failure);
        self.scrubs.damage_found(copy, Some(device));
        self.record_damaged(copy, lost);
    }

    /// Queues a damaged or lost copy for the next heartbeat. If the queue is full, the copy is detected again
    /// later.
    pub(crate) fn record_damaged(&self, copy: CopyId, lost: bool) {
        let known = self.damaged.lock().contains_key(&copy);
        if self.try_queue_damaged(copy, lost, DAMAGED_MAX) && !known {
            tracing::warn!(%copy, lost, "copy is damaged");
        }
    }

    /// Queues a damaged or lost copy, unless `limit` copies are already waiting. Returns whether it will be
    /// reported.
    pub(crate) fn try_queue_damaged(&self, copy: CopyId, lost: bool, limit: usize) -> bool {
        let mut damaged = self.damaged.lock();
        if damaged.len() >= limit {
            return damaged.contains_key(&copy);
        }
        // The leader applies the recovered copies of a heartbeat last, which would undo this report.
        self.recovered.lock().remove(&copy);
        if damaged.insert(copy, lost).is_none() {
            self.metrics.damaged_copies.inc();
            self.report.notify_one();
        }
        true
    }

    /// Records that a copy that was reported lost has been verified.
    pub(crate) fn record_recovered(&self, copy: CopyId) {
        self.damaged.lock().remove(&copy);
        self.recovered.lock().insert(copy);
        self.report.notify_one();
    }

    /// Returns whether an unreadable segment of `device` prevents deletion receipts.
    pub(super) fn withholds_receipts(&self, device: DeviceId) -> bool {
        let mut unwiped = self.unwiped.lock();
        unwiped.retain(|_, at| at.elapsed() < WIPE_FAILURE_TTL);
        unwiped.keys().any(|(other, _)| *other == device)
    }

    /// Stops reporting `copies` as damaged.
    pub(super) fn forget(&self, copies: &[CopyId]) {
        let mut damaged = self.damaged.lock();
        for copy in copies {
            damaged.remove(copy);
        }
    }

    /// Returns whether the leader has yet to acknowledge the damage of `copy`.
    pub(crate) fn is_pending(&self, copy: CopyId) -> bool {
        self.damaged.lock().contains_key(&copy)
    }

    /// Returns the number of recovered copies that the leader has yet to acknowledge.
    pub(crate) fn recovered_count(&self) -> usize {
        self.recovered.lock().len()
    }

    /// Returns the damaged copies for the next heartbeat.
    pub(crate) fn damaged(&self) -> Vec<DamagedCopy> {
        let report = |(&copy, &lost): (&CopyId, &bool)| DamagedCopy { copy, lost };
        self.damaged.lock().iter().map(report).collect()
    }

    /// Returns the recovered copies for the next heartbeat.
    pub(crate) fn recovered(&self) -> Vec<CopyId> {
        self.recovered
            .lock()
            .iter()
            .take(COPIES_PER_BATCH)
            .copied()
            .collect()
    }

    /// Records that the leader has responded to a heartbeat that listed these copies.
    pub(crate) fn acknowledged(&self, damaged: &[CopyId], recovered: &[CopyId]) {
        self.forget(damaged);
        let mut pending = self.recovered.lock();
        for copy in recovered {
            pending.remove(copy);
        }
    }
}
