//! Keeps a change from being read before it could be acknowledged.
//!
//! If most disks of the only voter disappear during a commit, the change is applied although no mirror has it, and a rebuild from a mirror
//! would undo it. Raft cannot withhold the commit, because replacing the disks needs commits too. Objects are therefore unreadable in that
//! state, but only if such a change may exist.

use super::Metad;
use parking_lot::Mutex;
use ullage_protocol::metad::MetadError;

/// The clients' changes that may be in the log without having been acknowledged.
#[derive(Debug, Default)]
pub(super) struct PendingChanges(Mutex<Counts>);

#[derive(Debug, Default)]
struct Counts {
    started: u64,
    in_flight: u64,
    /// `started` when a change last ended without an acknowledgement. Any change that starts later follows it in the log.
    abandoned_at: u64,
    /// The highest number among the acknowledged changes. Everything before it in the log is protected too.
    acknowledged: u64,
}

/// A change, or a batch of them, that may be proposed. It is abandoned if it is merely dropped.
#[derive(Debug)]
pub(crate) struct PendingChange<'a> {
    metad: &'a Metad,
    number: u64,
    outcome: Outcome,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    Abandoned,
    Acknowledged,
    NotProposed,
}

impl Metad {
    /// Fails while a rebuild from the mirror could lose a change.
    pub(crate) fn begin_change(&self) -> Result<PendingChange<'_>, MetadError> {
        self.check_mirror(MetadError::Unavailable)?;
        let mut counts = self.pending_changes.0.lock();
        counts.started += 1;
        counts.in_flight += 1;
        Ok(PendingChange {
            metad: self,
            number: counts.started,
            outcome: Outcome::Abandoned,
        })
    }

    /// Sends a read of objects to the only voter, because no other node knows whether a mirror has the last change.
    pub(crate) fn redirect_to_sole_voter(&self) -> Result<(), MetadError> {
        match self.group.follows_sole_voter() {
            true => Err(self.not_leader().into()),
            false => Ok(()),
        }
    }

    /// Fails if a read that has just been evaluated may have seen a change that a rebuild from the mirror could lose.
    pub(crate) fn check_read_is_protected(&self) -> Result<(), MetadError> {
        let is_pending = {
            let counts = self.pending_changes.0.lock();
            counts.in_flight > 0 || (counts.abandoned_at > 0 && counts.abandoned_at >= counts.acknowledged)
        };
        match is_pending || self.recovery.has_unmirrored_start() {
            true => self.check_mirror(MetadError::Unavailable),
            false => Ok(()),
        }
    }

    /// Fails with `error` while a rebuild from the mirror could lose a change. That state may begin while the change is being
    /// committed, so callers check both before they propose it and before they acknowledge it.
    pub(crate) fn check_mirror(&self, error: fn(String) -> MetadError) -> Result<(), MetadError> {
        match self.recovery.is_mirror_ambiguous() {
            true => Err(error("too few disks are reachable for the metadata mirror; run `ullage admin status` for the next step".to_owned())),
            false => Ok(()),
        }
    }
}

impl PendingChange<'_> {
    /// Call this once the change has been applied. Fails if the client must not be told so.
    pub(crate) fn acknowledge(mut self) -> Result<(), MetadError> {
        self.metad.check_mirror(MetadError::Unknown)?;
        self.outcome = Outcome::Acknowledged;
        Ok(())
    }

    /// Call this if nothing was proposed after all.
    pub(crate) fn cancel(mut self) {
        self.outcome = Outcome::NotProposed;
    }
}

impl Drop for PendingChange<'_> {
    fn drop(&mut self) {
        let mut counts = self.metad.pending_changes.0.lock();
        counts.in_flight -= 1;
        match self.outcome {
            Outcome::Abandoned => counts.abandoned_at = counts.started,
            Outcome::Acknowledged => counts.acknowledged = counts.acknowledged.max(self.number),
            Outcome::NotProposed => {}
        }
    }
}
