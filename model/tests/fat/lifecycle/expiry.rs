//! When versions and uploads expire, and what delays that: object locks, pending replication, and an
//! untrusted clock.

use super::{HOUR_MS, ROOT, START, Store, expire, expire_noncurrent, rule};
use crate::support::STANDARD;
use ullage_model::cluster_time::WallTime;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::ids::{AccountId, TargetId};
use ullage_model::levels::{CLOCK_CORRECTION_LEVEL, FAILED_REPLICAS_LEVEL, FEATURES_LEVEL};
use ullage_model::namespace::lifecycle::{self, Day, Rule, Task};
use ullage_model::namespace::lock::{LockChange, Removal, Retention};
use ullage_model::namespace::outbox::{
    self, Configuration, Endpoint, OutboxCommand, Outcome, ReplicationRule, Rules, TargetRow,
};
use ullage_model::namespace::request::{Conditions, DeleteObject};
use ullage_model::namespace::rows::{
    Metadata, ObjectReplication, Replica, ReplicaState, VersionEntry, Versioning,
};
use ullage_model::namespace::{upload, version};
use ullage_model::retention::Mode;
use ullage_model::step::{LogPosition, ReadRows, Step};
use ullage_model::store::{Column, KeyRange};

#[test]
fn expiry_rounds_up_to_midnight_for_objects_created_before_or_after_the_rules() {
    let mut store = Store::new(Versioning::Off);
    store.put("a/before");
    let mut uploads = vec![("a/", store.begin_upload("a/")), ("b/", store.begin_upload("b/"))];
    store.set_rules(&[
        expire("a/", 2),
        Rule {
            abort_days: Some(2),
            ..rule("a/")
        },
    ]);
    store.advance_and_run(0);
    store.put("a/after");
    store.put("b/other");
    uploads.push(("a/", store.begin_upload("a/")));
    let left = |store: &Store| {
        let is_open = |(key, it): &&(&str, _)| {
            upload::named(&store.world.rows, store.bucket().bucket, key, *it)
                .unwrap()
                .is_some()
        };
        (
            ["a/before", "a/after", "b/other"].map(|key| store.versions(key).len()),
            uploads.iter().filter(is_open).count(),
        )
    };
    store.advance_and_run(2 * DAY_MS + 14 * HOUR_MS - 1000);
    assert_eq!(left(&store), ([1, 1, 1], 3));
    store.advance_and_run(1000);
    assert_eq!(left(&store), ([0, 0, 1], 1));
    let done = store.status().done;
    assert_eq!((done.expired, done.uploads_aborted), (2, 2));
}

#[test]
fn step_proposed_before_a_rule_change_deletes_nothing() {
    for rules in [vec![], vec![expire("", 30)]] {
        let mut store = Store::new(Versioning::Off);
        store.set_rules(&[expire("", 1)]);
        store.put("key");
        store.advance_and_run(0);
        store.advance_time(3 * DAY_MS);
        assert_eq!(store.status().due, 1);
        let step = store.planner.next(&store.world.rows, Day::REAL).unwrap().unwrap();
        store.set_rules(&rules);
        store.world.decide(&Command::Lifecycle(step));
        store.advance_and_run(0);
        assert_eq!(store.versions("key").len(), 1);
    }
}

#[test]
fn locked_versions_do_not_expire_until_their_locks_end() {
    let mut store = Store::with_lock();
    store.set_rules(&[expire("", 1), expire_noncurrent(1, None)]);
    let keys = ["held", "governance", "compliance"];
    let [held, ..] = keys.map(|key| store.put(key));
    store.lock("held", None, LockChange::LegalHold(true));
    for (key, mode, days) in [
        ("governance", Mode::Governance, 10),
        ("compliance", Mode::Compliance, 20),
    ] {
        let retention = Retention::new(mode, WallTime(START.0 + days * DAY_MS));
        store.lock(
            key,
            None,
            LockChange::Retention(Some(retention), Removal::at(START)),
        );
    }
    // Each version also has a delete marker, which is removed together with it.
    for (days, left) in [
        (3, [2, 2, 2]),
        (6, [2, 2, 2]),
        (1, [2, 0, 2]),
        (9, [2, 0, 2]),
        (1, [2, 0, 0]),
    ] {
        store.advance_and_run(days * DAY_MS);
        assert_eq!(keys.map(|key| store.versions(key).len()), left);
    }
    store.lock("held", held, LockChange::LegalHold(false));
    store.advance_and_run(0);
    assert_eq!(store.versions("held"), []);
}

