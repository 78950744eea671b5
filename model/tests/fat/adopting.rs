//! Copies that have moved since the backup from which the metadata were restored: their vendors offer them, and those that a
//! chunk lacks count again.

use crate::epochs::{NOW, judged, restored};
use crate::scene::{Scene, raise_to};
use crate::support::{HDD, World, class};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::Command;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::query;
use ullage_model::fat::query::{CopyVerdict, UnderReplicatedChunk};
use ullage_model::fat::rows::{ChunkCounts, ChunkLocation, Health};
use ullage_model::ids::{CopyId, Digest, Epoch, LeaseId, VendorId};
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

/// Two copies each of some chunks at the first two of four vendors, at the newest format level.
fn scene(chunks: usize) -> (Scene, Vec<ChunkLocation>) {
    let mut scene = Scene::new(class(2, 0), &["", "", "", ""]);
    raise_to(&mut scene.world, FORMAT_LEVEL);
    let places = (0..chunks).map(|_| scene.store(&[0, 1])).collect();
    (scene, places)
}

fn offer_of(scene: &Scene, place: ChunkLocation, copy: CopyId) -> OfferedCopy {
    OfferedCopy {
        place,
        copy,
        digest: scene.chunk(place).row.digest,
        device_class: HDD.to_owned(),
        pieces: 1,
    }
}

fn adopt(world: &mut World, vendor: VendorId, offered: &[OfferedCopy]) -> Reply {
    let offered = offered.to_vec();
    world.decide(&Command::AdoptCopies { vendor, offered })
}

/// Empties the first two vendors; answers the copy that the chunk has at each vendor then.
fn move_away(scene: &mut Scene, place: ChunkLocation) -> Vec<(VendorId, CopyId)> {
    for at in [0, 1] {
        let vendor = scene.vendors[at];
        let (drain, forced) = (true, false);
        let command = Command::DrainVendor {
            vendor,
            drain,
            forced,
        };
        assert_eq!(scene.world.decide(&command), Reply::Done);
        scene.survey();
        assert!(matches!(scene.give(place), Some(2 | 3)));
        scene.world.erase_all(vendor);
    }
    let row = scene.chunk(place).row;
    row.copies
        .iter()
        .map(|copy| (copy.vendor, row.copy_id(copy)))
        .collect()
}

