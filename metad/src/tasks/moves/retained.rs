//! Repairs and drains retained chunks, with the transfers and the space that other chunks do not need.

use super::send::SendOutcome;
use super::{MovePlanner, PendingMoveCommand, PlanOutcome, PlannerInputs, RESCAN_INTERVAL};
use crate::error::Error;
use crate::leader::moves::Inner;
use crate::leader::reclaim::headroom;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::moves::{self, Need};
use ullage_model::fat::rows::{ChunkLocation, Health, StoredChunk};
use ullage_model::fat::{chunks, query};
use ullage_model::ids::VendorId;
use ullage_model::store::Read;

/// These moves start only while fewer than this many moves are in flight.
const IN_FLIGHT_MAX: usize = 16;
/// The pause after a pass, for each chunk that could not be repaired. A full store can have many such chunks.
const PAUSE_PER_SKIPPED_CHUNK: Duration = Duration::from_millis(1);

/// The progress of the pass over the unhealthy retained chunks.
#[derive(Debug, Default)]
pub(super) struct RetainedScan {
    after: Option<ChunkLocation>,
    skipped: u32,
    ended: Option<MonotonicTime>,
}

impl MovePlanner {
    pub(super) fn plan_retained(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
    ) -> Result<PlanOutcome, Error> {
        // Live chunks may still be waiting until their pass has ended.
        if self.pass_ended.is_none() || self.controls.repair.paused {
            return Ok(PlanOutcome::Enough);
        }
        if let Some(ended) = self.retained.ended {
            let skipped = if inputs.roster.is_draining {
                0
            } else {
                self.retained.skipped
            };
            if inputs.now.since(ended) < RESCAN_INTERVAL + PAUSE_PER_SKIPPED_CHUNK * skipped {
                return Ok(PlanOutcome::Enough);
            }
            self.retained = RetainedScan::default();
        }
        let page = query::unhealthy(
            inputs.rows,
            Health::RetainedUnhealthy,
            self.retained.after,
            super::PAGE_MIN,
        )?;
        if page.is_empty() {
            self.retained.ended = Some(inputs.now);
            return Ok(PlanOutcome::Enough);
        }
        for (place, _) in page {
            if inner.local_len() >= IN_FLIGHT_MAX * inputs.roster.move_scale()
                || !self.repair_throttle.allows()
            {
                return Ok(PlanOutcome::Enough);
            }
            match self.repair_retained(inputs, inner, place)? {
                Some(SendOutcome::Started { bytes }) => self.repair_throttle.charge(bytes),
                Some(SendOutcome::Busy) => return Ok(PlanOutcome::Enough),
                Some(SendOutcome::NeedsCommand(command, pending)) => {
                    return Ok(PlanOutcome::Command(command, pending));
                }
                _ => self.retained.skipped = self.retained.skipped.saturating_add(1),
            }
            self.retained.after = Some(place);
        }
        Ok(PlanOutcome::More)
    }

    /// Returns `None` if nothing can be done for the chunk now.
    fn repair_retained(
        &mut self,
        inputs: &PlannerInputs<'_, impl Read>,
        inner: &mut Inner,
        place: ChunkLocation,
    ) -> Result<Option<SendOutcome>, Error> {
        let Some(chunk) = chunks::get(inputs.rows, place)?.filter(|_| !inner.is_moving(place)) else {
            return Ok(None);
        };
        let mut as_live = StoredChunk {
            retained: None,
            ..chunk.clone()
        };
        as_live.health = chunks::health(inputs.rows, &as_live)?;
        if inputs.is_postponed(&as_live)? {
            return Ok(None);
        }
        let mut need = moves::next_step(inputs.rows, inputs.vendors, &as_live)?;
        let command = match need {
            Need::Nothing | Need::Blocked(_) => return Ok(None),
            Need::TrimSurplus => Command::RemoveSurplusCopies(vec![place]),
            Need::DropCopy { copy, vendor } => Command::DropCopy { place, copy, vendor },
            Need::Copy { ref mut targets, .. } | Need::Rebuild { ref mut targets, .. } => {
                targets.retain(|to| has_spare_space(inputs, *to));
                return self.start_repair(inputs, inner, (place, &chunk), need);
            }
        };
        self.retained.after = Some(place);
        Ok(Some(SendOutcome::NeedsCommand(
            Box::new(command),
            PendingMoveCommand::Other,
        )))
    }
}

/// Returns whether a vendor is so far from having its space reclaimed that a retained copy would stay on it.
fn has_spare_space(inputs: &PlannerInputs<'_, impl Read>, vendor: VendorId) -> bool {
    let report = inputs.context.leadership.soft.vendor(vendor);
    let mut spaces = inputs
        .vendors
        .get(vendor)
        .into_iter()
        .flat_map(|view| &view.spaces);
    report.is_some_and(|report| report.offload_request.is_none())
        && spaces.all(|(_, space)| space.writable() >= 2 * headroom(space))
}
