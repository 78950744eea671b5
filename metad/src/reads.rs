//! Linearizable reads: provides a state that includes every write that was acknowledged before the read
//! began.

use crate::error::Error;
use crate::raft::Group;
use crate::store::OpenState;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Serves reads of one group's state.
#[derive(Clone, Debug)]
pub struct Reads {
    group: Arc<Group>,
    timeout: Duration,
    /// The term in which this node, as leader and only voter, had a read confirmed. Since then it has applied
    /// every write before acknowledging it. 0 is never a leader's term.
    sole_leader_term: Arc<AtomicU64>,
}

impl Reads {
    /// Each read waits at most `timeout` for its confirmation.
    #[must_use]
    pub fn new(group: Arc<Group>, timeout: Duration) -> Self {
        Self {
            group,
            timeout,
            sole_leader_term: Arc::default(),
        }
    }

    /// Returns the state with every write applied that was acknowledged before this call. Read rows that must
    /// be consistent with each other from one `snapshot()` of it. A follower gets the read index from the
    /// leader and then serves the read locally.
    ///
    /// In a single-node group, a write is applied before it is acknowledged. The current state is therefore
    /// sufficient, once a first read has seen everything that was acknowledged before this node became the
    /// leader. In a larger group, the leader confirms its leadership in one round for all waiting reads.
    ///
    /// # Errors
    /// [`Error::NotLeader`], [`Error::LeaderNotReady`], [`Error::ReadUnconfirmed`] or [`Error::Overloaded`].
    pub async fn linearizable(&self) -> Result<Arc<OpenState>, Error> {
        let sole_term = self.term_as_sole_leader();
        if sole_term.is_none_or(|term| self.sole_leader_term.load(Ordering::Acquire) != term) {
            let index = self.group.read_index(self.timeout).await?;
            self.group.wait_applied(index, self.timeout).await?;
            if let Some(term) = sole_term.filter(|term| self.term_as_sole_leader() == Some(*term)) {
                self.sole_leader_term.store(term, Ordering::Release);
            }
        }
        Ok(self.group.state())
    }

    /// Returns the local state, which may be arbitrarily stale. Use it for status pages, and for values that
    /// `decide` checks again.
    #[must_use]
    pub fn stale(&self) -> Arc<OpenState> {
        self.group.state()
    }

    fn term_as_sole_leader(&self) -> Option<u64> {
        self.group
            .leader_term()
            .filter(|_| self.group.is_sole_voter_and_leader())
    }
}
