//! Repair and rebalancing: how chunks are counted and queued, what happens to the copies of a vendor that is
//! lost or drained, and how a move is validated.

use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to, raise_to_repair_level};
use crate::support::{World, blob, chunk, class};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::copies::AddCopy;
use ullage_model::fat::moves::{Need, Obstacle};
use ullage_model::fat::query;
use ullage_model::fat::query::{CompareReply, CompareRequest, copies_digest};
use ullage_model::fat::rows::{ChunkCounts, CopyState, Health, MoveReason, VendorState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;

#[test]
pub fn under_replicated_write_is_accepted_and_repaired_later() {
    let mut cluster = ClusterFixture::new(class(3, 0), &["", "", "", ""]);
    let full = cluster.store(&[0, 1, 2]);
    let under_replicated = cluster.store(&[0, 1]);
    assert_eq!(
        (cluster.health(full), cluster.health(under_replicated)),
        (Health::Full, Health::Degraded)
    );
    let single_copy = {
        let lease = cluster.world.lease(
            cluster.session,
            &[cluster.vendors[0], cluster.vendors[1]],
            LEASE_BYTES,
        );
        let blob_id = blob(cluster.session, 99);
        cluster
            .world
            .slice(blob_id, 0, vec![chunk(lease, 0, 1000, &[cluster.vendors[0]])])
    };
    let rejection = cluster.world.submit_rejected(cluster.session, single_copy);
    assert!(
        matches!(rejection, Rejection::Placement(_)),
        "one copy of three is below the write quorum: {rejection}"
    );
    assert!(matches!(cluster.replicate(under_replicated), Some(2 | 3)));
    assert_eq!(cluster.health(under_replicated), Health::Full);
    assert_eq!(
        cluster.counts(),
        ChunkCounts {
            full: 2,
            ..ChunkCounts::default()
        }
    );
    let moves = cluster.chunk(under_replicated).moves;
    assert_eq!(moves.len(), 1);
    assert_eq!(moves[0].reason, MoveReason::Repair);
}

#[test]
pub fn repair_is_disabled_until_the_format_level_is_raised() {
    let mut world = World::with_class(class(3, 0));
    let vendors: Vec<VendorId> = ["a", "b", "c"]
        .map(|name| world.vendor(name, "", 64 << 20))
        .to_vec();
    let session = world.session();
    let lease = world.lease(session, &vendors, LEASE_BYTES);
    let under_replicated = world.slice(blob(session, 0), 0, vec![chunk(lease, 0, 1000, &vendors[..2])]);
    assert!(matches!(
        world.submit_rejected(session, under_replicated),
        Rejection::Placement(_)
    ));
    let full = world.slice(blob(session, 0), 0, vec![chunk(lease, 1, 1000, &vendors)]);
    assert_eq!(world.submit(session, full), Reply::Done);
    for command in [
        Command::ScanPlacement,
        Command::ScanVendor { vendor: vendors[0] },
        Command::DrainVendor {
            vendor: vendors[0],
            drain: true,
            forced: true,
        },
    ] {
        assert!(
            matches!(world.rejected(&command), Rejection::Invalid(_)),
            "{command:?}"
        );
    }
    raise_to_repair_level(&mut world);
    assert_eq!(query::chunk_counts(&world.rows).unwrap(), ChunkCounts::default());
    assert_eq!(
        world.decide(&Command::ScanPlacement),
        Reply::Progress { more: false }
    );
    assert_eq!(
        query::chunk_counts(&world.rows).unwrap().full,
        1,
        "the placement scan should count the existing chunk"
    );
}

#[test]
pub fn copies_of_an_offline_vendor_count_until_it_is_declared_lost() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    let vendor = cluster.vendors[1];
    assert!(matches!(
        cluster.world.rejected(&Command::DeclareVendorLost { vendor }),
        Rejection::Invalid(_)
    ));
    cluster.set_vendor_state(1, VendorState::Dead);
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Full);
    assert_eq!(cluster.need(place), Need::Nothing);
    let maintenance = |life_ms| Command::MaintainVendor {
        vendor,
        ttl_ms: life_ms,
    };
    assert_eq!(cluster.world.decide(&maintenance(10_000)), Reply::Done);
    assert!(matches!(
        cluster.world.rejected(&Command::DeclareVendorLost { vendor }),
        Rejection::Invalid(_)
    ));
    cluster.world.advance_time(10_000);
    assert_eq!(
        cluster.world.decide(&Command::DeclareVendorLost { vendor }),
        Reply::Done
    );
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Last);
    assert_eq!(cluster.replicate(place), Some(2));
    assert_eq!(cluster.health(place), Health::Full);
    // The vendor returns with a copy that is now surplus.
    cluster.set_vendor_state(1, VendorState::Healthy);
    cluster.run_scans();
    cluster.world.acknowledge_deletions(vendor);
    assert_eq!(cluster.world.space(vendor).used, 0);
    assert_eq!(cluster.chunk(place).row.copies.len(), 2);
}

