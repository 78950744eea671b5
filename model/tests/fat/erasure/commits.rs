//! Which erasure-coded classes and new chunks are accepted, and the space that shards use.

use super::{BYTES, EIGHT_VENDORS, refused, shape};
use crate::fixture::{ClusterFixture, raise_to};
use crate::support::class;
use crate::support::stripes::coded_class;
use ullage_model::admin::AdminCommand;
use ullage_model::command::SessionCommand;
use ullage_model::fat::rows::{ChunkRow, ClassRow, CopyKind, Health, StripeShape};
use ullage_model::fat::{chunks, query};
use ullage_model::levels::ERASURE_LEVEL;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::rejection::{ChunkReason, Rejection};
use ullage_model::reply::Reply;
use ullage_model::units::{disk_space, stored_bytes};

fn set_class(cluster: &mut ClusterFixture, rule: ClassRow) -> Reply {
    let command = SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(rule))));
    cluster.world.submit(cluster.session, command)
}

fn is_misplaced(reply: &Reply) -> bool {
    matches!(reply, Reply::Refused(Rejection::Placement(_)))
}

#[test]
fn data_shards_cover_a_chunk_of_any_length_exactly() {
    let lengths =
        (1..=130).flat_map(|frames| [-1, 0, 1].map(|by| (frames * FRAME_BYTES).saturating_add_signed(by)));
    for (bytes, data) in lengths.flat_map(|bytes| (2..=14).map(move |data| (bytes, data))) {
        let Some(shape) = StripeShape::new(bytes, data, 2) else {
            assert!(bytes < 48 << 10, "{bytes} bytes are not split into {data} shards");
            continue;
        };
        assert!(u32::from(shape.data_shards) <= data);
        let mut end = 0;
        for shard in 0..shape.data_shards {
            let (range, length) = (
                shape.stored_range(bytes, shard),
                shape.shard_plaintext_bytes(bytes, shard),
            );
            assert!(length > 0 && length <= shape.shard_plaintext_bytes(bytes, shape.data_shards));
            assert_eq!((range.start, range.len() as u64), (end, stored_bytes(length)));
            end = range.end;
        }
        assert_eq!(end as u64, stored_bytes(bytes), "{shape:?} of {bytes} bytes");
    }
}

#[test]
fn rejects_invalid_codes_and_quorums() {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &[]);
    let with_quorum = |write_quorum| ClassRow {
        write_quorum,
        ..coded_class(4, 2)
    };
    for rule in [
        coded_class(1, 2),
        coded_class(4, 0),
        coded_class(14, 3),
        with_quorum(4),
        with_quorum(7),
    ] {
        let reply = set_class(&mut cluster, rule.clone());
        assert!(matches!(reply, Reply::Refused(_)), "{rule:?} was accepted");
    }
}

#[test]
fn rejects_a_coded_class_before_the_upgrade_is_finalized() {
    let mut cluster = ClusterFixture::new(class(1, 0), &[]);
    raise_to(&mut cluster.world, ERASURE_LEVEL - 1);
    assert!(matches!(
        set_class(&mut cluster, coded_class(4, 2)),
        Reply::Refused(_)
    ));
}

#[test]
fn each_vendor_is_charged_for_its_shard_until_the_chunk_is_collected() {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &EIGHT_VENDORS);
    let place = cluster.store_as(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    assert_eq!(cluster.health(place), Health::Full);
    let (full, last) = (
        disk_space(8 * FRAME_BYTES, 1),
        disk_space(BYTES - 24 * FRAME_BYTES, 1),
    );
    let used: Vec<u64> = cluster
        .vendors
        .iter()
        .map(|it| cluster.world.space(*it).used)
        .collect();
    assert_eq!(used, [full, full, full, last, full, full, 0, 0]);

    cluster.release_blob(place);
    assert_eq!(cluster.used_and_deleting(), (0, 5 * full + last));
    cluster.acknowledge_all_deletions();
    assert_eq!(cluster.used_and_deleting(), (0, 0));
    assert_eq!(chunks::get(&cluster.world.rows, place).unwrap(), None);
}

