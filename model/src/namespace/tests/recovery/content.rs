//! Every kind of content comes back with exact reference counts, whatever has happened to it since.

use super::super::lost::lose;
use super::super::world::{CHUNK, ROOT, World};
use super::{NOW, Recovery, command, delete_bucket, entries, set_delay, world, write};
use crate::cluster_time::ClusterTime;
use crate::command::{Command, SessionCommand};
use crate::fat::query::DeletionPermit;
use crate::fat::retained::RetainedCommand;
use crate::fat::rows::CheckoutId;
use crate::ids::VersionId;
use crate::limits::{EXTENTS_PER_PAGE, PARTS_PER_UPLOAD};
use crate::namespace::edit::{Append, EditCommand, Rename, RenameEntry, fingerprint};
use crate::namespace::recovery::{Cursor, staging};
use crate::namespace::request::CheckOut;
use crate::namespace::rows::{Content, Extent, ObjectPart, VersionEntry, VersionRow};
use crate::namespace::{locate, parts, version};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::store::Column;
use std::ops::ControlFlow;

const ALL: &str = "appended chunks copy empty held inline multipart shared";

fn row(world: &World, key: &str) -> VersionRow {
    *version::only(&world.rows, world.bucket.bucket, key)
        .unwrap()
        .unwrap()
}

fn edit(command: EditCommand) -> SessionCommand {
    SessionCommand::Edit(Box::new(command))
}

fn append(world: &mut World, key: &str) {
    let body = world.chunked(5000);
    let finalize = world.finalize(key, 1000 + world.at.index, body);
    let to = row(world, key).version;
    world.stored(edit(EditCommand::Append(Box::new(Append {
        to,
        finalize,
        checksum: None,
    }))));
}

fn rename(world: &mut World, from: &str) {
    let entry = RenameEntry {
        from: from.to_owned(),
        seen: fingerprint(&row(world, from)),
        to: format!("z/{from}"),
        replaces: None,
    };
    let rename = Rename {
        actor: ROOT,
        bucket: world.bucket,
        objects: vec![entry],
        emptied: None,
        request: None,
        random: 1 << 40,
        now: NOW,
    };
    world.done(edit(EditCommand::Rename(Box::new(rename))));
}

fn copy(world: &mut World, from: &str, to: &str) {
    let copy = world.copy(from, to);
    world.stored(SessionCommand::CopyObject(copy));
}

fn filled() -> World {
    let mut world = world();
    let sizes = [
        ("appended", CHUNK),
        ("chunks", 2 * CHUNK),
        ("empty", 0),
        ("held", 10),
        ("inline", 2000),
        ("shared", CHUNK),
    ];
    for (tag, (key, bytes)) in (100..).zip(sizes) {
        world.put(key, tag, bytes);
    }
    append(&mut world, "appended");
    copy(&mut world, "shared", "copy");
    let upload = world.upload("multipart");
    let parts = [
        world.part("multipart", upload, 1, 1, 2 * CHUNK),
        world.part("multipart", upload, 2, 2, 0),
    ];
    world.complete("multipart", upload, &parts, 200);
    world
}

/// Returns everything that a client can observe of the objects that were not renamed.
fn observed(world: &World) -> Vec<(String, VersionRow, Vec<Extent>, Vec<ObjectPart>)> {
    let mut found = Vec::new();
    for (key, entry) in entries(world)
        .into_iter()
        .filter(|(key, _)| !key.starts_with("z/"))
    {
        let VersionEntry::Object(mut row) = entry else {
            continue;
        };
        let mut extents = Vec::from_iter(row.content.extent().cloned());
        let mut parts = Vec::new();
        if let Content::Manifest(manifest) = row.content {
            let visited = locate::manifest_extents(&world.rows, manifest, 0, |_, extent| {
                extents.push(extent.clone());
                Ok(ControlFlow::Continue(()))
            });
            visited.unwrap();
            for after in (0..PARTS_PER_UPLOAD).step_by(1000) {
                parts.extend(parts::page(&world.rows, manifest, after, 1000).unwrap().0);
            }
        }
        (row.version, row.content) = (VersionId::default(), Content::Empty);
        found.push((key, *row, extents, parts));
    }
    found
}

fn erase_retained(world: &mut World) {
    world.collect_garbage();
    let expire = Command::Retained(RetainedCommand::Expire {
        permit: DeletionPermit::ALL,
        is_early: true,
    });
    // An early expiry runs one step at a time, and no test here retains more chunks than three steps erase.
    for _ in 0..3 {
        assert!(matches!(world.run(&expire), Reply::Progress { .. } | Reply::Done));
    }
    world.collect_garbage();
}

fn assert_no_data(world: &mut World) {
    erase_retained(world);
    for column in [
        Column::Chunks,
        Column::Manifests,
        Column::Inline,
        Column::GarbageQueue,
    ] {
        assert_eq!(world.count(column), 0, "{}", column.name());
    }
}

