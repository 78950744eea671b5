//! Metadata backups, and the quarantined copies that vendors hold but a restored backup does not list.

use crate::call::{Call, Handler, PendingResponse, handler};
use crate::error::{AdminError, Result};
use futures::StreamExt as _;
use http::{HeaderValue, Response, header};
use ullage_admin_api::backups::{
    BackupKeys, ClearBackupProgress, EndQuarantine, EndedQuarantine, GetBackup, GetBackupKeys, GetBackupLog,
    RecordBackup, RecordBackupProgress, RecordedBackup, SetVendorBackup, VendorBackupState,
};
use ullage_admin_api::{ReceivedRequest, Request as _};
use ullage_gateway::api::io::response_body::ResponseBody;
use ullage_gateway_core::backup_keys::Salt;
use ullage_gateway_core::cluster::metad_client::BackupBytes;
use ullage_model::fat::backup_progress::BackupProgressRow;

pub(super) const HANDLERS: &[Handler] = &[
    Handler {
        route: GetBackup::ROUTE.name,
        run: stream,
    },
    handler!(RecordBackup => record),
    handler!(GetBackupKeys => keys),
    Handler {
        route: GetBackupLog::ROUTE.name,
        run: log,
    },
    handler!(RecordBackupProgress => record_progress),
    handler!(ClearBackupProgress => clear_progress),
    handler!(SetVendorBackup => set_vendor_backup),
    handler!(EndQuarantine => end_quarantine),
];

fn stream<'a>(call: &'a Call, _: ReceivedRequest<'a>) -> PendingResponse<'a> {
    Box::pin(async move { Ok(binary_response(call.store.backup().await?)) })
}

fn log<'a>(call: &'a Call, request: ReceivedRequest<'a>) -> PendingResponse<'a> {
    Box::pin(async move {
        let segment = call
            .store
            .backup_log(GetBackupLog::decode(&request)?.after)
            .await?;
        Ok(binary_response(futures::stream::iter(segment.map(Ok)).boxed()))
    })
}

async fn keys(call: &Call, request: GetBackupKeys) -> Result<BackupKeys> {
    let mut salt = Salt::default();
    hex::decode_to_slice(&request.salt, &mut salt)
        .map_err(|_| AdminError::invalid("the salt must be 64 hexadecimal digits"))?;
    let keys = call.store.backup_keys(call.shared.cas.as_deref(), &salt);
    let keys = keys
        .iter()
        .map(|slot| (hex::encode(slot.secret), hex::encode(slot.key.as_slice())));
    Ok(BackupKeys { keys: keys.collect() })
}

fn binary_response(bytes: BackupBytes) -> Response<ResponseBody> {
    let mut response = Response::new(ResponseBody::Streamed(bytes));
    let kind = HeaderValue::from_static("application/octet-stream");
    response.headers_mut().insert(header::CONTENT_TYPE, kind);
    response
}

async fn record_progress(call: &Call, request: RecordBackupProgress) -> Result<RecordedBackup> {
    let row = BackupProgressRow {
        time: request.body.time_ms,
        failing: request.body.failing,
    };
    set_progress(call, request.place, Some(row)).await
}

async fn clear_progress(call: &Call, _: ClearBackupProgress) -> Result<RecordedBackup> {
    set_progress(call, None, None).await
}

async fn set_progress(
    call: &Call,
    place: Option<String>,
    progress: Option<BackupProgressRow>,
) -> Result<RecordedBackup> {
    if let Some((place, row)) = place.zip(progress) {
        call.store.set_place_progress(place, row).await?;
    } else {
        call.store.set_backup_progress(progress).await?;
    }
    Ok(RecordedBackup { noted: true })
}

async fn record(call: &Call, request: RecordBackup) -> Result<RecordedBackup> {
    call.store.record_backup(request.body.time_ms).await?;
    Ok(RecordedBackup { noted: true })
}

async fn set_vendor_backup(call: &Call, request: SetVendorBackup) -> Result<VendorBackupState> {
    call.store.set_vendor_backup(request.body.enabled).await?;
    Ok(VendorBackupState {
        enabled: request.body.enabled,
    })
}

async fn end_quarantine(call: &Call, request: EndQuarantine) -> Result<EndedQuarantine> {
    call.store.end_quarantine(request.forced).await?;
    Ok(EndedQuarantine { erased: true })
}
