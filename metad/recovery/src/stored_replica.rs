//! Reads the history of a replica. If it is not running, that includes the log entries that its state does not have yet.

use crate::history::{History, Incarnation};
use crate::restore::applied_position;
use std::collections::BTreeSet;
use std::path::Path;
use ullage_metad_raft::stored::{
    APPLIED_ROW, EntryPayload, MEMBERSHIP_ROW, Position, StoredMembership, corrupt, decode, decode_entry,
};
use ullage_metad_store::{Databases, Error, Identity, StateSnapshot};
use ullage_model::codec;
use ullage_model::command::Command;
use ullage_model::fat::lineage::{HistoryPosition, LineageChange};
use ullage_model::fat::{query, restore};
use ullage_model::ids::ClusterId;

const READ_BYTES: usize = 1 << 20;

#[derive(Debug)]
pub struct StoredReplica {
    pub history: History,
    /// A leader has recorded a rollback.
    pub is_stopped: bool,
    /// The request of the restore that was accepted last.
    pub accepted: Option<String>,
    /// The nodes that it has recently removed. They may not know that, and must not overrule it.
    pub removed: BTreeSet<u64>,
}

impl History {
    /// Returns the history that a running replica has applied, or `None` if it is empty.
    pub fn applied(rows: &StateSnapshot<'_>, is_sole_voter: bool) -> Result<Option<Self>, Error> {
        if query::cluster(rows)?.is_none() {
            return Ok(None);
        }
        Ok(Self::of(rows, applied_position(rows)?.index, is_sole_voter)?)
    }
}

impl StoredReplica {
    /// Returns `None` if the replica has no members yet. Blocks.
    pub fn read(databases: &Databases, data: &Path, identity: Identity) -> Result<Option<Self>, Error> {
        let Some((state, log)) = databases.inspect(data)? else {
            return Ok(None);
        };
        let applied = state.raft_row(APPLIED_ROW)?.map(|row| decode::<Position>(&row));
        let mut next = applied
            .transpose()
            .map_err(corrupt)?
            .map_or(0, |applied| applied.log_id.index + 1);
        let membership = state
            .raft_row(MEMBERSHIP_ROW)?
            .map(|row| decode::<StoredMembership>(&row));
        let mut membership = membership.transpose().map_err(corrupt)?.unwrap_or_default();
        // Only a state that was never flushed has no cluster, and a restored one always was.
        let first = Incarnation {
            cluster: ClusterId(identity.cluster),
            founded: 0,
        };
        let history = History::of(&state, 0, false)?.unwrap_or_else(|| History::unread(first));
        let mut replica = Self {
            accepted: restore::accepted(&state)?.map(|row| row.request),
            history,
            is_stopped: state.rollback()?.is_some(),
            removed: query::members(&state)?.iter().map(|member| member.node).collect(),
        };
        let end = log.last()?.map_or(0, |(index, _)| index + 1);
        while next < end {
            let entries = log.entries(next..end, READ_BYTES)?;
            if entries.first().is_none_or(|(index, _)| *index != next) {
                return Err(corrupt(std::io::Error::other(format!(
                    "the entry {next} is missing"
                ))));
            }
            for (index, stored) in entries {
                let entry = decode_entry(index, &stored).map_err(corrupt)?;
                match entry.payload {
                    EntryPayload::Blank => {}
                    EntryPayload::Normal(command) => replica.apply(index, &command.0),
                    EntryPayload::Membership(new) => {
                        replica.removed.extend(membership.voter_ids());
                        membership = StoredMembership::new(Some(entry.log_id), new);
                    }
                }
                next = index + 1;
            }
        }
        replica.removed.retain(|node| membership.get_node(node).is_none());
        replica.history.is_sole_voter = membership.voter_ids().eq([identity.node]);
        replica.history.last_index = Some(next.saturating_sub(1));
        let has_members = membership.voter_ids().next().is_some();
        Ok(has_members.then_some(replica))
    }

    /// The state machine reports a command that cannot be decoded.
    fn apply(&mut self, index: u64, command: &bytes::Bytes) {
        match codec::decode(command) {
            Ok(Command::ChangeLineage(LineageChange::Lead { leadership, .. })) => {
                self.history.lineage.lead(HistoryPosition { leadership, index });
            }
            Ok(Command::ChangeLineage(LineageChange::RecordRollback(_))) => self.is_stopped = true,
            _ => {}
        }
    }
}
