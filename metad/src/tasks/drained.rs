//! Recalls leases on draining vendors. Otherwise gateways would keep storing copies in the space that they
//! have already leased there.

use super::{TaskAction, TaskContext};
use crate::error::Error;
use std::collections::BTreeSet;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::ids::VendorId;

/// Recalls each lease that includes a draining vendor.
pub(super) fn next(context: &TaskContext<'_>) -> Result<TaskAction, Error> {
    let state = context.metad.stale();
    let rows = state.snapshot();
    let drained = query::vendor_plans(&rows)?.into_iter();
    let drained = drained.filter(|(_, plan)| plan.drain.is_some());
    let drained: BTreeSet<VendorId> = drained.map(|(vendor, _)| vendor).collect();
    if drained.is_empty() {
        return Ok(TaskAction::Idle);
    }
    let lease = query::lease_to_recall(&rows, &drained)?;
    Ok(TaskAction::maybe(
        lease.map(|lease| Command::RecallLease { lease }),
    ))
}