#[test]
pub fn returning_vendor_cancels_repairs_that_have_not_started() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    cluster.declare_lost(1);
    assert_eq!(cluster.health(place), Health::Last);
    cluster.set_vendor_state(1, VendorState::Healthy);
    cluster.run_scans();
    assert_eq!(
        (cluster.health(place), cluster.need(place)),
        (Health::Full, Need::Nothing)
    );
}

#[test]
pub fn damage_reported_by_a_returning_vendor_survives_the_vendor_scan() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    cluster.declare_lost(1);
    cluster.set_vendor_state(1, VendorState::Healthy);
    cluster.damage(place, 1);
    cluster.run_scans();
    assert_eq!(
        cluster.health(place),
        Health::Last,
        "the vendor's damage report should still apply"
    );
}

#[test]
pub fn drain_empties_a_vendor_and_is_rejected_if_it_would_violate_a_class() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let places = [
        cluster.store(&[0, 1]),
        cluster.store(&[0, 2]),
        cluster.store(&[1, 2]),
    ];
    let drain = |vendor, forced| Command::DrainVendor {
        vendor,
        drain: true,
        forced,
    };
    let first = cluster.vendors[0];
    assert_eq!(cluster.world.decide(&drain(first, false)), Reply::Done);
    cluster.run_scans();
    assert_eq!(cluster.counts().misplaced, 2);
    let second = cluster.vendors[1];
    let rejection = cluster.world.rejected(&drain(second, false));
    assert!(
        matches!(rejection, Rejection::Placement(_)),
        "one remaining vendor cannot hold two copies: {rejection}"
    );
    for place in places {
        while cluster.replicate(place).is_some() {}
        assert_eq!(cluster.health(place), Health::Full);
    }
    cluster.world.acknowledge_deletions(first);
    assert_eq!(cluster.world.space(first).used, 0);
    assert!(
        cluster
            .chunk(places[0])
            .moves
            .iter()
            .all(|note| note.reason == MoveReason::Drain)
    );
    // Once the drain is cancelled, the vendor is treated like any other.
    let cancel = Command::DrainVendor {
        vendor: first,
        drain: false,
        forced: false,
    };
    assert_eq!(cluster.world.decide(&cancel), Reply::Done);
    cluster.run_scans();
    assert_eq!(query::vendor_plans(&cluster.world.rows).unwrap(), []);
}

#[test]
pub fn forced_drain_keeps_the_write_quorum() {
    let mut cluster = ClusterFixture::new(class(3, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1, 2]);
    let vendor = cluster.vendors[0];
    let forced = Command::DrainVendor {
        vendor,
        drain: true,
        forced: true,
    };
    assert_eq!(cluster.world.decide(&forced), Reply::Done);
    cluster.run_scans();
    let Need::DropCopy { copy, vendor: at } = cluster.need(place) else {
        panic!("{:?}", cluster.need(place))
    };
    assert_eq!(at, vendor);
    let drop_copy = Command::DropCopy { place, copy, vendor };
    assert_eq!(cluster.world.decide(&drop_copy), Reply::Done);
    assert_eq!(cluster.health(place), Health::Degraded);
    assert!(matches!(cluster.need(place), Need::Blocked(_)));
    let other = Command::DropCopy {
        place,
        copy: cluster.copy(place, 1),
        vendor: cluster.vendors[1],
    };
    assert!(
        matches!(cluster.world.rejected(&other), Rejection::Placement(_)),
        "a good copy must not be dropped"
    );
    let second = Command::DrainVendor {
        vendor: cluster.vendors[1],
        drain: true,
        forced: true,
    };
    assert_eq!(cluster.world.decide(&second), Reply::Done);
    cluster.run_scans();
    assert!(
        matches!(cluster.world.rejected(&other), Rejection::Placement(_)),
        "the copy is needed for the write quorum"
    );
}

