//! Ends sessions that are no longer renewed, and cleans up ended sessions: their unfinished blobs are queued for
//! garbage collection, and their leases are closed.

use super::{Task, TaskAction, TaskContext};
use crate::error::Error;
use std::collections::BTreeSet;
use ullage_model::command::Command;
use ullage_model::fat::query;
use ullage_model::fat::rows::SessionState;
use ullage_model::ids::SessionId;
use ullage_model::reply::Reply;
use ullage_model::session;

/// Cleans up ended sessions one at a time, in bounded steps.
#[derive(Debug, Default)]
pub(super) struct EndedSessions {
    abandoned: BTreeSet<SessionId>,
    current: Option<SessionId>,
}

impl Task for EndedSessions {
    fn next(&mut self, context: &TaskContext<'_>) -> Result<TaskAction, Error> {
        if let Some(session) = self.current {
            return Ok(TaskAction::Step(Command::AbandonStep { session }));
        }
        let state = context.metad.stale();
        let now = query::cluster_time(&**state)?;
        let renewals = &context.leadership.renewals;
        let mut ended = BTreeSet::new();
        for row in query::sessions(&**state)? {
            let session = row.session;
            if row.state != SessionState::Live {
                renewals.forget(session);
                ended.insert(session);
            } else if renewals.expire_if_due(&row, now) {
                return Ok(TaskAction::Propose(Command::EndSession { session }));
            }
        }
        self.abandoned.retain(|session| ended.contains(session));
        for session in ended {
            if self.abandoned.contains(&session) {
                continue;
            }
            // Most sessions that ended under an earlier leader have already been cleaned up.
            if session::has_work(&**state, session)? {
                self.current = Some(session);
                return Ok(TaskAction::Step(Command::AbandonStep { session }));
            }
            self.abandoned.insert(session);
        }
        Ok(TaskAction::Idle)
    }

    fn handle_reply(&mut self, _context: &TaskContext<'_>, reply: Reply) -> bool {
        if !matches!(reply, Reply::Progress { more: true }) {
            self.abandoned.extend(self.current.take());
        }
        if matches!(reply, Reply::Refused(_)) {
            tracing::error!(?reply, "cannot clean up an ended session");
        }
        true
    }
}
