//! The store's room: how much there is, which vendors offer it, what is leased, and the paths to it.

use crate::api::admin::error::Result;
use crate::api::admin::findings::status_error;
use crate::api::admin::upkeep::{leaving_in_words, plan_in_a_word};
use crate::api::admin::vendor_limits::{LostAfterView, TrafficView};
use crate::api::admin::views::{Lease, Path, Room, Status, Vendor};
use crate::api::admin::{Call, upkeep};
use crate::api::reports::inventory::status::InventoryStatus;
use crate::cluster::local_fats::LocalFats;
use futures::StreamExt as _;
use ullage_model::admin::prices::IncreaseState;
use ullage_model::fat::rows::VendorState;
use ullage_model::health::Code;

/// Vendors asked at once for the places of their devices.
const VENDORS_ASKED: usize = 32;

/// The state of the store as a whole, which this gateway serves at `s3`.
pub(super) async fn status(call: &Call, s3: Option<String>) -> Result<Status> {
    let vendors = call.store.vendors().await.map_err(status_error)?;
    let admitted = vendors
        .iter()
        .filter(|(row, _)| row.state != VendorState::Revoked);
    let rooms = admitted.flat_map(|(_, rooms)| rooms);
    let room = rooms.fold(Room::default(), |sum, (_, row)| sum.plus(row));
    let status = call.store.status().await.map_err(status_error)?;
    // While old and new metadata nodes work side by side, some cannot tell.
    let upkeep = upkeep::upkeep_of(call, vendors, status.cluster_time).await;
    let upkeep = upkeep.map_err(|error| {
        tracing::debug!(error = error.message, "how copies do is not told");
    });
    let mut shown = Status::new(&status, room, upkeep.ok(), s3);
    let controls = call.store.move_controls().await.map_err(status_error)?;
    (shown.repair, shown.rebalance) = (controls.repair.into(), controls.rebalance.into());
    shown.lifecycle = call.store.lifecycle_status().await.map_err(status_error)?;
    shown.outbox = super::targets::status(call).await?;
    shown.inventories = InventoryStatus::of(&call.store).await?;
    Ok(shown)
}

/// All vendors with their devices. With `device_paths=false` no vendor is asked where these are, so a silent one delays nothing.
pub(super) async fn vendors(call: &Call, local_fats: &dyn LocalFats) -> Result<Vec<Vendor>> {
    let rows = call.store.vendors().await?.into_iter();
    let upkeep = call.store.upkeep().await;
    let (plans, space, health, traffic, lost_after) = upkeep
        .map(|it| (it.vendors, it.space, it.health, it.traffic, it.lost_after))
        .unwrap_or_default();
    let findings = &health.unwrap_or_default().findings;
    let (space, traffic, lost_after) = (&space, &traffic, &lost_after);
    let (plans, now) = (&plans, call.store.status().await?.cluster_time);
    let increases = &call.store.prices().await?.increases;
    let trust = &call.store.vendors_trust().await?;
    let shown = rows.map(|(row, rooms)| async move {
        let paths = match call.parameter("device_paths") {
            Some("false") => Vec::new(),
            _ => local_fats.device_paths(row.vendor).await,
        };
        let known = plans.iter().find(|it| it.vendor == row.vendor);
        let plan = known.map(|it| it.plan).unwrap_or_default();
        let quarantined = known.map(|it| it.quarantined).unwrap_or_default();
        let (traffic, lost_after) = (
            TrafficView::of(traffic, row.vendor),
            LostAfterView::of(lost_after, row.vendor),
        );
        let plan = plan_in_a_word(&plan, row.state, &lost_after, now);
        let reported = match row.state {
            VendorState::Healthy => space.of(row.vendor),
            _ => &[],
        };
        let increase = increases.iter().find(|it| it.vendor == row.vendor);
        let mut about_vendor = findings
            .iter()
            .filter(|it| it.subject.vendor() == Some(row.vendor));
        let unreachable = about_vendor.any(|it| it.is(Code::VendorUnreachable));
        let trust = trust.iter().find(|(vendor, _)| *vendor == row.vendor);
        let mut vendor = Vendor::new(row, rooms, &paths, plan);
        if let Some((_, trust)) = trust {
            (vendor.owner_assigned, vendor.probation) = (trust.owner_assigned, trust.probation);
        }
        vendor.show_space(reported);
        vendor.unreachable = unreachable;
        (vendor.traffic, vendor.lost_after) = (traffic, lost_after);
        match increase {
            Some(it) if it.state == IncreaseState::Pending => vendor.requested_price = Some(it.requested),
            accepted => vendor.previous_price = accepted.map(|it| it.previous),
        }
        vendor.quarantined_copies = quarantined.copies;
        vendor.quarantined_bytes = quarantined.bytes;
        vendor.version = known.map_or_else(String::new, |it| it.release.clone());
        vendor.leaving = leaving_in_words(known.and_then(|it| it.leaving.as_ref()));
        vendor
    });
    Ok(futures::stream::iter(shown)
        .buffered(VENDORS_ASKED)
        .collect()
        .await)
}

/// All leases.
pub(super) async fn leases(call: &Call) -> Result<Vec<Lease>> {
    let now = call.store.status().await?.cluster_time;
    let rows = call.store.leases().await?.into_iter();
    Ok(rows.map(|(row, of)| Lease::new(row, of, now)).collect())
}

/// This gateway's path to each vendor.
pub(super) fn paths(call: &Call) -> Vec<Path> {
    call.store.paths().into_iter().map(Path::from).collect()
}
