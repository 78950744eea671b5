//! Runs lifecycle rules between all other commands. `fat/lifecycle/random.rs` checks that they do exactly the
//! work that is due.

use super::key_name;
use crate::cluster::{Cluster, ROOT};
use crate::support::class;
use proptest::prelude::{Strategy, any, prop, prop_oneof};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::rows::ClassRow;
use ullage_model::namespace::lifecycle::{
    ActionTime, BucketLifecycle, Day, Expiration, Filter, LifecycleCommand, Noncurrent, Rule, SmallObjects,
};
use ullage_model::namespace::outbox::is_pending;
use ullage_model::namespace::rows::VersionEntry;
use ullage_model::reply::Reply;

/// The target class of transitions.
const COLD: &str = "COLD";
/// A lifecycle day that is about as long as a tick.
const DAY: Day = Day(2000);

#[derive(Clone, Debug)]
pub enum Action {
    /// Sets the rules. An empty list deletes them.
    Configure(Vec<Rule>),
    /// Advances time by this many milliseconds, then lets the leader take up to three steps.
    Work(u64),
}

pub fn action() -> impl Strategy<Value = Action> {
    prop_oneof![
        1 => rules(),
        5 => (1..2 * DAY.0).prop_map(Action::Work),
    ]
}

pub fn rules() -> impl Strategy<Value = Action> {
    prop::collection::vec(rule(), 0..4).prop_map(Action::Configure)
}

fn rule() -> impl Strategy<Value = Rule> {
    let days = || prop::option::of(1..4_u32);
    let key = prop::option::weighted(0.3, any::<u8>());
    (key, [days(), days(), days(), days(), days()]).prop_map(
        |(key, [expire, transition, noncurrent, newer, abort_days])| Rule {
            enabled: true,
            filter: Filter {
                prefix: key.map(key_name),
                ..Filter::default()
            },
            expiration: expire.map(|days| Expiration::At(ActionTime::Days(2 * days))),
            transitions: Vec::from_iter(transition.map(|days| (ActionTime::Days(days), COLD.to_owned()))),
            noncurrent_expiration: noncurrent.map(|days| Noncurrent {
                days: Some(days),
                newer,
            }),
            abort_days,
            ..Rule::default()
        },
    )
}

impl Cluster {
    pub(super) fn add_cold_class(&mut self) {
        let row = ClassRow {
            name: COLD.to_owned(),
            ..class(2, 0)
        };
        assert_eq!(
            self.world.decide(&Command::SetClassBounds((&row).into())),
            Reply::Done
        );
    }

    pub(super) fn act_on_lifecycle(&mut self, at: usize, action: &Action) {
        match action {
            Action::Configure(rules) => {
                let rules = (!rules.is_empty()).then(|| BucketLifecycle {
                    rules: rules.clone(),
                    small_objects: SmallObjects::ByClass,
                });
                let configure = LifecycleCommand::Configure {
                    actor: ROOT,
                    bucket: self.bucket,
                    rules,
                    now: self.now(),
                };
                self.try_submit(at, SessionCommand::Lifecycle(Box::new(configure)));
            }
            Action::Work(ms) => {
                self.tick(*ms);
                for _ in 0..3 {
                    self.take_lifecycle_step();
                }
            }
        }
    }

    /// Runs all lifecycle work that is due.
    pub(in crate::cluster) fn finish_lifecycle(&mut self) {
        assert!(
            (0..1000).any(|_| !self.take_lifecycle_step()),
            "lifecycle work did not finish"
        );
    }

    /// Returns whether a step was due. Checks that the step does not touch versions whose replication is
    /// pending.
    fn take_lifecycle_step(&mut self) -> bool {
        let Some(step) = self.features.planner.next(&self.world.rows, DAY).unwrap() else {
            return false;
        };
        let before = self.all_versions();
        assert_eq!(self.world.decide(&Command::Lifecycle(step)), Reply::Done);
        let after = self.all_versions();
        for (version_key, entry) in &before {
            if matches!(entry, VersionEntry::Object(row) if is_pending(&row.metadata)) {
                assert_eq!(after.get(version_key), Some(entry));
            }
        }
        self.note_aborted_uploads();
        true
    }
}
