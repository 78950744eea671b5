//! Features that are available only after the cluster's upgrade has been finalized.

use super::world::{World, etag, listed};
use crate::checksum::{Checksum, ChecksumAlgorithm, ChecksumKind};
use crate::codec::FORMAT_LEVEL;
use crate::command::SessionCommand;
use crate::limits::{EXTENTS_PER_PAGE, OBJECT_BYTES_MAX, PART_BYTES_MAX, PARTS_PER_UPLOAD};
use crate::namespace::request::{EtagMatch, ExpectedAttributes};
use crate::namespace::rows::Metadata;
use crate::rejection::Rejection;
use crate::reply::Reply;
use bytes::Bytes;

#[track_caller]
fn check_needs_upgrade(rejection: &Rejection) {
    let Rejection::Invalid(message) = rejection else {
        panic!("{rejection:?}")
    };
    assert!(message.contains("ullage admin upgrade finalize"), "{message}");
}

#[test]
fn delete_conditions_on_size_and_time_require_finalized_upgrade() {
    let mut world = World::new();
    world.put("key", 7_900, 5);
    let delete = |world: &World, key: &str, attributes: ExpectedAttributes| {
        let mut delete = world.deletion(key, None);
        delete.conditions.if_match = Some(EtagMatch::Like(Box::new(attributes)));
        SessionCommand::DeleteObject(delete)
    };
    let attributes = |bytes, modified_seconds| ExpectedAttributes {
        bytes,
        modified_seconds,
        ..ExpectedAttributes::default()
    };
    let by_size = delete(&world, "key", attributes(Some(5), None));
    check_needs_upgrade(&world.rejected(by_size));
    world.raise_to(FORMAT_LEVEL);
    let tag = |of| Some(vec![etag(of).to_string()]);
    for wrong in [
        attributes(Some(4), None),
        attributes(None, Some(8)),
        attributes(Some(5), Some(6)),
        ExpectedAttributes {
            etags: tag(1),
            ..attributes(Some(5), Some(7))
        },
    ] {
        let delete = delete(&world, "key", wrong.clone());
        assert_eq!(world.rejected(delete), Rejection::PreconditionFailed, "{wrong:?}");
    }
    let must_exist = ExpectedAttributes {
        exists: true,
        ..attributes(Some(5), None)
    };
    let missing = delete(&world, "absent", must_exist);
    assert_eq!(world.rejected(missing), Rejection::NoSuchKey);
    let mut existed = |key: &str, attributes| {
        let delete = delete(&world, key, attributes);
        match world.submit(delete) {
            Reply::Deleted { existed, .. } => existed,
            other => panic!("{other:?}"),
        }
    };
    assert!(!existed("absent", attributes(Some(5), Some(7))));
    let right = ExpectedAttributes {
        exists: true,
        etags: tag(7_900),
        ..attributes(Some(5), Some(7))
    };
    assert!(existed("key", right));
    assert!(world.object("key").is_none());
}

/// Covers objects over 5 TiB, up to the maximum number of parts of the maximum size.
#[test]
fn largest_objects_require_finalized_upgrade() {
    let mut world = World::new();
    world.checks_invariants = false;
    world.put("part", 1, PART_BYTES_MAX);
    let upload = world.upload("whole");
    for number in 1..=PARTS_PER_UPLOAD {
        let part = world.copy_part(("part", 0, PART_BYTES_MAX), ("whole", upload), number, 1);
        world.done(SessionCommand::CopyPart(part));
    }
    let parts: Vec<_> = (1..=PARTS_PER_UPLOAD).map(|number| listed(number, 1)).collect();
    let build = |world: &mut World| {
        let mut manifest = None;
        for parts in parts.chunks(EXTENTS_PER_PAGE) {
            let last = parts.last().is_some_and(|part| part.number == PARTS_PER_UPLOAD);
            let slice = world.complete_slice("whole", upload, manifest, parts, last);
            match world.submit(slice) {
                Reply::Manifest { manifest: built, .. } => manifest = Some(built),
                Reply::Refused(rejection) => return Err((parts[0].number, rejection)),
                other => panic!("{other:?}"),
            }
        }
        Ok(manifest.expect("parts"))
    };
    // 1024 parts are 5 TiB.
    let rejection = build(&mut world).unwrap_err();
    assert!(matches!(rejection, (1025, Rejection::Size(_))), "{rejection:?}");
    world.raise_to(FORMAT_LEVEL);
    let manifest = build(&mut world).unwrap();
    let complete = world.complete_upload("whole", upload, manifest, 2);
    world.stored(SessionCommand::CompleteUpload(complete));
    let whole = world.object("whole").expect("the object should exist").version;
    assert_eq!(whole.bytes, OBJECT_BYTES_MAX);
    assert_eq!(whole.bytes >> 30, 50_000);
    world.check();
}

#[test]
fn newer_checksum_algorithms_require_finalized_upgrade() {
    let mut world = World::new();
    let checksum = |algorithm, bytes| {
        Some(Checksum {
            algorithm,
            kind: ChecksumKind::FullObject,
            value: Bytes::from(vec![7; bytes]),
            parts: 0,
        })
    };
    let later = [
        (ChecksumAlgorithm::Md5, 16),
        (ChecksumAlgorithm::Sha512, 64),
        (ChecksumAlgorithm::XxHash64, 8),
        (ChecksumAlgorithm::XxHash3, 8),
        (ChecksumAlgorithm::XxHash128, 16),
    ];
    let of_object = |world: &mut World, checksum| {
        let body = world.body(5);
        let mut finalize = world.finalize("key", 1, body);
        finalize.checksum = checksum;
        SessionCommand::FinalizeObject(finalize)
    };
    let of_upload = |world: &World, algorithm| SessionCommand::CreateUpload {
        actor: super::world::ROOT,
        bucket: world.bucket,
        key: "key".to_owned(),
        random: 1,
        class: "STANDARD".to_owned(),
        metadata: Metadata::default(),
        checksum: Some((algorithm, ChecksumKind::Composite)),
        now: crate::cluster_time::WallTime(1),
    };
    let known = of_object(&mut world, checksum(ChecksumAlgorithm::Sha256, 32));
    world.stored(known);
    for (algorithm, bytes) in later {
        let finalize = of_object(&mut world, checksum(algorithm, bytes));
        check_needs_upgrade(&world.rejected(finalize));
        let create = of_upload(&world, algorithm);
        check_needs_upgrade(&world.rejected(create));
    }
    world.raise_to(FORMAT_LEVEL);
    for (algorithm, bytes) in later {
        let finalize = of_object(&mut world, checksum(algorithm, bytes));
        world.stored(finalize);
        let found = world.object("key").expect("the object should exist").version;
        assert_eq!(
            (found.etag, found.checksum),
            (etag(1), checksum(algorithm, bytes))
        );
        let wrong = of_object(&mut world, checksum(algorithm, bytes + 1));
        assert!(
            matches!(world.rejected(wrong), Rejection::Invalid(_)),
            "{algorithm:?}"
        );
        let create = of_upload(&world, algorithm);
        assert!(matches!(world.submit(create), Reply::Upload(_)), "{algorithm:?}");
    }
}
