//! Room kept for a user: who gets it, what comes back, what becomes of it when vendors go.

mod limits;

use crate::scene::raise_to;
use crate::support::{HDD, STANDARD, World, allocate, blob, chunk, class, device};
use std::collections::BTreeMap;
use ullage_model::cluster_time::{ClusterTime, WallTime};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{SpaceRequest, VendorLoad, recalling_helps};
use ullage_model::fat::reservation::spread::{self, ReservationChange, Search};
use ullage_model::fat::reservation::{self, NewReservation, ReservationState};
use ullage_model::fat::rows::{ClassRow, DeviceReport, ReservationRow, VendorState};
use ullage_model::fat::site::Site;
use ullage_model::fat::{capacity, query};
use ullage_model::ids::{LeaseId, ReservationId, SessionId, UserId, VendorId};
use ullage_model::limits::{
    CHUNK_BYTES_MIN, ENDED_RESERVATION_KEPT_MS, LEASE_MS, RESERVATION_MS_MAX, RESERVATIONS_PER_USER,
};
use ullage_model::namespace::rows::LimitScope;
use ullage_model::namespace::tenant_limits::{LimitsCommand, ReservationLimit};
use ullage_model::rejection::{Rejection, ReservationProblem};
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

const ROOT: UserId = UserId(0);
const ANNA: UserId = UserId(7);
const BERT: UserId = UserId(8);
const HOUR: u64 = 3_600_000;
/// What a vendor of these tests has, in whole chunks.
const CHUNKS: u64 = 64;

fn chunk_room() -> u64 {
    disk_space(CHUNK_BYTES_MIN, 1)
}

fn nobody_is_busy(_: VendorId) -> VendorLoad {
    VendorLoad::default()
}

/// A cluster at the newest level, whose vendors stand in these zones.
fn begin(class: ClassRow, zones: &[&str]) -> (World, Vec<VendorId>, SessionId) {
    let mut world = World::with_class(class);
    raise_to(&mut world, FORMAT_LEVEL);
    let vendor = |(at, zone): (usize, &&str)| world.vendor(&format!("v{at}"), zone, CHUNKS * chunk_room());
    let vendors = zones.iter().enumerate().map(vendor).collect();
    let session = world.session();
    set_default_limit(&mut world, session, ReservationLimit::Unlimited);
    (world, vendors, session)
}

fn set_default_limit(world: &mut World, session: SessionId, limit: ReservationLimit) {
    let set = LimitsCommand::SetReservationLimit(LimitScope::Default, Some(limit));
    assert_eq!(
        world.submit(session, SessionCommand::Limits(Box::new(set))),
        Reply::Done
    );
}

/// The same with vendors that have so many chunks each.
fn begin_with(class: ClassRow, stand: &[(&str, u64)]) -> (World, Vec<VendorId>, SessionId) {
    let zones: Vec<&str> = stand.iter().map(|(zone, _)| *zone).collect();
    let (mut world, vendors, session) = begin(class, &zones);
    for (vendor, (_, chunks)) in vendors.iter().zip(stand) {
        let devices = vec![device(0, HDD, chunks * chunk_room())];
        update(&mut world, *vendor, devices);
    }
    (world, vendors, session)
}

fn update(world: &mut World, vendor: VendorId, devices: Vec<DeviceReport>) {
    let update = Command::UpdateDevices { vendor, devices };
    assert_eq!(world.decide(&update), Reply::Done);
}

fn wanted(owner: UserId, chunks: u64) -> NewReservation {
    NewReservation {
        owner,
        class: STANDARD.to_owned(),
        bytes: chunks * CHUNK_BYTES_MIN,
        max_price: None,
        life_ms: HOUR,
        now: WallTime(1),
        avoid: Vec::new(),
    }
}

fn chosen(world: &World, new: &NewReservation) -> spread::ReservationPlacement {
    let class = query::class(&world.rows, &new.class).unwrap().unwrap();
    let class = reservation::with_max_price(class, new.max_price);
    let wanted = capacity::space_for(&class, new.bytes);
    let search = Search {
        load: &nobody_is_busy,
        avoid: &new.avoid,
        after_recall: false,
    };
    spread::choose_new(&world.rows, &class, wanted, search).unwrap()
}

