//! After a restore, vendors offer the copies that have moved since the backup was taken. The FAT adopts those
//! that an under-replicated chunk needs.

use crate::epochs::{NOW, restored, verdict};
use crate::fixture::{ClusterFixture, raise_to};
use crate::support::{HDD, World, class};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query;
use ullage_model::fat::query::{CopyVerdict, UnderReplicatedChunk};
use ullage_model::fat::rows::{ChunkCounts, ChunkLocation, Health};
use ullage_model::fat::salvage::wildcard_id;
use ullage_model::ids::{CopyId, Digest, Epoch, LeaseId, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

/// Returns a cluster of four vendors at the newest format level, with `chunks` chunks that each have a copy
/// on the first two vendors.
fn fixture(chunks: usize) -> (ClusterFixture, Vec<ChunkLocation>) {
    let mut fixture = ClusterFixture::new(class(2, 0), &["", "", "", ""]);
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    let places = (0..chunks).map(|_| fixture.store(&[0, 1])).collect();
    (fixture, places)
}

fn offer_of(fixture: &ClusterFixture, place: ChunkLocation, copy: CopyId) -> OfferedCopy {
    OfferedCopy {
        place,
        copy,
        digest: fixture.chunk(place).row.digest,
        device_class: HDD.to_owned(),
        pieces: 1,
    }
}

fn adopt(world: &mut World, vendor: VendorId, offered: &[OfferedCopy]) -> Reply {
    let offered = offered.to_vec();
    world.decide(&Command::AdoptCopies { vendor, offered })
}

/// Drains the first two vendors, and returns the chunk's new copies with their vendors.
fn move_away(fixture: &mut ClusterFixture, place: ChunkLocation) -> Vec<(VendorId, CopyId)> {
    for at in [0, 1] {
        let vendor = fixture.vendors[at];
        let (drain, forced) = (true, false);
        let command = Command::DrainVendor {
            vendor,
            drain,
            forced,
        };
        assert_eq!(fixture.world.decide(&command), Reply::Done);
        fixture.run_scans();
        assert!(matches!(fixture.replicate(place), Some(2 | 3)));
        fixture.world.acknowledge_deletions(vendor);
    }
    let row = fixture.chunk(place).row;
    row.copies
        .iter()
        .map(|copy| (copy.vendor, row.copy_id(copy)))
        .collect()
}

#[test]
fn adopting_moved_copies_recovers_a_lost_chunk() {
    let (mut fixture, places) = fixture(2);
    let (moved, kept) = (places[0], places[1]);
    let backup = fixture.world.clone();
    let copies = move_away(&mut fixture, moved);
    assert_eq!(copies.len(), 2);
    assert!(
        copies
            .iter()
            .all(|(vendor, _)| fixture.vendors[2..].contains(vendor))
    );

    fixture.world = restored(&backup, NOW);
    let under_replicated = |fixture: &ClusterFixture| {
        query::under_replicated(&fixture.world.rows, fixture.vendors[0], None, 10)
            .unwrap()
            .0
    };
    assert_eq!(under_replicated(&fixture), []);
    for at in [0, 1] {
        fixture.damage(moved, at);
    }
    assert_eq!(fixture.health(moved), Health::Lost);
    let lost = fixture.chunk(moved).row;
    assert_eq!(
        under_replicated(&fixture),
        [lost.chunk, wildcard_id(&lost.digest)].map(|chunk| UnderReplicatedChunk { place: moved, chunk })
    );
    let rejected = fixture.world.rejected(&Command::EndQuarantine { forced: false });
    assert!(
        rejected.to_string().starts_with("1 chunks are lost"),
        "{rejected}"
    );
    let mut force_ended = fixture.world.clone();
    assert_eq!(
        force_ended.decide(&Command::EndQuarantine { forced: true }),
        Reply::Done
    );

    let (vendor, copy) = copies[0];
    let good = offer_of(&fixture, moved, copy);
    let other_chunk = fixture.chunk(kept).row.chunk;
    let present = LeaseId(Epoch(1).id(7));
    let invalid_offers = [
        (
            "of another chunk",
            OfferedCopy {
                copy: CopyId {
                    chunk: other_chunk,
                    ..copy
                },
                ..good.clone()
            },
        ),
        (
            "of a fully replicated chunk",
            offer_of(
                &fixture,
                kept,
                CopyId {
                    chunk: other_chunk,
                    ..copy
                },
            ),
        ),
        (
            "of an unknown chunk",
            OfferedCopy {
                place: ChunkLocation { index: 9, ..moved },
                ..good.clone()
            },
        ),
        (
            "with a different digest",
            OfferedCopy {
                digest: Digest::of(b"other"),
                ..good.clone()
            },
        ),
        (
            "of the current epoch",
            OfferedCopy {
                copy: CopyId {
                    lease: present,
                    ..copy
                },
                ..good.clone()
            },
        ),
        (
            "on an unknown device class",
            OfferedCopy {
                device_class: "tape".to_owned(),
                ..good.clone()
            },
        ),
        (
            "without pieces",
            OfferedCopy {
                pieces: 0,
                ..good.clone()
            },
        ),
    ];
    let before = fixture.world.rows.clone();
    for (what, offered) in invalid_offers {
        assert_eq!(adopt(&mut fixture.world, vendor, &[offered]), Reply::Done);
        assert_eq!(fixture.world.rows, before, "a copy {what} was adopted");
    }
    adopt(&mut force_ended, vendor, std::slice::from_ref(&good));
    assert_eq!(
        query::chunk_counts(&force_ended.rows).unwrap().lost,
        1,
        "the copy is being deleted and must not be adopted"
    );
    let mut with_revoked_vendor = fixture.world.clone();
    assert_eq!(
        with_revoked_vendor.decide(&Command::RevokeVendor { vendor }),
        Reply::Done
    );
    let offered = vec![good.clone()];
    let rejected = with_revoked_vendor.rejected(&Command::AdoptCopies { vendor, offered });
    assert_eq!(rejected, Rejection::VendorRevoked(vendor));

    // Offer the copy twice in one command, and then once more.
    let used = fixture.world.space(vendor).used;
    assert_eq!(
        adopt(&mut fixture.world, vendor, &[good.clone(), good.clone()]),
        Reply::Done
    );
    let once = fixture.world.rows.clone();
    assert_eq!(adopt(&mut fixture.world, vendor, &[good]), Reply::Done);
    assert_eq!(fixture.world.rows, once);
    assert_eq!(fixture.health(moved), Health::Last);
    assert_eq!(fixture.world.space(vendor).used, used + disk_space(1000, 1));
    assert_eq!(verdict(&fixture.world, vendor, copy), CopyVerdict::Keep);

    let (vendor, copy) = copies[1];
    let good = offer_of(&fixture, moved, copy);
    assert_eq!(adopt(&mut fixture.world, vendor, &[good]), Reply::Done);
    let full = ChunkCounts {
        full: 2,
        ..ChunkCounts::default()
    };
    assert_eq!(fixture.counts(), full);
    assert_eq!(under_replicated(&fixture), []);
    for at in [0, 1] {
        let vendor = fixture.vendors[at];
        fixture.world.acknowledge_deletions(vendor);
    }
    let vendors: Vec<VendorId> = fixture
        .chunk(moved)
        .row
        .copies
        .iter()
        .map(|copy| copy.vendor)
        .collect();
    assert_eq!(
        vendors,
        [copies[0].0, copies[1].0],
        "the lost copies must be removed from the row"
    );
    assert_eq!(
        fixture.world.decide(&Command::EndQuarantine { forced: false }),
        Reply::Done
    );
}

#[test]
fn copy_that_moved_back_to_its_vendor_replaces_the_lost_copy() {
    let (mut fixture, places) = fixture(1);
    let place = places[0];
    fixture.world = restored(&fixture.world, NOW);
    let old = fixture.copy(place, 0);
    let newer = CopyId {
        lease: LeaseId(old.lease.0 + 100),
        ..old
    };
    let vendor = fixture.vendors[0];
    let offered = [offer_of(&fixture, place, newer)];
    fixture.damage(place, 1);
    let before = fixture.world.rows.clone();
    adopt(&mut fixture.world, vendor, &offered);
    assert_eq!(fixture.world.rows, before, "the vendor already has a good copy");
    fixture.damage(place, 0);
    let used = fixture.world.space(vendor).used;
    adopt(&mut fixture.world, vendor, &offered);
    assert_eq!(fixture.copy(place, 0), newer);
    assert_eq!(fixture.health(place), Health::Last);
    assert_eq!(fixture.world.space(vendor).used, used);
    assert_eq!(verdict(&fixture.world, vendor, old), CopyVerdict::Undecided);
}

#[test]
fn lists_under_replicated_chunks_in_pages() {
    let (mut fixture, places) = fixture(5);
    for (number, place) in places.iter().enumerate() {
        fixture.damage(*place, 0);
        if number % 2 == 0 {
            fixture.damage(*place, 1);
        }
    }
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let (page, next) =
            query::under_replicated(&fixture.world.rows, fixture.vendors[2], after, 2).unwrap();
        assert!(page.len() <= 2);
        listed.extend(page.into_iter().map(|chunk| chunk.place));
        after = next;
        if after.is_none() {
            break;
        }
    }
    // A lost chunk has a second entry, for its converted copies.
    let lost_first = [0, 0, 2, 2, 4, 4, 1, 3].map(|number: usize| places[number]);
    assert_eq!(listed, lost_first);
    let list_for_second =
        |limit| query::under_replicated(&fixture.world.rows, fixture.vendors[1], None, limit).unwrap();
    assert_eq!(
        list_for_second(10).0.len(),
        3 * 2,
        "the vendor has good copies of the other chunks"
    );
    assert_eq!(list_for_second(0), (Vec::new(), None));
}
