//! Reads the data of the last surviving node of a group, so that everything in its log can be saved as a
//! backup.
//!
//! This node may not know whether the tail of its log was committed, so all of it is applied. A write was
//! only acknowledged to a client after a majority had stored it, and this node may be the only survivor of
//! that majority. As a result, entries that never reached a majority are applied too. Their clients got no
//! response, and may find that the write took effect. Conversely, acknowledged writes that had not reached
//! this node are lost.

use super::digest::DigestPoints;
use super::log_store::LogStore;
use super::machine::ModelMachine;
use super::metrics::Metrics;
use super::state_machine::{RAFT_ROWS, StateMachine};
use super::types::StoredMembership;
use crate::error::Error;
use crate::store::{Budget, DataDirectory, OpenState, States, Steps};
use openraft::entry::RaftEntry;
use openraft::storage::{RaftLogReader, RaftLogStorage, RaftStateMachine};
use prometheus::Registry;
use std::io;
use std::sync::Arc;
use ullage_model::fat::query;

/// The databases of a stopped node.
pub struct Survivor {
    log: LogStore,
    machine: StateMachine,
    states: Arc<States>,
}

impl std::fmt::Debug for Survivor {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Survivor").finish_non_exhaustive()
    }
}

/// A summary of the surviving data, for the operator who decides whether to recover.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SurvivorSummary {
    pub cluster: String,
    /// The addresses of the known members, and whether each is a voter.
    pub members: Vec<(String, bool)>,
    /// Index of the last log entry.
    pub last_index: u64,
    /// Number of entries at the end of the log that this node does not know to be committed.
    pub uncommitted: u64,
}

impl Survivor {
    /// Opens the databases in `data`.
    ///
    /// # Errors
    /// Fails if they cannot be read or contain no cluster.
    pub fn open(data: &DataDirectory, budget: &Budget) -> Result<Self, Error> {
        let metrics = Metrics::new(&Registry::new()).map_err(unreadable)?;
        let log = LogStore::new(data.open_log(budget, Steps::default())?, metrics.clone())?;
        let states = Arc::new(data.open_states(budget, Steps::default(), RAFT_ROWS)?);
        let digests = Arc::new(DigestPoints::every(super::DIGEST_EVERY_ENTRIES));
        let machine = StateMachine::new(Arc::clone(&states), Arc::new(ModelMachine), digests, metrics)?;
        Ok(Self { log, machine, states })
    }

    /// Summarizes the node's data.
    ///
    /// # Errors
    /// Fails if it cannot be read or contains no cluster.
    pub async fn summarize(&mut self) -> Result<SurvivorSummary, Error> {
        let committed = self.log.read_committed().await.map_err(unreadable)?;
        self.apply(committed.map_or(0, |committed| committed.index + 1))
            .await?;
        let row = query::cluster(&**self.states.current())?;
        let row = row.ok_or_else(|| unreadable("this node has never been part of a cluster"))?;
        let (applied, membership) = self.machine.applied_state().await.map_err(unreadable)?;
        let last = self.log.get_log_state().await.map_err(unreadable)?.last_log_id;
        let last_index = last.max(applied).map_or(0, |last| last.index);
        let committed = committed.max(applied).map_or(0, |committed| committed.index);
        Ok(SurvivorSummary {
            cluster: row.cluster.to_string(),
            members: members(&membership),
            last_index,
            uncommitted: last_index.saturating_sub(committed),
        })
    }

    /// Applies the whole log and returns the resulting state.
    pub async fn apply_all(&mut self) -> Result<Arc<OpenState>, Error> {
        let last = self.log.get_log_state().await.map_err(unreadable)?.last_log_id;
        self.apply(last.map_or(0, |last| last.index + 1)).await?;
        Ok(self.states.current())
    }

    /// Applies the entries before `end`.
    async fn apply(&mut self, end: u64) -> Result<(), Error> {
        loop {
            let (applied, _) = self.machine.applied_state().await.map_err(unreadable)?;
            let next = applied.map_or(0, |applied| applied.index + 1);
            if next >= end {
                return Ok(());
            }
            let entries = self.log.limited_get_log_entries(next, end).await;
            let entries = entries.map_err(unreadable)?;
            if entries.first().is_none_or(|first| first.index() != next) {
                return Err(unreadable(format!("log entry {next} is missing")));
            }
            let entries = entries.into_iter().map(|entry| Ok::<_, io::Error>((entry, None)));
            let applying = self.machine.apply(futures::stream::iter(entries));
            applying.await.map_err(unreadable)?;
        }
    }
}

fn members(membership: &StoredMembership) -> Vec<(String, bool)> {
    let voters: Vec<u64> = membership.voter_ids().collect();
    let nodes = membership.nodes();
    nodes
        .map(|(id, node)| (node.addr.clone(), voters.contains(id)))
        .collect()
}

fn unreadable(reason: impl ToString) -> Error {
    Error::Database {
        database: "log",
        action: "recover",
        reason: reason.to_string(),
    }
}
