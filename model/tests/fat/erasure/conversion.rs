//! Conversion between whole copies and shards: its queue, its claim, and the command that replaces a layout.

use super::{BYTES, EIGHT_VENDORS, refused, shape};
use crate::fixture::{ClusterFixture, raise_to};
use crate::support::stripes::coded_class;
use crate::support::{STANDARD, class};
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::chunks;
use ullage_model::fat::conversion::{self, ConversionCommand, Recode};
use ullage_model::fat::query::{self, DeletionPermit};
use ullage_model::fat::rows::{ChunkLocation, ChunkNote, Health, MoveReason};
use ullage_model::ids::{Digest, SessionId};
use ullage_model::levels::ERASURE_LEVEL;
use ullage_model::limits::CONVERSION_CLAIM_MS;
use ullage_model::rejection::ChunkReason;
use ullage_model::reply::Reply;
use ullage_model::units::disk_space;

const SIX: [usize; 6] = [0, 1, 2, 3, 4, 5];

/// Returns a cluster with a 4+2 class, and a chunk that still has whole copies on the first three vendors.
fn unconverted() -> (ClusterFixture, ChunkLocation) {
    let mut cluster = ClusterFixture::at_erasure_level(class(3, 0), &EIGHT_VENDORS);
    let place = cluster.store_as(None, &[0, 1, 2]);
    assert_eq!(queue(&cluster), []);
    cluster.change_class(coded_class(4, 2));
    assert_eq!(queue(&cluster), [place]);
    (cluster, place)
}

fn queue(cluster: &ClusterFixture) -> Vec<ChunkLocation> {
    let page = conversion::page(&cluster.world.rows, None, 100).unwrap();
    page.chunks.into_iter().map(|chunk| chunk.place).collect()
}

/// Stores the chunk in its class's layout on the vendors `at`, and returns the command that commits it.
fn prepare(cluster: &mut ClusterFixture, place: ChunkLocation, at: &[usize]) -> Recode {
    let class = query::class(&cluster.world.rows, STANDARD).unwrap().unwrap();
    Recode {
        place,
        from: cluster.chunk(place).row.chunk,
        class: cluster.world.class_ref(),
        chunk: cluster.sent_chunk(class.stripe_shape(BYTES), at),
        note: ChunkNote::default(),
    }
}

fn commit(cluster: &mut ClusterFixture, recode: Recode) -> Reply {
    let command = SessionCommand::Conversion(Box::new(ConversionCommand::Recode(recode)));
    cluster.world.submit(cluster.session, command)
}

fn convert(cluster: &mut ClusterFixture, place: ChunkLocation, at: &[usize]) {
    let recode = prepare(cluster, place, at);
    assert_eq!(commit(cluster, recode), Reply::Done);
    assert_eq!(
        (cluster.health(place), queue(cluster)),
        (Health::Full, Vec::new())
    );
}

fn claim(cluster: &mut ClusterFixture, session: SessionId) -> Reply {
    let claim = ConversionCommand::Claim {
        failure: String::new(),
    };
    cluster
        .world
        .submit(session, SessionCommand::Conversion(Box::new(claim)))
}

#[test]
pub fn old_copies_are_deleted_under_their_old_ids() {
    let (mut cluster, place) = unconverted();
    let old = cluster.copy(place, 0);
    convert(&mut cluster, place, &SIX);
    let (vendor, row) = (cluster.vendors[0], cluster.chunk(place).row);
    let orders =
        query::deletion_orders_from(&cluster.world.rows, vendor, None, &DeletionPermit::ALL, 10).unwrap();
    assert_eq!(Vec::from_iter(orders.iter().map(|(_, copy)| *copy)), [old]);
    assert!(row.find(vendor, old).unwrap().is_superseded());
    assert_eq!(cluster.used_and_deleting().1, 3 * disk_space(BYTES, 1));

    cluster.acknowledge_all_deletions();
    assert_eq!(cluster.chunk(place).row.copies, row.copies[..6]);
    assert_eq!(cluster.health(place), Health::Full);
}

#[test]
fn converts_in_both_directions_before_anything_is_deleted() {
    let (mut cluster, place) = unconverted();
    let digest = cluster.chunk(place).row.digest;
    convert(&mut cluster, place, &SIX);
    cluster.change_class(coded_class(2, 2));
    convert(&mut cluster, place, &[3, 2, 1, 0]);
    assert_eq!(cluster.chunk(place).row.shape(), shape(2, 2));
    cluster.change_class(class(3, 0));
    convert(&mut cluster, place, &[0, 1, 2]);
    let row = cluster.chunk(place).row;
    assert_eq!(
        (row.shape(), row.digest, row.copies.len()),
        (None, digest, 3 + 6 + 4 + 3)
    );
    cluster.acknowledge_all_deletions();
    assert_eq!(cluster.used_and_deleting(), (3 * disk_space(BYTES, 1), 0));
}

