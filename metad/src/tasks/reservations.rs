//! Maintains reservations: replaces reserved space that a vendor no longer provides, and recalls the leases
//! of reservations that have ended.

use super::unbacked::Unbacked;
use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use std::collections::BTreeSet;
use std::time::Duration;
use ullage_model::cluster_time::MonotonicTime;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::reservation;
use ullage_model::fat::reservation::spread::{self, ReservationChange};
use ullage_model::fat::rows::{LeaseState, ReservationRow};
use ullage_model::ids::ReservationId;
use ullage_model::reply::Reply;
use ullage_model::store::Read;

/// How often all reservations are checked.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Periodically checks all reservations, one at a time.
#[derive(Debug, Default)]
pub(super) struct Reservations {
    /// The reservations that remain to be checked in this round. The next one is at the end.
    round: Vec<ReservationId>,
    checked_at: Option<MonotonicTime>,
    /// The reservations that were short of space at the last check, so that the warning is logged only once.
    short: BTreeSet<ReservationId>,
    unbacked: Unbacked,
}

impl Task for Reservations {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        let state = context.metad.stale();
        let rows = state.snapshot();
        if self.round.is_empty() {
            let now = context.metad.clock().now();
            if self.checked_at.is_some_and(|at| now < at + CHECK_INTERVAL) {
                return Ok(TaskAction::Idle);
            }
            self.checked_at = Some(now);
            let all = query::reservations(&rows)?;
            self.round = all.into_iter().map(|row| row.reservation).collect();
            self.short.retain(|id| self.round.contains(id));
            self.unbacked.retain(&self.round);
        }
        let Some(id) = self.round.pop() else {
            return Ok(TaskAction::Idle);
        };
        let Some(row) = query::reservation(&rows, id)? else {
            return Ok(TaskAction::Continue);
        };
        let command = match row.ended {
            Some(_) => recall(&rows, &row)?,
            None => self.top_up(context, &rows, &row)?,
        };
        Ok(match command {
            Some(command) => {
                // The reservation may need further commands.
                self.round.push(id);
                TaskAction::Propose(command)
            }
            None => TaskAction::Continue,
        })
    }

    fn handle_reply(&mut self, _context: &TaskContext<'_>, reply: Reply) -> bool {
        self.defer_if_rejected(&reply);
        true
    }
}

/// Returns the command that recalls an open lease of a reservation that has ended.
fn recall(rows: &impl Read, ended: &ReservationRow) -> Result<Option<Command>, Error> {
    for &lease in &ended.leases {
        let row = query::lease(rows, lease)?;
        if row.is_some_and(|row| row.state == LeaseState::Open && !row.recalled) {
            return Ok(Some(Command::RecallLease { lease }));
        }
    }
    Ok(None)
}

impl Reservations {
    /// Defers a reservation to the next round if its command was rejected, so that it does not block the
    /// others.
    fn defer_if_rejected(&mut self, reply: &Reply) {
        if let Reply::Refused(rejection) = reply {
            // Since the check, the space was taken or the reservation ended.
            tracing::debug!(%rejection, "reservation update was rejected; retrying in the next round");
            self.round.pop();
        }
    }

    /// Returns the command that reserves the missing space elsewhere, as far as space is available.
    fn top_up(
        &mut self,
        context: &TaskContext<'_>,
        rows: &impl Read,
        row: &ReservationRow,
    ) -> Result<Option<Command>, Error> {
        let id = row.reservation;
        let state = reservation::state(rows, row)?;
        if let Some(command) = self.unbacked.withdraw(context, rows, &state)? {
            return Ok(Some(command));
        }
        let missing = state.short_bytes;
        if missing == 0 {
            self.short.remove(&id);
            return Ok(None);
        }
        let load = |vendor| context.leadership.load_of(vendor);
        let ReservationChange { less, more } = spread::choose_replacement(rows, row, &load)?;
        if more.is_empty() {
            if self.short.insert(id) {
                tracing::warn!(reservation = %id, missing, "reservation is short of space, and no vendor has space to top it up");
            }
            return Ok(None);
        }
        tracing::info!(reservation = %id, missing, "topping up a reservation that is short of space");
        Ok(Some(Command::PlaceReserved {
            reservation: id,
            less,
            more,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::Reservations;
    use ullage_model::ids::ReservationId;
    use ullage_model::rejection::Rejection;
    use ullage_model::reply::Reply;

    #[test]
    fn rejected_reservation_does_not_block_others() {
        let mut task = Reservations {
            round: [1, 2, 3].map(ReservationId).to_vec(),
            ..Reservations::default()
        };
        task.defer_if_rejected(&Reply::Done);
        assert_eq!(task.round.len(), 3, "the reservation may need further commands");
        task.defer_if_rejected(&Reply::Refused(Rejection::Invalid(String::new())));
        assert_eq!(task.round, [1, 2].map(ReservationId));
    }
}
