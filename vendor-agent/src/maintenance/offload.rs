//! Offload requests. A vendor whose devices are nearly full, failing or too slow lists copies that it would
//! like to have moved away. The leader decides whether and where to move them.

use crate::data_path::clients::ClientActivity;
use crate::data_path::ingest::Intake;
use crate::storage::Storage;
use crate::storage::idleness::IDLE_POLL_INTERVAL;
use crate::storage::local_fat::CopyEntry;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use ullage_model::fat::rows::{DeviceReport, DeviceState};
use ullage_model::ids::{CopyId, DeviceId};
use ullage_model::limits::COPIES_PER_OFFLOAD_REQUEST;
use ullage_protocol::repair::{OffloadRequest, VendorPressure};

/// How often the devices are checked.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The interval while a device is below `keep_free`, so that every heartbeat lists new copies.
const POLL_INTERVAL_OFFLOADING: Duration = Duration::from_millis(250);
/// The number of copies per listing while searching for a device's copies, and the number of pages per
/// search.
const PAGE: usize = 256;
const PAGES: usize = 16;
/// The devices are considered too slow when chunks in flight use this percentage of their memory budget for
/// [`QUEUE_POLLS`] checks in a row.
const QUEUE_PERCENT: u64 = 90;
const QUEUE_POLLS: u32 = 5;

/// Returns the kind of pressure on the devices and the most affected device, or `None` if there is no
/// pressure.
fn device_pressure(devices: &[DeviceReport], high_water_percent: u64) -> Option<(VendorPressure, DeviceId)> {
    if let Some(failing) = devices
        .iter()
        .find(|device| device.state == DeviceState::ReadOnly)
    {
        return Some((VendorPressure::Device, failing.device));
    }
    let percent = |device: &DeviceReport| {
        let used = device.capacity.saturating_sub(device.free);
        u128::from(used) * 100 / u128::from(device.capacity.max(1))
    };
    let online = devices
        .iter()
        .filter(|device| device.state == DeviceState::Healthy);
    let fullest = online.max_by_key(|device| percent(device))?;
    let is_full = high_water_percent > 0 && percent(fullest) >= u128::from(high_water_percent);
    is_full.then_some((VendorPressure::Full, fullest.device))
}

/// Maintains the vendor's request to offload copies.
pub(crate) struct Offload {
    pub(super) request: Mutex<Option<OffloadRequest>>,
    pub(super) storage: Arc<Storage>,
    pub(super) intake: Arc<Intake>,
    pub(super) clients: Arc<ClientActivity>,
    pub(super) intake_memory: u64,
    pub(super) high_water_percent: u64,
}

impl Offload {
    /// The request for the next heartbeat, if there is one.
    pub(crate) fn request(&self) -> Option<OffloadRequest> {
        self.request.lock().clone()
    }

    /// Keeps the offload request up to date, until it is dropped.
    pub(crate) async fn run(&self) {
        let mut after = None;
        let mut congested_polls = 0;
        let mut offloading: Vec<DeviceId> = Vec::new();
        loop {
            let interval = if offloading.is_empty() {
                POLL_INTERVAL
            } else {
                POLL_INTERVAL_OFFLOADING
            };
            self.storage
                .devices
                .idleness
                .pause(interval, IDLE_POLL_INTERVAL)
                .await;
            let probe = |storage: &Storage| (storage.devices.reports(), storage.devices.disks());
            let Ok((devices, disks)) = self.storage.blocking(probe).await else {
                return;
            };
            let below = disks.devices.iter().filter(|disk| disk.offloading);
            offloading = below
                .map(|disk| disk.device)
                .filter(|id| self.storage.fat.live_bytes(*id) > 0)
                .collect();
            self.clients.set_urgent(!offloading.is_empty());
            let is_congested = self.intake.in_use() * 100 >= self.intake_memory.saturating_mul(QUEUE_PERCENT);
            congested_polls = if is_congested { congested_polls + 1 } else { 0 };
            let pressure = match device_pressure(&devices, self.high_water_percent) {
                None if congested_polls >= QUEUE_POLLS => devices
                    .first()
                    .map(|device| (VendorPressure::Queue, device.device)),
                pressure => pressure,
            };
            let pressure = match offloading.is_empty() {
                true => pressure.map(|(why, device)| (why, vec![device])),
                false => Some((VendorPressure::Full, offloading.clone())),
            };
            let request = match pressure {
                None => None,
                Some((why, devices)) => match self.copies_on(&devices, &mut after).await {
                    Ok(copies) if copies.is_empty() => None,
                    Ok(copies) => Some(OffloadRequest { reason: why, copies }),
                    Err(error) => {
                        tracing::warn!(%error, "cannot list the copies to offload");
                        None
                    }
                },
            };
            *self.request.lock() = request;
        }
    }

    /// Returns some copies on `devices`, starting after `after`. Copies of open leases are included, because
    /// a lease can stay open for minutes; the leader skips those that are not in the FAT yet.
    async fn copies_on(
        &self,
        devices: &[DeviceId],
        after: &mut Option<CopyId>,
    ) -> Result<Vec<CopyId>, crate::error::AgentError> {
        let mut found = Vec::new();
        for _ in 0..PAGES {
            let page = self.storage.list(*after, PAGE).await?;
            *after = page.last().filter(|_| page.len() == PAGE).map(|last| last.copy);
            let is_on_devices = |entry: &&CopyEntry| {
                entry.tombstones.is_empty()
                    && entry
                        .pieces
                        .iter()
                        .any(|(_, piece)| devices.contains(&piece.device))
            };
            found.extend(page.iter().filter(is_on_devices).map(|entry| entry.copy));
            if found.len() >= COPIES_PER_OFFLOAD_REQUEST || after.is_none() {
                break;
            }
        }
        if found.len() > COPIES_PER_OFFLOAD_REQUEST {
            // The next request continues from here, so that copies that cannot move do not block the others.
            found.truncate(COPIES_PER_OFFLOAD_REQUEST);
            *after = found.last().copied();
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::{DeviceId, DeviceReport, DeviceState, VendorPressure, device_pressure};

    fn device(id: u32, free: u64, state: DeviceState) -> DeviceReport {
        DeviceReport {
            device: DeviceId(id),
            class: "hdd".to_owned(),
            capacity: 100,
            free,
            state,
        }
    }

    #[test]
    fn detects_pressure_on_full_and_failing_devices() {
        let healthy = device(0, 50, DeviceState::Healthy);
        assert_eq!(device_pressure(std::slice::from_ref(&healthy), 90), None);
        let full = device(1, 10, DeviceState::Healthy);
        let both = [healthy.clone(), full.clone()];
        assert_eq!(
            device_pressure(&both, 90),
            Some((VendorPressure::Full, DeviceId(1)))
        );
        assert_eq!(device_pressure(&both, 91), None);
        assert_eq!(
            device_pressure(&both, 0),
            None,
            "a threshold of 0 disables the check"
        );
        let failing = device(2, 90, DeviceState::ReadOnly);
        assert_eq!(
            device_pressure(&[full, failing], 90),
            Some((VendorPressure::Device, DeviceId(2)))
        );
        assert_eq!(
            device_pressure(&[healthy, device(3, 0, DeviceState::Gone)], 90),
            None
        );
    }
}
