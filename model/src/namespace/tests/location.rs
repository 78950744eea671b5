//! Locating an object's bytes: ranges, pages, and sources that are being deleted.

use super::world::{CHUNK, MIB, World, covered, key};
use crate::command::Command;
use crate::fat::query::DeletionPermit;
use crate::ids::BlobId;
use crate::limits::{IN_ROW_BYTES_MAX, LOCATE_PAGE_CHUNKS, PART_BYTES_MIN};
use crate::namespace::lookup::{ByteRange, LocateSource, LocatedSpan, ObjectLookup, PageSize, SpanLocation};
use crate::namespace::query;
use crate::namespace::rows::{BlobStorage, Content, Extent};
use crate::query::{Query, QueryResponse};
use crate::reply::Reply;
use crate::store::Column;

const ALL: PageSize = PageSize(64);

fn spans(world: &World, key: &str, range: ByteRange, page: PageSize) -> Vec<LocatedSpan> {
    let found = query::object(&world.rows, world.bucket.bucket, key, None, Some((range, page)));
    match found.expect("readable") {
        ObjectLookup::Object(found) => found.spans,
        other => panic!("expected an object, got {other:?}"),
    }
}

fn from(first: u64, bytes: u64) -> ByteRange {
    ByteRange::From { first, bytes }
}

fn locate(world: &World, source: &LocateSource, offset: u64, bytes: u64) -> Vec<LocatedSpan> {
    let query = Query::Locate {
        source: source.clone(),
        offset,
        bytes,
    };
    match world.query(&query) {
        QueryResponse::Located(spans) => spans,
        other => panic!("{other:?}"),
    }
}

fn source_of(world: &World, key: &str) -> LocateSource {
    match world.object(key).expect("stored").version.content {
        Content::Single(extent) => LocateSource::Extent(extent),
        Content::Manifest(manifest) => LocateSource::Manifest(manifest),
        Content::Empty | Content::Shared(_) | Content::Held(..) => {
            panic!("expected a single extent or a manifest")
        }
    }
}

/// Reads `range` page by page, as a gateway does, and checks that every byte is located at the right
/// position.
fn check(world: &World, key: &str, range: ByteRange, first: u64, bytes: u64, page: PageSize) {
    let mut found = spans(world, key, range, page);
    let mut at = first + covered(first, &found);
    assert!(bytes == 0 || at > first);
    let end = first + bytes;
    while at < end {
        let more = locate(world, &source_of(world, key), at, end - at);
        let got = covered(at, &more);
        assert!(got > 0, "no location for byte {at} of {end}");
        at += got;
        found.extend(more);
    }
    assert_eq!(at, end);
    for span in &found {
        if let SpanLocation::Chunk { index, offset, row } = &span.place {
            assert!(offset + span.bytes <= row.plaintext_bytes);
            assert!(u64::from(*index) * CHUNK + offset < span.extent.blob_bytes);
            let rest = span.offset - (u64::from(*index) * CHUNK + offset);
            assert!(
                rest.is_multiple_of(MIB),
                "the span of {key} at {} has the wrong chunk position",
                span.offset
            );
        }
    }
}

#[test]
fn clamps_ranges_to_object_size() {
    let mut world = World::new();
    let size = 3 * CHUNK + 7;
    world.put("empty", 1, 0);
    world.put("inline", 2, 1000);
    world.put("chunks", 3, size);
    for (key, size) in [("empty", 0), ("inline", 1000), ("chunks", size)] {
        for range in [
            from(size, 1),
            from(size + 1, u64::MAX),
            from(0, 0),
            ByteRange::Last(0),
        ] {
            assert_eq!(spans(&world, key, range, ALL), []);
        }
        check(&world, key, from(0, u64::MAX), 0, size, ALL);
        check(&world, key, ByteRange::Last(u64::MAX), 0, size, ALL);
    }
    for key in ["inline", "chunks"] {
        let size = world.object(key).expect("stored").version.bytes;
        check(&world, key, from(3, 5), 3, 5, ALL);
        check(&world, key, from(size - 1, 9), size - 1, 1, ALL);
        check(&world, key, ByteRange::Last(9), size - 9, 9, ALL);
    }
    check(&world, "chunks", from(CHUNK - 1, 2), CHUNK - 1, 2, PageSize(1));
    assert_eq!(spans(&world, "chunks", from(0, 9), PageSize(0)), []);
    assert!(world.object("chunks").expect("stored").spans.is_empty());
    assert!(world.object("nothing").is_none());
}

#[test]
fn pages_are_bounded_and_contiguous() {
    let mut world = World::new();
    let size = 200 * CHUNK + 1;
    world.put("key", 1, size);
    assert_eq!(
        spans(&world, "key", from(0, size), PageSize(1000)).len(),
        LOCATE_PAGE_CHUNKS
    );
    assert_eq!(spans(&world, "key", from(0, size), PageSize(3)).len(), 3);
    check(&world, "key", from(0, size), 0, size, PageSize(3));
    check(
        &world,
        "key",
        from(CHUNK / 2, 90 * CHUNK),
        CHUNK / 2,
        90 * CHUNK,
        ALL,
    );
    let extent = source_of(&world, "key");
    assert_eq!(locate(&world, &extent, size, 1), []);
    assert_eq!(locate(&world, &extent, 0, 0), []);
}