#[test]
pub fn damaged_copy_is_dropped_first_if_no_other_vendor_can_take_a_copy() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", ""]);
    let place = cluster.store(&[0, 1]);
    cluster.damage(place, 1);
    assert_eq!(cluster.health(place), Health::Last);
    let Need::DropCopy { copy, vendor } = cluster.need(place) else {
        panic!("{:?}", cluster.need(place))
    };
    assert_eq!(
        cluster.world.decide(&Command::DropCopy { place, copy, vendor }),
        Reply::Done
    );
    assert_eq!(
        cluster.need(place),
        Need::Blocked(Obstacle::NoVendor),
        "the damaged copy must be deleted first"
    );
    cluster.world.acknowledge_deletions(vendor);
    assert_eq!(cluster.replicate(place), Some(1));
    assert_eq!(cluster.health(place), Health::Full);
    // The last copy that may still be readable is never dropped.
    cluster.damage(place, 0);
    cluster.damage(place, 1);
    assert_eq!(cluster.health(place), Health::Lost);
    let last = Command::DropCopy {
        place,
        copy: cluster.copy(place, 0),
        vendor: cluster.vendors[0],
    };
    assert!(matches!(cluster.world.rejected(&last), Rejection::Placement(_)));
    assert_eq!(cluster.need(place), Need::Blocked(Obstacle::NoSource));
}

#[test]
pub fn copies_of_a_removed_vendor_are_replaced_and_its_space_is_freed() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    let vendor = cluster.vendors[1];
    assert_eq!(
        cluster.world.decide(&Command::RevokeVendor { vendor }),
        Reply::Done
    );
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Last);
    assert_eq!(cluster.replicate(place), Some(2));
    let space = cluster.world.space(vendor);
    assert_eq!(
        (space.used, space.deleting),
        (0, 0),
        "a removed vendor does not have to acknowledge deletions"
    );
    assert_eq!(cluster.chunk(place).row.copies.len(), 2);
}

#[test]
pub fn move_is_validated_when_it_is_committed() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["", "", ""]);
    let place = cluster.store(&[0, 1]);
    cluster.damage(place, 1);
    let source = (cluster.copy(place, 0), cluster.vendors[0]);
    let duplicate = cluster.add_copy_command(place, source, cluster.vendors[0], MoveReason::Repair);
    cluster.world.rejected(&Command::AddCopy(duplicate));
    assert_eq!(
        cluster.health(place),
        Health::Last,
        "to a vendor that already has a copy"
    );
    let good = cluster.add_copy_command(place, source, cluster.vendors[2], MoveReason::Repair);
    let from_bad = AddCopy {
        source: (cluster.copy(place, 1), cluster.vendors[1]),
        ..good.clone()
    };
    let from_gateway = AddCopy {
        session: cluster.session,
        ..good.clone()
    };
    for (case, bad) in [("from a damaged copy", from_bad), ("by a gateway", from_gateway)] {
        cluster.world.rejected(&Command::AddCopy(bad));
        assert_eq!(cluster.health(place), Health::Last, "{case}");
    }
    // A copy under a closed lease is never committed. Its vendor deletes it.
    let lease = good.copy.lease;
    assert_eq!(
        cluster
            .world
            .submit(good.session, SessionCommand::ReturnLease { lease }),
        Reply::Done
    );
    let late = cluster.world.rejected(&Command::AddCopy(good));
    assert_eq!(late, Rejection::LeaseClosed(lease));
    // A chunk that was garbage collected gets no new copy.
    let again = cluster.add_copy_command(place, source, cluster.vendors[2], MoveReason::Repair);
    let blob = place.blob;
    assert_eq!(
        cluster
            .world
            .submit(cluster.session, SessionCommand::AbandonBlob { blob }),
        Reply::Done
    );
    cluster.world.collect_garbage();
    assert!(matches!(
        cluster.world.rejected(&Command::AddCopy(again)),
        Rejection::Invalid(_)
    ));
    assert_eq!(cluster.counts(), ChunkCounts::default());
}

#[test]
pub fn class_change_applies_to_stored_chunks() {
    let mut cluster = ClusterFixture::new(class(2, 0), &["a", "a", "b", "c"]);
    let place = cluster.store(&[0, 1]);
    assert_eq!(
        cluster.world.decide(&Command::SetClassRow((&class(3, 2)).into())),
        Reply::Done
    );
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Degraded);
    assert!(
        matches!(cluster.replicate(place), Some(2 | 3)),
        "the new copy should be in another zone"
    );
    assert_eq!(cluster.health(place), Health::Full);
    // Lease space in the other zones, so that their copies would be dropped first if zones were ignored.
    let others = [cluster.vendors[2], cluster.vendors[3]];
    cluster.world.lease(cluster.session, &others, 8 * LEASE_BYTES);
    assert_eq!(
        cluster.world.decide(&Command::SetClassRow((&class(2, 2)).into())),
        Reply::Done
    );
    cluster.run_scans();
    let good = |cluster: &ClusterFixture| {
        let copies = cluster.chunk(place).row.copies;
        copies
            .into_iter()
            .filter(|copy| copy.state == CopyState::Good)
            .collect::<Vec<_>>()
    };
    assert_eq!(good(&cluster).len(), 2, "the surplus copy should be dropped");
    assert!(
        good(&cluster).iter().any(|copy| copy.vendor > cluster.vendors[1]),
        "the copy in the other zone should be kept"
    );
}

