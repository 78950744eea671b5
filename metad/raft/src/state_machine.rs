//! openraft's state machine, implemented on the state database. Entries are applied in batches. Each batch is
//! a single write of all its changes together with the new applied position, and replies are sent after that
//! write.
//!
//! This module never rejects a command: a rejection is a normal reply from the [`Machine`](super::Machine).
//! Every error here stops the node.

use super::digest::{self, Digest, DigestPoints};
use super::health::Health;
use super::hot::{HotRead, HotRows};
use super::log_store::LogStore;
use super::machine::Machine;
use super::metrics::Metrics;
use super::snapshot::{Builder, SnapshotMeta, meta_of};
use super::types::{
    Entry, LogId, OpenGuard, ReplyBytes, StoredMembership, TypeConfig, decode, encode, fatal,
};
use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use openraft::entry::RaftEntry;
use openraft::storage::{ApplyResponder, EntryResponder, RaftStateMachine};
use openraft::{EntryPayload, alias::SnapshotOf};
use serde::{Deserialize, Serialize};
use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;
use ullage_metad_store::{Error, OpenState, SnapshotDirectory, StateWrite, States, run_blocking};
use ullage_model::store::Overlay;

/// The row that holds the last applied position.
pub const APPLIED_ROW: &str = "applied";
/// The row that holds the last applied membership.
pub const MEMBERSHIP_ROW: &str = "membership";
/// The rows that Raft keeps in every state and snapshot.
pub const RAFT_ROWS: &[&str] = &[APPLIED_ROW, MEMBERSHIP_ROW];

/// Maximum number of entries applied in one write.
const BATCH_ENTRIES_MAX: usize = 1024;
/// Maximum size of the commands applied in one write. The last command may exceed it.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// The last applied log id, and the digest of all changes up to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    pub log_id: LogId,
    pub digest: Digest,
}

type Responder = Option<ApplyResponder<TypeConfig>>;

/// The replicated state of one group on this node.
pub struct StateMachine {
    states: Arc<States>,
    state: Arc<OpenState>,
    // Boxed to keep the future that starts a group small.
    hot: Box<HotRows>,
    position: Option<Position>,
    membership: StoredMembership,
    machine: Arc<dyn Machine>,
    digests: Arc<DigestPoints>,
    metrics: Metrics,
    health: Health,
    log: Option<LogStore>,
    // Declared last, so that it is dropped after the state.
    guard: Option<OpenGuard>,
}

impl StateMachine {
    /// Creates the state machine on the current state in `states`.
    ///
    /// # Errors
    /// Fails if the state cannot be read.
    pub fn new(
        states: Arc<States>,
        machine: Arc<dyn Machine>,
        digests: Arc<DigestPoints>,
        metrics: Metrics,
    ) -> Result<Self, Error> {
        let state = states.current();
        let hot = Box::new(HotRows::load(&**state, states.recent_bytes())?);
        let unreadable = |error: io::Error| Error::Corrupt {
            database: "state",
            reason: error.to_string(),
        };
        let row = |name| state.raft_row(name);
        let position = row(APPLIED_ROW)?
            .map(|row| decode(&row))
            .transpose()
            .map_err(unreadable)?;
        let membership = row(MEMBERSHIP_ROW)?
            .map(|row| decode(&row))
            .transpose()
            .map_err(unreadable)?;
        let membership = membership.unwrap_or_default();
        Ok(Self {
            states,
            state,
            hot,
            position,
            membership,
            machine,
            digests,
            metrics,
            health: Health::default(),
            log: None,
            guard: None,
        })
    }

    /// Makes the state machine report corruption to `health`.
    pub(super) fn with_health(self, health: Health) -> Self {
        Self { health, ..self }
    }

    /// Makes the state machine read large commands from `log`. This is required under Raft; see [`LogStore::load_command`].
    pub(super) fn with_log(self, log: LogStore) -> Self {
        Self {
            log: Some(log),
            ..self
        }
    }

    /// Converts `error` for openraft, which then stops. Corruption is recorded.
    fn fatal(&self, error: Error) -> io::Error {
        self.health.record_error(&error);
        fatal(error)
    }

    /// Makes the state machine hold `guard` while the state is open.
    pub(super) fn with_guard(self, guard: OpenGuard) -> Self {
        Self {
            guard: Some(guard),
            ..self
        }
    }

    fn apply_batch(&mut self, batch: Vec<(Entry, Responder)>) -> Result<(), Error> {
        let started = Instant::now();
        let read = HotRead {
            hot: &self.hot,
            below: &**self.state,
        };
        let mut overlay = Overlay::new(read);
        let mut position = self.position;
        let mut membership = None;
        let mut replies = Vec::with_capacity(batch.len());
        let entries = batch.len();
        for (entry, responder) in batch {
            let log_id = entry.log_id();
            // The log reader guarantees that there are no gaps. Applying an entry twice would be just as bad,
            // so check for that here.
            if position.is_some_and(|position| log_id.index <= position.log_id.index) {
                let reason = format!("entry {} is already applied", log_id.index);
                return Err(Error::Database {
                    database: "state",
                    action: "apply entries to",
                    reason,
                });
            }
            let (changes, reply) = match entry.payload {
                EntryPayload::Blank => (Vec::new(), Bytes::new()),
                EntryPayload::Normal(command) => {
                    let decided = catch_unwind(AssertUnwindSafe(|| {
                        self.machine.apply(&overlay, log_id.index, &command.0)
                    }));
                    let applied = decided.map_err(|panic| panicked(log_id.index, panic.as_ref()))??;
                    (applied.changes, applied.reply)
                }
                EntryPayload::Membership(new) => {
                    membership = Some(StoredMembership::new(Some(log_id), new));
                    (Vec::new(), Bytes::new())
                }
            };
            let before = position.map_or([0; 32], |position| position.digest);
            let digest = digest::extend(&before, log_id.index, &changes);
            self.digests.record(log_id.index, &digest);
            position = Some(Position { log_id, digest });
            overlay.apply(changes);
            replies.extend(responder.map(|responder| (responder, ReplyBytes(reply))));
        }
        let changes = overlay.into_changes();
        let raft = raft_rows(position.as_ref(), membership.as_ref())?;
        let write = StateWrite { changes, raft };
        self.state.write(&write)?;
        self.hot.write_through(write.changes);
        self.position = position;
        self.membership = membership.unwrap_or_else(|| std::mem::take(&mut self.membership));
        self.metrics.apply_entries.observe(entries as f64);
        self.metrics
            .apply_seconds
            .observe(started.elapsed().as_secs_f64());
        self.update_applied_metric();
        for (responder, reply) in replies {
            responder.send(reply);
        }
        Ok(())
    }

