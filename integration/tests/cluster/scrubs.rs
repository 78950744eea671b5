//! Scrubs start periodically, when damage is detected, or when `vendor scrub` requests one. All kinds survive
//! restarts, and read from the medium, not from the page cache.

use std::os::unix::fs::FileExt as _;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use serde_json::{Value, json};
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{
    FileSystem, LoopFileSystem, corrupt_all_frames, flip_bit, switched_fault, written_blocks,
};
use ullage_integration::http1::Body;
use ullage_integration::process::read_sparse;
use ullage_integration::retry::Fault;
use ullage_integration::{layout, metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "scrubbed";
const OBJECTS: u64 = 12;
const BLOCK_BYTES: usize = 4096;
/// At this rate the first copy takes 10 minutes, so a scrub makes no progress until the agent restarts with
/// [`FAST`].
const SLOW: &str = "urgent_scrub_rate = '100B/s'\n";
const FAST: &str = "urgent_scrub_rate = \"64MiB\"\n";

/// Two vendors with one device each, so that each device has a copy of every object.
fn plan(metads: usize, settings: &str) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        device_capacity: 400 << 20,
        settings: format!("{settings}shutdown_timeout_s = 0\n"),
        ..AgentPlan::default()
    };
    Plan {
        metads,
        gateways: 1,
        agents: vec![agent; 2],
        ..Plan::default()
    }
}

async fn store(cluster: &Cluster, seed: u64) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    for number in 0..OBJECTS {
        let key = format!("object-{number}");
        s3.put(BUCKET, &key, Body::Content(Content::new(seed, &key, 60_000)))
            .await?;
    }
    cluster.admin(0).wait_until_healthy(settle::deadline()).await
}

/// Stops the agent gracefully. A killed agent would rebuild its index without the corrupted records, and
/// would never read them.
async fn restart_with(node: &mut Node, old: &str, new: &str) -> anyhow::Result<()> {
    node.stop().await?;
    node.edit_settings(old, new)?;
    node.restart().await
}

/// Runs `vendor scrub --wait` for the first vendor, and returns how many copies it read and how many were
/// damaged. The request is retried if it fails, but the wait must succeed on the first attempt.
fn scrub_and_wait(admin: &Admin) -> anyhow::Result<(u64, u64)> {
    for _ in 0..60 {
        let output = admin.output(&["--json", "vendor", "scrub", "vendor-1", "--wait"])?;
        let error = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            let result: Value = serde_json::from_slice(&output.stdout)?;
            let device = &result["devices"][0];
            ensure!(device["state"] == "finished", "{result}");
            let counts = device["copies"].as_u64().zip(device["damaged"].as_u64());
            return counts.with_context(|| result.to_string());
        }
        ensure!(
            !error.contains("stopped waiting") && !error.contains("resume"),
            "{error}"
        );
        println!("the scrub did not start: {error}");
        std::thread::sleep(Duration::from_secs(1));
    }
    anyhow::bail!("the scrub never started")
}

async fn expect_damage_finding(admin: &Admin) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status.finding(Code::DeviceDamaged.name());
        let finding = finding.with_context(|| format!("{:?}", status.findings))?;
        ensure!(
            finding.subject.name == "vendor-1" && finding.subject.device.is_some(),
            "{finding:?}"
        );
        ensure!(
            finding.cause.contains("has read 0") && !status.healthy,
            "{status:?}"
        );
        Ok(())
    })
    .await
}

fn saved_scrubs(agent: &Node) -> anyhow::Result<Value> {
    Ok(serde_json::from_slice(&std::fs::read(
        agent.data().join("scrubs"),
    )?)?)
}

async fn wait_for_first_scrub(agent: &Node) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let saved = saved_scrubs(agent)?;
        ensure!(saved["schedule"][0]["was_scrubbed"] == true, "{saved}");
        Ok(())
    })
    .await
}

async fn wait_for_log(agent: &Node, text: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        ensure!(agent.daemon.log()?.contains(text), "the log lacks {text:?}");
        Ok(())
    })
    .await
}

