//! Three nodes heal a damaged replica from the intact ones, and never continue with less than was acknowledged.

use super::{BUCKET, damage_inline_object, damage_record, put_back, read, write};
use crate::nodes::wait_for_log;
use anyhow::{Context as _, ensure};
use std::fs;
use ullage_integration::admin_json::Member;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::settle;

async fn start() -> anyhow::Result<Nodes> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    Ok(nodes)
}

fn member(nodes: &Nodes, index: usize) -> anyhow::Result<Member> {
    let address = format!("{}:{NODE_PORT}", nodes.machines[index].ip);
    let listed = nodes.admin(index).members()?;
    ensure!(listed.members.len() == 3 && !listed.joint, "{listed:?}");
    let mut members = listed.members.into_iter();
    members
        .find(|member| member.address == address && member.voter)
        .context("the node is not a voter")
}

/// Waits until a new replica votes in the place of `old`.
async fn wait_until_replaced(nodes: &Nodes, index: usize, old: &Member) -> anyhow::Result<Member> {
    settle::until(settle::deadline(), async || {
        let new = member(nodes, index)?;
        ensure!(new.node != old.node, "the old replica is still a member");
        Ok(new)
    })
    .await
}

async fn wait_for_finding(nodes: &Nodes, index: usize, code: &str, is_expected: bool) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = nodes.admin(index).status()?;
        ensure!(
            status.finding(code).is_some() == is_expected,
            "{code}: {status:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_damaged_log_does_not_elect_a_lagging_one() -> anyhow::Result<()> {
    let [intact, damaged, lagging] = [0, 1, 2];
    let mut nodes = start().await?;
    let old = member(&nodes, damaged)?;
    nodes.machines[lagging].daemon.kill()?;
    write(&nodes.s3(intact).retrying(Fault::Kill), 0..40).await?;
    nodes.machines[intact].daemon.kill()?;
    nodes.machines[damaged].daemon.kill()?;
    let metad = nodes.machines[damaged].data.join("metad");
    let file = damage_record(&metad.join("raft-log"), "log", 20)?;
    let evidence = fs::read(&file)?;

    nodes.machines[damaged].spawn()?;
    nodes.machines[lagging].spawn()?;
    wait_for_log(&nodes.machines[lagging].daemon, "no Raft quorum").await?;
    wait_for_log(&nodes.machines[damaged].daemon, &file.to_string_lossy()).await?;
    ensure!(fs::read(&file)? == evidence);

    nodes.start(3).await?;
    wait_until_replaced(&nodes, damaged, &old).await?;
    read(&nodes.s3(damaged), 0..40).await?;
    let kept = metad.join("replaced-1");
    ensure!(fs::read(kept.join(file.strip_prefix(&metad)?))? == evidence);
    wait_for_finding(&nodes, intact, "metadata_node_rebuilt", true).await?;
    fs::remove_dir_all(kept)?;
    wait_for_finding(&nodes, intact, "metadata_node_rebuilt", false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replica_with_a_damaged_row_votes_until_a_lost_one_is_replaced() -> anyhow::Result<()> {
    let [damaged, lost, intact] = [0, 1, 2];
    let mut nodes = start().await?;
    let old = member(&nodes, damaged)?;
    write(&nodes.s3(damaged), 0..20).await?;
    nodes.machines[damaged].daemon.stop().await?;
    damage_inline_object(&nodes.machines[damaged].data.join("metad"))?;
    nodes.machines[lost].daemon.kill()?;
    fs::remove_dir_all(nodes.machines[lost].data.join("metad"))?;
    nodes.machines[damaged].spawn()?;
    wait_for_finding(&nodes, intact, "metadata_node_damaged", true).await?;

    nodes.machines[lost].spawn()?;
    wait_until_replaced(&nodes, damaged, &old).await?;
    ensure!(!nodes.machines[damaged].daemon.has_exited()?);
    nodes.start(3).await?;
    read(&nodes.s3(damaged), 0..20).await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_without_metadata_found_no_cluster_and_recover_from_a_damaged_replica() -> anyhow::Result<()> {
    let mut nodes = start().await?;
    nodes.machines[0].daemon.kill()?;
    write(&nodes.s3(1).retrying(Fault::Kill), 0..10).await?;
    nodes.machines[1].daemon.kill()?;
    nodes.machines[2].daemon.kill()?;
    for machine in &nodes.machines {
        fs::rename(machine.data.join("metad"), machine.data.with_extension("metad"))?;
    }
    // The founder has lost its vendor too, so only its peers know of the cluster.
    let founder = nodes.machines[0].data.clone();
    fs::rename(&founder, founder.with_extension("saved"))?;
    for machine in &mut nodes.machines {
        machine.spawn()?;
    }
    wait_for_log(&nodes.machines[0].daemon, "refusing to create an empty one").await?;
    nodes.machines[0].daemon.kill()?;
    put_back(&founder.with_extension("saved"), &founder)?;
    nodes.machines[0].spawn()?;
    wait_for_log(&nodes.machines[0].daemon, "vendor belongs to an existing store").await?;

    let survivor = &mut nodes.machines[1];
    survivor.daemon.kill()?;
    let metad = survivor.data.join("metad");
    put_back(&survivor.data.with_extension("metad"), &metad)?;
    damage_record(&metad.join("raft-log"), "log", 8)?;
    let output = output_within(
        survivor.command()?.args(["--recover-alone", "--accept-loss"]),
        ready_deadline(),
    )?;
    ensure!(output.status.success(), "{output:?}");
    nodes.start(3).await?;
    read(&nodes.s3(2), 0..8).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_rejoins_after_one_start_without_its_disk() -> anyhow::Result<()> {
    let mut nodes = start().await?;
    write(&nodes.s3(0), 0..10).await?;
    let old = member(&nodes, 2)?;
    let data = nodes.machines[2].data.clone();
    let unmounted = data.with_extension("unmounted");
    nodes.machines[2].daemon.kill()?;
    fs::rename(&data, &unmounted)?;
    nodes.machines[2].spawn()?;
    let temporary = wait_until_replaced(&nodes, 2, &old).await?;
    write(&nodes.s3(0).retrying(Fault::Kill), 10..20).await?;

    nodes.machines[2].daemon.kill()?;
    put_back(&unmounted, &data)?;
    nodes.machines[2].spawn()?;
    wait_until_replaced(&nodes, 2, &temporary).await?;
    nodes.start(3).await?;
    read(&nodes.s3(2), 0..20).await
}
