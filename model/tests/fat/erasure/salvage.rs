//! After a restore, the FAT notes the quarantined copies that conversions have made of lost chunks.

use super::{EIGHT_VENDORS, shape};
use crate::epochs::{NOW, restored};
use crate::fixture::ClusterFixture;
use crate::support::stripes::laid_out_chunk;
use crate::support::{HDD, class};
use ullage_model::command::Command;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::rows::{ChunkLocation, Health, SalvageSource, StripeShape};
use ullage_model::fat::salvage::{converted_id, offered_layouts};
use ullage_model::ids::{ChunkId, CopyId, Digest, LeaseId, VendorId};
use ullage_model::levels::{ERASURE_LEVEL, SHORT_SHARDS_LEVEL};
use ullage_model::limits::{COPIES_MAX, FRAME_BYTES, SALVAGE_SOURCES_PER_VENDOR};
use ullage_model::reply::Reply;

/// Returns a restored cluster with a chunk whose only copy is on the first vendor.
fn restored_cluster() -> (ClusterFixture, ChunkLocation) {
    let mut cluster = ClusterFixture::at_erasure_level(class(1, 0), &EIGHT_VENDORS);
    let place = cluster.store_as(None, &[0]);
    cluster.world = restored(&cluster.world, NOW);
    (cluster, place)
}

fn shard_id(digest: &Digest, data_shards: u32, attempt: u32, shard: u32) -> ChunkId {
    let mut id = converted_id(digest, shape(data_shards, 1), attempt);
    id.counter += 1 + shard;
    id
}

/// Returns the number of noted copies after the offer, and whether the chunk is queued for a gateway.
pub(super) fn offer(
    cluster: &mut ClusterFixture,
    place: ChunkLocation,
    at: usize,
    chunk: ChunkId,
) -> (usize, bool) {
    let row = cluster.chunk(place).row;
    let lease = row.copies[0].lease;
    let offered = vec![OfferedCopy {
        place,
        copy: CopyId { chunk, lease },
        digest: row.digest,
        device_class: HDD.to_owned(),
        pieces: 1,
    }];
    let vendor = cluster.vendors[at];
    assert_eq!(
        cluster.world.decide(&Command::AdoptCopies { vendor, offered }),
        Reply::Done
    );
    let stored = cluster.chunk(place);
    (stored.salvage.len(), stored.unconverted)
}

#[test]
fn queues_a_lost_chunk_once_enough_distinct_shards_of_one_layout_are_offered() {
    let (mut cluster, place) = restored_cluster();
    let row = cluster.chunk(place).row;
    let id = |data_shards, attempt, shard| shard_id(&row.digest, data_shards, attempt, shard);
    assert_eq!(
        offer(&mut cluster, place, 1, id(2, 0, 0)),
        (0, false),
        "the chunk is not lost"
    );
    cluster.damage(place, 0);
    for (case, at, id, expected) in [
        (
            "another chunk",
            1,
            shard_id(&Digest::of(b"other"), 2, 0, 0),
            (0, false),
        ),
        ("no such shard", 1, id(2, 0, COPIES_MAX), (0, false)),
        ("the first shard", 1, id(2, 0, 0), (1, false)),
        ("the same from another attempt", 1, id(2, 1, 0), (1, false)),
        ("the same on another vendor", 2, id(2, 0, 0), (2, false)),
        ("another layout", 3, id(3, 0, 1), (3, false)),
        ("a second shard", 4, id(2, 1, 2), (4, true)),
    ] {
        assert_eq!(offer(&mut cluster, place, at, id), expected, "{case}");
        assert_eq!(cluster.health(place), Health::Lost);
    }
    assert_eq!(
        offer(&mut cluster, place, 5, row.chunk),
        (0, false),
        "an original copy is adopted"
    );
}

#[test]
fn one_vendor_cannot_crowd_out_the_offers_of_others() {
    let (mut cluster, place) = restored_cluster();
    cluster.damage(place, 0);
    let digest = cluster.chunk(place).row.digest;
    for data_shards in 2..6 {
        for shard in 0..COPIES_MAX {
            offer(&mut cluster, place, 1, shard_id(&digest, data_shards, 0, shard));
        }
    }
    let (noted, _) = offer(&mut cluster, place, 2, converted_id(&digest, None, 0));
    assert_eq!(noted, SALVAGE_SOURCES_PER_VENDOR + 1);
}

#[test]
fn converted_ids_give_back_the_geometry_of_every_layout() {
    let vendors: Vec<VendorId> = (0..COPIES_MAX.into()).map(VendorId).collect();
    let lengths = (1..300).map(|frames| frames * FRAME_BYTES - 1);
    for (bytes, level) in lengths.flat_map(|bytes| [(bytes, ERASURE_LEVEL), (bytes, SHORT_SHARDS_LEVEL)]) {
        for data_shards in 1..COPIES_MAX {
            let shape = StripeShape::at_level(level, bytes, data_shards, COPIES_MAX - data_shards);
            let count = shape.map_or(1, |shape| shape.shards().into());
            let mut row = laid_out_chunk((LeaseId(1), 0), bytes, shape, &vendors[..count]);
            row.chunk = converted_id(&row.digest, shape, u32::MAX);
            let sources = row.copies.iter().map(|copy| SalvageSource {
                vendor: copy.vendor,
                copy: row.copy_id(copy),
                digest: row.digest,
                device_class: HDD.to_owned(),
            });
            let found = offered_layouts(&row, &sources.collect::<Vec<_>>()).remove(0);
            let geometry = |shape: StripeShape| (shape.data_shards, shape.shard_frames);
            assert_eq!(found.shape.map(geometry), shape.map(geometry));
            assert!(
                found
                    .sources
                    .iter()
                    .map(|(shard, _)| usize::from(*shard))
                    .eq(0..count)
            );
        }
    }
}
