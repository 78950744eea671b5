//! Compares random writes, rules and time steps with a simple reference model of the rules that has no queue.
//! Each step may do only what the model considers due, and nothing may be due when the leader is idle.

use super::{HOUR_MS, ROOT, Store, rule, wrapped_key};
use crate::support::{blob, sealed};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::{Digest, VersionId, VersionName};
use ullage_model::namespace::lifecycle::{ActionTime, Expiration, Noncurrent, Rule, StepPlanner};
use ullage_model::namespace::lock::LockChange;
use ullage_model::namespace::request::{Body, SetObjectTags};
use ullage_model::namespace::rows::{Metadata, VersionEntry, Versioning};
use ullage_model::units::stored_bytes;
use ullage_model_test_utils::invariants;

const KEYS: [&str; 3] = ["a/1", "a/2", "b"];

/// A version in the reference model. A version without a class is a delete marker.
#[derive(Clone, Debug)]
struct ModelVersion {
    id: VersionId,
    name: VersionName,
    modified_ms: u64,
    bytes: u64,
    class: Option<String>,
    is_tagged: bool,
    has_legal_hold: bool,
}

fn model_versions(store: &Store, key: &str) -> Vec<ModelVersion> {
    let convert = |entry| match entry {
        VersionEntry::Object(row) => ModelVersion {
            id: row.version,
            name: row.name(),
            modified_ms: row.modified.0,
            bytes: row.bytes,
            is_tagged: !row.metadata.tags.is_empty(),
            has_legal_hold: row.metadata.extras().legal_hold == Some(true),
            class: Some(row.class),
        },
        VersionEntry::DeleteMarker(row) => ModelVersion {
            id: row.version,
            name: row.name(),
            modified_ms: row.modified.0,
            bytes: 0,
            class: None,
            is_tagged: false,
            has_legal_hold: false,
        },
    };
    store.versions(key).into_iter().map(convert).collect()
}

struct RandomRun {
    store: Store,
    rules: Vec<Rule>,
    has_lock: bool,
    seed: u64,
    random_count: u64,
}

impl RandomRun {
    /// Returns whether the version at `position` is due to expire, and whether it is due to change its class.
    fn due(&self, key: &str, versions: &[ModelVersion], position: usize) -> (bool, bool) {
        let (it, now) = (&versions[position], self.store.now().0);
        let is_older = |since: u64, days: u32| now / DAY_MS > since / DAY_MS + u64::from(days);
        let has_come = |when: ActionTime| match when {
            ActionTime::Days(days) => is_older(it.modified_ms, days),
            ActionTime::Date(date) => now >= date.0,
        };
        let is_past = |when: Noncurrent| {
            position > when.newer.unwrap_or(0) as usize
                && is_older(versions[position - 1].modified_ms, when.days.unwrap())
        };
        let (mut expires, mut moves) = (false, false);
        for rule in self
            .rules
            .iter()
            .filter(|rule| rule.enabled && key.starts_with(rule.prefix()))
        {
            let sizes = rule.filter.above_bytes.map_or(0, |above| above + 1)
                ..rule.filter.below_bytes.unwrap_or(u64::MAX);
            if !sizes.contains(&it.bytes) || !(rule.filter.tags.is_empty() || it.is_tagged) {
                continue;
            }
            let is_lone_marker = it.class.is_none() && versions.len() == 1;
            expires |= match rule.expiration {
                _ if position > 0 => rule.noncurrent_expiration.is_some_and(is_past) && !it.has_legal_hold,
                Some(Expiration::At(when)) => has_come(when) && (it.class.is_some() || is_lone_marker),
                Some(Expiration::DeleteMarkers(is_on)) => {
                    is_on && is_lone_marker && is_older(it.modified_ms, 0)
                }
                None => false,
            };
            moves |= position == 0 && rule.transitions.iter().any(|(when, _)| has_come(*when));
            moves |= rule.noncurrent_transitions.iter().any(|(when, _)| is_past(*when));
        }
        (expires, moves && it.class.as_deref() == Some("STANDARD"))
    }

    fn step(&mut self) -> bool {
        let before = KEYS.map(|key| model_versions(&self.store, key));
        let has_stepped = self.store.step();
        for (key, before) in KEYS.into_iter().zip(before) {
            if has_stepped {
                self.check_step(key, before);
            } else {
                let due =
                    (0..before.len()).find(|position| self.due(key, &before, *position) != (false, false));
                assert_eq!(
                    due, None,
                    "seed {}: a version is still due in {before:#?} under {:#?}",
                    self.seed, self.rules
                );
            }
        }
        has_stepped
    }

    fn check_step(&self, key: &str, before: Vec<ModelVersion>) {
        let after = model_versions(&self.store, key);
        let context = format!(
            "seed {}: {before:?} became {after:?} under {:?}",
            self.seed, self.rules
        );
        let marker = after
            .first()
            .filter(|new| before.iter().all(|it| it.id != new.id));
        assert!(
            marker.is_none_or(|it| it.class.is_none() && self.due(key, &before, 0).0),
            "{context}"
        );
        let hidden: Vec<ModelVersion> = marker.into_iter().chain(&before).cloned().collect();
        for (position, was) in before.iter().enumerate() {
            // A single step may first hide the current version behind a delete marker, or remove all the
            // versions that a delete marker hid.
            let mut due = vec![self.due(key, &before, position)];
            due.extend(marker.map(|_| self.due(key, &hidden, position + 1)));
            due.extend((position == 0 && after.is_empty()).then(|| self.due(key, &before[..1], 0)));
            let is_valid = match after.iter().find(|it| it.id == was.id) {
                None => due.iter().any(|due| due.0) || marker.is_some_and(|it| it.name == was.name),
                Some(remaining) => remaining.class == was.class || due.iter().any(|due| due.1),
            };
            assert!(is_valid, "{context}");
        }
    }

