//! The harness for lifecycle rules: a bucket, a clock, and a simulated leader that runs the steps that are
//! due.

mod clocks;
mod costs;
mod expiry;
mod random;
mod transitions;

use crate::fixture::raise_to;
use crate::support::{STANDARD, World, class};
use std::ops::ControlFlow;
use ullage_model::checksum::Etag;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::{self, DAY_MS};
use ullage_model::fat::rows::ClassRow;
use ullage_model::ids::{KekId, SessionId, UploadRef, VersionName};
use ullage_model::levels::FEATURES_LEVEL;
use ullage_model::namespace::lifecycle::{
    self, ActionTime, BucketLifecycle, Day, Expiration, Filter, LifecycleCommand, LifecycleStatus,
    Noncurrent, Rule, SmallObjects, StepPlanner,
};
use ullage_model::namespace::lock::{BucketLock, ChangeLock, LockChange, LockCommand};
use ullage_model::namespace::request::{Actor, Body, BucketRef, Conditions, DeleteObject, FinalizeObject};
use ullage_model::namespace::rows::{
    BucketAccess, Metadata, ROOT_USER, VersionEntry, Versioning, WrappedKey,
};
use ullage_model::namespace::{bucket, keys, version};
use ullage_model::reply::Reply;
use ullage_model::store::KeyRange;
use ullage_model_test_utils::invariants;

const ROOT: Actor = Actor {
    user: ROOT_USER,
    settings_version: 0,
};
const HOUR_MS: u64 = 3_600_000;
/// 10:00 UTC on an arbitrary day.
const START: WallTime = WallTime(20_000 * DAY_MS + 10 * HOUR_MS);
const ETAG: Etag = Etag::Md5([1; 16]);

/// A store with one bucket. The class `STANDARD` has two copies, `ONE` has one and `THREE` has three.
struct Store {
    world: World,
    session: SessionId,
    planner: StepPlanner,
    day: Day,
}

fn rule(prefix: &str) -> Rule {
    Rule {
        enabled: true,
        filter: Filter {
            prefix: Some(prefix.to_owned()),
            ..Filter::default()
        },
        ..Rule::default()
    }
}

fn expire(prefix: &str, days: u32) -> Rule {
    Rule {
        expiration: Some(Expiration::At(ActionTime::Days(days))),
        ..rule(prefix)
    }
}

fn expire_noncurrent(days: u32, newer: Option<u32>) -> Rule {
    Rule {
        noncurrent_expiration: Some(Noncurrent {
            days: Some(days),
            newer,
        }),
        ..rule("")
    }
}

fn wrapped_key() -> WrappedKey {
    WrappedKey {
        kek: KekId(1),
        bytes: vec![1; 40].into(),
    }
}

impl Store {
    fn new(versioning: Versioning) -> Self {
        Self::at_level(FORMAT_LEVEL, versioning)
    }

    fn at_level(level: u32, versioning: Versioning) -> Self {
        let mut world = World::new(2);
        world.skip_invariants = true;
        raise_to(&mut world, FEATURES_LEVEL);
        world.decide(&Command::CloseLedgerPeriods { now: START });
        raise_to(&mut world, level);
        for (name, copies) in [("ONE", 1), ("THREE", 3)] {
            let row = ClassRow {
                name: name.to_owned(),
                ..class(copies, 0)
            };
            assert_eq!(world.decide(&Command::SetClassBounds((&row).into())), Reply::Done);
        }
        let mut store = Self {
            session: world.session(),
            world,
            planner: StepPlanner::default(),
            day: Day::REAL,
        };
        store.submit(SessionCommand::CreateBucket {
            actor: ROOT,
            name: "bucket".to_owned(),
            region: String::new(),
            access: BucketAccess::default(),
            now: START,
        });
        if versioning != Versioning::Off {
            store.set_versioning(versioning);
        }
        store
    }

    fn with_lock() -> Self {
        let mut store = Self::new(Versioning::Enabled);
        let lock = LockCommand::Configure {
            actor: ROOT,
            bucket: store.bucket(),
            lock: BucketLock::default(),
        };
        store.submit(SessionCommand::Lock(lock));
        store
    }

    #[track_caller]
    fn submit(&mut self, command: SessionCommand) -> Reply {
        let reply = self.world.submit(self.session, command);
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        reply
    }

    fn bucket(&self) -> BucketRef {
        let row = bucket::by_name(&self.world.rows, "bucket").unwrap().unwrap();
        BucketRef {
            bucket: row.bucket,
            settings_version: row.settings_version,
        }
    }

