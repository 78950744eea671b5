//! Shards that a rebuilder decodes along with its own and forwards. Each is committed by a separate command.

use super::{refused, shape};
use crate::fixture::{ClusterFixture, raise_to};
use crate::ledgers::{DAY, settle};
use crate::support::stripes::coded_class;
use ullage_model::command::Command;
use ullage_model::fat::keys;
use ullage_model::fat::moves::Need;
use ullage_model::fat::rows::{ChunkLocation, Health, OpenPeriodRow, Selection, VendorState};
use ullage_model::ids::{CopyId, VendorId};
use ullage_model::levels::FORWARDED_SHARDS_LEVEL;
use ullage_model::rejection::ChunkReason;
use ullage_model::reply::Reply;
use ullage_model::step::ReadRows as _;
use ullage_model::store::Column;
use ullage_model::units::stored_bytes;

/// Returns a chunk that has its data shards on vendors 0 to 3, and has lost the vendors of all its parity shards.
fn without_parity(parity: u32, zones: &[&str]) -> (ClusterFixture, ChunkLocation) {
    let mut cluster = ClusterFixture::at_erasure_level(coded_class(4, parity), zones);
    raise_to(&mut cluster.world, FORWARDED_SHARDS_LEVEL);
    settle(&mut cluster.world, DAY);
    let holders: Vec<usize> = (0..4 + parity as usize).collect();
    let place = cluster.store_as(shape(4, parity), &holders);
    for &at in &holders[4..] {
        cluster.declare_lost(at);
    }
    (cluster, place)
}

/// Commits shard 4 on vendor `to`, and returns it as the source of forwarded shards.
fn rebuild(cluster: &mut ClusterFixture, place: ChunkLocation, to: usize) -> (CopyId, VendorId) {
    let (source, rebuilder) = ((cluster.copy(place, 0), cluster.vendors[0]), cluster.vendors[to]);
    let command = Command::AddRebuiltShard {
        add: cluster.add_shard_command(place, 4, source, rebuilder),
        selection: Selection::default(),
        other_sources: cluster.vendors[1..4].to_vec(),
    };
    assert_eq!(cluster.world.decide(&command), Reply::Done);
    (cluster.copy(place, to), rebuilder)
}

fn forward(
    cluster: &mut ClusterFixture,
    place: ChunkLocation,
    source: (CopyId, VendorId),
    shard: u8,
    to: usize,
) -> Command {
    let target = cluster.vendors[to];
    Command::AddRebuiltShard {
        add: cluster.add_shard_command(place, shard, source, target),
        selection: Selection::default(),
        other_sources: vec![source.1],
    }
}

/// Returns the bytes that each vendor has sent and received, according to its ledger.
fn moved_bytes(cluster: &ClusterFixture) -> Vec<(u64, u64)> {
    let of_vendor = |vendor: &VendorId| {
        let key = keys::open_period(*vendor);
        let period: Option<OpenPeriodRow> = cluster.world.rows.row(Column::Vendors, &key).unwrap();
        let tallies = period.into_iter().flat_map(|period| period.tallies);
        tallies.fold((0_u64, 0_u64), |sum, it| {
            (sum.0 + it.moved_out_bytes, sum.1 + it.moved_in_bytes)
        })
    };
    cluster.vendors.iter().map(of_vendor).collect()
}

#[test]
fn ledgers_count_each_committed_transfer_once_and_repair_adds_the_rest() {
    for committed in [vec![], vec![5_u8], vec![6], vec![6, 5]] {
        let (mut cluster, place) = without_parity(3, &[""; 10]);
        let row = cluster.chunk(place).row;
        let bytes = |shard: u8| stored_bytes(row.contents_of(Some(shard)).plaintext_bytes);
        let source = rebuild(&mut cluster, place, 7);
        let mut expected = [(0_u64, 0_u64); 10];
        for shard in 0..4_u8 {
            expected[usize::from(shard)].0 = bytes(shard);
            expected[7].1 += bytes(shard);
        }
        for &shard in &committed {
            let to = usize::from(shard) + 3;
            let command = forward(&mut cluster, place, source, shard, to);
            assert_eq!(cluster.world.decide(&command), Reply::Done);
            cluster.world.rejected(&command);
            expected[7].0 += bytes(shard);
            expected[to].1 = bytes(shard);
        }
        assert_eq!(moved_bytes(&cluster), expected, "with shards {committed:?}");
        for missing in (5..7_u8).filter(|shard| !committed.contains(shard)) {
            assert_eq!(cluster.health(place), Health::Degraded);
            assert_eq!(cluster.repair_shard(place), missing);
        }
        assert_eq!(
            (cluster.health(place), cluster.need(place)),
            (Health::Full, Need::Nothing)
        );
    }
}

#[test]
fn forwarded_shard_needs_a_committed_source_and_follows_the_placement_rules() {
    let (mut cluster, place) = without_parity(2, &["a", "a", "b", "b", "c", "c", "c", "c", "a"]);
    let before = cluster.world.clone();
    let source = rebuild(&mut cluster, place, 6);
    let rebuilt = std::mem::replace(&mut cluster.world, before);
    let early = forward(&mut cluster, place, source, 5, 7);
    assert_eq!(
        cluster.world.decide(&early),
        refused(ChunkReason::SourceUnusable { copy: source.0 })
    );

    for (to, health) in [(7, Health::Full), (8, Health::Misplaced)] {
        cluster.world = rebuilt.clone();
        let command = forward(&mut cluster, place, source, 5, to);
        assert_eq!(cluster.world.decide(&command), Reply::Done);
        assert_eq!(cluster.health(place), health);
    }

    cluster.world = rebuilt;
    // Vendors 6 and 0 already have a shard, shard 4 is the source itself, and there is no shard 6.
    for (shard, to) in [(5, 6), (5, 0), (4, 7), (6, 7)] {
        let command = forward(&mut cluster, place, source, shard, to);
        cluster.world.rejected(&command);
    }
    let late = forward(&mut cluster, place, source, 5, 7);
    cluster.set_vendor_state(7, VendorState::Dead);
    cluster.world.rejected(&late);
}
