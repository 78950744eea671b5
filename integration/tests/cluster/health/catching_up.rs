//! Metadata nodes that catch up through a slow or large snapshot transfer.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_integration::clients::{find, skip};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, seed, settle};
use ullage_model::health::Code;

use super::drill::{Drill, Row};
use super::{BUCKET, plan, put, row};

const BEHIND: Row = row(Code::MetadataNodeBehind, "UllageHealthFinding");
const SETTINGS: &str =
    "metadata_memory = '512MiB'\nraft.keep_log_bytes = 16000\nraft.snapshot_after_bytes = 32000";
/// Small enough to be stored inline, so that it adds to the log and to the snapshot.
const OBJECT_BYTES: u64 = 4000;
const OBJECTS: usize = 500;

async fn metric(node: &Node, name: &str) -> anyhow::Result<f64> {
    let page = node.daemon.metrics().await?;
    metrics::sum(&page, &format!("ullage_metad_raft_{name}"), "").with_context(|| format!("no metric {name}"))
}

async fn write(cluster: &Cluster, number: usize) -> anyhow::Result<()> {
    let key = (number % OBJECTS).to_string();
    put(
        Some(Fault::Kill),
        cluster,
        &key,
        Content::new(1, &key, OBJECT_BYTES),
    )
    .await
}

fn is_skipped(test: &str) -> bool {
    let is_missing = find("strace").is_none();
    if is_missing {
        skip(test, "strace is not installed");
    }
    is_missing
}

/// Starts `node` under strace. `path` is the value of the last option.
fn start_traced(node: &mut Node, options: &str, path: &Path) -> anyhow::Result<()> {
    let strace = find("strace").context("strace is not installed")?;
    let options = format!("-D -f -qq --seccomp-bpf {options}");
    node.wrapper = vec![strace.display().to_string()];
    node.wrapper.extend(options.split(' ').map(str::to_owned));
    node.wrapper.push(path.display().to_string());
    node.spawn()
}

/// Starts `node` so that the last step of every snapshot transfer takes twelve seconds.
fn start_with_slow_transfers(node: &mut Node) -> anyhow::Result<()> {
    let options = "-o /dev/null -e trace=/^rename -e inject=/^rename:delay_enter=12s -P";
    start_traced(node, options, &node.data().join("state/incoming"))
}

/// Writing back gigabytes at once would block the syncs of every other process on the disk.
#[tokio::test(flavor = "multi_thread")]
async fn snapshot_is_synced_while_it_arrives() -> anyhow::Result<()> {
    if is_skipped("snapshot_is_synced_while_it_arrives") {
        return Ok(());
    }
    let mut cluster = Cluster::start(Plan {
        metad_settings: "raft.keep_log_bytes = 16000\nraft.snapshot_after_bytes = '8MiB'".to_owned(),
        // Inline objects may take 1/64 of a vendor that holds a backup, and the usual vendors are too small for these.
        agents: vec![AgentPlan::default(); 2],
        ..plan(1, 2)
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let keys: Vec<String> = (0..2200).map(|number| number.to_string()).collect();
    futures::stream::iter(&keys)
        .map(Ok)
        .try_for_each_concurrent(32, |key| {
            put(None, &cluster, key, Content::new(1, key, OBJECT_BYTES))
        })
        .await?;
    settle::until(settle::deadline(), async || {
        ensure!(
            metric(&cluster.metads[0], "log_bytes").await? < 8e6,
            "the log has not been purged"
        );
        Ok(())
    })
    .await?;

    let learner = cluster.add_metad()?;
    let learner = &mut cluster.metads[learner];
    let trace = learner.directory.join("trace");
    start_traced(learner, "-y -s 0 -e trace=pwrite64,fsync,fdatasync -o", &trace)?;
    settle::until(settle::deadline(), async || {
        ensure!(metric(learner, "snapshot_received_seconds_count").await? > 0.0);
        Ok(())
    })
    .await?;

    let trace = std::fs::read_to_string(trace)?;
    let (mut total, mut unsynced) = (0, BTreeMap::<&str, u64>::new());
    for (call, rest) in trace
        .lines()
        .filter_map(|line| line.split_once("/state/incoming/"))
    {
        let (file, arguments) = rest.split_once('>').context("no file name")?;
        if call.contains("pwrite64") {
            let bytes: u64 = arguments.split(", ").nth(2).context("no length")?.parse()?;
            total += bytes;
            *unsynced.entry(file).or_default() += bytes;
            ensure!(
                unsynced.values().sum::<u64>() < 5 << 20,
                "too much unsynced data: {unsynced:?}"
            );
        } else {
            unsynced.remove(file);
        }
    }
    ensure!(total > 6 << 20, "only {total} bytes were traced");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_nodes_are_reported_and_catch_up_under_write_load() -> anyhow::Result<()> {
    if is_skipped("slow_nodes_are_reported_and_catch_up_under_write_load") {
        return Ok(());
    }
    let mut cluster = Cluster::start(Plan {
        metad_settings: SETTINGS.to_owned(),
        ..plan(3, 2)
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let mut drill = Drill::begin(&cluster).await?;
    let voter = (cluster.wait_for_leader(0).await? + 1) % 3;
    cluster.metads[voter].kill()?;
    futures::stream::iter(0..OBJECTS)
        .map(Ok)
        .try_for_each_concurrent(16, |number| write(&cluster, number))
        .await?;
    settle::until(settle::deadline(), async || {
        let bytes = metric(&cluster.metads[cluster.leader(0)?], "log_bytes").await?;
        ensure!(
            bytes < 100_000.0,
            "{bytes} bytes of log are held for an offline node"
        );
        Ok(())
    })
    .await?;

    let learner = cluster.add_metad()?;
    for node in [voter, learner] {
        start_with_slow_transfers(&mut cluster.metads[node])?;
    }
    let load = async {
        // At either pace, the leader takes several snapshots during one transfer.
        let mut pace = tokio::time::interval(Duration::from_millis(seed::ci_or_all(250, 100)));
        for number in 0.. {
            pace.tick().await;
            write(&cluster, number).await?;
        }
        anyhow::Ok(())
    };
    let checks = async {
        settle::until(settle::deadline(), async || {
            let status = cluster.admin(0).health()?.to_string();
            for code in [Code::MetadataNodeBehind, Code::MetadataNodeJoining] {
                ensure!(status.contains(code.name()), "{status}");
            }
            let spare = metric(&cluster.metads[cluster.leader(0)?], "spare_voters").await?;
            ensure!(spare < 1.0, "the voter that is behind counts as a spare");
            Ok(())
        })
        .await?;
        drill.expect_in_metrics(&cluster, &[BEHIND]).await?;
        settle::until(settle::deadline(), async || {
            let members = cluster.admin(0).members()?.members;
            let indexes = || members.iter().map(|member| member.matched_index.unwrap_or(0));
            let lag = indexes().max().unwrap_or(0) - indexes().min().unwrap_or(0);
            ensure!(members.len() == 4 && lag < 5, "{members:?}");
            Ok(())
        })
        .await
    };
    tokio::select! {
        result = load => result?,
        result = checks => result?,
    }
    drill.end(&cluster).await
}
