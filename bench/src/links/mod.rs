//! Measures writes and reads with vendors on emulated Internet links.
//!
//! Each round starts a new cluster in network namespaces, with only the vendors behind emulated links. All
//! clients write one object at the same time. Once every chunk is fully replicated, so that no repair
//! competes for the links, all clients read their objects back at the same time and verify them. Clients do
//! not retry.

pub mod plain_tcp;
pub mod report;
pub mod scenario;

use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use futures::future::join_all;
use ullage_integration::cluster::{AgentPlan, Cluster, MAX_QUEUE_DELAY, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;

use report::Round;
use scenario::Scenario;

const BUCKET: &str = "lines";

/// Runs one round of a scenario, and prints the error of each failed request. Fails if the cluster does not
/// start or the chunks do not become fully replicated.
pub async fn measure(scenario: &Scenario) -> anyhow::Result<Round> {
    let cluster = Cluster::start(plan(scenario)).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let keys: Vec<String> = (0..scenario.clients)
        .map(|client| format!("object-{client}"))
        .collect();
    let content = |key: &str| Content::new(1, key, scenario.object_bytes);
    let timeout = scenario.timeout();

    let started = Instant::now();
    let put = async |key: &str| s3.put(BUCKET, key, Body::Content(content(key))).await.map(drop);
    let written = run_clients(&keys, timeout, put).await;
    let write_time = started.elapsed();
    cluster.admin(0).wait_until_replicated(timeout).await?;

    let sent_before = sent_bytes(&cluster)?;
    let started = Instant::now();
    let get = async |key: &str| s3.check(BUCKET, key, content(key)).await;
    let read = run_clients(&written, timeout, get).await;
    let read_time = started.elapsed();
    // Data from cancelled requests may still be queued on the links, and counts as sent.
    let round_trip = scenario.links.iter().map(|line| line.round_trip).max();
    tokio::time::sleep(MAX_QUEUE_DELAY + round_trip.unwrap_or_default()).await;
    let sent = sent_bytes(&cluster)? - sent_before;

    let read_bytes = read.len() as f64 * scenario.object_bytes as f64;
    let uplinks: Vec<f64> = scenario.uplinks().collect();
    Ok(Round {
        failed_writes: keys.len() - written.len(),
        failed_reads: written.len() - read.len(),
        write_seconds: write_time.as_secs_f64(),
        read_seconds: read_time.as_secs_f64(),
        uplink_share: read_bytes / read_time.as_secs_f64() / uplinks.iter().sum::<f64>(),
        placement_bound: placement_bound(&uplinks, &chunk_holders(&cluster, &written)?),
        sent_per_byte_read: (!read.is_empty()).then(|| sent as f64 / read_bytes),
    })
}

fn plan(scenario: &Scenario) -> Plan {
    let agent = |&line| AgentPlan {
        devices: 1,
        link: Some(line),
        nat: scenario.nat,
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: scenario.links.iter().map(agent).collect(),
        copies: scenario.copies,
        placement: Placement::Namespaces,
        ..Plan::default()
    }
}

/// Sends a request for each key, all at once, and returns the keys whose request succeeded.
async fn run_clients(
    keys: &[String],
    timeout: Duration,
    request: impl AsyncFn(&str) -> anyhow::Result<()>,
) -> Vec<String> {
    let outcomes = join_all(keys.iter().map(|key| tokio::time::timeout(timeout, request(key)))).await;
    let mut succeeded = Vec::new();
    for (key, outcome) in keys.iter().zip(outcomes) {
        match outcome.unwrap_or_else(|_| Err(anyhow!("timed out after {timeout:?}"))) {
            Ok(()) => succeeded.push(key.clone()),
            Err(error) => eprintln!("  {key}: {error:#}"),
        }
    }
    succeeded
}

fn sent_bytes(cluster: &Cluster) -> anyhow::Result<u64> {
    let agents = cluster.agents.iter();
    agents.map(|agent| Ok(agent.host.link_bytes()?.from_vendor)).sum()
}

/// Returns the length of each chunk, and a bit mask of the vendors that hold it.
fn chunk_holders(cluster: &Cluster, keys: &[String]) -> anyhow::Result<Vec<(u64, u32)>> {
    let admin = cluster.admin(0);
    let vendors = admin.vendors()?;
    let mut chunks = Vec::new();
    for key in keys {
        for chunk in admin.fat_show(BUCKET, key)?.chunks {
            let mut holders = 0;
            for copy in &chunk.copies {
                let vendor = vendors.iter().find(|vendor| vendor.vendor == copy.vendor);
                holders |= 1
                    << cluster.agent_named(&vendor.context("a copy is stored on an unknown vendor")?.name)?;
            }
            chunks.push((chunk.length, holders));
        }
    }
    Ok(chunks)
}

/// Returns the largest share of the uplinks that a perfect reader could use. Each set of vendors must send
/// the chunks that have no copy outside the set, and the slowest set determines the total time.
fn placement_bound(uplinks: &[f64], chunks: &[(u64, u32)]) -> f64 {
    if chunks.is_empty() {
        return 0.0;
    }
    let seconds = |set: u32| {
        let confined = chunks.iter().filter(|(_, holders)| holders & !set == 0);
        let members = (0..uplinks.len()).filter(|vendor| set & (1 << vendor) != 0);
        confined.map(|&(bytes, _)| bytes as f64).sum::<f64>()
            / members.map(|vendor| uplinks[vendor]).sum::<f64>()
    };
    let all = (1 << uplinks.len()) - 1;
    seconds(all) / (1..=all).map(seconds).fold(0.0, f64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placement_bound_excludes_uplink_of_vendor_without_copies() {
        let uplinks = [2.0, 1.0, 1.0];
        assert_eq!(placement_bound(&uplinks, &[(8, 0b011), (8, 0b101)]), 1.0);
        assert_eq!(placement_bound(&uplinks, &[(8, 0b110), (8, 0b110)]), 0.5);
    }
}
