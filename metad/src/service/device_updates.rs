//! Decides which heartbeats update a vendor's devices in the FAT. Most do not, because each update is a Raft
//! entry.

use crate::leader::free_space::SpaceHeartbeat;
use crate::leader::leadership::Leadership;
use crate::node::Metad;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::fat::query;
use ullage_model::fat::rows::DeviceReport;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::DeviceId;
use ullage_protocol::agent::Heartbeat;
use ullage_protocol::metad::MetadError;

/// A device's capacity is committed immediately if it has changed by more than one part in this many.
const CAPACITY_STEP: u64 = 64;
/// Smaller changes are committed at most once in this many heartbeat intervals.
const HEARTBEATS_PER_COMMIT: u32 = 2;

impl Metad {
    /// Records the space in `heartbeat`, and returns its devices if the FAT should be updated with them.
    pub(super) fn devices_to_commit(
        &self,
        leadership: &Leadership,
        row: &VendorRow,
        heartbeat: &Heartbeat,
    ) -> Result<Option<Vec<DeviceReport>>, MetadError> {
        let reported = SpaceHeartbeat {
            vendor: row.vendor,
            devices: &heartbeat.devices,
            disks: &heartbeat.disks,
            space_rows: &query::spaces(&**self.stale(), row.vendor)?,
            is_dead: row.state == VendorState::Dead,
        };
        let (space, now) = (&leadership.soft.space, self.clock().now());
        let devices = space.record(&reported, now, Duration::from_millis(self.config().dead_ms));
        let interval = Duration::from_millis(self.config().heartbeat_ms) * HEARTBEATS_PER_COMMIT;
        let is_due = is_significant_change(&row.devices, &devices)
            || space.commit_is_due(row.vendor, &row.devices, (now, interval));
        Ok(is_due.then_some(devices))
    }
}

/// Whether the devices differ enough to be committed: one was added or removed, changed its state or class,
/// or its capacity changed by more than one step. Order is ignored.
fn is_significant_change(committed: &[DeviceReport], reported: &[DeviceReport]) -> bool {
    let by_id: BTreeMap<DeviceId, &DeviceReport> =
        committed.iter().map(|device| (device.device, device)).collect();
    let differs = |new: &DeviceReport| {
        by_id.get(&new.device).is_none_or(|old| {
            (&old.class, old.state) != (&new.class, new.state)
                || old.capacity.abs_diff(new.capacity) > old.capacity / CAPACITY_STEP
        })
    };
    committed.len() != reported.len() || reported.iter().any(differs)
}

#[cfg(test)]
mod tests {
    use super::{DeviceId, DeviceReport, is_significant_change};
    use ullage_model::fat::rows::DeviceState;

    fn device(capacity: u64, state: DeviceState) -> DeviceReport {
        DeviceReport {
            device: DeviceId(0),
            class: "hdd".to_owned(),
            capacity,
            free: capacity,
            state,
        }
    }

    #[test]
    fn commits_only_significant_device_changes() {
        let before = [device(64_000, DeviceState::Healthy)];
        let mut used = before.clone();
        used[0].free = 0;
        assert!(
            !is_significant_change(&before, &used),
            "free bytes are soft state"
        );
        assert!(
            !is_significant_change(&before, &[device(63_500, DeviceState::Healthy)]),
            "a small capacity change is not significant"
        );
        assert!(is_significant_change(
            &before,
            &[device(60_000, DeviceState::Healthy)]
        ));
        assert!(is_significant_change(
            &before,
            &[device(64_000, DeviceState::Gone)]
        ));
        assert!(is_significant_change(&before, &[]));
        let other = DeviceReport {
            device: DeviceId(1),
            ..before[0].clone()
        };
        let (original, reordered) = (
            [before[0].clone(), other.clone()],
            [other.clone(), before[0].clone()],
        );
        assert!(
            !is_significant_change(&original, &reordered),
            "the order of devices is not significant"
        );
        assert!(is_significant_change(&before, &[other]));
    }
}
