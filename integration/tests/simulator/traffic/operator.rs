//! The operator in a run with a disaster. The operator watches the backup, and runs one job at a time for the driver. A job starts
//! over when its gateway crashes, as a killed command would be repeated.

use super::{BUCKET, Client, ROOT, TIMEOUT};
use crate::linearizability::{Condition, Value};
use crate::progress::Progress;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_gateway_core::data::store::{DeleteRequest, Store};
use ullage_model::cluster_time::WallTime;
use ullage_model::namespace::recovery::{Cursor, RecoveryRequest, Report};
use ullage_model::namespace::request::Conditions;
use ullage_protocol::backup::VendorBackupStatus;

/// No other client uses keys with this prefix.
pub const PREFIX: &str = "undo-";
const POLL_INTERVAL: Duration = Duration::from_millis(500);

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
