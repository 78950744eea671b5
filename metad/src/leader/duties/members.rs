//! The rows of metadata nodes, and the format level of a cluster that was made just now.

use super::{Duty, Next, Turn};
use crate::error::Error;
use crate::service::Metad;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::query;

/// Brings the rows in line with the membership. The format level of an older cluster rises when an operator says so: until
/// then it may go back to the release before. One that was made just now, or has not been used yet, has nothing to go back for.
#[derive(Debug)]
pub(super) struct Members;

impl Duty for Members {
    fn next(&mut self, turn: &Turn<'_>) -> Result<Next, Error> {
        let metad = turn.metad;
        // A row says more once the format level has risen.
        if let Some(command) = metad.own_row_to_be_set()? {
            return Ok(Next::Propose(command));
        }
        let members = metad.group.status().members;
        let state = metad.stale();
        let rows = query::members(&**state)?;
        let level = query::cluster(&**state)?.map_or(FORMAT_LEVEL, |row| row.format_level);
        let left = |row: &&ullage_model::fat::rows::MemberRow| {
            row.left.is_none() && !members.contains_key(&row.node)
        };
        if let Some(row) = rows.iter().find(left) {
            let node = row.node;
            tracing::info!(node = format!("{node:016x}"), "a metadata node has left");
            return Ok(Next::Propose(Command::RemoveMember { node }));
        }
        let knows = |node: &u64| {
            rows.iter()
                .any(|row| row.node == *node && row.format_level >= FORMAT_LEVEL)
        };
        let rises = level < FORMAT_LEVEL
            && members.keys().all(knows)
            && (metad.made_cluster() || query::is_unused(&**state)?);
        if rises {
            tracing::info!(level = FORMAT_LEVEL, "the format level rises");
        }
        Ok(Next::maybe(
            rises.then_some(Command::RaiseFormat { to: FORMAT_LEVEL }),
        ))
    }
}

impl Metad {
    /// Whether this process has made the cluster, and its format level has yet to rise.
    ///
    /// # Errors
    /// When the state cannot be read.
    pub fn awaits_first_level(&self) -> Result<bool, Error> {
        let cluster = query::cluster(&**self.stale())?;
        Ok(self.made_cluster() && cluster.is_none_or(|row| row.format_level < FORMAT_LEVEL))
    }
}
