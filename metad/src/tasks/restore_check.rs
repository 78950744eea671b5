//! Advances the [check that follows a restore](crate::leader::restore_check), and records its end.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use crate::leader::pacing;
use crate::leader::restore_check::RestoreStage;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::rows::{ChunkLocation, Health};
use ullage_model::fat::{chunks, off_site, query, restore, salvage};
use ullage_model::store::{Read, StoreError};

/// The number of lost chunks that one poll examines.
const CHUNKS_PER_POLL: usize = 4096;

#[derive(Debug, Default)]
pub(super) struct RestoreCheck {
    next_poll: MonotonicTime,
    /// The number of lost chunks at the last poll.
    lost: u64,
    /// The search that is running, or was the last to end.
    search: Option<u64>,
    /// No lost chunk up to this one awaits conversion.
    converted: Option<ChunkLocation>,
}

impl Task for RestoreCheck {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let TaskContext { metad, leadership } = *context;
        let now = metad.clock().now();
        if now < self.next_poll {
            return Ok(TaskAction::Idle);
        }
        self.next_poll = now + pacing::pass_interval(leadership.roster_size());
        let state = metad.stale();
        // A snapshot could be older than the vendors' reports, and so lack the losses that preceded them.
        let rows = &**state;
        if !restore::needs_check(rows)? {
            return Ok(TaskAction::Idle);
        }
        let mut stage = *leadership.restore_stage.lock();
        if stage != RestoreStage::Finished {
            stage = self.evaluate(context, rows)?;
            if stage == RestoreStage::Finished {
                tracing::info!(
                    lost_chunks = self.lost,
                    "all vendors have checked their copies against the restored metadata"
                );
            }
            *leadership.restore_stage.lock() = stage;
        }
        let is_due = stage == RestoreStage::Finished;
        Ok(TaskAction::maybe(is_due.then_some(Command::FinishRestoreCheck)))
    }
}

impl RestoreCheck {
    fn evaluate(&mut self, context: &TaskContext<'_>, rows: &dyn Read) -> Result<RestoreStage, StoreError> {
        let TaskContext { metad, leadership } = *context;
        let vendors = query::vendors(rows, query::Kinds::All)?;
        if !leadership.unchecked_vendors(rows, &vendors, None)?.is_empty() {
            self.search = None;
            return Ok(RestoreStage::Comparing);
        }
        let lost = query::chunk_counts(rows)?.lost;
        if std::mem::replace(&mut self.lost, lost) < lost {
            self.search = None;
        }
        // The friends may have copies that were sent after the restored state.
        if lost == 0 && off_site::get(rows)?.waiting_chunks == 0 {
            return Ok(RestoreStage::Finished);
        }
        let search = *self.search.get_or_insert_with(|| metad.random());
        // Vendors that joined after the backup are not listed, so they get time to rejoin.
        let rejoined = leadership.reconnect_deadline() + Duration::from_millis(metad.config().stale_ms);
        if metad.clock().now() < rejoined
            || !leadership
                .unchecked_vendors(rows, &vendors, Some(search))?
                .is_empty()
        {
            self.converted = None;
            return Ok(RestoreStage::Searching(search));
        }
        Ok(match self.may_await_conversion(rows)? {
            true => RestoreStage::Converting,
            false => RestoreStage::Finished,
        })
    }

    fn may_await_conversion(&mut self, rows: &dyn Read) -> Result<bool, StoreError> {
        if query::unconverted_count(rows)? == 0 {
            return Ok(false);
        }
        let page = query::unhealthy(rows, Health::Lost, self.converted, CHUNKS_PER_POLL)?;
        for (place, _) in &page {
            let chunk = chunks::get(rows, *place)?;
            if chunk.is_some_and(|chunk| !salvage::offered_layouts(&chunk.row, &chunk.salvage).is_empty()) {
                return Ok(true);
            }
            self.converted = Some(*place);
        }
        Ok(page.len() == CHUNKS_PER_POLL)
    }
}
