//! Creating, deleting and listing buckets, and their documents and quotas.

use super::world::{ROOT, World};
use crate::cluster_time::WallTime;
use crate::command::SessionCommand;
use crate::ids::{BucketId, UserId};
use crate::limits::BUCKET_DOCUMENT_BYTES_MAX;
use crate::namespace::bucket::{self, Totals};
use crate::namespace::request::{Actor, Body};
use crate::namespace::rows::{BucketAccess, BucketDocumentKind, Quota, ROOT_USER};
use crate::query::{Query, QueryResponse};
use crate::rejection::Rejection;
use crate::reply::Reply;
use crate::store::Column;

fn create(name: &str) -> SessionCommand {
    SessionCommand::CreateBucket {
        actor: ROOT,
        name: name.to_owned(),
        region: "us-east-1".to_owned(),
        access: BucketAccess::default(),
        now: WallTime(1),
    }
}

fn delete(world: &World) -> SessionCommand {
    SessionCommand::DeleteBucket {
        actor: ROOT,
        bucket: world.bucket,
    }
}

#[test]
fn name_is_reusable_after_deletion_and_gets_a_new_bucket_id() {
    let mut world = World::new();
    let old = world.bucket;
    let exists = Rejection::BucketExists {
        bucket: old.bucket,
        creator: ROOT_USER,
    };
    assert_eq!(world.rejected(create("first")), exists);
    let command = delete(&world);
    world.done(command.clone());
    assert_eq!(world.rejected(command), Rejection::NoSuchBucket);
    assert_eq!(world.count(Column::Buckets), 0);
    let new = world.make_bucket("first");
    assert_ne!(new.bucket, old.bucket);
    let stale = world.finalize("key", 1, Body::Empty);
    assert_eq!(
        world.rejected(SessionCommand::FinalizeObject(stale)),
        Rejection::NoSuchBucket
    );
}

#[test]
fn rejects_deleting_bucket_with_objects_or_open_uploads() {
    let mut world = World::new();
    world.make_bucket("second");
    world.put("key", 1, 10);
    let command = delete(&world);
    assert_eq!(world.rejected(command.clone()), Rejection::BucketNotEmpty);
    world.delete("key");
    let upload = world.upload("key");
    assert_eq!(world.rejected(command.clone()), Rejection::BucketNotEmpty);
    let part = world.part("key", upload, 1, 1, 10);
    world.complete("key", upload, &[part], 2);
    assert_eq!(world.rejected(command.clone()), Rejection::BucketNotEmpty);
    world.delete("key");
    let upload = world.upload("key");
    let abort = world.abort("key", upload);
    world.done(abort);
    let mut stale = command.clone();
    if let SessionCommand::DeleteBucket { bucket, .. } = &mut stale {
        bucket.settings_version += 1;
    }
    assert_eq!(world.rejected(stale), Rejection::StaleSettings);
    world.done(command);
    world.collect_garbage();
    world.assert_nothing_stored();
}

#[test]
fn documents_increment_settings_version_and_are_deleted_with_bucket() {
    let mut world = World::upgraded();
    let name = "first";
    let read = |world: &World, kind| {
        let bucket = world.bucket.bucket;
        match world.query(&Query::BucketDocument { bucket, kind }) {
            QueryResponse::BucketDocument(document) => document,
            other => panic!("{other:?}"),
        }
    };
    for (number, kind) in BucketDocumentKind::ALL.into_iter().enumerate() {
        let text = match kind {
            BucketDocumentKind::StorageClass => "GLACIER".to_owned(),
            _ => format!("document {number}"),
        };
        assert_eq!(read(&world, kind), None);
        let delete = world.document(kind, None);
        world.done(delete);
        assert_eq!(
            world.bucket_named(name).0,
            world.bucket,
            "deleting a missing document must not change the settings version"
        );
        let set = world.document(kind, Some(&text));
        world.done(set.clone());
        assert_eq!(world.rejected(set), Rejection::StaleSettings);
        assert_eq!(read(&world, kind), Some(text.clone()));
        let (changed, documents) = world.bucket_named(name);
        assert!(changed.settings_version > world.bucket.settings_version);
        assert_eq!(documents.contains(&(kind, text.clone())), kind.affects_requests());
        world.bucket = changed;
        let again = world.document(kind, Some(&text));
        world.done(again);
        assert_eq!(
            world.bucket_named(name).0,
            changed,
            "setting the same document must not change the settings version"
        );
    }
    let stale = world.bucket;
    let delete_one = world.document(BucketDocumentKind::Cors, None);
    world.done(delete_one);
    assert_eq!(read(&world, BucketDocumentKind::Cors), None);
    assert!(read(&world, BucketDocumentKind::Policy).is_some());
    world.bucket = world.bucket_named(name).0;
    assert_ne!(world.bucket, stale);
    let command = delete(&world);
    world.done(command);
    assert_eq!(world.count(Column::Buckets), 0);
    let gone = world.document(BucketDocumentKind::Cors, Some("x"));
    assert_eq!(world.rejected(gone), Rejection::NoSuchBucket);
}