#[test]
pub fn rejects_a_layout_that_is_incomplete() {
    let (mut cluster, place) = unconverted();
    let write_quorum_only = prepare(&mut cluster, place, &SIX[..5]);
    assert!(matches!(
        commit(&mut cluster, write_quorum_only),
        Reply::Refused(_)
    ));
    let mut fewer_data_shards = prepare(&mut cluster, place, &SIX);
    fewer_data_shards.chunk = cluster.sent_chunk(shape(2, 2), &SIX[..4]);
    assert!(matches!(
        commit(&mut cluster, fewer_data_shards),
        Reply::Refused(_)
    ));
    let on_lost_vendor = prepare(&mut cluster, place, &SIX);
    cluster.declare_lost(5);
    assert!(matches!(commit(&mut cluster, on_lost_vendor), Reply::Refused(_)));
    assert_eq!(
        (cluster.health(place), queue(&cluster)),
        (Health::Full, vec![place])
    );
}

#[test]
pub fn rejects_a_conversion_of_other_bytes() {
    let (mut cluster, place) = unconverted();
    let valid = prepare(&mut cluster, place, &SIX);
    let defects: [fn(&mut Recode); 3] = [
        |recode| recode.chunk.digest = Digest([1; 32]),
        |recode| recode.chunk.plaintext_bytes -= 1,
        |recode| recode.from.counter += 1,
    ];
    for defect in defects {
        let mut recode = valid.clone();
        defect(&mut recode);
        let outdated = refused(ChunkReason::ConversionOutdated { chunk: recode.from });
        assert_eq!(commit(&mut cluster, recode), outdated);
    }
    assert_eq!(commit(&mut cluster, valid), Reply::Done);
}

#[test]
fn a_conversion_loses_against_a_class_change_another_conversion_and_deletion() {
    let rivals: [fn(&mut ClusterFixture, ChunkLocation); 3] = [
        |cluster, _| cluster.change_class(class(3, 0)),
        |cluster, place| convert(cluster, place, &SIX),
        ClusterFixture::release_blob,
    ];
    for rival in rivals {
        let (mut cluster, place) = unconverted();
        let recode = prepare(&mut cluster, place, &SIX);
        rival(&mut cluster, place);
        assert!(matches!(commit(&mut cluster, recode), Reply::Refused(_)));
        assert_eq!(queue(&cluster), []);
    }
}

#[test]
fn a_move_of_the_old_layout_is_rejected_after_the_conversion() {
    let (mut cluster, place) = unconverted();
    let source = (cluster.copy(place, 0), cluster.vendors[0]);
    let add = cluster.add_copy_command(place, source, cluster.vendors[7], MoveReason::Repair);
    convert(&mut cluster, place, &SIX);
    assert!(matches!(
        cluster.world.decide(&Command::AddCopy(add)),
        Reply::Refused(_)
    ));
}

#[test]
fn a_chunk_is_repaired_in_its_old_layout_while_it_waits() {
    let (mut cluster, place) = unconverted();
    cluster.declare_lost(0);
    assert!(cluster.replicate(place).is_some());
    assert_eq!(
        (cluster.health(place), queue(&cluster)),
        (Health::Full, vec![place])
    );
    convert(&mut cluster, place, &[1, 2, 3, 4, 5, 6]);
    cluster.change_class(class(2, 0));
    cluster.declare_lost(1);
    assert_eq!(cluster.repair_shard(place), 0);
    assert_eq!(
        (cluster.health(place), queue(&cluster)),
        (Health::Full, vec![place])
    );
}

#[test]
fn a_chunk_with_both_layouts_on_a_revoked_vendor_is_collected() {
    let (mut cluster, place) = unconverted();
    convert(&mut cluster, place, &SIX);
    cluster.declare_lost(0);
    let vendor = cluster.vendors[0];
    assert_eq!(
        cluster.world.decide(&Command::RevokeVendor { vendor }),
        Reply::Done
    );
    cluster.run_scans();
    assert_eq!(cluster.health(place), Health::Degraded);
    cluster.release_blob(place);
    cluster.acknowledge_all_deletions();
    assert_eq!(chunks::get(&cluster.world.rows, place).unwrap(), None);
    assert_eq!(cluster.used_and_deleting(), (0, 0));
}

#[test]
fn the_claim_passes_on_when_it_expires_or_its_session_ends() {
    let (mut cluster, _) = unconverted();
    let (granted, denied) = (Reply::Progress { more: true }, Reply::Progress { more: false });
    let (first, second) = (cluster.world.session(), cluster.world.session());
    assert_eq!(claim(&mut cluster, first), granted);
    for expected in [&denied, &denied, &denied, &denied, &denied, &granted] {
        cluster.world.advance_time(CONVERSION_CLAIM_MS / 6);
        for session in [first, second] {
            let renew = Command::RenewSession {
                session,
                acknowledged_below: 0,
                observed_index: cluster.world.index,
            };
            assert_eq!(cluster.world.decide(&renew), Reply::Done);
        }
        assert_eq!(&claim(&mut cluster, second), expected);
    }
    assert_eq!(claim(&mut cluster, first), denied);
    assert_eq!(
        cluster.world.decide(&Command::EndSession { session: second }),
        Reply::Done
    );
    assert_eq!(claim(&mut cluster, first), granted);
}

#[test]
fn rejects_a_claim_before_the_upgrade_is_finalized() {
    let mut cluster = ClusterFixture::new(class(1, 0), &[]);
    raise_to(&mut cluster.world, ERASURE_LEVEL - 1);
    let session = cluster.session;
    assert!(matches!(claim(&mut cluster, session), Reply::Refused(_)));
}
