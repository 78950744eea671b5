//! The gateway's part of `bucket recover`: it rewraps the data keys in the pages that the leader plans, and submits them. The
//! caller must have checked that the operator requested it.

use super::Store;
use crate::error::Error;
use futures::future::BoxFuture;
use std::time::Duration;
use tokio::time::Instant;
use ullage_model::namespace::encryption::rewrap::Subject;
use ullage_model::namespace::recovery::{Cursor, Item, Page, Plan, Report};
use ullage_model::recovery_outcome::{Outcome, Skip};
use ullage_model::rejection::Rejection;
use ullage_model::typed::recovery_command;
use ullage_protocol::recovery::{Preparation, RecoveryRequest, RecoveryResponse};

/// A step starts no further page after this time, or once its report lists this many versions.
const STEP_TIME: Duration = Duration::from_secs(1);
const STEP_VERSIONS: usize = 1000;
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of one step of a recovery.
#[derive(Clone, Debug, Default)]
pub struct RecoveryProgress {
    /// Present while the leader is not ready.
    pub preparation: Option<Preparation>,
    /// The object versions that the whole bucket had at that time, if the leader has reported them.
    pub bucket_versions: Option<u64>,
    pub created_bucket: bool,
    pub report: Report,
    /// The cursor of the next step, or `None` if the recovery is complete.
    pub next: Option<Cursor>,
}

impl Store {
    /// Recovers objects for about a second. After any error, the same request can be repeated on any gateway.
    pub fn recover_step(
        &self,
        mut request: RecoveryRequest,
    ) -> BoxFuture<'_, Result<RecoveryProgress, Error>> {
        Box::pin(async move {
            let started = Instant::now();
            let mut progress = RecoveryProgress {
                next: Some(request.cursor.clone()),
                ..RecoveryProgress::default()
            };
            while let Some(cursor) = progress.next.clone()
                && started.elapsed() < STEP_TIME
                && progress.report.recovered.len() + progress.report.skipped.len() < STEP_VERSIONS
            {
                request.cursor = cursor;
                match self.advance_recovery(&request, &mut progress).await {
                    // The plan was out of date. The next one checks the destination again.
                    Err(
                        Error::StaleSettings
                        | Error::Rejected(Rejection::SourceChanged | Rejection::BucketExists { .. }),
                    ) => {}
                    result => result?,
                }
            }
            Ok(progress)
        })
    }

    async fn advance_recovery(
        &self,
        request: &RecoveryRequest,
        progress: &mut RecoveryProgress,
    ) -> Result<(), Error> {
        progress.preparation = None;
        match self.engine.context.metad.recovery_page(request.clone()).await? {
            RecoveryResponse::Failed(message) => return Err(Error::Rejected(Rejection::Invalid(message))),
            RecoveryResponse::NotReady(preparation) => {
                progress.preparation = Some(preparation);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            RecoveryResponse::Plan(Plan::CreateBucket(new)) => {
                let name = new.row.name.clone();
                self.submit(recovery_command::CreateBucket(*new), None).await?;
                self.engine.settings.invalidate_bucket(&name);
                progress.created_bucket = true;
            }
            RecoveryResponse::Plan(Plan::Page(page)) => self.write_recovered(*page, progress).await?,
            RecoveryResponse::CountedPage {
                page,
                bucket_versions,
            } => {
                progress.bucket_versions = Some(bucket_versions);
                self.write_recovered(*page, progress).await?;
            }
        }
        Ok(())
    }

    async fn write_recovered(&self, mut page: Page, progress: &mut RecoveryProgress) -> Result<(), Error> {
        for mut item in std::mem::take(&mut page.batch.items) {
            match self.rewrap_recovered(&mut item) {
                Ok(()) => page.batch.items.push(item),
                Err(error) => {
                    tracing::error!(%error, version = %item.row.version, "cannot unwrap the data key of a version to recover");
                    page.report.add(&item, Outcome::Skipped(Skip::Damaged));
                }
            }
        }
        let outcomes = match page.batch.items.is_empty() {
            true => Vec::new(),
            false => {
                self.submit(recovery_command::Write(page.batch.clone()), None)
                    .await?
            }
        };
        let (report, next) = page.finish(outcomes);
        progress.report.merge(report);
        progress.next = next;
        Ok(())
    }

    /// The current KEK unwraps all earlier ones, so this works after they have left the KEK file.
    fn rewrap_recovered(&self, item: &mut Item) -> Result<(), Error> {
        let context = &self.engine.context;
        for extent in item.extents_mut() {
            if extent.key.kek != self.kek_id() {
                extent.key =
                    context
                        .kek
                        .rewrap(&Subject::Blob(extent.blob), &extent.key, &*context.random)?;
            }
        }
        Ok(())
    }
}
