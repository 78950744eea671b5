//! No clock error and no client's request makes a rule act before its time.

use super::{HOUR_MS, ROOT, START, Store, expire, expire_noncurrent, rule};
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::SessionCommand;
use ullage_model::fat::ledger::DAY_MS;
use ullage_model::levels::CLOCK_CORRECTION_LEVEL;
use ullage_model::namespace::edit::{EditCommand, Rename, RenameEntry, fingerprint};
use ullage_model::namespace::lifecycle::timeline::ConfirmDate;
use ullage_model::namespace::lifecycle::{self, ActionTime, Expiration, Rule};
use ullage_model::namespace::rows::{VersionEntry, Versioning};

const ERRORS_IN_DAYS: [i64; 7] = [-19_000, -40, -2, 0, 2, 40, 4000];

fn confirm(store: &mut Store, counts_downtime: bool) {
    let command = ConfirmDate {
        now: store.now(),
        counts_downtime,
    };
    store.submit(SessionCommand::Admin(Box::new(AdminCommand::ConfirmDate(
        command,
    ))));
    store.advance_and_run(0);
}

fn is_unconfirmed(store: &Store) -> bool {
    lifecycle::unconfirmed_clock(&store.world.rows).unwrap().is_some()
}

fn actions(store: &Store) -> [u64; 3] {
    let done = store.status().done;
    [done.expired, done.noncurrent_expired, done.uploads_aborted]
}

#[test]
fn rules_wait_for_the_real_age_whatever_the_clock_showed_before_and_after() {
    let rules = [
        expire("current", 30),
        expire_noncurrent(30, None),
        Rule {
            abort_days: Some(30),
            ..rule("")
        },
    ];
    for at_write in ERRORS_IN_DAYS {
        for later in ERRORS_IN_DAYS {
            let mut store = Store::new(Versioning::Enabled);
            store.set_clock(at_write);
            for key in ["current", "replaced", "replaced"] {
                store.put(key);
            }
            store.begin_upload("upload");
            store.set_clock(later);
            store.put("other");
            store.set_rules(&rules);
            confirm(&mut store, false);
            for _ in 0..30 {
                store.advance_and_run(DAY_MS);
                store.set_rules(&rules);
            }
            assert_eq!(actions(&store), [0; 3], "{at_write}, then {later}");
            // The leader's clock must also reach the date that clients were given.
            store.set_clock(at_write.max(0));
            store.advance_and_run(DAY_MS);
            assert_eq!(actions(&store), [1; 3], "{at_write}, then {later}");
        }
    }
}

#[test]
fn rule_with_a_date_waits_until_the_operator_confirms_a_jump() {
    let mut store = Store::new(Versioning::Off);
    let date = ActionTime::Date(WallTime(START.0 + 30 * DAY_MS));
    let rules = [Rule {
        expiration: Some(Expiration::At(date)),
        ..rule("")
    }];
    store.put("key");
    store.set_clock(40);
    store.set_rules(&rules);
    store.advance_and_run(DAY_MS);
    assert_eq!((store.versions("key").len(), is_unconfirmed(&store)), (1, true));
    confirm(&mut store, false);
    assert_eq!((store.versions("key").len(), is_unconfirmed(&store)), (0, false));
}

#[test]
fn counted_downtime_ages_only_the_objects_from_before_it() {
    let mut store = Store::new(Versioning::Off);
    store.set_rules(&[expire("", 30)]);
    store.put("before");
    store.set_clock(-19_000);
    store.put("backdated");
    store.set_clock(40);
    store.put("after");
    let left = |store: &Store| ["before", "backdated", "after"].map(|key| store.versions(key).len());
    confirm(&mut store, true);
    assert_eq!(left(&store), [0, 1, 1]);
    store.advance_and_run(30 * DAY_MS);
    assert_eq!(left(&store), [0, 1, 1]);
    store.advance_and_run(DAY_MS);
    assert_eq!(left(&store), [0, 0, 0]);
}

#[test]
fn rename_with_the_clock_ahead_makes_an_object_no_older() {
    let mut store = Store::new(Versioning::Off);
    store.set_rules(&[expire("", 30)]);
    store.put("old");
    store.set_clock(40);
    let Some(VersionEntry::Object(row)) = store.versions("old").pop() else {
        panic!("the object is missing")
    };
    let entry = RenameEntry {
        from: "old".to_owned(),
        to: "new".to_owned(),
        seen: fingerprint(&row),
        replaces: None,
    };
    store.submit(SessionCommand::Edit(Box::new(EditCommand::Rename(Box::new(
        Rename {
            actor: ROOT,
            bucket: store.bucket(),
            objects: vec![entry],
            emptied: None,
            random: 1,
            request: None,
            now: store.now(),
        },
    )))));
    store.advance_and_run(30 * DAY_MS);
    assert_eq!(store.versions("new").len(), 1);
    store.advance_and_run(DAY_MS);
    assert_eq!(store.versions("new"), []);
}

#[test]
fn upgrade_keeps_the_age_of_existing_objects() {
    for has_rules in [false, true] {
        let mut store = Store::at_level(CLOCK_CORRECTION_LEVEL, Versioning::Off);
        store.put("key");
        if has_rules {
            store.set_rules(&[expire("", 30)]);
            store.advance_and_run(0);
        }
        store.advance_time(20 * DAY_MS);
        super::raise_to(&mut store.world, FORMAT_LEVEL);
        store.set_clock(40);
        store.set_rules(&[expire("", 30)]);
        store.advance_and_run(10 * DAY_MS + 13 * HOUR_MS);
        assert_eq!(store.versions("key").len(), 1);
        store.advance_and_run(HOUR_MS);
        assert_eq!(store.versions("key"), []);
    }
}
