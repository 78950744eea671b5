//! The points at which a group hands over to the code that protects and restores its replica. The group knows nothing about
//! mirrors, backups or vendors.

use super::bootstrap::RestoredState;
use super::core::Core;
use super::health::Health;
use super::link::Link;
use super::types::StoredMembership;
use futures::future::BoxFuture;
use std::fmt::Debug;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use ullage_metad_store::{Budget, DataDirectory, Error, Identity, LogDatabase, States};
use ullage_model::cluster_time::WallTime;

pub trait Recovery: Debug + Send + Sync {
    /// Opens the other copies of the log, if there can be any, before Raft reads it. It blocks.
    fn open_mirror(
        &self,
        data: &DataDirectory,
        log: &LogDatabase,
        health: Health,
    ) -> Result<Option<Arc<dyn LogMirror>>, Error>;

    /// Decides from which state the group starts. It is called once, before Raft starts.
    fn first_state<'a>(&'a self, opened: OpenedReplica<'a>) -> BoxFuture<'a, Result<FirstState, Error>>;

    /// Whether this empty node must neither create nor join a group for now.
    fn is_withdrawn(&self) -> bool;

    /// Returns the time at which the next restore would stop, which this node reports to the leader.
    fn restore_until(&self) -> Option<WallTime>;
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
    pub address: &'a str,
    /// The addresses of the initial members. `None` in a group without a network.
    pub peers: Option<&'a [String]>,
    pub states: &'a Arc<States>,
    pub budget: &'a Budget,
}

#[derive(Debug, Default)]
pub enum FirstState {
    /// The replica's own state, or that of the group that it joins or creates.
    #[default]
    Own,
    Restored(Box<RestoredState>),
    /// The backup at this place does not exist. The node must not create a group without it, but may join one.
    Missing(PathBuf),
    /// The state can be loaded only once the node is listening.
    Later(Box<dyn LateRestore>),
}

/// A restore that needs the network.
pub trait LateRestore: Debug + Send + Sync {
    /// Whether the operator has confirmed that peers which do not respond are lost.
    fn allows_absent_peers(&self) -> bool;

    fn run<'a>(
        &'a self,
        states: &'a Arc<States>,
        link: &'a Link,
        absent_peers: &'a [String],
    ) -> BoxFuture<'a, Result<RestoredState, Error>>;

    /// Returns the error with which the restore fails for `reason`.
    fn error(&self, reason: String) -> Error;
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
