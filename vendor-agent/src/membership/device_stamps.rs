//! Keeps the last signed position of the metadata on each device, because the data directory may be rolled back together with the
//! metadata.
//!
//! The stamp with which a device was opened may be the only evidence of lost writes. It is therefore presented to the leader, and is
//! not overwritten until the leader has responded to it with a new position.

use crate::storage::Storage;
use futures::future::join_all;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use ullage_model::ids::DeviceId;
use ullage_protocol::witness::SignedPosition;

type Stamps = BTreeMap<DeviceId, SignedPosition>;

pub(super) struct DeviceStamps {
    storage: Arc<Storage>,
    state: Mutex<State>,
    is_unsaved: AtomicBool,
}

#[derive(Default)]
struct State {
    /// The stamps that the current heartbeat stands for.
    presented: Stamps,
    accepted: Stamps,
    saved: Stamps,
}

impl DeviceStamps {
    pub(super) fn new(storage: Arc<Storage>) -> Self {
        Self {
            storage,
            state: Mutex::default(),
            is_unsaved: AtomicBool::new(false),
        }
    }

    /// Returns the newest of `saved` and the stamps that no leader has accepted yet, for the next heartbeat. It stands for all stamps
    /// of its leadership. The others may be from another history, and follow in later heartbeats.
    pub(super) fn present(&self, saved: Option<SignedPosition>) -> Option<SignedPosition> {
        let devices = self.storage.devices.online().into_iter();
        let mut found: Stamps = devices
            .filter_map(|id| Some((id, self.storage.devices.get(id).ok()?.device.opening_stamp()?)))
            .filter(|(id, stamp)| self.state.lock().accepted.get(id) != Some(stamp))
            .collect();
        let newest = found
            .values()
            .cloned()
            .chain(saved)
            .max_by_key(|seen| (seen.founded, seen.position.index));
        let leadership = newest.as_ref().map(|seen| seen.position.leadership);
        found.retain(|_, seen| Some(seen.position.leadership) == leadership);
        self.state.lock().presented = found;
        newest
    }

    /// Returns whether any stamp was presented.
    pub(super) fn accept_presented(&self) -> bool {
        let state = &mut *self.state.lock();
        let has_any = !state.presented.is_empty();
        state.saved.retain(|id, _| !state.presented.contains_key(id));
        state.accepted.append(&mut state.presented);
        has_any
    }

    pub(super) fn is_unsaved(&self) -> bool {
        self.is_unsaved.load(Ordering::Relaxed)
    }

    pub(super) async fn save(&self, seen: &SignedPosition) {
        let devices = self.storage.devices.writable().into_iter();
        let saves: Vec<_> = devices.map(|id| self.save_on(id, seen.clone())).collect();
        let failure = join_all(saves).await.into_iter().find_map(Result::err);
        let was_unsaved = self.is_unsaved.swap(failure.is_some(), Ordering::Relaxed);
        if !was_unsaved && let Some(error) = failure {
            tracing::warn!(%error, "cannot save the last position of the metadata on a device");
        }
    }

    async fn save_on(&self, id: DeviceId, seen: SignedPosition) -> Result<(), crate::error::AgentError> {
        let opened = self.storage.devices.get(id)?;
        let is_evidence = |stamp: SignedPosition| self.state.lock().accepted.get(&id) != Some(&stamp);
        let is_saved = self.state.lock().saved.get(&id) == Some(&seen);
        if is_saved || opened.device.opening_stamp().is_some_and(is_evidence) {
            return Ok(());
        }
        let stamp = seen.clone();
        opened
            .monitor
            .call(move |device| device.save_stamp(&stamp))
            .await?;
        self.state.lock().saved.insert(id, seen);
        Ok(())
    }
}
