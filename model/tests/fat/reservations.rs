//! Space that is reserved for a user: who may use it, how unused space is returned, and what happens when
//! vendors fail or leave.

mod limits;

use crate::fixture::raise_to;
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
/// The capacity of each vendor in these tests, in chunks.
const CHUNKS: u64 = 64;

fn chunk_space() -> u64 {
    disk_space(CHUNK_BYTES_MIN, 1)
}

fn no_load(_: VendorId) -> VendorLoad {
    VendorLoad::default()
}

/// Returns a cluster at the newest format level, with one vendor for each entry of `zones`.
fn new_cluster(class: ClassRow, zones: &[&str]) -> (World, Vec<VendorId>, SessionId) {
    let mut world = World::with_class(class);
    raise_to(&mut world, FORMAT_LEVEL);
    let vendor = |(at, zone): (usize, &&str)| world.vendor(&format!("v{at}"), zone, CHUNKS * chunk_space());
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

/// Like `new_cluster`, but each vendor is given as its zone and its capacity in chunks.
fn new_cluster_with_capacities(class: ClassRow, layout: &[(&str, u64)]) -> (World, Vec<VendorId>, SessionId) {
    let zones: Vec<&str> = layout.iter().map(|(zone, _)| *zone).collect();
    let (mut world, vendors, session) = new_cluster(class, &zones);
    for (vendor, (_, chunks)) in vendors.iter().zip(layout) {
        let devices = vec![device(0, HDD, chunks * chunk_space())];
        update_devices(&mut world, *vendor, devices);
    }
    (world, vendors, session)
}

fn update_devices(world: &mut World, vendor: VendorId, devices: Vec<DeviceReport>) {
    let update_devices = Command::UpdateDevices { vendor, devices };
    assert_eq!(world.decide(&update_devices), Reply::Done);
}

fn new_reservation(owner: UserId, chunks: u64) -> NewReservation {
    NewReservation {
        owner,
        class: STANDARD.to_owned(),
        bytes: chunks * CHUNK_BYTES_MIN,
        max_price: None,
        ttl_ms: HOUR,
        now: WallTime(1),
        avoid: Vec::new(),
    }
}

fn choose_vendors(world: &World, new: &NewReservation) -> spread::ReservationPlacement {
    let class = query::class(&world.rows, &new.class).unwrap().unwrap();
    let class = reservation::with_max_price(class, new.max_price);
    let required_space = capacity::space_for(&class, new.bytes);
    let search = Search {
        load: &no_load,
        avoid: &new.avoid,
        after_recall: false,
    };
    spread::choose_new(&world.rows, &class, required_space, search).unwrap()
}

/// Reserves space as the leader would.
fn reserve(world: &mut World, session: SessionId, new: NewReservation) -> ReservationId {
    let chosen = choose_vendors(world, &new);
    assert_eq!(chosen.shortfall, 0, "{new:?}");
    let rows = chosen.rows;
    match world.submit(session, SessionCommand::Reserve { new, rows }) {
        Reply::Reservation(reservation) => reservation,
        reply => panic!("the reservation failed: {reply:?}"),
    }
}

fn row(world: &World, id: ReservationId) -> ReservationRow {
    query::reservation(&world.rows, id).unwrap().unwrap()
}

fn state(world: &World, id: ReservationId) -> ReservationState {
    reservation::state(&world.rows, &row(world, id)).unwrap()
}

/// Returns the reserved bytes on each vendor.
fn reserved(world: &World, vendors: &[VendorId]) -> Vec<u64> {
    vendors
        .iter()
        .map(|vendor| world.space(*vendor).reserved)
        .collect()
}

fn allocate_reserved(
    user: UserId,
    reservation: ReservationId,
    vendors: &[VendorId],
    bytes: u64,
) -> SessionCommand {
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
        reply => panic!("the lease was not allocated: {reply:?}"),
    }
}

fn tick(world: &mut World, to: u64) {
    assert_eq!(world.decide(&Command::Tick { to: ClusterTime(to) }), Reply::Done);
}

