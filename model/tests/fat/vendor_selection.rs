//! How the leader selects the vendors on which a provisional FAT locks space.

use crate::fixture::{ClusterFixture, raise_to};
use crate::support::{HDD, STANDARD, World, class, device, registration};
use proptest::prelude::{ProptestConfig, Strategy, any, prop, prop_assert, prop_assert_eq, proptest};
use std::collections::{BTreeMap, BTreeSet};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::choice::{ChosenRows, SpaceRequest, VendorLoad, choose_rows, recalling_helps};
use ullage_model::fat::query;
use ullage_model::fat::rows::{AuditOutcome, ClassRow, DeviceReport, DeviceState, VendorState};
use ullage_model::fat::shortage::{ExcludedVendors, Shortage};
use ullage_model::ids::VendorId;
use ullage_model::limits::LEASE_MS;
use ullage_model::reply::Reply;

fn choice(bytes: u64, least_bytes: u64) -> SpaceRequest<'static> {
    SpaceRequest {
        class: STANDARD,
        bytes,
        min_bytes: least_bytes,
        avoid: &[],
        for_moves: false,
    }
}

fn choose(world: &World, choice: &SpaceRequest<'_>) -> Result<ChosenRows, Shortage> {
    let chosen = choose_rows(&world.rows, choice, &|_| VendorLoad::default()).unwrap();
    assert_eq!(
        chosen,
        choose_rows(&world.rows, choice, &|_| VendorLoad::default()).unwrap()
    );
    chosen
}

fn left_out(shortage: &Shortage) -> ExcludedVendors {
    match shortage {
        Shortage::InsufficientSpace {
            excluded: left_out, ..
        } => *left_out,
        Shortage::NoSuchClass(_) => panic!("{shortage}"),
    }
}

fn vendor_ids(rows: &ChosenRows) -> Vec<VendorId> {
    rows.iter().map(|row| row.0).collect()
}

#[test]
fn decide_accepts_every_selection() {
    for (copies, zones, price) in [(1, 0, None), (2, 2, None), (3, 3, Some(10)), (2, 0, Some(10))] {
        let mut world = World::with_class(ClassRow {
            max_price: price,
            ..class(copies, zones)
        });
        for at in 0..12_u64 {
            let zone = ["a", "b", "c"][usize::try_from(at % 3).unwrap()];
            let mut request = registration(
                &format!("v{at}"),
                zone,
                vec![device(0, HDD, 1000 + 100 * at), device(1, "ssd", 1200)],
            );
            request.characteristics.price = at;
            assert!(matches!(
                world.decide(&Command::RegisterVendor(request)),
                Reply::Vendor(_)
            ));
        }
        let session = world.session();
        loop {
            let rows = match choose(&world, &choice(500, 50)) {
                Ok(rows) => rows,
                Err(shortage) => {
                    assert!(shortage.to_string().contains("50 B free"));
                    break;
                }
            };
            let class = STANDARD.to_owned();
            let allocate = SessionCommand::Allocate {
                class,
                rows,
                duration_ms: LEASE_MS,
            };
            assert!(matches!(world.submit(session, allocate), Reply::Lease { .. }));
        }
    }
}

#[test]
fn lease_size_starts_at_a_fair_share_and_can_use_the_last_free_byte() {
    let mut world = World::new(1);
    let vendor = world.vendor("one", "a", 1600);
    world.session();
    world.session();
    let bytes = |rows: ChosenRows| rows[0].2;
    assert_eq!(bytes(choose(&world, &choice(1000, 10)).unwrap()), 100);
    assert_eq!(bytes(choose(&world, &choice(20, 10)).unwrap()), 20);
    assert_eq!(bytes(choose(&world, &choice(1000, 700)).unwrap()), 700);
    assert_eq!(vendor_ids(&choose(&world, &choice(0, 1600)).unwrap()), [vendor]);
    let shortage = choose(&world, &choice(0, 1601)).unwrap_err();
    assert_eq!(
        left_out(&shortage),
        ExcludedVendors {
            full: 1,
            ..ExcludedVendors::default()
        }
    );
}