async fn restart_leader(cluster: &mut Cluster) -> anyhow::Result<()> {
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    cluster.metads[leader].restart().await
}

/// Flips bits of `segment` in the image of its file system, where the mounted file system's page cache does not see it.
fn damage_below_the_cache(image: &Path, segment: &Path) -> anyhow::Result<()> {
    let blocks = written_blocks(segment)?;
    let start = usize::try_from(blocks[blocks.len() / 2])?;
    // This read also ensures that the block is cached.
    let content = std::fs::read(segment)?;
    let block = &content[start..start + BLOCK_BYTES];
    for (offset, bytes) in read_sparse(image)? {
        if let Some(index) = bytes.chunks(BLOCK_BYTES).position(|candidate| candidate == block) {
            // At most one of the two flipped bits can be in a record's header.
            let at = offset + (index * BLOCK_BYTES) as u64;
            flip_bit(image, at + 1000, 0)?;
            return flip_bit(image, at + 3000, 0);
        }
    }
    anyhow::bail!("the block is not in the image")
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_scrub_finds_damage_below_a_warm_page_cache() -> anyhow::Result<()> {
    let name = "vendor_scrub_finds_damage_below_a_warm_page_cache";
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 600 << 20)?;
    let mut cluster = Cluster::prepare(plan(1, ""))?;
    let device = disk.path().join("device");
    let planned = format!("{:?}", cluster.devices(0)[0]);
    cluster.agents[0].edit_settings(&planned, &format!("{device:?}"))?;
    cluster.start_all().await?;
    store(&cluster, seed::announce(name)).await?;
    let admin = cluster.admin(0);
    let (copies, damaged) = scrub_and_wait(&admin)?;
    ensure!(
        copies >= OBJECTS && damaged == 0,
        "{copies} copies, {damaged} damaged"
    );

    let segments = layout::segment_files(&device);
    ensure!(segments.len() == 1, "{segments:?}");
    damage_below_the_cache(disk.image(), &segments[0])?;
    let (_, damaged) = scrub_and_wait(&admin)?;
    ensure!(damaged > 0, "the scrub read the page cache");
    // The finding clears, which shows that the detected damage did not trigger an endless series of scrubs.
    admin.wait_until_healthy(settle::deadline()).await?;

    cluster.agents[1].kill()?;
    settle::until(settle::deadline(), async || {
        let output = admin.output(&["vendor", "scrub", "vendor-2"])?;
        let error = String::from_utf8_lossy(&output.stderr);
        ensure!(
            !output.status.success() && error.contains("is offline"),
            "{output:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn scrubs_survive_restarts_and_leader_changes() -> anyhow::Result<()> {
    let seed = seed::announce("scrubs_survive_restarts_and_leader_changes");
    let mut cluster = Cluster::start(plan(3, SLOW)).await?;
    store(&cluster, seed).await?;
    let admin = cluster.admin(0);
    let mut random = seed::generator(seed, 1);
    for segment in layout::segment_files(&cluster.devices(0)[0]) {
        corrupt_all_frames(&segment, &mut random)?;
    }
    // A proof makes both vendors read their copies of this one object. A GET might use only the intact one.
    settle::until(settle::deadline(), async || {
        admin.run(&["fat", "proof", &format!("{BUCKET}/object-0")])?;
        let log = cluster.agents[0].daemon.log()?;
        ensure!(log.contains("starting an urgent scrub"), "no scrub has started");
        Ok(())
    })
    .await?;
    expect_damage_finding(&admin).await?;
    restart_leader(&mut cluster).await?;
    expect_damage_finding(&admin).await?;

    restart_with(&mut cluster.agents[0], SLOW, FAST).await?;
    settle::until(settle::deadline(), async || {
        let log = cluster.agents[0].daemon.log()?;
        ensure!(log.contains("urgent scrub ended"), "the scrub was not resumed");
        Ok(())
    })
    .await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    cluster.settle(0).await?;

    restart_with(&mut cluster.agents[0], FAST, SLOW).await?;
    let waiting = tokio::task::spawn_blocking({
        let admin = admin.clone();
        move || scrub_and_wait(&admin)
    });
    settle::until(settle::deadline(), async || {
        let saved = saved_scrubs(&cluster.agents[0])?;
        ensure!(saved["request"].as_u64() > Some(0), "{saved}");
        Ok(())
    })
    .await?;
    restart_leader(&mut cluster).await?;
    cluster.wait_for_leader(0).await?;
    ensure!(
        !waiting.is_finished(),
        "--wait did not wait: {:?}",
        waiting.await?
    );
    restart_with(&mut cluster.agents[0], SLOW, FAST).await?;
    // Only one copy was ever read by a client, but all were replaced.
    let (copies, damaged) = waiting.await??;
    ensure!(
        copies >= OBJECTS && damaged == 0,
        "{copies} copies, {damaged} damaged"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_records_found_at_startup_are_repaired_before_store_is_healthy() -> anyhow::Result<()> {
    let seed = seed::announce("damaged_records_found_at_a_start");
    let mut cluster = Cluster::start(plan(1, "")).await?;
    store(&cluster, seed).await?;
    cluster.agents[0].kill()?;
    // The rebuilt index lacks the overwritten records, so reading every indexed copy does not find them.
    std::fs::remove_dir_all(cluster.agents[0].data().join("index"))?;
    for segment in layout::segment_files(&cluster.devices(0)[0]) {
        let blocks = written_blocks(&segment)?;
        let file = std::fs::File::options().write(true).open(&segment)?;
        for block in &blocks[blocks.len() / 3..blocks.len() * 2 / 3] {
            file.write_all_at(&[0xa5; BLOCK_BYTES], *block)?;
        }
    }
    cluster.agents[0].spawn()?;
    settle::until(settle::deadline(), async || {
        let log = cluster.agents[0].daemon.log()?;
        ensure!(log.contains("urgent scrub ended"), "no scrub has ended");
        Ok(())
    })
    .await?;
    cluster.admin(0).wait_until_healthy(settle::deadline()).await?;

    cluster.agents[1].kill()?;
    let s3 = cluster.s3(0);
    for number in 0..OBJECTS {
        let key = format!("object-{number}");
        let content = Content::new(seed, &key, 60_000);
        settle::during(Fault::Kill, settle::deadline(), async || {
            s3.check(BUCKET, &key, content).await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn periodic_scrub_continues_from_its_position_after_a_crash() -> anyhow::Result<()> {
    // A copy takes 4 s, so the position is first saved after three copies.
    const CRAWLING: &str = "scrub_rate = '15000B/s'\nscrub_pause_s = 1\n";
    let mut cluster = Cluster::start(plan(1, FAST)).await?;
    store(&cluster, seed::announce("periodic_scrub_continues")).await?;
    let agent = &mut cluster.agents[0];
    restart_with(agent, FAST, CRAWLING).await?;
    let pieces_read = async |agent: &Node| {
        let page = agent.daemon.metrics().await?;
        metrics::sum(&page, "ullage_agent_scrubbed_pieces_total", "").context("the metric is missing")
    };
    let saved_copies = |agent: &Node| {
        let copies = saved_scrubs(agent)?["running"][0]["progress"]["copies"].as_f64();
        copies
            .filter(|copies| *copies > 0.0)
            .context("no position is saved")
    };
    settle::until(settle::deadline(), async || saved_copies(agent)).await?;
    agent.kill()?;
    let before = saved_copies(agent)?;

    // With the default pause, a new scrub would start only after a day.
    agent.edit_settings(CRAWLING, "")?;
    agent.restart().await?;
    wait_for_first_scrub(agent).await?;
    let after = pieces_read(agent).await?;
    let (copies, _) = scrub_and_wait(&cluster.admin(0))?;
    assert_eq!((before + after).to_string(), copies.to_string());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn device_that_was_never_scrubbed_is_reported_when_overdue() -> anyhow::Result<()> {
    const DISABLED: &str = "scrub_rate = 0\nscrub_pause_s = 1\n";
    const ENABLED: &str = "# The default scrub settings\n";
    const AGE_S: u32 = 31 * 86_400;
    let mut cluster = Cluster::start(plan(1, DISABLED)).await?;
    store(&cluster, seed::announce("device_that_was_never_scrubbed")).await?;
    let admin = cluster.admin(0);
    let scrub_age = async || {
        let page = cluster.metads[0].daemon.metrics().await?;
        metrics::sum(&page, "ullage_metad_scrub_age_seconds", r#"vendor="vendor-1""#)
            .context("the vendor has no scrub age")
    };
    settle::until(settle::deadline(), &scrub_age).await?;

    let agent = &mut cluster.agents[0];
    let age = async |agent: &mut Node| {
        agent.stop().await?;
        let mut saved = saved_scrubs(agent)?;
        let since = &mut saved["schedule"][0]["since_s"];
        *since = (since.as_u64().context("no date is saved")? - u64::from(AGE_S)).into();
        std::fs::write(agent.data().join("scrubs"), saved.to_string())?;
        agent.restart().await
    };
    age(agent).await?;
    settle::until(settle::deadline(), async || {
        let mut findings = admin.findings()?;
        findings.retain(|it| it.code == Code::ScrubOverdue.name());
        let cause = "vendor-1 has stored data for 31 days and was never scrubbed";
        ensure!(
            findings.len() == 1 && findings[0].cause.contains(cause),
            "{findings:?}"
        );
        ensure!(scrub_age().await? >= f64::from(AGE_S), "the alert would not fire");
        Ok(())
    })
    .await?;

    // The default pause of a day has passed, although the agent has only just started.
    restart_with(agent, DISABLED, ENABLED).await?;
    wait_for_first_scrub(agent).await?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        ensure!(status.finding(Code::ScrubOverdue.name()).is_none(), "{status:?}");
        ensure!(scrub_age().await? < 3600.0, "the alert would not clear");
        Ok(())
    })
    .await?;

    restart_with(agent, ENABLED, DISABLED).await?;
    age(agent).await?;
    advice::follow(&admin, Code::ScrubOverdue, commands::SCRUB).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn periodic_scrubs_recover_from_an_unreadable_schedule_and_find_damage() -> anyhow::Result<()> {
    let seed = seed::announce("unreadable_schedule");
    let mut cluster = Cluster::start(plan(1, FAST)).await?;
    store(&cluster, seed).await?;
    let segments = layout::segment_files(&cluster.devices(0)[0]);
    let agent = &mut cluster.agents[0];
    agent.stop().await?;
    std::fs::write(agent.data().join("scrubs"), "{")?;
    agent.restart().await?;
    wait_for_first_scrub(agent).await?;

    restart_with(agent, FAST, "scrub_pause_s = 1\n").await?;
    for segment in segments {
        corrupt_all_frames(&segment, &mut seed::generator(seed, 1))?;
    }
    wait_for_log(agent, "found a damaged copy; starting an urgent scrub").await?;
    wait_for_log(agent, "urgent scrub ended").await
}

#[tokio::test(flavor = "multi_thread")]
async fn scrub_finds_a_bad_sector_a_deleted_segment_and_damage_in_compacted_copies() -> anyhow::Result<()> {
    const FAULT: &str = "BAD_SECTOR_FILE";
    const KEPT: u64 = 2;
    let name = "scrub_finds_a_bad_sector";
    let seed = seed::announce(name);
    let directory = tempfile::tempdir()?;
    let Some(environment) = switched_fault(directory.path(), FAULT)? else {
        skip(name, "needs a C compiler");
        return Ok(());
    };
    // Only erased copies cause a compaction.
    let mut cluster = Cluster::prepare(
        Plan {
            metad_settings: "vendors.audits_per_day = 0\nvendors.heartbeat_ms = 300".to_owned(),
            ..plan(1, FAST)
        }
        .without_deletion_delay(),
    )?;
    cluster.agents[0].environment.extend(environment);
    cluster.start_all().await?;
    store(&cluster, seed).await?;
    let admin = cluster.admin(0);
    let device = cluster.devices(0)[0].clone();

    // One read covers all copies. This offset is in the middle of the second one.
    std::fs::write(directory.path().join(FAULT), vec![0; 90_000])?;
    let (copies, damaged) = scrub_and_wait(&admin)?;
    ensure!(
        copies >= OBJECTS && damaged == 1,
        "{copies} copies, {damaged} damaged"
    );
    std::fs::remove_file(directory.path().join(FAULT))?;
    admin.wait_until_healthy(settle::deadline()).await?;

    // The restart seals the segment, so that it is compacted while the scrub waits at its first record.
    let sealed = layout::segment_files(&device).remove(0);
    restart_with(&mut cluster.agents[0], FAST, SLOW).await?;
    settle::until(settle::deadline(), async || {
        admin.run(&["vendor", "scrub", "vendor-1"])
    })
    .await?;
    for number in KEPT..OBJECTS {
        cluster.s3(0).delete(BUCKET, &format!("object-{number}")).await?;
    }
    cluster.settle(0).await?;
    settle::until(settle::deadline(), async || {
        ensure!(!sealed.exists(), "the segment was not compacted");
        Ok(())
    })
    .await?;
    for segment in layout::segment_files(&device) {
        corrupt_all_frames(&segment, &mut seed::generator(seed, 1))?;
    }
    restart_with(&mut cluster.agents[0], SLOW, FAST).await?;
    settle::until(settle::deadline(), async || {
        let saved = saved_scrubs(&cluster.agents[0])?;
        ensure!(saved["completed"][0]["damaged"] == KEPT, "{saved}");
        Ok(())
    })
    .await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    cluster.settle(0).await?;

    // The agent still has the files open.
    for segment in layout::segment_files(&device) {
        std::fs::remove_file(segment)?;
    }
    let (_, damaged) = scrub_and_wait(&admin)?;
    ensure!(damaged >= KEPT, "{damaged} damaged");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn periodic_scrub_is_reported_when_late_and_rests_when_ahead() -> anyhow::Result<()> {
    const CRAWLING: &str = "scrub_rate = '100B/s'\nscrub_pause_s = 1\n";
    const DAY_S: u64 = 86_400;
    let mut cluster = Cluster::start(plan(1, CRAWLING)).await?;
    store(&cluster, seed::announce("periodic_scrub_is_reported_when_late")).await?;
    let admin = cluster.admin(0);
    let agent = &mut cluster.agents[0];
    let mut saved = settle::until(settle::deadline(), async || {
        let saved = saved_scrubs(agent)?;
        ensure!(saved["running"][0].is_object(), "{saved}");
        Ok(saved)
    })
    .await?;
    agent.stop().await?;
    saved["running"][0]["started_s"] = json!(UNIX_EPOCH.elapsed()?.as_secs() - 15 * DAY_S);
    std::fs::write(agent.data().join("scrubs"), saved.to_string())?;
    agent.restart().await?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status.finding(Code::ScrubOverdue.name());
        ensure!(
            finding.is_some_and(|it| it.cause.contains("within 14 days")),
            "{status:?}"
        );
        Ok(())
    })
    .await?;

    // The first of 13 bursts is complete, and the second is due in a few seconds.
    agent.stop().await?;
    let next_burst_s = UNIX_EPOCH.elapsed()?.as_secs() + 4;
    saved["running"][0]["started_s"] = json!(next_burst_s - DAY_S);
    saved["running"][0]["progress"]["bytes"] = json!(1_u64 << 40);
    saved["running"][0]["progress"]["total_bytes"] = json!(13_u64 << 40);
    std::fs::write(agent.data().join("scrubs"), saved.to_string())?;
    agent.edit_settings(CRAWLING, "")?;
    agent.restart().await?;
    wait_for_first_scrub(agent).await?;
    let saved = saved_scrubs(agent)?;
    ensure!(
        saved["schedule"][0]["since_s"].as_u64() >= Some(next_burst_s),
        "{saved}"
    );
    Ok(())
}
