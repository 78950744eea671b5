//! `/v1/vendors/{}/scrub`: starts a scrub of all devices of a vendor, and reports its progress.

use super::Call;
use super::error::{AdminError, Result};
use crate::api::audit::{AUDIT, AuditLine};
use http::StatusCode;
use serde::Serialize;
use tracing::info;
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_model::wire::scrub::{DeviceScrub, ScrubReport, ScrubResponse};

/// The response to `POST`.
#[derive(Debug, Serialize)]
pub(super) struct Started {
    vendor: u64,
    name: String,
    /// The scrub has ended when `GET` returns this or a greater `request` and `running` is false.
    request: u64,
}

/// The response to `GET`: the last scrub that an operator requested.
#[derive(Debug, Serialize)]
pub(super) struct Scrub {
    vendor: u64,
    name: String,
    /// 0 if none was ever requested.
    request: u64,
    running: bool,
    /// False while the vendor is stale or dead: the figures are those of its last heartbeat.
    online: bool,
    /// The devices that store copies.
    devices: Vec<Device>,
}

#[derive(Debug, Serialize)]
struct Device {
    device: u32,
    /// `running`, `finished`, or `offline` if the device went offline before all copies were read.
    state: &'static str,
    copies: u64,
    damaged: u64,
    bytes: u64,
    total_bytes: u64,
}

impl Device {
    fn new(scrub: &DeviceScrub, state: &'static str) -> Self {
        Self {
            device: scrub.device.0,
            state,
            copies: scrub.copies,
            damaged: scrub.damaged,
            bytes: scrub.bytes,
            total_bytes: scrub.total_bytes.max(scrub.bytes),
        }
    }
}

pub(super) async fn start(call: &Call, vendor: VendorId) -> Result<Started> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, vendor = vendor.0, outcome, "scrub a vendor");
    });
    let started = async {
        let (VendorRow { name, .. }, _) = last_report(call, vendor).await?;
        match call.store.request_scrub(vendor).await? {
            ScrubResponse::Started(request) => Ok(Started {
                vendor: vendor.0,
                name,
                request,
            }),
            ScrubResponse::Offline => Err(AdminError::conflict(format!(
                "vendor {name} is offline, so it cannot be scrubbed: start its agent and try again"
            ))),
            ScrubResponse::Unsupported => Err(unsupported(&name)),
            ScrubResponse::Disabled => Err(disabled(&name)),
        }
    };
    line.during(started, |error: &AdminError| error.code).await
}

pub(super) async fn show(call: &Call, vendor: VendorId) -> Result<Scrub> {
    let (row, report) = last_report(call, vendor).await?;
    let Some(report) = report else {
        let message = format!("the leader has no scrub report from vendor {} yet", row.name);
        return Err(AdminError::new(
            StatusCode::SERVICE_UNAVAILABLE,
            "Unavailable",
            message,
        ));
    };
    if report.rate == Some(0) {
        return Err(disabled(&row.name));
    }
    let running = report.running.iter().filter(|scrub| scrub.requested);
    let mut devices: Vec<Device> = running.map(|scrub| Device::new(scrub, "running")).collect();
    let running = !devices.is_empty();
    for scrub in &report.completed {
        devices.push(Device::new(
            scrub,
            if scrub.offline { "offline" } else { "finished" },
        ));
    }
    devices.sort_by_key(|device| device.device);
    Ok(Scrub {
        vendor: vendor.0,
        name: row.name,
        request: report.request,
        running,
        online: row.state == VendorState::Healthy,
        devices,
    })
}

/// The vendor and its last report. Fails if it was removed, or the leader's release has no urgent scrubs.
async fn last_report(call: &Call, vendor: VendorId) -> Result<(VendorRow, Option<ScrubReport>)> {
    let mut rows = call.store.vendors().await?.into_iter().map(|(row, _)| row);
    let row = rows.find(|row| row.vendor == vendor && row.state != VendorState::Revoked);
    let missing = || AdminError::not_found(format!("vendor {} does not exist or was removed", vendor.0));
    let row = row.ok_or_else(missing)?;
    let reply = call.store.upkeep().await?;
    if reply.health.is_none() {
        return Err(AdminError::conflict(
            "the metadata service runs an older release that cannot order scrubs: upgrade all its nodes first",
        ));
    }
    let report = reply.scrubs.into_iter().find(|(of, _)| *of == vendor);
    Ok((row, report.map(|(_, report)| report)))
}

fn unsupported(name: &str) -> AdminError {
    AdminError::conflict(format!(
        "vendor {name} runs an older release that cannot scrub on request: upgrade its agent first"
    ))
}

fn disabled(name: &str) -> AdminError {
    AdminError::conflict(format!(
        "urgent scrubs are disabled on vendor {name}: restart its agent with an `urgent_scrub_rate` above 0"
    ))
}
