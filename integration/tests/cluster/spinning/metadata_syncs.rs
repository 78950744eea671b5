//! Three metadata nodes whose disks are ordinary, slow and then stalled.

use crate::operations::fixture::{BUCKET, Fixture, TIMEOUT, metric, plan};
use anyhow::ensure;
use std::fs;
use ullage_integration::clients::skip;
use ullage_integration::cluster::Cluster;
use ullage_integration::faults::switched_fault;
use ullage_integration::http1::{Body, http_status};
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::settle;

#[tokio::test(flavor = "multi_thread")]
async fn slow_metadata_syncs_are_reported_and_delay_no_head() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(mut environment) = switched_fault(directory.path(), "STALL_FILE")? else {
        skip("slow metadata syncs", "no C compiler");
        return Ok(());
    };
    let stall = directory.path().join("STALL_FILE");
    let delay = directory.path().join("SLOW_SYNC_FILE");
    environment.push(("SLOW_SYNC_FILE".to_owned(), delay.display().to_string()));
    let mut plan = plan(Vec::new(), "");
    plan.metads = 3;
    let mut cluster = Cluster::prepare(plan)?;
    for node in &mut cluster.metads {
        node.environment.clone_from(&environment);
    }
    cluster.start_all().await?;
    let store = Fixture::of("metadata syncs", cluster).await?;

    for (delay_ms, slow_nodes) in [(220, 3), (30, 0)] {
        fs::write(&delay, vec![0; delay_ms])?;
        for _ in 0..20 {
            settle::during(Fault::Overload, TIMEOUT, async || {
                send(&store, "PUT", "key", 200).await
            })
            .await?;
        }
        settle::during(Fault::Overload, TIMEOUT, async || {
            send(&store, "PUT", "key", 200).await?;
            expect_findings(&store, "metadata_sync_slow", slow_nodes)
        })
        .await?;
    }

    fs::write(&stall, "x")?;
    let before = metric(&store.cluster.metads[0], "ullage_metad_raft_entries_total", "").await?;
    let reads = async {
        settle::during(Fault::Overload, TIMEOUT, async || {
            let entries = metric(&store.cluster.metads[0], "ullage_metad_raft_entries_total", "").await?;
            ensure!(entries > before, "no entry is waiting for a sync");
            Ok(())
        })
        .await?;
        for _ in 0..20 {
            send(&store, "HEAD", "key", 200).await?;
            send(&store, "HEAD", "pending", 404).await?;
        }
        settle::during(Fault::Overload, TIMEOUT, async || {
            expect_readiness(&store, 503).await?;
            expect_findings(&store, "metadata_sync_stalled", 3)
        })
        .await
    };
    let write = async {
        let result = send(&store, "PUT", "pending", 200).await;
        assert!(result.is_err(), "a write was acknowledged without a sync");
        std::future::pending().await
    };
    let result = tokio::select! {
        result = Box::pin(reads) => result,
        result = Box::pin(write) => result,
    };
    fs::remove_file(&stall)?;
    result?;
    settle::during(Fault::Overload, TIMEOUT, async || {
        send(&store, "PUT", "key", 200).await?;
        expect_readiness(&store, 200).await?;
        expect_findings(&store, "metadata_sync_stalled", 0)
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn follower_with_a_stalled_sync_is_not_a_spare_voter() -> anyhow::Result<()> {
    let directories = [tempfile::tempdir()?, tempfile::tempdir()?, tempfile::tempdir()?];
    let mut plan = plan(Vec::new(), "");
    plan.metads = directories.len();
    let mut cluster = Cluster::prepare(plan)?;
    for (node, directory) in cluster.metads.iter_mut().zip(&directories) {
        let Some(environment) = switched_fault(directory.path(), "STALL_FILE")? else {
            skip("stalled follower", "no C compiler");
            return Ok(());
        };
        node.environment = environment;
    }
    cluster.start_all().await?;
    let store = Fixture::of("stalled follower", cluster).await?;
    let expect_spare_voters = async |expected: f64| {
        let leader = &store.cluster.metads[store.cluster.leader(0)?];
        let spare = metric(leader, "ullage_metad_raft_spare_voters", "").await?;
        ensure!(spare == expected, "there are {spare} spare voters");
        Ok(())
    };
    settle::until(TIMEOUT, async || expect_spare_voters(1.0).await).await?;

    let follower = (store.cluster.leader(0)? + 1) % directories.len();
    let stall = directories[follower].path().join("STALL_FILE");
    fs::write(&stall, "x")?;
    send(&store, "PUT", "key", 200).await?;
    settle::until(TIMEOUT, async || {
        expect_findings(&store, "metadata_sync_stalled", 1)
    })
    .await?;
    expect_spare_voters(0.0).await?;

    fs::remove_file(&stall)?;
    settle::until(TIMEOUT, async || expect_spare_voters(1.0).await).await
}

async fn send(store: &Fixture, method: &str, key: &str, status: u16) -> anyhow::Result<()> {
    let request = Request::object(method, BUCKET, key);
    store.s3.send(&request, Body::Bytes(b"")).await?.expect(status)?;
    Ok(())
}

async fn expect_readiness(store: &Fixture, expected: u16) -> anyhow::Result<()> {
    for node in &store.cluster.metads {
        let status = http_status(node.host.at(node.address.port() + 1), "/health/ready").await?;
        ensure!(status == expected, "{} returned {status}", node.name);
    }
    Ok(())
}

fn expect_findings(store: &Fixture, code: &str, count: usize) -> anyhow::Result<()> {
    let findings = store.admin.findings()?;
    let found = findings.iter().filter(|finding| finding.code == code).count();
    ensure!(found == count, "expected {count} of {code}: {findings:?}");
    Ok(())
}
