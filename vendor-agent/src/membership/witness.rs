//! Remembers the last position in the metadata's history that a leader has signed, with which a later leader
//! detects that it was rolled back.
//!
//! The position is saved when the leadership changes, at shutdown, and periodically while copies arrive, so an
//! idle disk can sleep. A missing, damaged or stale file only makes this vendor a weaker witness.

use crate::storage::Storage;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::timeout;
use ullage_protocol::witness::SignedPosition;

const SAVE_INTERVAL: Duration = Duration::from_secs(30);

pub(crate) struct Witness {
    storage: Arc<Storage>,
    seen: Mutex<Option<SignedPosition>>,
    new_leadership: Notify,
}

impl Witness {
    pub(super) fn load(storage: Arc<Storage>) -> Self {
        let seen = storage.data_dir.lock().witness().unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read the last position of the metadata; replacing it");
            None
        });
        Self {
            storage,
            seen: Mutex::new(seen),
            new_leadership: Notify::new(),
        }
    }

    pub(crate) fn seen(&self) -> Option<SignedPosition> {
        self.seen.lock().clone()
    }

    pub(crate) fn advance(&self, to: SignedPosition) {
        let leadership = to.position.leadership;
        let before = self.seen.lock().replace(to);
        if before.is_none_or(|before| before.position.leadership != leadership) {
            self.new_leadership.notify_one();
        }
    }

    /// Runs until it is dropped.
    pub(crate) async fn keep_saving(&self) {
        let fat = &self.storage.fat;
        let mut saved_arrivals = Vec::new();
        loop {
            let is_new = timeout(SAVE_INTERVAL, self.new_leadership.notified())
                .await
                .is_ok();
            let leases = fat.unevaluated().into_iter();
            let arrivals: Vec<_> = leases.map(|lease| (lease, fat.arrivals(lease))).collect();
            if is_new || arrivals != saved_arrivals {
                saved_arrivals = arrivals;
                self.save().await;
            }
        }
    }

    pub(crate) async fn save(&self) {
        if let Some(seen) = self.seen()
            && let Err(error) = self
                .storage
                .save(move |data_dir| data_dir.save_witness(&seen))
                .await
        {
            tracing::warn!(%error, "cannot save the last position of the metadata");
        }
    }
}