#[test]
fn excludes_avoided_and_unresponsive_vendors_and_those_without_the_device_class() {
    let mut world = World::with_class(ClassRow {
        device_class: Some(HDD.to_owned()),
        ..class(1, 0)
    });
    let (a, b, c) = (
        world.vendor("a", "x", 100),
        world.vendor("b", "x", 100),
        world.vendor("c", "x", 100),
    );
    let ssd = registration("d", "x", vec![device(0, "ssd", 100)]);
    world.decide(&Command::RegisterVendor(ssd));
    world.decide(&Command::SetVendorState {
        vendor: b,
        state: VendorState::Stale,
    });
    let rows = choose(&world, &choice(1, 1)).unwrap();
    assert_eq!(vendor_ids(&rows), [a, c]);
    assert!(rows.iter().all(|row| row.1 == HDD));
    assert_eq!(
        vendor_ids(
            &choose(
                &world,
                &SpaceRequest {
                    avoid: &[a],
                    ..choice(1, 1)
                }
            )
            .unwrap()
        ),
        [c]
    );
    let shortage = choose(
        &world,
        &SpaceRequest {
            avoid: &[a, c],
            ..choice(1, 1)
        },
    )
    .unwrap_err();
    let expected = ExcludedVendors {
        avoided: 2,
        offline: 1,
        device_class: 1,
        ..ExcludedVendors::default()
    };
    assert_eq!(left_out(&shortage), expected);
    let unknown = choose(
        &world,
        &SpaceRequest {
            class: "NONE",
            ..choice(1, 1)
        },
    )
    .unwrap_err();
    assert_eq!(unknown.to_string(), "no storage class named NONE");
}

#[test]
fn reported_free_space_and_load_limit_and_order_the_selection() {
    let mut world = World::new(1);
    let vendors: Vec<VendorId> = (0..3)
        .map(|at| world.vendor(&format!("v{at}"), "x", 1000))
        .collect();
    let load = |vendor: VendorId| {
        let (free, in_flight_bytes) = match vendors.iter().position(|known| *known == vendor) {
            Some(0) => (1000, 900),
            Some(1) => (600, 0),
            _ => (9, 0),
        };
        let reported_free = BTreeMap::from([(HDD.to_owned(), free)]);
        VendorLoad {
            reported_free,
            in_flight_bytes,
            near_traffic_limit: false,
        }
    };
    let rows = choose_rows(&world.rows, &choice(10, 10), &load).unwrap().unwrap();
    assert_eq!(vendor_ids(&rows), [vendors[1], vendors[0]]);
}

#[test]
fn distrusted_vendor_is_selected_only_if_the_class_needs_it() {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", ""]);
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    let place = fixture.store(&[0, 1]);
    let (vendor, copy) = (fixture.vendors[0], fixture.copy(place, 0));
    let slow = Command::NoteAudit {
        vendor,
        copy,
        outcome: AuditOutcome::Slow,
    };
    for _ in 0..12 {
        assert_eq!(fixture.world.decide(&slow), Reply::Done);
    }
    let chosen = |fixture: &ClusterFixture, choice| vendor_ids(&choose(&fixture.world, &choice).unwrap());
    // The distrusted vendor has more space than the other one, and there is no third vendor.
    assert_eq!(chosen(&fixture, choice(10, 10)), [fixture.vendors[1], vendor]);
    let third = fixture.world.vendor("third", "", 32 << 20);
    assert_eq!(chosen(&fixture, choice(10, 10)), [fixture.vendors[1], third]);
    let for_moves = SpaceRequest {
        for_moves: true,
        ..choice(10, 10)
    };
    assert_eq!(chosen(&fixture, for_moves), [fixture.vendors[1], third, vendor]);
}

#[test]
fn selection_alternates_between_zones() {
    let mut world = World::with_class(class(2, 2));
    for at in 0..20_u64 {
        let (zone, capacity) = if at == 7 {
            ("far", 500)
        } else {
            ("near", 1000 + at)
        };
        world.vendor(&format!("v{at}"), zone, capacity);
    }
    let rows = choose(&world, &choice(10, 10)).unwrap();
    let far = query::vendor_rows(&world.rows, query::Kinds::All).unwrap()[7].vendor;
    assert!(vendor_ids(&rows)[..2].contains(&far));
    assert_eq!(rows.len(), 8);
}