/// Sets the replication state of the oldest version of `key`, as replication does.
fn set_replica(store: &mut Store, key: &str, state: ReplicaState) {
    let Some(VersionEntry::Object(mut row)) = store.versions(key).pop() else {
        panic!("the key has no version")
    };
    let replicas = vec![Replica {
        target: TargetId(1),
        state,
        version: None,
    }];
    row.metadata.change_extras(|it| {
        it.replication = Some(ObjectReplication {
            is_replica: false,
            replicas,
        })
    });
    let at = LogPosition {
        index: store.world.index,
        cluster_time: store.world.now(),
    };
    let mut step = Step::new(&store.world.rows, at, FEATURES_LEVEL);
    version::overwrite(&mut step, store.bucket().bucket, key, *row).unwrap();
    let changes = step.into_changes();
    store.world.rows.apply(changes);
}

#[test]
fn version_does_not_expire_until_it_is_replicated() {
    let mut store = Store::new(Versioning::Enabled);
    store.set_rules(&[expire_noncurrent(1, None)]);
    store.put("key");
    store.put("key");
    set_replica(&mut store, "key", ReplicaState::Pending(1));
    store.advance_time(9 * DAY_MS);
    while store.step() {}
    assert_eq!(store.versions("key").len(), 2);
    set_replica(&mut store, "key", ReplicaState::Completed);
    store.advance_and_run(0);
    assert_eq!(store.versions("key").len(), 1);
}

#[test]
fn version_with_failed_replication_is_kept_and_reported() {
    let mut store = Store::at_level(FEATURES_LEVEL, Versioning::Enabled);
    let row = TargetRow {
        name: "far".to_owned(),
        account: AccountId::FIRST,
        url: String::new(),
        endpoint: Endpoint::S3 {
            bucket: String::new(),
            region: String::new(),
            access_key: String::new(),
        },
        secret: None,
        authorities: None,
        queue_limit: 1,
    };
    store.submit(SessionCommand::Outbox(Box::new(OutboxCommand::AddTarget {
        row,
        replace: false,
    })));
    let targets = store
        .world
        .rows
        .rows::<TargetRow>(Column::System, &KeyRange::prefix(b"Ot"), 1);
    let target = TargetId(u64::from_be_bytes(*targets.unwrap()[0].0.last_chunk().unwrap()));
    let replicate = |store: &mut Store, is_enabled| {
        let rule = ReplicationRule {
            is_enabled,
            target,
            prefix: String::new(),
            tags: Vec::new(),
            delete_markers: false,
            class: None,
            kms_key: None,
        };
        store.submit(SessionCommand::Outbox(Box::new(OutboxCommand::Configure {
            actor: ROOT,
            bucket: store.bucket(),
            configuration: Configuration {
                rules: Rules::Replication(vec![rule]),
                document: String::new(),
            },
            test: None,
        })));
    };
    replicate(&mut store, true);
    store.set_rules(&[expire_noncurrent(1, None)]);
    for key in ["fills the queue", "key", "key"] {
        store.put(key);
    }
    store.advance_and_run(9 * DAY_MS);
    assert_eq!(store.versions("key").len(), 2);
    replicate(&mut store, false);
    store.advance_and_run(DAY_MS);
    assert_eq!(store.versions("key").len(), 1);

    replicate(&mut store, true);
    expect_failure_is_reported_until_a_resync(&mut store, target);
}

