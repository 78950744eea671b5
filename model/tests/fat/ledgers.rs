//! Vendor ledgers: what is recorded, when a ledger period is settled, and how wrong clocks affect it.

use crate::fixture::raise_to;
use crate::support::ledger::{ledger_periods, stored_byte_ms};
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
/// Midnight of an arbitrary day.
pub const DAY: u64 = 20_800 * DAY_MS;
const BYTES: u64 = 1 << 20;

/// Settles the ledgers, with the leader's wall clock at `now`.
pub fn settle(world: &mut World, now: u64) {
    let now = WallTime(now);
    while world.decide(&Command::CloseLedgerPeriods { now }) == (Reply::Progress { more: true }) {}
}

/// Advances the time under a leader whose clock is correct. All sessions expire.
fn advance_time(world: &mut World, ms: u64) {
    let now = ledger::now(&world.rows, world.now()).unwrap().unwrap();
    world.advance_time(ms);
    settle(world, now.0 + ms);
}

fn availability(world: &World, vendor: VendorId) -> u32 {
    ledger::availability(&world.rows, vendor).unwrap().unwrap()
}

/// Returns a cluster that has kept ledgers since noon, with one vendor and a session.
fn cluster_with_vendor() -> (World, VendorId, SessionId) {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + 12 * HOUR);
    let vendor = world.vendor("one", "a", 1 << 30);
    let session = world.session();
    let automatic = SessionCommand::Admin(Box::new(AdminCommand::RequirePriceApproval(false)));
    assert_eq!(world.submit(session, automatic), Reply::Done);
    (world, vendor, session)
}