    fn below(&mut self, bound: u32) -> u32 {
        self.random_count += 1;
        let digest = Digest::of(&[self.seed.to_be_bytes(), self.random_count.to_be_bytes()].concat());
        u32::from(u16::from_be_bytes([digest.0[0], digest.0[1]])) % bound
    }

    fn one_in<T>(&mut self, chances: u32, make: impl FnOnce(&mut Self) -> T) -> Option<T> {
        (self.below(chances) == 0).then(|| make(self))
    }

    fn tags(&mut self) -> Vec<(String, String)> {
        Vec::from_iter(self.one_in(3, |_| ("tag".to_owned(), "set".to_owned())))
    }

    fn when(&mut self) -> ActionTime {
        let days = self.below(5);
        let date = WallTime((self.store.now().0 / DAY_MS + u64::from(days)) * DAY_MS);
        self.one_in(4, |_| ActionTime::Date(date))
            .unwrap_or(ActionTime::Days(days))
    }

    fn noncurrent(&mut self) -> Noncurrent {
        Noncurrent {
            days: Some(self.below(3)),
            newer: self.one_in(2, |run| 1 + run.below(3)),
        }
    }

    fn rule(&mut self) -> Rule {
        let mut new_rule = rule(["", "", "a/", "a/1", "b"][self.below(5) as usize]);
        new_rule.enabled = self.below(8) > 0;
        new_rule.filter.tags = self.tags();
        new_rule.filter.above_bytes = self.one_in(6, |_| 1);
        new_rule.filter.below_bytes = self.one_in(6, |_| 3);
        new_rule.expiration = self
            .one_in(2, |run| Expiration::At(run.when()))
            .or(self.one_in(2, |run| Expiration::DeleteMarkers(run.below(4) > 0)));
        new_rule
            .transitions
            .extend(self.one_in(3, |run| (run.when(), "ONE".to_owned())));
        new_rule.noncurrent_expiration = self.one_in(2, Self::noncurrent);
        new_rule
            .noncurrent_transitions
            .extend(self.one_in(3, |run| (run.noncurrent(), "ONE".to_owned())));
        new_rule
    }

    fn random_action(&mut self, may_version: bool) {
        let key = KEYS[self.below(3) as usize];
        let chosen = model_versions(&self.store, key)
            .into_iter()
            .nth(self.below(3) as usize);
        let tags = self.tags();
        match (self.below(24), chosen) {
            (0..=5, _) => {
                let bytes = u64::from(1 + self.below(3));
                let body = Body::Inline {
                    blob: blob(self.store.session, self.random_count),
                    plaintext_bytes: bytes,
                    sealed: sealed(stored_bytes(bytes)),
                    key: wrapped_key(),
                };
                self.store.put_with(
                    key,
                    body,
                    Metadata {
                        tags,
                        ..Metadata::default()
                    },
                );
            }
            (6, _) => self.store.delete(key, None),
            (7..=9, Some(it)) if !it.has_legal_hold => self.store.delete(key, Some(it.name)),
            (10 | 11, Some(it)) if it.class.is_some() => {
                let set = SetObjectTags {
                    actor: ROOT,
                    bucket: self.store.bucket(),
                    key: key.to_owned(),
                    version: Some(it.name),
                    seen: None,
                    tags,
                };
                self.store.submit(SessionCommand::SetObjectTags(set));
            }
            (12 | 13, Some(it)) if self.has_lock && it.class.is_some() => {
                self.store
                    .lock(key, Some(it.name), LockChange::LegalHold(!it.has_legal_hold))
            }
            (12, _) if may_version => {
                let to = self
                    .one_in(3, |_| Versioning::Suspended)
                    .unwrap_or(Versioning::Enabled);
                self.store.set_versioning(to);
            }
            (14, _) => {
                self.rules = (0..self.below(5)).map(|_| self.rule()).collect();
                self.store.set_rules(&self.rules);
            }
            (15, _) => self.store.planner = StepPlanner::default(),
            (16..=18, _) => {
                let hours = u64::from(self.below(40));
                self.store.advance_time(hours * HOUR_MS);
            }
            (19 | 20, _) => assert!(
                (0..1000).any(|_| !self.step()),
                "seed {}: the lifecycle steps never finish",
                self.seed
            ),
            _ => {
                self.step();
            }
        }
    }
}

#[test]
fn lifecycle_does_exactly_what_the_reference_model_considers_due() {
    let mut done = [0; 4];
    for seed in 0..48 {
        let has_lock = seed % 4 == 0;
        let store = if has_lock {
            Store::with_lock()
        } else {
            Store::new(Versioning::Off)
        };
        let mut run = RandomRun {
            store,
            rules: Vec::new(),
            has_lock,
            seed,
            random_count: 0,
        };
        for _ in 0..400 {
            run.random_action(seed % 4 > 1);
            invariants::check(&run.store.world.rows).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
        let counts = run.store.status().done;
        let counts = [
            counts.expired,
            counts.noncurrent_expired,
            counts.delete_markers_removed,
            counts.transitioned,
        ];
        done = std::array::from_fn(|at| done[at] + counts[at]);
    }
    assert!(
        done.iter().all(|times| *times > 100),
        "too few lifecycle actions were exercised: {done:?}"
    );
}
