//! Waits for the full backup that a new cluster secret or KEK starts. In a large store, that takes longer than one request may.

use super::client::{AdminApiError, Client, Raw};
use super::findings;
use crate::progress::{Measure, Progress};
use std::time::{Duration, Instant};
use ullage_admin_api::JsonRequest;
use ullage_admin_api::status::GetStatus;
use ullage_model::health::Code;

const BACKUP_TIMEOUT: Duration = Duration::from_secs(30 * 60);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Part of the rejections of `secret retire` and `kek rotate`, which have no error code of their own.
const AWAITS_BACKUP: &str = "no backup of the metadata under the new";

/// Repeats `request` while it is rejected for lack of that backup, unless a finding shows that the backup is stuck.
pub(super) async fn call_after_backup<R: JsonRequest>(
    client: &Client,
    request: &R,
) -> anyhow::Result<Raw<R::Response>> {
    let started = Instant::now();
    let mut progress = Progress::new("Waiting for the metadata backup", Measure::Time);
    loop {
        let error = match client.call_raw(request).await {
            Ok(response) => return Ok(response),
            Err(error) => error,
        };
        let awaits_backup = error
            .downcast_ref::<AdminApiError>()
            .is_some_and(|error| error.message.contains(AWAITS_BACKUP));
        if !awaits_backup || started.elapsed() >= BACKUP_TIMEOUT || is_backup_stuck(client).await? {
            return Err(error);
        }
        progress.set_position(0);
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

async fn is_backup_stuck(client: &Client) -> anyhow::Result<bool> {
    let status = client.call(&GetStatus {}).await?;
    let has_finding = |code| findings::find(&status, code).is_some();
    Ok(has_finding(Code::VendorBackupLagging) || has_finding(Code::VendorBackupFailing))
}