/// Moves a reservation's missing space to other vendors as the leader would, until nothing more can be done.
fn replenish(world: &mut World, id: ReservationId) {
    for _ in 0..10 {
        let reservation_row = row(world, id);
        if state(world, id).short_bytes == 0 {
            return;
        }
        let ReservationChange { less, more } =
            spread::choose_replacement(&world.rows, &reservation_row, &no_load).unwrap();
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
    panic!("the placement of {id} never converges");
}

#[test]
fn reserved_space_is_not_available_to_others() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 60));
    let total_reserved: u64 = reserved(&world, &vendors).iter().sum();
    assert!(total_reserved >= 2 * 60 * chunk_space());
    assert_eq!(state(&world, id).left_bytes, 60 * CHUNK_BYTES_MIN);
    for (at, &vendor) in vendors.iter().enumerate() {
        let free = world.space(vendor).free();
        let another = vendors[(at + 1) % vendors.len()];
        let requested = free + 1;
        assert_eq!(
            world.submit_rejected(session, allocate(&[vendor, another], requested)),
            Rejection::NoSpace {
                vendor,
                free,
                requested
            }
        );
    }
    // Another user can neither use nor return the reservation.
    let foreign = ReservationProblem::Foreign.of(id);
    assert_eq!(
        world.submit_rejected(session, allocate_reserved(BERT, id, &vendors, 1)),
        foreign
    );
    let return_reservation = SessionCommand::ReturnReservation {
        user: BERT,
        reservation: id,
    };
    assert_eq!(world.submit_rejected(session, return_reservation), foreign);
    // The root user may do everything that the owner may.
    lease_of(
        &mut world,
        session,
        allocate_reserved(ROOT, id, &vendors, chunk_space()),
    );
    lease_of(
        &mut world,
        session,
        allocate_reserved(ANNA, id, &vendors, chunk_space()),
    );
}

#[test]
fn leases_return_unused_space_to_the_reservation() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 20));
    let before = reserved(&world, &vendors);
    let lease = lease_of(
        &mut world,
        session,
        allocate_reserved(ANNA, id, &vendors, 8 * chunk_space()),
    );
    assert_eq!(
        state(&world, id).left_bytes,
        20 * CHUNK_BYTES_MIN,
        "leased space must still count towards the reservation"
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
        rows: vec![(vendors[0], chunk_space())],
    };
    assert_eq!(world.submit(session, shrink), Reply::Done);
    assert_eq!(
        world.submit(session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    );
    for vendor in &vendors {
        world.confirm_closes(*vendor);
    }
    assert!(query::lease(&world.rows, lease).unwrap().is_none());
    let now: Vec<u64> = before.iter().map(|bytes| bytes - 3 * chunk_space()).collect();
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
fn reservation_expires_and_frees_all_its_space() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c"]);
    let free: Vec<u64> = vendors.iter().map(|vendor| world.space(*vendor).free()).collect();
    let id = reserve(&mut world, session, new_reservation(ANNA, 10));
    let lease = lease_of(
        &mut world,
        session,
        allocate_reserved(ANNA, id, &vendors[..2], chunk_space()),
    );
    tick(&mut world, HOUR - 1);
    assert_eq!(row(&world, id).ended, None);
    tick(&mut world, HOUR);
    assert_eq!(row(&world, id).ended, Some(ClusterTime(HOUR)));
    assert_eq!(reserved(&world, &vendors), [0, 0, 0]);
    assert_eq!(
        world.submit_rejected(session, allocate_reserved(ANNA, id, &vendors, 1)),
        Rejection::SessionGone,
        "the session must have expired during the hour"
    );
    let other = world.session();
    let expired = ReservationProblem::Expired.of(id);
    assert_eq!(
        world.submit_rejected(other, allocate_reserved(ANNA, id, &vendors, 1)),
        expired
    );
    // Space that gateways leased from the reservation also becomes free when their leases close.
    for vendor in &vendors {
        world.confirm_closes(*vendor);
    }
    assert!(query::lease(&world.rows, lease).unwrap().is_none());
    let now: Vec<u64> = vendors.iter().map(|vendor| world.space(*vendor).free()).collect();
    assert_eq!(now, free);
    tick(&mut world, HOUR + ENDED_RESERVATION_KEPT_MS + 1);
    assert_eq!(query::reservation(&world.rows, id).unwrap(), None);
}

