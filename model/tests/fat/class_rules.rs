//! Every rule of a class is checked when space is locked, and again when copies are committed. The second
//! check uses the current class, even if it has changed since the first.
//!
//! These clusters are below format level 7, so the expected rejections have the released wording.

use crate::support::{HDD, STANDARD, World, blob, chunk, class, device, registration};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::rows::{ChunkRow, ClassRow, VendorState};
use ullage_model::fat::{placement, query};
use ullage_model::ids::{LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, FRAME_BYTES, LEASE_MS};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

/// Six vendors: 0 and 1 are in zone a, 2 and 3 are in zone b (3 is expensive), 4 has no zone, and 5 is in
/// zone c. Vendor 5 has one SSD, and the others have two HDDs each.
struct ClassRulesFixture {
    world: World,
    vendors: Vec<VendorId>,
    session: SessionId,
    blobs: u64,
    chunks: u32,
}

fn fixture(class: ClassRow) -> ClassRulesFixture {
    let mut world = World::with_class(class);
    let mut vendors = Vec::new();
    for (at, (zone, price)) in [("a", 1), ("a", 1), ("b", 1), ("b", 9), ("", 1), ("c", 1)]
        .iter()
        .enumerate()
    {
        let devices = match at {
            5 => vec![device(0, "ssd", 1 << 24)],
            _ => vec![device(0, HDD, 1 << 24), device(1, HDD, 1 << 24)],
        };
        let mut request = registration(&format!("v{at}"), zone, devices);
        request.characteristics.price = *price;
        let Reply::Vendor(vendor) = world.decide(&Command::RegisterVendor(request)) else {
            panic!("the vendor was not registered")
        };
        vendors.push(vendor);
    }
    let session = world.session();
    ClassRulesFixture {
        world,
        vendors,
        session,
        blobs: 0,
        chunks: 0,
    }
}

impl ClassRulesFixture {
    fn allocate(&mut self, vendors: &[usize]) -> Reply {
        let row = |at: &usize| {
            let device_class = if *at == 5 { "ssd" } else { HDD };
            (self.vendors[*at], device_class.to_owned(), 1 << 22)
        };
        let allocate = SessionCommand::Allocate {
            class: STANDARD.to_owned(),
            rows: vendors.iter().map(row).collect(),
            duration_ms: LEASE_MS,
        };
        self.world.submit(self.session, allocate)
    }

    fn lease(&mut self, vendors: &[usize]) -> LeaseId {
        match self.allocate(vendors) {
            Reply::Lease { lease, .. } => lease,
            reply => panic!("{reply:?}"),
        }
    }

    /// Returns a chunk of three frames with a copy on each of `vendors`.
    fn chunk(&mut self, lease: LeaseId, vendors: &[usize], pieces: u32) -> ChunkRow {
        self.chunks += 1;
        let named: Vec<VendorId> = vendors.iter().map(|at| self.vendors[*at]).collect();
        let mut chunk = chunk(lease, self.chunks, 3 * FRAME_BYTES, &named);
        for (copy, at) in chunk.copies.iter_mut().zip(vendors) {
            copy.pieces = pieces;
            if *at == 5 {
                copy.device_class = "ssd".to_owned();
            }
        }
        chunk
    }

    /// Commits one chunk under `class`, the name and version of the class that the gateway knew.
    fn commit(&mut self, class: (String, u64), chunk: &ChunkRow) -> Reply {
        let mut slice = self
            .world
            .slice(blob(self.session, self.blobs), 0, vec![chunk.clone()]);
        if let SessionCommand::Slice(slice) = &mut slice {
            slice.class = class;
        }
        self.blobs += 1;
        self.world.submit(self.session, slice)
    }

    fn set_class(&mut self, class: ClassRow) {
        assert_eq!(
            self.world.decide(&Command::SetClass((&class).into())),
            Reply::Done
        );
    }

    fn register_again(&mut self, at: usize, zone: &str, price: u64) {
        let devices = vec![device(0, HDD, 1 << 24), device(1, HDD, 1 << 24)];
        let mut request = registration(&format!("v{at}"), zone, devices);
        request.characteristics.price = price;
        let reply = self.world.decide(&Command::RegisterVendor(request));
        assert_eq!(reply, Reply::Vendor(self.vendors[at]));
    }
}

fn reason(reply: Reply) -> String {
    match reply {
        Reply::Refused(Rejection::Placement(reason)) => reason,
        reply => panic!("{reply:?}"),
    }
}