/// Stores a chunk, and returns the space that it occupies.
fn store(world: &mut World, vendor: VendorId, session: SessionId, number: u64) -> u64 {
    let lease = world.lease(session, &[vendor], 2 * BYTES);
    let slice = world.slice(blob(session, number), 0, vec![chunk(lease, 0, BYTES, &[vendor])]);
    assert_eq!(world.submit(session, slice), Reply::Done);
    assert!(matches!(
        world.submit(session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    ));
    world.confirm_closes(vendor);
    disk_space(BYTES, 1)
}

fn register_with_terms(world: &mut World, name: &str, owner: &str, price: u64) -> VendorId {
    let mut request = registration(name, "a", vec![device(0, HDD, 1 << 30)]);
    request.characteristics.owner = owner.to_owned();
    request.characteristics.price = price;
    match world.decide(&Command::RegisterVendor(request)) {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

fn periods(ledgers: &[ClosedPeriodRow]) -> Vec<(u64, u64)> {
    let hours = |time: WallTime| (time.0 - DAY) / HOUR;
    ledgers.iter().map(|it| (hours(it.from), hours(it.to))).collect()
}

#[test]
fn day_is_settled_exactly_once_when_the_next_day_starts() {
    let (mut world, vendor, _) = cluster_with_vendor();
    advance_time(&mut world, HOUR);
    let session = world.session();
    let space = store(&mut world, vendor, session, 0);
    advance_time(&mut world, 10 * HOUR);
    assert!(ledger_periods(&world.rows).0.is_empty());
    advance_time(&mut world, HOUR);
    advance_time(&mut world, HOUR);
    let (settled, open) = ledger_periods(&world.rows);
    assert_eq!(
        (periods(&settled), periods(&open)),
        (vec![(12, 24)], vec![(24, 25)])
    );
    assert_eq!(settled[0].held.len(), 1);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(space * 11 * HOUR));
    assert_eq!(settled[0].online_ms, 12 * HOUR);
    assert_eq!(open[0].held[0].byte_ms, u128::from(space * HOUR));
}

#[test]
fn time_without_a_leader_counts_for_neither_payment_nor_availability() {
    let (mut world, vendor, session) = cluster_with_vendor();
    let space = store(&mut world, vendor, session, 0);
    advance_time(&mut world, HOUR);
    // Vendors cannot send heartbeats without a leader, so they are briefly stale when there is a leader
    // again.
    let state = |state| Command::SetVendorState { vendor, state };
    assert_eq!(world.decide(&state(VendorState::Stale)), Reply::Done);
    settle(&mut world, DAY + 3 * DAY_MS + HOUR);
    assert_eq!(world.decide(&state(VendorState::Healthy)), Reply::Done);
    assert_eq!(availability(&world, vendor), PARTS);
    advance_time(&mut world, HOUR);
    let (settled, open) = ledger_periods(&world.rows);
    assert_eq!(
        (periods(&settled), periods(&open)),
        (vec![(12, 73)], vec![(73, 74)])
    );
    for ledger in [&settled[0], &open[0]] {
        assert_eq!((ledger.online_ms, ledger.of_ms), (HOUR, HOUR));
        assert_eq!(ledger.held[0].byte_ms, u128::from(space * HOUR));
    }
}

#[test]
fn change_of_price_or_owner_starts_a_new_ledger_period() {
    let (mut world, ..) = cluster_with_vendor();
    let vendor = register_with_terms(&mut world, "two", "ann", 5);
    world.advance_time(HOUR);
    for (owner, price) in [("ann", 5), ("ann", 7), ("bob", 7)] {
        assert_eq!(register_with_terms(&mut world, "two", owner, price), vendor);
        world.advance_time(HOUR);
    }
    let (settled, open) = ledger_periods(&world.rows);
    let terms = |row: &ClosedPeriodRow| (row.owner.clone(), row.price);
    let settled_terms: Vec<_> = settled.iter().map(terms).collect();
    assert_eq!(settled_terms, [("ann".to_owned(), 5), ("ann".to_owned(), 7)]);
    assert_eq!(periods(&settled), [(12, 14), (14, 15)]);
    assert_eq!(terms(&open[1]), ("bob".to_owned(), 7));
}

#[test]
fn removed_vendor_is_paid_until_its_removal() {
    let (mut world, vendor, session) = cluster_with_vendor();
    let space = store(&mut world, vendor, session, 0);
    advance_time(&mut world, 2 * HOUR);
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
    advance_time(&mut world, 10 * HOUR);
    advance_time(&mut world, 24 * HOUR);
    let (settled, open) = ledger_periods(&world.rows);
    assert_eq!(periods(&settled), [(12, 14), (14, 24)]);
    assert_eq!(stored_byte_ms(&settled)[&vendor], u128::from(space * 2 * HOUR));
    assert_eq!(settled[1].held[0].tally.read_bytes, 9);
    assert!(open.is_empty());
}

#[test]
fn removed_device_class_is_paid_for_the_data_it_stored() {
    let (mut world, vendor, session) = cluster_with_vendor();
    let space = store(&mut world, vendor, session, 0);
    advance_time(&mut world, HOUR);
    world.abandon(session);
    world.collect_garbage();
    advance_time(&mut world, HOUR);
    world.acknowledge_deletions(vendor);
    let devices = vec![device(1, "ssd", 7)];
    assert_eq!(
        world.decide(&Command::UpdateDevices { vendor, devices }),
        Reply::Done
    );
    advance_time(&mut world, 10 * HOUR);
    let (settled, _) = ledger_periods(&world.rows);
    assert_eq!(settled[0].held[0].tally.device_class, HDD);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(space * 2 * HOUR));
    let spaces = query::spaces(&world.rows, vendor).unwrap();
    assert_eq!(
        spaces.len(),
        1,
        "the removed device class must not have a row: {spaces:?}"
    );
}

#[test]
fn upgraded_cluster_keeps_ledgers_from_the_time_of_the_upgrade() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 1 << 30);
    let session = world.session();
    let space = store(&mut world, vendor, session, 0);
    let early = Command::CloseLedgerPeriods { now: WallTime(DAY) };
    assert!(world.rejected(&early).to_string().contains("upgrade finalize"));
    world.advance_time(HOUR);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + HOUR);
    advance_time(&mut world, 23 * HOUR);
    let (settled, _) = ledger_periods(&world.rows);
    assert_eq!(periods(&settled), [(1, 24)]);
    assert_eq!(settled[0].held[0].byte_ms, u128::from(space * 23 * HOUR));
}

#[test]
fn skewed_or_wrong_clocks_add_no_billable_time() {
    let (mut world, vendor, session) = cluster_with_vendor();
    let space = store(&mut world, vendor, session, 0);
    let check = |world: &World, hours: u64| {
        let (mut all, open) = ledger_periods(&world.rows);
        assert_eq!(open.len(), 1);
        all.extend(open);
        assert_eq!(
            stored_byte_ms(&all)[&vendor],
            u128::from(space * hours * HOUR),
            "{all:#?}"
        );
        assert_eq!(all.iter().map(|it| it.of_ms).sum::<u64>(), hours * HOUR);
        let availability = ledger::availability(&world.rows, vendor).unwrap();
        assert_eq!(availability, (hours > 0).then_some(PARTS));
    };
    for clock in [13, 12, 13, 12, 14] {
        settle(&mut world, DAY + clock * HOUR);
    }
    check(&world, 0);
    advance_time(&mut world, HOUR);
    // One leader's clock is briefly a year ahead, and another's is 30 days behind for an hour.
    settle(&mut world, DAY + 365 * DAY_MS);
    settle(&mut world, DAY + 15 * HOUR);
    check(&world, 1);
    assert_eq!(periods(&ledger_periods(&world.rows).1), [(15, 15)]);
    settle(&mut world, DAY + 15 * HOUR - 30 * DAY_MS);
    advance_time(&mut world, HOUR);
    check(&world, 2);
    settle(&mut world, DAY + 16 * HOUR);
    advance_time(&mut world, HOUR);
    check(&world, 3);
    assert_eq!(periods(&ledger_periods(&world.rows).1), [(15, 17)]);
    // The day is still settled at midnight.
    advance_time(&mut world, 7 * HOUR);
    check(&world, 10);
    assert_eq!(periods(&ledger_periods(&world.rows).0)[1..], [(15, 24)]);
}

