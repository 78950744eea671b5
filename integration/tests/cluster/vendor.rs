//! A vendor is killed, is paused or becomes unreachable during an upload. The upload succeeds on other
//! vendors. When the vendor returns, its lease is closed and the copies that it holds of the upload are
//! deleted.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use tokio::sync::watch;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Direction, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, Connection};
use ullage_integration::s3::{Request, Response, S3};
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "vendors";
const MIB: u64 = 1 << 20;
const OBJECT_BYTES: u64 = 64 * MIB;
/// The number of concurrent uploads.
const UPLOADS: usize = 3;
/// The allowance for garbage and index data, in addition to two segments per device.
const OVERHEAD_BYTES: u64 = 64 * MIB;
/// How long an upload may take if it has to fail over to another vendor.
const UPLOAD_TIMEOUT: Duration = Duration::from_secs(50);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Failure {
    Killed,
    Stopped,
    Unreachable,
}

fn plan(vendors: usize, placement: Placement) -> Plan {
    Plan {
        metads: seed::ci_or_all(1, 3),
        gateways: seed::ci_or_all(1, 2),
        agents: vec![AgentPlan::default(); vendors],
        placement,
        ..Plan::default()
    }
}

fn fail(cluster: &mut Cluster, vendor: usize, failure: Failure) -> anyhow::Result<()> {
    match failure {
        Failure::Killed => cluster.agents[vendor].kill(),
        Failure::Stopped => cluster.agents[vendor].pause(),
        Failure::Unreachable => other_hosts(cluster, vendor)
            .iter()
            .try_for_each(|other| cluster.agents[vendor].host.cut(other, Direction::Both)),
    }
}

async fn recover(cluster: &mut Cluster, vendor: usize, failure: Failure) -> anyhow::Result<()> {
    match failure {
        Failure::Killed => cluster.agents[vendor].restart().await,
        Failure::Stopped => cluster.agents[vendor].resume(),
        Failure::Unreachable => cluster.agents[vendor].host.heal(),
    }
}

fn other_hosts(cluster: &Cluster, vendor: usize) -> Vec<ullage_integration::cluster::Host> {
    let agents = cluster.agents.iter().enumerate();
    let others = agents.filter(|(index, _)| *index != vendor).map(|(_, node)| node);
    let all = cluster.metads.iter().chain(&cluster.gateways).chain(others);
    all.map(|node| node.host.clone()).collect()
}

/// Returns how much each vendor has received. Disk usage cannot show that, because segments are preallocated and garbage is reclaimed.
async fn received_bytes(cluster: &Cluster) -> anyhow::Result<Vec<f64>> {
    try_join_all(cluster.agents.iter().map(async |agent| {
        metrics::sum(
            &agent.daemon.metrics().await?,
            "ullage_agent_received_bytes_total",
            "",
        )
        .context("the vendor does not report its received bytes")
    }))
    .await
}

/// Sends the second half of the body only after the fault, so that the upload cannot finish before it.
async fn put_across_fault(
    s3: S3,
    key: String,
    content: Content,
    mut has_failed: watch::Receiver<bool>,
) -> anyhow::Result<()> {
    let half = content.length / 2;
    let mut connection = Connection::open(s3.address()).await?;
    let head = s3.head_bytes(&Request::object("PUT", BUCKET, &key), content.length);
    connection
        .send(head, Body::Content(content.part(0, half)))
        .await?;
    has_failed.wait_for(|has_failed| *has_failed).await?;
    connection
        .send(
            Vec::new(),
            Body::Content(content.part(half, content.length - half)),
        )
        .await?;
    let mut head = connection.read_head(false).await?;
    let body = connection.read_body(&mut head).await?;
    Response { head, body }.expect(200).map(drop)
}