#[test]
fn rejects_empty_or_oversized_document() {
    let mut world = World::new();
    for (bytes, fits) in [
        (0, false),
        (1, true),
        (BUCKET_DOCUMENT_BYTES_MAX, true),
        (BUCKET_DOCUMENT_BYTES_MAX + 1, false),
    ] {
        let set = world.document(BucketDocumentKind::Policy, Some(&"x".repeat(bytes)));
        if fits {
            world.done(set);
            world.bucket = world.bucket_named("first").0;
        } else {
            assert!(
                matches!(world.rejected(set), Rejection::Invalid(_)),
                "{bytes} bytes"
            );
        }
    }
    let unknown_user = Actor {
        user: UserId(77),
        settings_version: 1,
    };
    let mut command = world.document(BucketDocumentKind::Policy, None);
    if let SessionCommand::SetBucketDocument { actor, .. } = &mut command {
        *actor = unknown_user;
    }
    assert_eq!(world.rejected(command), Rejection::StaleSettings);
}

#[test]
fn enforces_quota_but_allows_usage_over_quota_to_shrink() {
    let mut world = World::new();
    world.put("a", 1, 3000);
    let set = |world: &mut World, bytes, objects| {
        let bucket = world.bucket.bucket;
        let quota = Quota { bytes, objects };
        world.done(SessionCommand::SetBucketQuota { bucket, quota });
        let (now, _) = world.bucket_named("first");
        assert!(now.settings_version > world.bucket.settings_version);
        world.bucket = now;
        world.done(SessionCommand::SetBucketQuota { bucket, quota });
        assert_eq!(
            world.bucket_named("first").0,
            now,
            "setting the same quota must not change the settings version"
        );
    };
    let try_put = |world: &mut World, key: &str, bytes| {
        let body = world.body(bytes);
        let finalize = world.finalize(key, 7, body);
        match world.submit(SessionCommand::FinalizeObject(finalize)) {
            Reply::Stored { .. } => true,
            Reply::Refused(Rejection::QuotaExceeded) => false,
            other => panic!("{other:?}"),
        }
    };
    set(&mut world, Some(4000), None);
    assert!(try_put(&mut world, "b", 1000));
    assert!(!try_put(&mut world, "c", 1));
    assert!(try_put(&mut world, "c", 0), "an empty object uses no bytes");
    assert!(
        try_put(&mut world, "a", 3000),
        "an overwrite of the same size is allowed"
    );
    assert!(!try_put(&mut world, "a", 3001));
    set(&mut world, Some(100), Some(3));
    assert!(
        try_put(&mut world, "a", 2999),
        "an overwrite that shrinks the usage is allowed"
    );
    assert!(
        !try_put(&mut world, "d", 0),
        "another object exceeds the object quota"
    );
    let upload = world.upload("e");
    let too_much = world.chunked(10);
    let part = world.finalize_part("e", upload, 1, 1, too_much);
    assert_eq!(
        world.rejected(part),
        Rejection::QuotaExceeded,
        "parts count against the quota too"
    );
    set(&mut world, Some(1 << 20), Some(3));
    let part = world.part("e", upload, 1, 1, 10);
    assert_eq!(
        (world.usage().part_bytes, world.usage().total_bytes()),
        (10, 4009)
    );
    let slice = world.complete_slice("e", upload, None, &[part], true);
    let Reply::Manifest { manifest, .. } = world.submit(slice) else {
        panic!("expected a Manifest reply");
    };
    let complete = SessionCommand::CompleteUpload(world.complete_upload("e", upload, manifest, 2));
    assert_eq!(world.rejected(complete), Rejection::QuotaExceeded);
    let copy = SessionCommand::CopyObject(world.copy("a", "f"));
    assert_eq!(world.rejected(copy), Rejection::QuotaExceeded);
    assert!(world.delete("a"));
    assert!(world.delete("b"));
    set(&mut world, Some(5), None);
    let complete = SessionCommand::CompleteUpload(world.complete_upload("e", upload, manifest, 2));
    assert!(
        matches!(world.submit(complete), Reply::Stored { .. }),
        "the object quota allows it now, and the bytes were already counted"
    );
    assert_eq!((world.usage().part_bytes, world.usage().bytes), (0, 10));
    let upload = world.upload("f");
    set(&mut world, Some(30), None);
    world.part("f", upload, 1, 1, 20);
    let abort = world.abort("f", upload);
    world.done(abort);
    assert_eq!(
        world.usage().total_bytes(),
        10,
        "the parts of an aborted upload must not count"
    );
    let gone = SessionCommand::SetBucketQuota {
        bucket: BucketId(77),
        quota: Quota::default(),
    };
    assert_eq!(world.rejected(gone), Rejection::NoSuchBucket);
}

