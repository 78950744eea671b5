//! Advances the scans that re-evaluate chunks: the placement scan over all chunks after a class has changed,
//! and the vendor scan over one vendor's copies after that vendor's status has changed.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::CopyState;

/// Proposes the next step of a running scan. Vendor scans have priority, because they find lost copies.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let state = context.metad.stale();
    let rows = &**state;
    for (vendor, plan) in query::vendor_plans(rows)? {
        if plan.scan.is_some() {
            // The scan would count the copies of a returning vendor as good, and delete others as surplus.
            if let Some(row) = query::vendor(rows, vendor)?
                && plan.copy_state(&row) == CopyState::Good
                && context.leadership.is_uncompared(rows, &row)?
            {
                continue;
            }
            return Ok(TaskAction::Step(Command::ScanVendor { vendor }));
        }
    }
    Ok(match query::placement_scan(rows)? {
        Some(_) => TaskAction::Step(Command::ScanPlacement),
        None => TaskAction::Idle,
    })
}
