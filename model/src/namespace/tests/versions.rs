//! Versioning: which versions a key keeps, which becomes current after a deletion, the cost of writes, and
//! version listings.

use super::listing::RowCounter;
use super::objects::command_cost;
use super::world::{MIB, ROOT, World, etag};
use crate::command::SessionCommand;
use crate::ids::{VersionId, VersionName};
use crate::limits::LIST_PAGE_KEYS_MAX;
use crate::namespace::keys::{self, VersionKey};
use crate::namespace::lookup::{ListedVersion, ObjectLookup, VersionsReply, VersionsRequest};
use crate::namespace::request::{Conditions, CopySource, DeleteObject, EtagMatch};
use crate::namespace::rows::Versioning::{Enabled, Off, Suspended};
use crate::namespace::rows::{BucketUsageRow, Content};
use crate::query::{Query, QueryResponse};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::store::Column;
use std::cell::Cell;

fn delete(world: &mut World, key: &str, version: Option<VersionName>) -> (bool, Option<VersionName>, bool) {
    let delete = world.deletion(key, version);
    match world.submit(SessionCommand::DeleteObject(delete)) {
        Reply::Deleted {
            existed,
            version,
            delete_marker,
        } => (existed, version, delete_marker),
        other => panic!("expected a Deleted reply, got {other:?}"),
    }
}

/// Deletes without a version id and returns the id of the delete marker.
fn add_delete_marker(world: &mut World, key: &str) -> VersionName {
    let (_, version, delete_marker) = delete(world, key, None);
    assert!(delete_marker);
    version.expect("the delete marker should have an id")
}

/// Returns the ETag of the current version.
fn current(world: &World, key: &str) -> Option<String> {
    world.object(key).map(|found| found.version.etag.to_string())
}

fn tag(of: u64) -> Option<String> {
    Some(etag(of).to_string())
}

#[test]
fn versioning_can_be_suspended_but_not_turned_off() {
    let mut world = World::new();
    let set = |world: &World, versioning| SessionCommand::SetVersioning {
        actor: ROOT,
        bucket: world.bucket,
        versioning,
    };
    let off = set(&world, Off);
    assert!(matches!(world.rejected(off), Rejection::Invalid(_)));
    let before = world.bucket;
    world.set_versioning(Enabled);
    assert_ne!(
        world.bucket, before,
        "enabling versioning must change the settings version"
    );
    let again = world.bucket;
    world.set_versioning(Enabled);
    assert_eq!(
        world.bucket, again,
        "enabling it again must not change the settings version"
    );
    world.bucket = before;
    let stale = set(&world, Suspended);
    assert_eq!(world.rejected(stale), Rejection::StaleSettings);
}

#[test]
fn removing_delete_marker_restores_previous_version() {
    let mut world = World::new();
    world.put("key", 1, 10);
    world.set_versioning(Enabled);
    let second = world.put("key", 2, MIB);
    let marker = add_delete_marker(&mut world, "key");
    let above = add_delete_marker(&mut world, "key");
    assert!(matches!(world.lookup("key", None), ObjectLookup::DeleteMarker(row) if row.name() == above));
    assert!(matches!(
        world.lookup("key", Some(marker)),
        ObjectLookup::DeleteMarker(_)
    ));
    assert_eq!(
        delete(&mut world, "key", Some(marker)),
        (true, Some(marker), true)
    );
    assert_eq!(current(&world, "key"), None);
    assert_eq!(delete(&mut world, "key", Some(above)), (true, Some(above), true));
    assert_eq!(current(&world, "key"), tag(2));
    let second = VersionName::Id(second);
    assert_eq!(
        delete(&mut world, "key", Some(second)),
        (true, Some(second), false)
    );
    assert_eq!(current(&world, "key"), tag(1));
    assert_eq!(
        delete(&mut world, "key", Some(second)),
        (false, Some(second), false)
    );
    let null = Some(VersionName::Null);
    assert_eq!(delete(&mut world, "key", null), (true, null, false));
    assert_eq!(world.usage(), BucketUsageRow::default());
    world.collect_garbage();
    world.assert_nothing_stored();
}

