//! Object lock: no command may delete a locked version. The test tracks locks from the accepted commands and
//! never reads them from the rows. `Action::CloseLedgers` makes the wall clock jump ahead.

use super::{Versions, key_name};
use crate::cluster::{Cluster, ROOT};
use proptest::prelude::{Just, Strategy, any, prop, prop_oneof};
use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::{VersionId, VersionName};
use ullage_model::namespace::lock::{
    BucketLock, CLUSTER_TIME_LAG_MS, ChangeLock, LockChange, LockCommand, Period, Removal, Retention,
};
use ullage_model::namespace::rows::VersionEntry;
use ullage_model::retention::Mode;

#[derive(Clone, Debug)]
pub enum Action {
    /// Enables object lock, optionally with a default retention of one day.
    Configure(Option<Mode>),
    /// Sets a retention of this many milliseconds, or removes the retention.
    Retain {
        object: u8,
        requested: Option<(Mode, u64)>,
        bypass: bool,
    },
    Hold {
        object: u8,
        is_on: bool,
    },
    /// Permanently deletes a version.
    Delete {
        object: u8,
        bypass: bool,
    },
}

pub fn action() -> impl Strategy<Value = Action> {
    let mode = || prop_oneof![Just(Mode::Governance), Just(Mode::Compliance)];
    let requested = prop::option::weighted(0.8, (mode(), 1..2 * CLUSTER_TIME_LAG_MS));
    prop_oneof![
        1 => prop::option::of(mode()).prop_map(Action::Configure),
        4 => (any::<(u8, bool)>(), requested).prop_map(|((object, bypass), requested)| {
            Action::Retain { object, requested, bypass }
        }),
        2 => any::<(u8, bool)>().prop_map(|(object, is_on)| Action::Hold { object, is_on }),
        2 => any::<(u8, bool)>().prop_map(|(object, bypass)| Action::Delete { object, bypass }),
    ]
}

/// The locks that the store must enforce.
#[derive(Debug, Default)]
pub(super) struct Locks {
    default: Option<Mode>,
    /// One entry for every version that is not a delete marker.
    expected: BTreeMap<(u8, VersionId), ExpectedLock>,
}

#[derive(Clone, Copy, Debug)]
struct ExpectedLock {
    name: VersionName,
    is_held: bool,
    term: Option<RetentionTerm>,
}

/// A retention, which lasts until both the wall clock and cluster time have reached its end.
#[derive(Clone, Copy, Debug)]
struct RetentionTerm {
    mode: Mode,
    wall: WallTime,
    cluster: ClusterTime,
}

impl Cluster {
    pub(super) fn act_on_locks(&mut self, at: usize, action: &Action) {
        let version_keys: Vec<_> = self.features.locks.expected.keys().copied().collect();
        let version_key = |object| crate::cluster::pick(&version_keys, object).map(|at| version_keys[at]);
        match *action {
            Action::Configure(default) => {
                let lock = BucketLock {
                    default: default.map(|mode| (mode, Period::Days(1))),
                };
                let configure = LockCommand::Configure {
                    actor: ROOT,
                    bucket: self.bucket,
                    lock,
                };
                if self.try_submit(at, SessionCommand::Lock(configure)) {
                    self.features.locks.default = default;
                }
            }
            Action::Retain {
                object,
                requested,
                bypass,
            } => {
                if let Some(version_key) = version_key(object) {
                    self.retain(
                        at,
                        version_key,
                        requested.map(|(mode, ms)| self.term(mode, ms)),
                        bypass,
                    );
                }
            }
            Action::Hold { object, is_on } => {
                if let Some(version_key) = version_key(object)
                    && self.change_lock(at, version_key, LockChange::LegalHold(is_on))
                {
                    self.expected_lock(version_key).is_held = is_on;
                }
            }
            Action::Delete { object, bypass } => {
                if let Some(version_key) = version_key(object) {
                    self.delete_permanently(at, version_key, bypass);
                }
            }
        }
    }

    /// Checks that no deleted version was locked, and records the default retention for new versions.
    pub(super) fn check_locks(&mut self, versions: &Versions) {
        let mut before = std::mem::take(&mut self.features.locks.expected);
        let term = self.features.locks.default.map(|mode| self.term(mode, DAY_MS));
        for (version_key, entry) in versions {
            if let VersionEntry::Object(row) = entry {
                let new = ExpectedLock {
                    name: row.name(),
                    is_held: false,
                    term,
                };
                self.features
                    .locks
                    .expected
                    .insert(*version_key, before.remove(version_key).unwrap_or(new));
            }
        }
        for deleted in before.values() {
            let is_locked = deleted.is_held || deleted.term.is_some_and(|term| self.is_in_force(term));
            assert!(!is_locked, "a locked version was deleted: {deleted:?}");
        }
    }

    pub(super) fn remove_legal_holds(&mut self, at: usize) {
        for (version_key, expected_lock) in self.features.locks.expected.clone() {
            if expected_lock.is_held {
                assert!(self.change_lock(at, version_key, LockChange::LegalHold(false)));
            }
        }
    }

    fn retain(
        &mut self,
        at: usize,
        version_key: (u8, VersionId),
        mut requested: Option<RetentionTerm>,
        bypass: bool,
    ) {
        let retention = requested.map(|term| Retention::new(term.mode, term.wall));
        let removal = Removal {
            now: self.now(),
            bypass,
        };
        if !self.change_lock(at, version_key, LockChange::Retention(retention, removal)) {
            return;
        }
        let before = self.expected_lock(version_key).term;
        match (before.filter(|term| self.is_in_force(*term)), &mut requested) {
            (Some(old), Some(new)) if new.mode == old.mode && new.wall >= old.wall => {
                new.cluster = new.cluster.max(old.cluster)
            }
            (Some(old), new) => assert!(
                bypass && old.mode == Mode::Governance,
                "retention {old:?} was changed to {new:?} without a valid bypass"
            ),
            (None, _) => {}
        }
        self.expected_lock(version_key).term = requested;
    }

    fn delete_permanently(&mut self, at: usize, version_key: (u8, VersionId), bypass: bool) {
        let name = self.expected_lock(version_key).name;
        let command = match self.deletion(version_key.0, Some(name)) {
            SessionCommand::DeleteObject(delete) if bypass => {
                SessionCommand::Lock(LockCommand::DeleteBypassing(delete))
            }
            plain => plain,
        };
        if self.try_submit(at, command) && bypass {
            self.expected_lock(version_key)
                .term
                .take_if(|term| term.mode == Mode::Governance);
        }
    }

    fn change_lock(&mut self, at: usize, version_key: (u8, VersionId), change: LockChange) -> bool {
        let change = ChangeLock {
            actor: ROOT,
            bucket: self.bucket,
            key: key_name(version_key.0),
            version: Some(self.expected_lock(version_key).name),
            seen: None,
            change,
        };
        self.try_submit(at, SessionCommand::Lock(LockCommand::Change(change)))
    }

    fn expected_lock(&mut self, version_key: (u8, VersionId)) -> &mut ExpectedLock {
        self.features.locks.expected.get_mut(&version_key).unwrap()
    }

    /// Returns a retention that ends `ms` from now.
    fn term(&self, mode: Mode, ms: u64) -> RetentionTerm {
        RetentionTerm {
            mode,
            wall: WallTime(self.now().0 + ms),
            cluster: self.world.now().plus(ms.saturating_sub(CLUSTER_TIME_LAG_MS)),
        }
    }

    fn is_in_force(&self, term: RetentionTerm) -> bool {
        self.now() < term.wall || self.world.now() < term.cluster
    }
}
