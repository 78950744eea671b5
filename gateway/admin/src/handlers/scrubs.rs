//! Starts a scrub of all devices of a vendor, and reports its progress.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use http::StatusCode;
use tracing::info;
use ullage_admin_api::scrubs::{GetScrub, Scrub, StartScrub, StartedScrub};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::fat::rows::{VendorRow, VendorState};
use ullage_model::ids::VendorId;
use ullage_protocol::scrub::{ScrubReport, ScrubResponse};

pub(super) const HANDLERS: &[Handler] = &[handler!(GetScrub => show), handler!(StartScrub => start)];

async fn start(call: &Call, StartScrub { vendor }: StartScrub) -> Result<StartedScrub> {
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, vendor = vendor.0, outcome, "vendor scrub request");
    });
    let started = async {
        let (VendorRow { name, .. }, _) = last_report(call, vendor).await?;
        match call.store.request_scrub(vendor).await? {
            ScrubResponse::Started(request) => Ok(StartedScrub {
                vendor: vendor.0,
                name,
                request,
            }),
            ScrubResponse::Offline => Err(AdminError::conflict(format!(
                "vendor {name} is offline, so it cannot be scrubbed: start its agent and try again"
            ))),
            ScrubResponse::Unsupported | ScrubResponse::Disabled => Err(disabled(&name)),
        }
    };
    line.during(started, |error: &AdminError| error.code).await
}

async fn show(call: &Call, GetScrub { vendor }: GetScrub) -> Result<Scrub> {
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
    Ok(Scrub::new(row, &report))
}

/// Returns the vendor and its last report. Fails if the vendor was removed.
async fn last_report(call: &Call, vendor: VendorId) -> Result<(VendorRow, Option<ScrubReport>)> {
    let mut rows = call.store.vendors().await?.into_iter().map(|(row, _)| row);
    let row = rows.find(|row| row.vendor == vendor && row.state != VendorState::Revoked);
    let missing = || AdminError::not_found(format!("vendor {} does not exist or was removed", vendor.0));
    let row = row.ok_or_else(missing)?;
    let reply = call.store.repair_status().await?;
    let report = reply.scrubs.into_iter().find(|(of, _)| *of == vendor);
    Ok((row, report.map(|(_, report)| report)))
}

fn disabled(name: &str) -> AdminError {
    AdminError::conflict(format!(
        "urgent scrubs are disabled on vendor {name}: restart its agent with an `urgent_scrub_rate` above 0"
    ))
}