#[test]
fn suspended_versioning_replaces_only_null_version() {
    let mut world = World::new();
    world.set_versioning(Enabled);
    let kept = world.put("key", 1, 10);
    world.set_versioning(Suspended);
    let null = Some(VersionName::Null);
    for put in 2..4 {
        world.put("key", put, 20);
        let usage = world.usage();
        assert_eq!((usage.objects, usage.versions, usage.bytes), (1, 2, 30));
    }
    assert_eq!(add_delete_marker(&mut world, "key"), VersionName::Null);
    let usage = world.usage();
    assert_eq!((usage.objects, usage.versions, usage.delete_markers), (0, 1, 1));
    assert_eq!(add_delete_marker(&mut world, "key"), VersionName::Null);
    assert_eq!(
        world.usage(),
        usage,
        "a null delete marker should replace the previous one"
    );
    world.put("key", 4, 5);
    assert_eq!(world.usage().delete_markers, 0);
    world.set_versioning(Enabled);
    world.put("key", 5, 6);
    assert_eq!(current(&world, "key"), tag(5));
    assert_eq!(delete(&mut world, "key", null), (true, null, false));
    assert!(matches!(world.lookup("key", null), ObjectLookup::Nothing));
    assert!(matches!(
        world.lookup("key", Some(VersionName::Id(kept))),
        ObjectLookup::Object(_)
    ));
}

#[test]
fn conditions_treat_delete_marker_as_absent() {
    let mut world = World::new();
    world.set_versioning(Enabled);
    let first = world.put("key", 1, 10);
    add_delete_marker(&mut world, "key");
    let absent = Conditions {
        if_match: None,
        if_none_match: Some(EtagMatch::Any),
    };
    let present = Conditions {
        if_match: Some(EtagMatch::Any),
        if_none_match: None,
    };
    let with = |world: &World, conditions: &Conditions, version| {
        SessionCommand::DeleteObject(DeleteObject {
            conditions: conditions.clone(),
            ..world.deletion("key", version)
        })
    };
    // Conditions apply to the current version, whichever version the request names.
    for version in [None, Some(VersionName::Id(first))] {
        let command = with(&world, &present, version);
        assert_eq!(world.rejected(command), Rejection::NoSuchKey);
    }
    let body = world.inline(3);
    let mut put = world.finalize("key", 2, body);
    put.conditions = absent;
    world.stored(SessionCommand::FinalizeObject(put));
    let deleted = with(&world, &present, Some(VersionName::Id(first)));
    assert!(matches!(
        world.submit(deleted),
        Reply::Deleted { existed: true, .. }
    ));
}

#[test]
fn copying_noncurrent_version_over_current_shares_its_data() {
    for bytes in [0, 100, MIB] {
        let mut world = World::new();
        world.set_versioning(Enabled);
        let old = world.put("key", 1, bytes);
        world.put("key", 2, 7);
        let chunks = world.count(Column::Chunks);
        let copy = world.copy_of("key", CopySource::Named(old), "key");
        world.stored(SessionCommand::CopyObject(copy));
        assert_eq!(current(&world, "key"), tag(1));
        assert_eq!(world.count(Column::Chunks), chunks);
        assert_eq!(world.usage().versions, 3);
        let gone = Some(VersionName::Id(old));
        delete(&mut world, "key", gone);
        world.collect_garbage();
        assert_eq!(
            current(&world, "key"),
            tag(1),
            "the copy should outlive its source version"
        );
        let gone = world.copy_of("key", CopySource::Named(old), "key");
        let rejection = world.rejected(SessionCommand::CopyObject(gone));
        assert_eq!(rejection, Rejection::SourceChanged);
    }
}

#[test]
fn self_copy_of_null_version_shares_data_unless_it_replaces_it() {
    for versioning in [Enabled, Suspended] {
        let mut world = World::new();
        world.put("key", 1, MIB);
        world.set_versioning(versioning);
        let copy = world.copy("key", "key");
        world.stored(SessionCommand::CopyObject(copy));
        let versions = if versioning == Enabled { 2 } else { 1 };
        assert_eq!(world.usage().versions, versions);
        let content = world.object("key").expect("stored").version.content;
        assert_eq!(matches!(content, Content::Shared(_)), versioning == Enabled);
    }
}

#[test]
fn repeated_completion_returns_same_version_id_after_suspension() {
    let mut world = World::new();
    world.put("key", 1, 10);
    world.set_versioning(Enabled);
    let upload = world.upload("key");
    let parts = [world.part("key", upload, 1, 5, MIB)];
    let manifest = world.begin_complete("key", upload, &parts);
    let complete = SessionCommand::CompleteUpload(world.complete_upload("key", upload, manifest, 3));
    let version = world.stored(complete.clone());
    world.set_versioning(Suspended);
    let SessionCommand::CompleteUpload(mut again) = complete else {
        panic!("the command was created as CompleteUpload above")
    };
    again.bucket = world.bucket;
    let reply = world.submit(SessionCommand::CompleteUpload(again));
    let expected = Some(VersionName::Id(version));
    assert!(matches!(reply, Reply::Stored { name, .. } if name == expected));
    assert_eq!(world.usage().versions, 2);
}

#[test]
fn bucket_with_only_a_delete_marker_is_not_empty() {
    let mut world = World::new();
    world.set_versioning(Enabled);
    let marker = add_delete_marker(&mut world, "key");
    let bucket = SessionCommand::DeleteBucket {
        actor: ROOT,
        bucket: world.bucket,
    };
    assert_eq!(world.rejected(bucket.clone()), Rejection::BucketNotEmpty);
    delete(&mut world, "key", Some(marker));
    world.done(bucket);
}

