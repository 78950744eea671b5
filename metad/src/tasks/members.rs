//! Maintains the member rows of the metadata nodes.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use crate::node::{Metad, member_target};
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_protocol::calls;
use ullage_protocol::metad::MetadError;
use ullage_transport::client::CallError;

/// Keeps the member rows in sync with the Raft membership.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let metad = context.metad;
    let members = metad.group.status().members;
    let state = metad.stale();
    let rows = query::members(&**state)?;
    let has_left =
        |row: &&ullage_model::fat::rows::MemberRow| row.left.is_none() && !members.contains_key(&row.node);
    if let Some(row) = rows.iter().find(has_left) {
        let node = row.node;
        tracing::info!(node = format!("{node:016x}"), "metadata node left the cluster");
        return Ok(TaskAction::Propose(Command::RemoveMember { node }));
    }
    Ok(TaskAction::Idle)
}

impl Metad {
    /// Sends this node's member row to the leader if the stored row is missing or out of date.
    pub(super) async fn publish(&self) -> Result<(), Error> {
        let Some(client) = self.client() else {
            return Ok(());
        };
        let Some((leader, address)) = self.remote_leader() else {
            return Ok(());
        };
        if !self.group.status().members.contains_key(&self.node()) {
            return Ok(());
        }
        let Some(command) = self.own_row_update()? else {
            return Ok(());
        };
        let target = member_target(leader, address);
        let response = client.call_metad(&target, calls::MEMBER_PUBLISH, &command);
        response.await.map(drop).map_err(|error| match error {
            CallError::Application(MetadError::Refused(rejection)) => Error::Members {
                reason: format!("the leader rejected this node's member record: {rejection}"),
            },
            error => Error::Peer {
                action: "publish this node's member record to",
                address: target.address.clone(),
                reason: error.to_string(),
            },
        })
    }
}