#[test]
fn reservation_can_be_extended_and_returned() {
    let (mut world, vendors, session) = new_cluster(class(1, 0), &["a", "b"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 10));
    let extend = |ttl_ms| SessionCommand::ExtendReservation {
        user: ANNA,
        reservation: id,
        ttl_ms,
        now: WallTime(5),
    };
    let deadline = |at| Reply::Deadline(ClusterTime(at));
    assert_eq!(
        world.submit(session, extend(HOUR / 2)),
        deadline(HOUR),
        "an extension must never shorten the deadline"
    );
    assert_eq!(world.submit(session, extend(3 * HOUR)), deadline(3 * HOUR));
    assert_eq!(row(&world, id).ends, WallTime(5 + 3 * HOUR));
    let too_long = world.submit_rejected(session, extend(RESERVATION_MS_MAX + 1));
    assert!(too_long.to_string().contains("TTL"), "{too_long}");
    let return_reservation = SessionCommand::ReturnReservation {
        user: ANNA,
        reservation: id,
    };
    assert_eq!(world.submit(session, return_reservation.clone()), Reply::Done);
    assert_eq!(world.submit(session, return_reservation), Reply::Done);
    assert_eq!(reserved(&world, &vendors), [0, 0]);
    let returned = ReservationProblem::Returned.of(id);
    assert_eq!(world.submit_rejected(session, extend(HOUR)), returned);
    assert_eq!(
        world.submit_rejected(session, allocate_reserved(ANNA, id, &vendors, 1)),
        returned
    );
    let unknown = ReservationId(999);
    assert_eq!(
        world.submit_rejected(session, allocate_reserved(ANNA, unknown, &vendors, 1)),
        ReservationProblem::Unknown.of(unknown)
    );
}

#[test]
fn rejects_reservation_that_cannot_be_honoured() {
    let (mut world, vendors, session) = new_cluster(class(2, 2), &["a", "a", "b"]);
    // Every chunk needs a copy in zone b, which has only one vendor.
    let max_chunks = CHUNKS - 2;
    assert_eq!(
        choose_vendors(&world, &new_reservation(ANNA, max_chunks)).shortfall,
        0
    );
    let too_much = choose_vendors(&world, &new_reservation(ANNA, max_chunks + 5));
    assert_eq!(too_much.shortfall, 5 * chunk_space());
    let rejected = |world: &mut World, new: NewReservation, rows: Vec<(VendorId, String, u64)>| {
        world
            .submit_rejected(session, SessionCommand::Reserve { new, rows })
            .to_string()
    };
    let at = |vendors: &[VendorId], chunks: u64| -> Vec<(VendorId, String, u64)> {
        let bytes = chunks * chunk_space();
        vendors
            .iter()
            .map(|vendor| (*vendor, HDD.to_owned(), bytes))
            .collect()
    };
    let new = new_reservation(ANNA, 10);
    let message = rejected(&mut world, new.clone(), at(&vendors[..2], 20));
    assert!(
        message.contains("cannot hold"),
        "both vendors are in the same zone: {message}"
    );
    let message = rejected(&mut world, new.clone(), at(&vendors, CHUNKS + 1));
    assert!(message.contains("free"), "{message}");
    let message = rejected(
        &mut world,
        NewReservation {
            bytes: 0,
            ..new.clone()
        },
        at(&vendors, 20),
    );
    assert!(message.contains("1 byte to"), "{message}");
    let message = rejected(
        &mut world,
        NewReservation {
            class: "COLD".to_owned(),
            ..new
        },
        at(&vendors, 20),
    );
    assert!(message.contains("no storage class named COLD"), "{message}");
}

