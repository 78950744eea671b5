//! Replicates the evidence of a rollback, and ends the wait for witnesses after the metadata service has started.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::node::WITNESS_TIMEOUT;
use ullage_model::command::Command;
use ullage_model::fat::lineage::{self, LineageChange};
use ullage_model::fat::query;
use ullage_model::fat::rows::VendorState;

/// More than one, because a vendor on a metadata node's machine may have been rolled back with it.
const WITNESSES_AWAITED: usize = 3;

pub(super) struct Lineage;

impl Task for Lineage {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let TaskContext { metad, leadership } = context;
        let has_level = metad.records_lineage()?;
        if !metad.is_witnessed() && (!has_level || has_waited(context)?) {
            metad.set_witnessed();
        }
        if has_level
            && let Some(rollback) = metad.rollback()?
            && lineage::rollback(&**metad.stale())?.as_ref() != Some(&rollback)
        {
            let change = LineageChange::RecordRollback(rollback);
            return Ok(TaskAction::Propose(Command::ChangeLineage(change)));
        }
        Ok(TaskAction::maybe(
            metad.lineage_update(leadership.id, leadership.term)?,
        ))
    }
}

fn has_waited(context: &TaskContext<'_>) -> Result<bool, Error> {
    let reports = context.leadership.witnesses.lock().vendors.clone();
    let confirmations = reports.values().filter(|it| it.confirms).count();
    if confirmations >= WITNESSES_AWAITED || context.leadership.health.started.elapsed() >= WITNESS_TIMEOUT {
        return Ok(true);
    }
    let vendors = query::vendor_rows(&**context.metad.stale())?;
    // An older copy may list every vendor as offline, so that alone must not end the wait.
    let is_awaited = |state| match state {
        VendorState::Healthy => true,
        VendorState::Stale | VendorState::Dead => confirmations == 0,
        VendorState::Revoked => false,
    };
    Ok(vendors
        .iter()
        .all(|row| !is_awaited(row.state) || reports.contains_key(&row.vendor)))
}