/// Has room kept as the leader would.
fn reserve(world: &mut World, session: SessionId, new: NewReservation) -> ReservationId {
    let chosen = chosen(world, &new);
    assert_eq!(chosen.shortfall, 0, "{new:?}");
    let rows = chosen.rows;
    match world.submit(session, SessionCommand::Reserve { new, rows }) {
        Reply::Reservation(reservation) => reservation,
        reply => panic!("reserve: {reply:?}"),
    }
}

fn row(world: &World, id: ReservationId) -> ReservationRow {
    query::reservation(&world.rows, id).unwrap().unwrap()
}

fn state(world: &World, id: ReservationId) -> ReservationState {
    reservation::state(&world.rows, &row(world, id)).unwrap()
}

/// Bytes kept for users at each vendor.
fn reserved(world: &World, vendors: &[VendorId]) -> Vec<u64> {
    vendors
        .iter()
        .map(|vendor| world.room(*vendor).reserved)
        .collect()
}

fn draw(user: UserId, reservation: ReservationId, vendors: &[VendorId], bytes: u64) -> SessionCommand {
    SessionCommand::AllocateReserved {
        reservation,
        user,
        class: STANDARD.to_owned(),
        rows: vendors.iter().map(|it| (*it, HDD.to_owned(), bytes)).collect(),
        duration_ms: LEASE_MS,
    }
}

fn lease_of(world: &mut World, session: SessionId, command: SessionCommand) -> LeaseId {
    match world.submit(session, command) {
        Reply::Lease { lease, .. } => lease,
        reply => panic!("no lease: {reply:?}"),
    }
}

fn tick(world: &mut World, to: u64) {
    assert_eq!(world.decide(&Command::Tick { to: ClusterTime(to) }), Reply::Done);
}

/// What the leader does for a reservation, until nothing is due.
fn tend(world: &mut World, id: ReservationId) {
    for _ in 0..10 {
        let held = row(world, id);
        if state(world, id).short_bytes == 0 {
            return;
        }
        let ReservationChange { less, more } =
            spread::choose_replacement(&world.rows, &held, &nobody_is_busy).unwrap();
        if more.is_empty() {
            return;
        }
        let command = Command::PlaceReserved {
            reservation: id,
            less,
            more,
        };
        assert_eq!(world.decide(&command), Reply::Done);
    }
    panic!("{id} is placed anew for ever");
}

#[test]
fn what_is_reserved_is_nobody_elses() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, wanted(ANNA, 60));
    let kept: u64 = reserved(&world, &vendors).iter().sum();
    assert!(kept >= 2 * 60 * chunk_room());
    assert_eq!(state(&world, id).left_bytes, 60 * CHUNK_BYTES_MIN);
    for (at, &vendor) in vendors.iter().enumerate() {
        let free = world.room(vendor).free();
        let another = vendors[(at + 1) % vendors.len()];
        let asked = free + 1;
        assert_eq!(
            world.submit_refused(session, allocate(&[vendor, another], asked)),
            Rejection::NoRoom { vendor, free, asked }
        );
    }
    // Not even who reserves may take another's.
    let foreign = ReservationProblem::Foreign.of(id);
    assert_eq!(
        world.submit_refused(session, draw(BERT, id, &vendors, 1)),
        foreign
    );
    let back = SessionCommand::ReturnReservation {
        user: BERT,
        reservation: id,
    };
    assert_eq!(world.submit_refused(session, back), foreign);
    // The root user may do what the owner may.
    lease_of(&mut world, session, draw(ROOT, id, &vendors, chunk_room()));
    lease_of(&mut world, session, draw(ANNA, id, &vendors, chunk_room()));
}

#[test]
fn leases_give_back_what_they_did_not_use() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, wanted(ANNA, 20));
    let before = reserved(&world, &vendors);
    let lease = lease_of(&mut world, session, draw(ANNA, id, &vendors, 8 * chunk_room()));
    assert_eq!(
        state(&world, id).left_bytes,
        20 * CHUNK_BYTES_MIN,
        "what is leased is his still"
    );
    let chunks = (0..3)
        .map(|number| chunk(lease, number, CHUNK_BYTES_MIN, &vendors))
        .collect();
    let slice = world.slice(blob(session, 1), 0, chunks);
    assert_eq!(world.submit(session, slice), Reply::Done);
    let stored = state(&world, id);
    assert_eq!(
        (stored.used_bytes, stored.left_bytes),
        (3 * CHUNK_BYTES_MIN, 17 * CHUNK_BYTES_MIN)
    );
    let shrink = SessionCommand::ShrinkLease {
        lease,
        rows: vec![(vendors[0], chunk_room())],
    };
    assert_eq!(world.submit(session, shrink), Reply::Done);
    assert_eq!(
        world.submit(session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    );
    for vendor in &vendors {
        world.confirm_all(*vendor);
    }
    assert!(query::lease(&world.rows, lease).unwrap().is_none());
    let now: Vec<u64> = before.iter().map(|bytes| bytes - 3 * chunk_room()).collect();
    assert_eq!(reserved(&world, &vendors), now);
    assert_eq!(
        state(&world, id),
        ReservationState {
            leased: Vec::new(),
            row: row(&world, id),
            ..stored
        }
    );
}

