//! Committing copies: how leased space becomes copies in the final FAT, and which commits are rejected.

use crate::support::{HDD, STANDARD, World, blob, chunk, class, device, registration};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::query;
use ullage_model::fat::query::{CopyVerdict, CopyVerdictRequest};
use ullage_model::fat::rows::{ChunkRow, ClassRow, CopyState};
use ullage_model::ids::{LeaseId, SessionId, VendorId};
use ullage_model::limits::{CHUNK_BYTES_MIN, CHUNKS_PER_SLICE, FRAME_BYTES, LEASE_MS};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

struct CommitFixture {
    world: World,
    vendors: Vec<VendorId>,
    session: SessionId,
    lease: LeaseId,
}

/// Returns a cluster of three vendors in two zones, each with two devices, and a lease of 8 MiB on each
/// vendor.
fn fixture(class: ClassRow) -> CommitFixture {
    let mut world = World::with_class(class);
    let vendors = [("a", "x"), ("b", "x"), ("c", "y")].map(|(name, zone)| {
        let devices = vec![device(0, HDD, 1 << 23), device(1, HDD, 1 << 23)];
        match world.decide(&Command::RegisterVendor(registration(name, zone, devices))) {
            Reply::Vendor(vendor) => vendor,
            reply => panic!("{reply:?}"),
        }
    });
    let session = world.session();
    let lease = world.lease(session, &vendors, 1 << 23);
    CommitFixture {
        world,
        vendors: vendors.to_vec(),
        session,
        lease,
    }
}

impl CommitFixture {
    fn commit(&mut self, counter: u64, chunks: Vec<ChunkRow>) -> Reply {
        let slice = self.world.slice(blob(self.session, counter), 0, chunks);
        self.world.submit(self.session, slice)
    }

    fn rejection(&mut self, chunks: Vec<ChunkRow>) -> Rejection {
        let before = self.world.rows.clone();
        let rejection = match self.commit(99, chunks) {
            Reply::Refused(rejection) => rejection,
            reply => panic!("{reply:?}"),
        };
        for &vendor in &self.vendors {
            let spaces = query::spaces(&before, vendor).unwrap();
            assert_eq!(query::spaces(&self.world.rows, vendor).unwrap(), spaces);
        }
        rejection
    }

    fn chunk(&self, bytes: u64, vendors: &[usize]) -> ChunkRow {
        let vendors: Vec<VendorId> = vendors.iter().map(|at| self.vendors[*at]).collect();
        chunk(self.lease, 0, bytes, &vendors)
    }
}

#[test]
fn committed_space_moves_from_leased_to_used() {
    let mut fixture = fixture(class(2, 0));
    let one = fixture.chunk(CHUNK_BYTES_MIN, &[0, 1]);
    let two = ChunkRow {
        chunk: chunk(fixture.lease, 1, 1, &[]).chunk,
        ..fixture.chunk(5, &[0, 2])
    };
    assert_eq!(fixture.commit(0, vec![one, two]), Reply::Done);
    let (whole, small) = (disk_space(CHUNK_BYTES_MIN, 1), disk_space(5, 1));
    let used: Vec<u64> = fixture
        .vendors
        .iter()
        .map(|vendor| fixture.world.space(*vendor).used)
        .collect();
    assert_eq!(used, [whole + small, whole, small]);
    for vendor in &fixture.vendors {
        let space = fixture.world.space(*vendor);
        assert_eq!(space.leased + space.used, 1 << 23);
    }
}

#[test]
fn copies_in_one_command_cannot_together_exceed_the_lease() {
    let mut fixture = fixture(class(1, 0));
    let (vendor, session) = (fixture.vendors[0], fixture.session);
    let each = disk_space(CHUNK_BYTES_MIN, 1);
    let lease = fixture.world.lease(session, &[vendor], 2 * each + 1);
    let chunks = |n: u32| {
        (0..n)
            .map(|at| chunk(lease, at, CHUNK_BYTES_MIN, &[vendor]))
            .collect()
    };
    let exceeded = Rejection::LeaseExceeded {
        lease,
        vendor,
        requested: each,
    };
    assert_eq!(fixture.rejection(chunks(3)), exceeded);
    assert_eq!(fixture.commit(0, chunks(2)), Reply::Done);
    let more = vec![chunk(lease, 7, 1, &[vendor])];
    let exceeded = Rejection::LeaseExceeded {
        lease,
        vendor,
        requested: disk_space(1, 1),
    };
    assert_eq!(fixture.rejection(more), exceeded);
}

