//! Backups and retained data on vendors that run out of traffic or space.

use super::in_place::wait_for_deleted_data;
use super::restore::wait_for_copies;
use crate::operations::fixture::{BUCKET, Fixture, TIMEOUT, plan};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::path::Path;
use ullage_integration::cluster::{AgentPlan, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::{Daemon, output_within, ready_deadline, ullage};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{metrics, settle};

const DEGRADED: &str = "vendor_backup_degraded";
const STORED: &str = "ullage_agent_backup_bytes";
const TRAFFIC: &str = "ullage_agent_backup_traffic_bytes_total";

#[tokio::test(flavor = "multi_thread")]
async fn holder_near_its_monthly_limit_is_reported_and_replaced() -> anyhow::Result<()> {
    let mut store = Fixture::start("backup_traffic_limit", plan(vec![AgentPlan::default(); 2], "")).await?;
    let directory = tempfile::tempdir()?;
    let disk = directory.path().join("disk");
    let [listen, health] = [9340, 9341].map(|port| store.cluster.agents[0].host.at(port));
    let mut join = ullage(&[])?;
    join.args(["vendor", "join"])
        .arg(store.admin.invite_vendor()?)
        .arg(&disk);
    join.args(["--name=metered", "--capacity=2GiB", "--monthly-traffic=10GB"]);
    join.args([
        format!("--listen={listen}"),
        format!("--advertise={listen}"),
        format!("--admin-listen={health}"),
    ]);
    let mut agent = Daemon::new("metered".to_owned(), directory.path().join("log"), health);
    agent.spawn(join)?;
    agent.wait_ready(ready_deadline()).await?;
    wait_for_copies(&store, 3).await?;
    let bytes = settle::until(TIMEOUT, async || {
        let bytes = wait_for_backup(&store.admin)?["bytes"].take();
        let page = agent.metrics().await?;
        let stored = metrics::sum(&page, STORED, "");
        ensure!(
            stored > Some(0.0) && stored == bytes.as_f64(),
            "{stored:?} instead of {bytes}"
        );
        ensure!(metrics::sum(&page, TRAFFIC, "received") >= stored);
        Ok(bytes.as_u64())
    })
    .await?;

    // The agent saves so little traffic only when it stops.
    agent.stop().await?;
    let status: Value = serde_json::from_str(&owner_status(&disk, &["--json"])?)?;
    for field in ["stored_bytes", "month_traffic_bytes"] {
        ensure!(status["backup"][field].as_u64() >= bytes, "{field}: {status}");
    }
    ensure!(owner_status(&disk, &[])?.contains("of encrypted metadata stored"));

    // Backups stop at 80 % of the limit.
    let file = disk.join("data/traffic");
    let mut usage: Value = serde_json::from_slice(&fs::read(&file)?)?;
    usage["sent_bytes"] = Value::from(8_500_000_000_u64);
    fs::write(&file, usage.to_string())?;
    let mut run = ullage(&[])?;
    run.args(["vendor", "run"]).arg(&disk);
    agent.spawn(run)?;
    agent.wait_live(ready_deadline()).await?;
    store.s3.create_bucket("later").await?;
    settle::until(TIMEOUT, async || {
        let status = store.admin.status()?;
        let finding = status.finding(DEGRADED).with_context(|| format!("{status:?}"))?;
        ensure!(
            finding.cause.contains("metered (the traffic limits"),
            "{finding:?}"
        );
        ensure!(status.finding("vendor_backup_lagging").is_none(), "{status:?}");
        Ok(())
    })
    .await?;

    let spare = store.cluster.add_agent(&AgentPlan::default())?;
    store.cluster.agents[spare].restart().await?;
    wait_for_copies(&store, 3).await?;
    settle::until(TIMEOUT, async || {
        ensure!(metrics::sum(&agent.metrics().await?, STORED, "") == Some(0.0));
        ensure!(store.admin.status()?.finding(DEGRADED).is_none());
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_reclaims_retained_space_on_its_only_destination() -> anyhow::Result<()> {
    const OBJECT_BYTES: u64 = 4 << 20;
    const LIVE: u64 = 10;
    const DELETED: u64 = 24;
    let plan = Plan {
        copies: 1,
        ..plan(vec![AgentPlan::default()], "")
    };
    let mut store = Fixture::start("repair_reclaims", plan).await?;
    store.run(&["rebalance", "pause"]).await?;
    let seed = store.seed;
    let content = |number: u64| Content::new(seed, &number.to_string(), OBJECT_BYTES);
    for number in 0..LIVE {
        store
            .s3
            .put(BUCKET, &number.to_string(), Body::Content(content(number)))
            .await?;
    }

    // This device offers about half of its size.
    let small = store.cluster.add_agent(&AgentPlan {
        devices: 1,
        device_capacity: 256 << 20,
        device_class: "hdd".to_owned(),
        ..AgentPlan::default()
    })?;
    store.cluster.agents[small].restart().await?;
    store
        .wait_for_vendor("vendor-2", |row| row.state == "alive" && row.room.free > 0)
        .await?;
    store
        .run(&["class", "set", "SCRATCH", "--copies=1", "--device-class=hdd"])
        .await?;
    for number in LIVE..LIVE + DELETED {
        let key = number.to_string();
        let request = Request::object("PUT", BUCKET, &key).headers(&[("x-amz-storage-class", "SCRATCH")]);
        let put = async || {
            store
                .s3
                .send(&request, Body::Content(content(number)))
                .await?
                .expect(200)
        };
        settle::until(TIMEOUT, put).await?;
    }
    // An open lease would have space reclaimed before the repair needs it.
    store.cluster.gateways[0].stop().await?;
    store.cluster.gateways[0].restart().await?;
    store
        .wait_for_vendor("vendor-2", |row| row.room.leased == 0)
        .await?;
    let s3 = store.cluster.s3(0).retrying(Fault::Restart);
    for number in LIVE..LIVE + DELETED {
        s3.delete(BUCKET, &number.to_string()).await?;
    }
    wait_for_deleted_data(&store.admin, |it| {
        it.retained_bytes >= DELETED * OBJECT_BYTES && it.complete_since_ms == Some(0)
    })
    .await?;
    let space = store.vendor("vendor-2")?.room;
    ensure!(
        space.free < (LIVE + DELETED) * OBJECT_BYTES,
        "the repair fits without reclaiming: {space:?}"
    );

    store.run(&["class", "set", "STANDARD", "--copies=2"]).await?;
    store
        .wait_for_vendor("vendor-2", |row| row.room.used >= LIVE * OBJECT_BYTES)
        .await?;
    wait_for_deleted_data(&store.admin, |it| {
        it.retained_bytes > 0 && it.complete_since_ms > Some(0)
    })
    .await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.cluster.agents[0].kill()?;
    for number in 0..LIVE {
        let key = number.to_string();
        let read = async || s3.check(BUCKET, &key, content(number)).await;
        settle::during(Fault::VendorOutage, TIMEOUT, read).await?;
    }
    Ok(())
}

/// Returns the output of `ullage vendor status`.
fn owner_status(disk: &Path, flags: &[&str]) -> anyhow::Result<String> {
    let mut command = ullage(&[])?;
    command.args(["vendor", "status"]).arg(disk).args(flags);
    let output = output_within(&mut command, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
