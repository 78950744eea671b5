//! Measures the cost of commits, listing pages and snapshots at 10^5, 10^6, … objects. At the largest size,
//! it also measures deleting a tenth of the objects, a restart, and lifecycle rules.
//!
//! `cargo build --release --workspace --locked --example scale && target/release/examples/scale [OBJECTS]
//! [DIRECTORY]`
//!
//! Stores up to OBJECTS objects (default 10^6) in a temporary directory under DIRECTORY. Each object is 100
//! bytes long and is stored inline in the FAT. Keys are written in random order. 10^7 objects take about 15
//! minutes and 10 GB.

#[allow(dead_code, reason = "this program uses only some of the helpers")]
#[path = "../../tests/metad/fakes/mod.rs"]
mod fakes;
mod lifecycle;
mod usage;

use fakes::{Gateway, Node};
use futures::future::try_join_all;
use std::error::Error;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use ullage_model::namespace::lookup::ListRequest;
use ullage_model::query::{Query, QueryResponse};
use ullage_model::reply::Reply;

/// The same allocator as in the `ullage` binary.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Number of concurrent commits.
const CLIENTS: usize = 256;
/// Commits between two session renewals, about as many as on a busy gateway.
const ROUND: usize = 15 * CLIENTS;
const FIRST_SIZE: u64 = 100_000;
/// Number of listing pages that are timed at each size.
const PAGES: u64 = 200;
const KEYS_PER_PAGE: usize = 1000;

#[derive(Clone, Copy, Debug)]
enum Work {
    Put,
    Delete,
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut arguments = std::env::args().skip(1);
    let objects: u64 = arguments.next().map_or(Ok(1_000_000), |text| text.parse())?;
    let parent = arguments
        .next()
        .unwrap_or_else(|| std::env::temp_dir().display().to_string());
    let data_dir = tempfile::tempdir_in(parent)?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(measure(data_dir.path(), objects))
}

async fn measure(data_dir: &Path, objects: u64) -> Result<(), Box<dyn Error>> {
    if objects < FIRST_SIZE {
        return Err(format!("OBJECTS must be at least {FIRST_SIZE}").into());
    }
    let node = start(data_dir).await;
    let gateway = Gateway::open(&node).await;
    println!(
        "objects | commits/s | CPU per commit | of which compaction | page of {KEYS_PER_PAGE} keys: median | max | snapshot | memory | disk"
    );
    let (mut stored, mut size) = (0, FIRST_SIZE);
    while stored < objects {
        // Measure the entire second half. A compaction takes seconds, so a short run would include either a
        // whole one or none.
        let half = stored.max(size / 2);
        commit(&node, &gateway, Work::Put, stored..half).await?;
        print_row(data_dir, &node, &gateway, Work::Put, half..size).await?;
        (stored, size) = (size, objects.min(size * 10));
    }
    print_row(
        data_dir,
        &node,
        &gateway,
        Work::Delete,
        stored - stored / 10..stored,
    )
    .await?;

    let began = Instant::now();
    node.metad.shutdown().await;
    let stopped = began.elapsed();
    let node = start(data_dir).await;
    let gateway = Gateway::open(&node).await;
    println!(
        "\nstopped in {stopped:.2?}; first commit {:.2?} after the restart",
        began.elapsed() - stopped
    );
    lifecycle::measure(data_dir, node, &gateway).await
}

/// Starts a node with the same memory budget as `ullage metad`.
async fn start(data_dir: &Path) -> Node {
    Node::start_with(data_dir, |config| {
        *config = config.clone().for_dedicated_process()
    })
    .await
}