#[test]
fn recovers_all_content_after_every_kind_of_change_and_leaks_nothing() {
    let changes: [fn(&mut World, &str); 6] = [
        |_, _| {},
        |world, key| assert!(world.delete(key)),
        |world, key| _ = world.put(key, 999, CHUNK),
        |world, key| copy(world, key, key),
        rename,
        append,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        for is_collected in [false, true] {
            println!("change {number}, collected: {is_collected}");
            let mut world = filled();
            let expected = observed(&world);
            let recovery = Recovery::of(&world).with(|it| it.overwrite = true);
            ALL.split(' ').for_each(|key| change(&mut world, key));
            if is_collected {
                world.collect_garbage();
            }
            let mut names = ["first", "second", "third"];
            names.rotate_left(is_collected.into());
            for name in names {
                let recovered = if number == 0 && name == "first" { "" } else { ALL };
                let before = world.at.index;
                assert_eq!(
                    recovery.to(name).with(|it| it.dry_run = true).run(&mut world),
                    recovered
                );
                assert_eq!(world.at.index, before);
                assert_eq!(recovery.to(name).run(&mut world), recovered);
                assert_eq!(recovery.to(name).run(&mut world), "");
                world.bucket = world.bucket_named(name).0;
                copy(&mut world, "held", "z/again");
            }
            for name in names {
                erase_retained(&mut world);
                world.bucket = world.bucket_named(name).0;
                assert_eq!(observed(&world), expected);
                delete_bucket(&mut world);
            }
            assert_no_data(&mut world);
        }
    }
}

#[test]
fn lists_lost_and_erased_data_also_if_it_is_erased_after_the_plan() {
    let mut world = filled();
    let recovery = Recovery::of(&world);
    let blob = row(&world, "chunks").content.extent().unwrap().blob;
    lose(&mut world, blob.counter, 1);
    delete_bucket(&mut world);
    let page = recovery.page(&mut world, Cursor::default()).unwrap();
    erase_retained(&mut world);
    let (report, _) = write(&mut world, page);
    assert_eq!(
        super::summary(&report),
        "empty held inline chunks:lost appended:erased copy:erased multipart:erased shared:erased"
    );
    assert_eq!(world.count(Column::Manifests), 0);
    assert_eq!(
        recovery.with(|it| it.prefix = "c".to_owned()).run(&mut world),
        "chunks:erased copy:erased"
    );
}

#[test]
fn does_not_revive_data_that_was_deleted_without_a_delay() {
    let mut world = world();
    world.put("a", 1, CHUNK);
    let recovery = Recovery::of(&world);
    set_delay(&mut world, 0);
    world.delete("a");
    assert_eq!(recovery.run(&mut world), "a:erased");
}

#[test]
fn checked_out_objects_stay_gone_but_their_copies_return() {
    let mut world = filled();
    let recovery = Recovery::of(&world);
    rename(&mut world, "inline");
    for (id, key) in (1..).zip(["chunks", "held", "z/inline", "multipart", "shared"]) {
        let version = row(&world, key).version;
        world.done(SessionCommand::CheckOut(CheckOut {
            actor: ROOT,
            bucket: world.bucket,
            key: key.to_owned(),
            version,
            id: CheckoutId(id),
            expires: ClusterTime(1000),
            now: NOW,
        }));
    }
    delete_bucket(&mut world);
    assert_eq!(
        recovery.to("second").run(&mut world),
        "appended copy empty chunks:checked_out held:checked_out inline:checked_out multipart:checked_out shared:checked_out"
    );
}

/// Returns a world whose object `big` has this many parts. The caller checks the invariants, because that is slow.
fn with_parts(parts: usize) -> World {
    let mut world = world();
    world.checks_invariants = false;
    world.put("big", 1, CHUNK);
    (1..parts).for_each(|_| append(&mut world, "big"));
    world
}

#[test]
fn resumes_an_object_with_the_most_parts_among_many_small_ones() {
    let mut world = with_parts(PARTS_PER_UPLOAD as usize);
    for number in 0..300 {
        world.put(&format!("small/{number:0>1000}"), number, 3000);
    }
    let expected = observed(&world);
    let recovery = Recovery::of(&world);
    delete_bucket(&mut world);
    world.collect_garbage();
    let page = recovery.page(&mut world, Cursor::default()).unwrap();
    write(&mut world, page.clone());
    assert_eq!(world.rejected(command(&page)), Rejection::SourceChanged);
    let planned = recovery.with(|it| it.dry_run = true).run(&mut world);
    assert_eq!(recovery.run(&mut world), planned);
    world.bucket = world.bucket_named("first").0;
    assert!(observed(&world) == expected);
    assert!(staging::list(&world.rows, 1).unwrap().is_empty());
    world.check();
}

#[test]
fn abandoned_manifest_expires() {
    let mut world = with_parts(EXTENTS_PER_PAGE + 1);
    let recovery = Recovery::of(&world);
    world.delete("big");
    world.checks_invariants = true;
    let page = recovery.page(&mut world, Cursor::default()).unwrap();
    write(&mut world, page);
    erase_retained(&mut world);
    assert_eq!(world.count(Column::Chunks), EXTENTS_PER_PAGE);
    assert_eq!(
        recovery.with(|it| it.dry_run = true).run(&mut world),
        "big:erased"
    );
    assert_eq!(recovery.run(&mut world), "big:erased");
    world.run(&Command::Tick {
        to: ClusterTime(staging::STAGED_TTL_MS),
    });
    assert_no_data(&mut world);
}
