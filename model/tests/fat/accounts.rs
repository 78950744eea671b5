//! The service record of vendors: what is counted, when accounts are closed, what clocks can do to them.

use crate::scene::raise_to;
use crate::support::ledger::{accounts, held};
use crate::support::{HDD, World, blob, chunk, device, registration};
use ullage_model::admin::AdminCommand;
use ullage_model::cluster_time::WallTime;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::ledger::{self, DAY_MS, MONTH_MS, Transfers, amount, record_audit};
use ullage_model::fat::rows::{AuditOutcome, ClosedPeriodRow, OpenPeriodRow, VendorState};
use ullage_model::fat::{history, keys, query};
use ullage_model::ids::{SessionId, VendorId};
use ullage_model::limits::{ROWS_PER_COMMAND, SETTLEMENT_RETENTION_DAYS};
use ullage_model::query::{Query, QueryResponse, evaluate};
use ullage_model::reply::Reply;
use ullage_model::step::{LogPosition, ReadRows, Step};
use ullage_model::store::Column;
use ullage_model::units::{PARTS, disk_space};

pub const HOUR: u64 = 3_600_000;
/// A midnight.
pub const DAY: u64 = 20_800 * DAY_MS;
const BYTES: u64 = 1 << 20;

/// The leader's clock says `now`.
pub fn settle(world: &mut World, now: u64) {
    let now = WallTime(now);
    while world.decide(&Command::SettleAccounts { now }) == (Reply::Progress { more: true }) {}
}

/// Time passes while somebody leads, whose clock is right. No session outlives that.
fn forward(world: &mut World, ms: u64) {
    let now = ledger::now(&world.rows, world.now()).unwrap().unwrap();
    world.pass(ms);
    settle(world, now.0 + ms);
}

fn availability(world: &World, vendor: VendorId) -> u32 {
    ledger::availability(&world.rows, vendor).unwrap().unwrap()
}

/// A cluster that keeps accounts since noon, with a vendor.
fn begin() -> (World, VendorId, SessionId) {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + 12 * HOUR);
    let vendor = world.vendor("one", "a", 1 << 30);
    let session = world.session();
    let automatic = SessionCommand::Admin(Box::new(AdminCommand::RequirePriceApproval(false)));
    assert_eq!(world.submit(session, automatic), Reply::Done);
    (world, vendor, session)
}

