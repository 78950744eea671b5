//! Writes to vendors on slow links, tested with real processes.

use anyhow::{Context as _, ensure};
use std::time::Duration;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, EmulatedLink, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::{metrics, settle};

const BUCKET: &str = "home";
const MIB: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(180);

/// Starts three vendors on the links in `lines`. Returns `None` if the test is skipped.
async fn start(test: &str, lines: [Option<EmulatedLink>; 3], copies: u32) -> anyhow::Result<Option<Cluster>> {
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(test, &reason);
        return Ok(None);
    }
    let agent = |line| AgentPlan {
        link: line,
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: lines.map(agent).to_vec(),
        copies,
        placement: Placement::Namespaces,
        ..Plan::default()
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(Some(cluster))
}

/// Concurrently stores one object of `bytes` from each of `clients` clients.
async fn put(cluster: &Cluster, clients: u64, bytes: u64) -> anyhow::Result<()> {
    let s3 = &cluster.s3(0);
    let put = |client: u64| async move {
        let key = client.to_string();
        s3.put(BUCKET, &key, Body::Content(Content::new(1, &key, bytes)))
            .await
    };
    futures::future::try_join_all((0..clients).map(put)).await?;
    Ok(())
}

async fn gateway_metric(cluster: &Cluster, name: &str) -> anyhow::Result<f64> {
    let page = cluster.gateways[0].daemon.metrics().await?;
    metrics::sum(&page, &format!("ullage_gateway_{name}"), "").context("no such metric")
}

/// Checks that no copy was sent twice, and that none crossed a vendor's uplink.
async fn check_sent_once(cluster: &Cluster) -> anyhow::Result<()> {
    let sent = gateway_metric(cluster, "uplink_bytes_total").await?;
    let stored = gateway_metric(cluster, "sent_bytes_total").await?;
    ensure!(
        (sent - stored).abs() < 1.0,
        "{sent} bytes were sent for copies of {stored} bytes"
    );
    ensure!(gateway_metric(cluster, "copies_resent_total").await? < 1.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn chunk_that_takes_17_seconds_is_sent_once_to_each_vendor() -> anyhow::Result<()> {
    let test = "chunk_that_takes_17_seconds_is_sent_once_to_each_vendor";
    let Some(cluster) = start(test, [Some(EmulatedLink::mbit(2, 1, 100)); 3], 2).await? else {
        return Ok(());
    };
    put(&cluster, 1, 4 * MIB).await?;
    check_sent_once(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn abandoned_slow_copy_is_reported_and_repaired() -> anyhow::Result<()> {
    let test = "abandoned_slow_copy_is_reported_and_repaired";
    let Some(cluster) = start(test, [None, None, Some(EmulatedLink::mbit(2, 1, 100))], 3).await? else {
        return Ok(());
    };
    let admin = cluster.admin(0);
    admin.run(&["repair", "pause"])?;
    put(&cluster, 1, 4 * MIB).await?;
    ensure!(gateway_metric(&cluster, "copies_abandoned_total").await? > 0.0);
    ensure!(gateway_metric(&cluster, "copies_resent_total").await? < 1.0);
    settle::until(TIMEOUT, async || {
        let status = admin.status()?;
        ensure!(
            status.chunks.is_some_and(|chunks| chunks.degraded == 1),
            "{status:?}"
        );
        ensure!(status.finding("data_under_replicated").is_some(), "{status:?}");
        Ok(())
    })
    .await?;
    admin.run(&["repair", "resume"])?;
    admin.wait_until_replicated(TIMEOUT).await?;
    settle::until(TIMEOUT, async || admin.compare_local_fats()).await?;
    cluster
        .s3(0)
        .check(BUCKET, "0", Content::new(1, "0", 4 * MIB))
        .await?;
    Ok(())
}
