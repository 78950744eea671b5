//! A vendor with one device on a FUSE mount, which cannot punch holes and hangs when its server is stopped.

use std::time::Duration;

use anyhow::ensure;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::disks::{Disk, Medium};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::{clients, layout, metrics, seed, settle};

const BUCKET: &str = "mounts";
const OBJECT_BYTES: u64 = 300_000;
const TIMEOUT: Duration = Duration::from_secs(90);
/// The id of the device on the mount.
const MOUNTED: u32 = 1;

async fn wait_for_state(cluster: &Cluster, device: u32, state: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let page = cluster.agents[0].daemon.metrics().await?;
        let labels = format!("device=\"{device}\",state=\"{state}\"");
        let value = metrics::sum(&page, "ullage_agent_device_state", &labels);
        ensure!(value == Some(1.0), "device {device} is not {state}");
        Ok(())
    })
    .await
}

async fn wait_for_finding(cluster: &Cluster, expected: bool) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let status = cluster.admin(0).status()?;
        let found = status.finding("device_failed").is_some();
        ensure!(found == expected, "{status:?}");
        Ok(())
    })
    .await
}

async fn store(
    fault: Option<Fault>,
    s3: &S3,
    seed: u64,
    prefix: &str,
) -> anyhow::Result<Vec<(String, Content)>> {
    let mut stored = Vec::new();
    for number in 0..8 {
        let key = format!("{prefix}-{number}");
        let content = Content::new(seed, &key, OBJECT_BYTES);
        settle::during(fault, TIMEOUT, async || {
            s3.put(BUCKET, &key, Body::Content(content)).await
        })
        .await?;
        stored.push((key, content));
    }
    Ok(stored)
}

async fn check(s3: &S3, stored: &[(String, Content)]) -> anyhow::Result<()> {
    for (key, content) in stored {
        settle::during(Fault::FailedDisk, TIMEOUT, async || {
            s3.check(BUCKET, key, *content).await
        })
        .await?;
    }
    Ok(())
}

async fn check_no_damage(cluster: &Cluster) -> anyhow::Result<()> {
    let page = cluster.agents[0].daemon.metrics().await?;
    let damaged = metrics::sum(&page, "ullage_agent_damaged_copies_total", "");
    ensure!(
        damaged == Some(0.0),
        "{damaged:?} copies were reported as damaged"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn hung_mount_does_not_stall_other_devices_and_recovers() -> anyhow::Result<()> {
    const TEST: &str = "hung_mount_does_not_stall_other_devices_and_recovers";
    let seed = seed::announce(TEST);
    if let Some(reason) = Medium::Fuse.unavailable() {
        clients::skip(TEST, &reason);
        return Ok(());
    }
    // One vendor and one copy, so that no other vendor can hide a stall.
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![AgentPlan {
            settings: "lost_after_s = 3600\nshutdown_timeout_s = 0".to_owned(),
            ..AgentPlan::default()
        }],
        copies: 1,
        ..Plan::default()
    })?;
    // Dropped before the cluster, whose directory cannot be removed while the mount hangs.
    let mut mount = Disk::create(cluster.agents[0].directory.join("d2"), Medium::Fuse)?;
    cluster.start_all().await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let before = store(None, &s3, seed, "before").await?;
    ensure!(
        !layout::segment_files(mount.path()).is_empty(),
        "nothing is stored on the mount"
    );

    // Reads and writes are in progress on the mount before the agent notices that it hangs.
    mount.hang().await?;
    let reads = before.iter().map(|(key, _)| s3.get(BUCKET, key));
    let during = tokio::select! {
        stored = store(Some(Fault::FailedDisk), &s3, seed, "during") => stored?,
        never = async {
            futures::future::join_all(reads).await;
            std::future::pending().await
        } => never,
    };
    wait_for_state(&cluster, MOUNTED, "gone").await?;
    // Only a heartbeat can have reported the device.
    wait_for_finding(&cluster, true).await?;
    check(&s3, &during).await?;
    mount.resume()?;
    wait_for_state(&cluster, MOUNTED, "healthy").await?;
    wait_for_finding(&cluster, false).await?;
    check(&s3, &before).await?;
    check(&s3, &during).await?;
    check_no_damage(&cluster).await?;

    // The agent stops and starts while the mount hangs. The kernel lets no process exit with a request that a FUSE server has
    // already taken, so the agent is paused while the server is stopped.
    cluster.agents[0].daemon.freeze()?;
    mount.hang().await?;
    cluster.agents[0].resume()?;
    cluster.agents[0].stop().await?;
    cluster.agents[0].restart().await?;
    wait_for_state(&cluster, MOUNTED, "gone").await?;
    check(&s3, &during).await?;
    mount.resume()?;
    wait_for_state(&cluster, MOUNTED, "healthy").await?;
    check(&s3, &before).await?;
    check_no_damage(&cluster).await
}
