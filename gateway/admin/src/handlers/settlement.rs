//! Vendor ledgers: how much each vendor stored and for how long, its traffic in and out, and the amount that
//! it is owed.

use crate::call::{Call, Handler, handler};
use crate::error::{AdminError, Result};
use bytes::Bytes;
use ullage_admin_api::settlement::{ListSettlement, SettlementLine, SettlementPage};
use ullage_model::cluster_time::WallTime;
use ullage_s3_protocol::time::human::parse_time_span;

pub(super) const HANDLERS: &[Handler] = &[handler!(ListSettlement => ledgers)];

async fn ledgers(call: &Call, request: ListSettlement) -> Result<SettlementPage> {
    let when = |name: &str, text: Option<String>| {
        let when = text.map(|text| parse_time_span(&text, call.now)).transpose();
        when.map_err(|error| AdminError::invalid(format!("invalid `{name}`: {error}")))
    };
    let from = when("from", request.from)?.map_or(WallTime(0), |when| WallTime(when.first.0));
    let to = when("to", request.to)?.map_or(WallTime(u64::MAX), |when| WallTime(when.end.0));
    if to < from {
        return Err(AdminError::invalid("`from` is later than `to`"));
    }
    let after = request.after.map(hex::decode).transpose();
    let after = after.map_err(|_| AdminError::invalid("`after` is not a valid cursor for this listing"))?;
    let page = call
        .store
        .vendor_ledgers((from, to), after.map(Bytes::from))
        .await?;
    let settled = page
        .closed
        .into_iter()
        .flat_map(|row| SettlementLine::lines(&row, true));
    let open = page.open.into_iter().filter(|row| (from..to).contains(&row.from));
    Ok(SettlementPage {
        accounts: settled
            .chain(open.flat_map(|row| SettlementLine::lines(&row, false)))
            .collect(),
        next: page.next.map(hex::encode),
    })
}
