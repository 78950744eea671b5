//! The health of stripes, and how their shards are rebuilt, moved and dropped.

use super::{EIGHT_VENDORS, refused, shape};
use crate::fixture::ClusterFixture;
use crate::support::stripes::coded_class;
use ullage_model::command::Command;
use ullage_model::fat::moves::{self, Need, Obstacle};
use ullage_model::fat::rows::{ChunkLocation, Health, Selection, VendorState};
use ullage_model::rejection::ChunkReason;
use ullage_model::reply::Reply;

const IN_ORDER: [(u8, usize); 6] = [(0, 0), (1, 1), (2, 2), (3, 3), (4, 4), (5, 5)];

/// Returns a cluster with a 4+2 chunk whose shard `i` is on vendor `i`.
fn stored(zones: &[&str]) -> (ClusterFixture, ChunkLocation) {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, 2), zones);
    let place = cluster.store_as(shape(4, 2), &[0, 1, 2, 3, 4, 5]);
    (cluster, place)
}

fn drop_shard(cluster: &mut ClusterFixture, place: ChunkLocation, at: usize) -> Reply {
    let (copy, vendor) = (cluster.copy(place, at), cluster.vendors[at]);
    cluster.world.decide(&Command::DropCopy { place, copy, vendor })
}

#[test]
fn every_loss_pattern_has_the_right_health_and_is_repaired_if_possible() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    let complete = cluster.world.clone();
    for pattern in 0..64_usize {
        cluster.world = complete.clone();
        let lost: Vec<u8> = (0..6_u8).filter(|shard| pattern >> *shard & 1 == 1).collect();
        for &shard in &lost {
            match shard % 2 {
                0 => cluster.damage(place, shard.into()),
                _ => cluster.declare_lost(shard.into()),
            }
        }
        let expected = [Health::Full, Health::Degraded, Health::Last, Health::Lost][lost.len().min(3)];
        assert_eq!(cluster.health(place), expected, "without shards {lost:?}");
        if expected == Health::Lost {
            assert_eq!(cluster.need(place), Need::Blocked(Obstacle::TooFewShards));
            continue;
        }
        let rebuilt: Vec<u8> = lost.iter().map(|_| cluster.repair_shard(place)).collect();
        assert_eq!(rebuilt, lost);
        assert_eq!(
            (cluster.health(place), cluster.need(place)),
            (Health::Full, Need::Nothing)
        );
        assert_eq!(cluster.shard_holders(place).len(), 6);
    }
}

#[test]
fn a_rebuild_reads_distinct_shards_and_prefers_healthy_vendors() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    cluster.declare_lost(2);
    cluster.set_vendor_state(0, VendorState::Stale);
    let expected = Need::Rebuild {
        shard: 2,
        sources: [1, 3, 4, 5, 0]
            .map(|at| (cluster.copy(place, at), cluster.vendors[at]))
            .to_vec(),
        targets: cluster.vendors[6..].to_vec(),
    };
    assert_eq!(cluster.need(place), expected);
    cluster.set_vendor_state(0, VendorState::Dead);
    cluster.set_vendor_state(1, VendorState::Dead);
    assert_eq!(cluster.need(place), Need::Blocked(Obstacle::TooFewShards));
}

#[test]
pub fn two_copies_of_one_shard_count_once() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    // Neither copy is surplus while both vendors are draining.
    let add = cluster.add_shard_command(
        place,
        0,
        (cluster.copy(place, 0), cluster.vendors[0]),
        cluster.vendors[6],
    );
    cluster.start_drain(0, false);
    cluster.start_drain(6, false);
    assert_eq!(cluster.world.decide(&Command::AddCopy(add)), Reply::Done);
    assert_eq!(cluster.shard_holders(place)[..2], [(0, 0), (0, 6)]);
    for (at, health) in [(1, Health::Degraded), (2, Health::Last), (3, Health::Lost)] {
        cluster.declare_lost(at);
        assert_eq!(cluster.health(place), health);
    }
}

#[test]
pub fn a_draining_vendor_keeps_its_shard_until_that_shard_has_been_copied() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    cluster.start_drain(3, false);
    assert_eq!(cluster.shard_holders(place), IN_ORDER);
    let Need::Copy { sources, shard, .. } = cluster.need(place) else {
        panic!("a readable shard is copied, not rebuilt")
    };
    assert_eq!(
        (sources, shard),
        (vec![(cluster.copy(place, 3), cluster.vendors[3])], Some(3))
    );
    cluster.repair_shard(place);
    assert_eq!(cluster.shard_holders(place)[3], (3, 6));
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn a_missing_shard_is_rebuilt_before_a_draining_one_is_copied() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    cluster.start_drain(0, false);
    cluster.declare_lost(5);
    assert_eq!([cluster.repair_shard(place), cluster.repair_shard(place)], [5, 0]);
}

