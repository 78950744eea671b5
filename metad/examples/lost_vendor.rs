//! Measures how long it takes to queue all chunks of a lost vendor for re-replication, how much memory the
//! node needs for it, and how it affects client latency.
//!
//! `cargo build --release --workspace --locked --example lost_vendor && target/release/examples/lost_vendor
//! [CHUNKS] [DIRECTORY]`
//!
//! Stores CHUNKS chunks (default 10^6), each with a copy on both of two vendors. The data is kept in a
//! temporary directory under DIRECTORY.

#![allow(clippy::unwrap_used, reason = "a measurement fails by panicking")]

#[allow(dead_code, reason = "this program uses only some of the helpers")]
#[path = "../tests/metad/fakes/mod.rs"]
mod fakes;

use fakes::{Gateway, Node, Vendor};
use std::error::Error;
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_metad::config::MetadConfig;
use ullage_model::command::Command;
use ullage_model::limits::FRAME_BYTES;
use ullage_model::reply::Reply;

const CHUNKS_PER_OBJECT: usize = 100_000;
const CAPACITY: u64 = 1 << 42;
const HOUR_MS: u64 = 3_600_000;

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let chunks: usize = arguments.next().map_or(Ok(1_000_000), |text| text.parse())?;
    let parent = arguments
        .next()
        .unwrap_or_else(|| std::env::temp_dir().display().to_string());
    let data_dir = tempfile::tempdir_in(parent)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(data_dir.path(), chunks))
}

async fn measure(data_dir: &Path, chunks: usize) -> Result<(), Box<dyn Error>> {
    let node = Node::start_with(data_dir, |config| {
        let defaults = MetadConfig::new(data_dir.to_path_buf());
        // The vendors must not be marked stale or dead for missing heartbeats while the chunks are stored.
        (config.stale_ms, config.dead_ms, config.tick_ms) = (HOUR_MS, HOUR_MS, defaults.tick_ms);
    })
    .await;
    let vendors = [
        Vendor::register(&node, "lost", CAPACITY).await,
        Vendor::register(&node, "left", CAPACITY).await,
    ];
    for vendor in &vendors {
        vendor.heartbeat(&node).await;
    }
    let gateway = Gateway::open(&node).await;
    let both = [&*vendors[0], &*vendors[1]];
    let mut stored = 0;
    while stored < chunks {
        let count = CHUNKS_PER_OBJECT.min(chunks - stored);
        gateway
            .put_large(&node, &format!("object-{stored}"), (count, FRAME_BYTES), &both)
            .await;
        vendors[1].heartbeat(&node).await;
        stored += count;
    }
    vendors
        .iter()
        .for_each(|vendor| vendor.stored_copies.lock().clear());
    let p99_before = put_latency_p99(&node, &gateway, async || Ok(false)).await?;
    let (memory, began) = (resident_mib(), Instant::now());
    let lost = Command::RevokeVendor {
        vendor: vendors[0].id,
    };
    assert_eq!(node.metad.operate(lost).await, Ok(Reply::Done));
    let queued = async || {
        vendors[1].heartbeat(&node).await;
        let repair_status = node.metad.repair_status().await?;
        let chunks = repair_status.chunks.ok_or_else(|| {
            ullage_protocol::metad::MetadError::Unavailable("chunk counts are not available".to_owned())
        })?;
        Ok((chunks.last + chunks.degraded) < stored as u64)
    };
    let p99_during = put_latency_p99(&node, &gateway, queued).await?;
    println!(
        "{stored} chunks queued in {:.1} s; memory {memory} MiB before, {} MiB after; p99 commit latency {:.1} ms before, {:.1} ms during",
        began.elapsed().as_secs_f64(),
        resident_mib(),
        p99_before.as_secs_f64() * 1e3,
        p99_during.as_secs_f64() * 1e3,
    );
    Ok(())
}

/// Stores small objects sequentially, for at least three seconds and until `more` returns false. Returns the
/// 99th percentile of their latencies.
async fn put_latency_p99(
    node: &Node,
    gateway: &Gateway,
    mut more: impl AsyncFnMut() -> Result<bool, ullage_protocol::metad::MetadError>,
) -> Result<Duration, Box<dyn Error>> {
    let (began, mut last_check) = (Instant::now(), Instant::now());
    let mut took = Vec::new();
    loop {
        let one = Instant::now();
        let key = format!("small-{}", took.len());
        let reply = gateway.put_inline(node, &key).await;
        reply.map_err(|error| format!("{error:?}"))?;
        took.push(one.elapsed());
        if last_check.elapsed() < Duration::from_millis(200) {
            continue;
        }
        last_check = Instant::now();
        gateway
            .renew(node, 0)
            .await
            .map_err(|error| format!("{error:?}"))?;
        let more = more().await.map_err(|error| format!("{error:?}"))?;
        if !more && began.elapsed() > Duration::from_secs(3) {
            break;
        }
    }
    took.sort();
    Ok(took[took.len() * 99 / 100])
}

/// Returns the anonymous resident memory of this process.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok())
        .map_or(0, |kib| kib / 1024)
}