#[test]
fn it_ends_by_itself_and_gives_everything_back() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c"]);
    let free: Vec<u64> = vendors.iter().map(|vendor| world.room(*vendor).free()).collect();
    let id = reserve(&mut world, session, wanted(ANNA, 10));
    let lease = lease_of(&mut world, session, draw(ANNA, id, &vendors[..2], chunk_room()));
    tick(&mut world, HOUR - 1);
    assert_eq!(row(&world, id).ended, None);
    tick(&mut world, HOUR);
    assert_eq!(row(&world, id).ended, Some(ClusterTime(HOUR)));
    assert_eq!(reserved(&world, &vendors), [0, 0, 0]);
    assert_eq!(
        world.submit_refused(session, draw(ANNA, id, &vendors, 1)),
        Rejection::SessionGone,
        "the gateway was silent for an hour"
    );
    let other = world.session();
    let expired = ReservationProblem::Expired.of(id);
    assert_eq!(world.submit_refused(other, draw(ANNA, id, &vendors, 1)), expired);
    // What gateways held of it is free, too, when they give it back.
    for vendor in &vendors {
        world.confirm_all(*vendor);
    }
    assert!(query::lease(&world.rows, lease).unwrap().is_none());
    let now: Vec<u64> = vendors.iter().map(|vendor| world.room(*vendor).free()).collect();
    assert_eq!(now, free);
    tick(&mut world, HOUR + ENDED_RESERVATION_KEPT_MS + 1);
    assert_eq!(query::reservation(&world.rows, id).unwrap(), None);
}

#[test]
fn it_is_extended_and_returned() {
    let (mut world, vendors, session) = begin(class(1, 0), &["a", "b"]);
    let id = reserve(&mut world, session, wanted(ANNA, 10));
    let extend = |life_ms| SessionCommand::ExtendReservation {
        user: ANNA,
        reservation: id,
        life_ms,
        now: WallTime(5),
    };
    let deadline = |at| Reply::Deadline(ClusterTime(at));
    assert_eq!(
        world.submit(session, extend(HOUR / 2)),
        deadline(HOUR),
        "never earlier"
    );
    assert_eq!(world.submit(session, extend(3 * HOUR)), deadline(3 * HOUR));
    assert_eq!(row(&world, id).ends, WallTime(5 + 3 * HOUR));
    let too_long = world.submit_refused(session, extend(RESERVATION_MS_MAX + 1));
    assert!(too_long.to_string().contains("TTL"), "{too_long}");
    let back = SessionCommand::ReturnReservation {
        user: ANNA,
        reservation: id,
    };
    assert_eq!(world.submit(session, back.clone()), Reply::Done);
    assert_eq!(world.submit(session, back), Reply::Done);
    assert_eq!(reserved(&world, &vendors), [0, 0]);
    let returned = ReservationProblem::Returned.of(id);
    assert_eq!(world.submit_refused(session, extend(HOUR)), returned);
    assert_eq!(
        world.submit_refused(session, draw(ANNA, id, &vendors, 1)),
        returned
    );
    let unknown = ReservationId(999);
    assert_eq!(
        world.submit_refused(session, draw(ANNA, unknown, &vendors, 1)),
        ReservationProblem::Unknown.of(unknown)
    );
}

