//! Finding objects that have a chunk with no readable copy.

use super::world::{CHUNK, World};
use crate::admin::AdminCommand;
use crate::admin::lost_objects::LostVersion;
use crate::cluster_time::WallTime;
use crate::command::{Command, SessionCommand};
use crate::fat::damage::DamagedCopy;
use crate::fat::restore::{self, RestoreOrigin};
use crate::fat::rows::ChunkLocation;
use crate::ids::{CopyId, VendorId, VersionId};
use crate::namespace::rows::Versioning;
use crate::query::{Query, QueryResponse};
use crate::reply::Reply;
use crate::store::Column;

/// Reports all copies of chunk `index` of the `nth` stored blob as lost.
pub(super) fn lose(world: &mut World, nth: u64, index: u32) {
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
        let QueryResponse::UnreadableObjects(page, next) =
            world.query(&Query::UnreadableObjects { after, limit })
        else {
            panic!("expected an UnreadableObjects response")
        };
        found.extend(page.into_iter().map(|it| format!("{}/{}", it.bucket, it.key)));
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
    world.stored(SessionCommand::CopyObject(copy));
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

/// Returns whether the object is gone.
pub(super) fn delete_lost(world: &mut World, key: &str, version: VersionId) -> bool {
    let command = AdminCommand::DeleteLost(LostVersion {
        bucket: "first".to_owned(),
        key: key.to_owned(),
        version,
        now: WallTime(1),
    });
    world.submit(SessionCommand::Admin(Box::new(command)));
    world.object(key).is_none()
}

#[test]
fn deletes_a_lost_version_only_after_the_check_and_never_its_successor() {
    let mut world = World::upgraded();
    let replaced = world.put("again", 1, CHUNK);
    let broken = world.put("broken", 2, 2 * CHUNK);
    lose(&mut world, 1, 0);
    lose(&mut world, 2, 1);
    let intact = world.put("again", 1, CHUNK);
    let changes = restore::record(&world.rows, RestoreOrigin::default()).expect("readable");
    world.rows.apply(changes);
    assert!(!delete_lost(&mut world, "broken", broken));
    assert_eq!(world.run(&Command::FinishRestoreCheck), Reply::Done);
    assert!(!delete_lost(&mut world, "again", replaced));
    assert!(!delete_lost(&mut world, "again", intact));
    assert!(delete_lost(&mut world, "broken", broken));
}
