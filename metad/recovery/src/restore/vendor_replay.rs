//! Replays a backup on the vendors into a temporary database. The next piece is fetched while the previous one is applied.

use crate::backup::vendors::{FileReader, LogReader, VendorPlan};
use crate::backup::{LOG_TARGET, RestoreError};
use crate::restore::replay::{Replay, Replayed};
use futures::future::{BoxFuture, join};
use std::sync::Arc;
use tokio::time::Instant;
use ullage_metad_store::{Seed, States, run_blocking};
use ullage_model::fat::lineage;
use ullage_model::units::remaining_time;

/// Applying a log entry takes roughly as much time and space as loading this much of a full backup.
const BYTES_PER_ENTRY: u64 = 4096;
/// A whole copy of the state takes up to this multiple of its backup, which is compressed, plus the size of the memtables.
const COPY_PER_BACKUP: u64 = 3;
const MEMTABLE_BYTES: u64 = 64 * 1024 * 1024;

pub type OnProgress<'a> = &'a mut (dyn FnMut(&Replayed) + Send);

/// Loads the newest readable full backup of `plan`, and applies its log. `purpose` names the database's directory. If
/// a whole copy of the state may exceed `headroom_bytes`, the result is a [`States::small_scratch`].
///
/// # Errors
/// A message for the operator, also if the result would lack writes that the backup is known to have had.
pub fn replay<'a>(
    plan: &'a VendorPlan,
    states: &'a Arc<States>,
    purpose: &'static str,
    headroom_bytes: u64,
    progress: OnProgress<'a>,
) -> BoxFuture<'a, Result<(Seed, Replayed), RestoreError>> {
    Box::pin(async move {
        let Some(earlier) = plan.without_later_files() else {
            return replay_files(plan, states, purpose, headroom_bytes, progress).await;
        };
        let error = match replay_files(&earlier, states, purpose, headroom_bytes, &mut *progress).await {
            Ok(replayed) => return Ok(replayed),
            Err(error) => error,
        };
        // A clock that was ahead gives later dates to files of the same history.
        let (seed, replayed) = replay_files(plan, states, purpose, headroom_bytes, progress).await?;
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
    headroom_bytes: u64,
    progress: OnProgress<'a>,
) -> BoxFuture<'a, Result<(Seed, Replayed), RestoreError>> {
    Box::pin(async move {
        let mut first_damage = None;
        for full in &plan.fulls {
            tracing::info!(target: LOG_TARGET, file = %full.name(), bytes = full.bytes(), "reading a full backup from the vendors");
            let shared = Arc::clone(states);
            let work = |bytes: u64, index: u64| {
                let entries = index.saturating_sub(full.name().first_index);
                bytes.saturating_add(entries.saturating_mul(BYTES_PER_ENTRY))
            };
            let total = work(full.bytes(), plan.steps.last_index());
            let copy_bytes = total
                .saturating_mul(COPY_PER_BACKUP)
                .saturating_add(MEMTABLE_BYTES);
            let create = move || match copy_bytes <= headroom_bytes {
                true => shared.scratch(purpose),
                false => shared.small_scratch(purpose),
            };
            let seed = run_blocking(states.blocks(), create).await.flatten()?;
            let started = Instant::now();
            let mut report = |done: &Replayed| {
                let finished = work(done.full.bytes, done.header.log_index);
                progress(&Replayed {
                    time_left: plan
                        .steps
                        .target
                        .and(remaining_time(started.elapsed(), finished, total)),
                    ..done.clone()
                });
            };
            match load(Replay::new(seed), full.reader(), &mut report).await? {
                Loaded::Complete(replay) => {
                    return apply_log(replay, full.name().to_string(), plan, &mut report).await;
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
