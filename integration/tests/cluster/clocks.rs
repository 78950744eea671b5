//! Skewed clocks and paused leaders: no lease expires early, and writes continue.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{self, AgentPlan, Cluster};
use ullage_integration::content::Content;
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::traffic::{Plan, Traffic};
use ullage_integration::{metrics, retry, seed, settle, validate};

const BUCKET: &str = "clocks";
/// Longer than the time after which a session expires if it is not renewed.
const OBSERVATION_PERIOD: Duration = Duration::from_secs(40);
/// How long writes may stall. A disk can stall, and the Raft group may then elect a new leader.
const MAX_STALL: Duration = Duration::from_secs(20);

/// The second gateway stays idle, so only renewals keep its session alive.
async fn start_cluster() -> anyhow::Result<Cluster> {
    Cluster::start(cluster::Plan {
        agents: vec![AgentPlan::default(); 3],
        ..cluster::Plan::default()
    })
    .await
}

/// Runs traffic for a while, and checks that no session ends in that time and that no write is lost.
async fn check_writes_continue(
    fault: Fault,
    cluster: &Cluster,
    s3: &S3,
    seed: u64,
    history: &mut History,
    round: u64,
) -> anyhow::Result<()> {
    let before = sessions(cluster).await?;
    let plan = Plan {
        fault: Some(fault),
        writers: seed::ci_or_all(1, 8),
        attempts: retry::ATTEMPTS,
        pause: Duration::from_millis(seed::ci_or_all(1500, 750)),
        ..Plan::varied(BUCKET, seed)
    };
    let traffic = Traffic::start(s3, &plan, round, history);
    let (end, mut acknowledged) = (Instant::now() + OBSERVATION_PERIOD, 0);
    while Instant::now() < end {
        settle::until(MAX_STALL, async || {
            ensure!(
                traffic.acknowledged() > acknowledged,
                "writes are stalled at {acknowledged} acknowledged operations"
            );
            Ok(())
        })
        .await?;
        acknowledged = traffic.acknowledged();
        let now = sessions(cluster).await?;
        ensure!(
            now == before,
            "a session ended early: (live, opened) changed from {before:?} to {now:?}"
        );
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    let next = traffic.finish().await?;
    ensure!(next.unknown == 0, "{} writes failed", next.unknown);
    *history = next;
    validate::check(s3, BUCKET, history).await.map(drop)
}

/// Returns the number of live sessions, and how many sessions each gateway has opened. The latter reveals a
/// session that ended and was replaced.
async fn sessions(cluster: &Cluster) -> anyhow::Result<(u64, Vec<Option<f64>>)> {
    let mut opened = Vec::new();
    for gateway in &cluster.gateways {
        let page = gateway.daemon.metrics().await?;
        opened.push(metrics::sum(&page, "ullage_gateway_sessions_total", ""));
    }
    ensure!(
        opened.iter().all(Option::is_some),
        "a gateway does not export its session count"
    );
    Ok((cluster.admin(0).status()?.sessions, opened))
}

/// Restarts a metadata node with its wall clock skewed by `offset` seconds, and makes it the leader.
async fn elect_leader_with_skewed_clock(
    cluster: &mut Cluster,
    library: &Path,
    offset: &str,
) -> anyhow::Result<()> {
    let skewed = 0;
    cluster.metads[skewed].stop().await?;
    cluster.metads[skewed].environment = clock_skew_environment(library, offset);
    cluster.metads[skewed].restart().await?;
    cluster.wait_for_leader(0).await?;
    let members = cluster.admin(0).members()?;
    let address = cluster.metads[skewed].address.to_string();
    let node = members.members.iter().find(|member| member.address == address);
    let node = node.context("the node is not a member")?.node.to_string();
    settle::until(Duration::from_secs(30), async || {
        if cluster.leader(0)? != skewed {
            cluster.admin(0).run(&["metad", "transfer", &node])?;
        }
        ensure!(cluster.leader(0)? == skewed, "the node is not the leader yet");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_clock_skew_does_not_expire_leases_early() -> anyhow::Result<()> {
    let name = "leader_clock_skew_does_not_expire_leases_early";
    let seed = seed::announce(name);
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip(name, "no C compiler");
        return Ok(());
    };
    let mut cluster = start_cluster().await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let mut history = History::default();
    for (round, offset) in [(0, "3600"), (1, "-3600")] {
        elect_leader_with_skewed_clock(&mut cluster, &library, offset)
            .await
            .with_context(|| offset.to_owned())?;
        check_writes_continue(Fault::ClockSkew, &cluster, &s3, seed, &mut history, round)
            .await
            .with_context(|| format!("with the leader's clock skewed by {offset} s"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn paused_leader_does_not_expire_leases_early() -> anyhow::Result<()> {
    let seed = seed::announce("paused_leader_does_not_expire_leases_early");
    let cluster = start_cluster().await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let before = sessions(&cluster).await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].pause()?;
    let stopped = Instant::now();
    let mut stored = Vec::new();
    while stopped.elapsed() < Duration::from_secs(60) {
        let key = format!("meanwhile/{:03}", stored.len());
        let content = Content::new(seed, &key, 20_000);
        settle::during(Fault::Pause, MAX_STALL, async || {
            s3.put(BUCKET, &key, Body::Content(content)).await
        })
        .await
        .context("while the leader is paused")?;
        stored.push((key, content));
        tokio::time::sleep(Duration::from_millis(seed::ci_or_all(1000, 200))).await;
    }
    cluster.metads[leader].resume()?;
    let mut history = History::default();
    s3.create_bucket("after").await?;
    for (key, content) in &stored {
        s3.check(BUCKET, key, *content).await?;
        s3.delete(BUCKET, key).await?;
    }
    ensure!(
        sessions(&cluster).await? == before,
        "a session ended while the leader was paused"
    );
    check_writes_continue(Fault::Pause, &cluster, &s3, seed, &mut history, 0).await
}
