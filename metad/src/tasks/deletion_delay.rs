//! Sets the first deletion delay of a new store, and erases retained data when its delay has passed or its rows
//! are about to fill the metadata disk.
//!
//! Something else may have filled that disk, and deleted rows free space only after a compaction. Early erasing is therefore
//! paced, and spares as many chunks as make no difference to the disk.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use ullage_model::cluster_time::ClusterTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::retained::{self, RetainedCommand, erasing};
use ullage_model::limits::CHUNKS_PER_SCAN_STEP;
use ullage_model::store::Read;

const EARLY_STEPS_PER_TICK: usize = 10;
/// One chunk is spared for this many bytes of the low watermark, so their rows take less than 1 % of it.
const WATERMARK_BYTES_PER_SPARED_CHUNK: u64 = 100 * 1024;

#[derive(Debug, Default)]
pub(super) struct DeletionDelay {
    /// The tick in which nothing more is due.
    idle: Option<ClusterTime>,
    /// The last tick in which space was needed, and the steps of early erasing that are left in it.
    early: Option<(ClusterTime, usize)>,
}

fn early_steps(rows: &dyn Read, watermark_bytes: u64) -> Result<usize, Error> {
    let spared = usize::try_from(watermark_bytes / WATERMARK_BYTES_PER_SPARED_CHUNK).unwrap_or(usize::MAX);
    let limit = spared.saturating_add(EARLY_STEPS_PER_TICK * CHUNKS_PER_SCAN_STEP);
    Ok(erasing::waiting_chunks(rows, limit)?.saturating_sub(spared) / CHUNKS_PER_SCAN_STEP)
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
        let needs_space =
            metad.space.is_nearly_low() || metad.space.is_low() || context.leadership.health.rejects_data();
        // During a hold, it may be the scratch database of a recovery that fills the disk.
        if is_early && (!needs_space || now < retained::state(&rows)?.held_until) {
            return Ok(TaskAction::Idle);
        }
        if is_early {
            let steps = match self.early {
                Some((tick, steps)) if tick == now => steps,
                _ => early_steps(&rows, metad.config().free_mark_bytes)?,
            };
            self.early = Some((now, steps.saturating_sub(1)));
            if steps == 0 {
                return Ok(TaskAction::Idle);
            }
        }
        self.idle = None;
        let permit = context.leadership.deletion_permit(&rows, now)?;
        Ok(TaskAction::Step(Command::Retained(RetainedCommand::Expire {
            permit,
            is_early,
        })))
    }
}