#[test]
fn what_cannot_be_kept_is_not_promised() {
    let (mut world, vendors, session) = begin(class(2, 2), &["a", "a", "b"]);
    // Every chunk needs a copy in zone b, which one vendor has.
    let most = CHUNKS - 2;
    assert_eq!(chosen(&world, &wanted(ANNA, most)).shortfall, 0);
    let too_much = chosen(&world, &wanted(ANNA, most + 5));
    assert_eq!(too_much.shortfall, 5 * chunk_room());
    let refused = |world: &mut World, new: NewReservation, rows: Vec<(VendorId, String, u64)>| {
        world
            .submit_refused(session, SessionCommand::Reserve { new, rows })
            .to_string()
    };
    let at = |vendors: &[VendorId], chunks: u64| -> Vec<(VendorId, String, u64)> {
        let bytes = chunks * chunk_room();
        vendors
            .iter()
            .map(|vendor| (*vendor, HDD.to_owned(), bytes))
            .collect()
    };
    let new = wanted(ANNA, 10);
    let words = refused(&mut world, new.clone(), at(&vendors[..2], 20));
    assert!(words.contains("cannot hold"), "both are in one zone: {words}");
    let words = refused(&mut world, new.clone(), at(&vendors, CHUNKS + 1));
    assert!(words.contains("free"), "{words}");
    let words = refused(
        &mut world,
        NewReservation {
            bytes: 0,
            ..new.clone()
        },
        at(&vendors, 20),
    );
    assert!(words.contains("1 byte to"), "{words}");
    let words = refused(
        &mut world,
        NewReservation {
            class: "COLD".to_owned(),
            ..new
        },
        at(&vendors, 20),
    );
    assert!(words.contains("no storage class named COLD"), "{words}");
}

#[test]
fn their_number_is_bounded() {
    let (mut world, _, session) = begin(class(1, 0), &["a", "b"]);
    world.unchecked = true;
    let tiny = NewReservation {
        bytes: 1,
        ..wanted(ANNA, 1)
    };
    let rows = vec![(
        query::vendor_rows(&world.rows).unwrap()[0].vendor,
        HDD.to_owned(),
        1000,
    )];
    let reserve = |owner| SessionCommand::Reserve {
        new: NewReservation {
            owner,
            ..tiny.clone()
        },
        rows: rows.clone(),
    };
    for _ in 0..RESERVATIONS_PER_USER {
        assert!(matches!(
            world.submit(session, reserve(ANNA)),
            Reply::Reservation(_)
        ));
    }
    let words = world.submit_refused(session, reserve(ANNA)).to_string();
    assert!(words.contains("return one"), "{words}");
    assert!(matches!(
        world.submit(session, reserve(BERT)),
        Reply::Reservation(_)
    ));
}

#[test]
fn a_lost_vendors_part_is_kept_elsewhere() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, wanted(ANNA, 30));
    let lost = vendors[0];
    let dead = |state| Command::SetVendorState { vendor: lost, state };
    assert_eq!(world.decide(&dead(VendorState::Dead)), Reply::Done);
    assert!(state(&world, id).short_bytes > 0);
    tend(&mut world, id);
    let now = state(&world, id);
    assert_eq!((now.short_bytes, now.left_bytes), (0, 30 * CHUNK_BYTES_MIN));
    assert!(row(&world, id).rooms.iter().all(|room| room.vendor != lost));
    assert_eq!(world.room(lost).reserved, 0);
    // Nobody else may have more than is there: with two vendors left, each has a copy of everything.
    assert!(world.room(vendors[1]).reserved >= 30 * chunk_room());
}

#[test]
fn where_there_is_no_room_it_says_what_is_missing() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, wanted(ANNA, 60));
    // Everybody else has the rest.
    for vendor in &vendors {
        let free = world.room(*vendor).free();
        let both = [*vendor, vendors[usize::from(vendor == &vendors[0])]];
        if free > 0 && world.room(both[1]).free() >= free {
            world.lease(session, &both, free);
        }
    }
    let dead = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    tend(&mut world, id);
    let now = state(&world, id);
    assert!(now.short_bytes > 0 && now.left_bytes > 0, "{now:?}");
    assert_eq!(now.left_bytes + now.short_bytes, 60 * CHUNK_BYTES_MIN);
    // Its part is there again when the vendor is.
    let back = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Healthy,
    };
    assert_eq!(world.decide(&back), Reply::Done);
    assert_eq!(state(&world, id).short_bytes, 0);
}

