//! The stripes of small chunks, before and after the format level that allows shards below 128 KiB.

use super::EIGHT_VENDORS;
use super::salvage::offer;
use crate::epochs::{NOW, restored};
use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to};
use crate::support::stripes::{coded_class, laid_out_chunk};
use ullage_model::command::SessionCommand;
use ullage_model::fat::capacity::{share_space, total_space};
use ullage_model::fat::conversion::{ConversionCommand, Recode};
use ullage_model::fat::rows::{ChunkLocation, ChunkNote, ChunkRow, ClassRow, Health, StripeShape};
use ullage_model::fat::salvage::converted_id;
use ullage_model::levels::{ERASURE_LEVEL, SHORT_SHARDS_LEVEL};
use ullage_model::limits::CHUNK_BYTES_MIN;
use ullage_model::rejection::Rejection;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

const KIB: u64 = 1 << 10;

fn cluster_before_the_level() -> ClusterFixture {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), &EIGHT_VENDORS);
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL - 1);
    cluster
}

/// Returns a complete chunk with two parity shards, as a gateway at `level` stores it.
fn sent(cluster: &mut ClusterFixture, level: u32, bytes: u64, data_shards: u32) -> ChunkRow {
    let shape = StripeShape::at_level(level, bytes, data_shards, 2);
    let vendors = cluster.vendors[..shape.map_or(3, |shape| shape.shards().into())].to_vec();
    let lease = cluster.world.lease(cluster.session, &vendors, LEASE_BYTES);
    laid_out_chunk((lease, 0), bytes, shape, &vendors)
}

fn store(cluster: &mut ClusterFixture, level: u32, bytes: u64, data_shards: u32) -> ChunkLocation {
    let row = sent(cluster, level, bytes, data_shards);
    let (place, reply) = cluster.commit_row(row);
    assert_eq!(reply, Reply::Done);
    place
}

#[test]
fn small_chunks_keep_their_parity_and_need_little_space_and_few_seeks() {
    for (data, parity, bytes, percent_max) in [
        (4, 2, 64 * KIB, 230),
        (4, 2, 256 * KIB, 175),
        (8, 4, 64 * KIB, 330),
        (8, 4, 256 * KIB, 230),
    ] {
        let space = total_space(&coded_class(data, parity), bytes);
        assert!(
            space * 100 <= bytes * percent_max,
            "{bytes} bytes take {space} at {data}+{parity}"
        );
    }
    for class in [(2, 1), (3, 1), (4, 2), (8, 4), (14, 2)].map(|(data, parity)| coded_class(data, parity)) {
        for bytes in (48..=512)
            .flat_map(|kib| [kib * KIB, kib * KIB + 1])
            .filter(|bytes| *bytes <= 512 * KIB)
        {
            let shape = class.stripe_shape(bytes).unwrap();
            assert!(shape.data_shards <= 4, "{bytes} bytes get {shape:?}");
            assert_eq!(u32::from(shape.parity_shards), class.parity_shards());
            let longest = disk_space(shape.shard_plaintext_bytes(bytes, 0), class.pieces);
            assert!(
                longest <= share_space(&class, bytes),
                "a reservation must hold {shape:?}"
            );
        }
        let full = class.stripe_shape_at(ERASURE_LEVEL, CHUNK_BYTES_MIN);
        assert_eq!(class.stripe_shape(CHUNK_BYTES_MIN), full);
    }
}

#[test]
fn rejects_short_shards_until_the_upgrade_is_finalized() {
    let mut cluster = cluster_before_the_level();
    let row = sent(&mut cluster, SHORT_SHARDS_LEVEL, 64 * KIB, 4);
    let (_, reply) = cluster.commit_row(row.clone());
    assert!(
        matches!(reply, Reply::Refused(Rejection::Placement(_))),
        "{reply:?}"
    );
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL);
    let (place, reply) = cluster.commit_row(row);
    assert_eq!((reply, cluster.health(place)), (Reply::Done, Health::Full));
    assert!(!cluster.chunk(place).unconverted);
}

#[test]
fn chunks_in_the_earlier_layout_are_accepted_and_not_converted() {
    let mut cluster = cluster_before_the_level();
    let store_all = |cluster: &mut ClusterFixture| {
        [64 * KIB, 160 * KIB, 256 * KIB].map(|bytes| store(cluster, ERASURE_LEVEL, bytes, 4))
    };
    let before = store_all(&mut cluster);
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL);
    let after = store_all(&mut cluster);
    // More data shards do not change the layout of small chunks, but have every chunk evaluated again.
    cluster.change_class(coded_class(6, 2));
    for place in before.into_iter().chain(after) {
        assert_eq!(cluster.health(place), Health::Full);
        assert!(!cluster.chunk(place).unconverted);
    }
}

#[test]
fn converts_to_short_shards_only_once_the_upgrade_is_finalized() {
    let mut cluster = cluster_before_the_level();
    cluster.change_class(ClassRow {
        data_shards: None,
        copies: 3,
        write_quorum: 2,
        ..coded_class(4, 2)
    });
    let place = store(&mut cluster, ERASURE_LEVEL, 256 * KIB, 1);
    cluster.change_class(coded_class(4, 2));
    let old = cluster.chunk(place).row;
    let recode = Recode {
        place,
        from: old.chunk,
        class: cluster.world.class_ref(),
        chunk: sent(&mut cluster, SHORT_SHARDS_LEVEL, 256 * KIB, 4),
        note: ChunkNote::default(),
    };
    let command = SessionCommand::Conversion(Box::new(ConversionCommand::Recode(recode)));
    let reply = cluster.world.submit(cluster.session, command.clone());
    assert!(
        matches!(reply, Reply::Refused(Rejection::Placement(_))),
        "{reply:?}"
    );
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL);
    assert_eq!(cluster.world.submit(cluster.session, command), Reply::Done);
    assert!(!cluster.chunk(place).unconverted);
}

#[test]
fn short_shards_are_rebuilt_and_a_narrowed_stripe_is_queued() {
    let mut cluster = cluster_before_the_level();
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL);
    let narrowed = store(&mut cluster, SHORT_SHARDS_LEVEL, 256 * KIB, 3);
    assert!(cluster.chunk(narrowed).unconverted);
    let place = store(&mut cluster, SHORT_SHARDS_LEVEL, 64 * KIB, 4);
    for (at, health) in [(0, Health::Degraded), (3, Health::Last)] {
        cluster.damage(place, at);
        assert_eq!(cluster.health(place), health);
    }
    cluster.repair_shard(place);
    cluster.repair_shard(place);
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn offers_of_short_shards_count_only_once_the_upgrade_is_finalized() {
    let mut cluster = cluster_before_the_level();
    let place = store(&mut cluster, ERASURE_LEVEL, 64 * KIB, 4);
    cluster.world = restored(&cluster.world, NOW);
    for at in 0..3 {
        cluster.damage(place, at);
    }
    let digest = cluster.chunk(place).row.digest;
    let mut id = converted_id(&digest, StripeShape::new(64 * KIB, 4, 2), 0);
    id.counter += 1;
    assert_eq!(offer(&mut cluster, place, 4, id), (0, false));
    raise_to(&mut cluster.world, SHORT_SHARDS_LEVEL);
    assert_eq!(offer(&mut cluster, place, 4, id), (1, false));
    id.counter += 1;
    assert_eq!(offer(&mut cluster, place, 5, id), (2, true));
}
