//! Dates from a wrong wall clock have no effect once it is corrected.

use crate::epochs::NOW;
use crate::fixture::raise_to;
use crate::support::World;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::{DAY_MS, MONTH_MS};
use ullage_model::fat::query;
use ullage_model::fat::vendor_backup::{self, BackupFileRow, VendorBackupChange};
use ullage_model::namespace::bucket;
use ullage_model::namespace::reports::{
    self, ConfigurationKind, Frequency, ReportsCommand, SetConfiguration,
};
use ullage_model::namespace::request::{Actor, BucketRef};
use ullage_model::namespace::rows::{BucketAccess, ROOT_USER};
use ullage_model::reply::Reply;

fn world() -> World {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    world
}

#[test]
fn next_backup_replaces_one_that_is_dated_in_the_future() {
    let mut world = world();
    for time in [NOW.plus(MONTH_MS), NOW] {
        world.decide(&Command::NoteBackup { time });
    }
    assert_eq!(query::backup_time(&world.rows).unwrap(), Some(NOW));
}

#[test]
fn backup_on_vendors_ages_in_cluster_time() {
    let mut world = world();
    world.advance_time(700);
    let full = BackupFileRow {
        is_full: true,
        until: NOW,
        ..BackupFileRow::default()
    };
    world.decide(&Command::ChangeVendorBackup(VendorBackupChange::RecordFile(full)));
    world.advance_time(5000);
    for now in [NOW.plus(MONTH_MS), NOW.minus(MONTH_MS)] {
        assert_eq!(vendor_backup::age_ms(&world.rows, &full, now).unwrap(), 5000);
    }
}

#[test]
fn inventory_is_rescheduled_when_the_clock_is_set_back() {
    let mut world = world();
    let now = NOW.plus(MONTH_MS);
    world.decide(&Command::CloseLedgerPeriods { now });
    let session = world.session();
    let actor = Actor {
        user: ROOT_USER,
        settings_version: 0,
    };
    let create = SessionCommand::CreateBucket {
        actor,
        name: "bucket".to_owned(),
        region: String::new(),
        access: BucketAccess::default(),
        now,
    };
    world.submit(session, create);
    let row = bucket::by_name(&world.rows, "bucket").unwrap().unwrap();
    let set = ReportsCommand::Set(SetConfiguration {
        actor,
        bucket: BucketRef {
            bucket: row.bucket,
            settings_version: row.settings_version,
        },
        kind: ConfigurationKind::Inventory,
        id: "daily".to_owned(),
        document: Some(String::new()),
        frequency: Some(Frequency::Daily),
        now,
    });
    assert_eq!(
        world.submit(session, SessionCommand::Reports(Box::new(set))),
        Reply::Done
    );
    world.decide(&Command::CloseLedgerPeriods { now: NOW });
    let waiting = [NOW, NOW.plus(DAY_MS)].map(|now| reports::backlog(&world.rows, now).unwrap().waiting);
    assert_eq!(waiting, [0, 1]);
}
