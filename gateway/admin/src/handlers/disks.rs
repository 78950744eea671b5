//! Listing and draining disks.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::disks::{Disk, DrainDisk, ListDisks};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_gateway_core::error::Error;
use ullage_model::ids::VendorId;
use ullage_model::rejection::Rejection;
use ullage_protocol::machine::{DiskState, DiskStatus};

pub(super) const HANDLERS: &[Handler] = &[handler!(ListDisks => list), handler!(DrainDisk => drain)];

async fn list(call: &Call, _: ListDisks) -> Result<Vec<Disk>> {
    Ok(call.store.disks().await?.into_iter().map(Disk::from).collect())
}

pub(super) async fn find(call: &Call, vendor: VendorId) -> Result<DiskStatus> {
    let disks = call.store.disks().await?;
    let found = disks.into_iter().find(|disk| disk.vendor == Some(vendor));
    found
        .ok_or_else(|| AdminError::not_found(format!("{vendor} is not a disk: see `ullage admin disk list`")))
}

async fn drain(call: &Call, DrainDisk { vendor }: DrainDisk) -> Result<Disk> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, vendor = vendor.0, of = %vendor, outcome, "disk drain requested");
    });
    let started = async {
        let mut disk = find(call, vendor).await?;
        let requested = async {
            // Repeating the request would end a forced drain.
            if !disk.is_draining {
                call.store.drain_vendor(vendor, true, false).await?;
            }
            call.store.remove_when_empty(vendor).await
        };
        match requested.await {
            Ok(()) => disk.is_draining = true,
            // An earlier request has completed.
            Err(Error::Rejected(Rejection::VendorRevoked(_))) => {}
            Err(Error::Rejected(Rejection::Placement(violation))) => {
                return Err(AdminError::conflict(format!(
                    "disk {}:{} cannot be drained, because it is needed by {}. Add another disk with `--disk` first, or \
                     choose fewer shards or copies with `ullage admin class update`. If `ullage admin status` shows that the data \
                     tolerates a failed disk, you can also replace it without a drain: mount the new disk at its path, and the data is rebuilt",
                    disk.machine,
                    disk.path,
                    violation.split_once(": ").map_or("a class", |(class, _)| class),
                )));
            }
            Err(error) => return Err(error.into()),
        }
        if disk.state == DiskState::Online {
            disk.state = DiskState::Draining;
        }
        Ok(disk.into())
    };
    line.during(Box::pin(started), |error: &AdminError| error.code)
        .await
}
