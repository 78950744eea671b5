//! The state of the cluster as a whole.

use super::repair;
use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use std::collections::BTreeSet;
use ullage_admin_api::repair::RepairOverview;
use ullage_admin_api::status::{GetStatus, Status};
use ullage_admin_api::targets::OutboxStatus;
use ullage_admin_api::undo::Undo;
use ullage_admin_api::vendors::SpaceByState;
use ullage_gateway_core::error::Error;
use ullage_model::fat::cluster::STANDARD;
use ullage_model::fat::query::VendorWithSpace;
use ullage_model::fat::usable;

pub(super) const HANDLERS: &[Handler] = &[handler!(GetStatus => status)];

async fn status(call: &Call, _: GetStatus) -> Result<Status> {
    collect(call).await.map_err(AdminError::from_status_query)
}

async fn collect(call: &Call) -> std::result::Result<Status, Error> {
    let store = &call.store;
    let vendors = store.vendors().await?;
    let reply = store.status().await?;
    let now = reply.cluster_time;
    let mut status = Status {
        s3: call.shared.s3.url(&call.host),
        room: SpaceByState::total(&vendors),
        ..reply.into()
    };
    // Only the leader provides this.
    match repair::build_overview(call, vendors.clone(), now).await {
        Ok(overview) => {
            status.usable_bytes = usable_bytes(call, vendors, &overview);
            status.upkeep = Some(overview);
        }
        Err(error) => tracing::debug!(
            error = error.message,
            "repair status is unavailable and is omitted from the cluster status"
        ),
    }
    let controls = store.move_controls().await?;
    (status.repair, status.rebalance) = (controls.repair.into(), controls.rebalance.into());
    let conversion = store.conversion().await?;
    status.conversion = (conversion.state.queued > 0).then(|| conversion.into());
    let deleted = store.deletion_delay().await?;
    status.deleted_data = (deleted.delay_ms > 0 || !deleted.vendors.is_empty()).then(|| (&deleted).into());
    let overview = status.upkeep.as_ref();
    status.undo = overview.map(|overview| Undo::new(&deleted, overview.vendor_backup.as_ref()));
    let lifecycle = store.lifecycle_status().await?;
    status.lifecycle = lifecycle.map(Into::into);
    status.outbox = OutboxStatus::new(&store.outbox().await?);
    status.inventories = Some(store.inventory_backlog().await?.into());
    Ok(status)
}

fn usable_bytes(call: &Call, mut vendors: Vec<VendorWithSpace>, overview: &RepairOverview) -> Option<u64> {
    let view = call.store.view();
    let class = view
        .classes
        .get(STANDARD)
        // Only a standalone store, which has no cluster secret, has a protection report without disks.
        .filter(|_| overview.protection.is_none() || call.shared.cas.is_none())?;
    let staying = overview.vendors.iter().filter(|vendor| vendor.plan == "stay");
    let staying = BTreeSet::from_iter(staying.map(|vendor| vendor.vendor));
    vendors.retain(|(row, _)| staying.contains(&row.vendor.0));
    // Leased space counts as free, because the leader recalls leases before it rejects a write.
    for (_, space) in vendors.iter_mut().flat_map(|(_, spaces)| spaces) {
        space.leased = 0;
    }
    Some(usable::class_free_bytes(class, &vendors, &view.trust))
}
