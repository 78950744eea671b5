//! Measures the cost of building a snapshot of a large state, and of transferring it to an empty node.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use serde::Serialize;
use ullage_integration::cluster::{Cluster, Node};
use ullage_integration::daemon::ready_deadline;
use ullage_integration::metrics;
use ullage_integration::process::anonymous_bytes;

use super::Service as _;
use super::metad::Metad;

/// The amount of log that the nodes retain. It is small enough that a new node needs a snapshot.
const KEEP_LOG_BYTES: u64 = 16 << 20;
/// The nodes build a snapshot after this many bytes of log.
const SNAPSHOT_AFTER_BYTES: u64 = 64 << 20;
/// The number of snapshots during which commits are observed, and the clients that write meanwhile.
const SNAPSHOTS: usize = 5;
const WRITERS: usize = 64;
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How long to wait for a snapshot after enough log has been written.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// The number of 300-byte objects in the state.
    pub keys: u64,
    /// The size of the snapshot that the new node received.
    pub bytes: f64,
    /// The time that each node took to build its last snapshot while commits continued.
    pub made_seconds: Vec<f64>,
    /// The longest time without a commit, for each of several consecutive snapshots.
    pub pause_seconds: Vec<f64>,
    /// The time from the leader's offer of the snapshot until the new node had installed it.
    pub given_seconds: f64,
    /// The time from starting the new node's process until it was ready.
    pub ready_seconds: f64,
    /// Anonymous memory of each existing node before the new one was started.
    pub memory_before: Vec<u64>,
    /// Peak anonymous memory of each existing node until the new one was ready.
    pub memory_most: Vec<u64>,
    /// Peak anonymous memory of the new node until it was ready.
    pub memory_new: u64,
}

/// Stores `keys` objects on three nodes under `directory`, waits for a snapshot that contains them all, and
/// starts a fourth node. Fails if a node does not start, a commit fails, or no snapshot is built.
pub async fn measure(directory: &Path, keys: u64) -> anyhow::Result<Report> {
    std::fs::create_dir_all(directory).context("cannot create the data directory")?;
    let settings = format!(
        "raft.keep_log_bytes = {KEEP_LOG_BYTES}\nraft.snapshot_after_bytes = {SNAPSHOT_AFTER_BYTES}\n"
    );
    eprintln!("storing {keys} keys …");
    let mut metad = Metad::start_with(directory, &[], settings, keys).await?;
    eprintln!("waiting for {SNAPSHOTS} snapshots of all keys …");
    let (mut made_seconds, mut pause_seconds) = (Vec::new(), Vec::new());
    let observe = async {
        metad.reset_pauses();
        for _ in 0..SNAPSHOTS {
            made_seconds = next_snapshots(metad.cluster()).await?;
            pause_seconds.push(metad.take_longest_pause().as_secs_f64());
        }
        anyhow::Ok(())
    };
    tokio::select! {
        result = observe => result?,
        result = overwrite(&metad, keys) => result?,
    }
    eprintln!("starting a new node …");
    transfer_to_new_node(metad.nodes(), keys, made_seconds, pause_seconds).await
}

/// Overwrites random keys until a commit fails.
async fn overwrite(metad: &Metad, keys: u64) -> anyhow::Result<()> {
    let writer = async |client: usize| -> anyhow::Result<()> {
        loop {
            metad.commit(client, rand::random_range(0..keys.max(1))).await?;
        }
    };
    futures::future::try_join_all((0..WRITERS).map(writer))
        .await
        .map(drop)
}

/// Returns, for each node, the number of snapshots built and their total build time in seconds.
async fn snapshot_totals(cluster: &Cluster) -> anyhow::Result<Vec<(f64, f64)>> {
    let mut all = Vec::new();
    for node in &cluster.metads {
        all.push((
            read_metric(node, "ullage_metad_raft_snapshot_seconds_count").await?,
            read_metric(node, "ullage_metad_raft_snapshot_seconds_sum").await?,
        ));
    }
    Ok(all)
}

pub async fn read_metric(node: &Node, metric: &str) -> anyhow::Result<f64> {
    let page = node.daemon.metrics().await?;
    metrics::sum(&page, metric, "")
        .with_context(|| format!("{} does not export the metric {metric}", node.name))
}