/// Applies `work` to the objects with the given serial numbers, and prints one row of the results table.
async fn print_row(
    data_dir: &Path,
    node: &Node,
    gateway: &Gateway,
    work: Work,
    serials: Range<u64>,
) -> Result<(), Box<dyn Error>> {
    let (began, cpu, compacting) = (Instant::now(), usage::cpu_time()?, usage::compaction_time()?);
    let before = snapshots(node)?;
    commit(node, gateway, work, serials.clone()).await?;
    let commits = u32::try_from(serials.end - serials.start)?;
    let rate = f64::from(commits) / began.elapsed().as_secs_f64();
    let cpu = (usage::cpu_time()? - cpu) / commits;
    let compacting = (usage::compaction_time()? - compacting) / commits;
    let after = snapshots(node)?;
    let snapshot = (after.1 - before.1).checked_div(after.0 - before.0);
    let pages = pages(node, gateway).await?;
    println!(
        "{work:?} {serials:?} | {rate:.0} | {cpu:.1?} | {compacting:.1?} | {:.2?} | {:.2?} | {} | {} MiB | {} MiB",
        pages[pages.len() / 2],
        pages[pages.len() - 1],
        snapshot.map_or("none".to_owned(), |mean| format!("{mean:.0?}")),
        usage::resident_mib()?,
        usage::disk_bytes(data_dir)? >> 20,
    );
    Ok(())
}

/// Returns the number of snapshots that the node has taken, and their total duration.
fn snapshots(node: &Node) -> Result<(u32, Duration), Box<dyn Error>> {
    let families = node.registry.gather();
    let family = families
        .iter()
        .find(|it| it.name().ends_with("raft_snapshot_seconds"));
    let metric = family.and_then(|it| it.get_metric().first());
    let times = metric
        .ok_or("the metric raft_snapshot_seconds is missing")?
        .get_histogram();
    Ok((
        times.get_sample_count().try_into()?,
        Duration::from_secs_f64(times.get_sample_sum()),
    ))
}

/// Returns the key of an object. Consecutive serial numbers are scattered evenly over the key space.
fn key(serial: u64) -> String {
    // The SplitMix64 finalizer is a bijection, so keys never collide.
    let mut mixed = serial.wrapping_mul(0x9e37_79b9_7f4a_7c15);
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    format!("{:016x}/an-object-of-ordinary-name", mixed ^ (mixed >> 31))
}

async fn commit(
    node: &Node,
    gateway: &Gateway,
    work: Work,
    serials: Range<u64>,
) -> Result<(), Box<dyn Error>> {
    for first in serials.clone().step_by(ROUND) {
        let end = serials.end.min(first + ROUND as u64);
        let clients = (0..CLIENTS as u64).map(|client| async move {
            for key in (first + client..end).step_by(CLIENTS).map(key) {
                let reply = match work {
                    Work::Put => gateway.put_inline(node, &key).await,
                    Work::Delete => gateway.submit(node, gateway.deletion(&key)).await,
                };
                if !matches!(
                    reply,
                    Ok(Reply::Stored { .. } | Reply::Deleted { existed: true, .. })
                ) {
                    return Err(format!("{work:?} {key}: {reply:?}"));
                }
            }
            Ok(())
        });
        try_join_all(clients).await?;
        let renewed = gateway.renew(node, 0).await;
        renewed.map_err(|error| format!("{error:?}"))?;
    }
    Ok(())
}

/// Lists pages from across the bucket and returns their latencies in ascending order.
async fn pages(node: &Node, gateway: &Gateway) -> Result<Vec<Duration>, Box<dyn Error>> {
    let mut took = Vec::new();
    for page in 0..PAGES {
        let request = ListRequest {
            bucket: gateway.bucket.bucket,
            prefix: String::new(),
            delimiter: String::new(),
            after: Some(key(page)),
            limit: KEYS_PER_PAGE,
        };
        let began = Instant::now();
        let response = node.query(Query::List(request)).await;
        took.push(began.elapsed());
        let QueryResponse::List(page) = response else {
            return Err("unexpected response to a list query".into());
        };
        drop(page);
        // Keep the session alive, however slow the listing is.
        gateway
            .renew(node, 0)
            .await
            .map_err(|error| format!("{error:?}"))?;
    }
    took.sort();
    Ok(took)
}
