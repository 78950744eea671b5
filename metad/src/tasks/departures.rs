//! Handles vendors whose owners have requested to leave: starts their drains, and removes them when they are
//! empty.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::disks;
use std::collections::BTreeMap;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::departure::{self, DepartureChange};
use ullage_model::fat::{query, vendor_backup};
use ullage_model::ids::VendorId;

/// A departure can wait for weeks, and evaluating it reads all vendors and classes.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long a departure waits for the deletion of a former holder's backup files. Some are kept on purpose after a restore.
const BACKUP_CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Departures {
    next_poll: MonotonicTime,
    cleanup_deadlines: BTreeMap<VendorId, MonotonicTime>,
}

impl Task for Departures {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let now = context.metad.clock().now();
        if now < self.next_poll {
            return Ok(TaskAction::Idle);
        }
        let state = context.metad.stale();
        let rows = state.snapshot();
        for row in departure::pending(&rows)? {
            let vendor = row.vendor;
            if query::vendor_plan(&rows, vendor)?.drain.is_some() && vendor_backup::is_holder(&rows, vendor)?
            {
                continue;
            }
            if departure::is_forgotten(&rows, &row)?
                && disks::may_hold_unlisted(context.leadership, &rows, &row)?
            {
                continue;
            }
            let files = context.leadership.backup.report(vendor).files;
            if files == 0 || vendor_backup::is_holder(&rows, vendor)? {
                self.cleanup_deadlines.remove(&vendor);
            } else if now
                < *self
                    .cleanup_deadlines
                    .entry(vendor)
                    .or_insert(now + BACKUP_CLEANUP_TIMEOUT)
            {
                continue;
            }
            if !context.leadership.may_hold_quarantined(&rows, &row)? && departure::can_advance(&rows, &row)?
            {
                let change = DepartureChange::Advance;
                return Ok(TaskAction::Propose(Command::ChangeDeparture { vendor, change }));
            }
        }
        self.next_poll = now + POLL_INTERVAL;
        Ok(TaskAction::Idle)
    }
}
