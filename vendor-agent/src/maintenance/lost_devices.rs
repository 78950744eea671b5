//! Handles the copies on devices that go offline. They are reported lost, so that the FAT stops relying on
//! them, and reported found when the device is back and every byte has been verified. Copies are reported in
//! small batches, each after the previous one has been acknowledged. The metadata service decides what
//! happens to them.
//!
//! A configured device may be offline for `lost_after_s` before its copies are reported, so a mount that returns
//! in time causes no repair. In the meantime heartbeats carry their number, so that the leader shows them as
//! missing and delays shutdowns. The copies of a device that was removed from the settings are reported at once.
//!
//! The reported devices are recorded in the data directory, so that a device which returns after a restart is also
//! reported found. A restart repeats the report of a loss, because it may have interrupted that report. A
//! verification continues from its last checkpoint.

use crate::data_path::read::Reader;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::storage::Storage;
use crate::storage::damage::LOST_MAX;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use crate::storage::local_fat::CopyEntry;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::ids::{CopyId, DeviceId};

/// The number of copies per listing.
const PAGE: usize = 256;
/// The number of verified copies between checkpoints, which is 1 GiB at the default chunk size.
const CHECKPOINT_COPIES: u64 = 256;
/// How often a checkpoint checks whether the leader has acknowledged the found copies.
const ACKNOWLEDGEMENT_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How often the devices and the progress of reports are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The rate at which devices that have returned are verified, in bytes per second.
const VERIFY_RATE: f64 = 64.0 * 1024.0 * 1024.0;

/// Reports the copies of devices that have gone offline or have returned.
pub(crate) struct LostDevices {
    pub(super) storage: Arc<Storage>,
    pub(super) membership: Arc<Membership>,
    pub(super) reader: Arc<Reader>,
    /// How long a device must be offline before its copies are reported lost.
    pub(super) lost_after: Duration,
    pub(super) state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The offline devices whose copies the leader has all acknowledged as lost.
    acknowledged: BTreeSet<DeviceId>,
    /// The other offline devices at the last count.
    counted: BTreeSet<DeviceId>,
    /// The number of unreported copies on `counted`.
    copies: u64,
    /// The number of the last request passed to [`LostDevices::search_all`].
    search_request: u64,
    is_search_due: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Verification {
    Intact,
    /// The copy is damaged, deleted or partly offline.
    NotFound,
    /// The read was inconclusive and must be repeated.
    Unavailable,
}

impl LostDevices {
    /// Returns the number of copies on offline devices that the FAT may still count as good.
    pub(crate) fn offline_copies(&self) -> u64 {
        let gone = self.storage.devices.gone();
        let state = self.state.lock();
        if gone.is_subset(&state.acknowledged) {
            0
        } else {
            state.copies.max(1)
        }
    }

    /// Reports every intact copy as found, once for each scrub `request` of the operator. This recovers copies
    /// that were reported lost individually, after read errors that turned out to be temporary.
    pub(crate) fn search_all(&self, request: u64) {
        let mut state = self.state.lock();
        state.is_search_due |= state.search_request != request;
        state.search_request = request;
        if state.is_search_due {
            self.storage.devices.record_activity();
        }
    }

    /// Durably schedules the verification of all devices, because a clone reports the copies that it lacks as lost.
    pub(crate) async fn verify_after_clone(&self) {
        let save = |storage: &Storage| {
            let devices = storage.fat.devices();
            storage.data_dir.lock().save_lost(&devices, &BTreeSet::new())
        };
        if let Err(error) = self.storage.blocking(save).await.flatten() {
            tracing::warn!(%error, "cannot schedule the verification of the devices; if chunks stay lost, run `ullage admin vendor scrub`");
        }
    }

    /// Reports the copies of every device that goes offline or returns, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut offline_since: BTreeMap<DeviceId, Instant> = BTreeMap::new();
        loop {
            self.storage
                .devices
                .idleness
                .pause(POLL_INTERVAL, IDLE_POLL_INTERVAL)
                .await;
            let Ok(gone) = self.storage.gone_devices().await else {
                return;
            };
            self.state
                .lock()
                .acknowledged
                .retain(|device| gone.contains(device));
            offline_since.retain(|device, _| gone.contains(device));
            for device in &gone {
                offline_since.entry(*device).or_insert_with(Instant::now);
            }
            if !self.membership.is_ready() {
                continue;
            }
            if let Err(error) = self.handle_offline(&gone, &offline_since).await {
                tracing::warn!(%error, "cannot report the copies on offline devices as lost");
            }
            if let Err(error) = self.handle_returned(&gone, &offline_since).await {
                tracing::warn!(%error, "cannot report the copies on devices that are back online");
            }
        }
    }

