//! Tests of the gateway's data path, with every kind of vendor failure injected. Tokio's clock is paused, so
//! waits take no real time.

mod chains;
mod clients;
mod coded_reads;
mod commands;
mod conversions;
mod deleted_reads;
mod downloads;
mod network_links;
mod outcomes;
mod preview;
mod slow_reads;
mod slow_writes;
mod tenants;
mod traffic;
mod vendors;

use crate::support::harness::{Harness, Setup, parts};
use ullage_gateway_core::data::store::Store;
use ullage_gateway_core::error::Error;
use ullage_gateway_core::kek::Kek;
use ullage_gateway_core::limits::BlockSizes;
use ullage_model::limits::{CHUNKS_PER_SLICE, FRAME_BYTES};
use ullage_model::rejection::Rejection;

const CHUNK: u64 = 32 * FRAME_BYTES;

#[tokio::test(start_paused = true)]
async fn bodies_of_all_sizes_round_trip_in_full_and_by_range() {
    let harness = Harness::new(Setup::default()).await;
    let slices = CHUNKS_PER_SLICE as u64 * CHUNK + 5;
    for bytes in [
        0,
        1,
        4096,
        4097,
        FRAME_BYTES,
        CHUNK - 1,
        CHUNK,
        CHUNK + 1,
        3 * CHUNK + 77,
        slices,
    ] {
        let body = harness.body(bytes);
        let stored = harness.put("key", &body).await.unwrap();
        assert_eq!(stored.bytes, bytes);
        assert_eq!(harness.get("key").await.unwrap().unwrap(), body, "{bytes} bytes");
        for (first, length) in [
            (0, 1),
            (bytes / 2, 100_000),
            (bytes.saturating_sub(3), 10),
            (bytes, 5),
        ] {
            let part = harness.get_range("key", first, length).await.unwrap().unwrap();
            let end = first.saturating_add(length).min(bytes);
            assert_eq!(
                part,
                body.slice(first as usize..end as usize),
                "{first}+{length} of {bytes}"
            );
        }
    }
    assert_eq!(harness.get("no such key").await.unwrap(), None);
    assert!(harness.delete("key").await.unwrap());
    assert_eq!(harness.get("key").await.unwrap(), None);
    harness.wait_until_consistent().await;
    assert_eq!(harness.copies_stored(), 0);
}

#[tokio::test(start_paused = true)]
async fn startup_fails_with_wrong_kek() {
    let harness = Harness::new(Setup::default()).await;
    let mut other = parts(&harness.metad, &harness.agents, &Setup::default());
    other.kek = Kek::new(&[8; 32]);
    let wrong = format!("not under {}", other.kek.id());
    let error = Store::start(other).await.unwrap_err();
    assert!(
        matches!(&error, Error::Rejected(Rejection::Invalid(reason)) if reason.contains(&wrong)),
        "{error:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn chunk_takes_one_request_and_long_object_is_streamed() {
    let BlockSizes { short, long, .. } = ullage_gateway_core::limits::READ_BLOCK_BYTES;
    // With two vendors, the first read measures a link that can serve every later object. Unmeasured links
    // get short blocks.
    let harness = Harness::new(Setup {
        vendors: 2,
        ..Setup::default()
    })
    .await;
    for (bytes, first, requests) in [
        (short, short, 1),
        (short + 1, short + 1, 1),
        (long, long, 1),
        (long + 1, short, 2),
    ] {
        let body = harness.body(bytes);
        harness.put("key", &body).await.unwrap();
        let before = harness.agents.reads();
        assert_eq!(harness.get("key").await.unwrap().unwrap(), body);
        assert_eq!(harness.agents.reads() - before, requests, "{bytes} bytes");
        let first_bytes = harness.open_stream("key").await.next().await.unwrap().unwrap();
        assert_eq!(first_bytes.len() as u64, first, "{bytes} bytes");
    }
}
