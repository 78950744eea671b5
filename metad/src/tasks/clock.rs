//! Advances cluster time.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::levels::DATED_TICK_LEVEL;

/// A tick advances the time by at most this many intervals. Cluster time does not catch up after a longer
/// gap.
const INTERVALS_PER_TICK_MAX: u32 = 2;

/// Proposes a tick when one is due, by this node's monotonic clock.
#[derive(Debug, Default)]
pub(super) struct ClusterClock {
    last_tick: Option<MonotonicTime>,
}

impl Task for ClusterClock {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let now = context.metad.clock().now();
        let interval = Duration::from_millis(context.metad.config().tick_ms);
        let elapsed = self.last_tick.map_or(Duration::ZERO, |last| now.since(last));
        if self.last_tick.is_some() && elapsed < interval / 2 {
            return Ok(TaskAction::Idle);
        }
        self.last_tick = Some(now);
        let step = elapsed.min(interval * INTERVALS_PER_TICK_MAX);
        let step_ms = u64::try_from(step.as_millis()).unwrap_or(u64::MAX);
        let state = context.metad.stale();
        let to = query::cluster_time(&**state)?.plus(step_ms);
        if query::cluster(&**state)?.is_some_and(|row| row.format_level >= DATED_TICK_LEVEL) {
            let date = context.metad.clock().wall();
            return Ok(TaskAction::Propose(Command::DatedTick { to, date }));
        }
        Ok(TaskAction::Propose(Command::Tick { to }))
    }
}
