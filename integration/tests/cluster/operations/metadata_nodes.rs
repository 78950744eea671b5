//! Metadata nodes whose disk is full or damaged, and their replacement at another address.

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Member;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::faults::{FileSystem, LoopFileSystem, corrupt_all_frames, flip_bit};
use ullage_integration::http1::Body;
use ullage_integration::process::visit_files;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{seed, settle};

use super::fixture::{BUCKET, Fixture, TIMEOUT, plan};

/// A node rejects new data when less than an eighth of a small disk is free.
const DISK_BYTES: u64 = 1 << 30;
const LEFT_FREE_BYTES: u64 = DISK_BYTES / 16;

#[tokio::test(flavor = "multi_thread")]
async fn full_metadata_disk_refuses_writes_but_serves_reads_and_deletes() -> anyhow::Result<()> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(
            "full_metadata_disk_refuses_writes_but_serves_reads_and_deletes",
            &reason,
        );
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), DISK_BYTES)?;
    let mut cluster = Cluster::prepare(plan(vec![AgentPlan::default(); 2], ""))?;
    let node = &cluster.metads[0];
    let (usual, mounted) = (node.data(), disk.path().join("data"));
    node.edit_settings(&format!("{usual:?}"), &format!("{mounted:?}"))?;
    cluster.start_all().await?;
    let mut store = Fixture::of("full_metadata_disk", cluster).await?;
    store.store(3).await?;

    let other_file = disk.fill(LEFT_FREE_BYTES)?;
    let request = Request::object("PUT", BUCKET, "refused");
    let body = Body::Content(store.content("refused"));
    settle::during(Fault::FullDisk, TIMEOUT, async || {
        store.s3.send(&request, body).await?.expect(507)
    })
    .await?;
    let deleted = store.keys.remove(0);
    settle::during(Fault::FullDisk, TIMEOUT, async || {
        store.s3.delete(BUCKET, &deleted).await?;
        store.s3.get(BUCKET, &deleted).await?.expect(404)
    })
    .await?;
    store.read_all_during(Fault::FullDisk).await?;

    std::fs::remove_file(other_file)?;
    store.store_in_during(Fault::FullDisk, "STANDARD").await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_a_damaged_log_stops_and_is_replaced_at_another_address() -> anyhow::Result<()> {
    let three_nodes = Plan {
        metads: 3,
        ..plan(vec![AgentPlan::default(); 2], "")
    };
    let mut store = Fixture::start("damaged_log", three_nodes).await?;
    store.store(3).await?;
    let damaged = wait_for_member(&store, 1, |member| member.voter).await?;
    damage_log(&mut store, 1).await?;
    store
        .store_during(Fault::Kill, 1)
        .await
        .context("with two of three nodes")?;

    // The new node is not in `peers`, so it has no vote until the operator adds it.
    let new = store.cluster.add_metad()?;
    store.cluster.metads[new].spawn()?;
    wait_for_member(&store, new, |member| !member.voter).await?;
    let address = store.cluster.metads[new].address.to_string();
    settle::until(TIMEOUT, async || {
        let added = store
            .admin
            .run(&["metad", "add", &address, "--replaces", &damaged.node.0]);
        let members = store.admin.members()?;
        let voters = members.members.iter().filter(|member| member.voter);
        let current = voters.filter(|member| member.node != damaged.node).count();
        let replaced = current == 3 && members.members.len() == 3 && !members.joint;
        ensure!(replaced, "{added:?}: {members:?}");
        Ok(())
    })
    .await?;

    // The gateway and the vendors find a leader whose address is not in their settings.
    let member = wait_for_member(&store, new, |member| member.voter).await?;
    settle::until(TIMEOUT, async || {
        // The command is rejected if the node has already won an election.
        let transferred = store.admin.run(&["metad", "transfer", &member.node.0]);
        ensure!(store.cluster.leader(0)? == new, "{transferred:?}");
        Ok(())
    })
    .await?;
    store.store_during(Fault::Kill, 1).await?;
    store.cluster.metads[0].kill()?;
    store
        .store_during(Fault::Kill, 1)
        .await
        .context("with the new node in the majority")?;
    store.cluster.wait_for_vendors(2).await?;
    store.read_all_during(Fault::Kill).await
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_is_rebuilt_after_damage_to_its_write_ahead_file() -> anyhow::Result<()> {
    let three_nodes = Plan {
        metads: 3,
        ..plan(vec![AgentPlan::default(); 2], "")
    };
    let mut store = Fixture::start("damaged_write_ahead_file", three_nodes).await?;
    store.store(5).await?;
    let follower = (store.cluster.wait_for_leader(0).await? + 1) % 3;
    wait_until_caught_up(&store).await?;

    let node = &mut store.cluster.metads[follower];
    node.kill()?;
    let newest = log_files(node, "log").pop().context("no write-ahead file")?;
    flip_bit(&newest, newest.metadata()?.len() / 4 * 3, 0)?;
    node.spawn()?;
    store.store_during(Fault::Kill, 1).await?;
    wait_until_caught_up(&store).await?;
    let node = &mut store.cluster.metads[follower];
    node.wait_ready(TIMEOUT).await?;
    ensure!(
        node.data().join("replaced-1/raft-log").exists(),
        "the damage was not noticed"
    );
    store.read_all_during(Fault::Kill).await
}

/// Waits until every node has the entries that the leader has now.
async fn wait_until_caught_up(store: &Fixture) -> anyhow::Result<()> {
    let mut target = None;
    settle::until(TIMEOUT, async || {
        let list = store.admin.members()?;
        let indexes = || list.members.iter().map(|member| member.matched_index);
        target = target.or(indexes().max().flatten());
        ensure!(
            target.is_some() && indexes().all(|index| index >= target),
            "{list:?}"
        );
        Ok(())
    })
    .await
}

/// Returns the files of a node's log database that have this extension, oldest first.
fn log_files(node: &Node, extension: &str) -> Vec<PathBuf> {
    let mut files = Vec::new();
    visit_files(&node.data().join("raft-log"), &mut |path| {
        if path.extension().is_some_and(|found| found == extension) {
            files.push(path.to_owned());
        }
    });
    files
}

/// Damages the tables of a node's log, and checks that the node, which has no peers to rebuild from, exits and keeps
/// them.
async fn damage_log(store: &mut Fixture, index: usize) -> anyhow::Result<()> {
    let node = &mut store.cluster.metads[index];
    // Starting the node moves the entries from RocksDB's write-ahead file into tables.
    node.stop().await?;
    node.restart().await?;
    node.stop().await?;
    let tables = log_files(node, "sst");
    ensure!(!tables.is_empty(), "the log has no table");
    let mut random = seed::generator(store.seed, 1);
    for table in &tables {
        corrupt_all_frames(table, &mut random)?;
    }
    let peers = format!("\npeers = [\"{}\"] # ", node.address);
    node.edit_settings("\npeers = ", &peers)?;
    node.spawn()?;
    let status = node.daemon.wait_exit(TIMEOUT).await?;
    let log = node.daemon.log_tail();
    let last_line = log.lines().last().unwrap_or_default();
    ensure!(
        !status.success() && last_line.contains("--replaces"),
        "{status}: {log}"
    );
    ensure!(
        tables.iter().all(|table| table.exists()),
        "damaged tables were deleted"
    );
    Ok(())
}

async fn wait_for_member(
    store: &Fixture,
    index: usize,
    expected: fn(&Member) -> bool,
) -> anyhow::Result<Member> {
    let address = store.cluster.metads[index].address.to_string();
    settle::until(TIMEOUT, async || {
        let members = store.admin.members()?.members;
        let found = members
            .iter()
            .find(|member| member.address == address && expected(member));
        found
            .cloned()
            .with_context(|| format!("{address} is not in the expected state in {members:?}"))
    })
    .await
}