#[test]
fn shortage_error_names_the_rule_that_cannot_be_met() {
    let strict = ClassRow {
        name: "COLD".to_owned(),
        device_class: Some("ssd".to_owned()),
        max_price: Some(10),
        pieces: 2,
        ..class(2, 2)
    };
    let mut world = World::new(1);
    assert_eq!(world.decide(&Command::SetClass((&strict).into())), Reply::Done);
    let offers = [
        // zone, price, devices
        ("a", 10, vec![device(0, "ssd", 1000), device(1, "ssd", 1000)]),
        ("a", 0, vec![device(0, "ssd", 1000), device(1, "ssd", 1000)]),
        ("", 0, vec![device(0, "ssd", 1000), device(1, "ssd", 1000)]),
        ("b", 11, vec![device(0, "ssd", 1000), device(1, "ssd", 1000)]),
        ("b", 1, vec![device(0, "ssd", 1000), device(1, HDD, 1000)]),
        ("b", 1, vec![device(0, HDD, 1000), device(1, HDD, 1000)]),
        ("b", 1, vec![device(0, "ssd", 10), device(1, "ssd", 10)]),
        ("b", 1, vec![device(0, "ssd", 1000), device(1, "ssd", 1000)]),
    ];
    let mut vendors = Vec::new();
    for (at, (zone, price, devices)) in offers.into_iter().enumerate() {
        vendors.push(register(&mut world, at, zone, price, devices));
    }
    let cold = SpaceRequest {
        class: "COLD",
        ..choice(500, 50)
    };
    let rows = choose(&world, &cold).unwrap();
    let expected: Vec<VendorId> = [0, 2, 7, 1].map(|at: usize| vendors[at]).into();
    assert_eq!(
        vendor_ids(&rows),
        expected,
        "one vendor from each zone must come first"
    );
    assert!(rows.iter().all(|row| row.1 == "ssd"));
    world.decide(&Command::SetVendorState {
        vendor: vendors[7],
        state: VendorState::Dead,
    });
    let text = choose(&world, &cold).unwrap_err().to_string();
    assert_eq!(
        text,
        "1 vendor offline, too few left for class COLD (each needs 50 B free on \"ssd\" devices on 2 devices \
         of one class at a price of at most 10): 3 vendors in 1 zone found, 1 too full, 1 too expensive, \
         1 without the required device class, 1 with too few working devices, 1 stale or dead"
    );
    let narrow = SpaceRequest {
        avoid: &vendors[..2],
        ..cold
    };
    let text = choose(&world, &narrow).unwrap_err().to_string();
    assert!(
        text.starts_with("cannot find 2 eligible vendors for class COLD"),
        "{text}"
    );
    assert!(text.ends_with("2 avoided by the gateway"), "{text}");
}

#[test]
fn leases_are_recalled_only_if_that_makes_a_selection_possible() {
    let mut world = World::with_class(class(2, 2));
    let near = world.vendor("near", "a", 1000);
    let also = world.vendor("also", "a", 1000);
    let session = world.session();
    let helps = |world: &World, least| {
        recalling_helps(&world.rows, &choice(least, least), &|_| VendorLoad::default()).unwrap()
    };
    assert!(!helps(&world, 100), "there is no second zone");
    let far = world.vendor("far", "b", 1000);
    assert!(helps(&world, 1000));
    world.lease(session, &[near, far], 950);
    world.lease(session, &[also, far], 50);
    choose(&world, &choice(100, 100)).unwrap_err();
    assert!(helps(&world, 100));
    assert!(!helps(&world, 1001), "the request exceeds the total capacity");
    let reported = |_| VendorLoad {
        reported_free: BTreeMap::from([(HDD.to_owned(), 99)]),
        in_flight_bytes: 0,
        near_traffic_limit: false,
    };
    assert!(!recalling_helps(&world.rows, &choice(100, 100), &reported).unwrap());
}

#[test]
fn unwritable_device_does_not_count_towards_pieces() {
    let mut world = World::with_class(ClassRow {
        pieces: 2,
        ..class(1, 0)
    });
    let devices = vec![device(0, HDD, 1000), device(1, HDD, 1000), device(2, HDD, 1000)];
    let vendor = register(&mut world, 0, "a", 0, devices.clone());
    let broken = |count: usize, state| {
        let mut devices = devices.clone();
        devices[..count]
            .iter_mut()
            .for_each(|device| device.state = state);
        Command::UpdateDevices { vendor, devices }
    };
    for state in [DeviceState::Gone, DeviceState::ReadOnly] {
        world.decide(&broken(1, state));
        assert_eq!(vendor_ids(&choose(&world, &choice(10, 10)).unwrap()), [vendor]);
        world.decide(&broken(2, state));
        let shortage = choose(&world, &choice(10, 10)).unwrap_err();
        assert_eq!(left_out(&shortage).devices, 1);
    }
    // Without any device the vendor counts as offline, which lets a write continue with its quorum.
    world.decide(&broken(3, DeviceState::Gone));
    let shortage = choose(&world, &choice(10, 10)).unwrap_err();
    assert_eq!(left_out(&shortage).offline, 1);
}

fn register(world: &mut World, at: usize, zone: &str, price: u64, devices: Vec<DeviceReport>) -> VendorId {
    let mut request = registration(&format!("v{at}"), zone, devices);
    request.characteristics.price = price;
    match world.decide(&Command::RegisterVendor(request)) {
        Reply::Vendor(vendor) => vendor,
        reply => panic!("{reply:?}"),
    }
}

/// A generated vendor: its zone, its price, its devices as (is SSD, capacity), and whether it is healthy.
type Offer = (u8, u64, Vec<(bool, u64)>, bool);

