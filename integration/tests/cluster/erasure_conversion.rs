//! Writes to erasure-coded classes, and conversion between whole copies and shards.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::time::{Duration, Instant};
use ullage_admin_api::fat::{FatChunk, GetFatObject};
use ullage_admin_api::moves::GetConversion;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3, content_md5};
use ullage_integration::{metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "cellar";
const KIB: u64 = 1 << 10;
const MIB: u64 = 1 << 20;

async fn run(admin: &Admin, command: &str) -> anyhow::Result<String> {
    let arguments: Vec<&str> = command.split(' ').collect();
    settle::until(settle::deadline(), async || admin.run(&arguments)).await
}

async fn start(vendors: usize, gateways: usize) -> anyhow::Result<Cluster> {
    let agent = AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        agents: vec![agent; vendors],
        gateways,
        copies: 3,
        ..Plan::default()
    })
    .await?;
    let create = Request::object("PUT", BUCKET, "");
    cluster.s3(0).send(&create, Body::Empty).await?.expect(200)?;
    Ok(cluster)
}

async fn put(s3: &S3, seed: u64, key: &str, bytes: u64) -> anyhow::Result<Content> {
    let content = Content::new(seed, key, bytes);
    s3.put(BUCKET, key, Body::Content(content)).await?;
    Ok(content)
}

/// Returns the data shards (1 for whole copies) and the good copies of each chunk of an object.
async fn layout(admin: &Admin, key: &str) -> anyhow::Result<Vec<(u8, usize)>> {
    let request = GetFatObject {
        bucket: BUCKET.to_owned(),
        key: key.to_owned(),
        version: None,
        at: None,
    };
    let object = settle::until(settle::deadline(), async || admin.call(&request).await).await?;
    let of = |chunk: &FatChunk| {
        let good = chunk.copies.iter().filter(|copy| copy.state == "good").count();
        (chunk.stripe.as_ref().map_or(1, |stripe| stripe.data_shards), good)
    };
    Ok(object.chunks.iter().map(of).collect())
}

async fn wait_for_layout(admin: &Admin, key: &str, expected: &[(u8, usize)]) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let found = layout(admin, key).await?;
        ensure!(
            found == expected,
            "{key} is stored as {found:?}, not as {expected:?}"
        );
        Ok(())
    })
    .await
}

async fn remaining(admin: &Admin) -> anyhow::Result<u64> {
    let state: Value = serde_json::from_str(&run(admin, "--json conversion status").await?)?;
    state["chunks_remaining"]
        .as_u64()
        .with_context(|| state.to_string())
}

async fn wait_for_remaining(admin: &Admin, is_reached: impl Fn(u64) -> bool) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let chunks = admin.call(&GetConversion {}).await?.chunks_remaining;
        ensure!(is_reached(chunks), "{chunks} chunks remain");
        Ok(())
    })
    .await
}

