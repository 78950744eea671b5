//! Lists, invites, maintains and removes vendors and disks.

use super::Store;
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::departure::DepartureChange;
use ullage_model::fat::rows::{SpaceRow, VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_model::typed::query;
use ullage_protocol::calls;
use ullage_protocol::enrol::{InviteReply, InviteRequest};
use ullage_protocol::machine::DiskStatus;
use ullage_protocol::metad::EmptyMessage;
use ullage_protocol::scrub::{ScrubRequest, ScrubResponse};

impl Store {
    /// Returns all vendors with their space by device class. A vendor that is not healthy is reported as
    /// having no free space.
    pub async fn vendors(&self) -> Result<Vec<(VendorRow, Vec<(String, SpaceRow)>)>, Error> {
        let mut vendors = self.query(query::Space).await?;
        for (vendor, spaces) in &mut vendors {
            if vendor.state != VendorState::Healthy {
                spaces.iter_mut().for_each(|(_, space)| space.discard_free());
                vendor.devices.iter_mut().for_each(|device| device.free = 0);
            }
        }
        Ok(vendors)
    }

    /// Lists the disks of all nodes.
    pub async fn disks(&self) -> Result<Vec<DiskStatus>, Error> {
        Ok(self
            .engine
            .context
            .metad
            .call(calls::LIST_DISKS, EmptyMessage)
            .await?
            .disks)
    }

    /// Creates a join token that admits one vendor and expires after `ttl_ms` of cluster time.
    pub async fn invite(&self, ttl_ms: u64) -> Result<InviteReply, Error> {
        let request = InviteRequest { ttl_ms };
        Ok(self.engine.context.metad.invite(request).await?)
    }

    /// Starts a scrub of all devices of `vendor`.
    ///
    /// # Errors
    /// Fails if the vendor is unknown or revoked.
    pub async fn request_scrub(&self, vendor: VendorId) -> Result<ScrubResponse, Error> {
        let metad = &self.engine.context.metad;
        Ok(metad.request_scrub(ScrubRequest { vendor }).await?)
    }

    /// Puts a vendor into maintenance for `duration_ms`. A duration of 0 ends the maintenance.
    pub async fn maintain_vendor(&self, vendor: VendorId, duration_ms: u64) -> Result<(), Error> {
        let command = Command::MaintainVendor {
            vendor,
            ttl_ms: duration_ms,
        };
        self.operate(command, "set vendor maintenance").await
    }

    /// Sets how long a vendor may be offline before it is declared lost. 0 restores the cluster's default.
    pub async fn set_lost_after(&self, vendor: VendorId, offline_ms: u64) -> Result<(), Error> {
        let command = Command::SetLostAfter { vendor, offline_ms };
        self.operate(command, "set vendor's lost-after time").await
    }

    /// Starts or cancels the drain of a vendor.
    ///
    /// # Errors
    /// Rejected if a class could not be satisfied without the vendor, unless the drain is `forced`.
    pub async fn drain_vendor(&self, vendor: VendorId, drain: bool, forced: bool) -> Result<(), Error> {
        let command = Command::DrainVendor {
            vendor,
            drain,
            forced,
        };
        self.operate(command, "drain vendor").await
    }

    /// Has the leader remove a draining vendor as soon as it is empty. Ending the drain cancels this.
    pub async fn remove_when_empty(&self, vendor: VendorId) -> Result<(), Error> {
        let change = DepartureChange::Request;
        self.operate(Command::ChangeDeparture { vendor, change }, "drain disk")
            .await
    }

    /// Declares a disk lost, and has the leader remove it once its data has been rebuilt.
    pub async fn forget_disk(&self, vendor: VendorId) -> Result<(), Error> {
        let change = DepartureChange::Forget;
        let command = Command::ChangeDeparture { vendor, change };
        match self.operate(command, "forget disk").await {
            // An earlier request has completed.
            Err(Error::Rejected(Rejection::VendorRevoked(_))) => Ok(()),
            result => result,
        }
    }

    /// Revokes a vendor permanently.
    ///
    /// # Errors
    /// `Rejected(NoSuchVendor)` if the vendor does not exist.
    pub async fn revoke_vendor(&self, vendor: VendorId) -> Result<(), Error> {
        self.operate(Command::RevokeVendor { vendor }, "revoke vendor")
            .await
    }

    /// Allows vendors to delete copies from earlier epochs that the FAT does not refer to.
    ///
    /// # Errors
    /// Rejected while chunks are lost unless `forced` is set.
    pub async fn end_quarantine(&self, forced: bool) -> Result<(), Error> {
        let command = Command::EndQuarantine { forced };
        self.operate(command, "end quarantine").await
    }
}