#[test]
fn a_vendor_that_shrinks_or_leaves_keeps_no_promise() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c", "d"]);
    let id = reserve(&mut world, session, wanted(ANNA, 40));
    let shrunk = vec![device(0, HDD, 3 * chunk_room())];
    update(&mut world, vendors[0], shrunk);
    tend(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 40 * CHUNK_BYTES_MIN);
    assert!(world.room(vendors[0]).reserved <= 3 * chunk_room());
    let drain = Command::DrainVendor {
        vendor: vendors[1],
        drain: true,
        forced: false,
    };
    assert_eq!(world.decide(&drain), Reply::Done);
    tend(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 40 * CHUNK_BYTES_MIN);
    assert_eq!(world.room(vendors[1]).reserved, 0);
}

/// Locks all that is free at two vendors that have as much, as others do who fill the store.
fn fill(world: &mut World, session: SessionId, vendors: [VendorId; 2]) -> LeaseId {
    let free = vendors.map(|vendor| world.room(vendor).free());
    assert_eq!(free[0], free[1]);
    world.lease(session, &vendors, free[0])
}

#[test]
fn kept_room_is_completed_by_whoever_has_room() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, wanted(ANNA, 60));
    fill(&mut world, session, [vendors[0], vendors[1]]);
    let dead = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    tend(&mut world, id);
    assert!(state(&world, id).short_bytes > 0, "nobody has room");
    // One alone has room for the missing copies: the others keep the first ones.
    let empty = world.vendor("empty", "d", CHUNKS * chunk_room());
    tend(&mut world, id);
    let now = state(&world, id);
    assert_eq!((now.short_bytes, now.left_bytes), (0, 60 * CHUNK_BYTES_MIN));
    assert!(world.room(empty).reserved > 0);
    assert_eq!(world.room(vendors[2]).reserved, 0);
}

#[test]
fn vendors_that_are_too_far_keep_nothing() {
    let sizes = [("a", 20), ("a", 20), ("a", CHUNKS), ("a", CHUNKS), ("a", 20)];
    let (mut world, vendors, session) = begin_with(class(2, 0), &sizes);
    let near = NewReservation {
        avoid: vendors[2..4].to_vec(),
        ..wanted(ANNA, 18)
    };
    assert!(
        chosen(&world, &wanted(ANNA, 18))
            .rows
            .iter()
            .any(|(vendor, ..)| near.avoid.contains(vendor))
    );
    let too_much = NewReservation {
        bytes: 40 * CHUNK_BYTES_MIN,
        ..near.clone()
    };
    assert!(chosen(&world, &too_much).shortfall > 0);
    let id = reserve(&mut world, session, near);
    let dead = Command::SetVendorState {
        vendor: vendors[0],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    tend(&mut world, id);
    assert_eq!(state(&world, id).short_bytes, 0);
    assert_eq!(
        reserved(&world, &vendors[2..4]),
        [0, 0],
        "nor when it is placed anew"
    );
}

#[test]
fn room_on_devices_that_the_class_does_not_allow_any_more_is_kept_elsewhere() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, wanted(ANNA, 20));
    let both = || {
        let bytes = CHUNKS * chunk_room();
        vec![device(0, HDD, bytes), device(1, "ssd", bytes)]
    };
    vendors
        .iter()
        .for_each(|vendor| update(&mut world, *vendor, both()));
    let only_ssd = ClassRow {
        device_class: Some("ssd".to_owned()),
        ..class(2, 0)
    };
    assert_eq!(
        world.decide(&Command::SetClassRow((&only_ssd).into())),
        Reply::Done
    );
    assert_eq!(
        state(&world, id).left_bytes,
        0,
        "nothing can be stored in that room"
    );
    tend(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 20 * CHUNK_BYTES_MIN);
    assert!(
        row(&world, id)
            .rooms
            .iter()
            .all(|room| room.device_class == "ssd")
    );
    assert_eq!(reserved(&world, &vendors), [0, 0], "what was kept before is free");
}

#[test]
fn a_part_is_replaced_where_other_devices_came() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, wanted(ANNA, 40));
    let fewer = vec![device(1, "ssd", 22 * chunk_room())];
    update(&mut world, vendors[0], fewer);
    tend(&mut world, id);
    let now = state(&world, id);
    assert!(
        now.left_bytes >= 20 * CHUNK_BYTES_MIN && now.short_bytes > 0,
        "{now:?}"
    );
    assert_eq!(
        reserved(&world, &vendors[..1]),
        [0],
        "nothing is kept on devices that are gone"
    );
}

