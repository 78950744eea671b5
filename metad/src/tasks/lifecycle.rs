//! Applies the lifecycle rules of buckets.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::namespace::lifecycle::{self, Day, LifecycleStep, StepPlanner};

/// Proposes the steps that the lifecycle agenda returns.
#[derive(Debug, Default)]
pub(super) struct Lifecycle(StepPlanner);

impl Task for Lifecycle {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let state = context.metad.stale();
        let rows = state.snapshot();
        let day = context.metad.config().lifecycle_day_ms.map_or(Day::REAL, Day);
        self.0.pause_walks(context.metad.space().is_low());
        let Some(step) = self.0.next(&rows, day)? else {
            return Ok(TaskAction::Idle);
        };
        match step {
            LifecycleStep::SetDay(day) if day != Day::REAL => {
                tracing::warn!(
                    lifecycle_day_ms = day.0,
                    "lifecycle days are shortened by lifecycle_day_ms; objects will expire early"
                );
            }
            LifecycleStep::FollowClock => {
                if let Some(status) = lifecycle::status(&rows)?.filter(|it| it.clock_behind_ms > 0) {
                    tracing::warn!(
                        behind_s = status.clock_behind_ms / 1000,
                        "lifecycle rules are catching up with this node's clock; unless the store was down for that long, correct the clock"
                    );
                }
            }
            _ => {}
        }
        Ok(TaskAction::Step(Command::Lifecycle(step)))
    }
}
