//! One pass over all buckets of an import, from its cursor to the end.

use super::activity::Activity;
use super::bucket::BucketImport;
use super::failure::{Failure, Result};
use super::job::Job;
use super::listing::{Listing, Side};
use super::page::SourceBucket;
use super::settings::Settings;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, info};
use ullage_gateway_core::data::settings::bucket_ref;
use ullage_model::cluster_time::WallTime;
use ullage_model::ids::UploadRef;
use ullage_model::limits::LIST_PAGE_KEYS_MAX;
use ullage_model::namespace::import::{Amount, Cursor, ImportCommand, ImportedBucket, PassKind, ReportEntry};
use ullage_model::namespace::lookup::UploadsRequest;
use ullage_model::namespace::request::Actor;
use ullage_s3_protocol::names::check_bucket_name;

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// Each bucket of either store, or the reason why the pass cannot process it.
type Buckets = BTreeMap<String, std::result::Result<ImportedBucket, String>>;

pub(super) async fn run(job: &Arc<Job>) -> Result<()> {
    let done = CancellationToken::new();
    let work = async {
        let _done = done.drop_guard_ref();
        Box::pin(all_buckets(job)).await
    };
    let checkpoints = async {
        while timeout(CHECKPOINT_INTERVAL, done.cancelled()).await.is_err() {
            job.tracker.checkpoint().await?;
        }
        Ok(())
    };
    futures::future::try_join(work, checkpoints).await?;
    job.tracker.checkpoint().await?;
    let (pass, now) = (job.tracker.pass(), job.shared.clock.wall());
    job.store
        .change_import(ImportCommand::EndPass { run: job.run, now })
        .await?;
    let (copied, deleted) = (pass.progress.copied.versions, pass.progress.deleted);
    if job.kind != PassKind::Copy || copied + deleted > 0 {
        info!(
            import = job.row.name,
            pass = pass.number,
            copied,
            deleted,
            problems = pass.problems,
            finished = pass.finishes_import(),
            "completed a pass of an import"
        );
    }
    Ok(())
}

async fn all_buckets(job: &Arc<Job>) -> Result<()> {
    let owned = job.store.imported_buckets(job.run.import).await?;
    for bucket in &owned {
        // Another gateway may have changed the bucket in the previous run.
        job.store.settings_cache().invalidate_bucket(&bucket.name);
        if !job.is_verification() {
            abort_uploads(job, &bucket.name).await?;
        }
    }
    match job.kind {
        PassKind::Cancel => return disable_lifecycle_rules(job).await,
        kind if kind.accepts_problems() => job.tracker.accept_problems_of(&job.reported_passes).await?,
        _ => {}
    }
    let listed = job.source.buckets(&job.row.buckets).await?;
    let buckets = adopt_buckets(job, &listed, &owned).await?;
    let start = job.tracker.pass().progress;
    let names: Vec<String> = buckets.values().flatten().map(|it| it.name.clone()).collect();
    let _counting = start
        .total
        .is_none()
        .then(|| AbortOnDropHandle::new(tokio::spawn(count(Arc::clone(job), names))));
    let mut activities = Vec::new();
    for (name, bucket) in &buckets {
        let resumed = start.cursor.as_ref().filter(|cursor| cursor.bucket >= *name);
        let result = match bucket {
            _ if resumed.is_some_and(|cursor| cursor.bucket > *name) => continue,
            Ok(bucket) => {
                Box::pin(one_bucket(
                    job,
                    bucket,
                    listed.get(name).copied().flatten(),
                    resumed,
                ))
                .await
            }
            Err(reason) => Err(Failure::Problem(reason.clone())),
        };
        match result {
            Err(Failure::Problem(reason)) => {
                let problem = incomplete(name, &reason);
                // The next name in byte order, so that the next run does not return to this bucket.
                let cursor = Some(Cursor {
                    bucket: format!("{name}\0"),
                    key: None,
                });
                job.tracker
                    .advance(vec![problem], |progress| progress.cursor = cursor)
                    .await?;
            }
            result => activities.push(result?),
        }
    }
    if job.kind.is_final() {
        report_writers(job, &activities).await?;
        report_new_buckets(job, &listed).await?;
    }
    if job.tracker.pass().finishes_import() {
        enable_lifecycle_rules(job, &buckets).await?;
    }
    if !job.is_verification() && !job.tracker.pass().finishes_import() {
        disable_lifecycle_rules(job).await?;
    }
    Ok(())
}