fn offer() -> impl Strategy<Value = Offer> {
    let devices = prop::collection::vec((any::<bool>(), 1..2000_u64), 0..4);
    (0..5_u8, 0..4_u64, devices, prop::bool::weighted(0.9))
}

fn rule() -> impl Strategy<Value = ClassRow> {
    let device_class = prop::option::of(any::<bool>());
    let price = prop::option::of(0..4_u64);
    (1..4_u32, 0..4_u32, device_class, price, 1..3_u32).prop_map(|(copies, zones, ssd, max_price, pieces)| {
        ClassRow {
            device_class: ssd.map(device_class_of),
            max_price,
            pieces,
            ..class(copies, zones.min(copies))
        }
    })
}

fn device_class_of(ssd: bool) -> String {
    if ssd { "ssd" } else { HDD }.to_owned()
}

/// Returns the zone of an offer, if it has one.
fn zone_of(offer: &Offer) -> Option<u8> {
    (offer.0 > 0).then_some(offer.0)
}

/// Returns whether `rule` allows `bytes` to be locked at this offer. This is an independent implementation of
/// the placement rules.
fn is_allowed(rule: &ClassRow, (_, price, devices, healthy): &Offer, bytes: u64) -> bool {
    let fits = |ssd: bool| {
        let matching: Vec<u64> = devices.iter().filter(|it| it.0 == ssd).map(|it| it.1).collect();
        let is_wanted_class = rule
            .device_class
            .as_ref()
            .is_none_or(|is_wanted_class| *is_wanted_class == device_class_of(ssd));
        is_wanted_class && matching.len() >= rule.pieces as usize && matching.iter().sum::<u64>() >= bytes
    };
    *healthy && rule.max_price.is_none_or(|max_price| *price <= max_price) && (fits(true) || fits(false))
}

/// Returns whether a chunk can be placed on some subset of `offers`.
fn are_sufficient<'a>(rule: &ClassRow, offers: impl Iterator<Item = &'a Offer>) -> bool {
    let (mut vendors, mut zones) = (0, BTreeSet::new());
    for offer in offers {
        vendors += 1;
        zones.extend(zone_of(offer));
    }
    vendors >= rule.copies && (rule.zones < 2 || zones.len() >= rule.zones as usize)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    /// A selection contains only vendors that the rule allows, succeeds whenever one is possible, and is
    /// accepted by `decide`. It tolerates the loss of any vendor whose loss the whole cluster tolerates.
    #[test]
    fn selection_meets_every_rule_and_tolerates_the_loss_of_a_vendor(
        rule in rule(),
        offers in prop::collection::vec(offer(), 0..24),
        bytes in 1..1500_u64,
    ) {
        let mut world = World::with_class(rule.clone());
        let mut known = BTreeMap::new();
        for (at, offer) in offers.iter().enumerate() {
            let (zone, price, devices, healthy) = offer;
            let devices = devices.iter().zip(0..);
            let devices = devices.map(|((ssd, capacity), at)| device(at, &device_class_of(*ssd), *capacity));
            let zone = zone_of(offer).map_or_else(String::new, |_| format!("zone-{zone}"));
            let vendor = register(&mut world, at, &zone, *price, devices.collect());
            known.insert(vendor, offer);
            if !healthy {
                world.decide(&Command::SetVendorState { vendor, state: VendorState::Stale });
            }
        }
        let allowed: BTreeMap<VendorId, &Offer> =
            known.iter().filter(|(_, offer)| is_allowed(&rule, offer, bytes)).map(|(id, it)| (*id, *it)).collect();
        let chosen = choose(&world, &choice(bytes, bytes));
        prop_assert_eq!(chosen.is_ok(), are_sufficient(&rule, allowed.values().copied()));
        let Ok(rows) = chosen else { return Ok(()) };
        let named: BTreeSet<VendorId> = rows.iter().map(|row| row.0).collect();
        prop_assert_eq!(named.len(), rows.len(), "a vendor was selected twice");
        prop_assert!(named.iter().all(|vendor| allowed.contains_key(vendor)));
        for lost in &named {
            let left = |vendor: &VendorId| vendor != lost;
            let could = are_sufficient(&rule, allowed.iter().filter(|(id, _)| left(id)).map(|(_, it)| *it));
            let can = are_sufficient(&rule, named.iter().filter(|id| left(id)).map(|id| allowed[id]));
            prop_assert_eq!(can, could, "without {}", lost);
        }
        let session = world.session();
        let allocate = SessionCommand::Allocate { class: STANDARD.to_owned(), rows, duration_ms: LEASE_MS };
        let reply = world.submit(session, allocate);
        prop_assert!(matches!(reply, Reply::Lease { .. }), "{:?}", reply);
    }
}
