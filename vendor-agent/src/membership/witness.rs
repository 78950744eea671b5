//! Remembers what this vendor has seen of the metadata's history, with which a later leader detects that it was rolled
//! back: the last position that a leader has signed, and whether a leader has forgotten leases.
//!
//! The record is saved when the leadership changes, at shutdown, and periodically while copies arrive, so an
//! idle disk can sleep. The position is then saved on the devices too. A node's disk saves every new position within five
//! seconds, because small objects and deletions bring it no copy. A missing, damaged or stale file only makes this vendor a weaker witness.

use super::device_stamps::DeviceStamps;
use crate::storage::Storage;
use crate::storage::device::witness_record::WitnessRecord;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{Notify, watch};
use tokio::time::timeout;
use ullage_model::ids::{ClusterId, Epoch};
use ullage_protocol::witness::{SignedPosition, WitnessReport};

const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// The minimum time between two stamps of one leadership. A heartbeat adds another second.
const STAMP_INTERVAL: Duration = Duration::from_secs(4);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct Witness {
    storage: Arc<Storage>,
    /// `None` until there is something to save.
    record: Mutex<Option<WitnessRecord>>,
    save_now: Notify,
    is_unsaved: AtomicBool,
    is_disk: bool,
    devices: DeviceStamps,
    /// The last position from a leader since the start. An earlier one may be from another history than a device's.
    received: Mutex<Option<SignedPosition>>,
    /// The position that the devices should have.
    due: watch::Sender<Option<SignedPosition>>,
}

impl Witness {
    pub(super) fn load(storage: Arc<Storage>, cluster: Option<ClusterId>, is_disk: bool) -> Self {
        let record = storage.data_dir.lock().witness().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the last position of the metadata; replacing it");
            None
        });
        // The file may remain from a cluster that this directory has left.
        let record = record.filter(|it| it.seen.as_ref().is_none_or(|seen| Some(seen.cluster) == cluster));
        Self {
            is_disk,
            devices: DeviceStamps::new(Arc::clone(&storage)),
            received: Mutex::default(),
            due: watch::Sender::default(),
            storage,
            record: Mutex::new(record),
            save_now: Notify::new(),
            is_unsaved: AtomicBool::new(false),
        }
    }

    /// Returns a report without the counts of copies.
    pub(crate) fn report(&self, epoch: Epoch) -> WitnessReport {
        let record = self.record.lock().clone().unwrap_or_default();
        // A position that this agent has received must not hide the stamp of a device that has arrived since.
        let saved = record.seen.clone().filter(|_| self.received.lock().is_none());
        WitnessReport {
            is_present: true,
            seen: self.devices.present(saved).or(record.seen),
            knows_lost_leases: record.lost_leases_in == Some(epoch),
            is_unsaved: self.is_unsaved.load(Ordering::Relaxed) || self.devices.is_unsaved(),
            ..WitnessReport::default()
        }
    }

    pub(crate) fn advance(&self, to: SignedPosition) {
        let has_new_device = self.devices.accept_presented();
        let is_first = self.received.lock().replace(to.clone()).is_none();
        if has_new_device || is_first {
            self.due.send_replace(Some(to.clone()));
        } else if self.is_disk {
            self.stamp_devices();
        }
        let leadership = to.position.leadership;
        let before = self.record.lock().get_or_insert_default().seen.replace(to);
        if before.is_none_or(|before| before.position.leadership != leadership) {
            self.save_now.notify_one();
        }
    }

    pub(crate) fn set_lost_leases_in(&self, epoch: Option<Epoch>) {
        if std::mem::replace(
            &mut self.record.lock().get_or_insert_default().lost_leases_in,
            epoch,
        ) != epoch
        {
            self.save_now.notify_one();
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn run(&self) {
        futures::future::join(self.keep_saving(), self.keep_stamping()).await;
    }

    pub(crate) async fn shut_down(&self) {
        self.save().await;
        let Some(seen) = self.received.lock().clone() else {
            return;
        };
        if timeout(SHUTDOWN_TIMEOUT, self.devices.save(&seen)).await.is_err() {
            tracing::warn!("timed out saving the last position of the metadata on the devices");
        }
    }

    fn stamp_devices(&self) {
        let received = self.received.lock().clone();
        self.due
            .send_if_modified(|due| std::mem::replace(due, received.clone()) != received);
    }

    async fn keep_stamping(&self) {
        let mut due = self.due.subscribe();
        due.mark_changed();
        while self.devices.is_unsaved() || due.changed().await.is_ok() {
            let Some(seen) = due.borrow_and_update().clone() else {
                continue;
            };
            self.devices.save(&seen).await;
            let has_new_leader = |due: &Option<SignedPosition>| {
                due.as_ref()
                    .is_some_and(|due| due.position.leadership != seen.position.leadership)
            };
            // Both the timeout and a new leader end the pause.
            drop(timeout(STAMP_INTERVAL, self.due.subscribe().wait_for(has_new_leader)).await);
        }
    }

    async fn keep_saving(&self) {
        let fat = &self.storage.fat;
        let mut last_arrivals = Vec::new();
        let mut had_arrivals = false;
        loop {
            let is_urgent = tokio::select! {
                biased;
                () = self.save_now.notified() => true,
                () = self.storage.devices.idleness.pause(SAVE_INTERVAL, IDLE_POLL_INTERVAL) => false,
            };
            let leases = fat.unevaluated().into_iter();
            let arrivals: Vec<_> = leases.map(|lease| (lease, fat.arrivals(lease))).collect();
            let has_arrivals = arrivals != last_arrivals;
            // A copy is committed after it has arrived, so only the position of the next round covers it.
            if is_urgent || has_arrivals || had_arrivals || self.is_unsaved.load(Ordering::Relaxed) {
                self.stamp_devices();
                self.save().await;
            }
            last_arrivals = arrivals;
            had_arrivals = has_arrivals;
        }
    }

    async fn save(&self) {
        let Some(record) = self.record.lock().clone() else {
            return;
        };
        let saved = self
            .storage
            .save(move |data_dir| data_dir.save_witness(&record))
            .await;
        let was_unsaved = self.is_unsaved.swap(saved.is_err(), Ordering::Relaxed);
        if !was_unsaved && let Err(error) = saved {
            tracing::warn!(%error, "cannot save the last position of the metadata");
        }
    }
}
