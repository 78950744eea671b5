//! A few rounds of `make test-damage`, and a power cut of a whole cluster.

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::damage::{self, Area, Copies, Fault, Outcome, Plan, Stop, Topology};
use ullage_integration::faults::{FileSystem, LoopFileSystem, flip_bit};
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::nodes::Nodes;
use ullage_integration::retry;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{layout, seed, settle, validate};

async fn expect_outcome(
    topology: Topology,
    fault: Fault,
    area: Area,
    expected: Outcome,
) -> anyhow::Result<()> {
    let plan = Plan {
        seed: 1,
        topology,
        fault,
        area,
        stop: Stop::Kill,
        while_running: false,
        has_tables: true,
        awaits_comparison: false,
    };
    let report = damage::run(plan, None).await?;
    assert_eq!(report.result.context(report.target)?, expected);
    Ok(())
}

#[tokio::test]
async fn standalone_store_stops_after_bit_flip_in_log() -> anyhow::Result<()> {
    expect_outcome(
        Topology::Standalone,
        Fault::FlipBit,
        Area::RaftLog,
        Outcome::LossAccepted,
    )
    .await
}

#[tokio::test]
async fn standalone_store_heals_garbage_in_segment() -> anyhow::Result<()> {
    expect_outcome(
        Topology::Standalone,
        Fault::GarbageBlock,
        Area::Segments,
        Outcome::Healthy,
    )
    .await
}

#[tokio::test]
async fn cluster_with_lagging_node_heals_truncated_log() -> anyhow::Result<()> {
    expect_outcome(
        Topology::LaggingNode,
        Fault::Truncate,
        Area::RaftLog,
        Outcome::Healthy,
    )
    .await
}

#[tokio::test]
async fn damage_test_notices_erased_and_corrupt_copies() -> anyhow::Result<()> {
    let mut store = Standalone::start(Options::single().without_deletion_delay()).await?;
    let s3 = store.s3()?;
    s3.create_bucket("copies").await?;
    let mut chunks = Vec::new();
    for (key, length) in [("corrupt", 60_000), ("deleted", 5000)] {
        s3.put("copies", key, Body::Bytes(&vec![1; length])).await?;
        chunks.extend(Admin::for_standalone(&store)?.fat_show("copies", key)?.chunks);
    }
    let vendors = layout::vendor_directories(store.data())?;
    let expect_copies = |expected: [usize; 2]| {
        let copies = Copies::count(&vendors)?;
        let found: Vec<_> = chunks.iter().map(|it| copies.of(&it.chunk.0)).collect();
        ensure!(
            found == expected,
            "found {found:?} copies instead of {expected:?}"
        );
        Ok(())
    };
    expect_copies([1, 1])?;
    s3.delete("copies", "deleted").await?;
    settle::until(settle::deadline(), async || expect_copies([1, 0])).await?;
    store.kill()?;
    flip_bit(&layout::segment_files(store.data())[0], 40_000, 0)?;
    expect_copies([0, 0])
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_recovers_from_power_cut_of_all_nodes() -> anyhow::Result<()> {
    let name = "cluster_recovers_from_power_cut_of_all_nodes";
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(name, &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    // The nodes share one file system, so that they lose power at the same instant.
    let mut disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 16 << 30)?;
    let mut nodes = Nodes::plan(3, None)?;
    for machine in &mut nodes.machines {
        machine.data = disk.path().join(machine.daemon.name());
    }
    nodes.start(3).await?;
    let mut plan = traffic::Plan {
        lengths: vec![100, 4096, 4097, 300_000],
        ..traffic::Plan::varied("power", seed::announce(name))
    };
    nodes.s3(0).create_bucket(&plan.bucket).await?;
    let voters = async |nodes: &Nodes| {
        settle::until(ready_deadline(), async || {
            let members = nodes.admin(0).members()?.members.into_iter();
            let mut voters: Vec<_> = members.filter(|it| it.voter).map(|it| it.node).collect();
            ensure!(voters.len() == 3, "{voters:?}");
            voters.sort();
            Ok(voters)
        })
        .await
    };
    let first_voters = voters(&nodes).await?;
    let mut history = History::default();
    for round in 0..seed::number_from_env("ULLAGE_TEST_POWER_CUT_ROUNDS", 2) {
        let traffic = Traffic::start(&nodes.s3(0), &plan, round, &history);
        settle::until(ready_deadline(), async || {
            ensure!(traffic.acknowledged() >= 60, "too few writes were acknowledged");
            Ok(())
        })
        .await?;
        traffic.expect_fault(retry::Fault::Kill);
        disk.cut_power()?;
        for machine in &mut nodes.machines {
            machine.daemon.kill()?;
        }
        history = traffic.finish().await?;
        // The next round begins during the recovery from this one.
        plan.fault = Some(retry::Fault::Restart);
        disk.remount()?;
        nodes.start(3).await?;
        validate::check(&nodes.s3(1), &plan.bucket, &mut history).await?;
        assert_eq!(
            voters(&nodes).await?,
            first_voters,
            "a torn tail was mistaken for damage"
        );
    }
    Ok(())
}
