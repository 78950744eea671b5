//! The operator in a run with a disaster. The operator watches the backup, accepts previews, and runs one job at a time for the driver.
//! A job starts over when its gateway crashes, as a killed command would be repeated.

use super::{BUCKET, Client, ROOT, TIMEOUT};
use crate::linearizability::{Condition, Value};
use crate::plan::Host;
use crate::progress::Progress;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};
use ullage_gateway_core::cluster::metad_client::MetadClient;
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{DeleteRequest, Store};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::recovery::{Cursor, RecoveryRequest, Report};
use ullage_model::namespace::request::Conditions;
use ullage_protocol::backup::VendorBackupStatus;
use ullage_protocol::calls;
use ullage_protocol::restore::{PreviewReport, RestoreRequest, RestoreStatus};

/// No other client uses keys with this prefix.
pub const PREFIX: &str = "undo-";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long the operator reads a complete report. The vendor that has arrived last may still replace the preview.
const READING_TIME: Duration = Duration::from_secs(3);
/// A vendor that has lost a device may stay absent. This outlasts every series of faults.
const ABSENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// The value of each key, or `None` if it has no object.
pub type Objects = BTreeMap<String, Option<Value>>;

#[derive(Clone, Debug)]
pub enum Job {
    Write(Objects),
    Read(Vec<String>),
    Recover(WallTime),
}

/// What the driver and the operator share.
#[derive(Debug, Default)]
pub struct OperatorState {
    /// The operator clears it when it has succeeded.
    pub job: Option<Job>,
    pub read: Objects,
    /// Of the last recovery that ran to its end.
    pub report: Report,
    /// The status with the latest time so far that several holders have.
    pub backup: Option<VendorBackupStatus>,
    /// The time up to which everything is off-site, in the latest status.
    pub announced: Option<WallTime>,
    /// The report, while the latest status shows a preview.
    pub preview: Option<PreviewReport>,
    /// Makes the operator accept a preview from which none of these hosts is absent. The operator clears it once the store serves.
    pub awaited: Option<Vec<Host>>,
}

impl OperatorState {
    /// Returns the time before which every acknowledged write is reported to be backed up.
    pub fn confirmed(&self) -> Option<WallTime> {
        self.backup.as_ref()?.time
    }
}

pub async fn watch_backup(store: Store, progress: Progress) {
    loop {
        if let Ok(Ok(status)) = timeout(TIMEOUT, store.repair_status()).await
            && let Some(backup) = status.vendor_backup
        {
            let mut state = progress.operator();
            state.announced = status.off_site.and_then(|it| it.safe_until);
            // While only one holder works, the backup advances on it alone, and does not survive that holder's loss.
            let holders = backup.holders.iter().filter(|holder| holder.is_current).count();
            if holders > 1 && backup.time > state.confirmed() {
                state.backup = Some(backup);
            }
        }
        sleep(POLL_INTERVAL).await;
    }
}

/// Polls `ullage admin restore status`, and accepts the preview with the consent that it needs if the driver requests that.
pub async fn watch_preview(metad: Arc<dyn MetadClient>, progress: Progress) {
    let mut last_id = None;
    let mut shown_since = Instant::now();
    let mut complete_since = shown_since;
    loop {
        sleep(POLL_INTERVAL).await;
        // A response to an earlier call must not end a new request.
        let awaited = progress.operator().awaited.clone();
        let report = match metad.call(calls::RESTORE, RestoreRequest::Status).await {
            Ok(RestoreStatus::Preview(report)) => Some(*report),
            Ok(RestoreStatus::None { .. }) if awaited.is_some() => {
                progress.operator().awaited = None;
                None
            }
            Ok(_) | Err(_) => None,
        };
        progress.operator().preview.clone_from(&report);
        let id = report.as_ref().map(|report| report.id.clone());
        if id != last_id {
            last_id = id;
            shown_since = Instant::now();
            complete_since = shown_since;
        }
        let Some((report, awaited)) = report.zip(awaited) else {
            complete_since = Instant::now();
            continue;
        };
        let is_absent = |host: &Host| {
            report
                .absent
                .iter()
                .any(|sentence| sentence.contains(&host.to_string()))
        };
        if awaited.iter().any(is_absent) {
            complete_since = Instant::now();
        }
        if complete_since.elapsed() >= READING_TIME || shown_since.elapsed() >= ABSENCE_TIMEOUT {
            let request = RestoreRequest::Accept {
                id: report.id,
                consent: report.needs,
            };
            if let Err(error) = metad.call(calls::RESTORE, request).await {
                progress.record_failure(format!("cannot accept the preview: {error}"));
            }
        }
    }
}

impl Client {
    pub async fn run_jobs(self, progress: Progress) {
        loop {
            let job = progress.operator().job.clone();
            if let Some(job) = job {
                match Box::pin(self.run_job(job, &progress)).await {
                    Ok(()) => progress.operator().job = None,
                    Err(error) => progress.record_failure(format!("the operator's job failed: {error:#}")),
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn run_job(&self, job: Job, progress: &Progress) -> anyhow::Result<()> {
        let bucket = self.store.settings_cache().bucket(BUCKET).await?;
        match job {
            Job::Write(objects) => {
                for (key, value) in objects {
                    if let Some(value) = value {
                        self.try_put(&bucket, &key, value, Condition::Always).await?;
                        continue;
                    }
                    let request = DeleteRequest {
                        actor: ROOT,
                        bucket: bucket_ref(&bucket),
                        key,
                        version: None,
                        conditions: Conditions::default(),
                    };
                    self.store.delete(request).await?;
                }
            }
            Job::Read(keys) => {
                for key in keys {
                    let value = self.try_get(&bucket, &key, None).await?;
                    progress.operator().read.insert(key, value);
                }
            }
            Job::Recover(at) => {
                let report = self.recover(at).await?;
                progress.operator().report = report;
            }
        }
        Ok(())
    }

    async fn recover(&self, at: WallTime) -> anyhow::Result<Report> {
        let mut report = Report::default();
        let mut next = Some(Cursor::default());
        while let Some(cursor) = next {
            let request = RecoveryRequest {
                bucket: BUCKET.to_owned(),
                at,
                prefix: PREFIX.to_owned(),
                to: None,
                dry_run: false,
                overwrite: true,
                cursor,
            };
            let step = self.store.recover_step(request).await?;
            report.merge(step.report);
            next = step.next;
        }
        Ok(report)
    }
}
