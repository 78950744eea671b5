//! Object lock: a locked version never goes, by whichever command. What is locked is noted here from the commands that were
//! taken, and never read from the rows. `Action::Settle` is the clock that jumps ahead.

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
    /// Enables object lock, maybe with a default retention of a day.
    Configure(Option<Mode>),
    /// Sets a retention of so many ms, or takes it away.
    Retain {
        object: u8,
        wanted: Option<(Mode, u64)>,
        bypass: bool,
    },
    Hold {
        object: u8,
        is_on: bool,
    },
    /// Deletes a version for good.
    Delete {
        object: u8,
        bypass: bool,
    },
}

pub fn action() -> impl Strategy<Value = Action> {
    let mode = || prop_oneof![Just(Mode::Governance), Just(Mode::Compliance)];
    let wanted = prop::option::weighted(0.8, (mode(), 1..2 * CLUSTER_TIME_LAG_MS));
    prop_oneof![
        1 => prop::option::of(mode()).prop_map(Action::Configure),
        4 => (any::<(u8, bool)>(), wanted).prop_map(|((object, bypass), wanted)| {
            Action::Retain { object, wanted, bypass }
        }),
        2 => any::<(u8, bool)>().prop_map(|(object, is_on)| Action::Hold { object, is_on }),
        2 => any::<(u8, bool)>().prop_map(|(object, bypass)| Action::Delete { object, bypass }),
    ]
}

/// What the store has promised.
#[derive(Debug, Default)]
pub(super) struct Locks {
    default: Option<Mode>,
    /// Of every version that is no delete marker.
    promises: BTreeMap<(u8, VersionId), Promise>,
}

#[derive(Clone, Copy, Debug)]
struct Promise {
    name: VersionName,
    is_held: bool,
    term: Option<Term>,
}

/// A retention, which lasts until both clocks have reached its end.
#[derive(Clone, Copy, Debug)]
struct Term {
    mode: Mode,
    wall: WallTime,
    cluster: ClusterTime,
}

impl Cluster {
    pub(super) fn act_on_locks(&mut self, at: usize, action: &Action) {
        let places: Vec<_> = self.features.locks.promises.keys().copied().collect();
        let place = |object| crate::cluster::pick(&places, object).map(|at| places[at]);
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
                if self.is_taken(at, SessionCommand::Lock(configure)) {
                    self.features.locks.default = default;
                }
            }
            Action::Retain {
                object,
                wanted,
                bypass,
            } => {
                if let Some(place) = place(object) {
                    self.retain(at, place, wanted.map(|(mode, ms)| self.term(mode, ms)), bypass);
                }
            }
            Action::Hold { object, is_on } => {
                if let Some(place) = place(object)
                    && self.change_lock(at, place, LockChange::LegalHold(is_on))
                {
                    self.promise(place).is_held = is_on;
                }
            }
            Action::Delete { object, bypass } => {
                if let Some(place) = place(object) {
                    self.delete_for_good(at, place, bypass);
                }
            }
        }
    }

    /// What has gone was free to go; what is new has the default retention.
    pub(super) fn check_locks(&mut self, versions: &Versions) {
        let mut before = std::mem::take(&mut self.features.locks.promises);
        let term = self.features.locks.default.map(|mode| self.term(mode, DAY_MS));
        for (place, entry) in versions {
            if let VersionEntry::Object(row) = entry {
                let new = Promise {
                    name: row.name(),
                    is_held: false,
                    term,
                };
                self.features
                    .locks
                    .promises
                    .insert(*place, before.remove(place).unwrap_or(new));
            }
        }
        for gone in before.values() {
            let is_locked = gone.is_held || gone.term.is_some_and(|term| self.lasts(term));
            assert!(!is_locked, "a locked version has gone: {gone:?}");
        }
    }

    pub(super) fn lift_holds(&mut self, at: usize) {
        for (place, promise) in self.features.locks.promises.clone() {
            if promise.is_held {
                assert!(self.change_lock(at, place, LockChange::LegalHold(false)));
            }
        }
    }

    fn retain(&mut self, at: usize, place: (u8, VersionId), mut wanted: Option<Term>, bypass: bool) {
        let retention = wanted.map(|term| Retention::new(term.mode, term.wall));
        let removal = Removal {
            now: self.now(),
            bypass,
        };
        if !self.change_lock(at, place, LockChange::Retention(retention, removal)) {
            return;
        }
        let before = self.promise(place).term;
        match (before.filter(|term| self.lasts(*term)), &mut wanted) {
            (Some(old), Some(new)) if new.mode == old.mode && new.wall >= old.wall => {
                new.cluster = new.cluster.max(old.cluster)
            }
            (Some(old), new) => assert!(bypass && old.mode == Mode::Governance, "{old:?} became {new:?}"),
            (None, _) => {}
        }
        self.promise(place).term = wanted;
    }

    fn delete_for_good(&mut self, at: usize, place: (u8, VersionId), bypass: bool) {
        let name = self.promise(place).name;
        let command = match self.deletion(place.0, Some(name)) {
            SessionCommand::DeleteObject(delete) if bypass => {
                SessionCommand::Lock(LockCommand::DeleteBypassing(delete))
            }
            plain => plain,
        };
        if self.is_taken(at, command) && bypass {
            self.promise(place)
                .term
                .take_if(|term| term.mode == Mode::Governance);
        }
    }

    fn change_lock(&mut self, at: usize, place: (u8, VersionId), change: LockChange) -> bool {
        let change = ChangeLock {
            actor: ROOT,
            bucket: self.bucket,
            key: key_name(place.0),
            version: Some(self.promise(place).name),
            seen: None,
            change,
        };
        self.is_taken(at, SessionCommand::Lock(LockCommand::Change(change)))
    }

    fn promise(&mut self, place: (u8, VersionId)) -> &mut Promise {
        self.features.locks.promises.get_mut(&place).unwrap()
    }

    /// One of `ms` from now on.
    fn term(&self, mode: Mode, ms: u64) -> Term {
        Term {
            mode,
            wall: WallTime(self.now().0 + ms),
            cluster: self.world.now().plus(ms.saturating_sub(CLUSTER_TIME_LAG_MS)),
        }
    }

    fn lasts(&self, term: Term) -> bool {
        self.now() < term.wall || self.world.now() < term.cluster
    }
}
