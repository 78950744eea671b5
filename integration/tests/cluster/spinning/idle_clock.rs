//! An idle cluster commits almost nothing, while its time passes and its sessions are renewed or expire.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, seed, settle};

/// Longer than the interval of session renewals.
const QUIET: Duration = Duration::from_secs(12);
const TIMEOUT: Duration = Duration::from_secs(120);

#[tokio::test(flavor = "multi_thread")]
async fn idle_log_stands_still_and_the_time_survives_the_leader() -> anyhow::Result<()> {
    let seed = seed::announce("idle_log_stands_still_and_the_time_survives_the_leader");
    let mut cluster = Cluster::start(Plan {
        gateways: 2,
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket("idle").await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.gateways[1].kill()?;
    let started = cluster_time_ms(&cluster)?;

    let mut index = None;
    let mut changed = Instant::now();
    settle::until(TIMEOUT, async || {
        let page = cluster.metads[leader].daemon.metrics().await?;
        let applied = metrics::sum(&page, "ullage_metad_raft_applied_index", "");
        if std::mem::replace(&mut index, applied) != applied {
            changed = Instant::now();
        }
        let sessions = metrics::sum(&page, "ullage_metad_sessions", "state=\"live\"");
        ensure!(sessions == Some(1.0), "{sessions:?} sessions are live");
        ensure!(
            index.is_some() && changed.elapsed() >= QUIET,
            "the log still grows at {index:?}"
        );
        Ok(())
    })
    .await?;

    let before = cluster_time_ms(&cluster)?;
    assert!(before >= started + 20_000, "{started} became {before}");
    cluster.metads[leader].kill()?;
    let content = Content::new(seed, "after", 100_000);
    s3.retrying(Fault::Kill)
        .put("idle", "after", Body::Content(content))
        .await?;
    // Followers count in steps of a second, and may be a step or two behind.
    let after = settle::until(TIMEOUT, async || cluster_time_ms(&cluster)).await?;
    assert!(after + 3000 >= before, "{before} became {after}");
    let page = cluster.gateways[0].daemon.metrics().await?;
    assert_eq!(
        metrics::sum(&page, "ullage_gateway_sessions_total", ""),
        Some(1.0)
    );
    Ok(())
}

fn cluster_time_ms(cluster: &Cluster) -> anyhow::Result<u64> {
    let status: Value = cluster.admin(0).get("/v1/status")?;
    status["cluster_time_ms"]
        .as_u64()
        .context("the status has no cluster time")
}