#[test]
fn moved_copies_make_a_lost_chunk_whole_again() {
    let (mut scene, places) = scene(2);
    let (moved, kept) = (places[0], places[1]);
    let backup = scene.world.clone();
    let copies = move_away(&mut scene, moved);
    assert_eq!(copies.len(), 2);
    assert!(
        copies
            .iter()
            .all(|(vendor, _)| scene.vendors[2..].contains(vendor))
    );

    scene.world = restored(&backup, NOW);
    let is_lacking = |scene: &Scene| {
        query::under_replicated(&scene.world.rows, scene.vendors[0], None, 10)
            .unwrap()
            .0
    };
    assert_eq!(is_lacking(&scene), []);
    for at in [0, 1] {
        scene.damage(moved, at);
    }
    assert_eq!(scene.health(moved), Health::Lost);
    let chunk = scene.chunk(moved).row.chunk;
    assert_eq!(is_lacking(&scene), [UnderReplicatedChunk { place: moved, chunk }]);
    let refused = scene.world.refused(&Command::EndQuarantine { forced: false });
    assert!(refused.to_string().starts_with("1 chunks are lost"), "{refused}");
    let mut given_up = scene.world.clone();
    assert_eq!(
        given_up.decide(&Command::EndQuarantine { forced: true }),
        Reply::Done
    );

    let (vendor, copy) = copies[0];
    let good = offer_of(&scene, moved, copy);
    let other_chunk = scene.chunk(kept).row.chunk;
    let present = LeaseId(Epoch(1).id(7));
    let wrong = [
        (
            "another chunk's",
            OfferedCopy {
                copy: CopyId {
                    chunk: other_chunk,
                    ..copy
                },
                ..good.clone()
            },
        ),
        (
            "of a chunk that is whole",
            offer_of(
                &scene,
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
            "with other bytes",
            OfferedCopy {
                digest: Digest::of(b"other"),
                ..good.clone()
            },
        ),
        (
            "of the present epoch",
            OfferedCopy {
                copy: CopyId {
                    lease: present,
                    ..copy
                },
                ..good.clone()
            },
        ),
        (
            "on no device",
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
    let before = scene.world.rows.clone();
    for (what, offered) in wrong {
        assert_eq!(adopt(&mut scene.world, vendor, &[offered]), Reply::Done);
        assert_eq!(scene.world.rows, before, "a copy {what} is taken up");
    }
    adopt(&mut given_up, vendor, std::slice::from_ref(&good));
    assert_eq!(
        query::chunk_counts(&given_up.rows).unwrap().lost,
        1,
        "it is being erased"
    );
    let mut without = scene.world.clone();
    assert_eq!(without.decide(&Command::RevokeVendor { vendor }), Reply::Done);
    let offered = vec![good.clone()];
    let refused = without.refused(&Command::AdoptCopies { vendor, offered });
    assert_eq!(refused, Rejection::VendorRevoked(vendor));

    // Twice in one command, then once more.
    let used = scene.world.room(vendor).used;
    assert_eq!(
        adopt(&mut scene.world, vendor, &[good.clone(), good.clone()]),
        Reply::Done
    );
    let once = scene.world.rows.clone();
    assert_eq!(adopt(&mut scene.world, vendor, &[good]), Reply::Done);
    assert_eq!(scene.world.rows, once);
    assert_eq!(scene.health(moved), Health::Last);
    assert_eq!(scene.world.room(vendor).used, used + disk_space(1000, 1));
    assert_eq!(judged(&scene.world, vendor, copy), CopyVerdict::Keep);

    let (vendor, copy) = copies[1];
    let good = offer_of(&scene, moved, copy);
    assert_eq!(adopt(&mut scene.world, vendor, &[good]), Reply::Done);
    let full = ChunkCounts {
        full: 2,
        ..ChunkCounts::default()
    };
    assert_eq!(scene.counts(), full);
    assert_eq!(is_lacking(&scene), []);
    for at in [0, 1] {
        let vendor = scene.vendors[at];
        scene.world.erase_all(vendor);
    }
    let vendors: Vec<VendorId> = scene
        .chunk(moved)
        .row
        .copies
        .iter()
        .map(|copy| copy.vendor)
        .collect();
    assert_eq!(vendors, [copies[0].0, copies[1].0], "the lost ones are forgotten");
    assert_eq!(
        scene.world.decide(&Command::EndQuarantine { forced: false }),
        Reply::Done
    );
}

#[test]
fn a_copy_that_came_back_to_its_vendor_takes_the_place_of_the_lost_one() {
    let (mut scene, places) = scene(1);
    let place = places[0];
    scene.world = restored(&scene.world, NOW);
    let old = scene.copy(place, 0);
    let newer = CopyId {
        lease: LeaseId(old.lease.0 + 100),
        ..old
    };
    let vendor = scene.vendors[0];
    let offered = [offer_of(&scene, place, newer)];
    scene.damage(place, 1);
    let before = scene.world.rows.clone();
    adopt(&mut scene.world, vendor, &offered);
    assert_eq!(scene.world.rows, before, "its vendor has a good one");
    scene.damage(place, 0);
    let used = scene.world.room(vendor).used;
    adopt(&mut scene.world, vendor, &offered);
    assert_eq!(scene.copy(place, 0), newer);
    assert_eq!(scene.health(place), Health::Last);
    assert_eq!(scene.world.room(vendor).used, used);
    assert_eq!(judged(&scene.world, vendor, old), CopyVerdict::Undecided);
}

#[test]
fn chunks_that_lack_copies_are_listed_page_by_page() {
    let (mut scene, places) = scene(5);
    for (number, place) in places.iter().enumerate() {
        scene.damage(*place, 0);
        if number % 2 == 0 {
            scene.damage(*place, 1);
        }
    }
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let (page, next) = query::under_replicated(&scene.world.rows, scene.vendors[2], after, 2).unwrap();
        assert!(page.len() <= 2);
        listed.extend(page.into_iter().map(|chunk| chunk.place));
        after = next;
        if after.is_none() {
            break;
        }
    }
    let lost_first = [0, 2, 4, 1, 3].map(|number: usize| places[number]);
    assert_eq!(listed, lost_first);
    let of_second =
        |limit| query::under_replicated(&scene.world.rows, scene.vendors[1], None, limit).unwrap();
    assert_eq!(of_second(10).0.len(), 3, "it has good copies of the others");
    assert_eq!(of_second(0), (Vec::new(), None));
}
