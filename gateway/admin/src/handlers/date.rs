//! Confirms the date for lifecycle rules.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use tracing::info;
use ullage_admin_api::date::{ConfirmDate, ConfirmedDate};
use ullage_gateway::api::audit::{AUDIT, AuditLine};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::lifecycle::timeline;
use ullage_s3_protocol::time::UnixMs;

const HOUR_MS: u64 = 3_600_000;

pub(super) const HANDLERS: &[Handler] = &[handler!(ConfirmDate => confirm)];

async fn confirm(call: &Call, request: ConfirmDate) -> Result<ConfirmedDate> {
    let (today, counts_downtime) = (&request.body.today, request.body.count_downtime);
    // Relative dates such as "today" would only repeat the clock that is in question.
    let noon = UnixMs::parse_iso8601(&format!("{today}T12:00:00Z"))
        .ok_or_else(|| AdminError::invalid(format!("{today:?} is not a date; write it like 2027-01-31")))?;
    // Time zones range from 12 hours behind UTC to 14 hours ahead.
    if !(noon.0.saturating_sub(26 * HOUR_MS)..noon.0 + 24 * HOUR_MS).contains(&call.now.0) {
        return Err(AdminError::invalid(format!(
            "the server's clock shows {}, not {today}, so nothing was confirmed; correct the clock, or the date in the command",
            call.now.iso8601()
        )));
    }
    let line = AuditLine::new(|outcome| {
        info!(target: AUDIT, user = call.name, counts_downtime, outcome, "date confirmed");
    });
    let command = timeline::ConfirmDate {
        now: WallTime(call.now.0),
        counts_downtime,
    };
    let confirmed = async { Ok(call.store.confirm_date(command).await?) };
    line.during(confirmed, |error: &AdminError| error.code).await?;
    Ok(ConfirmedDate { time_ms: call.now.0 })
}