/// The cluster must have no deletion delay, because this also checks that the failure has leaked no disk space.
async fn upload_through_failure(
    cluster: &mut Cluster,
    s3: &S3,
    seed: u64,
    failure: Failure,
) -> anyhow::Result<()> {
    let before = received_bytes(cluster).await?;
    let has_failed = watch::Sender::new(false);
    let contents: Vec<(String, Content)> = (0..UPLOADS)
        .map(|index| {
            let key = format!("{failure:?}/{index}");
            (key.clone(), Content::new(seed, &key, OBJECT_BYTES))
        })
        .collect();
    let uploads: Vec<_> = contents
        .iter()
        .cloned()
        .map(|(key, content)| {
            tokio::spawn(put_across_fault(s3.clone(), key, content, has_failed.subscribe()))
        })
        .collect();
    // The first vendor that has received about two chunks is in the middle of the uploads.
    let victim = settle::until(Duration::from_secs(30), async || {
        let now = received_bytes(cluster).await?;
        let busy = (0..before.len()).find(|vendor| now[*vendor] > before[*vendor] + (9 * MIB) as f64);
        busy.with_context(|| format!("no vendor has received enough data: from {before:?} to {now:?}"))
    })
    .await?;
    fail(cluster, victim, failure)?;
    has_failed.send_replace(true);
    for upload in uploads {
        tokio::time::timeout(UPLOAD_TIMEOUT, upload)
            .await
            .with_context(|| format!("{failure:?}: an upload timed out"))?
            .context("join the upload task")?
            .with_context(|| format!("{failure:?}: an upload failed"))?;
    }
    for (key, content) in &contents {
        s3.check(BUCKET, key, *content)
            .await
            .with_context(|| format!("{key}, while a vendor is offline"))?;
    }
    recover(cluster, victim, failure).await?;
    cluster.wait_for_vendors(cluster.agents.len()).await?;
    cluster
        .settle(0)
        .await
        .with_context(|| format!("{failure:?}: after the vendor's return"))?;
    for (key, content) in &contents {
        s3.check(BUCKET, key, *content).await?;
        s3.delete(BUCKET, key).await?;
    }
    cluster.settle(0).await?;
    let devices: usize = (0..cluster.agents.len())
        .map(|vendor| cluster.devices(vendor).len())
        .sum();
    let limit = devices as u64 * 2 * 64 * MIB + OVERHEAD_BYTES;
    settle::until(settle::deadline(), async || {
        let bytes = cluster.device_bytes();
        ensure!(
            bytes <= limit,
            "the devices hold {bytes} bytes with no objects stored; the limit is {limit}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_survives_killed_or_paused_vendor() -> anyhow::Result<()> {
    let seed = seed::announce("upload_survives_killed_or_paused_vendor");
    let mut cluster = Cluster::start(plan(4, Placement::Loopback).without_deletion_delay()).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    upload_through_failure(&mut cluster, &s3, seed, Failure::Killed).await?;
    upload_through_failure(&mut cluster, &s3, seed, Failure::Stopped).await
}

#[tokio::test(flavor = "multi_thread")]
async fn upload_survives_unreachable_vendor() -> anyhow::Result<()> {
    let name = "upload_survives_unreachable_vendor";
    let seed = seed::announce(name);
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(name, &reason);
        return Ok(());
    }
    let mut cluster = Cluster::start(plan(4, Placement::Namespaces).without_deletion_delay()).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    upload_through_failure(&mut cluster, &s3, seed, Failure::Unreachable).await
}

/// Prints how long the slowest request took. The goal on an idle machine is 1 s; the limit allows for a busy
/// one.
#[tokio::test(flavor = "multi_thread")]
async fn frozen_vendor_delays_requests_by_a_few_seconds() -> anyhow::Result<()> {
    const OBJECTS: usize = 8;
    const MAX_LATENCY: Duration = Duration::from_secs(20);
    let cluster = Cluster::start(plan(3, Placement::Loopback)).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let content = |key: &str| Content::new(1, key, MIB);
    let keys = |prefix: &'static str| (0..OBJECTS).map(move |index| format!("{prefix}-{index}"));
    let timed_put = async |key: String| {
        let started = Instant::now();
        s3.put(BUCKET, &key, Body::Content(content(&key))).await?;
        anyhow::Ok(started.elapsed())
    };
    let timed_get = async |key: String| {
        let started = Instant::now();
        s3.check(BUCKET, &key, content(&key)).await?;
        anyhow::Ok(started.elapsed())
    };
    try_join_all(keys("before").map(&timed_put)).await?;
    try_join_all(keys("before").map(&timed_get)).await?;

    cluster.agents[0].pause()?;
    let (puts, gets) = tokio::try_join!(
        try_join_all(keys("after").map(&timed_put)),
        try_join_all(keys("before").map(&timed_get)),
    )?;
    for (method, times) in [("PUT", puts), ("GET", gets)] {
        let slowest = times.into_iter().max().unwrap_or_default();
        println!("the slowest {method} took {slowest:.2?}");
        ensure!(slowest < MAX_LATENCY, "a {method} took {slowest:?}");
    }
    cluster.agents[0].resume()
}
