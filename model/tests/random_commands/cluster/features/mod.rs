//! Mixes the commands of format level 6 with all other commands. Each file in this directory has one
//! feature's actions, their generator, and the invariants to check.

pub mod admin;
mod edits;
mod keks;
mod lifecycle;
mod locks;
mod outbox;

use super::{Cluster, KEYS, pick};
use proptest::prelude::{Strategy, prop_oneof};
use std::collections::BTreeMap;
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::VersionId;
use ullage_model::namespace::lifecycle::StepPlanner;
use ullage_model::namespace::rows::{VersionEntry, VersionRow};
use ullage_model::query::{self, Query, QueryResponse};
use ullage_model::reply::Reply;

/// An action of one feature.
#[derive(Clone, Debug)]
pub enum Feature {
    Edit(edits::Action),
    Kek(keks::Action),
    Lifecycle(lifecycle::Action),
    Lock(locks::Action),
    Outbox(outbox::Action),
}

pub fn feature() -> impl Strategy<Value = Feature> {
    prop_oneof![
        edits::action().prop_map(Feature::Edit),
        keks::action().prop_map(Feature::Kek),
        lifecycle::action().prop_map(Feature::Lifecycle),
        locks::action().prop_map(Feature::Lock),
        outbox::action().prop_map(Feature::Outbox),
    ]
}

/// Generates the action that sets lifecycle rules.
pub fn lifecycle_rules() -> impl Strategy<Value = Feature> {
    lifecycle::rules().prop_map(Feature::Lifecycle)
}

/// The test's own state for each feature.
#[derive(Debug, Default)]
pub(super) struct Features {
    rotations: u64,
    planner: StepPlanner,
    locks: locks::Locks,
    outbox: outbox::Outbox,
    /// The versions as of the last check.
    versions: Versions,
}

/// The bucket's versions and delete markers, by key number and version id.
type Versions = BTreeMap<(u8, VersionId), VersionEntry>;

fn key_name(key: u8) -> String {
    format!("key-{}", key % KEYS)
}

impl Cluster {
    /// Raises the format level to the newest, and creates the KEK, class and targets that an operator would
    /// provide. A bucket with object lock does not support renaming or appending.
    pub fn enable_features(&mut self, with_lock: bool) {
        self.raise_format();
        self.close_ledgers(0);
        self.add_first_kek();
        self.add_cold_class();
        self.add_targets();
        if with_lock {
            self.set_versioning(0, true);
            self.act_on_locks(0, &locks::Action::Configure(None));
        }
    }

    pub(super) fn use_feature(&mut self, at: usize, feature: &Feature) {
        match feature {
            Feature::Edit(action) => self.edit(at, action),
            Feature::Kek(action) => self.act_on_keks(at, action),
            Feature::Lifecycle(action) => self.act_on_lifecycle(at, action),
            Feature::Lock(action) => self.act_on_locks(at, action),
            Feature::Outbox(action) => self.act_on_outbox(at, action),
        }
    }

    /// Checks the invariants that must hold after an action of any format level.
    pub fn check_features(&mut self) {
        let now = self.all_versions();
        let before = std::mem::take(&mut self.features.versions);
        self.check_locks(&now);
        self.check_outbox(&before, &now);
        self.check_keks();
        self.features.versions = now;
    }

    /// Waits for all retention periods to end and removes rules and legal holds, so that everything can be
    /// deleted.
    pub fn end_features(&mut self) {
        self.world.advance_time(DAY_MS);
        let session = self.world.session();
        self.add_gateway(session);
        let at = self.gateways.len() - 1;
        self.finish_rotation(at);
        self.finish_lifecycle();
        self.check_features();
        self.end_outbox(at);
        self.remove_legal_holds(at);
        self.act_on_lifecycle(at, &lifecycle::Action::Configure(Vec::new()));
    }

    fn all_versions(&self) -> Versions {
        let versions_of = |key| {
            self.versions(key)
                .into_iter()
                .map(move |entry| ((key, entry.version()), entry))
        };
        (0..KEYS).flat_map(versions_of).collect()
    }

    /// Returns one of the versions that are not delete markers, with its key number.
    fn pick_object(&self, number: u8) -> Option<(u8, VersionRow)> {
        let objects = self
            .all_versions()
            .into_iter()
            .filter_map(|((key, _), entry)| match entry {
                VersionEntry::Object(row) => Some((key, *row)),
                VersionEntry::DeleteMarker(_) => None,
            });
        let mut objects: Vec<_> = objects.collect();
        pick(&objects, number).map(|at| objects.swap_remove(at))
    }

    /// Submits a command and refreshes the bucket's settings version. Returns whether the command was
    /// accepted.
    fn try_submit(&mut self, at: usize, command: SessionCommand) -> bool {
        let reply = self.submit(at, command);
        self.bucket = self.bucket_ref(self.bucket.bucket);
        !matches!(reply, Reply::Refused(_))
    }

    fn run_query(&self, request: &Query) -> QueryResponse {
        query::evaluate(&self.world.rows, request).unwrap()
    }
}
