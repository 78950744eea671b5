//! Garbage collection: turns entries of the garbage queue into deletion orders once no reader can still need
//! them.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::query;

/// Drains the garbage queue in bounded steps.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let state = context.metad.stale();
    let rows = state.snapshot();
    let permit = context
        .leadership
        .deletion_permit(&rows, query::cluster_time(&rows)?)?;
    let can_drain = query::may_collect(&rows, &permit)?;
    Ok(match can_drain {
        true => TaskAction::Step(Command::CollectGarbage { permit }),
        false => TaskAction::Idle,
    })
}
