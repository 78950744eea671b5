//! Closes the vendor ledgers at the end of each day. The day is determined by this node's wall clock, which
//! the cluster's replicated wall clock follows.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::ledger::{self, day};

/// Synchronizes the cluster's wall clock and settles the ledgers when a settlement is due.
#[derive(Debug, Default)]
pub(super) struct LedgerSettlement {
    /// The last day on which no ledger period was left to close.
    settled: Option<u64>,
}

impl Task for LedgerSettlement {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        if let Some(command) = context.metad.clock_update()? {
            return Ok(TaskAction::Step(command));
        }
        let now = context.metad.clock().wall();
        if self.settled != Some(day(now)) {
            if ledger::is_due(&**context.metad.stale(), now)? {
                return Ok(TaskAction::Step(Command::CloseLedgerPeriods { now }));
            }
            self.settled = Some(day(now));
        }
        Ok(TaskAction::Idle)
    }
}
