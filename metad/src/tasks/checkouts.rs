//! Deletes expired checkout records and their deletion receipts.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::{checkout, query};

/// Deletes the records in bounded steps.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let state = context.metad.stale();
    let rows = state.snapshot();
    Ok(match checkout::is_due(&rows, query::cluster_time(&rows)?)? {
        true => TaskAction::Step(Command::ForgetCheckouts),
        false => TaskAction::Idle,
    })
}