/// Waits until every node has built another snapshot. Returns each node's build time, in seconds.
async fn next_snapshots(cluster: &Cluster) -> anyhow::Result<Vec<f64>> {
    let before = snapshot_totals(cluster).await?;
    let started = Instant::now();
    loop {
        let now = snapshot_totals(cluster).await?;
        let new = || {
            before
                .iter()
                .zip(&now)
                .map(|(old, new)| (new.0 - old.0, new.1 - old.1))
        };
        if new().all(|(count, _)| count >= 1.0) {
            return Ok(new().map(|(count, seconds)| seconds / count).collect());
        }
        ensure!(
            started.elapsed() < ready_deadline() + SNAPSHOT_TIMEOUT,
            "timed out waiting for snapshots: {now:?}"
        );
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Starts an empty node, and samples the memory of all nodes until it is ready.
async fn transfer_to_new_node(
    cluster: &mut Cluster,
    keys: u64,
    made_seconds: Vec<f64>,
    pause_seconds: Vec<f64>,
) -> anyhow::Result<Report> {
    let memory = |nodes: &[Node]| -> anyhow::Result<Vec<u64>> {
        nodes
            .iter()
            .map(|node| anonymous_bytes(node.daemon.pid()?))
            .collect()
    };
    let new = cluster.add_metad()?;
    let memory_before = memory(&cluster.metads[..new])?;
    let started = Instant::now();
    cluster.metads[new].spawn()?;
    let mut peak = [memory_before.clone(), vec![0]].concat();
    let (old, added) = cluster.metads.split_at_mut(new);
    let Some(node) = added.first_mut() else {
        bail!("the new node is missing from the cluster")
    };
    let pid = node.daemon.pid()?;
    {
        let mut ready = std::pin::pin!(node.wait_ready(ready_deadline()));
        loop {
            tokio::select! {
                ready = &mut ready => break ready?,
                () = tokio::time::sleep(MEMORY_POLL_INTERVAL) => {
                    let now = [memory(old)?, vec![anonymous_bytes(pid)?]].concat();
                    for (peak, now) in peak.iter_mut().zip(now) {
                        *peak = now.max(*peak);
                    }
                }
            }
        }
    }
    let ready_seconds = started.elapsed().as_secs_f64();
    let bytes = read_metric(node, "ullage_metad_raft_snapshot_received_bytes_total").await?;
    let installed = read_metric(node, "ullage_metad_raft_snapshot_received_seconds_count").await?;
    ensure!(
        installed >= 1.0,
        "the new node caught up from the log instead of a snapshot"
    );
    let given_seconds =
        read_metric(node, "ullage_metad_raft_snapshot_received_seconds_sum").await? / installed;
    let memory_new = peak.pop().unwrap_or_default();
    Ok(Report {
        keys,
        bytes,
        made_seconds,
        pause_seconds,
        given_seconds,
        ready_seconds,
        memory_before,
        memory_most: peak,
        memory_new,
    })
}

impl Report {
    #[must_use]
    pub fn text(&self) -> String {
        let mb = |bytes: &[u64]| {
            let all: Vec<String> = bytes
                .iter()
                .map(|bytes| format!("{:.0}", *bytes as f64 / 1e6))
                .collect();
            format!("{} MB", all.join(", "))
        };
        let build_times: Vec<String> = self
            .made_seconds
            .iter()
            .map(|seconds| format!("{seconds:.2} s"))
            .collect();
        format!(
            "{} keys, snapshot size {:.0} MB\nbuild time on each node, with commits running: \
             {}\nlongest time without a commit, for each snapshot: {:.3?} s\n\
             transferred to a new node and installed in {:.2} s; the node was ready {:.2} s after it \
             started\nanonymous memory of the existing nodes: {} before, peak {}; peak of the new node: \
             {}",
            self.keys,
            self.bytes / 1e6,
            build_times.join(", "),
            self.pause_seconds,
            self.given_seconds,
            self.ready_seconds,
            mb(&self.memory_before),
            mb(&self.memory_most),
            mb(&[self.memory_new]),
        )
    }
}
