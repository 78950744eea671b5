//! Random writes, rules and days against a plain reading of the rules that knows no queue: each step does only what that finds due,
//! and when the leader rests, it finds nothing.

use super::{HOUR_MS, ROOT, Store, rule, wrapped_key};
use crate::support::{blob, sealed};
use ullage_model::cluster_time::WallTime;
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::{Digest, VersionId, VersionName};
use ullage_model::invariants;
use ullage_model::namespace::lifecycle::{ActionTime, Expiration, Noncurrent, Rule, StepPlanner};
use ullage_model::namespace::lock::LockChange;
use ullage_model::namespace::request::{Body, SetObjectTags};
use ullage_model::namespace::rows::{Metadata, VersionEntry, Versioning};
use ullage_model::units::stored_bytes;

const KEYS: [&str; 3] = ["a/1", "a/2", "b"];

/// A version; one without a class is a delete marker.
#[derive(Clone, Debug)]
struct Plain {
    id: VersionId,
    name: VersionName,
    made: u64,
    bytes: u64,
    class: Option<String>,
    is_tagged: bool,
    is_held: bool,
}

fn plain(store: &Store, key: &str) -> Vec<Plain> {
    let of = |entry| match entry {
        VersionEntry::Object(row) => Plain {
            id: row.version,
            name: row.name(),
            made: row.modified.0,
            bytes: row.bytes,
            is_tagged: !row.metadata.tags.is_empty(),
            is_held: row.metadata.extras().legal_hold == Some(true),
            class: Some(row.class),
        },
        VersionEntry::DeleteMarker(row) => Plain {
            id: row.version,
            name: row.name(),
            made: row.modified.0,
            bytes: 0,
            class: None,
            is_tagged: false,
            is_held: false,
        },
    };
    store.versions(key).into_iter().map(of).collect()
}

struct Run {
    store: Store,
    rules: Vec<Rule>,
    has_lock: bool,
    seed: u64,
    drawn: u64,
}

impl Run {
    /// Whether the version at `place` is due to expire, and to change its class.
    fn due(&self, key: &str, versions: &[Plain], place: usize) -> (bool, bool) {
        let (it, now) = (&versions[place], self.store.now().0);
        let is_older = |since: u64, days: u32| now / DAY_MS > since / DAY_MS + u64::from(days);
        let has_come = |when: ActionTime| match when {
            ActionTime::Days(days) => is_older(it.made, days),
            ActionTime::Date(date) => now >= date.0,
        };
        let is_past = |when: Noncurrent| {
            place > when.newer.unwrap_or(0) as usize && is_older(versions[place - 1].made, when.days.unwrap())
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
                _ if place > 0 => rule.noncurrent_expiration.is_some_and(is_past) && !it.is_held,
                Some(Expiration::At(when)) => has_come(when) && (it.class.is_some() || is_lone_marker),
                Some(Expiration::DeleteMarkers(is_on)) => is_on && is_lone_marker && is_older(it.made, 0),
                None => false,
            };
            moves |= place == 0 && rule.transitions.iter().any(|(when, _)| has_come(*when));
            moves |= rule.noncurrent_transitions.iter().any(|(when, _)| is_past(*when));
        }
        (expires, moves && it.class.as_deref() == Some("STANDARD"))
    }

    fn step(&mut self) -> bool {
        let before = KEYS.map(|key| plain(&self.store, key));
        let has_stepped = self.store.step();
        for (key, before) in KEYS.into_iter().zip(before) {
            if has_stepped {
                self.check_step(key, before);
            } else {
                let due = (0..before.len()).find(|place| self.due(key, &before, *place) != (false, false));
                assert_eq!(
                    due, None,
                    "seed {}: left in {before:#?} under {:#?}",
                    self.seed, self.rules
                );
            }
        }
        has_stepped
    }

    fn check_step(&self, key: &str, before: Vec<Plain>) {
        let after = plain(&self.store, key);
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
        let hidden: Vec<Plain> = marker.into_iter().chain(&before).cloned().collect();
        for (place, was) in before.iter().enumerate() {
            // One step may hide the current version first, or remove all that a delete marker hid.
            let mut due = vec![self.due(key, &before, place)];
            due.extend(marker.map(|_| self.due(key, &hidden, place + 1)));
            due.extend((place == 0 && after.is_empty()).then(|| self.due(key, &before[..1], 0)));
            let is_right = match after.iter().find(|it| it.id == was.id) {
                None => due.iter().any(|due| due.0) || marker.is_some_and(|it| it.name == was.name),
                Some(is) => is.class == was.class || due.iter().any(|due| due.1),
            };
            assert!(is_right, "{context}");
        }
    }

    fn below(&mut self, bound: u32) -> u32 {
        self.drawn += 1;
        let digest = Digest::of(&[self.seed.to_be_bytes(), self.drawn.to_be_bytes()].concat());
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
        let mut made = rule(["", "", "a/", "a/1", "b"][self.below(5) as usize]);
        made.enabled = self.below(8) > 0;
        made.filter.tags = self.tags();
        made.filter.above_bytes = self.one_in(6, |_| 1);
        made.filter.below_bytes = self.one_in(6, |_| 3);
        made.expiration = self
            .one_in(2, |run| Expiration::At(run.when()))
            .or(self.one_in(2, |run| Expiration::DeleteMarkers(run.below(4) > 0)));
        made.transitions
            .extend(self.one_in(3, |run| (run.when(), "ONE".to_owned())));
        made.noncurrent_expiration = self.one_in(2, Self::noncurrent);
        made.noncurrent_transitions
            .extend(self.one_in(3, |run| (run.noncurrent(), "ONE".to_owned())));
        made
    }

    fn act(&mut self, may_version: bool) {
        let key = KEYS[self.below(3) as usize];
        let chosen = plain(&self.store, key).into_iter().nth(self.below(3) as usize);
        let tags = self.tags();
        match (self.below(24), chosen) {
            (0..=5, _) => {
                let bytes = u64::from(1 + self.below(3));
                let body = Body::Inline {
                    blob: blob(self.store.session, self.drawn),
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
            (7..=9, Some(it)) if !it.is_held => self.store.delete(key, Some(it.name)),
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
                    .lock(key, Some(it.name), LockChange::LegalHold(!it.is_held))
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
            (15, _) => self.store.agenda = StepPlanner::default(),
            (16..=18, _) => {
                let hours = u64::from(self.below(40));
                self.store.pass(hours * HOUR_MS);
            }
            (19 | 20, _) => assert!((0..1000).any(|_| !self.step()), "seed {}: no end", self.seed),
            _ => {
                self.step();
            }
        }
    }
}

#[test]
fn rules_do_all_that_a_plain_reading_finds_due_and_nothing_else() {
    let mut done = [0; 4];
    for seed in 0..48 {
        let has_lock = seed % 4 == 0;
        let store = if has_lock {
            Store::with_lock()
        } else {
            Store::new(Versioning::Off)
        };
        let mut run = Run {
            store,
            rules: Vec::new(),
            has_lock,
            seed,
            drawn: 0,
        };
        for _ in 0..400 {
            run.act(seed % 4 > 1);
            invariants::check(&run.store.world.rows).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
        }
        let of_run = run.store.status().done;
        let of_run = [
            of_run.expired,
            of_run.noncurrent_expired,
            of_run.delete_markers_removed,
            of_run.transitioned,
        ];
        done = std::array::from_fn(|at| done[at] + of_run[at]);
    }
    assert!(
        done.iter().all(|times| *times > 100),
        "too little has happened: {done:?}"
    );
}