/// The target's queue must be full, with one entry.
fn expect_failure_is_reported_until_a_resync(store: &mut Store, target: TargetId) {
    let bucket = store.bucket().bucket;
    let is_reported = |store: &Store| outbox::failed_buckets(&store.world.rows).unwrap() == ["bucket"];
    let submit = |store: &mut Store, command| store.submit(SessionCommand::Outbox(Box::new(command)));
    let start = OutboxCommand::StartResync { bucket, all: false };
    let run_steps = |store: &mut Store, steps: usize| {
        for _ in 0..steps {
            let outcomes = (0..20).map(|number| (number, Outcome::Delivered)).collect();
            submit(
                store,
                OutboxCommand::Acknowledge {
                    target,
                    outcomes,
                    error: None,
                },
            );
            submit(store, OutboxCommand::ContinueResync(bucket));
        }
    };
    assert!(!is_reported(store), "a released level wrote a new row");
    super::raise_to(&mut store.world, FAILED_REPLICAS_LEVEL);
    store.put("x");
    assert!(is_reported(store));

    submit(store, OutboxCommand::Claim(target));
    submit(store, start.clone());
    run_steps(store, 1);
    // The resync scans backwards, so it has passed these keys. Starting it again only continues it.
    store.put("y");
    store.put("z");
    for expected in [true, false] {
        submit(store, start.clone());
        assert!(is_reported(store));
        run_steps(store, 20);
        assert_eq!(is_reported(store), expected);
    }

    store.put("a");
    store.put("b");
    assert!(is_reported(store));
    let remove = OutboxCommand::Configure {
        actor: ROOT,
        bucket: store.bucket(),
        configuration: Configuration {
            rules: Rules::Replication(Vec::new()),
            document: String::new(),
        },
        test: None,
    };
    submit(store, remove);
    assert!(!is_reported(store));
}

#[test]
fn forward_clock_jump_is_followed_slowly_unless_a_gateway_confirms_it() {
    let mut store = Store::at_level(FEATURES_LEVEL, Versioning::Off);
    let rules = [expire("soon", 1), expire("late", 30)];
    store.set_rules(&rules);
    store.put("soon");
    store.put("late");
    let left = |store: &Store| ["soon", "late"].map(|key| store.versions(key).len());
    store.set_clock(2);
    store.set_rules_at(&rules, START);
    // The first expiry is 38 hours away. The lifecycle clock advances by one hour immediately, and then by
    // ten hours per hour.
    for minute in 1..=230 {
        store.advance_and_run(60_000);
        assert!(minute > 220 || left(&store) == [1, 1], "after {minute} minutes");
    }
    assert_eq!(left(&store), [0, 1]);
    assert_eq!(store.status().clock_behind_ms / HOUR_MS, 12);
    store.set_rules(&rules);
    assert_eq!(store.status().clock_behind_ms, 0);
}

#[test]
fn jump_of_more_than_three_days_is_ignored_until_a_gateway_confirms_it() {
    for days in [4, 3650] {
        let mut store = Store::at_level(FEATURES_LEVEL, Versioning::Off);
        let rules = [expire("", 1)];
        store.set_rules(&rules);
        store.put("key");
        store.set_clock(days);
        for _ in 0..600 {
            store.advance_and_run(60_000);
        }
        assert_eq!(store.versions("key").len(), 1);
        assert!(lifecycle::unconfirmed_clock(&store.world.rows).unwrap().is_some());
        store.set_rules(&rules);
        store.advance_and_run(0);
        assert_eq!(store.versions("key"), []);
        assert_eq!(lifecycle::unconfirmed_clock(&store.world.rows).unwrap(), None);
    }
}