#[test]
fn rejects_copies_that_break_the_rules_of_the_class() {
    let mut fixture = fixture(ClassRow {
        pieces: 2,
        ..class(2, 2)
    });
    let good = |fixture: &CommitFixture| {
        let mut chunk = fixture.chunk(3 * FRAME_BYTES, &[0, 2]);
        chunk.copies.iter_mut().for_each(|copy| copy.pieces = 2);
        chunk
    };
    type Mutation = fn(&mut ChunkRow, &CommitFixture);
    // The cluster is below format level 7, so stored rejection texts have the released wording.
    let mutations: [(Mutation, &str); 10] = [
        (|chunk, _| chunk.copies.truncate(1), "copies"),
        (
            |chunk, _| chunk.copies[1].vendor = chunk.copies[0].vendor,
            "twice",
        ),
        (
            |chunk, fixture| chunk.copies[1].vendor = fixture.vendors[1],
            "1 zones, not 2",
        ),
        (|chunk, _| chunk.copies[0].pieces = 1, "pieces"),
        (|chunk, _| chunk.copies[0].pieces = 17, "pieces"),
        (
            |chunk, _| chunk.copies[0].device_class = "ssd".to_owned(),
            "no \"ssd\"",
        ),
        (|chunk, _| chunk.copies[0].state = CopyState::Damaged, "comes as"),
        (|chunk, _| chunk.copies[0].lease = LeaseId(4711), "is closed"),
        (
            |chunk, _| chunk.copies[0].vendor = VendorId(4711),
            "vendor-4711 does not exist",
        ),
        (|chunk, _| chunk.plaintext_bytes = CHUNK_BYTES_MIN + 1, "bytes"),
    ];
    for (mutate, reason) in mutations {
        let mut chunk = good(&fixture);
        mutate(&mut chunk, &fixture);
        let rejection = fixture.rejection(vec![chunk]).to_string();
        assert!(rejection.contains(reason), "{rejection}, expected {reason}");
    }
    let empty = ChunkRow {
        plaintext_bytes: 0,
        ..good(&fixture)
    };
    fixture.rejection(vec![empty]);
    // A chunk with a single frame can have only one piece.
    let short = ChunkRow {
        chunk: chunk(fixture.lease, 1, 1, &[]).chunk,
        ..fixture.chunk(10, &[1, 2])
    };
    assert_eq!(fixture.commit(0, vec![short]), Reply::Done);
    let chunk = good(&fixture);
    assert_eq!(fixture.commit(1, vec![chunk]), Reply::Done);
}

#[test]
fn accepts_more_copies_than_the_class_requires() {
    let mut fixture = fixture(class(2, 0));
    let chunk = fixture.chunk(10, &[0, 1, 2]);
    assert_eq!(fixture.commit(0, vec![chunk]), Reply::Done);
}

#[test]
fn rejects_copy_on_a_vendor_outside_the_lease() {
    let mut fixture = fixture(class(1, 0));
    let vendor = fixture.world.vendor("late", "x", 1 << 20);
    let stray = chunk(fixture.lease, 0, 10, &[vendor]);
    let exceeded = Rejection::LeaseExceeded {
        lease: fixture.lease,
        vendor,
        requested: disk_space(10, 1),
    };
    assert_eq!(fixture.rejection(vec![stray]), exceeded);
}

#[test]
fn rejects_lease_of_another_session() {
    let mut fixture = fixture(class(1, 0));
    let other = fixture.world.session();
    let lease = fixture.world.lease(other, &[fixture.vendors[0]], 1000);
    let stolen = chunk(lease, 0, 1, &[fixture.vendors[0]]);
    assert_eq!(fixture.rejection(vec![stolen]), Rejection::LeaseClosed(lease));
}

#[test]
fn rejects_lease_allocated_for_another_class() {
    let mut fixture = fixture(class(1, 0));
    let other = ClassRow {
        name: "OTHER".to_owned(),
        ..class(1, 0)
    };
    assert_eq!(
        fixture.world.decide(&Command::SetClass((&other).into())),
        Reply::Done
    );
    let rows = vec![(fixture.vendors[0], HDD.to_owned(), 10_000)];
    let allocate = SessionCommand::Allocate {
        class: "OTHER".to_owned(),
        rows,
        duration_ms: LEASE_MS,
    };
    let Reply::Lease { lease, .. } = fixture.world.submit(fixture.session, allocate) else {
        panic!("the lease was not allocated")
    };
    let foreign = chunk(lease, 0, 1, &[fixture.vendors[0]]);
    assert!(matches!(
        fixture.rejection(vec![foreign]),
        Rejection::Placement(_)
    ));
}