#[test]
fn locates_manifest_across_extents_and_pages() {
    let mut world = World::new();
    let upload = world.upload("key");
    let mut manifest = None;
    let mut size = 0;
    for number in 1..=9 {
        let bytes = PART_BYTES_MIN + u64::from(number % 3) * CHUNK;
        size += bytes;
        let part = world.part("key", upload, number, 1, bytes);
        world.checks_invariants = false;
        // The slices below have one, two or three parts, which gives manifest pages of uneven size.
        let _ = part;
    }
    for slice in [vec![1], vec![2, 3], vec![4, 5, 6], vec![7], vec![8, 9]] {
        let last = slice.contains(&9);
        let parts: Vec<_> = slice
            .iter()
            .map(|number| super::world::listed(*number, 1))
            .collect();
        let command = world.complete_slice("key", upload, manifest, &parts, last);
        match world.submit(command) {
            Reply::Manifest { manifest: same, .. } => manifest = Some(same),
            other => panic!("{other:?}"),
        }
    }
    let complete = world.complete_upload("key", upload, manifest.expect("made"), 1);
    world.stored(crate::command::SessionCommand::CompleteUpload(complete));
    world.check();
    check(&world, "key", from(0, size), 0, size, ALL);
    check(&world, "key", from(0, size), 0, size, PageSize(1));
    let mut first = 0;
    while first < size {
        let bytes = (11 * MIB + 3).min(size - first);
        check(&world, "key", from(first, bytes), first, bytes, PageSize(2));
        first += 3 * MIB + 1;
    }
    assert_eq!(locate(&world, &source_of(&world, "key"), size, 1), []);
}

#[test]
fn deleted_source_returns_no_spans() {
    let mut world = World::new();
    world.put("single", 1, 2 * CHUNK);
    world.put("inline", 2, 1000);
    let upload = world.upload("parts");
    let part = world.part("parts", upload, 1, 1, 2 * CHUNK);
    world.complete("parts", upload, &[part], 1);
    world.collect_garbage();
    let sources = ["single", "inline", "parts"].map(|key| source_of(&world, key));
    for key in ["single", "inline", "parts"] {
        world.delete(key);
    }
    // The objects are queued for garbage collection but not collected yet, so a read that started earlier can
    // continue.
    assert_eq!(covered(0, &locate(&world, &sources[0], 0, 2 * CHUNK)), 2 * CHUNK);
    assert_eq!(covered(0, &locate(&world, &sources[2], 0, 2 * CHUNK)), 2 * CHUNK);
    world.run(&Command::CollectGarbage {
        permit: DeletionPermit::ALL,
    });
    world.collect_garbage();
    for source in &sources {
        assert_eq!(locate(&world, source, 0, 10), []);
    }
}

#[test]
fn invalid_extents_return_no_spans() {
    let world = World::new();
    let extent = Extent {
        blob: BlobId::default(),
        offset: u64::MAX,
        bytes: 2,
        blob_bytes: 9,
        chunk_bytes: CHUNK,
        storage: BlobStorage::Chunks(1),
        key: key(),
    };
    let zero = Extent {
        offset: 0,
        chunk_bytes: 0,
        ..extent.clone()
    };
    for extent in [extent, zero] {
        assert_eq!(locate(&world, &LocateSource::Extent(extent), 0, u64::MAX), []);
    }
}

#[test]
fn stores_tiny_objects_in_version_row_and_larger_ones_in_inline_row() {
    let max_in_row = IN_ROW_BYTES_MAX as u64 - 16;
    for (size, rows) in [(1, 0), (max_in_row, 0), (max_in_row + 1, 1)] {
        let mut world = World::new();
        world.put("key", 1, size);
        assert_eq!(world.count(Column::Inline), rows, "{size} bytes");
        check(&world, "key", ByteRange::Last(size), 0, size, ALL);
        let version = world.object("key").expect("stored").version;
        assert!(
            matches!(version.content, Content::Single(_)),
            "the returned version row must not contain the inline data"
        );
        assert!(version.content.is_inlined());
    }
}

#[test]
fn data_in_version_row_is_returned_whole_for_any_range() {
    let mut world = World::new();
    world.put("key", 1, 100);
    for range in [
        from(0, 100),
        from(3, 5),
        from(100, 1),
        from(0, 0),
        ByteRange::Last(9),
        ByteRange::Last(0),
    ] {
        let found = spans(&world, "key", range, ALL);
        assert_eq!((found.len(), covered(0, &found)), (1, 100), "{range:?}");
        assert!(matches!(found[0].place, SpanLocation::Inline(_)));
    }
    assert_eq!(spans(&world, "key", from(0, 9), PageSize(0)), []);
    assert!(world.object("key").expect("stored").spans.is_empty());
}
