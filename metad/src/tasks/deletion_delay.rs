//! Sets the first deletion delay of a new store, and erases retained data when its delay has passed or its rows
//! are about to fill the metadata disk.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::retained::{self, RetainedCommand, erasing};

#[derive(Debug, Default)]
pub(super) struct DeletionDelay {
    /// The tick in which nothing more is due.
    idle: Option<ClusterTime>,
}

impl Task for DeletionDelay {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let metad = context.metad;
        let state = metad.stale();
        let rows = state.snapshot();
        if retained::state(&rows)?.is_unset {
            let delay_ms = metad.config().first_deletion_delay_ms;
            return Ok(TaskAction::Propose(Command::Retained(
                RetainedCommand::SetFirstDelay { delay_ms },
            )));
        }
        let now = query::cluster_time(&rows)?;
        if self.idle.replace(now) == Some(now) {
            return Ok(TaskAction::Idle);
        }
        let Some(expiry) = erasing::next_expiry(&rows)? else {
            return Ok(TaskAction::Idle);
        };
        let is_early = now < expiry;
        let needs_space = metad.space.is_nearly_low() || metad.admit_data().is_err();
        // During a hold, it may be the scratch database of a recovery that fills the disk.
        if is_early && (!needs_space || now < retained::state(&rows)?.held_until) {
            return Ok(TaskAction::Idle);
        }
        self.idle = None;
        let permit = context.leadership.deletion_permit(&rows, now)?;
        Ok(TaskAction::Step(Command::Retained(RetainedCommand::Expire {
            permit,
            is_early,
        })))
    }
}
