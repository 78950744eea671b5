//! Vendors rebuild the shards of erasure-coded chunks that are lost or damaged, and move readable shards like
//! any other copy.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::{Admin, Vendor};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::faults::corrupt_all_frames;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{layout, metrics, seed, settle, validate};

const BUCKET: &str = "coded";
const MIB: u64 = 1 << 20;
/// One chunk, whose last data shard is shorter than the others.
const BYTES: u64 = 2 * MIB - 1001;
const QUICK_HEARTBEATS: &str = "vendors.heartbeat_ms = 300";

fn agent(device_capacity: u64) -> AgentPlan {
    AgentPlan {
        devices: 1,
        device_capacity,
        ..AgentPlan::default()
    }
}

/// Starts `agents`, and makes STANDARD an erasure-coded class.
async fn start(
    agents: Vec<AgentPlan>,
    data_shards: &str,
    parity_shards: &str,
    metad_settings: &str,
) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents,
        metad_settings: metad_settings.to_owned(),
        ..Plan::default()
    })
    .await?;
    let shards = ["--data-shards", data_shards, "--parity-shards", parity_shards];
    cluster
        .admin(0)
        .run(&[&["class", "set", "STANDARD"][..], &shards].concat())?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

async fn store(cluster: &Cluster, seed: u64, count: usize) -> anyhow::Result<Vec<(String, Content)>> {
    let mut objects = Vec::new();
    for number in 0..count {
        let key = format!("object-{number}");
        let content = Content::new(seed, &key, BYTES);
        cluster.s3(0).put(BUCKET, &key, Body::Content(content)).await?;
        objects.push((key, content));
    }
    cluster.admin(0).wait_until_converted(settle::deadline()).await?;
    cluster.admin(0).wait_until_replicated(settle::deadline()).await?;
    Ok(objects)
}

async fn check(cluster: &Cluster, objects: &[(String, Content)]) -> anyhow::Result<()> {
    for (key, content) in objects {
        cluster
            .s3(0)
            .check(BUCKET, key, *content)
            .await
            .with_context(|| key.clone())?;
    }
    Ok(())
}

fn vendor(admin: &Admin, index: usize) -> anyhow::Result<Vendor> {
    let name = format!("vendor-{}", index + 1);
    let found = admin.vendors()?.into_iter().find(|row| row.name == name);
    found.with_context(|| format!("{name} is not registered"))
}

/// Adds up a metric of the agents from `first` on.
async fn total(cluster: &Cluster, first: usize, metric: &str, labels: &str) -> anyhow::Result<f64> {
    let mut total = 0.0;
    for agent in &cluster.agents[first..] {
        let page = agent.daemon.metrics().await?;
        total += metrics::sum(&page, metric, labels).with_context(|| format!("no {metric}"))?;
    }
    Ok(total)
}

async fn rebuilt_shards(cluster: &Cluster, first: usize) -> anyhow::Result<f64> {
    total(
        cluster,
        first,
        "ullage_agent_rebuilds_total",
        "outcome=\"rebuilt\"",
    )
    .await
}

