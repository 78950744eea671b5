//! Raft log retention. A snapshot is triggered when enough bytes of log have accumulated. Entries are purged
//! once they are both covered by a snapshot and beyond the retention size. Snapshots are flushed, so a purge
//! never gets ahead of the state on disk, and a member that needs purged entries can be sent the snapshot.
//!
//! Sending a large snapshot takes so long that the entries after it would be purged meanwhile, and the member
//! would need one snapshot after another. The leader therefore holds the entries that a responding member
//! still lacks. The extra log is limited by the free disk space, and by the size of the state: beyond that,
//! a new snapshot is the shorter way. The exception is a member that is already receiving entries, for which
//! openraft postpones the purge however slow it is.
//!
//! The retained log only saves a snapshot transfer or a full backup, so it must not cause a rejected write. When the disk is short
//! of space, less is retained, and snapshots are taken sooner. A snapshot also keeps files that compaction has replaced, and
//! is renewed when they take too much space.

use super::core::{Core, stopped};
use super::log_store::LogStore;
use super::metrics::Metrics;
use super::snapshot::{Builder, SnapshotMeta, meta_of};
use super::state_machine::StateMachine;
use super::types::TypeConfig;
use crate::config::SNAPSHOT_AFTER_BYTES_DEFAULT;
use openraft::async_runtime::WatchReceiver;
use openraft::storage::{RaftLogStorage, RaftStateMachine};
use openraft::{Raft, RaftMetrics};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use ullage_metad_store::space::Available;
use ullage_metad_store::{Error, States, run_blocking};

const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// A snapshot that was requested but not built is requested again after this long.
const SNAPSHOT_RETRY_DELAY: Duration = Duration::from_secs(60);
/// A snapshot links and syncs every file of the state. To keep that cost per commit constant, the log between
/// two snapshots is at least 1/N of the state.
const STATE_PER_LOG_MAX: u64 = 128;
/// The log takes at most 1/N of the headroom that the disk would have without it.
const HEADROOM_PER_LOG: u64 = 4;
/// Even a full disk retains this much log, so that backups and followers can keep up.
const LOG_BYTES_MIN: u64 = 4 * 1024 * 1024;
/// On a small disk, the log after the snapshot takes at most 1/N of the watermark, so that it can be flushed if the disk fills suddenly.
const WATERMARK_PER_NEW_LOG: u64 = 4;
/// The files that only the snapshot needs take at most 1/N of the headroom.
const HEADROOM_PER_PINNED: u64 = 8;
const PINNED_BYTES_MIN: u64 = 1024 * 1024;

/// When a snapshot is taken, and how much log is retained.
#[derive(Clone, Copy, Debug)]
pub(super) struct Retention {
    pub(super) snapshot_after_bytes: u64,
    pub(super) keep_bytes: u64,
    /// No entries are held for a member that has not responded for this long.
    pub(super) hold_timeout: Duration,
}

/// Builds a snapshot if the latest one does not cover the entries that Raft will purge when it starts. Must
/// be called before Raft starts.
///
/// An entry that a majority has synced can be applied here, and flushed with the state, before this node has
/// synced it in its own log. After a power failure the log then ends before the state does, and Raft purges
/// the log up to the applied index. Raft would build the snapshot only after the purge, and its errors would not
/// quarantine a damaged state.
///
/// # Errors
/// Fails if the log or the state cannot be read, or the snapshot cannot be built.
pub(super) async fn cover_purged(
    log: &mut LogStore,
    machine: &mut StateMachine,
    states: &Arc<States>,
    metrics: &Metrics,
) -> Result<(), Error> {
    let ends = log.get_log_state().await.map_err(stopped)?;
    let (applied, _) = machine.applied_state().await.map_err(stopped)?;
    let purged = if ends.last_log_id < applied {
        applied
    } else {
        ends.last_purged_log_id
    };
    let covered = match states.snapshot() {
        Some(snapshot) => {
            meta_of(&snapshot).map_err(|error| Error::damaged(snapshot.path(), error.to_string()))?
        }
        None => SnapshotMeta::default(),
    };
    if applied.max(covered.last_log_id) < purged {
        return Err(Error::damaged(states.root(), super::log_check::STATE_BEHIND_LOG));
    }
    // Raft installs the snapshot if the state is older.
    if purged <= covered.last_log_id {
        return Ok(());
    }
    tracing::info!(?purged, covered = ?covered.last_log_id, "the latest snapshot does not cover the purged log entries; building a new one");
    let builder = Builder::new(Arc::clone(states), metrics.clone());
    builder.build().await.map(drop)
}