#[test]
fn history_start_corrects_for_a_fast_first_clock_and_ignores_slow_later_clocks() {
    let mut world = World::new(1);
    raise_to(&mut world, FORMAT_LEVEL);
    settle(&mut world, DAY + 365 * DAY_MS);
    settle(&mut world, DAY + HOUR);
    let since = |world: &World| history::since(&world.rows).unwrap();
    assert_eq!(since(&world), Some(WallTime(DAY + HOUR)));

    let (mut world, ..) = cluster_with_vendor();
    advance_time(&mut world, HOUR);
    settle(&mut world, DAY - 30 * DAY_MS);
    settle(&mut world, DAY + 13 * HOUR);
    assert_eq!(since(&world), Some(WallTime(DAY + 12 * HOUR)));
}

#[test]
fn availability_is_the_share_of_time_that_a_vendor_was_online() {
    let (mut world, vendor, _) = cluster_with_vendor();
    let state = |state| Command::SetVendorState { vendor, state };
    world.advance_time(HOUR);
    for new_state in [VendorState::Stale, VendorState::Dead, VendorState::Healthy] {
        assert_eq!(world.decide(&state(new_state)), Reply::Done);
        world.advance_time(HOUR);
    }
    assert_eq!(availability(&world, vendor), PARTS / 2);
    advance_time(&mut world, 8 * HOUR);
    let (settled, _) = ledger_periods(&world.rows);
    assert_eq!((settled[0].online_ms, settled[0].of_ms), (10 * HOUR, 12 * HOUR));
    // After seven days, the outage no longer counts.
    for _ in 0..7 {
        advance_time(&mut world, DAY_MS);
    }
    assert_eq!(availability(&world, vendor), PARTS);
    assert_eq!(ledger::availability(&world.rows, VendorId(99)).unwrap(), None);
}

#[test]
fn open_ledgers_are_returned_with_the_last_page() {
    let (mut world, ..) = cluster_with_vendor();
    for _ in 0..3 {
        advance_time(&mut world, DAY_MS);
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
            panic!("unexpected response to a ledger query");
        };
        let is_last = number == 3;
        assert_eq!((settled.len(), open.len()), if is_last { (0, 1) } else { (1, 0) });
        assert_eq!(next.is_none(), is_last);
        after = next;
    }
}

#[test]
fn transfers_and_audits_are_summed() {
    let (mut world, vendor, session) = cluster_with_vendor();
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
    let tally = ledger_periods(&world.rows).1[0].held[0].tally.clone();
    assert_eq!((tally.written_bytes, tally.read_bytes), (6, 32));
    assert_eq!((tally.audits.passed, tally.audits.wrong), (1, 2));
}

#[test]
fn old_ledger_periods_expire_however_many_and_not_because_of_a_wrong_clock() {
    let (mut world, ..) = cluster_with_vendor();
    // One vendor changes its price many times in one day.
    let changes = ROWS_PER_COMMAND as u64 / 2;
    for price in 0..changes {
        register_with_terms(&mut world, "two", "ann", price);
    }
    let count = |world: &World| ledger_periods(&world.rows).0.len() as u64;
    for _ in 0..SETTLEMENT_RETENTION_DAYS {
        advance_time(&mut world, DAY_MS);
    }
    assert_eq!(count(&world), 2 * SETTLEMENT_RETENTION_DAYS + changes - 1);
    advance_time(&mut world, DAY_MS);
    advance_time(&mut world, DAY_MS);
    assert_eq!(count(&world), 2 * (SETTLEMENT_RETENTION_DAYS + 1));
    settle(&mut world, DAY + 5000 * DAY_MS);
    assert_eq!(count(&world), 2 * (SETTLEMENT_RETENTION_DAYS + 2));
}

#[test]
fn availability_uses_one_entry_per_day_however_often_the_price_changes() {
    let (mut world, ..) = cluster_with_vendor();
    for hour in 0..20 * 24 {
        register_with_terms(&mut world, "two", "ann", hour);
        advance_time(&mut world, HOUR);
    }
    let vendor = register_with_terms(&mut world, "two", "ann", 0);
    let ledger: OpenPeriodRow = world
        .rows
        .row(Column::Vendors, &keys::open_period(vendor))
        .unwrap()
        .unwrap();
    let total_ms: u64 = ledger.recent.iter().map(|it| it.of_ms).sum();
    assert!(
        (7 * DAY_MS..=8 * DAY_MS).contains(&total_ms),
        "{:?}",
        ledger.recent
    );
    assert!(ledger.recent.len() <= 8, "{:?}", ledger.recent);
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
