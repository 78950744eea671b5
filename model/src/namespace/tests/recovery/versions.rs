//! Where recovered versions go among the present ones, and what they never replace.

use super::super::world::{CHUNK, ROOT, World, etag};
use super::{NOW, Recovery, configure, delete_bucket, delete_version, entries, summary, world, write};
use crate::cluster_time::WallTime;
use crate::command::SessionCommand;
use crate::ids::VersionName;
use crate::namespace::lifecycle::{
    ActionTime, BucketLifecycle, Expiration, LifecycleCommand, Noncurrent, Rule,
};
use crate::namespace::lock::{BucketLock, LockCommand, Period};
use crate::namespace::recovery::Cursor;
use crate::namespace::rows::{VersionEntry, Versioning};
use crate::retention::Mode;

fn set_rule(world: &mut World, rule: Rule) {
    let rules = vec![Rule {
        id: "rule".to_owned(),
        enabled: true,
        ..rule
    }];
    let rules = Some(BucketLifecycle {
        rules,
        ..BucketLifecycle::default()
    });
    configure(world, |world| {
        SessionCommand::Lifecycle(Box::new(LifecycleCommand::Configure {
            actor: ROOT,
            bucket: world.bucket,
            rules,
            now: NOW,
        }))
    });
}

#[test]
fn keeps_an_object_that_is_written_between_the_plan_and_the_command() {
    let mut world = world();
    world.put("a", 1, CHUNK);
    let recovery = Recovery::of(&world);
    world.delete("a");
    let page = recovery.page(&mut world, Cursor::default()).unwrap();
    world.put("a", 2, 10);
    assert_eq!(summary(&write(&mut world, page).0), "a:newer");
    assert_eq!(world.object("a").unwrap().version.etag, etag(2));
}

#[test]
fn deleted_versions_return_with_their_ids_and_hidden_ones_stay_hidden() {
    let mut world = world();
    world.put("a", 1, CHUNK);
    world.set_versioning(Versioning::Enabled);
    world.put("a", 2, CHUNK);
    world.put("hidden", 3, 10);
    world.delete("hidden");
    let names = |world: &World| -> Vec<VersionName> {
        let objects = entries(world)
            .into_iter()
            .filter(|(_, entry)| matches!(entry, VersionEntry::Object(_)));
        objects.map(|(_, entry)| entry.name()).collect()
    };
    let expected = (names(&world), world.usage());
    let recovery = Recovery::of(&world);
    delete_bucket(&mut world);
    assert_eq!(recovery.run(&mut world), "a a hidden");
    world.bucket = world.bucket_named("first").0;
    assert_eq!((names(&world), world.usage()), expected);
    assert!(world.object("hidden").is_none());

    delete_bucket(&mut world);
    world.bucket = world.make_bucket("first");
    assert_eq!(recovery.run(&mut world), "a a:noncurrent hidden:noncurrent");
}

/// Applies the operation that the lowest digit of `history` selects, and removes that digit.
fn apply(world: &mut World, history: &mut usize) {
    match *history % 5 {
        0 => _ = world.put("a", 10 + world.at.index, CHUNK),
        1 => _ = world.delete("a"),
        2 => world.set_versioning(Versioning::Enabled),
        3 => world.set_versioning(Versioning::Suspended),
        _ => entries(world)
            .iter()
            .take(1)
            .for_each(|(key, entry)| delete_version(world, key, entry.name())),
    }
    *history /= 5;
}

#[test]
fn every_short_history_is_recovered_without_losing_a_version() {
    let current = |world: &World| world.object("a").map(|it| it.version.etag);
    for mut history in 0_usize..5_usize.pow(5) {
        let name = format!("history {history}");
        let mut world = world();
        world.checks_invariants = false;
        if history.is_multiple_of(2) {
            let noncurrent_expiration = Some(Noncurrent {
                days: Some(1),
                newer: Some(1),
            });
            set_rule(
                &mut world,
                Rule {
                    noncurrent_expiration,
                    ..Rule::default()
                },
            );
        }
        world.put("a", 1, CHUNK);
        (0..2).for_each(|_| apply(&mut world, &mut history));
        let old = current(&world);
        let recovery = Recovery::of(&world);
        (0..3).for_each(|_| apply(&mut world, &mut history));
        world.checks_invariants = true;

        let newer = world
            .object("a")
            .map(|it| it.version)
            .filter(|it| it.version.order > recovery.index);
        let expected = newer.map(|it| it.etag).or(old).or(current(&world));
        let before = entries(&world);
        recovery.run(&mut world);
        assert_eq!(current(&world), expected, "{name}");
        for (_, entry) in before
            .iter()
            .filter(|(_, entry)| matches!(entry, VersionEntry::Object(_)))
        {
            assert!(
                entries(&world)
                    .iter()
                    .any(|(_, it)| it.version() == entry.version()),
                "{name}"
            );
        }
        let overwriting = recovery.with(|it| it.overwrite = true);
        overwriting.run(&mut world);
        assert_eq!(current(&world), old.or(expected), "{name}");
        let before = entries(&world);
        overwriting.run(&mut world);
        assert_eq!(entries(&world), before, "{name}");
    }
}

#[test]
fn keeps_locks_and_locked_versions() {
    let mut world = world();
    world.set_versioning(Versioning::Enabled);
    let lock = BucketLock {
        default: Some((Mode::Compliance, Period::Days(1))),
    };
    configure(&mut world, |world| {
        SessionCommand::Lock(LockCommand::Configure {
            actor: ROOT,
            bucket: world.bucket,
            lock,
        })
    });
    world.put("a", 1, CHUNK);
    let expected = world.object("a").unwrap().version.metadata;
    assert!(expected.extras().retention.is_some());
    let recovery = Recovery::of(&world).with(|it| it.overwrite = true);
    world.put("a", 2, CHUNK);
    for (name, versions) in [("first", 3), ("second", 1)] {
        assert_eq!(recovery.to(name).run(&mut world), "a");
        world.bucket = world.bucket_named(name).0;
        assert_eq!(world.object("a").unwrap().version.metadata, expected);
        assert_eq!(world.usage().versions, versions);
    }
}

#[test]
fn lifecycle_rules_delete_nothing_because_of_a_recovery() {
    let mut world = world();
    world.set_versioning(Versioning::Enabled);
    world.put("a", 1, CHUNK);
    let recovery = Recovery::of(&world).with(|it| it.overwrite = true);
    world.put("a", 2, CHUNK);
    let expiration = Some(Expiration::At(ActionTime::Date(WallTime(0))));
    set_rule(
        &mut world,
        Rule {
            expiration,
            ..Rule::default()
        },
    );
    assert_eq!(recovery.run(&mut world), "a:expired");
    assert_eq!(recovery.to("second").run(&mut world), "a");

    let noncurrent_expiration = Some(Noncurrent {
        days: Some(1),
        newer: None,
    });
    set_rule(
        &mut world,
        Rule {
            noncurrent_expiration,
            ..Rule::default()
        },
    );
    assert_eq!(recovery.run(&mut world), "a");
    assert_eq!(world.object("a").unwrap().version.modified, NOW);
}
