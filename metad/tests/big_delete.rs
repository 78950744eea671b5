//! Deletes an object with a very large number of chunks. Every log entry must stay small, other clients must
//! not be slowed down, and rows that were already collected or deleted must not be scanned again.
//!
//! This is a separate program because it compares latencies before and during the deletion. Other tests
//! running alongside it would distort both measurements.

#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

#[allow(dead_code, reason = "this program uses only some of the helpers")]
#[path = "metad/fakes/mod.rs"]
mod fakes;

use fakes::{Gateway, Node, Vendor, eventually};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use ullage_model::limits::{COMMAND_BYTES_MAX, COPIES_PER_BATCH, FRAME_BYTES};
use ullage_model::reply::Reply;
use ullage_model::store::{Column, Direction, KeyRange, Read};

/// Enough for about 200 garbage collection steps and 50 heartbeat replies to each vendor.
const CHUNKS: usize = 25_000;
/// Small enough for a single blob to have `CHUNKS` chunks, so that they all become garbage at the same log
/// index.
const CHUNK_BYTES: u64 = FRAME_BYTES;

/// Stores small objects sequentially until `stop` is set, and returns their latencies.
async fn put_small_objects(node: &Node, gateway: &Gateway, name: &str, stop: &AtomicBool) -> Vec<Duration> {
    let mut took = Vec::new();
    while !stop.load(Ordering::SeqCst) {
        // Keep the session alive, however long the deletion takes.
        if took.len() % 16 == 15 {
            gateway.renew(node, u64::MAX).await.unwrap();
        }
        let began = Instant::now();
        let reply = gateway.put_inline(node, &format!("{name} {}", took.len())).await;
        assert!(matches!(reply, Ok(Reply::Stored { .. })), "{reply:?}");
        took.push(began.elapsed());
    }
    took
}

fn print_percentiles(what: &str, mut took: Vec<Duration>) -> (Duration, Duration) {
    took.sort();
    let (p50, p99) = (took[took.len() / 2], took[took.len() * 99 / 100]);
    println!("{what}: {} samples, p50 {p50:?}, p99 {p99:?}", took.len());
    (p50, p99)
}

/// Sends heartbeats until the vendor has deleted all its copies and reported the deletions. Returns the
/// latency of each heartbeat.
async fn delete_all_copies(node: &Node, vendor: &Vendor) -> Vec<Duration> {
    let mut took = Vec::new();
    let deadline = Instant::now() + Duration::from_secs(300);
    while !vendor.stored_copies.lock().is_empty() || !vendor.outcomes.lock().is_empty() {
        let began = Instant::now();
        vendor.heartbeat(node).await;
        took.push(began.elapsed());
        assert!(Instant::now() < deadline, "the vendor still has copies");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    took
}

fn assert_entry_size_is_bounded(node: &Node) {
    let families = node.registry.gather();
    let family = families
        .iter()
        .find(|family| family.name() == "ullage_metad_raft_entry_bytes")
        .expect("the metric should be registered");
    let histogram = family.get_metric()[0].get_histogram();
    let bounded = histogram
        .get_bucket()
        .iter()
        .filter(|bucket| bucket.upper_bound() <= COMMAND_BYTES_MAX as f64)
        .map(|bucket| bucket.cumulative_count())
        .max();
    assert_eq!(bounded, Some(histogram.get_sample_count()));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleting_object_with_many_chunks_does_not_stall_other_writes() {
    let data_dir = TempDir::new().unwrap();
    let node = Node::start_with(data_dir.path(), |config| config.tick_ms = 1000).await;
    let vendors = [
        Vendor::register(&node, "a", 1 << 40).await,
        Vendor::register(&node, "b", 1 << 40).await,
    ];
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let gateway = Gateway::open(&node).await;
    let began = Instant::now();
    let both = [&*vendors[0], &*vendors[1]];
    gateway
        .put_large(&node, "big", (CHUNKS, CHUNK_BYTES), &both)
        .await;
    println!("stored in {:?}", began.elapsed());

    let stop = AtomicBool::new(false);
    let pause = async {
        tokio::time::sleep(Duration::from_secs(3)).await;
        stop.store(true, Ordering::SeqCst);
    };
    let (before, ()) = tokio::join!(put_small_objects(&node, &gateway, "before", &stop), pause);
    let before = print_percentiles("small PUTs before the deletion", before);

    let began = Instant::now();
    gateway.delete(&node, "big").await;
    println!("deleted in {:?}", began.elapsed());
    gateway.renew(&node, u64::MAX).await.unwrap();
    stop.store(false, Ordering::SeqCst);
    let drained = async {
        eventually("the garbage queue is empty", async || {
            node.metad.status().unwrap().garbage_backlog == 0
        })
        .await;
        println!("garbage queue emptied in {:?}", began.elapsed());
        let (a, b) = tokio::join!(
            delete_all_copies(&node, &vendors[0]),
            delete_all_copies(&node, &vendors[1])
        );
        println!("copies deleted in {:?}", began.elapsed());
        stop.store(true, Ordering::SeqCst);
        [a, b].concat()
    };
    let (during, reports) = tokio::join!(put_small_objects(&node, &gateway, "during", &stop), drained);
    let during = print_percentiles("small PUTs during the deletion", during);
    print_percentiles("vendor heartbeats", reports.clone());
    // Each vendor's heartbeats are in order. The last ones would be slow if they had to scan past the
    // deletion orders that earlier ones acknowledged.
    let (early, late) = (reports[..20].to_vec(), reports[reports.len() - 20..].to_vec());
    print_percentiles("first heartbeats", early);
    print_percentiles("last heartbeats", late);
    assert!(
        during.1 < before.1 * 20 + Duration::from_millis(250),
        "garbage collection delays other writes: {during:?} during, {before:?} before"
    );
    assert!(reports.len() >= 2 * CHUNKS / COPIES_PER_BATCH);
    assert_entry_size_is_bounded(&node);
    for vendor in &vendors {
        let space = node.space(vendor.id).await;
        assert_eq!((space.used, space.deleting), (0, 0));
    }
    node.stop(data_dir.path()).await;
    let rows = fakes::rows(data_dir.path());
    for column in [
        Column::Chunks,
        Column::Copies,
        Column::DeletionOrders,
        Column::GarbageQueue,
    ] {
        rows.scan(column, &KeyRange::all(), Direction::Forward, &mut |key, _| {
            panic!("{column:?} still has {key:?}")
        })
        .unwrap();
    }
}