#[test]
fn totals_group_buckets_by_quota_utilization() {
    let mut world = World::new();
    world.put("a", 1, 899);
    let count = |world: &mut World, bytes, objects| {
        let bucket = world.bucket.bucket;
        let quota = Quota { bytes, objects };
        world.done(SessionCommand::SetBucketQuota { bucket, quota });
        let totals = bucket::totals(&world.rows).unwrap();
        assert_eq!((totals.usage.objects, totals.usage.bytes), (1, 899));
        let Totals {
            without_quota,
            within_quota,
            near_quota,
            full,
            ..
        } = totals;
        [without_quota, within_quota, near_quota, full]
    };
    assert_eq!(count(&mut world, None, None), [1, 0, 0, 0]);
    assert_eq!(count(&mut world, Some(1000), None), [0, 1, 0, 0]);
    assert_eq!(count(&mut world, Some(998), None), [0, 0, 1, 0]);
    assert_eq!(count(&mut world, Some(u64::MAX), None), [0, 1, 0, 0]);
    assert_eq!(count(&mut world, Some(1000), Some(1)), [0, 0, 0, 1]);
    assert_eq!(count(&mut world, Some(0), None), [0, 0, 0, 1]);

    // These buckets fill more than one page.
    world.checks_invariants = false;
    for number in 0..1030 {
        world.make_bucket(&format!("bucket-{number}"));
    }
    let totals = bucket::totals(&world.rows).unwrap();
    assert_eq!((totals.without_quota, totals.full), (1030, 1));
}

#[test]
fn limits_bucket_name_length_and_bucket_count() {
    let mut world = World::new();
    for name in ["", &"b".repeat(64)] {
        assert!(matches!(world.rejected(create(name)), Rejection::Invalid(_)));
    }
    let count = crate::namespace::keys::bucket_count(ROOT_USER);
    let full = crate::limits::BUCKETS_PER_USER.to_be_bytes().to_vec();
    world.checks_invariants = false;
    world.rows.apply([crate::store::Change {
        column: Column::Buckets,
        key: count,
        value: Some(full.into()),
    }]);
    assert_eq!(world.rejected(create("another")), Rejection::TooManyBuckets);
}

#[test]
fn lists_buckets_by_name_in_pages() {
    let mut world = World::new();
    for name in ["b", "a", "ab", "c"] {
        world.make_bucket(name);
    }
    let names = |prefix: &str, after: Option<&str>, limit| {
        let query = Query::Buckets {
            prefix: prefix.to_owned(),
            after: after.map(str::to_owned),
            limit,
        };
        match world.query(&query) {
            QueryResponse::Buckets(rows, more) => {
                (rows.into_iter().map(|row| row.name).collect::<Vec<_>>(), more)
            }
            other => panic!("{other:?}"),
        }
    };
    assert_eq!(
        names("", None, 9),
        (
            vec!["a", "ab", "b", "c", "first"]
                .into_iter()
                .map(String::from)
                .collect(),
            false
        )
    );
    assert_eq!(
        names("", Some("ab"), 2),
        (vec!["b".to_owned(), "c".to_owned()], true)
    );
    assert_eq!(
        names("a", None, 2),
        (vec!["a".to_owned(), "ab".to_owned()], false)
    );
    assert_eq!(names("b", Some("a"), 2), (vec!["b".to_owned()], false));
    assert_eq!(names("b", Some("z"), 2), (Vec::new(), false));
    assert_eq!(names("", None, 0), (Vec::new(), false));
}

#[test]
fn lists_objects_of_a_user_across_buckets() {
    let mut world = World::new();
    world.put("a", 1, 0);
    world.put("b", 2, 10);
    world.make_bucket("empty");
    world.bucket = world.make_bucket("zebra");
    world.put("c", 3, 0);
    for limit in 1..9 {
        let mut found = Vec::new();
        let mut after = None;
        for _ in 0..20 {
            let query = Query::UserObjects {
                user: ROOT_USER,
                after,
                limit,
            };
            let QueryResponse::UserObjects(page, next) = world.query(&query) else {
                panic!()
            };
            found.extend(page.into_iter().map(|(bucket, key, _)| format!("{bucket}/{key}")));
            after = next;
            if after.is_none() {
                break;
            }
        }
        assert_eq!(found, ["first/a", "first/b", "zebra/c"], "limit {limit}");
    }
    let unknown_user = Query::UserObjects {
        user: UserId(9),
        after: None,
        limit: 9,
    };
    assert_eq!(
        world.query(&unknown_user),
        QueryResponse::UserObjects(Vec::new(), None)
    );
    assert!(matches!(world.submit(create("last")), Reply::Bucket(_)));
}