    async fn handle_offline(
        &self,
        gone: &BTreeSet<DeviceId>,
        offline_since: &BTreeMap<DeviceId, Instant>,
    ) -> Result<(), AgentError> {
        let unreported = gone - &self.state.lock().acknowledged;
        if unreported != self.state.lock().counted {
            let mut copies = 0;
            let mut after = None;
            while !unreported.is_empty()
                && let Some(page) = self.page_of(&unreported, &mut after).await?
            {
                copies += page.len() as u64;
            }
            let mut state = self.state.lock();
            state.counted = unreported;
            state.copies = copies;
        }
        let lost = self.due(offline_since);
        if lost.is_empty() {
            return Ok(());
        }
        self.report_lost(&lost).await
    }

    /// Returns the offline devices whose copies must be reported lost now.
    fn due(&self, offline_since: &BTreeMap<DeviceId, Instant>) -> BTreeSet<DeviceId> {
        let due = offline_since.iter().filter(|(device, since)| {
            let is_removed = self.storage.devices.class_of(**device).is_none();
            is_removed || since.elapsed() >= self.lost_after
        });
        let due: BTreeSet<DeviceId> = due.map(|(device, _)| *device).collect();
        &due - &self.state.lock().acknowledged
    }

    async fn report_lost(&self, lost: &BTreeSet<DeviceId>) -> Result<(), AgentError> {
        // Record the devices before reporting, because the report must be retracted if they return.
        self.save_lost_devices(lost, &BTreeSet::new()).await?;
        let damage = &self.storage.damage;
        let mut copies = 0u64;
        let mut after = None;
        let mut last = None;
        while let Some(page) = self.page_of(lost, &mut after).await? {
            for entry in page {
                while !damage.try_queue_damaged(entry.copy, true, LOST_MAX) {
                    sleep(POLL_INTERVAL).await;
                }
                last = Some(entry.copy);
                copies += 1;
                let mut state = self.state.lock();
                state.copies = state.copies.saturating_sub(1);
            }
        }
        while last.is_some_and(|copy| damage.is_pending(copy)) {
            sleep(POLL_INTERVAL).await;
        }
        self.state.lock().acknowledged.extend(lost);
        tracing::error!(
            devices = names(lost),
            copies,
            "devices stayed offline, so their copies will be re-replicated from other vendors; mount or replace the devices"
        );
        Ok(())
    }

    async fn handle_returned(
        &self,
        gone: &BTreeSet<DeviceId>,
        offline_since: &BTreeMap<DeviceId, Instant>,
    ) -> Result<(), AgentError> {
        let offline = self.storage.devices.offline();
        let indexed = self.storage.blocking(|storage| storage.fat.devices()).await?;
        // If the index was rebuilt while a device was offline, the comparison with the FAT reports its copies lost.
        let mut to_verify = &offline - &indexed;
        let recorded = self.storage.data_dir.lock().lost_devices();
        if std::mem::take(&mut self.state.lock().is_search_due) {
            // The leader repeats its request after a restart, which must not discard a checkpoint.
            to_verify.extend(&indexed - &recorded);
        }
        if !to_verify.is_empty() {
            self.save_lost_devices(&to_verify, &BTreeSet::new()).await?;
        }
        let back = &recorded - &(gone | &offline);
        if back.is_empty() {
            return Ok(());
        }
        // Verifying a disk takes hours, and must not delay the report of another failure.
        let is_interrupted =
            || !self.storage.devices.gone().is_subset(gone) || !self.due(offline_since).is_empty();
        self.report_found(&back, is_interrupted).await
    }