fn incomplete(bucket: &str, reason: &str) -> ReportEntry {
    ReportEntry::new(bucket, "", "", &format!("the bucket is incomplete: {reason}"))
}

/// Creates the source's new buckets in this store.
async fn adopt_buckets(
    job: &Job,
    listed: &BTreeMap<String, Option<WallTime>>,
    owned: &[ImportedBucket],
) -> Result<Buckets> {
    let (mut buckets, cursor) = (Buckets::new(), job.tracker.pass().progress.cursor);
    for (name, created) in listed {
        if owned.iter().any(|bucket| bucket.name == *name) {
            continue;
        }
        if cursor.as_ref().is_some_and(|cursor| cursor.bucket > *name) {
            let problem = incomplete(
                name,
                "it had not been created in this store when the pass went past it",
            );
            job.tracker
                .advance(
                    Vec::from_iter((job.kind != PassKind::Copy).then_some(problem)),
                    |_| (),
                )
                .await?;
        } else {
            match adopt(job, name, *created).await {
                Err(Failure::Problem(reason)) => drop(buckets.insert(name.clone(), Err(reason))),
                result => result?,
            }
        }
    }
    for bucket in job.store.imported_buckets(job.run.import).await? {
        // A source that has lost its disks must not cause the only remaining copy to be deleted.
        let gone =
            "the source no longer has it. Its copy is kept; delete it after finishing if it is not needed";
        let name = bucket.name.clone();
        let entry = listed
            .contains_key(&name)
            .then_some(bucket)
            .ok_or_else(|| gone.to_owned());
        buckets.insert(name, entry);
    }
    Ok(buckets)
}

async fn adopt(job: &Job, name: &str, created: Option<WallTime>) -> Result<()> {
    if job.is_verification() {
        return Err(Failure::Problem("it has not been imported".to_owned()));
    }
    check_bucket_name(name)?;
    let command = ImportCommand::AdoptBucket {
        run: job.run,
        name: name.to_owned(),
        region: job.shared.region.clone(),
        created: created.unwrap_or_else(|| job.shared.clock.wall()),
    };
    job.store.change_import(command).await?;
    job.store.settings_cache().invalidate_bucket(name);
    Ok(())
}

async fn one_bucket(
    job: &Arc<Job>,
    bucket: &ImportedBucket,
    created: Option<WallTime>,
    resumed: Option<&Cursor>,
) -> Result<Activity> {
    let name = &bucket.name;
    check_readable(job, name).await?;
    if resumed.is_none() {
        let problems = Settings { job, bucket }.reconcile().await?;
        let cursor = Some(Cursor {
            bucket: name.clone(),
            key: None,
        });
        job.tracker
            .advance(problems, |progress| progress.cursor = cursor)
            .await?;
    }
    let import = job
        .with_retries(name, || BucketImport::probe(job, name, created))
        .await?;
    Arc::new(import)
        .run(resumed.and_then(|cursor| cursor.key.clone()))
        .await
}

/// Returns a problem if the source rejects requests for this bucket in particular.
async fn check_readable(job: &Job, bucket: &str) -> Result<()> {
    let Err(error) = job.source.check_bucket(bucket).await else {
        return Ok(());
    };
    Err(match error.code() {
        Some(
            "AccessDenied"
            | "AllAccessDisabled"
            | "NoSuchBucket"
            | "PermanentRedirect"
            | "TemporaryRedirect"
            | "IllegalLocationConstraintException"
            | "AuthorizationHeaderMalformed",
        ) => Failure::Problem(Failure::Source(error).to_string()),
        _ => error.into(),
    })
}

