//! Handles the copies on devices that go offline. They are reported lost, so that the FAT stops relying on
//! them, and reported found when the device is back and every byte has been verified. Copies are reported in
//! small batches, each after the previous one has been acknowledged. The metadata service decides what
//! happens to them.
//!
//! A device may be offline for `lost_after_s` before anything is reported. Reads use other copies in the
//! meantime, so a mount that returns in time costs nothing. The reported devices are recorded in the data
//! directory, so that a device which returns after a restart is also reported found.

use crate::data_path::read::Reader;
use crate::error::AgentError;
use crate::membership::Membership;
use crate::storage::Storage;
use crate::storage::damage::LOST_MAX;
use crate::storage::local_fat::CopyEntry;
use crate::sync::lock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use ullage_model::ids::{CopyId, DeviceId};

/// The number of copies per listing.
const PAGE: usize = 256;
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
}

impl LostDevices {
    /// Reports the copies of every device that goes offline or returns, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut offline_since: BTreeMap<DeviceId, Instant> = BTreeMap::new();
        loop {
            sleep(POLL_INTERVAL).await;
            let Ok(gone) = self.storage.gone_devices().await else {
                return;
            };
            offline_since.retain(|device, _| gone.contains(device));
            for device in &gone {
                offline_since.entry(*device).or_insert_with(Instant::now);
            }
            if !self.membership.is_ready() {
                continue;
            }
            let reported = lock(&self.storage.data_dir).lost_devices();
            let lost: BTreeSet<DeviceId> = offline_since
                .iter()
                .filter(|(device, since)| since.elapsed() >= self.lost_after && !reported.contains(device))
                .map(|(device, _)| *device)
                .collect();
            if !lost.is_empty()
                && let Err(error) = self.report_lost(&lost).await
            {
                tracing::warn!(%error, "cannot report the copies on offline devices as lost");
            }
            let back: BTreeSet<DeviceId> = reported.difference(&gone).copied().collect();
            if !back.is_empty()
                && let Err(error) = self.report_found(&back).await
            {
                tracing::warn!(%error, "cannot report the copies on devices that are back online");
            }
        }
    }

    async fn report_lost(&self, lost: &BTreeSet<DeviceId>) -> Result<(), AgentError> {
        // Record the devices before reporting, because the report must be retracted if they return.
        self.save_lost_devices(lost, &BTreeSet::new()).await?;
        let mut copies = 0u64;
        let mut after = None;
        loop {
            let page = self.page_of(lost, &mut after).await?;
            let Some(page) = page else { break };
            for entry in page {
                while !self.storage.damage.try_queue_damaged(entry.copy, true, LOST_MAX) {
                    sleep(POLL_INTERVAL).await;
                }
                copies += 1;
            }
        }
        tracing::error!(
            devices = names(lost),
            copies,
            "devices stayed offline, so their copies will be re-replicated from other vendors; mount or replace the devices"
        );
        Ok(())
    }

    async fn report_found(&self, back: &BTreeSet<DeviceId>) -> Result<(), AgentError> {
        let mut copies = 0u64;
        let mut after = None;
        loop {
            let page = self.page_of(back, &mut after).await?;
            let Some(page) = page else { break };
            for entry in page {
                let bytes = match self.reader.verify_copy(&entry).await {
                    Ok(bytes) if self.is_online(&entry) => bytes,
                    // The copy is offline again, or still partly offline. It stays lost until all of it is
                    // back.
                    Ok(_) => continue,
                    Err((device, lost)) => {
                        self.storage.damage.record_read_failure(device, entry.copy, lost);
                        continue;
                    }
                };
                while self.storage.damage.recovered_count() >= LOST_MAX {
                    sleep(POLL_INTERVAL).await;
                }
                self.storage.damage.record_recovered(entry.copy);
                copies += 1;
                sleep(Duration::from_secs_f64(bytes as f64 / VERIFY_RATE)).await;
            }
        }
        while self.storage.damage.recovered_count() > 0 {
            sleep(POLL_INTERVAL).await;
        }
        self.save_lost_devices(&BTreeSet::new(), back).await?;
        tracing::info!(
            devices = names(back),
            copies,
            "devices are back online; their copies were verified and reported as found"
        );
        Ok(())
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

    /// Whether the copy is complete and all of its devices are online.
    fn is_online(&self, entry: &CopyEntry) -> bool {
        let gone = self.storage.devices.gone();
        let mut piece_devices = entry.pieces.iter().map(|(_, piece)| piece.device);
        entry.is_complete() && piece_devices.all(|device_id| !gone.contains(&device_id))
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