#[test]
fn reservations_per_user_are_limited() {
    let (mut world, _, session) = new_cluster(class(1, 0), &["a", "b"]);
    world.skip_invariants = true;
    let tiny = NewReservation {
        bytes: 1,
        ..new_reservation(ANNA, 1)
    };
    let rows = vec![(
        query::vendor_rows(&world.rows, query::Kinds::All).unwrap()[0].vendor,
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
    let message = world.submit_rejected(session, reserve(ANNA)).to_string();
    assert!(message.contains("return one"), "{message}");
    assert!(matches!(
        world.submit(session, reserve(BERT)),
        Reply::Reservation(_)
    ));
}

#[test]
fn space_reserved_on_a_lost_vendor_moves_to_other_vendors() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 30));
    let lost = vendors[0];
    let dead = |state| Command::SetVendorState { vendor: lost, state };
    assert_eq!(world.decide(&dead(VendorState::Dead)), Reply::Done);
    assert!(state(&world, id).short_bytes > 0);
    replenish(&mut world, id);
    let now = state(&world, id);
    assert_eq!((now.short_bytes, now.left_bytes), (0, 30 * CHUNK_BYTES_MIN));
    assert!(row(&world, id).spaces.iter().all(|space| space.vendor != lost));
    assert_eq!(world.space(lost).reserved, 0);
    // The space must really be there: with two vendors left, each needs space for a copy of every chunk.
    assert!(world.space(vendors[1]).reserved >= 30 * chunk_space());
}

#[test]
fn top_up_restores_the_headroom_of_the_remaining_vendors() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c", "d"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 30));
    let dead = Command::SetVendorState {
        vendor: vendors[0],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    replenish(&mut world, id);
    assert_eq!(
        reserved(&world, &vendors).iter().sum::<u64>(),
        (2 * 30 + 3 * reservation::HEADROOM_CHUNKS) * chunk_space()
    );
}

#[test]
fn reports_the_shortfall_when_no_space_is_left() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 60));
    // Lease the remaining space to other users.
    for vendor in &vendors {
        let free = world.space(*vendor).free();
        let both = [*vendor, vendors[usize::from(vendor == &vendors[0])]];
        if free > 0 && world.space(both[1]).free() >= free {
            world.lease(session, &both, free);
        }
    }
    let dead = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    replenish(&mut world, id);
    let now = state(&world, id);
    assert!(now.short_bytes > 0 && now.left_bytes > 0, "{now:?}");
    assert_eq!(now.left_bytes + now.short_bytes, 60 * CHUNK_BYTES_MIN);
    // The vendor's share of the reservation is usable again when the vendor returns.
    let recover = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Healthy,
    };
    assert_eq!(world.decide(&recover), Reply::Done);
    assert_eq!(state(&world, id).short_bytes, 0);
}

#[test]
fn reserved_space_moves_off_a_vendor_that_shrinks_or_is_drained() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c", "d"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 40));
    let shrunk = vec![device(0, HDD, 3 * chunk_space())];
    update_devices(&mut world, vendors[0], shrunk);
    replenish(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 40 * CHUNK_BYTES_MIN);
    assert!(world.space(vendors[0]).reserved <= 3 * chunk_space());
    let drain = Command::DrainVendor {
        vendor: vendors[1],
        drain: true,
        forced: false,
    };
    assert_eq!(world.decide(&drain), Reply::Done);
    replenish(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 40 * CHUNK_BYTES_MIN);
    assert_eq!(world.space(vendors[1]).reserved, 0);
}

/// Leases all free space on two vendors, as other users do when they fill the store. Both must have the same
/// amount free.
fn fill(world: &mut World, session: SessionId, vendors: [VendorId; 2]) -> LeaseId {
    let free = vendors.map(|vendor| world.space(vendor).free());
    assert_eq!(free[0], free[1]);
    world.lease(session, &vendors, free[0])
}