    /// If this is interrupted, the devices stay recorded as lost and the next round continues from the checkpoint.
    async fn report_found(
        &self,
        back: &BTreeSet<DeviceId>,
        is_interrupted: impl Fn() -> bool,
    ) -> Result<(), AgentError> {
        let mut copies = 0u64;
        let mut after = self.storage.data_dir.lock().verified_until(back);
        while let Some(page) = self.page_of(back, &mut after).await? {
            for entry in page {
                let outcome = loop {
                    match self.verify(&entry).await? {
                        _ if is_interrupted() => return Ok(()),
                        Verification::Unavailable => sleep(POLL_INTERVAL).await,
                        outcome => break outcome,
                    }
                };
                if outcome == Verification::Intact {
                    while self.storage.damage.recovered_count() >= LOST_MAX {
                        sleep(POLL_INTERVAL).await;
                    }
                    self.storage.damage.record_recovered(entry.copy);
                    copies += 1;
                    if copies.is_multiple_of(CHECKPOINT_COPIES) {
                        self.save_checkpoint(back.clone(), entry.copy).await;
                    }
                    sleep(Duration::from_secs_f64(entry.bytes() as f64 / VERIFY_RATE)).await;
                }
            }
        }
        self.wait_for_acknowledgement().await;
        self.save_lost_devices(&BTreeSet::new(), back).await?;
        tracing::info!(
            devices = names(back),
            copies,
            "devices are back online; their copies were verified and reported as found"
        );
        Ok(())
    }

    /// A failure is only logged, so that verification also finishes while the data directory's disk is full.
    async fn save_checkpoint(&self, devices: BTreeSet<DeviceId>, until: CopyId) {
        self.wait_for_acknowledgement().await;
        let saving = self
            .storage
            .save(move |data_dir| data_dir.save_verified(&devices, until));
        if let Err(error) = saving.await {
            tracing::warn!(%error, "cannot save the progress of verifying the devices that are back online");
        }
    }

    async fn wait_for_acknowledgement(&self) {
        while self.storage.damage.recovered_count() > 0 {
            sleep(ACKNOWLEDGEMENT_POLL_INTERVAL).await;
        }
    }

    async fn verify(&self, listed: &CopyEntry) -> Result<Verification, AgentError> {
        // The copy may have been moved or deleted since it was listed.
        let Some(entry) = self
            .storage
            .find(listed.copy)
            .await?
            .filter(CopyEntry::is_complete)
        else {
            return Ok(Verification::NotFound);
        };
        let gone = self.storage.devices.gone();
        let offline: BTreeSet<DeviceId> = entry
            .pieces
            .iter()
            .map(|(_, piece)| piece.device)
            .filter(|device| gone.contains(device))
            .collect();
        if !offline.is_empty() {
            // The copy stays lost until these devices are back too, however soon that is.
            self.save_lost_devices(&offline, &BTreeSet::new()).await?;
            return Ok(Verification::NotFound);
        }
        let headers = entry
            .pieces
            .iter()
            .map(|(first, piece)| piece.header(entry.copy, *first));
        let payload_bytes: u64 = headers.map(|header| header.payload_bytes()).sum();
        let (device, lost) = match self.reader.verify_copy(&entry).await {
            Ok(bytes) if bytes < payload_bytes => return Ok(Verification::Unavailable),
            Ok(_) => return Ok(Verification::Intact),
            Err(failure) => failure,
        };
        match self
            .storage
            .find(entry.copy)
            .await?
            .filter(CopyEntry::is_complete)
        {
            Some(current) if current.pieces != entry.pieces => return Ok(Verification::Unavailable),
            Some(_) => self.storage.damage.record_read_failure(device, entry.copy, lost),
            None => {}
        }
        Ok(Verification::NotFound)
    }

    /// Returns the next page of copies that have pieces on `devices` and are not being deleted, or `None`
    /// after the last page.
    async fn page_of(
        &self,
        devices: &BTreeSet<DeviceId>,
        after: &mut Option<CopyId>,
    ) -> Result<Option<Vec<CopyEntry>>, AgentError> {
        let mut page = self.storage.list(*after, PAGE).await?;
        let Some(last) = page.last() else { return Ok(None) };
        *after = Some(last.copy);
        page.retain(|entry| {
            let mut piece_devices = entry.pieces.iter().map(|(_, piece)| piece.device);
            entry.tombstones.is_empty() && piece_devices.any(|device_id| devices.contains(&device_id))
        });
        Ok(Some(page))
    }

    async fn save_lost_devices(
        &self,
        lost: &BTreeSet<DeviceId>,
        found: &BTreeSet<DeviceId>,
    ) -> Result<(), AgentError> {
        let (lost, found) = (lost.clone(), found.clone());
        self.storage
            .save(move |data_dir| data_dir.save_lost(&lost, &found))
            .await
    }
}

fn names(devices: &BTreeSet<DeviceId>) -> String {
    let names: Vec<String> = devices.iter().map(DeviceId::to_string).collect();
    names.join(", ")
}