#[test]
fn space_is_locked_only_where_every_rule_allows_it() {
    let strict = ClassRow {
        device_class: Some(HDD.to_owned()),
        max_price: Some(5),
        pieces: 2,
        ..class(2, 2)
    };
    let cases: [(&[usize], &str); 6] = [
        (&[0], "1 vendors for 2 copies"),
        (&[0, 1], "1 zones, not 2"),
        (&[0, 4], "1 zones, not 2"),
        (&[0, 2, 3], "it costs 9, more than 5"),
        (&[0, 2, 5], "only \"hdd\" devices are wanted"),
        (&[0, 2, 0], "is named twice"),
    ];
    let mut fixture = fixture(strict.clone());
    for (vendors, rule) in cases {
        let reason = reason(fixture.allocate(vendors));
        assert!(reason.contains(rule), "{vendors:?}: {reason}, expected {rule}");
    }
    let lost = vec![device(0, HDD, 1 << 24)];
    let vendor = fixture.vendors[1];
    fixture.world.decide(&Command::UpdateDevices {
        vendor,
        devices: lost,
    });
    let few = reason(fixture.allocate(&[1, 2]));
    assert!(few.contains("1 working devices for 2 pieces"), "{few}");
    fixture.world.decide(&Command::SetVendorState {
        vendor: fixture.vendors[0],
        state: VendorState::Stale,
    });
    let stale = reason(fixture.allocate(&[0, 2]));
    assert!(stale.contains("it is stale"), "{stale}");
    fixture.set_class(ClassRow { pieces: 1, ..strict });
    fixture.lease(&[1, 2, 4]);
}

/// The class changes between lease and commit. A gateway that names the old version must decide again. A
/// placement that breaks the new rule is rejected with an error that names the rule, and one that meets it is
/// committed under the same lease.
#[test]
fn commit_checks_every_rule_against_the_current_class() {
    type Change = fn(&mut ClassRow);
    // The change to the class, a placement (vendors and pieces) that was valid before, its expected error,
    // and a placement that is valid now.
    type Case<'a> = (Change, &'a [usize], u32, &'a str, &'a [usize], u32);
    let cases: [Case<'_>; 5] = [
        (
            |class| class.copies = 3,
            &[0, 1],
            1,
            "has 2 copies, not 3",
            &[0, 1, 2],
            1,
        ),
        (|class| class.zones = 2, &[0, 1], 1, "1 zones, not 2", &[0, 2], 1),
        (
            |class| class.max_price = Some(5),
            &[0, 3],
            1,
            "it costs 9, more than 5",
            &[0, 2],
            1,
        ),
        (|class| class.pieces = 2, &[0, 1], 1, "in 1 pieces", &[0, 1], 2),
        (
            |class| class.device_class = Some(HDD.to_owned()),
            &[0, 5],
            1,
            "lies in \"ssd\"",
            &[0, 1],
            1,
        ),
    ];
    for (change, before, pieces_before, rule, after, pieces_after) in cases {
        let mut fixture = fixture(class(2, 0));
        let lease = fixture.lease(&[0, 1, 2, 3, 4, 5]);
        let old = fixture.world.class_ref();
        let placed = fixture.chunk(lease, before, pieces_before);
        let mut changed = class(2, 0);
        change(&mut changed);
        fixture.set_class(changed.clone());
        let new = fixture.world.class_ref();
        assert_eq!(
            fixture.commit(old.clone(), &placed),
            Reply::Refused(Rejection::StaleSettings),
            "{rule}"
        );
        let rejected = reason(fixture.commit(new.clone(), &placed));
        assert!(rejected.contains(rule), "{rejected}, expected {rule}");
        // A gateway can apply the same rules locally, without a request.
        let vendors = query::vendor_rows(&fixture.world.rows, query::Kinds::All).unwrap();
        let check_locally = |class: &ClassRow, chunk: &ChunkRow| {
            let named = vendors.iter();
            let named = named.filter(|row| chunk.copies.iter().any(|copy| copy.vendor == row.vendor));
            placement::check_chunk(class, class.copies, chunk)
                .and_then(|()| placement::check_vendors(class, named))
                .map_err(|rejection| rejection.at_level(1))
        };
        assert!(check_locally(&class(2, 0), &placed).is_ok(), "{rule}");
        assert_eq!(
            check_locally(&changed, &placed),
            Err(Rejection::Placement(rejected))
        );
        let again = fixture.chunk(lease, after, pieces_after);
        assert_eq!(check_locally(&changed, &again), Ok(()));
        assert_eq!(fixture.commit(new, &again), Reply::Done, "{rule}");
        // The old placement is valid again once the old rule is restored.
        fixture.set_class(class(2, 0));
        assert_eq!(
            fixture.commit(old, &placed),
            Reply::Refused(Rejection::StaleSettings)
        );
        let current_class = fixture.world.class_ref();
        assert_eq!(fixture.commit(current_class, &placed), Reply::Done, "{rule}");
    }
}

