//! Three machines, of which some return to snapshots or are cloned.

use super::{ADVICE, Snapshot, check, copy, start, write, write_until_stamped};
use anyhow::ensure;
use rustix::process::Signal;
use std::time::Duration;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::settle;
use ullage_integration::vendor_backup::wait_for_backup;

const WAITS: &str = "waiting for the other metadata nodes";
const REJOINS: &str = "rebuilding this metadata replica from the other nodes";

#[tokio::test(flavor = "multi_thread")]
async fn three_older_system_disks_stop_the_store_and_the_advised_restore_loses_nothing() -> anyhow::Result<()>
{
    roll_back_three_system_disks(false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_that_missed_the_leaders_verdict_of_a_rollback_follows_the_restore() -> anyhow::Result<()> {
    roll_back_three_system_disks(true).await
}

/// If the third machine `is_late`, it stays off until the store has stopped.
async fn roll_back_three_system_disks(is_late: bool) -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    let snapshots = [0, 1, 2].map(|machine| Snapshot::take(&mut store, machine, &[]));
    write(&store, 0, &mut ledger).await?;
    write_until_stamped(
        &store,
        &mut ledger,
        &[0, 1, 2].map(|machine| store.path(machine, 0)),
    )
    .await?;
    wait_for_backup(&store.admin(0))?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    snapshots
        .into_iter()
        .try_for_each(|snapshot| snapshot?.put_back())?;
    let running = 0..if is_late { 2 } else { 3 };
    running
        .clone()
        .try_for_each(|machine| store.machine(machine).spawn())?;
    // The snapshots differ, so the node with the latest one may be unable to follow the leader.
    let mut machines = running.clone().cycle();
    let stopped = settle::during(Fault::Restore, settle::deadline(), async || {
        let machine = machines.next().unwrap_or(0);
        let status = store.admin(machine).status()?;
        ensure!(
            status
                .finding("metadata_rolled_back")
                .is_some_and(|finding| finding.next_step.contains(ADVICE)),
            "{status:?}"
        );
        Ok(machine)
    })
    .await?;
    store.s3(stopped).get(BUCKET, "object-1").await?.expect(503)?;

    running.into_iter().try_for_each(|machine| store.kill(machine))?;
    store.set_flag_on_all("--restore-from", "vendors");
    if is_late {
        store.machine(2).spawn()?;
        store.wait_for_finding(2, "metadata_no_quorum").await?;
    }
    store.start_and_accept().await?;
    check(&store, 1, &mut ledger).await?;
    write(&store, 2, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_record_of_the_peers_stamps_keeps_the_first_server_waiting() -> anyhow::Result<()> {
    let (mut store, mut ledger, snapshot) = grow().await?;
    roll_back_first_server_and_empty_its_peers(&mut store, &mut ledger, &snapshot).await?;
    (0..3).try_for_each(|machine| store.machine(machine).spawn())?;
    store.wait_for_log(0, WAITS).await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    let file = store.machine(0).data.join("metad/peer-stamps.json");
    ensure!(file.exists());
    std::fs::write(&file, "damaged")?;

    store.machine(0).spawn()?;
    store
        .wait_for_log(0, "cannot read what the other metadata nodes reported")
        .await?;
    // Without the file, the node would serve its snapshot after 35 seconds.
    tokio::time::sleep(Duration::from_secs(45)).await;
    store.s3(0).get(BUCKET, "object-1").await?.expect(503)?;
    ensure!(file.exists() && store.log(0)?.contains("waiting for them without a timeout"));
    store.kill(0)?;
    restore(&mut store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn first_server_rejoins_after_returning_to_a_snapshot_from_before_it_had_peers() -> anyhow::Result<()> {
    let (mut store, mut ledger, snapshot) = grow().await?;
    store.kill(0)?;
    snapshot.put_back()?;
    store.start().await?;
    check(&store, 0, &mut ledger).await?;
    write(&store, 1, &mut ledger).await?;
    store.admin(1).wait_for_voters(3).await?;

    // The outcome is the same if its peers start later.
    (0..3).try_for_each(|machine| store.kill(machine))?;
    snapshot.put_back()?;
    let logged = store.log(0)?.len();
    store.machine(0).spawn()?;
    settle::until(ready_deadline(), async || {
        ensure!(store.log(0)?[logged..].contains("may have newer metadata"));
        Ok(())
    })
    .await?;
    store.start().await?;
    check(&store, 0, &mut ledger).await?;
    assert_eq!(store.log(0)?.matches(REJOINS).count(), 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn first_server_that_has_run_alone_on_its_snapshot_does_not_stop_its_peers() -> anyhow::Result<()> {
    let (mut store, mut ledger, snapshot) = grow().await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    snapshot.put_back()?;
    store.start_machine(0).await?;
    store.wait_for_disks(1).await?;
    store.admin(0).wait_until_replicated(settle::deadline()).await?;
    (1..3).try_for_each(|machine| store.machine(machine).spawn())?;
    store.wait_for_log(0, REJOINS).await?;
    let finding = store.wait_for_finding(1, "metadata_history_disputed").await?;
    ensure!(finding.cause.contains(&store.name(0, 0)), "{finding:?}");
    for machine in 0..3 {
        // A gateway may still have a session from the stale node.
        settle::during(Fault::Restore, settle::deadline(), async || {
            check(&store, machine, &mut ledger).await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn disks_of_emptied_peers_keep_the_first_server_from_serving_its_snapshot() -> anyhow::Result<()> {
    let (mut store, mut ledger, snapshot) = grow().await?;
    roll_back_first_server_and_empty_its_peers(&mut store, &mut ledger, &snapshot).await?;
    (0..3).try_for_each(|machine| store.machine(machine).spawn())?;
    store.wait_for_log(0, WAITS).await?;
    let log = store.log(0)?;
    ensure!(
        log.contains("has seen later writes") && log.contains(ADVICE),
        "{log}"
    );

    // A start waits 35 seconds for absent peers, and then relies on what they reported to an earlier start.
    (0..3).try_for_each(|machine| store.kill(machine))?;
    let log = store.log(0)?;
    store.machine(0).spawn()?;
    settle::until(settle::deadline(), async || {
        ensure!(
            store.log(0)?[log.len()..].contains(WAITS),
            "the node has not logged that it still waits"
        );
        Ok(())
    })
    .await?;
    store.s3(0).get(BUCKET, "object-1").await?.expect(503)?;

    store.kill(0)?;
    let preview = output_within(
        store.machine(0).command()?.arg("--recover-alone"),
        ready_deadline(),
    )?;
    ensure!(
        String::from_utf8_lossy(&preview.stdout).contains(ADVICE),
        "{preview:?}"
    );
    restore(&mut store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_ignore_a_mirror_and_a_replica_from_before_the_first_server_had_peers() -> anyhow::Result<()>
{
    let (mut store, mut ledger, snapshot) = grow().await?;
    roll_back_first_server_and_empty_its_peers(&mut store, &mut ledger, &snapshot).await?;
    store.lose_data(0)?;
    restore(&mut store, &mut ledger).await?;

    // The peers' disks now have the stamps of a later incarnation.
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    roll_back_first_server_and_empty_its_peers(&mut store, &mut ledger, &snapshot).await?;
    restore(&mut store, &mut ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_that_stop_at_once_back_up_their_last_writes_or_warn() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    wait_for_backup(&store.admin(0))?;
    write(&store, 1, &mut ledger).await?;
    (0..3).try_for_each(|machine| store.machine(machine).daemon.signal(Signal::TERM))?;
    let mut logs = String::new();
    for machine in 0..3 {
        ensure!(
            store
                .machine(machine)
                .daemon
                .wait_exit(ready_deadline())
                .await?
                .success()
        );
        logs += &store.log(machine)?;
    }
    // The leader waits only two seconds, which a busy machine can exceed.
    if logs.contains("the metadata backup lacks the last changes") {
        eprintln!("the leader has reported that the backup is incomplete");
        store.start().await?;
        wait_for_backup(&store.admin(0))?;
    }
    (0..3).try_for_each(|machine| store.lose_data(machine))?;
    restore(&mut store, &mut ledger).await
}

async fn roll_back_first_server_and_empty_its_peers(
    store: &mut DiskStore,
    ledger: &mut Ledger,
    snapshot: &Snapshot,
) -> anyhow::Result<()> {
    write_until_stamped(store, ledger, &[store.path(1, 0), store.path(2, 0)]).await?;
    wait_for_backup(&store.admin(0))?;
    store.kill(0)?;
    snapshot.put_back()?;
    (1..3).try_for_each(|machine| store.lose_data(machine))
}

async fn restore(store: &mut DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    store.set_flag_on_all("--restore-from", "vendors");
    store.start_and_accept().await?;
    check(store, 0, ledger).await?;
    write(store, 1, ledger).await
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_of_a_cloned_node_cannot_use_the_original_cluster() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(1, 1).await?;
    let snapshot = Snapshot::take(&mut store, 0, &[0])?;
    let clone = store.add_machine(&[Medium::Directory])?;
    let targets = [store.path(clone, 0), store.machine(clone).data.clone()];
    for (original, target) in snapshot.0.iter().zip(&targets) {
        copy(&original.with_extension("snapshot"), target)?;
    }
    // The clone records its address in isolation, and then lists the original as a peer.
    store.remove_flag(clone, "--peers");
    store.kill(0)?;
    store.start_machine(clone).await?;
    store.kill(clone)?;
    store.start_machine(0).await?;
    store.disk(clone, 0).unmount()?;
    let peers = [1, 2].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
    store.set_flag(clone, "--peers", peers.join(","));
    // Its own replica waits for the disk, so that its gateway can reach only the original.
    let logged = store.log(clone)?.len();
    store.machine(clone).spawn()?;
    settle::until(ready_deadline(), async || {
        let is_served = store.s3(clone).delete(BUCKET, "object-1").await.is_ok();
        ensure!(
            is_served || store.log(0)?.contains("rejecting the gateway"),
            "{}",
            &store.log(clone)?[logged..]
        );
        Ok(())
    })
    .await?;
    check(&store, 0, &mut ledger).await?;
    store.wait_for_log(0, "rejecting the gateway").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_reports_that_it_waits_for_its_disks() -> anyhow::Result<()> {
    let (mut store, mut ledger) = start(3, 1).await?;
    (0..3).try_for_each(|machine| store.kill(machine))?;
    // The third machine stays off, so this is no ordinary boot.
    (0..3).try_for_each(|machine| store.disk(machine, 0).unmount())?;
    (0..2).try_for_each(|machine| store.machine(machine).spawn())?;
    ensure!(store.wait_for_finding(0, "metadata_unconfirmed").await?.unhealthy);
    (0..3).try_for_each(|machine| store.disk(machine, 0).mount())?;
    store.start().await?;
    check(&store, 0, &mut ledger).await
}

/// Returns a store of three machines, and a snapshot of the whole first one from when it was alone.
async fn grow() -> anyhow::Result<(DiskStore, Ledger, Snapshot)> {
    let (mut store, mut ledger) = start(1, 1).await?;
    let snapshot = Snapshot::take(&mut store, 0, &[0])?;
    store.stop(0).await?;
    let peers = store.nodes.peers();
    store.set_flag(0, "--peers", peers);
    for _ in 0..2 {
        store.add_machine(&[Medium::Directory])?;
    }
    store.start().await?;
    store.admin(1).wait_for_voters(3).await?;
    store
        .admin(1)
        .run(&["class", "set", "STANDARD", "--copies=3", "--chunk=4MiB"])?;
    write(&store, 1, &mut ledger).await?;
    settle::until(settle::deadline(), async || {
        let disks: Vec<serde_json::Value> = store.admin(1).get("/v1/disks")?;
        ensure!(
            disks.iter().all(|disk| disk["used"] == disks[0]["used"]),
            "{disks:?}"
        );
        Ok(())
    })
    .await?;
    Ok((store, ledger, snapshot))
}
