//! Heartbeats, audits, proofs and moves of a vendor whose uplink is slow and saturated.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, EmulatedLink, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::settle;

const BUCKET: &str = "home";
const SLOW: &str = "vendor-1";
const KEYS: [&str; 3] = ["a", "b", "c"];
/// Takes three seconds on the slow vendor's uplink.
const OBJECT_BYTES: u64 = 375_000;
const TIMEOUT: Duration = Duration::from_secs(180);

fn content(key: &str) -> Content {
    Content::new(1, key, OBJECT_BYTES)
}

/// Starts the slow vendor and `copies - 1` local ones, and stores [`KEYS`] at all of them. Returns `None` if
/// the test is skipped.
async fn start(test: &str, copies: u32, metad_settings: &str) -> anyhow::Result<Option<Cluster>> {
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(test, &reason);
        return Ok(None);
    }
    let mut agents = vec![AgentPlan::default(); copies as usize];
    agents[0].link = Some(EmulatedLink::mbit(10, 1, 300));
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents,
        copies,
        placement: Placement::Namespaces,
        metad_settings: metad_settings.to_owned(),
        ..Plan::default()
    })
    .await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    for key in KEYS {
        s3.put(BUCKET, key, Body::Content(content(key))).await?;
    }
    cluster.admin(0).wait_until_replicated(TIMEOUT).await?;
    Ok(Some(cluster))
}

async fn add_local_vendor(cluster: &mut Cluster) -> anyhow::Result<()> {
    let added = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[added].restart().await?;
    cluster.wait_for_vendors(added + 1).await
}

async fn drain_slow_vendor(admin: &Admin) -> anyhow::Result<()> {
    admin.run(&["vendor", "drain", SLOW])?;
    settle::until(TIMEOUT, async || {
        let vendors = admin.vendors()?;
        let slow = vendors
            .iter()
            .find(|row| row.name == SLOW)
            .context("no slow vendor")?;
        let left = admin.fat_copies(&slow.vendor)?.len();
        ensure!(left == 0, "{left} copies are left");
        Ok(())
    })
    .await
}

fn audits(admin: &Admin) -> anyhow::Result<Value> {
    let rows: Vec<Value> = admin.get("/v1/audits")?;
    rows.into_iter()
        .find(|row| row["name"] == SLOW)
        .context("no slow vendor")
}

#[tokio::test(flavor = "multi_thread")]
async fn saturated_vendor_stays_online_passes_audits_and_is_drained() -> anyhow::Result<()> {
    // These timeouts suit a local network. A heartbeat that carries an audit response takes longer on this
    // link.
    let settings = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 1000\nvendors.audits_per_day = 43200";
    let test = "saturated_vendor_stays_online_passes_audits_and_is_drained";
    let Some(mut cluster) = start(test, 1, settings).await? else {
        return Ok(());
    };
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    // Before the vendor's first heartbeat, the leader knows nothing about its link.
    let log_start = cluster.metads[0].daemon.log()?.len();
    let passed = audits(&admin)?["passed"].as_u64();
    let vendor = admin.vendors()?.remove(0).vendor;

    let reads = KEYS.map(|key| {
        let s3 = s3.clone();
        tokio::spawn(async move { s3.check(BUCKET, key, content(key)).await })
    });
    let proof = tempfile::NamedTempFile::new()?;
    std::fs::write(&proof, admin.run(&["fat", "proof", &format!("{BUCKET}/a")])?)?;
    let mut verify = ullage_integration::daemon::ullage(&[])?;
    let verified = verify.arg("verify").arg(proof.path()).output()?;
    ensure!(verified.status.success(), "{verified:?}");
    ensure!(admin.local_fat(&vendor)?.len() >= KEYS.len());
    for read in reads {
        read.await??;
    }
    settle::until(TIMEOUT, async || {
        let row = audits(&admin)?;
        ensure!(row["passed"].as_u64() > passed, "{row}");
        Ok(())
    })
    .await?;

    add_local_vendor(&mut cluster).await?;
    drain_slow_vendor(&admin).await?;
    for key in KEYS {
        s3.check(BUCKET, key, content(key)).await?;
    }
    let row = audits(&admin)?;
    ensure!(
        row["wrong"] == 0 && row["slow"] == 0 && row["distrusted"] == false,
        "{row}"
    );
    let log = cluster.metads[0].daemon.log()?;
    let is_problem = |line: &&str| {
        line.contains("is unresponsive") && line.contains(SLOW)
            || ["unreachable", "damaged", "no progress"]
                .iter()
                .any(|word| line.contains(word))
    };
    let problems: Vec<&str> = log[log_start..].lines().filter(is_problem).collect();
    ensure!(problems.is_empty(), "{problems:#?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn slow_vendor_is_drained_from_other_copies() -> anyhow::Result<()> {
    let test = "slow_vendor_is_drained_from_other_copies";
    let Some(mut cluster) = start(test, 2, "vendors.audits_per_day = 0\nvendors.stale_ms = 30000").await?
    else {
        return Ok(());
    };
    add_local_vendor(&mut cluster).await?;
    let before = cluster.agents[0].host.link_bytes()?.from_vendor;
    drain_slow_vendor(&cluster.admin(0)).await?;
    let sent = cluster.agents[0].host.link_bytes()?.from_vendor - before;
    ensure!(sent < OBJECT_BYTES, "the slow vendor sent {sent} bytes");
    Ok(())
}