#[test]
fn rejects_chunk_larger_than_the_current_chunk_size_of_the_class() {
    let mut fixture = fixture(ClassRow {
        chunk_bytes: 2 * CHUNK_BYTES_MIN,
        ..class(1, 0)
    });
    let lease = fixture.lease(&[0]);
    let long = |fixture: &mut ClassRulesFixture| ChunkRow {
        plaintext_bytes: 2 * CHUNK_BYTES_MIN,
        ..fixture.chunk(lease, &[0], 1)
    };
    let commit = |fixture: &mut ClassRulesFixture, chunk: ChunkRow| {
        let class = fixture.world.class_ref();
        let mut slice = fixture
            .world
            .slice(blob(fixture.session, fixture.blobs), 0, vec![chunk]);
        if let SessionCommand::Slice(slice) = &mut slice {
            slice.chunk_bytes = 2 * CHUNK_BYTES_MIN;
            slice.class = class;
        }
        fixture.blobs += 1;
        fixture.world.submit(fixture.session, slice)
    };
    let chunk = long(&mut fixture);
    assert_eq!(commit(&mut fixture, chunk), Reply::Done);
    fixture.set_class(class(1, 0));
    let chunk = long(&mut fixture);
    let rejected = reason(commit(&mut fixture, chunk));
    assert!(rejected.contains("of 2097152 bytes, not 1048576"), "{rejected}");
}

#[test]
fn commit_uses_the_current_properties_of_vendors() {
    let strict = ClassRow {
        max_price: Some(5),
        ..class(2, 2)
    };
    let mut fixture = fixture(strict);
    let lease = fixture.lease(&[0, 1, 2, 4]);
    let class = fixture.world.class_ref();
    let placed = fixture.chunk(lease, &[0, 2], 1);
    fixture.register_again(2, "b", 6);
    let too_expensive = reason(fixture.commit(class.clone(), &placed));
    assert!(
        too_expensive.contains("it costs 6, more than 5"),
        "{too_expensive}"
    );
    fixture.register_again(2, "a", 5);
    let same_zone = reason(fixture.commit(class.clone(), &placed));
    assert!(same_zone.contains("1 zones, not 2"), "{same_zone}");
    fixture.register_again(2, "", 5);
    let no_zone = reason(fixture.commit(class.clone(), &placed));
    assert!(no_zone.contains("1 zones, not 2"), "{no_zone}");
    fixture.register_again(2, "b", 5);
    // An extra copy on a vendor without a zone is accepted.
    let more = fixture.chunk(lease, &[4, 0, 2], 1);
    assert_eq!(fixture.commit(class.clone(), &more), Reply::Done);
    // So is a copy on a vendor that became unresponsive after it signed its receipt.
    let vendor = fixture.vendors[2];
    fixture.world.decide(&Command::SetVendorState {
        vendor,
        state: VendorState::Stale,
    });
    assert_eq!(fixture.commit(class.clone(), &placed), Reply::Done);
    // A copy on a revoked vendor is rejected.
    fixture.world.decide(&Command::RevokeVendor { vendor });
    let placed = fixture.chunk(lease, &[0, 1, 2], 1);
    let revoked = reason(fixture.commit(class, &placed));
    assert!(revoked.contains("it is revoked"), "{revoked}");
}

#[test]
fn zones_with_the_same_name_in_different_regions_are_distinct() {
    let mut world = World::with_class(class(2, 2));
    let mut register = |name: &str, region: &str, zone: &str| {
        let mut request = registration(name, zone, vec![device(0, HDD, 1 << 24)]);
        request.characteristics.region = region.to_owned();
        match world.decide(&Command::RegisterVendor(request)) {
            Reply::Vendor(vendor) => vendor,
            reply => panic!("{reply:?}"),
        }
    };
    let here = register("here", "one", "a");
    let there = register("there", "two", "a");
    let nowhere = register("nowhere", "three", "");
    let session = world.session();
    let allocate = |vendors: &[VendorId]| crate::support::allocate(vendors, 1000);
    let rejected = world.submit_rejected(session, allocate(&[here, nowhere]));
    assert!(rejected.to_string().contains("1 zones, not 2"), "{rejected}");
    world.lease(session, &[here, there], 1000);
}
