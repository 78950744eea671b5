//! Metadata backups, and the quarantined copies that vendors hold but a restored backup does not list.

use crate::api::admin::call::{Call, Handler, PendingResponse, handler};
use crate::api::admin::error::Result;
use crate::api::io::response_body::ResponseBody;
use http::{HeaderValue, Response, header};
use ullage_admin_api::backups::{EndQuarantine, EndedQuarantine, GetBackup, RecordBackup, RecordedBackup};
use ullage_admin_api::{ReceivedRequest, Request as _};
use ullage_model::cluster_time::WallTime;
use ullage_model::fat::epoch::BACKUP_LEVEL;
use ullage_protocol::members::MembersRequest;

pub(super) const HANDLERS: &[Handler] = &[
    Handler {
        route: GetBackup::ROUTE.name,
        run: stream,
    },
    handler!(RecordBackup => record),
    handler!(EndQuarantine => end_quarantine),
];

fn stream<'a>(call: &'a Call, _: ReceivedRequest<'a>) -> PendingResponse<'a> {
    Box::pin(async move {
        let mut response = Response::new(ResponseBody::Streamed(call.store.backup().await?));
        let kind = HeaderValue::from_static("application/octet-stream");
        response.headers_mut().insert(header::CONTENT_TYPE, kind);
        Ok(response)
    })
}

async fn record(call: &Call, request: RecordBackup) -> Result<RecordedBackup> {
    let members = call.store.members(MembersRequest::List).await?;
    let noted = members.format_level.is_some_and(|level| level >= BACKUP_LEVEL);
    if noted {
        call.store.record_backup(WallTime(request.body.time_ms)).await?;
    }
    Ok(RecordedBackup { noted })
}

async fn end_quarantine(call: &Call, request: EndQuarantine) -> Result<EndedQuarantine> {
    call.store.end_quarantine(request.forced).await?;
    Ok(EndedQuarantine { erased: true })
}