/// Stores a chunk; answers the room that it takes.
fn store(world: &mut World, vendor: VendorId, session: SessionId, number: u64) -> u64 {
    let lease = world.lease(session, &[vendor], 2 * BYTES);
    let slice = world.slice(blob(session, number), 0, vec![chunk(lease, 0, BYTES, &[vendor])]);
    assert_eq!(world.submit(session, slice), Reply::Done);
    assert!(matches!(
        world.submit(session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    ));
    world.confirm_all(vendor);
    disk_space(BYTES, 1)
}

fn with_terms(world: &mut World, name: &str, owner: &str, price: u64) -> VendorId {
    let mut request = registration(name, "a", vec![device(0, HDD, 1 << 30)]);
    request.characteristics.owner = owner.to_owned();
    request.characteristics.price = price;
    match world.decide(&Command::RegisterVendor(request)) {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

fn times(accounts: &[ClosedPeriodRow]) -> Vec<(u64, u64)> {
    let hours = |time: WallTime| (time.0 - DAY) / HOUR;
    accounts.iter().map(|it| (hours(it.from), hours(it.to))).collect()
}

#[test]
fn a_day_is_settled_when_the_next_begins_and_only_once() {
    let (mut world, vendor, _) = begin();
    forward(&mut world, HOUR);
    let session = world.session();
    let taken = store(&mut world, vendor, session, 0);
    forward(&mut world, 10 * HOUR);
    assert!(accounts(&world.rows).0.is_empty());
    forward(&mut world, HOUR);
    forward(&mut world, HOUR);
    let (settled, open) = accounts(&world.rows);
    assert_eq!((times(&settled), times(&open)), (vec![(12, 24)], vec![(24, 25)]));
    assert_eq!(settled[0].held.len(), 1);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(taken * 11 * HOUR));
    assert_eq!(settled[0].heard_ms, 12 * HOUR);
    assert_eq!(open[0].held[0].byte_ms, u128::from(taken * HOUR));
}

#[test]
fn time_without_a_leader_is_neither_owed_nor_missed() {
    let (mut world, vendor, session) = begin();
    let taken = store(&mut world, vendor, session, 0);
    forward(&mut world, HOUR);
    // Vendors cannot report to nobody, and are silent for a moment yet when somebody leads again.
    let state = |state| Command::SetVendorState { vendor, state };
    assert_eq!(world.decide(&state(VendorState::Stale)), Reply::Done);
    settle(&mut world, DAY + 3 * DAY_MS + HOUR);
    assert_eq!(world.decide(&state(VendorState::Healthy)), Reply::Done);
    assert_eq!(availability(&world, vendor), PARTS);
    forward(&mut world, HOUR);
    let (settled, open) = accounts(&world.rows);
    assert_eq!((times(&settled), times(&open)), (vec![(12, 73)], vec![(73, 74)]));
    for account in [&settled[0], &open[0]] {
        assert_eq!((account.heard_ms, account.of_ms), (HOUR, HOUR));
        assert_eq!(account.held[0].byte_ms, u128::from(taken * HOUR));
    }
}

#[test]
fn each_price_and_each_owner_has_an_account_of_its_own() {
    let (mut world, ..) = begin();
    let vendor = with_terms(&mut world, "two", "ann", 5);
    world.pass(HOUR);
    for (owner, price) in [("ann", 5), ("ann", 7), ("bob", 7)] {
        assert_eq!(with_terms(&mut world, "two", owner, price), vendor);
        world.pass(HOUR);
    }
    let (settled, open) = accounts(&world.rows);
    let terms = |row: &ClosedPeriodRow| (row.owner.clone(), row.price);
    let of: Vec<_> = settled.iter().map(terms).collect();
    assert_eq!(of, [("ann".to_owned(), 5), ("ann".to_owned(), 7)]);
    assert_eq!(times(&settled), [(12, 14), (14, 15)]);
    assert_eq!(terms(&open[1]), ("bob".to_owned(), 7));
}

#[test]
fn a_vendor_that_is_removed_is_paid_up_to_then() {
    let (mut world, vendor, session) = begin();
    let taken = store(&mut world, vendor, session, 0);
    forward(&mut world, 2 * HOUR);
    assert_eq!(world.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    let session = world.session();
    let late = Transfers {
        vendor,
        device_class: HDD.to_owned(),
        written_bytes: 0,
        read_bytes: 9,
    };
    assert_eq!(
        world.submit(session, SessionCommand::NoteTransfers(vec![late])),
        Reply::Done
    );
    forward(&mut world, 10 * HOUR);
    forward(&mut world, 24 * HOUR);
    let (settled, open) = accounts(&world.rows);
    assert_eq!(times(&settled), [(12, 14), (14, 24)]);
    assert_eq!(held(&settled)[&vendor], u128::from(taken * 2 * HOUR));
    assert_eq!(settled[1].held[0].tally.read_bytes, 9);
    assert!(open.is_empty());
}

#[test]
fn a_device_class_that_vanishes_is_paid_for_what_it_held() {
    let (mut world, vendor, session) = begin();
    let taken = store(&mut world, vendor, session, 0);
    forward(&mut world, HOUR);
    world.abandon(session);
    world.drain();
    forward(&mut world, HOUR);
    world.erase_all(vendor);
    let devices = vec![device(1, "ssd", 7)];
    assert_eq!(
        world.decide(&Command::UpdateDevices { vendor, devices }),
        Reply::Done
    );
    forward(&mut world, 10 * HOUR);
    let (settled, _) = accounts(&world.rows);
    assert_eq!(settled[0].held[0].tally.device_class, HDD);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(taken * 2 * HOUR));
    let rooms = query::spaces(&world.rows, vendor).unwrap();
    assert_eq!(
        rooms.len(),
        1,
        "the class that is gone has no row any more: {rooms:?}"
    );
}

#[test]
fn a_cluster_that_was_upgraded_counts_from_then_on() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 1 << 30);
    let session = world.session();
    let taken = store(&mut world, vendor, session, 0);
    let early = Command::SettleAccounts { now: WallTime(DAY) };
    assert!(world.refused(&early).to_string().contains("upgrade finalize"));
    world.pass(HOUR);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + HOUR);
    forward(&mut world, 23 * HOUR);
    let (settled, _) = accounts(&world.rows);
    assert_eq!(times(&settled), [(1, 24)]);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(taken * 23 * HOUR));
}

