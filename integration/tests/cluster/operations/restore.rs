//! Restoring a metadata backup at other addresses or after vendors were removed, and the health findings about backups.

use std::path::Path;

use anyhow::{Context as _, ensure};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::retry::Fault;
use ullage_integration::settle;
use ullage_metad_health::commands;
use ullage_model::health::Code;

use super::fixture::{BUCKET, Fixture, TIMEOUT, lost_keys, plan};
use crate::backup::{accept_without_stopped_vendors, start_and_accept};
use crate::health::advice;

/// A vendor is declared dead within seconds, but is not automatically declared lost for ten minutes.
const SLOW_REPAIR: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\nvendors.dead_ms = 4000";

#[tokio::test(flavor = "multi_thread")]
async fn restore_at_other_addresses_serves_the_backup_and_reports_quarantined_copies() -> anyhow::Result<()> {
    let mut store = Fixture::start("restore_elsewhere", plan(vec![AgentPlan::default(); 2], "")).await?;
    store.store(3).await?;
    let directory = tempfile::tempdir()?;
    let backup = back_up(&store, directory.path()).await?;
    let later = store.store_in("STANDARD").await?;
    store.keys.pop();
    wait_for_findings(&store, "copies_quarantined", &[]).await?;

    let addresses = restore_on_three_new_nodes(&mut store.cluster, &backup).await?;
    settle::until(TIMEOUT, async || {
        let list = store.admin.members()?;
        let mut members = list.members.iter();
        let moved = members.all(|member| member.voter && addresses.contains(&member.address));
        ensure!(moved && list.members.len() == 3 && !list.joint, "{list:?}");
        Ok(())
    })
    .await?;
    store.read_all_during(Fault::Restore).await?;
    settle::during(Fault::Restore, TIMEOUT, async || {
        store.s3.get(BUCKET, &later).await?.expect(404)
    })
    .await?;
    store.store_during(Fault::Restore, 1).await?;

    wait_for_findings(&store, "copies_quarantined", &[("copies_quarantined", "info")]).await?;
    // The command is refused until the restored objects have been checked.
    store.admin.wait_until_healthy(TIMEOUT).await?;
    advice::run(
        &store.admin,
        Code::CopiesQuarantined,
        commands::DELETE_QUARANTINED,
        &[],
    )
    .await?;
    wait_for_findings(&store, "copies_quarantined", &[]).await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.read_all().await
}