async fn wait_for_finding(admin: &Admin, code: &str, cause: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status.finding(code);
        ensure!(
            finding.is_some_and(|it| it.cause.contains(cause)),
            "{:?}",
            status.findings
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn aws_cli_stores_objects_as_shards_that_survive_two_lost_vendors() -> anyhow::Result<()> {
    const TEST: &str = "aws_cli_stores_objects_as_shards_that_survive_two_lost_vendors";
    let seed = seed::announce(TEST);
    let mut cluster = start(6, 1).await?;
    let admin = cluster.admin(0);
    run(&admin, "class set STANDARD --data-shards 4 --parity-shards 2").await?;
    let Some(aws) = cluster.client(TEST, "aws", 0) else {
        return Ok(());
    };
    let directory = tempfile::tempdir()?;
    let large = Content::new(seed, "large", 20 * MIB);
    large.write_file(&directory.path().join("large"))?;
    aws.run(directory.path(), &["s3", "cp", "large", "s3://cellar/large"])?;
    wait_for_layout(&admin, "large", &[(4, 6); 5]).await?;
    let used = admin.status()?.room.used;
    ensure!((30 * MIB..31 * MIB).contains(&used), "20 MiB take {used} bytes");

    let mut objects = Vec::new();
    for (bytes, expected) in [
        (48 * KIB - 1, vec![(1, 3)]),
        (128 * KIB, vec![(2, 4)]),
        (128 * KIB + 1, vec![(3, 5)]),
        (384 * KIB, vec![(4, 6)]),
        (4 * MIB + 1, vec![(4, 6), (1, 3)]),
    ] {
        let key = bytes.to_string();
        objects.push((put(&cluster.s3(0), seed, &key, bytes).await?, key.clone()));
        wait_for_layout(&admin, &key, &expected).await?;
    }
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    let aws = aws.retrying(Fault::Kill);
    aws.run(directory.path(), &["s3", "cp", "s3://cellar/large", "read"])?;
    large.check_file(&directory.path().join("read"))?;
    for (content, key) in objects {
        cluster.s3(0).check(BUCKET, &key, content).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_while_vendors_are_offline_and_are_completed_later() -> anyhow::Result<()> {
    let seed = seed::announce("writes_continue_while_vendors_are_offline_and_are_completed_later");
    let mut cluster = start(6, 1).await?;
    let admin = cluster.admin(0);
    run(&admin, "class set STANDARD --data-shards 4 --parity-shards 2").await?;
    let mut objects = Vec::new();
    // Until the gateway notices that a vendor is offline, it may still use a layout whose quorum is met without it.
    // A write also succeeds without a shard that arrives late.
    let layouts: [&[(u8, usize)]; 4] = [&[(4, 5)], &[(2, 4), (2, 3)], &[(1, 3), (2, 3), (1, 2)], &[(1, 2)]];
    for (vendor, allowed) in layouts.into_iter().enumerate() {
        cluster.agents[vendor].kill()?;
        let key = format!("without-{}", vendor + 1);
        objects.push((
            put(&cluster.s3(0).retrying(Fault::Kill), seed, &key, MIB).await?,
            key.clone(),
        ));
        let found = layout(&admin, &key).await?;
        ensure!(allowed.contains(&found[0]), "{key} is stored as {found:?}");
    }
    wait_for_finding(&admin, "conversion_stalled", "needs 6 vendors").await?;
    for agent in &mut cluster.agents[..4] {
        agent.restart().await?;
    }
    for (content, key) in objects {
        wait_for_layout(&admin, &key, &[(4, 6)]).await?;
        cluster.s3(0).check(BUCKET, &key, content).await?;
    }
    admin.wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn class_changes_convert_stored_data_within_the_limit_and_across_a_gateway_crash() -> anyhow::Result<()>
{
    const OBJECTS: u64 = 8;
    let seed =
        seed::announce("class_changes_convert_stored_data_within_the_limit_and_across_a_gateway_crash");
    let mut cluster = start(6, 1).await?;
    let admin = cluster.admin(0);
    let mut objects = Vec::new();
    for key in (0..OBJECTS).map(|number| number.to_string()) {
        objects.push((put(&cluster.s3(0), seed, &key, MIB).await?, key));
    }
    run(&admin, "conversion pause").await?;
    run(&admin, "class set STANDARD --data-shards 4 --parity-shards 2").await?;
    wait_for_finding(&admin, "conversion_paused", "8 chunks").await?;
    advice::run(
        &admin,
        Code::ConversionPaused,
        commands::LIMIT_CONVERSION,
        &["2MiB/s"],
    )
    .await?;
    assert_eq!(remaining(&admin).await?, OBJECTS);
    let resumed = Instant::now();
    run(&admin, "conversion resume").await?;
    wait_for_remaining(&admin, |chunks| chunks == 0).await?;
    let took = resumed.elapsed();
    ensure!(took >= Duration::from_secs(2), "8 MiB were converted in {took:?}");

    // The next conversion must still be running when the gateway is killed.
    run(&admin, "conversion limit 256KiB/s").await?;
    for (class, expected) in [
        ("--data-shards 4 --parity-shards 2", (4, 6)),
        ("--data-shards 3 --parity-shards 1", (3, 4)),
        ("--copies 2", (1, 2)),
    ] {
        run(&admin, &format!("class set STANDARD {class}")).await?;
        if expected == (3, 4) {
            wait_for_remaining(&admin, |chunks| (1..OBJECTS).contains(&chunks)).await?;
            cluster.gateways[0].kill()?;
            cluster.gateways[0].restart().await?;
            run(&admin, "conversion limit none").await?;
        }
        for (content, key) in &objects {
            cluster.s3(0).check(BUCKET, key, *content).await.context(class)?;
            wait_for_layout(&admin, key, &[expected]).await?;
            cluster.s3(0).check(BUCKET, key, *content).await.context(class)?;
        }
    }
    settle::until(settle::deadline(), async || {
        let space = admin.status()?.room;
        ensure!(
            space.erasing == 0 && space.used < 2 * OBJECTS * MIB + MIB,
            "{space:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn lifecycle_transition_converts_an_object_to_shards() -> anyhow::Result<()> {
    let seed = seed::announce("lifecycle_transition_converts_an_object_to_shards");
    let cluster = start(4, 2).await?;
    let admin = cluster.admin(0);
    run(&admin, "class set GLACIER --data-shards 3 --parity-shards 1").await?;
    let content = put(&cluster.s3(0), seed, "old", 5 * MIB).await?;
    wait_for_layout(&admin, "old", &[(1, 3); 2]).await?;
    let rules = b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter><Transition>\
        <Date>2020-01-01T00:00:00Z</Date><StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let md5 = content_md5(rules);
    let (query, headers) = ([("lifecycle", "")], [("content-md5", md5.as_str())]);
    let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
    cluster
        .s3(0)
        .send(&request, Body::Bytes(rules))
        .await?
        .expect(200)?;
    wait_for_layout(&admin, "old", &[(3, 4); 2]).await?;
    cluster.s3(1).check(BUCKET, "old", content).await?;
    cluster.settle(0).await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_gateway_converts_and_another_takes_over_when_it_dies() -> anyhow::Result<()> {
    let seed = seed::announce("one_gateway_converts_and_another_takes_over_when_it_dies");
    let mut cluster = start(3, 2).await?;
    let content = put(&cluster.s3(0), seed, "object", 9 * MIB).await?;
    run(&cluster.admin(0), "conversion limit 64KiB/s").await?;
    run(
        &cluster.admin(0),
        "class set STANDARD --data-shards 2 --parity-shards 1",
    )
    .await?;
    let converter = settle::until(settle::deadline(), async || {
        let mut active = Vec::new();
        for (index, gateway) in cluster.gateways.iter().enumerate() {
            let page = gateway.daemon.metrics().await?;
            if metrics::sum(&page, "ullage_gateway_converted_bytes_total", "") > Some(0.0) {
                active.push(index);
            }
        }
        ensure!(
            active.len() == 1,
            "these gateways have converted chunks: {active:?}"
        );
        Ok(active[0])
    })
    .await?;
    cluster.gateways[converter].kill()?;
    let admin = cluster.admin(1 - converter);
    ensure!(remaining(&admin).await? > 0);
    run(&admin, "conversion limit none").await?;
    wait_for_layout(&admin, "object", &[(2, 3); 3]).await?;
    cluster.s3(1 - converter).check(BUCKET, "object", content).await
}
