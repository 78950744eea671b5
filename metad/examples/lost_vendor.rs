//! Measures how long it takes until all chunks of a lost vendor are queued for another copy, what that costs the node,
//! and what clients notice of it.
//!
//! `cargo build --release --workspace --locked --example lost_vendor && target/release/examples/lost_vendor [CHUNKS]
//! [DIRECTORY]`: CHUNKS (default 10^6) with a copy at each of two vendors, in a directory that is made below DIRECTORY
//! and removed.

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
    let home = tempfile::tempdir_in(parent)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(home.path(), chunks))
}

async fn measure(home: &Path, chunks: usize) -> Result<(), Box<dyn Error>> {
    let node = Node::start_with(home, |config| {
        let usual = MetadConfig::new(home.to_path_buf());
        // Their silence while chunks are stored means nothing.
        (config.stale_ms, config.dead_ms, config.tick_ms) = (HOUR_MS, HOUR_MS, usual.tick_ms);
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
            .put_long(&node, &format!("object-{stored}"), (count, FRAME_BYTES), &both)
            .await;
        vendors[1].heartbeat(&node).await;
        stored += count;
    }
    vendors
        .iter()
        .for_each(|vendor| vendor.held.lock().unwrap().clear());
    let quiet = commits(&node, &gateway, async || Ok(false)).await?;
    let (memory, began) = (resident_mib(), Instant::now());
    let lost = Command::RevokeVendor {
        vendor: vendors[0].id,
    };
    assert_eq!(node.metad.operate(lost).await, Ok(Reply::Done));
    let queued = async || {
        vendors[1].heartbeat(&node).await;
        let upkeep = node.metad.repair_status().await?;
        let chunks = upkeep.chunks.ok_or_else(|| {
            ullage_protocol::metad::MetadError::Unavailable("chunks are not counted".to_owned())
        })?;
        Ok((chunks.last + chunks.degraded) < stored as u64)
    };
    let meanwhile = commits(&node, &gateway, queued).await?;
    println!(
        "{stored} chunks queued in {:.1} s; memory {memory} MiB before, {} MiB after; p99 of a commit {:.1} ms before, \
         {:.1} ms meanwhile",
        began.elapsed().as_secs_f64(),
        resident_mib(),
        quiet.as_secs_f64() * 1e3,
        meanwhile.as_secs_f64() * 1e3,
    );
    Ok(())
}

/// Stores small objects one after the other, for three seconds at least and as long as `more` says; the 99th percentile of how
/// long each took.
async fn commits(
    node: &Node,
    gateway: &Gateway,
    mut more: impl AsyncFnMut() -> Result<bool, ullage_protocol::metad::MetadError>,
) -> Result<Duration, Box<dyn Error>> {
    let (began, mut looked) = (Instant::now(), Instant::now());
    let mut took = Vec::new();
    loop {
        let one = Instant::now();
        let key = format!("small-{}", took.len());
        let reply = gateway.put_inline(node, &key).await;
        reply.map_err(|error| format!("{error:?}"))?;
        took.push(one.elapsed());
        if looked.elapsed() < Duration::from_millis(200) {
            continue;
        }
        looked = Instant::now();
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

/// Anonymous resident memory of this process.
fn resident_mib() -> u64 {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok())
        .map_or(0, |kib| kib / 1024)
}
