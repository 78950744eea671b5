//! Reads the data of the last surviving node of a group, so that everything in its log can be saved as a
//! backup.
//!
//! This node may not know whether the tail of its log was committed, so all of it is applied. A write was
//! only acknowledged to a client after a majority had stored it, and this node may be the only survivor of
//! that majority. As a result, entries that never reached a majority are applied too. Their clients got no
//! response, and may find that the write took effect. Conversely, acknowledged writes that had not reached
//! this node are lost.
//!
//! The node's own files may be damaged. The newest intact state or snapshot is then used, or an empty state, and the log is applied
//! to it up to the first missing entry. The result is always a state that the log once had.

use super::digest::DigestPoints;
use super::log_check::{StoredEnds, applied_index, corrupt, purge_mark};
use super::machine::ModelMachine;
use super::metrics::Metrics;
use super::state_machine::{RAFT_ROWS, StateMachine};
use super::types::{LogId, StoredMembership, decode, decode_entry};
use openraft::storage::RaftStateMachine;
use prometheus::Registry;
use std::io;
use std::path::Path;
use std::sync::Arc;
use ullage_metad_store::{Error, LogDatabase, OpenState, Salvage, unless_damaged};
use ullage_model::fat::query;

/// The state of a stopped node after all of its readable log.
#[derive(Debug)]
pub struct Survivor {
    pub state: Arc<OpenState>,
    pub summary: SurvivorSummary,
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
    /// Number of later entries that this node had synced, but that cannot be applied. `None` if that is unknown.
    pub lost: Option<u64>,
    /// One of the node's disks that has seen writes which this log lacks.
    pub later_disk: Option<String>,
    /// The node or vendor that has proved this replica to be rolled back.
    pub rollback_witness: Option<String>,
}

impl Survivor {
    /// # Errors
    /// Fails on a disk error, or if what is readable contains no cluster.
    pub async fn read(salvage: &Salvage, high_water_copy: Option<&Path>) -> Result<Self, Error> {
        let states = Arc::new(salvage.best_state(RAFT_ROWS, applied_index)?);
        let state = states.current();
        let metrics = Metrics::register(&Registry::new()).map_err(unreadable)?;
        let digests = Arc::new(DigestPoints::every(super::digest::DIGEST_EVERY_ENTRIES));
        let mut machine = StateMachine::new(states, Arc::new(ModelMachine), digests, metrics)?;
        let (mut committed, _) = machine.applied_state().await.map_err(unreadable)?;
        let synced = salvage.synced_index(high_water_copy)?;
        let mut known_end = synced;
        for open in [Salvage::log, Salvage::repaired_log] {
            let Some(log) = open(salvage)? else { continue };
            if let Some(mark) = unless_damaged(log.committed())?.flatten() {
                committed = committed.max(decode(&mark).map_err(unreadable)?);
            }
            let last = unless_damaged(StoredEnds::read(&log))?.and_then(|ends| ends.last);
            known_end = known_end.max(last.map(|last| last.index));
            let reached = apply(&mut machine, &log).await?;
            if synced.is_some() && reached.map(|reached| reached.index) >= known_end {
                break;
            }
        }
        let row = query::cluster(&**state)?.ok_or_else(|| {
            unreadable("this node has never been part of a cluster, or none of its metadata is usable; restore a backup")
        })?;
        let (applied, membership) = machine.applied_state().await.map_err(unreadable)?;
        let last_index = applied.map_or(0, |last| last.index);
        let summary = SurvivorSummary {
            cluster: row.cluster.to_string(),
            members: members(&membership),
            last_index,
            uncommitted: last_index.saturating_sub(committed.map_or(0, |committed| committed.index)),
            lost: synced.and(known_end).map(|end| end.saturating_sub(last_index)),
            later_disk: None,
            rollback_witness: state.rollback()?.map(|row| row.witness),
        };
        Ok(Self { state, summary })
    }
}

/// Applies the entries of `log` that continue the state without a gap, and returns the position that it has reached.
async fn apply(machine: &mut StateMachine, log: &LogDatabase) -> Result<Option<LogId>, Error> {
    let (mut last, _) = machine.applied_state().await.map_err(unreadable)?;
    // A purged entry may still be stored although a snapshot has replaced it.
    if unless_damaged(purge_mark(log))?.flatten().map(|mark| mark.log_id) > last {
        return Ok(last);
    }
    let mut next_entry = || {
        let index = last.map_or(0, |last| last.index + 1);
        let stored = log.get(index)?.map(|stored| decode_entry(index, &stored));
        let entry = stored
            .transpose()
            .map_err(corrupt)?
            .filter(|entry| Some(entry.log_id) > last);
        last = entry.as_ref().map(|entry| entry.log_id).or(last);
        Ok(entry)
    };
    let entries = std::iter::from_fn(|| unless_damaged(next_entry()).map(Option::flatten).transpose());
    let entries = entries.map(|entry| entry.map(|entry| (entry, None)).map_err(io::Error::other));
    machine
        .apply(futures::stream::iter(entries))
        .await
        .map_err(unreadable)?;
    Ok(last)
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
