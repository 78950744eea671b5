//! Starts the rebuild of a disk that a new one has replaced, and removes it when nothing depends on it. A disk that a restore
//! has written off is removed in the same way.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::{disks, pacing};
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::departure::DepartureChange;
use ullage_model::fat::replacement::{self, Stage};
use ullage_model::fat::{query, written_off};
use ullage_protocol::machine::DiskState;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct ReplacedDisks {
    next_poll: MonotonicTime,
}

impl Task for ReplacedDisks {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let TaskContext { metad, leadership } = *context;
        let now = metad.clock().now();
        if now < self.next_poll {
            return Ok(TaskAction::Idle);
        }
        let machines = leadership.soft.machines.current(now);
        // After a rollback, the FAT does not show which disks are needed.
        if machines.is_empty() || metad.rollback()?.is_some() {
            return Ok(TaskAction::Idle);
        }
        let state = metad.stale();
        let rows = state.snapshot();
        let vendors = query::vendors(&rows, query::Kinds::Own)?;
        let written_off = query::vendors_by_id(&rows, written_off::disks(&rows)?.into_iter())?;
        let listed = disks::list(leadership, &rows, &vendors, &machines)?;
        let replaced = listed
            .iter()
            .filter(|disk| disk.status.state == DiskState::Replaced);
        for row in replaced.filter_map(|disk| disk.row).chain(&written_off) {
            let vendor = row.vendor;
            // A disk that has returned counts as offline until a gateway has reached it, and its heartbeats are steady.
            let has_returned = (leadership.soft.last_contact(vendor))
                .is_some_and(|(at, _)| now.since(at) < Duration::from_millis(metad.config().stale_ms));
            match replacement::due(&rows, row)? {
                Some(Stage::Rebuild) => tracing::info!(%vendor, "disk was replaced; rebuilding its data"),
                Some(Stage::Remove) if has_returned || disks::may_hold_unlisted(leadership, &rows, row)? => {
                    continue;
                }
                Some(Stage::Remove) => {
                    tracing::info!(%vendor, "old disk is no longer needed; removing it")
                }
                None => match query::lease_to_recall(&rows, &[vendor].into())? {
                    Some(lease) if query::vendor_plan(&rows, vendor)?.declared_lost => {
                        return Ok(TaskAction::Propose(Command::RecallLease { lease }));
                    }
                    _ => continue,
                },
            }
            let change = DepartureChange::Replace;
            return Ok(TaskAction::Propose(Command::ChangeDeparture { vendor, change }));
        }
        self.next_poll = now + pacing::health_interval(leadership.roster_size()).max(POLL_INTERVAL);
        Ok(TaskAction::Idle)
    }
}
