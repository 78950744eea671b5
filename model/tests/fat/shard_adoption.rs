//! After a restore, the FAT adopts quarantined shards of erasure-coded chunks. Audits apply to single shards.

use crate::epochs::{NOW, restored};
use crate::fixture::{ClusterFixture, LEASE_BYTES, raise_to};
use crate::support::{HDD, blob, chunk, class};
use ullage_model::admin::AdminCommand;
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::command::{Command, SessionCommand};
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::rows::{
    AuditOutcome, ChunkLocation, ClassRow, CopyKind, ErasureCode, Health, Stripe, StripeShape,
};
use ullage_model::fat::{query, salvage};
use ullage_model::ids::{ChunkId, CopyId, Digest};
use ullage_model::limits::FRAME_BYTES;
use ullage_model::reply::Reply;

const BYTES: u64 = 5 * FRAME_BYTES + 7;

/// Returns five vendors, and `chunks` chunks of 2+1 shards that are stored on the first three.
fn fixture(chunks: u64) -> (ClusterFixture, Vec<ChunkLocation>) {
    let mut fixture = ClusterFixture::new(class(3, 0), &[""; 5]);
    raise_to(&mut fixture.world, FORMAT_LEVEL);
    let coded = ClassRow {
        data_shards: Some(2),
        write_quorum: 3,
        ..class(3, 0)
    };
    let set_class = SessionCommand::Admin(Box::new(AdminCommand::SetClass(Box::new(coded))));
    assert_eq!(fixture.world.submit(fixture.session, set_class), Reply::Done);
    fixture.run_scans();
    let store = |number| {
        let vendors = &fixture.vendors[..3];
        let lease = fixture.world.lease(fixture.session, vendors, LEASE_BYTES);
        let mut row = chunk(lease, 0, BYTES, vendors);
        row.stripe = Some(Box::new(Stripe {
            code: ErasureCode::CauchyGf256,
            shape: StripeShape::new(BYTES, 2, 1).unwrap(),
            digests: (0..3).map(|shard| Digest::of(&[shard])).collect(),
        }));
        for (copy, shard) in row.copies.iter_mut().zip(0..) {
            copy.kind = CopyKind::Shard(shard);
        }
        let blob = blob(fixture.session, number);
        let slice = fixture.world.slice(blob, 0, vec![row]);
        assert_eq!(fixture.world.submit(fixture.session, slice), Reply::Done);
        ChunkLocation { blob, index: 0 }
    };
    let places = (0..chunks).map(store).collect();
    (fixture, places)
}

fn offer_of(fixture: &ClusterFixture, place: ChunkLocation, shard: u8) -> OfferedCopy {
    let row = fixture.chunk(place).row;
    let contents = row.contents_of(Some(shard));
    OfferedCopy {
        place,
        copy: CopyId {
            chunk: contents.chunk,
            lease: row.chunk.lease,
        },
        digest: contents.digest,
        device_class: HDD.to_owned(),
        pieces: 1,
    }
}

fn adopt(fixture: &mut ClusterFixture, at: usize, offer: OfferedCopy) {
    let (vendor, offered) = (fixture.vendors[at], vec![offer]);
    assert_eq!(
        fixture.world.decide(&Command::AdoptCopies { vendor, offered }),
        Reply::Done
    );
}

#[test]
fn adopts_only_missing_shards_with_the_recorded_digest() {
    let (mut fixture, places) = fixture(1);
    let place = places[0];
    fixture.world = restored(&fixture.world, NOW);
    fixture.damage(place, 1);
    fixture.damage(place, 2);
    assert_eq!(fixture.health(place), Health::Lost);

    let [present, short, parity] = [0, 1, 2].map(|shard| offer_of(&fixture, place, shard));
    let before = fixture.chunk(place).row;
    let with_digest = |digest| OfferedCopy {
        digest,
        ..short.clone()
    };
    for offer in [present, with_digest(parity.digest), with_digest(before.digest)] {
        adopt(&mut fixture, 3, offer);
        assert_eq!(fixture.chunk(place).row, before);
    }

    // A vendor can replace its own damaged shard with another.
    adopt(&mut fixture, 1, parity);
    assert_eq!(fixture.health(place), Health::Last);
    // It cannot hold two shards of one chunk.
    adopt(&mut fixture, 1, short.clone());
    assert_eq!(fixture.health(place), Health::Last);
    adopt(&mut fixture, 3, short.clone());
    assert_eq!(fixture.health(place), Health::Full);
    let row = fixture.chunk(place).row;
    assert_eq!(row.find(fixture.vendors[3], short.copy).unwrap().shard(), Some(1));
}

#[test]
fn lists_missing_shards_in_bounded_pages() {
    let (mut fixture, places) = fixture(3);
    let mut expected: Vec<ChunkId> = Vec::new();
    for place in places {
        for shard in [0, 2] {
            fixture.damage(place, shard.into());
            expected.push(offer_of(&fixture, place, shard).copy.chunk);
        }
        expected.push(salvage::wildcard_id(&fixture.chunk(place).row.digest));
    }
    let (mut listed, mut after) = (Vec::new(), None);
    loop {
        let (page, next) =
            query::under_replicated(&fixture.world.rows, fixture.vendors[3], after, 3).unwrap();
        assert!(page.len() <= 3, "{page:?}");
        listed.extend(page.iter().map(|entry| entry.chunk));
        after = next;
        if after.is_none() {
            break;
        }
    }
    assert_eq!(listed, expected);
}

#[test]
fn failed_audit_damages_only_the_audited_shard() {
    let (mut fixture, places) = fixture(1);
    let command = Command::NoteAudit {
        vendor: fixture.vendors[2],
        copy: fixture.copy(places[0], 2),
        outcome: AuditOutcome::Wrong,
    };
    assert_eq!(fixture.world.decide(&command), Reply::Done);
    let copies = fixture.chunk(places[0]).row.copies.into_iter();
    let readable: Vec<_> = copies
        .filter(|copy| copy.state.is_readable())
        .map(|copy| copy.shard())
        .collect();
    assert_eq!(readable, [Some(0), Some(1)]);
}
