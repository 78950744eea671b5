//! Replicates the evidence of a rollback, and ends the wait for witnesses after the metadata service has started.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::lineage::{self, LineageChange};

pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let TaskContext { metad, leadership } = context;
    if !metad.is_witnessed() && metad.evaluate_vendors(leadership)? {
        metad.set_witnessed();
    }
    if let Some(rollback) = metad.rollback()?
        && lineage::rollback(&**metad.stale())?.as_ref() != Some(&rollback)
    {
        let change = LineageChange::RecordRollback(rollback);
        return Ok(TaskAction::Propose(Command::ChangeLineage(change)));
    }
    Ok(TaskAction::maybe(
        metad.lineage_update(leadership.id, leadership.term)?,
    ))
}
