//! The console sessions that were signed out. A session is stored only in its cookie, so gateways need this
//! record to reject a copy of that cookie.
//!
//! Each user or role has one row of bounded size. When it overflows, its oldest session is replaced by a
//! cutoff time. A sign-out is therefore never forgotten, and an overflow ends only that user's older
//! sessions. Rows can be merged repeatedly and in any order, which makes retries safe.

use super::{entities, keys};
use crate::cluster_time::WallTime;
use crate::codec::versioned;
use crate::ids::UserId;
use crate::namespace::rows::ROOT_USER;
use crate::reply::Reply;
use crate::step::{ReadRows, Step, TransitionError};
use crate::store::{Column, Read, StoreError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Limits a row to about 4 KiB.
const SESSIONS_MAX: usize = 256;

/// The start time and the random ID of a console session.
pub type ConsoleSessionId = (WallTime, u64);

/// The signed-out sessions of one user or role.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignOutsRow {
    /// All sessions that began before this time have ended.
    cutoff: WallTime,
    sessions: BTreeSet<ConsoleSessionId>,
}

versioned!(SignOutsRow);

impl SignOutsRow {
    pub fn insert(&mut self, session: ConsoleSessionId) {
        self.sessions.insert(session);
        if self.sessions.len() > SESSIONS_MAX
            && let Some((began, _)) = self.sessions.pop_first()
        {
            self.cutoff = self.cutoff.max(began.plus(1));
        }
    }

    pub fn merge(&mut self, other: &Self) {
        self.cutoff = self.cutoff.max(other.cutoff);
        for session in &other.sessions {
            self.insert(*session);
        }
    }

    #[must_use]
    pub fn contains(&self, session: ConsoleSessionId) -> bool {
        session.0 < self.cutoff || self.sessions.contains(&session)
    }

    /// Returns the session that began last.
    #[must_use]
    pub fn newest(&self) -> Option<ConsoleSessionId> {
        self.sessions.last().copied()
    }
}

/// Ignores a user that has been deleted, because all its sessions have ended.
pub(crate) fn record(step: &mut Step<'_>, user: UserId, new: &SignOutsRow) -> Result<Reply, TransitionError> {
    if user == ROOT_USER || entities::exists(step, user)? {
        let mut row = load(step, user)?.unwrap_or_default();
        row.merge(new);
        step.put(Column::Users, keys::sign_outs(user), &row);
    }
    Ok(Reply::Done)
}

pub(crate) fn load(rows: &dyn Read, user: UserId) -> Result<Option<SignOutsRow>, StoreError> {
    rows.row(Column::Users, &keys::sign_outs(user))
}