#[test]
fn leases_of_reservations_make_no_room_for_others() {
    let (mut world, vendors, session) = begin(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, wanted(ANNA, 60));
    let reserved = lease_of(&mut world, session, draw(ANNA, id, &vendors, 60 * chunk_room()));
    let bytes = 20 * chunk_room();
    let choice = SpaceRequest {
        class: STANDARD,
        bytes,
        min_bytes: bytes,
        avoid: &[],
        for_moves: false,
    };
    assert!(!recalling_helps(&world.rows, &choice, &nobody_is_busy).unwrap());
    assert!(reservation::unreserved_leases(&world.rows).unwrap().is_empty());
    // When it has ended, they do.
    let back = SessionCommand::ReturnReservation {
        user: ANNA,
        reservation: id,
    };
    assert_eq!(world.submit(session, back), Reply::Done);
    assert!(recalling_helps(&world.rows, &choice, &nobody_is_busy).unwrap());
    let recallable = reservation::unreserved_leases(&world.rows).unwrap();
    assert_eq!(recallable, [(reserved, false)]);
}

/// Everything that was promised can be stored, whichever vendors have most at a time, down to the last chunk.
#[test]
fn it_is_used_up_to_the_last_chunk() {
    let all = |zones: &[&'static str]| zones.iter().map(|zone| (*zone, CHUNKS)).collect::<Vec<_>>();
    // Each vendor needs room for two chunks more than it is counted with.
    let uneven = vec![("a", 12), ("a", 12), ("a", 12), ("a", 12), ("b", 22), ("c", 22)];
    for (copies, zones, stand, chunks) in [
        (2, 0, all(&["a", "b", "c"]), 80),
        (3, 2, all(&["a", "a", "b", "b", "c"]), 90),
        (2, 2, all(&["a", "a", "a", "b", "b"]), 100),
        (1, 0, all(&["a"]), 60),
        (2, 2, uneven, 40),
    ] {
        let class = class(copies, zones);
        let (mut world, vendors, session) = begin_with(class.clone(), &stand);
        world.unchecked = true;
        let id = reserve(&mut world, session, wanted(ANNA, chunks));
        let stands = vendors.iter().copied().zip(stand.iter().map(|(zone, _)| *zone));
        let zone: BTreeMap<VendorId, &str> = stands.collect();
        for number in 0..chunks {
            let rooms = row(&world, id).rooms;
            let spaces = rooms.iter().map(|room| {
                let site = Site {
                    zone: Some(("", zone[&room.vendor])),
                    ..Site::default()
                };
                (site, room.bytes)
            });
            let urgency = capacity::urgency(&class, &spaces.collect::<Vec<_>>());
            let mut rooms: Vec<_> = urgency.into_iter().zip(rooms).collect();
            rooms.sort_by_key(|(urgency, room)| std::cmp::Reverse((*urgency, room.bytes)));
            let mut at: Vec<VendorId> = Vec::new();
            for (_, room) in rooms {
                let seen = |vendor: &VendorId| zone[vendor] == zone[&room.vendor];
                let zones_there: std::collections::BTreeSet<&str> = at.iter().map(|it| zone[it]).collect();
                let missing = (zones as usize).saturating_sub(zones_there.len());
                let is_full = at.len() == copies as usize || room.bytes < chunk_room();
                if is_full || (missing >= copies as usize - at.len() && at.iter().any(seen)) {
                    continue;
                }
                at.push(room.vendor);
            }
            assert_eq!(
                at.len(),
                copies as usize,
                "{copies} copies, {zones} zones: chunk {number} of {chunks}"
            );
            let lease = lease_of(&mut world, session, draw(ANNA, id, &at, chunk_room()));
            let slice = world.slice(
                blob(session, number),
                0,
                vec![chunk(lease, 0, CHUNK_BYTES_MIN, &at)],
            );
            assert_eq!(world.submit(session, slice), Reply::Done);
            assert_eq!(
                world.submit(session, SessionCommand::ReturnLease { lease }),
                Reply::Done
            );
            for vendor in &vendors {
                world.confirm_all(*vendor);
            }
        }
        let end = state(&world, id);
        assert_eq!((end.used_bytes, end.left_bytes), (chunks * CHUNK_BYTES_MIN, 0));
        ullage_model::invariants::check(&world.rows).unwrap();
    }
}