async fn report_writers(job: &Job, activities: &[Activity]) -> Result<()> {
    for activity in activities {
        match activity.check_stopped(job).await {
            Err(Failure::Problem(reason)) => {
                let problem = ReportEntry::new(&activity.bucket.name, "", "", &reason);
                job.tracker.advance(vec![problem], |_| ()).await?;
            }
            result => result?,
        }
    }
    Ok(())
}

async fn report_new_buckets(job: &Job, listed: &BTreeMap<String, Option<WallTime>>) -> Result<()> {
    let reason = "it was created during the final pass; stop all writes to the source, and finish again";
    let current = job.source.buckets(&job.row.buckets).await?;
    let created = current.keys().filter(|name| !listed.contains_key(*name));
    let problems = created
        .map(|name| ReportEntry::new(name, "", "", reason))
        .collect();
    job.tracker.advance(problems, |_| ()).await
}

async fn enable_lifecycle_rules(job: &Job, buckets: &Buckets) -> Result<()> {
    for bucket in &job.store.imported_buckets(job.run.import).await? {
        if matches!(buckets.get(&bucket.name), Some(Err(_))) {
            // The pass has already reported that the source no longer has it.
            continue;
        }
        let problem = match check_readable(job, &bucket.name).await {
            Ok(()) => Settings { job, bucket }.enable_lifecycle().await?,
            Err(Failure::Problem(reason)) => Some(incomplete(
                &bucket.name,
                &format!("its lifecycle rules cannot be read: {reason}"),
            )),
            Err(failure) => return Err(failure),
        };
        job.tracker.advance(Vec::from_iter(problem), |_| ()).await?;
    }
    Ok(())
}

/// Removes the rules that a final pass enabled before it failed or was stopped.
async fn disable_lifecycle_rules(job: &Job) -> Result<()> {
    for bucket in &job.store.imported_buckets(job.run.import).await? {
        Settings { job, bucket }.disable_lifecycle().await?;
    }
    Ok(())
}

/// Aborts the uploads that earlier runs left behind. Clients cannot start any in a read-only bucket.
async fn abort_uploads(job: &Job, name: &str) -> Result<()> {
    let bucket = job.store.settings_cache().bucket(name).await?;
    loop {
        let request = UploadsRequest {
            bucket: bucket.bucket,
            prefix: String::new(),
            delimiter: String::new(),
            after: None,
            limit: LIST_PAGE_KEYS_MAX,
        };
        let page = job.store.uploads(&bucket, request).await?;
        for row in page.uploads {
            let upload = UploadRef {
                upload: row.upload,
                random: row.random,
            };
            job.store
                .abort_upload(Actor::ROOT, bucket_ref(&bucket), row.key, upload)
                .await?;
        }
        if page.next.is_none() {
            return Ok(());
        }
    }
}

/// Lists the source ahead of the first pass, to estimate the time that is left.
async fn count(job: Arc<Job>, buckets: Vec<String>) {
    sleep(CHECKPOINT_INTERVAL / 2).await;
    let mut total = Amount::default();
    for bucket in &buckets {
        if let Err(error) = count_bucket(&job, bucket, &mut total).await {
            // The pass reports the cause when it reaches the bucket.
            debug!(%error, bucket, "cannot count the versions of a bucket to import");
        }
    }
    job.tracker.update(|progress| progress.total = Some(total));
}

async fn count_bucket(job: &Job, bucket: &str, total: &mut Amount) -> Result<()> {
    let bucket = job
        .with_retries(bucket, || SourceBucket::probe(job, bucket))
        .await?;
    let mut listing = Listing::new(job, Side::Source(bucket.query()), None);
    while let Some(key) = listing.peek().await?.map(str::to_owned) {
        *total += listing.take(&key).await?.amount();
    }
    Ok(())
}