#[test]
fn shortfall_is_covered_by_any_vendor_with_free_space() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b", "c"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 60));
    fill(&mut world, session, [vendors[0], vendors[1]]);
    let dead = Command::SetVendorState {
        vendor: vendors[2],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    replenish(&mut world, id);
    assert!(state(&world, id).short_bytes > 0, "no vendor has free space");
    // A single new vendor is enough for the missing copies, because the others keep the space for the first
    // copies.
    let empty = world.vendor("empty", "d", CHUNKS * chunk_space());
    replenish(&mut world, id);
    let now = state(&world, id);
    assert_eq!((now.short_bytes, now.left_bytes), (0, 60 * CHUNK_BYTES_MIN));
    assert!(world.space(empty).reserved > 0);
    assert_eq!(world.space(vendors[2]).reserved, 0);
}

#[test]
fn no_space_is_reserved_on_avoided_vendors() {
    let sizes = [("a", 20), ("a", 20), ("a", CHUNKS), ("a", CHUNKS), ("a", 20)];
    let (mut world, vendors, session) = new_cluster_with_capacities(class(2, 0), &sizes);
    let near = NewReservation {
        avoid: vendors[2..4].to_vec(),
        ..new_reservation(ANNA, 18)
    };
    assert!(
        choose_vendors(&world, &new_reservation(ANNA, 18))
            .rows
            .iter()
            .any(|(vendor, ..)| near.avoid.contains(vendor))
    );
    let too_much = NewReservation {
        bytes: 40 * CHUNK_BYTES_MIN,
        ..near.clone()
    };
    assert!(choose_vendors(&world, &too_much).shortfall > 0);
    let id = reserve(&mut world, session, near);
    let dead = Command::SetVendorState {
        vendor: vendors[0],
        state: VendorState::Dead,
    };
    assert_eq!(world.decide(&dead), Reply::Done);
    replenish(&mut world, id);
    assert_eq!(state(&world, id).short_bytes, 0);
    assert_eq!(
        reserved(&world, &vendors[2..4]),
        [0, 0],
        "avoided vendors must not be used when the reservation is moved"
    );
}

#[test]
fn reserved_space_moves_off_devices_that_the_class_no_longer_allows() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 20));
    let both = || {
        let bytes = CHUNKS * chunk_space();
        vec![device(0, HDD, bytes), device(1, "ssd", bytes)]
    };
    vendors
        .iter()
        .for_each(|vendor| update_devices(&mut world, *vendor, both()));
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
        "the class cannot use the reserved space"
    );
    replenish(&mut world, id);
    assert_eq!(state(&world, id).left_bytes, 20 * CHUNK_BYTES_MIN);
    assert!(
        row(&world, id)
            .spaces
            .iter()
            .all(|space| space.device_class == "ssd")
    );
    assert_eq!(
        reserved(&world, &vendors),
        [0, 0],
        "the previously reserved space must be freed"
    );
}

#[test]
fn reserved_space_moves_to_a_vendors_replacement_devices() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 40));
    let fewer = vec![device(1, "ssd", 22 * chunk_space())];
    update_devices(&mut world, vendors[0], fewer);
    replenish(&mut world, id);
    let now = state(&world, id);
    assert!(
        now.left_bytes >= 20 * CHUNK_BYTES_MIN && now.short_bytes > 0,
        "{now:?}"
    );
    assert_eq!(
        reserved(&world, &vendors[..1]),
        [0],
        "no space may stay reserved on removed devices"
    );
}

