//! The last renewal of each session, which is not committed while the session is idle.
//!
//! A new leader does not know the renewals that its predecessor has confirmed, so every session's TTL starts again with the term.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, MonotonicTime};
use ullage_model::fat::rows::SessionRow;
use ullage_model::ids::SessionId;
use ullage_model::limits::SESSION_MS;

#[derive(Debug)]
pub(crate) struct Renewals {
    term_started: ClusterTime,
    sessions: Mutex<BTreeMap<SessionId, Renewal>>,
}

#[derive(Debug, Default)]
struct Renewal {
    at: ClusterTime,
    contact: MonotonicTime,
    /// `EndSession` may be in flight, so no further renewal can be confirmed.
    is_expired: bool,
}

impl Renewals {
    pub(crate) fn new(term_started: ClusterTime) -> Self {
        Self {
            term_started,
            sessions: Mutex::default(),
        }
    }

    /// Returns false if the session has expired.
    pub(crate) fn renew(&self, session: SessionId, now: ClusterTime, contact: MonotonicTime) -> bool {
        let mut sessions = self.sessions.lock();
        let renewal = sessions.entry(session).or_default();
        renewal.at = renewal.at.max(now);
        renewal.contact = contact;
        !renewal.is_expired
    }

    /// Returns when this leader last renewed the session, or the clock's origin if it never has.
    pub(crate) fn last_contact(&self, session: SessionId) -> MonotonicTime {
        let sessions = self.sessions.lock();
        sessions.get(&session).map(|it| it.contact).unwrap_or_default()
    }

    /// Returns the time from which the session's TTL counts.
    pub(crate) fn last(&self, row: &SessionRow) -> ClusterTime {
        let at = self.sessions.lock().get(&row.session).map(|renewal| renewal.at);
        self.ttl_start(row, at.unwrap_or_default())
    }

    /// Returns whether the session has expired, which is final.
    pub(crate) fn expire_if_due(&self, row: &SessionRow, now: ClusterTime) -> bool {
        let mut sessions = self.sessions.lock();
        let renewal = sessions.entry(row.session).or_default();
        renewal.is_expired |= now.since(self.ttl_start(row, renewal.at)) > SESSION_MS;
        renewal.is_expired
    }

    pub(crate) fn forget(&self, ended: SessionId) {
        self.sessions.lock().remove(&ended);
    }

    fn ttl_start(&self, row: &SessionRow, renewed: ClusterTime) -> ClusterTime {
        renewed.max(row.renewed).max(self.term_started)
    }
}
