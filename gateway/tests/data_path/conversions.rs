//! Tests of conversions whose sources are missing or wrong, including those that recover a lost chunk from
//! quarantined shards.

use super::CHUNK;
use super::coded_reads::{Coded, holder, set_class};
use bytes::Bytes;
use std::time::Duration;
use tokio::time::sleep;
use ullage_model::command::Command;
use ullage_model::fat::adopt::OfferedCopy;
use ullage_model::fat::damage::DamagedCopy;
use ullage_model::fat::rows::ChunkRow;
use ullage_model::fat::{conversion, query, salvage};
use ullage_model::ids::{Digest, Epoch};
use ullage_model::limits::FRAME_BYTES;

const BYTES: u64 = CHUNK - FRAME_BYTES - 1;

/// Returns whether the chunk gets a new layout within ten minutes. If so, it must have the right bytes.
async fn is_converted(coded: &Coded, old: &ChunkRow) -> bool {
    for _ in 0..600 {
        sleep(Duration::from_secs(1)).await;
        if coded.row().await.chunk != old.chunk {
            coded.reader(&[]).await.read(0, BYTES).await;
            coded.writer.metad.check_invariants();
            return true;
        }
    }
    false
}

#[tokio::test(start_paused = true)]
async fn converts_around_two_wrong_shards_but_not_three() {
    for (wrong, expected) in [(&[3, 4][..], true), (&[0, 1, 2], false)] {
        let coded = Coded::new(BYTES).await;
        let row = coded.row().await;
        for shard in wrong {
            coded.writer.agents.damage_all(holder(&row, *shard));
        }
        set_class(&coded.writer, None).await;
        assert_eq!(is_converted(&coded, &row).await, expected, "{wrong:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn converts_only_from_an_intact_whole_copy() {
    for (wrong, expected) in [(2, true), (3, false)] {
        let mut coded = Coded::new(BYTES).await;
        set_class(&coded.writer, None).await;
        coded.replace(BYTES).await;
        let row = coded.row().await;
        for copy in &row.copies[..wrong] {
            coded.writer.agents.damage_all(copy.vendor);
        }
        set_class(&coded.writer, Some(2)).await;
        assert_eq!(is_converted(&coded, &row).await, expected, "{wrong}");
    }
}

/// Starts a new epoch in which the chunk's shards are lost, and their vendors offer them under the ids of a
/// conversion. The first `liars` offer other bytes with a matching digest, also as every unused parity shard.
async fn lose_and_offer(coded: &Coded, row: &ChunkRow, liars: usize) {
    let (metad, agents) = (&coded.writer.metad, &coded.writer.agents);
    let above = Epoch::of(row.copies[0].lease.0);
    metad.apply(&Command::RaiseEpoch { above }).await;
    let converted = ChunkRow {
        chunk: salvage::converted_id(&row.digest, row.shape(), 7),
        ..row.clone()
    };
    let mut offers = Vec::new();
    for (number, shard) in row.copies.iter().enumerate() {
        let (vendor, copy) = (shard.vendor, row.copy_id(shard));
        let mut bytes = agents.take_copy(vendor, copy);
        if number < liars {
            bytes = Bytes::from_iter(bytes.iter().map(|byte| !byte));
        }
        let place = metad.read(|rows| query::copy_place(rows, vendor, copy));
        let (place, mut offered) = (place.unwrap().unwrap(), Vec::new());
        let unused = (6..16).filter(|_| number < liars);
        for offered_as in shard.shard().into_iter().chain(unused) {
            let mut copy = converted.copy_id(shard);
            copy.chunk.counter = converted.chunk.counter + 1 + u32::from(offered_as);
            agents.insert_copy(vendor, copy, bytes.clone());
            offered.push(OfferedCopy {
                place,
                copy,
                digest: Digest::of(&bytes),
                device_class: shard.device_class.clone(),
                pieces: shard.pieces,
            });
        }
        offers.push(Command::AdoptCopies { vendor, offered });
        let copies = vec![DamagedCopy { copy, lost: true }];
        metad.apply(&Command::ReportDamaged { vendor, copies }).await;
    }
    for offer in &offers {
        metad.apply(offer).await;
    }
}

#[tokio::test(start_paused = true)]
async fn recovers_a_lost_chunk_although_two_vendors_offer_false_shards() {
    for bytes in [BYTES, 8 * FRAME_BYTES] {
        let coded = Coded::new(bytes).await;
        let row = coded.row().await;
        lose_and_offer(&coded, &row, 2).await;
        assert!(is_converted(&coded, &row).await, "{bytes} bytes");
    }
}

#[tokio::test(start_paused = true)]
async fn reports_a_lost_chunk_for_which_too_few_true_shards_are_offered() {
    let coded = Coded::new(BYTES).await;
    let row = coded.row().await;
    lose_and_offer(&coded, &row, 3).await;
    assert!(!is_converted(&coded, &row).await);
    let failure = coded
        .writer
        .metad
        .read(|rows| conversion::state(rows))
        .unwrap()
        .failure;
    assert!(failure.contains("do not match its digest"), "{failure}");
}
