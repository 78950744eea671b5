//! Maintains the member rows of the metadata nodes, and raises the format level of a new cluster.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::node::{FORWARD_CHANNEL, FirstLevel, Metad};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::retained::RetainedCommand;
use ullage_model::fat::vendor_backup::VendorBackupChange;
use ullage_protocol::calls;
use ullage_protocol::metad::MetadError;
use ullage_transport::client::{CallError, Target};
use ullage_transport::identity::{Expect, Identity};

/// Keeps the member rows in sync with the Raft membership, and raises the format level when it is due.
#[derive(Debug, Default)]
pub(super) struct Members {
    has_warned: bool,
    /// The commands to propose once the level is raised.
    defaults: Vec<Command>,
}

impl Task for Members {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let metad = context.metad;
        // The row gains fields when the format level is raised.
        if let Some(command) = metad.own_row_update()? {
            return Ok(TaskAction::Propose(command));
        }
        let members = metad.group.status().members;
        let state = metad.stale();
        let rows = query::members(&**state)?;
        let has_left = |row: &&ullage_model::fat::rows::MemberRow| {
            row.left.is_none() && !members.contains_key(&row.node)
        };
        if let Some(row) = rows.iter().find(has_left) {
            let node = row.node;
            tracing::info!(node = format!("{node:016x}"), "metadata node left the cluster");
            return Ok(TaskAction::Propose(Command::RemoveMember { node }));
        }
        if query::cluster(&**state)?.is_some_and(|row| row.format_level >= FORMAT_LEVEL) {
            return Ok(TaskAction::maybe(self.defaults.pop()));
        }
        match metad.first_level()? {
            FirstLevel::Due => {
                // If a member was late, the new cluster is already in use, and `RaiseFormat` treats it as an upgraded one.
                if metad.bootstrapped_cluster() && !query::is_unused(&**state)? {
                    let delay_ms = metad.config().first_deletion_delay_ms;
                    self.defaults = vec![
                        Command::ChangeVendorBackup(VendorBackupChange::SetEnabled(true)),
                        Command::Retained(RetainedCommand::SetDelay { delay_ms }),
                    ];
                }
                tracing::info!(
                    level = FORMAT_LEVEL,
                    "raising the format level of the new cluster"
                );
                return Ok(TaskAction::Propose(Command::RaiseFormat { to: FORMAT_LEVEL }));
            }
            FirstLevel::AwaitsMember(address)
                if !self.has_warned && metad.is_first_level_overdue(context.leadership) =>
            {
                self.has_warned = true;
                tracing::warn!(
                    address,
                    "serving at an old format level because a metadata node has not contacted the leader; restore or remove that node, then run `ullage admin upgrade finalize`"
                );
            }
            FirstLevel::AwaitsMember(_) | FirstLevel::NotDue => {}
        }
        Ok(TaskAction::Idle)
    }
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
        let target = Target {
            address,
            expect: Expect::Exactly(Identity::Metad(leader)),
            channel: FORWARD_CHANNEL,
        };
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
