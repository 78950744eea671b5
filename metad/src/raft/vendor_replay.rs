//! Replays a backup on the vendors into a temporary database. The next piece is fetched while the previous one is applied.

use super::backup_log::{Replay, Replayed};
use crate::backup::vendors::{FileReader, LogReader, VendorPlan};
use crate::backup::{LOG_TARGET, RestoreError};
use crate::store::{Seed, States, run_blocking};
use futures::future::{BoxFuture, join};
use std::sync::Arc;
use ullage_model::fat::lineage;

pub(crate) type OnProgress<'a> = &'a mut (dyn FnMut(&Replayed) + Send);

/// Loads the newest readable full backup of `plan`, and applies its log. `purpose` names the database's directory.
///
/// # Errors
/// A message for the operator, also if the result would lack writes that the backup is known to have had.
pub(super) fn replay<'a>(
    plan: &'a VendorPlan,
    states: &'a Arc<States>,
    purpose: &'static str,
    progress: OnProgress<'a>,
) -> BoxFuture<'a, Result<(Seed, Replayed), RestoreError>> {
    Box::pin(async move {
        let Some(earlier) = plan.without_later_files() else {
            return replay_files(plan, states, purpose, progress).await;
        };
        let error = match replay_files(&earlier, states, purpose, &mut *progress).await {
            Ok(replayed) => return Ok(replayed),
            Err(error) => error,
        };
        // A clock that was ahead gives later dates to files of the same history.
        let (seed, replayed) = replay_files(plan, states, purpose, progress).await?;
        let reached = lineage::get(seed.rows())?.position(replayed.header.log_index);
        match reached.map(|it| format!("{:016x}", it.leadership)) == plan.leadership {
            true => Ok((seed, replayed)),
            false => Err(error),
        }
    })
}

fn replay_files<'a>(
    plan: &'a VendorPlan,
    states: &'a Arc<States>,
    purpose: &'static str,
    progress: OnProgress<'a>,
) -> BoxFuture<'a, Result<(Seed, Replayed), RestoreError>> {
    Box::pin(async move {
        let mut first_damage = None;
        for full in &plan.fulls {
            tracing::info!(target: LOG_TARGET, file = %full.name(), bytes = full.bytes(), "reading a full backup from the vendors");
            let shared = Arc::clone(states);
            let seed = run_blocking(states.blocks(), move || shared.scratch(purpose)).await;
            let seed = seed.flatten()?;
            match load(Replay::new(seed), full.reader(), &mut *progress).await? {
                Loaded::Complete(replay) => {
                    return apply_log(replay, full.name().to_string(), plan, progress).await;
                }
                Loaded::Unreadable(reason) => {
                    tracing::warn!(target: LOG_TARGET, file = %full.name(), reason, "skipping an unreadable full backup");
                    first_damage.get_or_insert(reason);
                }
            }
        }
        Err(plan.steps.no_full_backup(first_damage))
    })
}

enum Loaded {
    Complete(Replay),
    Unreadable(String),
}

async fn load(
    mut replay: Replay,
    mut reader: FileReader,
    progress: OnProgress<'_>,
) -> Result<Loaded, RestoreError> {
    let mut next = reader.next().await;
    loop {
        let record = match next {
            Ok(Some(record)) => record,
            Ok(None) => return Ok(Loaded::Unreadable("every copy is incomplete".to_owned())),
            Err(error) => return Ok(Loaded::Unreadable(error.to_string())),
        };
        if record.ends_message {
            return replay.load(record.plaintext).await.map(Loaded::Complete);
        }
        let (loaded, fetched) = join(replay.load(record.plaintext), reader.next()).await;
        replay = loaded?;
        next = fetched;
        progress(replay.progress());
    }
}

async fn apply_log(
    mut replay: Replay,
    full: String,
    plan: &VendorPlan,
    progress: OnProgress<'_>,
) -> Result<(Seed, Replayed), RestoreError> {
    let mut log = LogReader::new(plan, replay.progress().header.log_index);
    let mut batch = log.next_batch().await;
    let mut read = vec![full];
    while !batch.is_empty() {
        read.extend(batch.iter().map(|(file, _)| file.clone()));
        read.dedup();
        let (applied, fetched) = join(replay.apply(batch), log.next_batch()).await;
        replay = match applied {
            Err(RestoreError::Forked { file, index, time }) => {
                // The batch may reach beyond the fork.
                let read = read
                    .split_inclusive(|name| *name == file)
                    .next()
                    .unwrap_or_default();
                let time = Box::pin(plan.end_before_fork(read)).await.unwrap_or(time);
                return Err(RestoreError::Forked { file, index, time });
            }
            applied => applied?,
        };
        batch = fetched;
        progress(replay.progress());
    }
    if let Some(reason) = &log.damage {
        tracing::warn!(target: LOG_TARGET, reason, "the log on the vendors ends with an unreadable record");
    }
    plan.check_end(&replay.progress().header, log.damage)?;
    replay.finish()
}
