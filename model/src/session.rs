//! At-most-once commands: the sequence windows and stored outcomes of sessions, and the cleanup after a
//! session ends. The session rows themselves are in [`crate::fat::session`].
//!
//! A gateway that gets no response cannot know whether its command was applied. Each command therefore
//! carries a sequence number, and its reply, even a rejection, is stored as that sequence's outcome. A
//! repeated request returns the stored reply. The gateway can also resolve a sequence, which either returns
//! the outcome or marks the sequence as abandoned, so that a delayed request can no longer take effect.
//!
//! A session has at most `SESSION_WINDOW` outcomes. Each renewal advances the window past the outcomes that
//! the gateway has acknowledged, and deletes a bounded number of them. Commands below the window are
//! rejected, because their outcomes are no longer known.
//!
//! When a session ends, its building blobs are abandoned and its leases are closed, in bounded steps. Its row
//! and outcomes are retained for `OUTCOME_KEPT_MS`, so that its sequences can still be resolved, and longer
//! if the cleanup has not finished.

use crate::cluster_time::ClusterTime;
use crate::codec::versioned;
use crate::fat::rows::{SessionRow, SessionState};
use crate::fat::session::{is_live, live, put};
use crate::fat::{close, keys, query};
use crate::ids::SessionId;
use crate::limits::{OUTCOME_KEPT_MS, OUTCOMES_PER_RENEWAL, ROWS_PER_TICK, SESSION_WINDOW};
use crate::namespace;
use crate::rejection::{ClusterReason, Rejection};
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Direction, KeyRange, Read, StoreError, number_at_end};
use serde::{Deserialize, Serialize};
use std::ops::Bound;

/// Leases that one cleanup step closes.
const LEASES_PER_STEP: usize = 256;
/// Building blobs that one cleanup step abandons.
const BLOBS_PER_STEP: usize = 256;

/// The outcome of one sequence of a session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum OutcomeRow {
    /// The command was decided with this reply, which may be a rejection.
    Done(Reply),
    /// The command was never decided, and never will be.
    Abandoned,
}

versioned!(OutcomeRow);

/// Renews a session, advances its window, and deletes a bounded number of acknowledged outcomes.
///
/// # Errors
/// Rejected if the session is not live.
pub fn renew(
    step: &mut Step<'_>,
    session: SessionId,
    acknowledged_below: u64,
    observed_index: u64,
) -> Result<Reply, TransitionError> {
    let mut row = live(step, session)?;
    row.renewed = row.renewed.max(step.at.cluster_time);
    row.window_start = row.window_start.max(acknowledged_below);
    // A gateway cannot have observed an index beyond the one being applied.
    row.observed_index = row.observed_index.max(observed_index.min(step.at.index));
    let forgotten = Bound::Included(keys::outcome(session, row.forgotten_below));
    let window = Bound::Excluded(keys::outcome(session, row.window_start));
    let range = KeyRange {
        start: forgotten,
        end: window,
    };
    row.forgotten_below = match delete_outcomes(step, &range, OUTCOMES_PER_RENEWAL)? {
        Some(last) => last + 1,
        None => row.window_start,
    };
    put(step, &row);
    Ok(Reply::Done)
}

/// Runs one bounded step of the cleanup after a session ends: queues its building blobs for garbage
/// collection and closes its leases.
///
/// # Errors
/// Rejected while the session is live.
pub fn abandon_step(step: &mut Step<'_>, session: SessionId) -> Result<Reply, TransitionError> {
    if is_live(step, session)? {
        return Err(ClusterReason::SessionLive { session }.into());
    }
    let blobs = namespace::blob::building_of_session(step, session, BLOBS_PER_STEP)?;
    let more_blobs = blobs.len() == BLOBS_PER_STEP;
    for blob in blobs {
        namespace::blob::abandon(step, session, blob)?;
    }
    let more_leases = close::close_of_session(step, session, LEASES_PER_STEP)?;
    Ok(Reply::Progress {
        more: more_blobs || more_leases,
    })
}