#[test]
fn bucket_with_rules_refuses_new_dates_while_the_clock_is_far_behind() {
    for days in [-4, -19_000] {
        let mut store = Store::at_level(FEATURES_LEVEL, Versioning::Enabled);
        super::raise_to(&mut store.world, CLOCK_CORRECTION_LEVEL);
        let rules = [expire("", 30)];
        store.set_rules(&rules);
        store.set_clock(days);
        let upload = SessionCommand::CreateUpload {
            actor: ROOT,
            bucket: store.bucket(),
            key: "key".to_owned(),
            random: 1,
            class: STANDARD.to_owned(),
            metadata: Metadata::default(),
            checksum: None,
            now: store.now(),
        };
        let marker = SessionCommand::DeleteObject(DeleteObject {
            actor: ROOT,
            bucket: store.bucket(),
            key: "key".to_owned(),
            version: None,
            conditions: Conditions::default(),
            random: 1,
            now: store.now(),
        });
        for command in [upload, marker] {
            let reply = store.world.submit(store.session, command);
            assert!(format!("{reply:?}").contains("ClockSetBack"), "{reply:?}");
        }
        // The clock may be right now, and have been ahead before.
        store.set_rules(&rules);
        store.put("key");
    }
}

#[test]
fn store_without_rules_follows_any_jump() {
    let mut store = Store::at_level(FEATURES_LEVEL, Versioning::Off);
    store.set_rules(&[expire("", 1)]);
    store.set_rules(&[]);
    store.set_clock(4);
    for _ in 0..700 {
        store.advance_and_run(60_000);
    }
    assert_eq!(store.status().clock_behind_ms, 0);
}

#[test]
fn no_task_is_lost_when_a_fast_or_slow_clock_is_corrected() {
    for days in [100, -100] {
        let mut store = Store::new(Versioning::Off);
        store.day = Day(1000);
        store.set_rules(&[expire("", 5)]);
        store.set_clock(days);
        store.advance_and_run(0);
        store.set_clock(0);
        store.put("key");
        store.advance_and_run(4000);
        assert_eq!(store.versions("key").len(), 1);
        store.advance_and_run(1000);
        assert_eq!(store.versions("key"), []);
    }
}

#[test]
fn changed_day_length_applies_to_tasks_that_are_already_queued() {
    for (first, second, left) in [(Day::REAL, Day(1000), 0), (Day(1000), Day::REAL, 1)] {
        let mut store = Store::new(Versioning::Off);
        store.day = first;
        store.set_rules(&[expire("", 5)]);
        store.put("key");
        store.advance_and_run(0);
        store.day = second;
        store.advance_and_run(6000);
        assert_eq!(store.versions("key").len(), left);
    }
}

#[test]
fn rule_change_during_a_scan_reaches_every_key_and_leaves_no_tasks_behind() {
    let mut store = Store::new(Versioning::Off);
    let tasks = |store: &Store| {
        store
            .world
            .rows
            .rows::<Task>(Column::Uploads, &KeyRange::prefix(b"Ld"), usize::MAX)
            .unwrap()
            .len()
    };
    let keys: Vec<String> = (0..600)
        .map(|number| format!("{}/{number}", number % 2))
        .collect();
    for key in &keys {
        store.put(key);
    }
    for rules in [
        vec![expire("0/", 90)],
        vec![expire("", 80)],
        vec![],
        vec![expire("", 70)],
    ] {
        store.set_rules(&rules);
        assert!(store.step() && store.step() && store.status().walks == 1);
    }
    while tasks(&store) < 400 {
        assert!(store.step());
    }
    store.set_rules(&[expire("0/", 70), expire("1/", 1)]);
    store.advance_and_run(2 * DAY_MS);
    assert_eq!((store.status().done.expired, tasks(&store)), (300, 300));
    store.set_rules(&[]);
    for key in &keys {
        store.delete(key, None);
    }
    store.submit(SessionCommand::DeleteBucket {
        actor: ROOT,
        bucket: store.bucket(),
    });
    store.advance_and_run(0);
    assert_eq!((tasks(&store), store.status().walks), (0, 0));
}