pub(super) struct LogTrimmer {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) log: LogStore,
    pub(super) states: Arc<States>,
    pub(super) retention: Retention,
    pub(super) space: watch::Receiver<Available>,
}

impl LogTrimmer {
    /// Runs until the group stops, or until `stop` is signalled or dropped. Work in progress is always
    /// finished first.
    pub(super) async fn run(self, mut stop: oneshot::Receiver<()>) {
        let mut changes = self.raft.metrics();
        let mut space = self.space.clone();
        let mut requested: Option<(Option<u64>, Instant)> = None;
        let mut purged = None;
        let (mut measured, mut state_bytes) = (None, 0);
        loop {
            let metrics = changes.borrow_and_update().clone();
            if metrics.running_state.is_err() {
                return;
            }
            let snapshot = metrics.snapshot.map(|log_id| log_id.index);
            if measured != snapshot {
                measured = snapshot;
                match self.snapshot_bytes().await {
                    Ok(bytes) => state_bytes = bytes,
                    Err(error) => tracing::error!(%error, "cannot determine the size of the Raft snapshot"),
                }
            }
            let is_pending = |(before, since): (Option<u64>, Instant)| {
                before == snapshot && since.elapsed() < SNAPSHOT_RETRY_DELAY
            };
            if !requested.is_some_and(is_pending) {
                match self.snapshot_if_due(snapshot, state_bytes).await {
                    Ok(true) => requested = Some((snapshot, Instant::now())),
                    Ok(false) => requested = None,
                    Err(error) => tracing::error!(%error, "cannot trigger a Raft snapshot"),
                }
            }
            let now_purged = metrics.purged.map(|log_id| log_id.index);
            if let Err(error) = self.trim(&metrics, state_bytes, now_purged != purged).await {
                tracing::error!(%error, "cannot purge the Raft log");
            }
            purged = now_purged;
            let next_change = async {
                tokio::time::sleep(POLL_INTERVAL).await;
                // The log does not change while another program fills the disk.
                tokio::select! {
                    biased;
                    changed = changes.changed() => changed.is_ok(),
                    Ok(()) = space.changed() => true,
                }
            };
            tokio::select! {
                biased;
                _ = &mut stop => return,
                true = next_change => (),
            }
        }
    }

    async fn snapshot_bytes(&self) -> Result<u64, Error> {
        let states = Arc::clone(&self.states);
        let list = move || states.snapshot().map(|snapshot| snapshot.files()).transpose();
        let files = run_blocking(self.states.blocks(), list).await??;
        Ok(files.iter().flatten().map(|(_, bytes)| bytes).sum())
    }

    /// Returns how much log the disk has space for.
    fn log_bytes_max(&self) -> Result<u64, Error> {
        let headroom_bytes = self.space.borrow().headroom_bytes;
        let without_log = headroom_bytes.saturating_add(self.log.bytes_after(None)?);
        Ok((without_log / HEADROOM_PER_LOG).max(LOG_BYTES_MIN))
    }

    /// Returns how much log after the snapshot the disk has space for.
    fn new_bytes_max(&self, state_bytes: u64) -> Result<u64, Error> {
        let space = *self.space.borrow();
        let flushable = match (space.free_bytes - space.headroom_bytes) / WATERMARK_PER_NEW_LOG {
            // The disk has no watermark, or one that is large enough for the default interval.
            0 | SNAPSHOT_AFTER_BYTES_DEFAULT.. => u64::MAX,
            bytes => bytes.max(LOG_BYTES_MIN).max(state_bytes / STATE_PER_LOG_MAX),
        };
        Ok(flushable.min(self.log_bytes_max()? / 2))
    }