#[test]
fn a_write_needs_the_quorum_of_shards() {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &EIGHT_VENDORS);
    let place = cluster.store_as(shape(4, 2), &[0, 1, 2, 3, 4]);
    assert_eq!(cluster.health(place), Health::Degraded);
    let row = cluster.sent_chunk(shape(4, 2), &[0, 1, 2, 3]);
    assert!(is_misplaced(&cluster.commit_row(row).1));
}

#[test]
fn rejects_malformed_stripes() {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &EIGHT_VENDORS);
    let valid = cluster.sent_chunk(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    let defects: [fn(&mut ChunkRow); 7] = [
        |row| row.copies[5].kind = CopyKind::Shard(0),
        |row| row.copies[5].kind = CopyKind::Shard(6),
        |row| row.copies[5].kind = CopyKind::Whole,
        |row| row.copies[5].kind = CopyKind::Superseded(Box::new(row.contents_of(None))),
        |row| row.stripe.as_mut().unwrap().digests.truncate(5),
        |row| row.stripe = None,
        |row| row.chunk.counter = u32::MAX - 5,
    ];
    for defect in defects {
        let mut row = valid.clone();
        defect(&mut row);
        let expected = refused(ChunkReason::Shards { chunk: row.chunk });
        assert_eq!(cluster.commit_row(row.clone()).1, expected, "{row:?}");
    }
    let mut row = valid.clone();
    row.copies[5].vendor = row.copies[0].vendor;
    assert!(
        is_misplaced(&cluster.commit_row(row).1),
        "one vendor has two shards"
    );
    assert_eq!(cluster.commit_row(valid).1, Reply::Done);
}

#[test]
fn a_write_may_have_fewer_data_shards_but_not_less_parity() {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &EIGHT_VENDORS);
    for (shape, at) in [(shape(2, 2), &[0, 1, 2, 3][..]), (None, &[0, 1, 2])] {
        let place = cluster.store_as(shape, at);
        assert_eq!(
            (cluster.health(place), cluster.chunk(place).unconverted),
            (Health::Full, true)
        );
    }
    assert_eq!(query::unconverted_count(&cluster.world.rows).unwrap(), 2);
    for shape in [shape(4, 1), shape(5, 2)] {
        let at: Vec<usize> = (0..usize::from(shape.unwrap().shards())).collect();
        let row = cluster.sent_chunk(shape, &at);
        assert!(is_misplaced(&cluster.commit_row(row).1), "{shape:?}");
    }
    cluster.change_class(class(6, 0));
    let row = cluster.sent_chunk(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    assert!(
        is_misplaced(&cluster.commit_row(row).1),
        "the class is replicated"
    );
}

#[test]
pub fn a_zone_holds_at_most_the_parity_unless_the_class_has_one_zone() {
    let zones = ["a", "a", "b", "b", "c", "c", "a"];
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &zones);
    cluster.store_as(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    let crowded = cluster.sent_chunk(shape(4, 2), &[0, 1, 2, 3, 4, 6]);
    assert!(is_misplaced(&cluster.commit_row(crowded.clone()).1));
    cluster.change_class(ClassRow {
        zones: 1,
        ..coded_class(4, 2)
    });
    let (place, reply) = cluster.commit_row(crowded);
    assert_eq!((reply, cluster.health(place)), (Reply::Done, Health::Full));

    cluster.change_class(coded_class(4, 2));
    assert_eq!(cluster.health(place), Health::Misplaced);
    cluster.repair_shard(place);
    cluster.acknowledge_all_deletions();
    assert_eq!(cluster.health(place), Health::Full);
    assert!(
        cluster
            .shard_holders(place)
            .iter()
            .any(|(_, vendor)| *vendor == 5)
    );
}