#[test]
fn clocks_that_differ_or_are_wrong_make_no_time() {
    let (mut world, vendor, session) = begin();
    let taken = store(&mut world, vendor, session, 0);
    let check = |world: &World, hours: u64| {
        let (mut all, open) = accounts(&world.rows);
        assert_eq!(open.len(), 1);
        all.extend(open);
        assert_eq!(held(&all)[&vendor], u128::from(taken * hours * HOUR), "{all:#?}");
        assert_eq!(all.iter().map(|it| it.of_ms).sum::<u64>(), hours * HOUR);
        let heard = ledger::availability(&world.rows, vendor).unwrap();
        assert_eq!(heard, (hours > 0).then_some(PARTS));
    };
    for clock in [13, 12, 13, 12, 14] {
        settle(&mut world, DAY + clock * HOUR);
    }
    check(&world, 0);
    forward(&mut world, HOUR);
    // One is a year ahead for a moment, another one 30 days behind for an hour.
    settle(&mut world, DAY + 365 * DAY_MS);
    settle(&mut world, DAY + 15 * HOUR);
    check(&world, 1);
    assert_eq!(times(&accounts(&world.rows).1), [(15, 15)]);
    settle(&mut world, DAY + 15 * HOUR - 30 * DAY_MS);
    forward(&mut world, HOUR);
    check(&world, 2);
    settle(&mut world, DAY + 16 * HOUR);
    forward(&mut world, HOUR);
    check(&world, 3);
    assert_eq!(times(&accounts(&world.rows).1), [(15, 17)]);
    // Midnight comes as always.
    forward(&mut world, 7 * HOUR);
    check(&world, 10);
    assert_eq!(times(&accounts(&world.rows).0)[1..], [(15, 24)]);
}

#[test]
fn a_first_clock_that_was_ahead_hides_nothing_and_later_ones_that_are_behind_add_nothing() {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + 365 * DAY_MS);
    settle(&mut world, DAY + HOUR);
    let since = |world: &World| history::since(&world.rows).unwrap();
    assert_eq!(since(&world), Some(WallTime(DAY + HOUR)));

    let (mut world, ..) = begin();
    forward(&mut world, HOUR);
    settle(&mut world, DAY - 30 * DAY_MS);
    settle(&mut world, DAY + 13 * HOUR);
    assert_eq!(since(&world), Some(WallTime(DAY + 12 * HOUR)));
}

#[test]
fn availability_is_the_time_that_a_vendor_was_heard() {
    let (mut world, vendor, _) = begin();
    let state = |state| Command::SetVendorState { vendor, state };
    world.pass(HOUR);
    for becomes in [VendorState::Stale, VendorState::Dead, VendorState::Healthy] {
        assert_eq!(world.decide(&state(becomes)), Reply::Done);
        world.pass(HOUR);
    }
    assert_eq!(availability(&world, vendor), PARTS / 2);
    forward(&mut world, 8 * HOUR);
    let (settled, _) = accounts(&world.rows);
    assert_eq!((settled[0].heard_ms, settled[0].of_ms), (10 * HOUR, 12 * HOUR));
    // Seven days later nothing is known of that any more.
    for _ in 0..7 {
        forward(&mut world, DAY_MS);
    }
    assert_eq!(availability(&world, vendor), PARTS);
    assert_eq!(ledger::availability(&world.rows, VendorId(99)).unwrap(), None);
}