#[test]
fn recalling_reserved_leases_frees_no_space_for_others() {
    let (mut world, vendors, session) = new_cluster(class(2, 0), &["a", "b"]);
    let id = reserve(&mut world, session, new_reservation(ANNA, 60));
    let reserved = lease_of(
        &mut world,
        session,
        allocate_reserved(ANNA, id, &vendors, 60 * chunk_space()),
    );
    let bytes = 20 * chunk_space();
    let choice = SpaceRequest {
        class: STANDARD,
        bytes,
        min_bytes: bytes,
        avoid: &[],
        for_moves: false,
    };
    assert!(!recalling_helps(&world.rows, &choice, &no_load).unwrap());
    assert!(reservation::unreserved_leases(&world.rows).unwrap().is_empty());
    // Once the reservation has ended, recalling its leases does help.
    let return_reservation = SessionCommand::ReturnReservation {
        user: ANNA,
        reservation: id,
    };
    assert_eq!(world.submit(session, return_reservation), Reply::Done);
    assert!(recalling_helps(&world.rows, &choice, &no_load).unwrap());
    let recallable = reservation::unreserved_leases(&world.rows).unwrap();
    assert_eq!(recallable, [(reserved, false)]);
}

/// Everything that was reserved can be stored, down to the last chunk, when each chunk is placed on the
/// vendors that have the most space at that time.
#[test]
fn reservation_can_be_used_up_to_the_last_chunk() {
    let all = |zones: &[&'static str]| zones.iter().map(|zone| (*zone, CHUNKS)).collect::<Vec<_>>();
    // Each vendor needs space for two more chunks than it contributes to the reservation.
    let uneven = vec![("a", 12), ("a", 12), ("a", 12), ("a", 12), ("b", 22), ("c", 22)];
    for (copies, zones, layout, chunks) in [
        (2, 0, all(&["a", "b", "c"]), 80),
        (3, 2, all(&["a", "a", "b", "b", "c"]), 90),
        (2, 2, all(&["a", "a", "a", "b", "b"]), 100),
        (1, 0, all(&["a"]), 60),
        (2, 2, uneven, 40),
    ] {
        let class = class(copies, zones);
        let (mut world, vendors, session) = new_cluster_with_capacities(class.clone(), &layout);
        world.skip_invariants = true;
        let id = reserve(&mut world, session, new_reservation(ANNA, chunks));
        let vendor_zones = vendors.iter().copied().zip(layout.iter().map(|(zone, _)| *zone));
        let zone: BTreeMap<VendorId, &str> = vendor_zones.collect();
        for number in 0..chunks {
            let reserved_spaces = row(&world, id).spaces;
            let spaces = reserved_spaces.iter().map(|space| {
                let site = Site {
                    zone: Some(("", zone[&space.vendor])),
                    ..Site::default()
                };
                (site, space.bytes)
            });
            let urgency = capacity::urgency(&class, &spaces.collect::<Vec<_>>());
            let mut reserved_spaces: Vec<_> = urgency.into_iter().zip(reserved_spaces).collect();
            reserved_spaces.sort_by_key(|(urgency, space)| std::cmp::Reverse((*urgency, space.bytes)));
            let mut at: Vec<VendorId> = Vec::new();
            for (_, space) in reserved_spaces {
                let seen = |vendor: &VendorId| zone[vendor] == zone[&space.vendor];
                let zones_used: std::collections::BTreeSet<&str> = at.iter().map(|it| zone[it]).collect();
                let missing = (zones as usize).saturating_sub(zones_used.len());
                let is_full = at.len() == copies as usize || space.bytes < chunk_space();
                if is_full || (missing >= copies as usize - at.len() && at.iter().any(seen)) {
                    continue;
                }
                at.push(space.vendor);
            }
            assert_eq!(
                at.len(),
                copies as usize,
                "{copies} copies, {zones} zones: chunk {number} of {chunks}"
            );
            let lease = lease_of(
                &mut world,
                session,
                allocate_reserved(ANNA, id, &at, chunk_space()),
            );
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
                world.confirm_closes(*vendor);
            }
        }
        let end = state(&world, id);
        assert_eq!((end.used_bytes, end.left_bytes), (chunks * CHUNK_BYTES_MIN, 0));
        ullage_model_test_utils::invariants::check(&world.rows).unwrap();
    }
}