#[test]
fn class_change_forces_the_gateway_to_decide_again() {
    let mut fixture = fixture(class(1, 0));
    let chunk = fixture.chunk(10, &[0, 1]);
    let stale = fixture
        .world
        .slice(blob(fixture.session, 0), 0, vec![chunk.clone()]);
    assert_eq!(
        fixture.world.decide(&Command::SetClass((&class(2, 0)).into())),
        Reply::Done
    );
    assert_eq!(
        fixture.world.submit_rejected(fixture.session, stale),
        Rejection::StaleSettings
    );
    assert_eq!(fixture.commit(0, vec![chunk]), Reply::Done);
}

#[test]
fn rejects_reused_copy_id() {
    let mut fixture = fixture(class(1, 0));
    let chunk = fixture.chunk(10, &[0]);
    assert_eq!(fixture.commit(0, vec![chunk.clone()]), Reply::Done);
    assert!(matches!(fixture.rejection(vec![chunk]), Rejection::Invalid(_)));
    let mut fresh = fixture.chunk(CHUNK_BYTES_MIN, &[1]);
    fresh.chunk.counter = 5;
    assert!(matches!(
        fixture.rejection(vec![fresh.clone(), fresh]),
        Rejection::Invalid(_)
    ));
}

#[test]
fn rejects_slice_with_too_many_chunks() {
    let mut fixture = fixture(class(1, 0));
    let count = u32::try_from(CHUNKS_PER_SLICE).unwrap() + 1;
    let chunks = (0..count)
        .map(|at| chunk(fixture.lease, at, 1, &[fixture.vendors[0]]))
        .collect();
    assert!(matches!(fixture.rejection(chunks), Rejection::Invalid(_)));
}

#[test]
fn only_unknown_copies_of_closed_leases_of_this_epoch_may_be_deleted() {
    let mut fixture = fixture(class(1, 0));
    let (session, vendor) = (fixture.session, fixture.vendors[0]);
    let open = fixture.world.lease(session, &[vendor], 1000);
    let kept = fixture.chunk(10, &[0]);
    assert_eq!(fixture.commit(0, vec![kept.clone()]), Reply::Done);
    let name = |chunk: &ChunkRow, lease| ullage_model::ids::CopyId {
        chunk: chunk.chunk,
        lease,
    };
    let mut stray = kept.clone();
    stray.chunk.counter = 9;
    let other_epoch = LeaseId(ullage_model::ids::Epoch(3).id(1));
    let copies = vec![
        name(&kept, fixture.lease),
        name(&stray, fixture.lease),
        name(&stray, open),
        name(&stray, LeaseId(1 << 40)),
        name(&stray, other_epoch),
    ];
    let verdicts = |world: &World, vendor| {
        let request = CopyVerdictRequest {
            vendor,
            copies: copies.clone(),
        };
        query::evaluate_copies(&world.rows, &request).unwrap().verdicts
    };
    use CopyVerdict::{Delete, Keep, Undecided};
    assert_eq!(
        verdicts(&fixture.world, vendor),
        [Keep, Undecided, Undecided, Undecided, Undecided]
    );
    let lease = fixture.lease;
    fixture
        .world
        .submit(session, SessionCommand::ReturnLease { lease });
    assert_eq!(
        verdicts(&fixture.world, vendor),
        [Keep, Delete, Undecided, Undecided, Undecided]
    );
    // A copy is known only on the vendor that stores it.
    assert_eq!(verdicts(&fixture.world, fixture.vendors[1])[0], Delete);
    fixture.world.confirm_closes(vendor);
    assert_eq!(
        verdicts(&fixture.world, vendor),
        [Keep, Delete, Undecided, Undecided, Undecided]
    );
}

#[test]
fn class_with_a_device_class_rejects_copies_on_other_devices() {
    let mut world = World::with_class(ClassRow {
        device_class: Some("ssd".to_owned()),
        ..class(1, 0)
    });
    let request = registration("both", "x", vec![device(0, HDD, 9000), device(1, "ssd", 9000)]);
    let Reply::Vendor(vendor) = world.decide(&Command::RegisterVendor(request)) else {
        panic!("the vendor was not registered")
    };
    let session = world.session();
    let rows = vec![(vendor, "ssd".to_owned(), 5000)];
    let allocate = SessionCommand::Allocate {
        class: STANDARD.to_owned(),
        rows,
        duration_ms: LEASE_MS,
    };
    let Reply::Lease { lease, .. } = world.submit(session, allocate) else {
        panic!("the lease was not allocated")
    };
    let mut add_copy_command = chunk(lease, 0, 1, &[vendor]);
    let slice = world.slice(blob(session, 0), 0, vec![add_copy_command.clone()]);
    assert!(matches!(
        world.submit_rejected(session, slice),
        Rejection::Placement(_)
    ));
    add_copy_command.copies[0].device_class = "ssd".to_owned();
    let slice = world.slice(blob(session, 0), 0, vec![add_copy_command]);
    assert_eq!(world.submit(session, slice), Reply::Done);
}
