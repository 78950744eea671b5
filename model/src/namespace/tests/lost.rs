//! Finding objects that have a chunk with no readable copy.

use super::world::{CHUNK, World};
use crate::command::Command;
use crate::fat::damage::DamagedCopy;
use crate::fat::rows::ChunkLocation;
use crate::ids::{CopyId, VendorId};
use crate::namespace::rows::Versioning;
use crate::query::{Query, QueryResponse};
use crate::reply::Reply;
use crate::store::Column;

/// Reports all copies of chunk `index` of the `nth` stored blob as lost.
fn lose(world: &mut World, nth: u64, index: u32) {
    for vendor in (1..=3).map(VendorId) {
        let (copies, _) = crate::fat::query::copies(&world.rows, vendor, None, usize::MAX).expect("readable");
        let here = |place: &ChunkLocation| place.blob.counter == nth && place.index == index;
        let copies: Vec<(CopyId, ChunkLocation)> =
            copies.into_iter().filter(|(_, place)| here(place)).collect();
        let copies = copies
            .into_iter()
            .map(|(copy, _)| DamagedCopy { copy, lost: true });
        let report = Command::ReportDamaged {
            vendor,
            copies: copies.collect(),
        };
        assert_eq!(world.run(&report), Reply::Done);
    }
}

fn lost(world: &World, limit: usize) -> Vec<String> {
    let (mut found, mut after) = (Vec::new(), None);
    for _ in 0..100 {
        let QueryResponse::UserObjects(page, next) = world.query(&Query::LostObjects { after, limit }) else {
            panic!("expected a UserObjects response")
        };
        found.extend(page.into_iter().map(|(bucket, key, _)| format!("{bucket}/{key}")));
        after = next;
        if after.is_none() {
            return found;
        }
    }
    panic!("the listing did not terminate with limit {limit}")
}

#[test]
fn lists_exactly_the_objects_with_lost_chunks() {
    let mut world = World::upgraded();
    world.put("whole", 1, 3 * CHUNK);
    world.put("broken", 2, 3 * CHUNK);
    world.put("small", 3, 10);
    world.put("empty", 4, 0);
    assert_eq!(lost(&world, 9), Vec::<String>::new());
    lose(&mut world, 2, 2);
    let upload = world.upload("parts");
    let parts: Vec<_> = (1..=3)
        .map(|number| world.part("parts", upload, number, u64::from(number), 2 * CHUNK))
        .collect();
    world.complete("parts", upload, &parts, 1);
    let copy = world.copy("broken", "copy");
    world.stored(crate::command::SessionCommand::CopyObject(copy));
    assert_eq!(lost(&world, 9), ["first/broken", "first/copy"]);
    let last = world.blob().counter - 1;
    lose(&mut world, last, 1);
    for limit in 1..9 {
        assert_eq!(
            lost(&world, limit),
            ["first/broken", "first/copy", "first/parts"],
            "limit {limit}"
        );
    }
    world.set_versioning(Versioning::Enabled);
    world.put("broken", 5, CHUNK);
    assert_eq!(
        lost(&world, 9).len(),
        3,
        "the noncurrent version should still be listed"
    );
    assert!(world.count(Column::Chunks) > 0);
}