#[test]
pub fn reports_why_a_chunk_cannot_be_repaired() {
    let mut cluster = ClusterFixture::new(class(2, 2), &["a", "b", "a"]);
    let place = cluster.store(&[0, 1]);
    cluster.declare_lost(1);
    // Two copies in one zone are better than a single copy.
    assert_eq!(cluster.replicate(place), Some(2));
    assert_eq!(cluster.health(place), Health::Misplaced);
    assert_eq!(cluster.need(place), Need::Blocked(Obstacle::NoVendor));
    cluster.vendors.push(cluster.world.vendor("small", "c", 100));
    assert_eq!(
        cluster.need(place),
        Need::Blocked(Obstacle::NoSpace(vec!["c".to_owned()]))
    );
    assert_eq!(
        Obstacle::NoSpace(vec!["c".to_owned()]).to_string(),
        "not enough free space in zone c"
    );
}

#[test]
pub fn local_and_central_fat_are_compared_by_digest() {
    let mut cluster = ClusterFixture::new(class(1, 0), &[""]);
    let vendor = cluster.vendors[0];
    let places = [cluster.store(&[0]), cluster.store(&[0]), cluster.store(&[0])];
    let mut copies = places.map(|place| cluster.copy(place, 0));
    let compare = |cluster: &ClusterFixture, copies: &[CopyId], after, until| {
        let request = CompareRequest {
            vendor,
            after,
            until,
            copies: copies.len() as u64,
            digest: copies_digest(copies),
            open: false,
        };
        query::compare(&cluster.world.rows, &request).unwrap()
    };
    let open = |cluster: &ClusterFixture| {
        let request = CompareRequest {
            vendor,
            after: None,
            until: None,
            copies: 0,
            digest: copies_digest(&[]),
            open: true,
        };
        query::compare(&cluster.world.rows, &request).unwrap()
    };
    assert_eq!(
        compare(&cluster, &[], None, None),
        CompareReply::Same,
        "copies under open leases are not compared"
    );
    assert_eq!(open(&cluster), CompareReply::These(copies.to_vec()));
    let session = cluster.session;
    assert_eq!(
        cluster.world.decide(&Command::EndSession { session }),
        Reply::Done
    );
    while !matches!(
        cluster.world.decide(&Command::AbandonStep { session }),
        Reply::Progress { more: false }
    ) {}
    // The blobs were still being built and were abandoned with their session. The tables match, apart from
    // copies that have a deletion order.
    assert_eq!(compare(&cluster, &copies, None, None), CompareReply::Same);
    assert_eq!(open(&cluster), CompareReply::Same);
    assert_eq!(
        compare(&cluster, &copies[..2], None, None),
        CompareReply::These(copies.to_vec())
    );
    assert_eq!(
        compare(&cluster, &copies[1..], Some(copies[0]), None),
        CompareReply::Same
    );
    assert_eq!(
        compare(&cluster, &copies[..1], None, Some(copies[0])),
        CompareReply::Same
    );
    copies.swap(0, 1);
    assert!(
        matches!(compare(&cluster, &copies, None, None), CompareReply::These(_)),
        "the digest should depend on the order"
    );
    cluster.world.collect_garbage();
    assert_eq!(compare(&cluster, &[], None, None), CompareReply::Same);
}

#[test]
fn deletion_orders_of_a_lost_vendor_end_when_it_is_removed_or_at_level_8() {
    for level in [7, 8] {
        let mut cluster = ClusterFixture::new(class(3, 0), &["", "", "", ""]);
        let place = cluster.store(&[0, 1, 2]);
        raise_to(&mut cluster.world, level);
        let vendor = cluster.vendors[0];
        cluster.set_vendor_state(0, VendorState::Dead);
        cluster.world.decide(&Command::DeclareVendorLost { vendor });
        cluster.run_scans();
        assert_eq!(cluster.replicate(place), Some(3));
        assert!(cluster.world.space(vendor).deleting > 0);
        cluster.world.decide(&Command::RevokeVendor { vendor });
        cluster.run_scans();
        if level == 7 {
            assert!(
                cluster.world.space(vendor).deleting > 0,
                "a released level has changed"
            );
            raise_to(&mut cluster.world, 8);
            cluster.run_scans();
        }
        assert_eq!(cluster.world.space(vendor).deleting, 0);
        assert_eq!(cluster.chunk(place).row.copies.len(), 3);
    }
}
