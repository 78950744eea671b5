//! The rows of sessions: opening and ending them. A session is a gateway's replicated identity, and owns its
//! leases and building blobs. The leader has one too, for moves. [`crate::session`] builds at-most-once
//! commands on these rows, and cleans up after ended sessions.
//!
//! A gateway that crashes cannot release what it holds, so a session ends when it has not been renewed for
//! `SESSION_MS` of cluster time. It also ends on request, when another session is opened with the same
//! nonzero instance number, and when a new epoch starts. An ended session never becomes live again.

use crate::cluster_time::ClusterTime;
use crate::fat::rows::{SessionRow, SessionState};
use crate::fat::{cluster, keys, query};
use crate::ids::SessionId;
use crate::limits::{MOVER_INSTANCE, ROWS_PER_TICK, SESSION_MS, SESSIONS_MAX};
use crate::rejection::{ClusterReason, Field, Rejection};
use crate::reply::Reply;
use crate::step::{Step, TransitionError};
use crate::store::{Column, Read, StoreError};

/// Opens a session, and ends any sessions that an earlier process of the same instance left behind. Instance
/// 0 does not identify a process, so it ends none.
///
/// # Errors
/// Rejected if there are too many sessions, or if the cluster is not initialised.
pub fn open(step: &mut Step<'_>, gateway: &str, instance: u64) -> Result<Reply, TransitionError> {
    cluster::check_text(Field::GatewayName, gateway)?;
    if query::has_sessions(step, SESSIONS_MAX)? {
        return Err(ClusterReason::TooManySessions.into());
    }
    if instance != 0 {
        for row in query::sessions(step)? {
            if row.instance == instance {
                set_ended(step, row);
            }
        }
    }
    let session = SessionId(cluster::mint(step, |counters| &mut counters.session)?);
    let row = SessionRow {
        session,
        gateway: gateway.to_owned(),
        instance,
        state: SessionState::Live,
        renewed: step.at.cluster_time,
        window_start: 0,
        forgotten_below: 0,
        observed_index: step.at.index,
    };
    put(step, &row);
    Ok(Reply::Session(session))
}

/// Ends a session, so that its further commands are rejected. Ending a session twice is harmless.
///
/// # Errors
/// Rejected if the session does not exist.
pub fn end(step: &mut Step<'_>, session: SessionId) -> Result<Reply, TransitionError> {
    let row = query::session(step, session)?.ok_or(Rejection::SessionGone)?;
    set_ended(step, row);
    Ok(Reply::Done)
}

/// Whether the session exists and has not ended.
pub fn is_live(rows: &dyn Read, session: SessionId) -> Result<bool, StoreError> {
    Ok(query::session(rows, session)?.is_some_and(|row| row.state == SessionState::Live))
}

/// Whether this is the session that a leader uses to move copies.
pub fn is_mover(rows: &dyn Read, session: SessionId) -> Result<bool, StoreError> {
    Ok(query::session(rows, session)?.is_some_and(|row| row.instance == MOVER_INSTANCE))
}

/// Ends a bounded number of sessions that have not been renewed for more than `SESSION_MS` at `now`.
pub(crate) fn end_expired(step: &mut Step<'_>, now: ClusterTime) -> Result<(), TransitionError> {
    let is_expired =
        |row: &SessionRow| row.state == SessionState::Live && now.since(row.renewed) > SESSION_MS;
    let rows = query::sessions(step)?;
    for mut row in rows.into_iter().filter(is_expired).take(ROWS_PER_TICK) {
        row.state = SessionState::Ended { at: now };
        put(step, &row);
    }
    Ok(())
}

/// Ends all sessions. This is called when a new epoch starts, because they all belong to an earlier one.
pub(crate) fn end_all(step: &mut Step<'_>) -> Result<(), StoreError> {
    for row in query::sessions(step)? {
        set_ended(step, row);
    }
    Ok(())
}

pub(crate) fn live(rows: &dyn Read, session: SessionId) -> Result<SessionRow, TransitionError> {
    query::session(rows, session)?
        .filter(|row| row.state == SessionState::Live)
        .ok_or_else(|| Rejection::SessionGone.into())
}

fn set_ended(step: &mut Step<'_>, mut row: SessionRow) {
    if row.state == SessionState::Live {
        row.state = SessionState::Ended {
            at: step.at.cluster_time,
        };
        put(step, &row);
    }
}

pub(crate) fn put(step: &mut Step<'_>, row: &SessionRow) {
    step.put(Column::Sessions, keys::session(row.session), row);
}

/// Returns the session that has claimed some background work, unless another gateway may take that work over.
pub(crate) fn claim_holder(
    rows: &dyn Read,
    claimed_by: Option<SessionId>,
) -> Result<Option<SessionRow>, StoreError> {
    let Some(session) = claimed_by else {
        return Ok(None);
    };
    let Some(row) = query::session(rows, session)?.filter(|it| it.state == SessionState::Live) else {
        return Ok(None);
    };
    // After a standalone store is killed, its old session stays live for a while alongside the new one.
    let is_successor =
        |it: &SessionRow| it.instance == 0 && it.gateway == row.gateway && it.session > session;
    let is_superseded = row.instance == 0 && query::sessions(rows)?.iter().any(is_successor);
    Ok((!is_superseded).then_some(row))
}
