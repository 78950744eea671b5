//! The leader keeps the backup on the vendors current, replicated and bounded.

use crate::operations::fixture::wait_for_metric;
use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use serde_json::Value;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::daemon::ullage;
use ullage_integration::http1::Body;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{metrics, settle};
use ullage_protocol::vendor_backup::BackupName;

const BUCKET: &str = "confidential-bucket";
const TIMEOUT: Duration = Duration::from_secs(90);
const LAG_MAX: Duration = Duration::from_secs(10);

#[tokio::test(flavor = "multi_thread")]
async fn copies_stay_current_and_are_repaired_and_drained() -> anyhow::Result<()> {
    let mut cluster = start(3, vec![AgentPlan::default(); 4], "").await?;
    let admin = cluster.admin(0);
    let holders = identical_copies(&cluster, 3).await?;
    let text = admin.run(&["status"])?;
    ensure!(
        text.contains("complete restore") && !text.contains("backup_"),
        "{text}"
    );
    for content in copy_of(&cluster, holders[0])?.values() {
        ensure!(!content.windows(BUCKET.len()).any(|it| it == BUCKET.as_bytes()));
    }

    cluster.agents[holders[0]].pause()?;
    write(&cluster, 1).await?;
    require_backup_in_time(&cluster)
        .await
        .context("with a hanging holder")?;
    cluster.agents[holders[0]].resume()?;
    let leader = cluster.leader(0)?;
    write(&cluster, 1).await?;
    cluster.metads[leader].kill()?;
    require_backup_in_time(&cluster)
        .await
        .context("after the leader was killed")?;
    ensure!(
        identical_copies(&cluster, 3).await? == holders,
        "the holders have changed"
    );
    ensure!(
        wait_for_backup(&admin)?["full_backups"] == 1,
        "the new leader did not continue the chain"
    );

    // Another vendor takes over while all holders are offline, and their history must survive that.
    let oldest = wait_for_backup(&admin)?["oldest_ms"].take();
    for holder in &holders {
        cluster.agents[*holder].pause()?;
    }
    settle::until(TIMEOUT, async || {
        ensure!((0..4).all(|agent| !files(&cluster, agent, "full").is_empty()));
        Ok(())
    })
    .await?;
    for holder in &holders {
        cluster.agents[*holder].resume()?;
    }
    let holders = identical_copies(&cluster, 3).await?;
    ensure!(
        wait_for_backup(&admin)?["oldest_ms"] == oldest,
        "the history was lost"
    );

    damage(&cluster, holders[0], "full")?;
    std::fs::remove_file(&files(&cluster, holders[1], "log")[0])?;
    let name = cluster.agents[holders[0]].name.clone();
    admin.run(&["vendor", "scrub", &name])?;
    identical_copies(&cluster, 3).await?;
    let repaired = "ullage_metad_vendor_backup_repaired_bytes_total";
    wait_for_metric(&cluster.metads[cluster.leader(0)?], repaired, "").await?;

    admin.run(&["vendor", "drain", &name, "--wait"])?;
    ensure!(
        copy_of(&cluster, holders[0])?.is_empty(),
        "the drain has left files behind"
    );
    let spare = (0..4)
        .find(|agent| !holders.contains(agent))
        .context("no spare vendor")?;
    ensure!(
        !files(&cluster, spare, "full").is_empty(),
        "the drain ended before the copy had moved"
    );

    for holder in identical_copies(&cluster, 3).await? {
        damage(&cluster, holder, "full")?;
    }
    admin.run(&["vendor", "scrub", &cluster.agents[spare].name])?;
    settle::until(TIMEOUT, async || {
        ensure!(
            files(&cluster, spare, "full").len() > 2,
            "a backup without an intact copy was not replaced"
        );
        Ok(())
    })
    .await?;

    // The damaged file is still part of the history.
    wait_for_backup(&admin)?;
    let failed_reads = |cluster: &Cluster| -> anyhow::Result<usize> {
        let logs = cluster.metads.iter().map(|node| node.daemon.log());
        logs.map(|log| Ok(log?.matches("cannot read a file of the metadata backup").count()))
            .sum()
    };
    let last_leader = cluster.leader(0)?;
    cluster.metads[last_leader].kill()?;
    let before = failed_reads(&cluster)?;
    cluster.metads[leader].restart().await?;
    wait_for_backup(&admin)?;
    ensure!(
        failed_reads(&cluster)? >= before + 3,
        "the new leader reported current copies before it had verified them"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn churn_is_bounded_and_an_idle_store_writes_nothing() -> anyhow::Result<()> {
    let small = AgentPlan {
        devices: 1,
        device_capacity: 192 << 20,
        ..AgentPlan::default()
    };
    let mut cluster = start(1, vec![small; 2], "").await?;
    let admin = cluster.admin(0);
    identical_copies(&cluster, 2).await?;
    let first = files(&cluster, 0, "full").pop().context("no full backup")?;
    settle::until(TIMEOUT, async || {
        write(&cluster, 200).await?;
        ensure!(!first.exists(), "the oldest history is kept beyond the budget");
        Ok(())
    })
    .await?;
    // Sessions and leases take a moment to become idle.
    settle::until(TIMEOUT, async || {
        let before = wait_for_backup(&admin)?;
        wait_for_backup(&admin)?;
        wait_for_backup(&admin)?;
        let after = wait_for_backup(&admin)?;
        ensure!(
            before["written_bytes"] == after["written_bytes"],
            "{before} became {after}"
        );
        ensure!(stored_bytes(&cluster)? < 20 << 20, "{after}");
        Ok(())
    })
    .await?;

    let before = stored_bytes(&cluster)?;
    write(&cluster, 1).await?;
    cluster.metads[0].stop().await?;
    ensure!(
        stored_bytes(&cluster)? != before,
        "the shutdown did not store the last write"
    );
    cluster.metads[0].restart().await?;
    wait_for_backup(&admin)?;

    admin.run(&["backup", "disable", "--yes"])?;
    settle::until(TIMEOUT, async || {
        let status = admin.status()?;
        let finding = status.finding("vendor_backup_disabled").context("no finding")?;
        ensure!(finding.next_step.contains("`ullage admin backup enable`") && stored_bytes(&cluster)? == 0);
        Ok(())
    })
    .await?;
    admin.run(&["backup", "enable"])?;
    identical_copies(&cluster, 2).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn outage_of_all_holders_is_reported_and_delays_a_rotation() -> anyhow::Result<()> {
    let short_log = "raft.keep_log_bytes = 64000\nraft.snapshot_after_bytes = 32000";
    let mut cluster = start(1, vec![AgentPlan::default(); 2], short_log).await?;
    let admin = cluster.admin(0);
    let before = wait_for_backup(&admin)?;
    let expect_findings = async |expected: &[&str]| {
        settle::until(TIMEOUT, async || {
            let mut codes = Vec::from_iter(admin.findings()?.into_iter().map(|finding| finding.code));
            codes.retain(|code| code.contains("backup"));
            ensure!(codes == expected, "{codes:?}");
            Ok(())
        })
        .await
    };
    settle::until(TIMEOUT, async || admin.run(&["secret", "status"])).await?;
    for agent in &mut cluster.agents {
        agent.kill()?;
    }
    let new_secret = cluster.cluster_secret().with_extension("new");
    ensure!(
        ullage(&[])?
            .arg("keygen")
            .arg(&new_secret)
            .output()?
            .status
            .success()
    );
    let both = [
        std::fs::read_to_string(cluster.cluster_secret())?,
        std::fs::read_to_string(new_secret)?,
    ];
    std::fs::write(
        cluster.cluster_secret(),
        format!("{}\n{}", both[0].trim(), both[1]),
    )?;
    for node in cluster.metads.iter_mut().chain(&mut cluster.gateways) {
        node.stop().await?;
        node.restart().await?;
    }
    settle::until(TIMEOUT, async || admin.run(&["secret", "rotate", "--force"])).await?;
    let retire = ["secret", "retire", "--force"];
    let rejection = admin
        .run(&retire)
        .err()
        .context("the backup's only key was retired")?;
    ensure!(
        rejection.to_string().contains("under the new cluster secret"),
        "{rejection}"
    );
    expect_findings(&["vendor_backup_lagging", "vendor_backup_degraded"]).await?;
    write(&cluster, 100).await?;
    settle::until(TIMEOUT, async || {
        let page = cluster.metads[0].daemon.metrics().await?;
        ensure!(metrics::sum(&page, "ullage_metad_raft_log_bytes", "").is_some_and(|bytes| bytes < 200e3));
        Ok(())
    })
    .await?;
    for agent in &mut cluster.agents {
        agent.restart().await?;
    }
    let after = wait_for_backup(&admin)?;
    ensure!(
        after["oldest_ms"].as_u64() > before["time_ms"].as_u64(),
        "the status hides the gap: {after}"
    );
    expect_findings(&[]).await?;
    admin.run(&retire).map(drop)
}

async fn start(metads: usize, agents: Vec<AgentPlan>, settings: &str) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start(Plan {
        metads,
        agents,
        gateways: 1,
        metad_settings: settings.to_owned(),
        ..Plan::default()
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// Overwrites a few inline objects, so that the log grows and the metadata does not.
async fn write(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    let s3 = &cluster.s3(0);
    let put = |number: usize| async move {
        s3.put(BUCKET, &(number % 8).to_string(), Body::Bytes(&[7; 4000]))
            .await
            .map(drop)
    };
    futures::stream::iter(0..count)
        .map(Ok)
        .try_for_each_concurrent(8, put)
        .await
}

async fn require_backup_in_time(cluster: &Cluster) -> anyhow::Result<()> {
    let started = Instant::now();
    let now_ms = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
    let is_reached = |status: Value| status["vendor_backup"]["time_ms"].as_u64() > Some(now_ms);
    while !cluster.admin(0).get("/v1/upkeep").is_ok_and(is_reached) {
        ensure!(started.elapsed() < LAG_MAX, "the backup is too far behind");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Waits until `count` agents have the same files and the others have none, and returns those agents.
async fn identical_copies(cluster: &Cluster, count: usize) -> anyhow::Result<Vec<usize>> {
    settle::until(TIMEOUT, async || {
        let status = wait_for_backup(&cluster.admin(0))?;
        let holders = Vec::from_iter(
            (0..cluster.agents.len()).filter(|agent| !files(cluster, *agent, "full").is_empty()),
        );
        ensure!(
            holders.len() == count && status["domains"] == count,
            "{holders:?}: {status}"
        );
        let first = copy_of(cluster, holders[0])?;
        for holder in &holders {
            let copy = copy_of(cluster, *holder)?;
            // A killed leader may have appended its last record to only some copies.
            let agree = |(a, b): (&Vec<u8>, &Vec<u8>)| a.starts_with(b) || b.starts_with(a);
            ensure!(
                copy.keys().eq(first.keys()) && copy.values().zip(first.values()).all(agree),
                "agent {holder} differs"
            );
        }
        Ok(holders)
    })
    .await
}

fn files(cluster: &Cluster, agent: usize, extension: &str) -> Vec<PathBuf> {
    let directories = cluster
        .devices(agent)
        .into_iter()
        .flat_map(|device| std::fs::read_dir(device.join("backup")));
    let paths = directories.flatten().flatten().map(|entry| entry.path());
    paths
        .filter(|path| path.extension().is_some_and(|it| it == extension))
        .collect()
}

fn copy_of(cluster: &Cluster, agent: usize) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let mut copy = BTreeMap::new();
    for path in [files(cluster, agent, "full"), files(cluster, agent, "log")].concat() {
        copy.insert(
            PathBuf::from(path.file_name().context("no file name")?),
            std::fs::read(&path)?,
        );
    }
    Ok(copy)
}

fn stored_bytes(cluster: &Cluster) -> anyhow::Result<usize> {
    Ok(copy_of(cluster, 0)?.values().map(Vec::len).sum())
}

fn damage(cluster: &Cluster, agent: usize, extension: &str) -> anyhow::Result<()> {
    let path = files(cluster, agent, extension)
        .into_iter()
        .max_by_key(|path| BackupName::parse(path.file_name()?.to_str()?))
        .context("no file")?;
    let mut content = std::fs::read(&path)?;
    let middle = content.len() / 2;
    content[middle] ^= 1;
    Ok(std::fs::write(path, content)?)
}