/// Decides a session's command at most once. If the sequence was already decided, returns the stored reply,
/// even if the session has ended since. A rejection is stored like any other outcome, and its changes are
/// discarded.
///
/// # Errors
/// Rejected, without storing an outcome, if the session is not live or the sequence is outside its window.
pub fn decide_once(
    step: &mut Step<'_>,
    session: SessionId,
    sequence: u64,
    inner: impl FnOnce(&mut Step<'_>) -> Result<Reply, TransitionError>,
) -> Result<Reply, TransitionError> {
    let Some(row) = query::session(step, session)? else {
        return Err(Rejection::SessionGone.into());
    };
    if sequence < row.window_start {
        return Err(Rejection::SequenceForgotten(sequence).into());
    }
    match outcome(step, session, sequence)? {
        Some(OutcomeRow::Done(reply)) => return Ok(reply),
        Some(OutcomeRow::Abandoned) => return Err(Rejection::SequenceAbandoned(sequence).into()),
        None => {}
    }
    check_accepts(&row, sequence)?;
    let reply = match inner(step) {
        Ok(reply) => reply,
        Err(TransitionError::Rejected(Rejection::Invalid(text)))
            if text == crate::fat::epoch::UNDECIDABLE =>
        {
            return Err(Rejection::Invalid(text).into());
        }
        Err(TransitionError::Rejected(rejection)) => {
            step.discard();
            Reply::Refused(rejection.at_level(step.level))
        }
        Err(TransitionError::Store(error)) => return Err(error.into()),
    };
    store(step, &row, sequence, &OutcomeRow::Done(reply.clone()));
    Ok(reply)
}

/// Returns the stored outcome of a sequence or, if there is none, ensures that the sequence is never decided
/// by recording it as abandoned. An ended session needs no such record, because it accepts no commands.
///
/// # Errors
/// Rejected if the session or the outcome is no longer stored, or the sequence is beyond the window.
pub fn resolve(step: &mut Step<'_>, session: SessionId, sequence: u64) -> Result<Reply, TransitionError> {
    let row = query::session(step, session)?.ok_or(Rejection::SessionGone)?;
    if sequence < row.window_start {
        return Err(Rejection::SequenceForgotten(sequence).into());
    }
    match outcome(step, session, sequence)? {
        Some(OutcomeRow::Done(reply)) => return Ok(reply),
        Some(OutcomeRow::Abandoned) => return Ok(Reply::Abandoned),
        None => {}
    }
    if row.state == SessionState::Live {
        check_accepts(&row, sequence)?;
        store(step, &row, sequence, &OutcomeRow::Abandoned);
    }
    Ok(Reply::Abandoned)
}

/// Returns the stored reply for a sequence, or `None` if it is undecided, abandoned or no longer stored.
pub fn stored_reply(rows: &dyn Read, session: SessionId, sequence: u64) -> Result<Option<Reply>, StoreError> {
    Ok(match outcome(rows, session, sequence)? {
        Some(OutcomeRow::Done(reply)) => Some(reply),
        Some(OutcomeRow::Abandoned) | None => None,
    })
}

/// Removes sessions that ended more than `OUTCOME_KEPT_MS` before `now`, in bounded steps, starting with
/// their outcomes. A session that still has building blobs or open leases is kept until they are cleaned up.
pub(crate) fn prune_ended(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    let is_expired = |row: &SessionRow| match row.state {
        SessionState::Live => false,
        SessionState::Ended { at } => now.since(at) > OUTCOME_KEPT_MS,
    };
    let mut budget = ROWS_PER_TICK;
    for row in query::sessions(step)?.into_iter().filter(is_expired) {
        if budget < 2 {
            break;
        }
        budget -= 1;
        if has_work(step, row.session)? {
            continue;
        }
        let range = KeyRange::prefix(&keys::session(row.session));
        let before = step.changed_rows();
        let left = delete_outcomes(step, &range, budget)?;
        budget = budget.saturating_sub(step.changed_rows() - before);
        if left.is_none() {
            step.delete(Column::Sessions, keys::session(row.session));
        }
    }
    Ok(())
}

/// Whether an ended session still has building blobs or open leases to clean up.
pub fn has_work(rows: &dyn Read, session: SessionId) -> Result<bool, StoreError> {
    let leases = query::open_leases(rows, |row| row.session == session, 1)?;
    Ok(!leases.is_empty() || !namespace::blob::building_of_session(rows, session, 1)?.is_empty())
}

/// Deletes up to `limit` outcomes in `range`. Returns the last deleted sequence if more may remain.
fn delete_outcomes(step: &mut Step<'_>, range: &KeyRange, limit: usize) -> Result<Option<u64>, StoreError> {
    let mut found = Vec::new();
    if limit > 0 && !range.is_empty() {
        found = step.row_keys(Column::Outcomes, range, Direction::Forward, limit)?;
    }
    let last = found.last().filter(|_| found.len() == limit).cloned();
    for key in found {
        step.delete(Column::Outcomes, key);
    }
    last.map(|key| number_at_end(&key, "an outcome's key"))
        .transpose()
}

/// Checks that the session can accept a new outcome for `sequence`.
fn check_accepts(row: &SessionRow, sequence: u64) -> Result<(), Rejection> {
    if row.state != SessionState::Live {
        return Err(Rejection::SessionGone);
    }
    if sequence - row.window_start >= SESSION_WINDOW {
        return Err(Rejection::WindowFull);
    }
    Ok(())
}

fn outcome(rows: &dyn Read, session: SessionId, sequence: u64) -> Result<Option<OutcomeRow>, StoreError> {
    rows.row(Column::Outcomes, &keys::outcome(session, sequence))
}

/// Stores an outcome, and deletes the one that is a full window older if renewals have not done so yet. A
/// session therefore never has more than one window of outcomes, however fast it submits commands.
fn store(step: &mut Step<'_>, row: &SessionRow, sequence: u64, outcome: &OutcomeRow) {
    step.put(Column::Outcomes, keys::outcome(row.session, sequence), outcome);
    if let Some(expired) = sequence.checked_sub(SESSION_WINDOW)
        && expired >= row.forgotten_below
    {
        step.delete(Column::Outcomes, keys::outcome(row.session, expired));
    }
}
