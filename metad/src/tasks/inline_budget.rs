//! Adapts the limit on the total size of inline objects to the disks that store the metadata.
//!
//! An inline object takes space in every replica, mirror and backup. Beyond the budget, small objects go to vendors instead, and the
//! remaining space holds the rows of about ten times as many. The budget is changed only when it is in use and clearly wrong,
//! because each commit wakes the disks of the mirrors.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::rows::InlineRow;
use ullage_model::fat::{query, vendor_backup};
use ullage_model::store::Read;

/// Inline objects take at most 1/N of the headroom that a replica's disk would have without them.
const HEADROOM_PER_BUDGET: u64 = 4;
/// A mirror and a backup each reserve four times the inline objects, so both together take an eighth of their vendor.
const CAPACITY_PER_BUDGET: u64 = 64;
const BUDGET_BYTES_MIN: u64 = 1024 * 1024;
/// The budget stays as it is while less than 1/N of it is used, or it is wrong by less than 1/N.
const TOLERANCE_DIVISOR: u64 = 8;

#[derive(Debug, Default)]
pub(super) struct InlineBudget {
    /// The tick of the last check.
    checked: Option<ClusterTime>,
}

impl Task for InlineBudget {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let rows = context.metad.stale();
        let now = query::cluster_time(&**rows)?;
        if self.checked.replace(now) == Some(now) {
            return Ok(TaskAction::Idle);
        }
        let inline = query::inline(&**rows)?;
        let budget_bytes = affordable_bytes(context, &**rows, inline.used_bytes)?
            .max(BUDGET_BYTES_MIN)
            .min(context.metad.config().inline_budget_bytes_max);
        let tolerance = budget_bytes.min(inline.budget_bytes) / TOLERANCE_DIVISOR;
        let is_due = inline.used_bytes >= tolerance && budget_bytes.abs_diff(inline.budget_bytes) > tolerance;
        Ok(TaskAction::maybe(is_due.then_some(Command::SetInline(
            InlineRow {
                budget_bytes,
                ..inline
            },
        ))))
    }
}

/// Returns the budget that the smallest replica, mirror or backup holder allows.
fn affordable_bytes(context: &TaskContext<'_>, rows: &dyn Read, used_bytes: u64) -> Result<u64, Error> {
    let metad = context.metad;
    let followers = context.leadership.health.member_spaces.lock().clone();
    let headroom_bytes = followers
        .values()
        .map(|space| space.headroom_bytes)
        .fold(metad.space().available().headroom_bytes, u64::min);
    let mut bytes = headroom_bytes.saturating_add(used_bytes) / HEADROOM_PER_BUDGET;
    let holders = vendor_backup::get(rows)?.holders.chosen;
    for vendor in holders.iter().chain(&metad.recovery.mirror_status().current) {
        let devices = query::vendor(rows, *vendor)?.map(|row| row.devices);
        let capacities = devices.iter().flatten().map(|device| device.capacity);
        let capacity = capacities.fold(0, u64::saturating_add);
        // A vendor without a working device reports no capacity.
        if capacity > 0 {
            bytes = bytes.min(capacity / CAPACITY_PER_BUDGET);
        }
    }
    Ok(bytes)
}
