//! Races between two gateways: a conditional write has exactly one winner, and the last free space is
//! allocated only once.

use std::collections::BTreeMap;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{seed, settle};

const BUCKET: &str = "races";
const MIB: u64 = 1 << 20;

/// Sends one conditional write and returns its status.
async fn conditional_put(
    s3: S3,
    key: String,
    headers: Vec<(&'static str, String)>,
    content: Content,
) -> anyhow::Result<u16> {
    let headers: Vec<_> = headers
        .iter()
        .map(|(name, value)| (*name, value.as_str()))
        .collect();
    let request = Request::object("PUT", BUCKET, &key).headers(&headers);
    Ok(s3.send(&request, Body::Content(content)).await?.status())
}

#[tokio::test(flavor = "multi_thread")]
async fn conditional_write_has_exactly_one_winner() -> anyhow::Result<()> {
    let seed = seed::announce("conditional_write_has_exactly_one_winner");
    let rounds = seed::number_from_env("ULLAGE_TEST_RACES", seed::ci_or_all(60, 1000));
    let keys = seed::ci_or_all(20, 100);
    let cluster = Cluster::start_default().await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    for round in 0..rounds {
        let key = format!("race/{:03}", round % keys);
        let first = round < keys;
        // Each key is created once, and then overwritten repeatedly on condition of its current ETag.
        let condition = if first {
            ("if-none-match", "*".to_owned())
        } else {
            let head = cluster
                .s3(0)
                .send(&Request::object("HEAD", BUCKET, &key), Body::Empty)
                .await?;
            ("if-match", format!("\"{}\"", head.expect(200)?.etag()))
        };
        let contents: Vec<_> = (0..4)
            .map(|racer| {
                Content::new(
                    seed,
                    &format!("{key}#{round}.{racer}"),
                    // The length always differs from that of the previous body. Otherwise the bodies could be
                    // equal by chance, and the ETag would not change.
                    round / keys + if round % 3 == 0 { 9000 } else { 90 },
                )
            })
            .collect();
        let racers: Vec<_> = contents
            .iter()
            .enumerate()
            .map(|(racer, content)| {
                let condition = vec![condition.clone()];
                tokio::spawn(conditional_put(
                    cluster.s3(racer % 2),
                    key.clone(),
                    condition,
                    *content,
                ))
            })
            .collect();
        let mut statuses = Vec::new();
        for racer in racers {
            statuses.push(racer.await??);
        }
        let winners: Vec<_> = (0..4).filter(|racer| statuses[*racer] == 200).collect();
        ensure!(winners.len() == 1, "round {round}: {statuses:?}");
        ensure!(
            statuses.iter().all(|status| matches!(status, 200 | 412 | 409)),
            "round {round}: {statuses:?}"
        );
        let reader = cluster.s3(usize::try_from(round % 2)?);
        reader
            .check(BUCKET, &key, contents[winners[0]])
            .await
            .with_context(|| format!("round {round}"))?;
    }
    concurrent_writes_respect_quota(&cluster, seed).await
}

/// Concurrent writes through both gateways fill a bucket exactly up to its quota, and no further.
async fn concurrent_writes_respect_quota(cluster: &Cluster, seed: u64) -> anyhow::Result<()> {
    const BUCKET: &str = "quota";
    const BYTES: u64 = 9000;
    const FITTING_OBJECTS: usize = 3;
    let (admin, s3) = (cluster.admin(1), cluster.s3(0));
    s3.create_bucket(BUCKET).await?;
    let bytes = (BYTES * (FITTING_OBJECTS as u64 + 1) - 1).to_string();
    admin.run(&["bucket", "quota", BUCKET, "--bytes", &bytes])?;
    let racers: Vec<_> = (0..8)
        .map(|racer| {
            let (s3, key) = (cluster.s3(racer % 2), format!("racer {racer}"));
            tokio::spawn(async move {
                let content = Content::new(seed, &key, BYTES);
                let request = Request::object("PUT", BUCKET, &key);
                let response = s3.send(&request, Body::Content(content)).await?;
                anyhow::Ok((response.status(), response.element("Code"), key))
            })
        })
        .collect();
    let mut stored = Vec::new();
    for racer in racers {
        match racer.await?? {
            (200, _, key) => stored.push(key),
            (403, Some(code), _) if code == "QuotaExceeded" => {}
            other => anyhow::bail!("{other:?}"),
        }
    }
    ensure!(
        stored.len() == FITTING_OBJECTS,
        "stored {stored:?}, expected {FITTING_OBJECTS} objects"
    );
    let bucket_info = admin.bucket(BUCKET)?;
    ensure!(
        (bucket_info.versions, bucket_info.bytes) == (FITTING_OBJECTS as u64, BYTES * FITTING_OBJECTS as u64),
        "{bucket_info:?}"
    );
    // Deleting an object frees quota.
    s3.delete(BUCKET, &stored[0]).await?;
    let again = Content::new(seed, "again", BYTES);
    cluster.s3(1).put(BUCKET, "again", Body::Content(again)).await?;
    let table = admin.run(&["bucket", "list"])?;
    ensure!(
        table.contains(BUCKET) && table.contains(&bytes),
        "unexpected `bucket list` output:\n{table}"
    );
    Ok(())
}

/// Puts objects until the store reports that it is full. Returns the stored objects.
async fn fill(s3: S3, seed: u64, gateway: usize, bytes: u64) -> anyhow::Result<BTreeMap<String, Content>> {
    let mut stored = BTreeMap::new();
    loop {
        let key = format!("fill/{gateway}/{:04}", stored.len());
        let content = Content::new(seed, &key, bytes);
        let response = s3
            .send(&Request::object("PUT", BUCKET, &key), Body::Content(content))
            .await?;
        match response.status() {
            200 => {
                stored.insert(key, content);
            }
            507 => return Ok(stored),
            status => anyhow::bail!("{key}: {status}: {}", response.text()),
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_gateways_fill_store_without_overcommitting() -> anyhow::Result<()> {
    let seed = seed::announce("concurrent_gateways_fill_store_without_overcommitting");
    let plan = Plan {
        metads: seed::ci_or_all(1, 3),
        agents: vec![
            AgentPlan {
                devices: 1,
                // 128 MiB is reserved. The rest must exceed the first leases of both gateways, 64 MiB each.
                device_capacity: seed::ci_or_all(320, 768) * MIB,
                ..AgentPlan::default()
            };
            3
        ],
        ..Plan::default()
    };
    let cluster = Cluster::start(plan).await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    // A move briefly holds space at two vendors. That space would be freed after the store was reported full.
    cluster.admin(0).run(&["rebalance", "pause"])?;
    let bytes = 5 * MIB;
    let fillers: Vec<_> = (0..2)
        .map(|gateway| tokio::spawn(fill(cluster.s3(gateway), seed, gateway, bytes)))
        .collect();
    let mut stored = BTreeMap::new();
    for filler in fillers {
        stored.extend(filler.await??);
    }
    let status = cluster.admin(0).status()?;
    println!("{} objects stored, then {status:?}", stored.len());
    // Check that the store really was full. Any space that leases were holding back would become available
    // now.
    for gateway in 0..2 {
        let more = fill(cluster.s3(gateway), seed, gateway + 2, bytes).await?;
        println!("gateway {gateway}: {} more", more.len());
        ensure!(
            more.len() <= 2,
            "the store reported that it was full, but accepted {} more objects",
            more.len()
        );
        stored.extend(more);
    }
    for (index, (key, content)) in stored.iter().enumerate() {
        cluster.s3(index % 2).check(BUCKET, key, *content).await?;
    }
    ensure!(
        cluster.s3(0).list_keys(BUCKET, "").await?.len() == stored.len(),
        "a rejected object is listed"
    );
    for key in stored.keys() {
        cluster.s3(0).delete(BUCKET, key).await?;
    }
    let again = Content::new(seed, "again", bytes);
    for gateway in 0..2 {
        let s3 = cluster.s3(gateway);
        settle::during(Fault::FullDisk, settle::deadline(), async || {
            s3.put(BUCKET, "again", Body::Content(again)).await
        })
        .await?;
    }
    cluster.settle(0).await
}