/// Replaces the only metadata node with three at other addresses, and restarts the other services with those addresses.
async fn restore_on_three_new_nodes(cluster: &mut Cluster, backup: &str) -> anyhow::Result<Vec<String>> {
    cluster.kill_all()?;
    for _ in 0..3 {
        cluster.add_metad()?;
    }
    let old = format!("{:?}", [cluster.metads.remove(0).address.to_string()]);
    let addresses = cluster.metads.iter().map(|node| node.address.to_string());
    let addresses: Vec<String> = addresses.collect();
    for node in cluster.nodes_mut() {
        node.edit_settings(&old, &format!("{addresses:?}"))?;
    }
    for node in &cluster.metads {
        set_restore_from(node, backup)?;
    }
    start_and_accept(cluster).await?;
    Ok(addresses)
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_removed_since_the_backup_return_and_can_be_removed_again() -> anyhow::Result<()> {
    let four_vendors = plan(vec![AgentPlan::default(); 4], SLOW_REPAIR);
    let mut store = Fixture::start("restore_removed_vendors", four_vendors).await?;
    store.store(3).await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    store.run(&["class", "set", "SINGLE", "--copies", "1"]).await?;
    let single = store.store_in("SINGLE").await?;
    store.keys.pop();
    // One vendor is permanently lost with the only copy of an object. The other can still be started.
    let gone = store.holders(&single)?.pop_first().context("no copy")?;
    let mut holders = store.holders(&store.keys[0])?.into_iter();
    let intact = holders.find(|name| *name != gone).context("no other copy")?;
    let (gone_id, intact_id) = (store.vendor(&gone)?.vendor, store.vendor(&intact)?.vendor);
    let directory = tempfile::tempdir()?;
    let backup = back_up(&store, directory.path()).await?;

    let gone_agent = store.cluster.agent_named(&gone)?;
    let intact_agent = store.cluster.agent_named(&intact)?;
    store.cluster.agents[intact_agent].kill()?;
    remove(&store, &intact, &[]).await?;
    store.cluster.agents[gone_agent].kill()?;
    remove(&store, &gone, &["--force", "--yes"]).await?;

    let node = &mut store.cluster.metads[0];
    node.kill()?;
    std::fs::remove_dir_all(node.data())?;
    set_restore_from(node, &backup)?;
    node.spawn()?;
    accept_without_stopped_vendors(&store.cluster).await?;
    store.cluster.agents[intact_agent].restart().await?;
    store
        .wait_for_vendor(&intact, |row| row.vendor == intact_id && row.state == "alive")
        .await?;
    store
        .wait_for_vendor(&gone, |row| row.vendor == gone_id && row.state == "dead")
        .await?;

    // The acceptance has declared both vendors lost, but the copies of the one that has returned count again.
    settle::until(TIMEOUT, async || {
        let chunks = store.admin.status()?.chunks.context("chunks are not counted")?;
        ensure!(chunks.lost == 1, "{chunks:?}");
        Ok(())
    })
    .await?;
    store
        .expect_rejection(&["vendor", "remove", &gone], "no other copy")
        .await?;
    remove(&store, &gone, &["--force", "--yes"]).await?;
    store.cluster.agents[intact_agent].kill()?;
    remove(&store, &intact, &[]).await?;

    settle::until(TIMEOUT, async || {
        let lost = lost_keys(&store.admin)?;
        ensure!(lost == [single.as_str()], "{lost:?}");
        Ok(())
    })
    .await?;
    store.s3.delete(BUCKET, &single).await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.read_all_during(Fault::Restore).await
}

/// Removes a vendor that is not running, and waits until every object has two copies elsewhere.
async fn remove(store: &Fixture, name: &str, flags: &[&str]) -> anyhow::Result<()> {
    store.run(&[&["vendor", "remove", name], flags].concat()).await?;
    store
        .wait_for_holders(|holders| holders.len() == 2 && !holders.contains(name))
        .await
        .with_context(|| format!("after the removal of {name}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_old_appears_after_26_hours_and_clears_with_the_next_backup() -> anyhow::Result<()> {
    let name = "backup_old_appears_after_26_hours_and_clears_with_the_next_backup";
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip(name, "no C compiler");
        return Ok(());
    };
    // The leader's clock timestamps a backup and measures its age. It stays within a day of the gateway's
    // clock, because certificates are backdated by that much.
    let clock = |hours: i32| clock_skew_environment(&library, &(hours * 3600).to_string());
    let mut cluster = Cluster::prepare(Plan {
        copies: 1,
        ..plan(vec![AgentPlan::default()], "")
    })?;
    cluster.metads[0].environment = clock(-13);
    cluster.start_all().await?;
    let mut store = Fixture::of(name, cluster).await?;
    wait_for_findings(&store, "backup_", &[]).await?;
    back_up(&store, directory.path()).await?;

    for (age_hours, expected) in [(25, &[][..]), (27, &[("backup_old", "warning")])] {
        let node = &mut store.cluster.metads[0];
        node.kill()?;
        node.environment = clock(age_hours - 13);
        node.restart().await?;
        wait_for_findings(&store, "backup_", expected)
            .await
            .with_context(|| format!("after {age_hours} hours"))?;
    }
    back_up(&store, directory.path()).await?;
    wait_for_findings(&store, "backup_", &[]).await
}

/// Writes a backup into `directory` and returns its path.
async fn back_up(store: &Fixture, directory: &Path) -> anyhow::Result<String> {
    let result = store.run(&["backup", &directory.display().to_string()]).await?;
    let path = result["backup"]
        .as_str()
        .with_context(|| format!("no path: {result}"))?;
    Ok(path.to_owned())
}

fn set_restore_from(node: &Node, backup: &str) -> anyhow::Result<()> {
    node.edit_settings("\npeers = ", &format!("\nrestore_from = {backup:?}\npeers = "))
}

/// Waits until the findings whose codes start with `prefix` are exactly `expected`, each as code and severity. They must
/// have the cluster as their subject, and must not make it unhealthy.
pub async fn wait_for_findings(
    store: &Fixture,
    prefix: &str,
    expected: &[(&str, &str)],
) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let mut findings = store.admin.status()?.findings;
        findings.retain(|finding| finding.code.starts_with(prefix));
        let found = findings.iter().map(|it| (it.code.as_str(), it.severity.as_str()));
        ensure!(
            found.eq(expected.iter().copied()),
            "expected {expected:?}: {findings:?}"
        );
        for finding in &findings {
            let is_about_cluster = finding.subject.kind == "cluster" && finding.subject.name.is_empty();
            ensure!(is_about_cluster && !finding.unhealthy, "{finding:?}");
        }
        Ok(())
    })
    .await
}