async fn wait_for_operations(traffic: &Traffic, count: u64) -> anyhow::Result<()> {
    let goal = traffic.acknowledged() + count;
    settle::until(settle::deadline(), async || {
        ensure!(traffic.acknowledged() >= goal, "writes are not making progress");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn objects_survive_loss_of_two_vendors_twice() -> anyhow::Result<()> {
    let seed = seed::announce("objects_survive_loss_of_two_vendors_twice");
    let mut cluster = start(vec![agent(4096 * MIB); 8], "4", "2", SHORT_VENDOR_TIMEOUTS).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    let objects = store(&cluster, seed, 6).await?;
    let writers = traffic::Plan {
        writers: 2,
        keys_per_writer: 8,
        lengths: vec![40_000, 300_000, 1_100_000],
        attempts: 4,
        pause: Duration::from_millis(100),
        ..traffic::Plan::varied("load", seed)
    };
    s3.create_bucket(&writers.bucket).await?;
    let traffic = Traffic::start(&s3, &writers, 0, &History::default());
    wait_for_operations(&traffic, 16).await?;

    traffic.expect_fault(Fault::Kill);
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    settle::until(settle::deadline(), async || {
        // A failed read is returned as the result, so that it is not retried.
        if let Err(error) = check(&cluster, &objects[..2]).await {
            return Ok(Err(error));
        }
        for index in 0..2 {
            ensure!(
                vendor(&admin, index)?.plan == "given up",
                "the vendor is not declared lost yet"
            );
        }
        ensure!(
            rebuilt_shards(&cluster, 2).await? > 0.0,
            "no shard has been rebuilt"
        );
        Ok(Ok(()))
    })
    .await??;
    wait_for_operations(&traffic, 4).await?;
    let mut history = traffic.finish().await?;
    admin.wait_until_replicated(settle::deadline()).await?;

    cluster.agents[2].kill()?;
    cluster.agents[3].kill()?;
    check(&cluster, &objects).await?;
    validate::check(&s3, &writers.bucket, &mut history).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalancing_and_drain_move_shards_without_rebuilding() -> anyhow::Result<()> {
    let seed = seed::announce("rebalancing_and_drain_move_shards_without_rebuilding");
    // 192 MiB of each device is usable, so 24 shards of 1 MiB exceed the gap that triggers rebalancing.
    let mut cluster = start(vec![agent(320 * MIB); 3], "2", "1", QUICK_HEARTBEATS).await?;
    let admin = cluster.admin(0);
    let objects = store(&cluster, seed, 24).await?;
    let shards_at = |index| anyhow::Ok(admin.fat_copies(&vendor(&admin, index)?.vendor)?.len());

    // A move to a vendor that is still starting fails, after which the drain would rebuild the shard.
    admin.run(&["rebalance", "pause"])?;
    let new = cluster.add_agent(&agent(4096 * MIB))?;
    cluster.agents[new].restart().await?;
    admin.run(&["rebalance", "resume"])?;
    settle::until(settle::deadline(), async || {
        ensure!(shards_at(new)? >= 3, "too few shards have been rebalanced");
        Ok(())
    })
    .await?;
    admin.run(&["vendor", "drain", "vendor-1"])?;
    settle::until(settle::deadline(), async || {
        ensure!(shards_at(0)? == 0, "the drain has not finished");
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    ensure!(
        rebuilt_shards(&cluster, 0).await? < 0.5,
        "a readable shard was rebuilt"
    );

    // Every read now depends on a shard that has moved.
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    check(&cluster, &objects).await
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupted_shards_are_rebuilt_once_repair_is_resumed() -> anyhow::Result<()> {
    let seed = seed::announce("corrupted_shards_are_rebuilt_once_repair_is_resumed");
    let mut cluster = start(vec![agent(4096 * MIB); 3], "2", "1", QUICK_HEARTBEATS).await?;
    let admin = cluster.admin(0);
    let objects = store(&cluster, seed, 3).await?;
    admin.run(&["repair", "pause"])?;
    let mut random = seed::generator(seed, 1);
    for segment in layout::segment_files(&cluster.devices(0)[0]) {
        corrupt_all_frames(&segment, &mut random)?;
    }
    admin.run(&["vendor", "scrub", "vendor-1"])?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let is_reported = status
            .findings
            .iter()
            .any(|finding| finding.cause.contains("repair is paused"));
        let at_risk = status.chunks.as_ref().map(|chunks| chunks.last);
        ensure!(is_reported && at_risk == Some(3), "{status:?}");
        Ok(())
    })
    .await?;
    ensure!(
        rebuilt_shards(&cluster, 0).await? < 0.5,
        "a shard was rebuilt during the pause"
    );

    admin.run(&["repair", "limit", "256KiB/s"])?;
    let mut before_first = Instant::now();
    admin.run(&["repair", "resume"])?;
    settle::until(settle::deadline(), async || {
        let polled = Instant::now();
        if total(&cluster, 0, "ullage_agent_rebuild_bytes_total", "").await? < 0.5 {
            before_first = polled;
            anyhow::bail!("no rebuild has started");
        }
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    // The limit counts the sources' bytes, so the third rebuild is ordered 14 s after the first. Counting only
    // the rebuilt bytes would give 6 s.
    let took = before_first.elapsed();
    ensure!(took >= Duration::from_secs(9), "the rebuilds took only {took:?}");
    ensure!(rebuilt_shards(&cluster, 0).await? >= 3.0);
    // Each of the three rebuilds reads two shards of about 1 MiB.
    let received = total(
        &cluster,
        0,
        "ullage_agent_rebuild_bytes_total",
        "direction=\"received\"",
    )
    .await?;
    ensure!(
        (6.2e6..6.4e6).contains(&received),
        "rebuilds read {received} bytes"
    );
    cluster.agents[1].kill()?;
    check(&cluster, &objects).await
}

#[tokio::test(flavor = "multi_thread")]
async fn range_reads_decode_around_a_frozen_vendor_and_have_a_corrupted_shard_rebuilt() -> anyhow::Result<()>
{
    let seed = seed::announce("range_reads_decode_around_a_frozen_vendor");
    // Only a read can find the damage.
    let unscrubbed = AgentPlan {
        settings: "scrub_rate = 0\n".to_owned(),
        ..agent(4096 * MIB)
    };
    let cluster = start(vec![unscrubbed; 4], "2", "2", "vendors.audits_per_day = 0").await?;
    let (key, content) = store(&cluster, seed, 1).await?.remove(0);
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    let (copies, vendors) = (
        admin.fat_show(BUCKET, &key)?.chunks.remove(0).copies,
        admin.vendors()?,
    );
    let holder = |shard| {
        let copy = copies
            .iter()
            .find(|it| it.shard == Some(shard))
            .context("no such shard")?;
        let row = vendors.iter().find(|it| it.vendor == copy.vendor);
        cluster.agent_named(&row.context("no such vendor")?.name)
    };
    // The range spans both data shards.
    let range = format!("bytes={}-{}", MIB - 500, MIB + 499);
    let headers = [("range", range.as_str())];
    let read_range = async || {
        let request = Request::object("GET", BUCKET, &key).headers(&headers);
        let response = s3.send(&request, Body::Empty).await?.expect(206)?;
        ensure!(
            response.body == content.part(MIB - 500, 1000).to_vec(),
            "wrong bytes"
        );
        Ok(())
    };
    read_range().await?;

    for segment in layout::segment_files(&cluster.devices(holder(0)?)[0]) {
        corrupt_all_frames(&segment, &mut seed::generator(seed, 1))?;
    }
    cluster.agents[holder(1)?].daemon.pause()?;
    read_range().await?;
    cluster.agents[holder(1)?].daemon.resume()?;
    let page = cluster.gateways[0].daemon.metrics().await?;
    ensure!(metrics::sum(&page, "ullage_gateway_read_decoded_bytes_total", "") >= Some(1000.0));
    settle::until(settle::deadline(), async || {
        ensure!(
            rebuilt_shards(&cluster, 0).await? > 0.5,
            "no shard has been rebuilt"
        );
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    read_range().await
}
