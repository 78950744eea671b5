//! A gateway is killed, or is paused until its session expires. Its leased space is reclaimed, and the
//! responses that it sends after resuming are correct.

use std::time::Duration;

use anyhow::ensure;
use ullage_integration::cluster::{Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "gateways";
const MIB: u64 = 1 << 20;

async fn start() -> anyhow::Result<Cluster> {
    Cluster::start(Plan {
        metads: seed::ci_or_all(1, 3),
        ..Plan::default()
    })
    .await
}

/// Waits until exactly `count` sessions are live.
async fn wait_for_sessions(cluster: &Cluster, count: u64) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = cluster.admin(0).status()?;
        ensure!(status.sessions == count, "{} sessions", status.sessions);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn space_leased_by_killed_gateway_is_reclaimed() -> anyhow::Result<()> {
    let seed = seed::announce("space_leased_by_killed_gateway_is_reclaimed");
    let mut cluster = start().await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let kept = Content::new(seed, "kept", 10 * MIB);
    s3.put(BUCKET, "kept", Body::Content(kept)).await?;
    cluster.settle(0).await?;
    let before = cluster.admin(0).status()?;
    let (disk_before, survivors) = (cluster.device_bytes(), leases(&cluster)?);
    let data_before = cluster.segment_data_bytes()?;

    let interrupted: Vec<_> = (0..4)
        .map(|index| {
            let (s3, key) = (cluster.s3(1), format!("doomed/{index}"));
            let content = Content::new(seed, &key, 256 * MIB);
            tokio::spawn(async move { s3.put(BUCKET, &key, Body::Content(content)).await.is_ok() })
        })
        .collect();
    settle::until(Duration::from_secs(60), async || {
        let grown = cluster.segment_data_bytes()?.saturating_sub(data_before);
        ensure!(grown > 64 * MIB, "only {grown} bytes have been written so far");
        Ok(())
    })
    .await?;
    cluster.gateways[1].kill()?;
    for upload in interrupted {
        ensure!(
            !upload.await?,
            "an upload through a dead gateway was acknowledged"
        );
    }
    wait_for_sessions(&cluster, 1).await?;
    settle::until(settle::deadline(), async || {
        let open = leases(&cluster)?;
        let others: Vec<_> = open.iter().filter(|lease| !survivors.contains(lease)).collect();
        let status = cluster.admin(0).status()?;
        ensure!(
            status.room.used == before.room.used,
            "{} bytes used, {} before: {others:?}",
            status.room.used,
            before.room.used
        );
        Ok(())
    })
    .await?;
    cluster.settle(0).await?;
    ensure!(
        s3.list_keys(BUCKET, "").await? == ["kept"],
        "an unfinished upload appears in the listing"
    );
    s3.check(BUCKET, "kept", kept).await?;
    let devices: usize = (0..cluster.agents.len())
        .map(|vendor| cluster.devices(vendor).len())
        .sum();
    let limit = disk_before + devices as u64 * 2 * 64 * MIB;
    settle::until(settle::deadline(), async || {
        let bytes = cluster.device_bytes();
        ensure!(bytes <= limit, "{bytes} bytes on the devices, {limit} allowed");
        let left = cluster.segment_data_bytes()?.saturating_sub(data_before);
        ensure!(
            left <= 4 * MIB || !cluster.punches_holes()?,
            "{left} bytes of the uploads remain in segments"
        );
        Ok(())
    })
    .await?;
    cluster.gateways[1].restart().await?;
    cluster.s3(1).check(BUCKET, "kept", kept).await?;
    // A gateway that restarts immediately ends its previous session, so the cluster does not have to wait for
    // that session to expire.
    cluster.gateways[1].kill()?;
    cluster.gateways[1].restart().await?;
    settle::until(Duration::from_secs(10), async || {
        let status = cluster.admin(0).status()?;
        ensure!(status.sessions == 2, "{} sessions", status.sessions);
        Ok(())
    })
    .await
}

/// Returns the ids of all leases.
fn leases(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    let leases = cluster.admin(0).leases()?;
    Ok(leases.into_iter().map(|lease| lease.lease.0).collect())
}

/// Sends a conditional write through a gateway that is paused in the meantime. The returned status is 0 if
/// there was no response.
async fn conditional_put(s3: S3, key: String, content: Content) -> (String, Content, u16) {
    let request = Request::object("PUT", BUCKET, &key).headers(&[("if-none-match", "*")]);
    let status = s3
        .send(&request, Body::Content(content))
        .await
        .map_or(0, |response| response.status());
    (key, content, status)
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_paused_past_session_expiry_responds_correctly() -> anyhow::Result<()> {
    let seed = seed::announce("gateway_paused_past_session_expiry_responds_correctly");
    let cluster = start().await?;
    let (running, paused) = (cluster.s3(0), cluster.s3(1));
    for bucket in [BUCKET, "traffic"] {
        running.create_bucket(bucket).await?;
    }
    wait_for_sessions(&cluster, 2).await?;
    let plan = traffic::Plan {
        writers: seed::ci_or_all(3, 8),
        ..traffic::Plan::varied("traffic", seed)
    };
    let traffic = Traffic::start(&paused, &plan, 0, &History::default());
    settle::until(Duration::from_secs(30), async || {
        ensure!(
            traffic.acknowledged() >= 20,
            "only {} operations were acknowledged",
            traffic.acknowledged()
        );
        Ok(())
    })
    .await?;
    let claims: Vec<_> = (0..32)
        .map(|index| {
            let key = format!("claim/{index:02}");
            let length = [500, 40_000, 6 * MIB][index % 3];
            tokio::spawn(conditional_put(
                paused.clone(),
                key.clone(),
                Content::new(seed, &key, length),
            ))
        })
        .collect();
    // Some of the writes are now in progress. It does not matter which.
    tokio::time::sleep(Duration::from_millis(30)).await;
    traffic.expect_fault(Fault::Pause);
    cluster.gateways[1].pause()?;
    wait_for_sessions(&cluster, 1).await?;
    cluster.gateways[1].resume()?;
    let mut unacknowledged = 0;
    for claim in claims {
        let (key, content, status) = claim.await?;
        match status {
            200 => running.check(BUCKET, &key, content).await?,
            // This key has only one writer, so there can be no conflict.
            412 => anyhow::bail!("{key}: the only writer of this key received 412"),
            _ => {
                unacknowledged += 1;
                let stored = running.get(BUCKET, &key).await?;
                ensure!(
                    stored.status() == 404 || content.check(0, &stored.body).is_ok(),
                    "{key} is neither absent nor intact after a write with status {status}: GET returned {}",
                    stored.status()
                );
            }
        }
    }
    println!("{unacknowledged} of 32 conditional writes ended without an acknowledgement");
    // The gateway automatically opens a new session and serves requests again.
    let content = Content::new(seed, "awake", 100_000);
    settle::during(Fault::Pause, settle::deadline(), async || {
        paused.put(BUCKET, "awake", Body::Content(content)).await
    })
    .await?;
    wait_for_sessions(&cluster, 2).await?;
    let mut history = traffic.finish().await?;
    validate::check(&running, "traffic", &mut history).await?;
    cluster.settle(0).await
}
