//! Deletes expired placement history.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::{history, query};

/// Deletes the history in bounded steps.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let state = context.metad.stale();
    let rows = state.snapshot();
    Ok(match history::is_due(&rows, query::cluster_time(&rows)?)? {
        true => TaskAction::Step(Command::ExpireHistory),
        false => TaskAction::Idle,
    })
}