#[test]
fn open_accounts_come_with_the_last_settled_ones() {
    let (mut world, ..) = begin();
    for _ in 0..3 {
        forward(&mut world, DAY_MS);
    }
    let mut after = None;
    for number in 0..4 {
        let page = Query::Settled {
            from: WallTime(0),
            to: WallTime(u64::MAX),
            after: after.take(),
            limit: 1,
        };
        let QueryResponse::Settled { settled, next, open } = evaluate(&world.rows, &page).unwrap() else {
            panic!("accounts are asked for");
        };
        let is_last = number == 3;
        assert_eq!((settled.len(), open.len()), if is_last { (0, 1) } else { (1, 0) });
        assert_eq!(next.is_none(), is_last);
        after = next;
    }
}

#[test]
fn transfers_and_audits_are_added_up() {
    let (mut world, vendor, session) = begin();
    let one = |written_bytes, read_bytes| Transfers {
        vendor,
        device_class: HDD.to_owned(),
        written_bytes,
        read_bytes,
    };
    for transfers in [vec![one(5, 0), one(1, 2)], vec![one(0, 30)]] {
        assert_eq!(
            world.submit(session, SessionCommand::NoteTransfers(transfers)),
            Reply::Done
        );
    }
    let at = LogPosition {
        index: world.index,
        cluster_time: world.now(),
    };
    let rows = world.rows.clone();
    let mut step = Step::new(&rows, at, FORMAT_LEVEL);
    for outcome in [AuditOutcome::Passed, AuditOutcome::Wrong, AuditOutcome::Wrong] {
        record_audit(&mut step, vendor, HDD, outcome).unwrap();
    }
    world.rows.apply(step.into_changes());
    let tally = accounts(&world.rows).1[0].held[0].tally.clone();
    assert_eq!((tally.written_bytes, tally.read_bytes), (6, 32));
    assert_eq!((tally.audits.passed, tally.audits.wrong), (1, 2));
}

#[test]
fn old_accounts_go_however_many_there_are_of_a_day_and_a_wrong_clock_takes_none() {
    let (mut world, ..) = begin();
    // One vendor thinks about its price all day.
    let changes = ROWS_PER_COMMAND as u64 / 2;
    for price in 0..changes {
        with_terms(&mut world, "two", "ann", price);
    }
    let count = |world: &World| accounts(&world.rows).0.len() as u64;
    for _ in 0..SETTLEMENT_RETENTION_DAYS {
        forward(&mut world, DAY_MS);
    }
    assert_eq!(count(&world), 2 * SETTLEMENT_RETENTION_DAYS + changes - 1);
    forward(&mut world, DAY_MS);
    forward(&mut world, DAY_MS);
    assert_eq!(count(&world), 2 * (SETTLEMENT_RETENTION_DAYS + 1));
    settle(&mut world, DAY + 5000 * DAY_MS);
    assert_eq!(count(&world), 2 * (SETTLEMENT_RETENTION_DAYS + 2));
}

#[test]
fn availability_takes_a_number_a_day_however_often_a_price_changes() {
    let (mut world, ..) = begin();
    for hour in 0..20 * 24 {
        with_terms(&mut world, "two", "ann", hour);
        forward(&mut world, HOUR);
    }
    let vendor = with_terms(&mut world, "two", "ann", 0);
    let account: OpenPeriodRow = world
        .rows
        .row(Column::Vendors, &keys::open_period(vendor))
        .unwrap()
        .unwrap();
    let of: u64 = account.recent.iter().map(|it| it.of_ms).sum();
    assert!((7 * DAY_MS..=8 * DAY_MS).contains(&of), "{:?}", account.recent);
    assert!(account.recent.len() <= 8, "{:?}", account.recent);
}

#[test]
fn amounts_are_exact() {
    let gib_months = |count: u128| (count * u128::from(MONTH_MS)) << 30;
    assert_eq!(amount(gib_months(1), 5000), 5000);
    assert_eq!(amount(gib_months(1) / 30, 5000), 167);
    assert_eq!(amount(gib_months(1) / 2, 1), 1);
    assert_eq!(amount(gib_months(1) / 2 - 1, 1), 0);
    assert_eq!(amount(gib_months(1 << 20), u64::MAX), u128::from(u64::MAX) << 20);
    assert_eq!(amount(u128::MAX, 0), 0);
}
