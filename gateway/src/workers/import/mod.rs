//! Runs imports from other S3 stores. `ullage_model::namespace::import` holds their state.
//!
//! Every gateway polls the imports, and claims those whose pass is due. A [`pass`] walks through the buckets in name
//! order. For each [`bucket`] it copies the [`settings`], and merges the source's [`listing`] with this store's. Each
//! [`key`] whose versions differ gets a task, which deletes and [copies](copy) versions until they agree. A pass keeps
//! no state but its cursor, so repeating any part of it after a crash is harmless.

mod acl;
mod activity;
mod body;
mod bucket;
mod copy;
mod cross_check;
mod deletions;
mod directory_order;
mod failure;
mod job;
mod key;
mod layout;
mod listing;
mod lock;
mod metadata;
mod page;
mod pass;
mod policy;
mod settings;
mod source;
mod tracker;

pub use source::check_access;

use super::context::WorkerContext;
use failure::Failure;
use job::Job;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::sleep;
use tokio_util::task::AbortOnDropHandle;
use tracing::{debug, warn};
use ullage_gateway_core::cluster::session::importing;
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_model::ids::ImportId;
use ullage_model::namespace::import::{Import, ImportCommand, JobRow, PassKind, Run};
use ullage_model::rejection::{ImportProblem, Rejection};
use ullage_transport::ticks;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while the store has no import. The gateway that starts one is notified at once.
const UNUSED_POLL_INTERVAL: Duration = Duration::from_secs(10);
/// The delay before a pass that has failed is continued.
const RETRY_DELAY: Duration = Duration::from_secs(3);
/// The pause between copy passes is as long as the previous pass, within these bounds.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(600);

type Workers = BTreeMap<ImportId, (Run, AbortOnDropHandle<()>)>;

/// Works on imports until the future is dropped.
pub(crate) async fn run_workers(shared: Arc<WorkerContext>) {
    let mut workers = Workers::new();
    let mut interval = POLL_INTERVAL;
    loop {
        let Some(store) = shared.host.serving() else {
            workers.clear();
            sleep(POLL_INTERVAL).await;
            continue;
        };
        tokio::select! {
            biased;
            () = store.import_changed() => {}
            () = ticks::pause(interval) => {}
        }
        interval = poll(&shared, store, &mut workers).await.unwrap_or_else(|error| {
            // The session keeper already logs an unavailable metadata service.
            debug!(%error, "cannot poll or claim the imports");
            POLL_INTERVAL
        });
    }
}

/// Stops the workers whose run has ended, and starts one for each import that this gateway can claim.
/// Returns the delay until the next poll.
async fn poll(
    shared: &Arc<WorkerContext>,
    store: &Arc<Store>,
    workers: &mut Workers,
) -> Result<Duration, Error> {
    let imports = store.imports().await?;
    workers.retain(|_, (run, task)| {
        let is_current = |it: &Import| it.job.run == *run && store.holds_claim(it.job.claimed_by);
        !task.is_finished() && imports.iter().any(is_current)
    });
    if imports.is_empty() {
        return Ok(UNUSED_POLL_INTERVAL);
    }
    for mut import in imports {
        let job = &mut import.job;
        let is_taken = import.gateway.is_some() && !store.holds_claim(job.claimed_by);
        if is_taken || job.due_pass().is_none() || workers.contains_key(&job.run.import) {
            continue;
        }
        store.change_import(ImportCommand::Claim(job.run)).await?;
        job.run.number += 1;
        let run = job.run;
        let task = tokio::spawn(work(Arc::clone(shared), Arc::clone(store), import));
        workers.insert(run.import, (run, AbortOnDropHandle::new(task)));
    }
    Ok(POLL_INTERVAL)
}

/// Completes the current pass, or records why that is not possible.
async fn work(shared: Arc<WorkerContext>, store: Arc<Store>, import: Import) {
    sleep(delay(&import.job)).await;
    let run = import.job.run;
    let result = match Job::new(shared, Arc::clone(&store), &import) {
        Ok(job) => importing::scope(run, None, Box::pin(pass::run(&Arc::new(job)))).await,
        Err(failure) => Err(failure),
    };
    let error = match result {
        Ok(()) | Err(Failure::Store(Error::Rejected(Rejection::Import(ImportProblem::NotClaimed)))) => return,
        Err(failure) => failure.to_string(),
    };
    if import.job.error.as_ref() != Some(&error) {
        warn!(
            import = import.row.name,
            error, "the import cannot proceed; retrying"
        );
    }
    if let Err(error) = store.change_import(ImportCommand::Fail { run, error }).await {
        debug!(%error, "cannot record the failure of an import");
    }
}

fn delay(job: &JobRow) -> Duration {
    match (&job.pass, &job.last_copy) {
        _ if job.error.is_some() => RETRY_DELAY,
        (Some(pass), Some(last)) if pass.kind == PassKind::Copy && pass.progress.cursor.is_none() => {
            Duration::from_millis(last.progress.elapsed_ms).clamp(PAUSE_MIN, PAUSE_MAX)
        }
        _ => Duration::ZERO,
    }
}
