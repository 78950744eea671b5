//! Metadata that returns to an older state, and the procedures of docs/operating/metadata-rollback.md.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::{Deserialize, Serialize};
use tempfile::TempDir;
use ullage_integration::admin_json::{Copy, Finding};
use ullage_integration::cluster::{AgentPlan, Node, Plan};
use ullage_integration::daemon::output_within;
use ullage_integration::http1::{Body, http_status};
use ullage_integration::retry::Fault;
use ullage_integration::{process, settle};
use ullage_protocol::ed25519::SigningKey;
use ullage_protocol::stamp_file;
use ullage_protocol::witness::SignedPosition;

use super::fixture::{BUCKET, Fixture, TIMEOUT, plan};

#[tokio::test(flavor = "multi_thread")]
async fn older_metadata_serves_and_deletes_nothing_until_the_loss_is_accepted() -> anyhow::Result<()> {
    let mut store = start("older_metadata", 1).await?;
    store.store(2).await?;
    let first = wait_for_witnessed_leadership(&store, None).await?;
    store.cluster.metads[0].kill()?;
    let older = Snapshot::of(&store.cluster.metads[0].data())?;
    store.cluster.metads[0].restart().await?;
    store.store_during(Fault::Restart, 4).await?;
    wait_for_witnessed_leadership(&store, Some(first)).await?;
    let copies = local_copies(&store).await?;
    for agent in &mut store.cluster.agents {
        agent.stop().await?;
    }
    store.cluster.kill_all()?;
    older.put_back(&store.cluster.metads[0].data())?;
    // The older metadata does not know the last leader's key, as if that node had joined later.
    fs::remove_file(store.cluster.metads[0].data().join("grant-key"))?;
    store.cluster.restart_all().await?;

    let lost = store.keys.split_off(2);
    store.s3.get(BUCKET, &lost[0]).await?.expect(503)?;
    let finding = wait_for(&store, "metadata_rolled_back", "vendor").await?;
    assert_eq!(finding.severity, "critical");
    let gateway = store.cluster.gateways[0].address;
    assert_eq!(http_status(gateway, "/minio/health/cluster").await?, 503);
    ensure!(store.admin.status()?.summary.starts_with("unavailable"));
    ensure!(store.s3.put(BUCKET, "new", Body::Empty).await.is_err());
    let rejection = delete_quarantined(&store)
        .err()
        .context("the quarantine was ended")?;
    ensure!(format!("{rejection:#}").contains("rolled back"), "{rejection:#}");

    recover_alone(&mut store.cluster.metads[0]).await?;
    wait_for(&store, "copies_quarantined", "").await?;
    assert_eq!(local_copies(&store).await?, copies);
    store.store_during(Fault::Restore, 1).await?;
    store.read_all_during(Fault::Restore).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rollback_without_witnesses_deletes_nothing_until_the_operator_orders_it() -> anyhow::Result<()> {
    let mut store = start("unnoticed_rollback", 1).await?;
    store.store(1).await?;
    store.cluster.metads[0].kill()?;
    let older = Snapshot::of(&store.cluster.metads[0].data())?;
    store.cluster.metads[0].restart().await?;
    store.store_during(Fault::Restart, 3).await?;
    let copies = local_copies(&store).await?;
    // Only the other vendor learns that these copies were committed.
    store.cluster.agents[0].kill()?;
    store.cluster.gateways[0].stop().await?;
    store.cluster.gateways[0].restart().await?;
    let informed = store.cluster.agents[1].name.clone();
    store
        .wait_for_vendor(&informed, |vendor| vendor.room.leased == 0)
        .await?;
    store.cluster.kill_all()?;
    forget_positions(&store)?;
    older.put_back(&store.cluster.metads[0].data())?;
    // The vendor must see the reopened lease before the gateway's new session closes it again.
    store.cluster.metads[0].restart().await?;
    store.cluster.agents[1].restart().await?;
    store.cluster.restart_all().await?;

    wait_for(&store, "copies_unknown", &informed).await?;
    wait_for(&store, "leftovers_held", "").await?;
    wait_for(&store, "metadata_history_disputed", "has forgotten").await?;
    // The metadata has closed the lease again by now, so only the vendor remembers the evidence.
    store.cluster.agents[0].stop().await?;
    store.cluster.agents[1].stop().await?;
    store.cluster.metads[0].kill()?;
    store.cluster.metads[0].restart().await?;
    // An order that predates the evidence is void.
    settle::during(Fault::Restart, TIMEOUT, async || {
        store
            .admin
            .run(&["vendor", "delete-quarantined", "--yes", "--force"])
    })
    .await?;
    store.cluster.agents[1].restart().await?;
    wait_for(&store, "metadata_history_disputed", "has forgotten").await?;
    store.cluster.agents[0].restart().await?;
    wait_for(&store, "leftovers_held", "").await?;
    assert_eq!(local_copies(&store).await?, copies);
    delete_quarantined(&store)?;
    store.cluster.settle(0).await?;
    wait_until_gone(&store, "metadata_history_disputed").await?;
    store.keys.truncate(1);
    store.read_all_during(Fault::Restore).await
}

#[tokio::test(flavor = "multi_thread")]
async fn intact_node_keeps_and_recovers_what_a_rolled_back_majority_lost() -> anyhow::Result<()> {
    let (intact, rolled_back, lagging) = (0, 1, 2);
    let mut store = start("rolled_back_majority", 3).await?;
    store.store(2).await?;
    store.cluster.metads[lagging].kill()?;
    store.cluster.metads[rolled_back].kill()?;
    let older = Snapshot::of(&store.cluster.metads[rolled_back].data())?;
    store.cluster.metads[rolled_back].restart().await?;
    store.store_during(Fault::Restart, 6).await?;
    store.cluster.kill_all()?;
    forget_positions(&store)?;
    older.put_back(&store.cluster.metads[rolled_back].data())?;
    let intact_address = store.cluster.metads[intact].address;
    for node in store
        .cluster
        .nodes_mut()
        .filter(|node| node.address != intact_address)
    {
        node.spawn()?;
    }
    settle::during(Fault::Restore, TIMEOUT, async || {
        store.s3.get(BUCKET, &store.keys[7]).await?.expect(404)
    })
    .await?;

    store.cluster.metads[intact].spawn()?;
    let stopped = wait_for(&store, "metadata_rolled_back", &intact_address.to_string()).await?;
    let advice = format!("to the command of metadata node {intact_address}");
    ensure!(stopped.next_step.contains(&advice), "{stopped:?}");
    let offline = wait_for(&store, "metadata_node_offline", &intact_address.to_string()).await?;
    ensure!(offline.next_step.starts_with("Keep its data"), "{offline:?}");
    // The leader reports the evidence before it has replicated it.
    for node in [rolled_back, lagging] {
        wait_for_log_entry(
            &store.cluster.metads[node],
            &format!("metadata node {intact_address}"),
        )
        .await?;
    }
    for node in [rolled_back, lagging] {
        let node = &mut store.cluster.metads[node];
        node.kill()?;
        let report = run_recovery(node, &[])?;
        ensure!(
            report.contains(&format!(
                "It was rolled back, and lacks writes that metadata node {intact_address}"
            )),
            "{report}"
        );
        fs::rename(node.data(), node.directory.join("rolled-back"))?;
    }
    recover_alone(&mut store.cluster.metads[intact]).await?;
    for node in [rolled_back, lagging] {
        store.cluster.metads[node].restart().await?;
    }
    store.store_during(Fault::Restore, 1).await?;
    store.read_all_during(Fault::Restore).await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn position_that_no_metadata_node_has_signed_does_not_stop_the_cluster() -> anyhow::Result<()> {
    let mut store = start("unsigned_position", 1).await?;
    store.store(1).await?;
    for (agent, signs) in store.cluster.agents.iter_mut().zip([false, true]) {
        let path = agent.data().join("witness");
        let saved = settle::until(TIMEOUT, async || Ok(fs::read(&path)?)).await?;
        agent.kill()?;
        let WitnessFile { mut seen } = serde_json::from_slice(&saved)?;
        seen.position.index += 1_000_000;
        if signs {
            let key = SigningKey::from_seed(&[7; 32]);
            let bytes = SignedPosition::signed_bytes(seen.cluster, seen.founded, seen.position);
            seen.issuer = key.public_key();
            seen.signature = key.sign(&bytes);
        }
        fs::write(path, serde_json::to_vec(&WitnessFile { seen })?)?;
        agent.restart().await?;
    }
    wait_for(&store, "metadata_history_disputed", &store.cluster.agents[1].name).await?;
    store.store_during(Fault::Restart, 1).await?;
    store.read_all_during(Fault::Restart).await
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_from_before_a_recovery_stops_once_most_vendors_have_reported() -> anyhow::Result<()> {
    let mut store = start("before_recovery", 1).await?;
    let first = wait_for_witnessed_leadership(&store, None).await?;
    store.cluster.metads[0].kill()?;
    let older = Snapshot::of(&store.cluster.metads[0].data())?;
    recover_alone(&mut store.cluster.metads[0]).await?;
    wait_for_witnessed_leadership(&store, Some(first)).await?;
    store.cluster.agents[1].kill()?;
    store.cluster.metads[0].kill()?;
    older.put_back(&store.cluster.metads[0].data())?;
    store.cluster.metads[0].restart().await?;

    // One vendor may only have taken part in a restore drill.
    wait_for(&store, "metadata_history_disputed", "recovered later").await?;
    settle::during(Fault::Restore, TIMEOUT, async || {
        store.s3.get(BUCKET, "missing").await?.expect(404)
    })
    .await?;
    store.cluster.agents[1].spawn()?;
    wait_for(&store, "metadata_rolled_back", "vendor").await?;
    store.s3.get(BUCKET, "missing").await?.expect(503)?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_empty_metadata_nodes_have_founded_serves_and_deletes_nothing() -> anyhow::Result<()> {
    let mut store = start("empty_metadata", 1).await?;
    store.store(2).await?;
    wait_for_witnessed_leadership(&store, None).await?;
    let copies = local_copies(&store).await?;
    store.cluster.metads[0].kill()?;
    let original = Snapshot::of(&store.cluster.metads[0].data())?;
    fs::remove_dir_all(store.cluster.metads[0].data())?;
    store.cluster.metads[0].arguments.push(crate::create_store_in(0)?);
    store.cluster.metads[0].spawn()?;

    store.s3.get(BUCKET, &store.keys[0]).await?.expect(503)?;
    let gateway = &mut store.cluster.gateways[0];
    settle::until(TIMEOUT, async || {
        ensure!(gateway.daemon.log()?.contains("have founded cluster"));
        Ok(())
    })
    .await?;
    // A restarted gateway does not know the old cluster, so only the vendors do.
    gateway.kill()?;
    gateway.restart().await?;
    wait_for(&store, "metadata_rolled_back", "founded a new cluster").await?;
    store.s3.get(BUCKET, &store.keys[0]).await?.expect(503)?;

    store.cluster.metads[0].kill()?;
    store.cluster.gateways[0].kill()?;
    original.put_back(&store.cluster.metads[0].data())?;
    store.cluster.restart_all().await?;
    store.read_all_during(Fault::Restore).await?;
    assert_eq!(local_copies(&store).await?, copies);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_witnesses_ends_when_all_vendors_are_offline() -> anyhow::Result<()> {
    let mut store = start("offline_witnesses", 1).await?;
    wait_for_witnessed_leadership(&store, None).await?;
    for agent in &mut store.cluster.agents {
        agent.kill()?;
    }
    store.cluster.metads[0].kill()?;
    let started = Instant::now();
    store.cluster.metads[0].restart().await?;
    settle::during(Fault::Restart, TIMEOUT, async || {
        store.s3.get(BUCKET, "missing").await?.expect(404)
    })
    .await?;
    ensure!(
        started.elapsed() >= Duration::from_secs(5),
        "the leader did not wait"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn witness_file_that_cannot_be_saved_is_reported_until_it_can() -> anyhow::Result<()> {
    let mut store = start("unsaved_witness", 1).await?;
    wait_for_witnessed_leadership(&store, None).await?;
    let obstacle = store.cluster.agents[0].data().join("witness.tmp");
    fs::create_dir(&obstacle)?;
    store.store(1).await?;
    wait_for(&store, "witness_unsaved", &store.cluster.agents[0].name).await?;
    fs::remove_dir(obstacle)?;
    wait_until_gone(&store, "witness_unsaved").await
}

/// A copy of a directory that no process is using.
pub struct Snapshot(TempDir);

impl Snapshot {
    pub fn of(directory: &Path) -> anyhow::Result<Self> {
        let copy = tempfile::tempdir()?;
        copy_directory(directory, copy.path())?;
        Ok(Self(copy))
    }

    pub fn put_back(&self, directory: &Path) -> anyhow::Result<()> {
        fs::remove_dir_all(directory)?;
        copy_directory(self.0.path(), directory)
    }
}

fn copy_directory(from: &Path, to: &Path) -> anyhow::Result<()> {
    ensure!(Command::new("cp").arg("-aT").args([from, to]).status()?.success());
    Ok(())
}

async fn start(test: &str, metads: usize) -> anyhow::Result<Fixture> {
    let agent = AgentPlan {
        settings: "shutdown_timeout_s = 0".to_owned(),
        ..AgentPlan::default()
    };
    Fixture::start(
        test,
        Plan {
            metads,
            ..plan(vec![agent; 2], "")
        },
    )
    .await
}

#[derive(Serialize, Deserialize)]
struct WitnessFile {
    seen: SignedPosition,
}

/// Waits until all vendors have saved a position of a leadership other than `earlier`, which takes a heartbeat.
async fn wait_for_witnessed_leadership(store: &Fixture, earlier: Option<u64>) -> anyhow::Result<u64> {
    settle::until(TIMEOUT, async || {
        let mut leadership = None;
        for agent in &store.cluster.agents {
            let WitnessFile { seen } = serde_json::from_slice(&fs::read(agent.data().join("witness"))?)?;
            leadership = Some(seen.position.leadership);
            ensure!(leadership != earlier, "the position is of the earlier leadership");
        }
        leadership.context("there is no vendor")
    })
    .await
}

/// Damages the files in which the stopped vendors remember the history.
fn forget_positions(store: &Fixture) -> anyhow::Result<()> {
    for agent in &store.cluster.agents {
        fs::write(agent.data().join("witness"), "{")?;
        process::visit_files(&agent.directory, &mut |file| {
            if file.ends_with(stamp_file::FILE) {
                fs::write(file, "{").expect("overwrite a stamp");
            }
        });
    }
    Ok(())
}

async fn local_copies(store: &Fixture) -> anyhow::Result<Vec<Vec<Copy>>> {
    settle::until(TIMEOUT, async || {
        let vendors = store.admin.vendors()?;
        vendors
            .iter()
            .map(|row| store.admin.local_fat(&row.vendor))
            .collect()
    })
    .await
}

async fn wait_for(store: &Fixture, code: &str, cause: &str) -> anyhow::Result<Finding> {
    settle::until(TIMEOUT, async || {
        let status = store.admin.status()?;
        let finding = status.finding(code).filter(|it| it.cause.contains(cause));
        finding
            .cloned()
            .with_context(|| format!("no {code} about {cause:?} in {status:?}"))
    })
    .await
}

async fn wait_for_log_entry(node: &Node, text: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        for file in fs::read_dir(node.data().join("raft-log"))? {
            if String::from_utf8_lossy(&fs::read(file?.path())?).contains(text) {
                return Ok(());
            }
        }
        anyhow::bail!("no Raft log entry contains {text:?}")
    })
    .await
}

async fn wait_until_gone(store: &Fixture, code: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        ensure!(
            store.admin.status()?.finding(code).is_none(),
            "{code} is still reported"
        );
        Ok(())
    })
    .await
}

fn delete_quarantined(store: &Fixture) -> anyhow::Result<String> {
    store.admin.run(&["vendor", "delete-quarantined", "--yes"])
}

async fn recover_alone(node: &mut Node) -> anyhow::Result<()> {
    if node.daemon.is_started() {
        node.stop().await?;
    }
    run_recovery(node, &["--accept-loss"])?;
    node.restart().await
}

fn run_recovery(node: &Node, flags: &[&str]) -> anyhow::Result<String> {
    let mut command = Command::new(&node.binary);
    command
        .args(["metad", "--recover-alone", "--config"])
        .arg(node.settings())
        .args(flags);
    let output = output_within(&mut command, TIMEOUT)?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
