//! Approval of vendors' price increases.

use crate::fixture::raise_to;
use crate::support::{HDD, STANDARD, World, allocate, device, registration};
use ullage_model::admin::AdminCommand;
use ullage_model::admin::class_update::ClassChange;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::prices::{ACCEPTED_REPORTED_MS, IncreaseState};
use ullage_model::fat::vendor::RegisterRequest;
use ullage_model::fat::{prices, query};
use ullage_model::ids::VendorId;
use ullage_model::levels::ADMIN_LEVEL;
use ullage_model::rejection::{AdminProblem, Rejection};
use ullage_model::reply::Reply;
use ullage_model::signature::PublicKey;

const OAK: VendorId = VendorId(1);

fn request(name: &str, price: u64) -> RegisterRequest {
    let mut request = registration(name, "a", vec![device(0, HDD, 1 << 30)]);
    request.characteristics.price = price;
    request
}

fn vendor_of(reply: Reply) -> VendorId {
    match reply {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

/// Restarts the vendor "oak" with a price, and returns the price that applies.
fn restart(world: &mut World, reported: u64) -> u64 {
    let vendor = vendor_of(world.decide(&Command::RegisterVendor(request("oak", reported))));
    price(world, vendor)
}

fn price(world: &World, vendor: VendorId) -> u64 {
    query::vendor(&world.rows, vendor)
        .unwrap()
        .unwrap()
        .characteristics
        .price
}

/// Returns a cluster that has passed through `levels`, with the vendor "oak" at a price of 10.
fn cluster(levels: &[u32]) -> World {
    let mut world = World::new(1);
    restart(&mut world, 10);
    for level in levels {
        raise_to(&mut world, *level);
    }
    world
}

fn submit(world: &mut World, command: SessionCommand) -> Reply {
    let session = world.session();
    world.submit(session, command)
}

fn admin(world: &mut World, command: AdminCommand) -> Reply {
    submit(world, SessionCommand::Admin(Box::new(command)))
}

/// Returns (previous price, requested price, whether it is pending) for each reported increase.
fn reported(world: &World) -> Vec<(u64, u64, bool)> {
    let increases = prices::prices(&world.rows).unwrap().increases.into_iter();
    increases
        .map(|row| (row.previous, row.requested, row.state == IncreaseState::Pending))
        .collect()
}

#[test]
fn increase_affects_placement_only_after_approval() {
    let mut world = cluster(&[ADMIN_LEVEL]);
    let bound = AdminCommand::UpdateClass(STANDARD.to_owned(), vec![ClassChange::MaxPrice(Some(15))]);
    assert_eq!(admin(&mut world, bound), Reply::Done);
    assert_eq!(restart(&mut world, 20), 10);
    assert_eq!(reported(&world), [(10, 20, true)]);
    let lease = submit(&mut world, allocate(&[OAK], 1 << 22));
    assert!(matches!(lease, Reply::Lease { .. }), "{lease:?}");

    for _ in 0..2 {
        assert_eq!(
            admin(&mut world, AdminCommand::ApprovePrice(OAK, 20)),
            Reply::Done
        );
    }
    assert_eq!((price(&world, OAK), reported(&world)), (20, vec![]));
    let lease = submit(&mut world, allocate(&[OAK], 1 << 22));
    assert!(
        matches!(lease, Reply::Refused(Rejection::Placement(_))),
        "{lease:?}"
    );
    assert_eq!((restart(&mut world, 20), reported(&world)), (20, vec![]));
}

#[test]
fn approval_does_not_cover_a_price_that_was_raised_in_the_meantime() {
    let mut world = cluster(&[ADMIN_LEVEL]);
    let raised_again = |world: &World| prices::increase(&world.rows, OAK).unwrap().unwrap().raised_again;
    for _ in 0..2 {
        restart(&mut world, 20);
        assert!(!raised_again(&world));
    }
    // Withdrawing the request in between does not hide that it has changed.
    restart(&mut world, 10);
    restart(&mut world, 900);
    assert!(raised_again(&world));
    let other = AdminProblem::OtherPriceRequested {
        vendor: OAK,
        requested: 900,
        approved: 20,
    };
    let reply = admin(&mut world, AdminCommand::ApprovePrice(OAK, 20));
    assert_eq!(reply, Reply::Refused(Rejection::Admin(other)));
    assert_eq!(price(&world, OAK), 10);
}

#[test]
fn decrease_applies_immediately_and_withdraws_the_request() {
    let mut world = cluster(&[ADMIN_LEVEL]);
    for lower in [10, 7] {
        restart(&mut world, 20);
        assert_eq!((restart(&mut world, lower), reported(&world)), (lower, vec![]));
        let reply = admin(&mut world, AdminCommand::ApprovePrice(OAK, 20));
        assert_eq!(
            reply,
            Reply::Refused(Rejection::Admin(AdminProblem::NoPriceIncrease(OAK)))
        );
    }
    assert_eq!(restart(&mut world, 10), 7);
}

#[test]
fn upgraded_cluster_accepts_and_reports_increases_until_approval_is_required() {
    let mut world = cluster(&[ADMIN_LEVEL - 1]);
    assert_eq!((restart(&mut world, 15), reported(&world)), (15, vec![]));
    let early = admin(&mut world, AdminCommand::RequirePriceApproval(true));
    assert!(matches!(early, Reply::Refused(Rejection::Invalid(why)) if why.contains("upgrade finalize")));
    raise_to(&mut world, ADMIN_LEVEL);

    for raised in [20, 30, 30, 25] {
        assert_eq!(restart(&mut world, raised), raised);
        assert_eq!(reported(&world), [(15, raised, false)]);
    }
    assert_eq!(
        admin(&mut world, AdminCommand::ApprovePrice(OAK, 25)),
        Reply::Done
    );
    assert_eq!(reported(&world), []);
    restart(&mut world, 40);
    assert_eq!((restart(&mut world, 25), reported(&world)), (25, vec![]));
    restart(&mut world, 40);
    world.advance_time(ACCEPTED_REPORTED_MS);
    assert_eq!((restart(&mut world, 40), reported(&world)), (40, vec![]));

    assert_eq!(
        admin(&mut world, AdminCommand::RequirePriceApproval(true)),
        Reply::Done
    );
    assert_eq!(restart(&mut world, 50), 40);
}

#[test]
fn cluster_that_was_used_at_the_first_level_counts_as_upgraded() {
    let mut world = cluster(&[]);
    world.advance_time(24 * 3_600_000);
    raise_to(&mut world, ADMIN_LEVEL);
    assert_eq!(restart(&mut world, 20), 20);
}

#[test]
fn new_vendor_id_does_not_bypass_approval() {
    let mut world = cluster(&[ADMIN_LEVEL]);
    let with_key = |key: u8, price: u64| RegisterRequest {
        public_key: PublicKey([key; 32]),
        ..request("oak", price)
    };
    restart(&mut world, 20);
    assert_eq!(world.decide(&Command::RevokeVendor { vendor: OAK }), Reply::Done);
    assert_eq!(reported(&world), []);
    let vendor = vendor_of(world.decide(&Command::RegisterVendor(with_key(2, 900))));
    assert_eq!(
        (price(&world, vendor), reported(&world)),
        (10, vec![(10, 900, true)])
    );

    assert_eq!(world.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    let vendor = vendor_of(world.decide(&Command::ReadmitVendor(with_key(3, 5))));
    assert_eq!((price(&world, vendor), reported(&world)), (0, vec![(0, 5, true)]));

    let invited = vendor_of(world.decide(&Command::RegisterVendor(request("elm", 900))));
    assert_eq!(price(&world, invited), 900);
}
