//! Object lock retention with correct and incorrect clocks.

use super::world::{ROOT, World};
use crate::cluster_time::{ClusterTime, WallTime};
use crate::command::{Command, SessionCommand};
use crate::fat::ledger::DAY_MS;
use crate::ids::{VersionId, VersionName};
use crate::namespace::bucket;
use crate::namespace::lock::{
    BucketLock, CLUSTER_TIME_LAG_MS, ChangeLock, LockChange, LockCommand, Period, Removal, Retention,
};
use crate::namespace::request::DeleteObject;
use crate::namespace::rows::Versioning;
use crate::rejection::{LockProblem, Rejection};
use crate::reply::Reply;
use crate::retention::Mode;

/// Creates a version that is retained for one day, and returns it with its retain-until date.
fn retained() -> (World, VersionId, WallTime) {
    let mut world = World::upgraded();
    world.set_versioning(Versioning::Enabled);
    let lock = BucketLock {
        default: Some((Mode::Compliance, Period::Days(1))),
    };
    world.done(SessionCommand::Lock(LockCommand::Configure {
        actor: ROOT,
        bucket: world.bucket,
        lock,
    }));
    let row = bucket::by_index(&world.rows, &world.bucket.bucket.0.to_be_bytes());
    world.bucket.settings_version = row.expect("the bucket should exist").settings_version;
    let version = world.put("deed", 1, 10);
    let stored = world
        .object("deed")
        .expect("the object should exist")
        .version
        .modified;
    (world, version, WallTime(stored.0 + DAY_MS))
}

fn is_deleted(world: &mut World, version: VersionId, now: WallTime) -> bool {
    let delete = DeleteObject {
        now,
        ..world.deletion("deed", Some(VersionName::Id(version)))
    };
    match world.submit(SessionCommand::Lock(LockCommand::DeleteBypassing(delete))) {
        Reply::Deleted { existed: true, .. } => true,
        Reply::Refused(Rejection::Lock(LockProblem::Retained { .. })) => false,
        other => panic!("{other:?}"),
    }
}

fn advance_time(world: &mut World, to_ms: u64) {
    world.run(&Command::Tick {
        to: ClusterTime(to_ms),
    });
    world.open_session();
}

#[test]
fn retention_expires_only_when_wall_clock_and_cluster_time_have_passed() {
    let (mut world, version, until) = retained();
    advance_time(&mut world, DAY_MS - CLUSTER_TIME_LAG_MS - 1);
    assert!(!is_deleted(&mut world, version, WallTime(u64::MAX)));
    advance_time(&mut world, DAY_MS - CLUSTER_TIME_LAG_MS);
    assert!(!is_deleted(&mut world, version, WallTime(until.0 - 1)));
    assert!(is_deleted(&mut world, version, until));
}

#[test]
fn setting_retention_again_from_a_fast_clock_does_not_shorten_it() {
    let (mut world, version, until) = retained();
    let ahead = WallTime(until.0 + DAY_MS);
    for (new_mode, is_accepted) in [
        (Some(Mode::Compliance), true),
        (Some(Mode::Governance), false),
        (None, false),
    ] {
        let change = LockChange::Retention(
            new_mode.map(|mode| Retention::new(mode, ahead)),
            Removal::at(ahead),
        );
        let request = ChangeLock {
            actor: ROOT,
            bucket: world.bucket,
            key: "deed".to_owned(),
            version: None,
            seen: None,
            change,
        };
        let reply = world.submit(SessionCommand::Lock(LockCommand::Change(request)));
        assert_eq!(matches!(reply, Reply::Changed { .. }), is_accepted, "{reply:?}");
        assert!(!is_deleted(&mut world, version, WallTime(u64::MAX)));
    }
}