#[test]
fn a_returning_vendor_keeps_a_shard_that_was_not_rebuilt() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    cluster.declare_lost(0);
    cluster.declare_lost(1);
    assert_eq!(cluster.repair_shard(place), 0);
    cluster.bring_back(0);
    cluster.bring_back(1);
    assert_eq!(cluster.shard_holders(place)[..2], [(0, 6), (1, 1)]);
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn a_copy_on_an_offline_vendor_does_not_replace_a_readable_shard() {
    // Vendor 6 is in a crowded zone, so the placement alone would favour the copy on vendor 5.
    let (mut cluster, place) = stored(&["a", "a", "b", "b", "c", "c", "a"]);
    let add = cluster.add_shard_command(
        place,
        5,
        (cluster.copy(place, 5), cluster.vendors[5]),
        cluster.vendors[6],
    );
    cluster.set_vendor_state(5, VendorState::Dead);
    assert_eq!(cluster.world.decide(&Command::AddCopy(add)), Reply::Done);
    assert!(cluster.shard_holders(place).contains(&(5, 6)));
}

#[test]
fn repair_exceeds_the_zone_limit_only_until_another_zone_has_a_vendor() {
    let (mut cluster, place) = stored(&["a", "a", "b", "b", "c", "c", "a"]);
    cluster.declare_lost(5);
    cluster.repair_shard(place);
    assert_eq!(
        (cluster.shard_holders(place)[5], cluster.health(place)),
        ((5, 6), Health::Misplaced)
    );
    assert!(matches!(cluster.need(place), Need::Blocked(Obstacle::Limit(_))));
    cluster.bring_back(5);
    cluster.acknowledge_all_deletions();
    cluster.repair_shard(place);
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn a_damaged_shard_is_dropped_only_if_it_can_be_rebuilt() {
    let (mut cluster, place) = stored(&[""; 6]);
    for at in [0, 1] {
        cluster.damage(place, at);
    }
    cluster.declare_lost(2);
    assert!(matches!(drop_shard(&mut cluster, place, 0), Reply::Refused(_)));
    cluster.bring_back(2);
    assert!(
        matches!(drop_shard(&mut cluster, place, 3), Reply::Refused(_)),
        "a good shard was dropped"
    );
    for at in [0, 1] {
        let (copy, vendor) = (cluster.copy(place, at), cluster.vendors[at]);
        assert_eq!(cluster.need(place), Need::DropCopy { copy, vendor });
        assert_eq!(drop_shard(&mut cluster, place, at), Reply::Done);
        cluster.acknowledge_all_deletions();
        cluster.repair_shard(place);
    }
    assert_eq!(cluster.shard_holders(place), IN_ORDER);
}

#[test]
fn a_forced_drain_keeps_the_write_quorum_of_shards() {
    let (mut cluster, place) = stored(&[""; 6]);
    cluster.start_drain(0, true);
    assert_eq!(drop_shard(&mut cluster, place, 0), Reply::Done);
    cluster.start_drain(1, true);
    assert!(matches!(cluster.need(place), Need::Blocked(_)));
    assert!(matches!(drop_shard(&mut cluster, place, 1), Reply::Refused(_)));
}

#[test]
fn a_vendor_is_indispensable_if_the_other_shards_are_too_few() {
    let (mut cluster, _) = stored(&EIGHT_VENDORS);
    for (offline, sole) in [(1, 0), (2, 1)] {
        cluster.set_vendor_state(offline, VendorState::Dead);
        let found = moves::sole_copies(&cluster.world.rows, cluster.vendors[0], None).unwrap();
        assert_eq!(found, (sole, None));
    }
}

#[test]
fn rejects_a_shard_that_cannot_have_come_from_its_sources() {
    let (mut cluster, place) = stored(&EIGHT_VENDORS);
    cluster.declare_lost(5);
    let (source, to) = ((cluster.copy(place, 0), cluster.vendors[0]), cluster.vendors[6]);
    let other_sources = cluster.vendors[1..4].to_vec();
    let rebuilt = |add| Command::AddRebuiltShard {
        add,
        selection: Selection::default(),
        other_sources: other_sources.clone(),
    };
    let mismatch = refused(ChunkReason::Shards {
        chunk: cluster.chunk(place).row.chunk,
    });
    for command in [
        Command::AddCopy(cluster.add_shard_command(place, 5, source, to)),
        rebuilt(cluster.add_shard_command(place, 0, source, to)),
        rebuilt(cluster.add_shard_command(place, 6, source, to)),
    ] {
        assert_eq!(cluster.world.decide(&command), mismatch, "{command:?}");
    }
    let second_on_vendor = rebuilt(cluster.add_shard_command(place, 5, source, cluster.vendors[4]));
    assert!(matches!(
        cluster.world.decide(&second_on_vendor),
        Reply::Refused(_)
    ));
    let late = rebuilt(cluster.add_shard_command(place, 5, source, to));
    cluster.release_blob(place);
    assert!(matches!(cluster.world.decide(&late), Reply::Refused(_)));
}
