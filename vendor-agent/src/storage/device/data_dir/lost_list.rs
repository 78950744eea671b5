//! The devices whose copies were reported lost, and how far each has been verified since it returned.

use super::{DataDir, LOST, VERIFIED};
use crate::error::AgentError;
use crate::storage::device::files::write_json;
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::ids::{CopyId, DeviceId};

impl DataDir {
    /// Returns the devices whose copies were reported lost and have not been reported found since.
    pub(crate) fn lost_devices(&self) -> BTreeSet<DeviceId> {
        self.lost.clone()
    }

    /// Durably records the devices whose copies were reported `lost`, and those whose copies were `found`
    /// again. The next verification of either starts at the first copy.
    pub(crate) fn save_lost(
        &mut self,
        lost: &BTreeSet<DeviceId>,
        found: &BTreeSet<DeviceId>,
    ) -> Result<(), AgentError> {
        let mut verified = self.verified.clone();
        verified.retain(|device, _| !lost.contains(device) && !found.contains(device));
        self.write_verified(verified)?;
        let all: BTreeSet<DeviceId> = self.lost.union(lost).copied().collect();
        let all: BTreeSet<DeviceId> = all.difference(found).copied().collect();
        if all != self.lost {
            write_json(&self.path.join(LOST), &all)?;
        }
        self.lost = all;
        Ok(())
    }

    /// Returns the copy up to which all of `devices` have been verified and reported as found.
    pub(crate) fn verified_until(&self, devices: &BTreeSet<DeviceId>) -> Option<CopyId> {
        let positions = devices.iter().map(|device| self.verified.get(device).copied());
        positions.min_by_key(|copy| copy.map(CopyId::to_bytes)).flatten()
    }

    pub(crate) fn save_verified(
        &mut self,
        devices: &BTreeSet<DeviceId>,
        until: CopyId,
    ) -> Result<(), AgentError> {
        let mut verified = self.verified.clone();
        verified.extend(devices.iter().map(|device| (*device, until)));
        self.write_verified(verified)
    }

    fn write_verified(&mut self, verified: BTreeMap<DeviceId, CopyId>) -> Result<(), AgentError> {
        if verified != self.verified {
            write_json(&self.path.join(VERIFIED), &verified)?;
            self.verified = verified;
        }
        Ok(())
    }
}
