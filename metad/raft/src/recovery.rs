//! The points at which a group hands over to the code that protects and restores its replica. The group knows nothing about
//! mirrors, backups or vendors.

use super::bootstrap::RestoredState;
use super::core::Core;
use super::health::Health;
use super::types::StoredMembership;
use futures::future::BoxFuture;
use std::fmt::Debug;
use std::path::Path;
use std::sync::{Arc, Weak};
use ullage_metad_store::{DataDirectory, Error, Identity, LogDatabase, States};

pub trait Recovery: Debug + Send + Sync {
    /// Opens the other copies of the log, if there can be any, before Raft reads it. It blocks.
    fn open_mirror(
        &self,
        data: &DataDirectory,
        log: &LogDatabase,
        health: Health,
    ) -> Result<Option<Arc<dyn LogMirror>>, Error>;

    /// Returns the state of a recovery or of an accepted restore, if this node is to found a group from one. It is called once, before
    /// Raft starts.
    fn first_state<'a>(
        &'a self,
        opened: OpenedReplica<'a>,
    ) -> BoxFuture<'a, Result<Option<RestoredState>, Error>>;
}

/// Copies of the log that are written together with it.
pub trait LogMirror: Send + Sync {
    /// Makes everything in `log` durable, there and in all copies that remain current. It blocks.
    fn sync(&self, log: &LogDatabase) -> Result<(), Error>;

    /// Drops all copies before the log is truncated or replaced by a snapshot. Only another leader causes that. It blocks.
    fn invalidate(&self) -> Result<(), Error>;

    /// Maintains the copies until the future is dropped.
    fn maintain(self: Arc<Self>, replica: RunningReplica) -> BoxFuture<'static, ()>;
}

/// A replica whose Raft has not started yet.
pub struct OpenedReplica<'a> {
    pub data: &'a Path,
    /// It has neither a log entry nor a state.
    pub is_empty: bool,
    pub states: &'a Arc<States>,
}

/// What a background task may know of the running replica.
#[derive(Clone)]
pub struct RunningReplica {
    pub(super) core: Arc<Core>,
    pub log: Weak<LogDatabase>,
}

impl RunningReplica {
    /// Whether Raft is running, and no damage has been found.
    #[must_use]
    pub fn is_sound(&self) -> bool {
        self.core.is_running() && self.core.health.reason().is_none()
    }

    #[must_use]
    pub fn leads(&self) -> bool {
        self.core.leads()
    }

    #[must_use]
    pub fn identity(&self) -> Identity {
        self.core.me.identity()
    }

    #[must_use]
    pub fn states(&self) -> &States {
        &self.core.states
    }

    /// Returns the permanent cluster id and the founding time of the incarnation, or `None` until the group has a state and voters.
    #[must_use]
    pub fn origin(&self) -> Option<(u128, u64)> {
        self.core
            .origin()
            .filter(|_| self.core.membership().voter_ids().next().is_some())
    }

    /// Whether this node is the only voter in a configuration of the newest or the committed membership. Once a membership of several
    /// voters is committed, a majority of them has the whole log.
    #[must_use]
    pub fn may_be_sole_voter(&self) -> bool {
        let is_alone_in = |membership: &StoredMembership| {
            membership
                .get_joint_config()
                .iter()
                .any(|voters| voters.iter().eq([&self.core.me.node]))
        };
        let (newest, committed) = self.core.memberships();
        is_alone_in(&newest) || is_alone_in(&committed)
    }
}
