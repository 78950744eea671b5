//! The state of the cluster as a whole.

use super::repair;
use crate::api::admin::call::{Call, Handler, handler};
use crate::api::admin::error::{AdminError, Result};
use ullage_admin_api::status::{GetStatus, Status};
use ullage_admin_api::targets::OutboxStatus;
use ullage_admin_api::vendors::SpaceByState;
use ullage_model::levels::FEATURES_LEVEL;

pub(super) const HANDLERS: &[Handler] = &[handler!(GetStatus => status)];

async fn status(call: &Call, _: GetStatus) -> Result<Status> {
    let store = &call.store;
    let vendors = store.vendors().await.map_err(AdminError::from_status_query)?;
    let reply = store.status().await.map_err(AdminError::from_status_query)?;
    let now = reply.cluster_time;
    let mut status = Status {
        s3: call.shared.s3.url(&call.host),
        room: SpaceByState::total(&vendors),
        ..reply.into()
    };
    // During a rolling upgrade, older metadata nodes cannot provide this.
    match repair::build_overview(call, vendors, now).await {
        Ok(overview) => status.upkeep = Some(overview),
        Err(error) => tracing::debug!(
            error = error.message,
            "repair status is unavailable and is omitted from the cluster status"
        ),
    }
    let controls = store
        .move_controls()
        .await
        .map_err(AdminError::from_status_query)?;
    (status.repair, status.rebalance) = (controls.repair.into(), controls.rebalance.into());
    let conversion = store.conversion().await.map_err(AdminError::from_status_query)?;
    status.conversion = conversion.filter(|page| page.state.queued > 0).map(Into::into);
    let deleted = store
        .deletion_delay()
        .await
        .map_err(AdminError::from_status_query)?;
    status.deleted_data = (deleted.delay_ms > 0 || !deleted.vendors.is_empty()).then(|| (&deleted).into());
    let lifecycle = store
        .lifecycle_status()
        .await
        .map_err(AdminError::from_status_query)?;
    status.lifecycle = lifecycle.map(Into::into);
    if store.view().format_level >= FEATURES_LEVEL {
        status.outbox = OutboxStatus::new(&store.outbox().await?);
        status.inventories = Some(store.inventory_backlog().await?.into());
    }
    Ok(status)
}