    /// Whether the snapshot keeps too many files that the state no longer uses.
    async fn pins_too_much(&self, state_bytes: u64) -> Result<bool, Error> {
        let allowed_bytes = (self.space.borrow().headroom_bytes / HEADROOM_PER_PINNED).max(PINNED_BYTES_MIN);
        if state_bytes <= allowed_bytes {
            return Ok(false);
        }
        let states = Arc::clone(&self.states);
        Ok(run_blocking(self.states.blocks(), move || states.pinned_bytes()).await?? > allowed_bytes)
    }

    /// Triggers a snapshot if enough log has accumulated since the last one, or if that frees space. Returns whether it did.
    async fn snapshot_if_due(&self, snapshot: Option<u64>, state_bytes: u64) -> Result<bool, Error> {
        if self.states.current().is_overlaid() {
            return Ok(false);
        }
        let due_bytes = self
            .retention
            .snapshot_after_bytes
            .max(state_bytes / STATE_PER_LOG_MAX);
        let new_bytes = self.log.bytes_after(snapshot)?;
        // A snapshot flushes the state, which must not fill the disk.
        let can_flush = new_bytes + LOG_BYTES_MIN <= self.space.borrow().free_bytes / 2;
        let frees_space = can_flush
            && (new_bytes >= self.new_bytes_max(state_bytes)? || self.pins_too_much(state_bytes).await?);
        if new_bytes < due_bytes && !frees_space {
            return Ok(false);
        }
        if frees_space && new_bytes == 0 {
            // A snapshot that Raft requests would be discarded, because it is no newer.
            let states = Arc::clone(&self.states);
            run_blocking(self.states.blocks(), move || states.renew_snapshot()).await??;
            return Ok(false);
        }
        self.raft.trigger().snapshot().await.map_err(stopped)?;
        Ok(true)
    }

    /// Purges entries beyond the retention size, in steps large enough to justify a sync, and deletes the
    /// files of earlier purges.
    async fn trim(
        &self,
        metrics: &RaftMetrics<TypeConfig>,
        state_bytes: u64,
        purge_advanced: bool,
    ) -> Result<(), Error> {
        let snapshot = metrics.snapshot.map(|log_id| log_id.index);
        let replicated = self.replicated_index(metrics);
        let log = self.log.clone();
        let keep_bytes = self.retention.keep_bytes.min(self.log_bytes_max()?);
        let hold_bytes = state_bytes.min(self.space.borrow().headroom_bytes / 2);
        let find_target = move || {
            if purge_advanced {
                log.reclaim()?;
            }
            let Some(snapshot) = snapshot else { return Ok(None) };
            if log.bytes_after(None)? < keep_bytes + keep_bytes / 8 {
                return Ok(None);
            }
            let unneeded = log.purge_target(keep_bytes, snapshot.min(replicated))?;
            let excess = log.purge_target(keep_bytes.saturating_add(hold_bytes), snapshot)?;
            Ok::<_, Error>(unneeded.max(excess))
        };
        if let Some(target) = run_blocking(self.states.blocks(), find_target).await?? {
            self.raft.trigger().purge_log(target).await.map_err(stopped)?;
        }
        Ok(())
    }

    /// Returns the last index that every responding member has. Only the leader knows of any.
    fn replicated_index(&self, metrics: &RaftMetrics<TypeConfig>) -> u64 {
        let responds = |node: u64| {
            Core::time_since_response(metrics, node).is_some_and(|time| time < self.retention.hold_timeout)
        };
        let members = metrics
            .replication
            .iter()
            .flatten()
            .filter(|(node, _)| responds(**node));
        let indexes = members.map(|(_, matched)| matched.map_or(0, |log_id| log_id.index));
        indexes.min().unwrap_or(u64::MAX)
    }
}