    fn now(&self) -> WallTime {
        ledger::now(&self.world.rows, self.world.now()).unwrap().unwrap()
    }

    /// Sets the clocks of the leader and of the gateway.
    fn set_clock(&mut self, days_ahead: i64) {
        let correct = START.0 + self.world.now().0;
        let now = WallTime(correct.saturating_add_signed(days_ahead * DAY_MS.cast_signed()));
        self.world.decide(&Command::CloseLedgerPeriods { now });
    }

    fn set_versioning(&mut self, versioning: Versioning) {
        self.submit(SessionCommand::SetVersioning {
            actor: ROOT,
            bucket: self.bucket(),
            versioning,
        });
    }

    fn set_rules(&mut self, rules: &[Rule]) {
        self.set_rules_at(rules, self.now());
    }

    fn set_rules_at(&mut self, rules: &[Rule], now: WallTime) {
        let rules = (!rules.is_empty()).then(|| BucketLifecycle {
            rules: rules.to_vec(),
            small_objects: SmallObjects::ByClass,
        });
        self.submit(SessionCommand::Lifecycle(Box::new(LifecycleCommand::Configure {
            actor: ROOT,
            bucket: self.bucket(),
            rules,
            now,
        })));
    }

    fn put(&mut self, key: &str) -> Option<VersionName> {
        self.put_with(key, Body::Empty, Metadata::default())
    }

    fn put_with(&mut self, key: &str, body: Body, metadata: Metadata) -> Option<VersionName> {
        let finalize = FinalizeObject {
            actor: ROOT,
            bucket: self.bucket(),
            key: key.to_owned(),
            conditions: Conditions::default(),
            random: self.world.index,
            now: self.now(),
            etag: ETAG,
            checksum: None,
            class: STANDARD.to_owned(),
            metadata,
            body,
        };
        let Reply::Stored { name, .. } = self.submit(SessionCommand::FinalizeObject(finalize)) else {
            panic!("the object was not stored")
        };
        name
    }

    fn delete(&mut self, key: &str, version: Option<VersionName>) {
        self.submit(SessionCommand::DeleteObject(DeleteObject {
            actor: ROOT,
            bucket: self.bucket(),
            key: key.to_owned(),
            version,
            conditions: Conditions::default(),
            random: self.world.index,
            now: self.now(),
        }));
    }

    fn lock(&mut self, key: &str, version: Option<VersionName>, change: LockChange) {
        let change = ChangeLock {
            actor: ROOT,
            bucket: self.bucket(),
            key: key.to_owned(),
            version,
            seen: None,
            change,
        };
        self.submit(SessionCommand::Lock(LockCommand::Change(change)));
    }

    fn begin_upload(&mut self, key: &str) -> UploadRef {
        let create = SessionCommand::CreateUpload {
            actor: ROOT,
            bucket: self.bucket(),
            key: key.to_owned(),
            random: 1,
            class: STANDARD.to_owned(),
            metadata: Metadata::default(),
            checksum: None,
            now: self.now(),
        };
        let Reply::Upload(upload) = self.submit(create) else {
            panic!("the upload was not created")
        };
        upload
    }

    /// Returns the versions of `key`, newest first.
    fn versions(&self, key: &str) -> Vec<VersionEntry> {
        let mut found = Vec::new();
        let range = KeyRange::prefix(&keys::versions(self.bucket().bucket, key));
        let visit = |_, entry| {
            found.push(entry);
            Ok(ControlFlow::Continue(()))
        };
        version::scan(&self.world.rows, &range, visit).unwrap();
        found
    }

    fn status(&self) -> LifecycleStatus {
        lifecycle::status(&self.world.rows).unwrap().unwrap()
    }

    /// Advances the time without running any lifecycle steps.
    fn advance_time(&mut self, ms: u64) {
        self.world.advance_time(ms);
        self.session = self.world.session();
    }

    /// Advances the time by one millisecond and runs the next due step. Returns whether there was one.
    fn step(&mut self) -> bool {
        self.world.advance_time(1);
        let Some(step) = self.planner.next(&self.world.rows, self.day).unwrap() else {
            return false;
        };
        assert_eq!(self.world.decide(&Command::Lifecycle(step)), Reply::Done);
        true
    }

    /// Advances the time and runs all steps that are then due.
    fn advance_and_run(&mut self, ms: u64) {
        self.advance_time(ms);
        assert!(
            (0..10_000).any(|_| !self.step()),
            "the lifecycle steps never finish"
        );
        invariants::check(&self.world.rows).unwrap();
    }
}
