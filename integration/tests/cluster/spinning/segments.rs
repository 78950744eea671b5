//! Index rebuilds from the summaries of segments, and overwrites in a nearly full store.

use anyhow::ensure;
use std::fs;
use std::path::Path;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem, flip_bit};
use ullage_integration::http1::Body;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, seed, settle};

const BUCKET: &str = "segments";
const MIB: u64 = 1 << 20;

fn has_summary(segment: &Path) -> bool {
    segment.metadata().is_ok_and(|file| file.len() % 8 == 4)
}

#[tokio::test(flavor = "multi_thread")]
async fn index_is_rebuilt_from_summaries_after_kills_and_on_a_full_disk() -> anyhow::Result<()> {
    const TEST: &str = "index_is_rebuilt_from_summaries_after_kills_and_on_a_full_disk";
    let seed = seed::announce(TEST);
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(TEST, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 1024 * MIB)?;
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        gateways: 1,
        copies: 1,
        agents: vec![AgentPlan::default()],
        ..Plan::default()
    })?;
    let devices = ["a", "b"].map(|name| disk.path().join(name));
    cluster.agents[0].arguments = devices
        .iter()
        .map(|path| format!("--device={}", path.display()))
        .collect();
    cluster.start_all().await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let content = |key: &str| Content::new(seed, key, 200_000);
    let keys: Vec<String> = (0..40).map(|number| number.to_string()).collect();
    for batch in keys.chunks(30) {
        for key in batch {
            settle::until(settle::deadline(), async || {
                s3.put(BUCKET, key, Body::Content(content(key))).await
            })
            .await?;
        }
        cluster.agents[0].kill()?;
        cluster.agents[0].restart().await?;
    }
    let [first, second] =
        devices.map(|path| layout::segment_files(&path).into_iter().min().unwrap_or_default());
    settle::until(settle::deadline(), async || {
        for segment in [&first, &second] {
            ensure!(
                has_summary(segment) && !fs::read(segment)?.ends_with(&[0; 4]),
                "no summary yet"
            );
        }
        Ok(())
    })
    .await?;
    cluster.agents[0].kill()?;

    // Only the summary can find the records of the first segment, and only a scan those of the second.
    for (block, bytes) in (0..).zip(fs::read(&first)?.chunks(4096)) {
        if bytes.starts_with(b"ULGR") {
            flip_bit(&first, block * 4096 + 30, 0)?;
        }
    }
    let intact = fs::read(&second)?;
    flip_bit(&second, intact.len() as u64 - 1 - seed % 4108, 0)?;
    fs::remove_dir_all(cluster.agents[0].data().join("index"))?;
    let filler = disk.fill(MIB / 2)?;
    cluster.agents[0].restart().await?;
    for key in &keys {
        settle::until(settle::deadline(), async || {
            s3.check(BUCKET, key, content(key)).await
        })
        .await?;
    }
    fs::remove_file(filler)?;
    settle::until(settle::deadline(), async || {
        ensure!(
            fs::read(&second)? == intact,
            "the damaged summary was not replaced"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn overwrites_in_a_nearly_full_store_wait_for_deleted_space() -> anyhow::Result<()> {
    let seed = seed::announce("overwrites_in_a_nearly_full_store_wait_for_deleted_space");
    let store = Standalone::start(Options {
        device_capacity: Some(256 * MIB),
        ..Options::single().without_deletion_delay()
    })
    .await?;
    let space = Admin::for_standalone(&store)?.status()?.room;
    let objects = (space.free + space.leased) * 85 / 100 / MIB;
    let s3 = store.s3()?;
    s3.create_bucket(BUCKET).await?;
    // This client does not retry, so any 507 or 503 fails the test.
    for number in (0..objects).chain((0..objects).step_by(2)) {
        let key = number.to_string();
        s3.put(BUCKET, &key, Body::Content(Content::new(seed, &key, MIB)))
            .await?;
    }
    Ok(())
}