/// Returns the (reads, scans, rows written) of several commands on a key that has `versions` versions.
fn costs(versions: u64, versioning: crate::namespace::rows::Versioning) -> Vec<(usize, usize, usize)> {
    let mut world = World::new();
    world.checks_invariants = false;
    world.put("key", 1, 10);
    world.set_versioning(Enabled);
    let ids: Vec<VersionId> = (0..versions).map(|tag| world.put("key", 2 + tag, 10)).collect();
    world.set_versioning(versioning);
    let body = world.inline(100);
    let put = SessionCommand::FinalizeObject(world.finalize("key", 9, body));
    let chunks = world.chunked(MIB);
    let put_chunks = SessionCommand::FinalizeObject(world.finalize("key", 9, chunks));
    let named = |version| SessionCommand::DeleteObject(world.deletion("key", version));
    let newest = ids.last().copied().map(VersionName::Id);
    let commands = [
        put,
        put_chunks,
        named(None),
        named(Some(VersionName::Null)),
        named(newest),
    ];
    let cost = commands.map(|command| command_cost(&world, 5000, command));
    cost.to_vec()
}

#[test]
fn write_cost_is_independent_of_version_count() {
    for versioning in [Enabled, Suspended] {
        let few = costs(2, versioning);
        assert_eq!(few, costs(300, versioning));
    }
    // A PUT reads the outcome and the live row, and checks that the blob is new. It writes the live row, the
    // version and the chunk.
    assert_eq!(costs(3, Enabled)[..2], [(2, 0, 2), (3, 0, 3)]);
    // Creating a delete marker reads the outcome and the live row, and writes the marker and the live row.
    // Deleting the null version also reads its row twice, and writes only that row. Deleting the newest
    // version also reads its row and scans one row for the next version, and writes the version and the live
    // row.
    assert_eq!(costs(3, Enabled)[2..], [(2, 0, 2), (4, 0, 1), (3, 1, 2)]);
    // With versioning suspended, a PUT also reads the null row twice and points it to the new version.
    assert_eq!(costs(3, Suspended)[..2], [(4, 0, 3), (5, 0, 4)]);
}

fn page(
    world: &World,
    prefix: &str,
    delimiter: &str,
    after: Option<(&str, Option<VersionName>)>,
) -> VersionsRequest {
    VersionsRequest {
        bucket: world.bucket.bucket,
        prefix: prefix.to_owned(),
        delimiter: delimiter.to_owned(),
        after: after.map(|(key, name)| (key.to_owned(), name)),
        limit: LIST_PAGE_KEYS_MAX,
    }
}

fn list(world: &World, request: VersionsRequest) -> VersionsReply {
    match world.query(&Query::Versions(request)) {
        QueryResponse::Versions(reply) => reply,
        other => panic!("expected a Versions response, got {other:?}"),
    }
}

/// Formats each entry as `key` for an object or `-key` for a delete marker, with a `*` suffix on the latest.
fn format_entries(reply: &VersionsReply) -> Vec<String> {
    let one = |(key, is_latest, row): &(String, bool, ListedVersion)| {
        let marker = if matches!(row, ListedVersion::DeleteMarker(_)) {
            "-"
        } else {
            ""
        };
        format!("{marker}{key}{}", if *is_latest { "*" } else { "" })
    };
    reply.versions.iter().map(one).collect()
}

#[test]
fn lists_versions_by_key_newest_first_with_common_prefixes() {
    let mut world = World::new();
    world.put("a", 1, 10);
    world.put("a\0b", 1, 10);
    world.set_versioning(Enabled);
    for key in ["a", "dir/x", "dir/x", "dir/y", "z"] {
        world.put(key, 2, 10);
    }
    add_delete_marker(&mut world, "dir/x");
    add_delete_marker(&mut world, "a");
    let all = list(&world, page(&world, "", "", None));
    let expected = [
        "-a*", "a", "a", "a\0b*", "-dir/x*", "dir/x", "dir/x", "dir/y*", "z*",
    ];
    assert_eq!(
        (format_entries(&all), all.next),
        (expected.map(str::to_owned).into(), None)
    );
    let folded = list(&world, page(&world, "", "/", None));
    assert_eq!(format_entries(&folded), ["-a*", "a", "a", "a\0b*", "z*"]);
    assert_eq!(folded.common_prefixes, ["dir/"]);
    let below = list(&world, page(&world, "dir/", "/", None));
    assert_eq!(format_entries(&below), ["-dir/x*", "dir/x", "dir/x", "dir/y*"]);
    for (after, expected) in [
        (("a", None), vec!["a\0b*", "z*"]),
        (("dir/", None), vec!["z*"]),
        (("dir/x", None), vec!["z*"]),
        (("Z", None), vec!["-a*", "a", "a", "a\0b*", "z*"]),
        (("z", None), vec![]),
    ] {
        let rest = list(&world, page(&world, "", "/", Some(after)));
        assert_eq!(format_entries(&rest), expected, "after {after:?}");
    }
    assert_eq!(
        format_entries(&list(&world, page(&world, "dir/x", "", Some(("b", None))))).len(),
        3
    );
    assert_eq!(
        format_entries(&list(&world, page(&world, "dir/x", "", Some(("e", None))))).len(),
        0
    );
    let none = VersionsRequest {
        limit: 0,
        ..page(&world, "", "", None)
    };
    assert_eq!(list(&world, none), VersionsReply::default());
}