    fn update_applied_metric(&self) {
        let index = self.position.map_or(0, |position| position.log_id.index);
        self.metrics
            .applied_index
            .set(i64::try_from(index).unwrap_or(i64::MAX));
    }

    async fn install(&mut self, meta: &SnapshotMeta, snapshot: Arc<SnapshotDirectory>) -> Result<(), Error> {
        let found = meta_of(&snapshot).map_err(|error| Error::damaged(snapshot.path(), error.to_string()))?;
        if found.last_log_id != meta.last_log_id {
            let reason = format!(
                "it ends at log id {:?}, but {:?} was expected",
                found.last_log_id, meta.last_log_id
            );
            return Err(Error::damaged(snapshot.path(), reason));
        }
        let states = Arc::clone(&self.states);
        run_blocking(states.blocks(), move || states.install(&snapshot)).await??;
        let (machine, digests) = (Arc::clone(&self.machine), Arc::clone(&self.digests));
        let installed = Self::new(Arc::clone(&self.states), machine, digests, self.metrics.clone())?;
        *self = Self {
            log: self.log.take(),
            guard: self.guard.take(),
            health: self.health.clone(),
            ..installed
        };
        self.update_applied_metric();
        Ok(())
    }
}

fn raft_rows(
    position: Option<&Position>,
    membership: Option<&StoredMembership>,
) -> Result<Vec<(&'static str, Bytes)>, Error> {
    let unwritable = |error: io::Error| Error::Database {
        database: "state",
        action: "encode",
        reason: error.to_string(),
    };
    let mut rows = Vec::with_capacity(2);
    if let Some(position) = position {
        rows.push((APPLIED_ROW, encode(position).map_err(unwritable)?));
    }
    if let Some(membership) = membership {
        rows.push((MEMBERSHIP_ROW, encode(membership).map_err(unwritable)?));
    }
    Ok(rows)
}

fn panicked(index: u64, panic: &(dyn std::any::Any + Send)) -> Error {
    let text = panic.downcast_ref::<&str>().map(ToString::to_string);
    let text = text
        .or_else(|| panic.downcast_ref::<String>().cloned())
        .unwrap_or_default();
    let reason = format!("the state machine panicked at entry {index}: {text}");
    Error::Database {
        database: "state",
        action: "apply entries to",
        reason,
    }
}

impl RaftStateMachine<TypeConfig> for StateMachine {
    type SnapshotData = Arc<SnapshotDirectory>;
    type SnapshotBuilder = Builder;

    async fn applied_state(&mut self) -> io::Result<(Option<LogId>, StoredMembership)> {
        Ok((
            self.position.map(|position| position.log_id),
            self.membership.clone(),
        ))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> io::Result<()>
    where
        Strm: Stream<Item = io::Result<EntryResponder<TypeConfig>>> + Unpin + Send,
    {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while let Some((mut entry, responder)) = entries.try_next().await? {
            if let Some(log) = &self.log {
                entry = log.load_command(entry)?;
            }
            if let EntryPayload::Normal(command) = &entry.payload {
                bytes += command.0.len();
            }
            batch.push((entry, responder));
            if batch.len() >= BATCH_ENTRIES_MAX || bytes >= BATCH_BYTES_MAX {
                self.apply_batch(std::mem::take(&mut batch))
                    .map_err(|error| self.fatal(error))?;
                bytes = 0;
                // A replica that catches up gets millions of entries in one call.
                tokio::task::yield_now().await;
            }
        }
        if !batch.is_empty() {
            self.apply_batch(batch).map_err(|error| self.fatal(error))?;
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, _force: bool) -> Option<Builder> {
        Some(self.get_snapshot_builder().await)
    }

    async fn get_snapshot_builder(&mut self) -> Builder {
        Builder::new(Arc::clone(&self.states), self.metrics.clone())
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: Arc<SnapshotDirectory>,
    ) -> io::Result<()> {
        let installed = self.install(meta, snapshot).await;
        installed.map_err(|error| self.fatal(error))
    }

    async fn get_current_snapshot(
        &mut self,
    ) -> io::Result<Option<SnapshotOf<TypeConfig, Arc<SnapshotDirectory>>>> {
        let Some(snapshot) = self.states.snapshot() else {
            return Ok(None);
        };
        Ok(Some(SnapshotOf::<TypeConfig, _> {
            meta: meta_of(&snapshot)?,
            snapshot,
        }))
    }
}
