//! Remembers what this vendor has seen of the metadata's history, with which a later leader detects that it was rolled
//! back: the last position that a leader has signed, and whether a leader has forgotten leases.
//!
//! The record is saved when the leadership changes, at shutdown, and periodically while copies arrive, so an
//! idle disk can sleep. A missing, damaged or stale file only makes this vendor a weaker witness.

use crate::storage::Storage;
use crate::storage::device::witness_record::WitnessRecord;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::Notify;
use ullage_model::ids::{ClusterId, Epoch};
use ullage_protocol::witness::{SignedPosition, WitnessReport};

const SAVE_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) struct Witness {
    storage: Arc<Storage>,
    /// `None` until there is something to save.
    record: Mutex<Option<WitnessRecord>>,
    save_now: Notify,
    is_unsaved: AtomicBool,
}

impl Witness {
    pub(super) fn load(storage: Arc<Storage>, cluster: Option<ClusterId>) -> Self {
        let record = storage.data_dir.lock().witness().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the last position of the metadata; replacing it");
            None
        });
        // The file may remain from a cluster that this directory has left.
        let record = record.filter(|it| it.seen.as_ref().is_none_or(|seen| Some(seen.cluster) == cluster));
        Self {
            storage,
            record: Mutex::new(record),
            save_now: Notify::new(),
            is_unsaved: AtomicBool::new(false),
        }
    }

    /// Returns a report without the counts of copies.
    pub(crate) fn report(&self, epoch: Epoch) -> WitnessReport {
        let record = self.record.lock().clone().unwrap_or_default();
        WitnessReport {
            is_present: true,
            seen: record.seen,
            knows_lost_leases: record.lost_leases_in == Some(epoch),
            is_unsaved: self.is_unsaved.load(Ordering::Relaxed),
            ..WitnessReport::default()
        }
    }

    pub(crate) fn advance(&self, to: SignedPosition) {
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
    pub(crate) async fn keep_saving(&self) {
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
                self.save().await;
            }
            last_arrivals = arrivals;
            had_arrivals = has_arrivals;
        }
    }

    pub(crate) async fn save(&self) {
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