#[test]
fn pages_of_any_size_add_up_to_full_listing() {
    let mut world = World::new();
    world.put("b", 1, 10);
    world.set_versioning(Enabled);
    for key in ["a", "b", "b", "d/1", "d/2", "e"] {
        world.put(key, 2, 10);
    }
    add_delete_marker(&mut world, "b");
    for delimiter in ["", "/"] {
        let whole = list(&world, page(&world, "", delimiter, None));
        for limit in 1..10 {
            let (mut versions, mut prefixes, mut after) = (Vec::new(), Vec::new(), None);
            loop {
                let request = VersionsRequest {
                    after,
                    limit,
                    ..page(&world, "", delimiter, None)
                };
                let reply = list(&world, request);
                assert!(reply.versions.len() + reply.common_prefixes.len() <= limit);
                versions.extend(reply.versions);
                prefixes.extend(reply.common_prefixes);
                after = reply.next;
                if after.is_none() {
                    break;
                }
            }
            assert_eq!((&versions, &prefixes), (&whole.versions, &whole.common_prefixes));
        }
    }
}

#[test]
fn listing_resumes_after_cursor_version_is_deleted() {
    let mut world = World::new();
    world.set_versioning(Enabled);
    let oldest = world.put("key", 1, 10);
    world.set_versioning(Suspended);
    world.put("key", 2, 10);
    world.set_versioning(Enabled);
    let newest = world.put("key", 3, 10);
    let rest =
        |world: &World, name| format_entries(&list(world, page(world, "", "", Some(("key", Some(name))))));
    assert_eq!(rest(&world, VersionName::Id(newest)), ["key", "key"]);
    assert_eq!(rest(&world, VersionName::Null), ["key"]);
    delete(&mut world, "key", Some(VersionName::Id(newest)));
    assert_eq!(rest(&world, VersionName::Id(newest)), ["key*", "key"]);
    delete(&mut world, "key", Some(VersionName::Null));
    assert_eq!(
        rest(&world, VersionName::Null),
        ["key*"],
        "repeating entries is better than skipping them"
    );
    delete(&mut world, "key", Some(VersionName::Id(oldest)));
    assert_eq!(rest(&world, VersionName::Null), Vec::<String>::new());
}

#[test]
fn page_reads_few_more_rows_than_it_returns() {
    let mut world = World::new();
    world.checks_invariants = false;
    for key in 0..20 {
        world.put(&format!("d{key:02}/x"), 1, 0);
    }
    world.set_versioning(Enabled);
    for _ in 0..50 {
        for key in 0..20 {
            world.put(&format!("d{key:02}/x"), 2, 0);
        }
    }
    for (delimiter, limit) in [("", 10), ("", 500), ("/", 10)] {
        let request = VersionsRequest {
            limit,
            ..page(&world, "", delimiter, None)
        };
        let visited = RowCounter {
            inner: &world.rows,
            rows: Cell::new(0),
        };
        crate::namespace::list_versions::list(&visited, &request).expect("listed");
        // One extra row, plus the null row of each key.
        assert!(
            visited.rows.get() <= limit + 1 + limit / 50 + 1,
            "{} rows",
            visited.rows.get()
        );
    }
}

#[test]
fn version_row_keys_round_trip() {
    let bucket = crate::ids::BucketId(7);
    let version = VersionId {
        order: 5,
        random: u64::MAX,
    };
    for key in ["a", "\0", "a\0\u{1}b", "ä\0"] {
        for version in [Some(version), None] {
            let row_key = match version {
                Some(version) => keys::version(bucket, key, version),
                None => keys::null_version(bucket, key),
            };
            let parsed = VersionKey {
                bucket,
                key: key.to_owned(),
                version,
            };
            assert_eq!(keys::parse_version(&row_key), Some(parsed));
            assert_eq!(keys::parse_version(&row_key[..row_key.len() - 1]), None);
        }
    }
}
