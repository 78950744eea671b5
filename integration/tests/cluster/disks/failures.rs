//! The default layouts survive the failures that they promise to survive, under load.

use anyhow::{Context as _, ensure};
use rand::seq::{IndexedRandom as _, index};
use serde_json::Value;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::{process, seed, settle};

/// The writes of the load that must be acknowledged before and after each fault.
const WRITES: u64 = 8;

/// Starts the store, writes one object of each kind, and starts a load through the machine `gateway`.
async fn start_under_load(store: &mut DiskStore, gateway: usize, seed: u64) -> anyhow::Result<Ledger> {
    store.start().await?;
    store
        .admin(gateway)
        .wait_until_healthy(settle::deadline())
        .await?;
    // A weaker layout could survive the drawn disks by chance.
    let expected = if store.nodes.machines.len() == 1 {
        "4+2 shards"
    } else {
        "8+4 shards"
    };
    let protection = &store.admin(gateway).health()?["protection"];
    ensure!(protection["layout"] == expected, "{protection}");
    let s3 = store.s3(gateway);
    let mut ledger = Ledger::create(&s3, seed).await?;
    ledger.write(&s3).await?;
    ledger.start_load(&s3);
    ledger.wait_for_writes(WRITES).await?;
    Ok(ledger)
}

/// Checks that the load continues, that every kind of object can be written, and that nothing is lost.
async fn check_serving(
    store: &DiskStore,
    gateway: usize,
    ledger: &mut Ledger,
    fault: Fault,
) -> anyhow::Result<()> {
    ledger.wait_for_writes(WRITES).await?;
    ledger.write(&store.s3(gateway).retrying(fault)).await?;
    ledger.check(&store.s3(gateway)).await
}

async fn wait_until_machine_may_fail(store: &DiskStore) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = store.admin(0).health()?;
        let tolerated = ["data", "metadata"].map(|of| &status["protection"][of]["machines"]);
        ensure!(tolerated.iter().all(|it| **it == 1), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn one_machine_survives_two_dead_disks() -> anyhow::Result<()> {
    let seed = seed::announce("one_machine_survives_two_dead_disks");
    let drawn = index::sample(&mut seed::generator(seed, 1), 6, 2).into_vec();
    let all = (0..6).flat_map(|second| (0..second).map(move |first| vec![first, second]));
    for pair in seed::ci_or_all(vec![drawn], all.collect()) {
        let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 6])? else {
            return Ok(());
        };
        let mut ledger = start_under_load(&mut store, 0, seed).await?;
        println!("disks {pair:?} die");
        ledger.expect_fault(Fault::FailedDisk);
        for disk in pair {
            store.disk(0, disk).die()?;
        }
        check_serving(&store, 0, &mut ledger, Fault::FailedDisk).await?;
        store.kill(0)?;
        store.start().await?;
        ledger.check(&store.s3(0).retrying(Fault::Restart)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_machine_survives_the_death_of_its_data_directory_and_a_disk() -> anyhow::Result<()> {
    let seed = seed::announce("one_machine_survives_the_death_of_its_data_directory_and_a_disk");
    for disk in seed::ci_or_all(vec![None], (0..6).map(Some).collect()) {
        let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 6])? else {
            return Ok(());
        };
        store.data(0).replace(Medium::Ext4 { mib: 16 << 10 })?;
        let mut ledger = start_under_load(&mut store, 0, seed).await?;
        // A disk with a mirror of the metadata is the worst case.
        let listed: Vec<Value> = store.admin(0).get("/v1/disks")?;
        let mirrors: Vec<usize> = (0..6)
            .filter(|at| listed[*at]["metadata_mirror"] == true)
            .collect();
        let drawn = mirrors
            .choose(&mut seed::generator(seed, 1))
            .context("no disk has a mirror")?;
        let disk = disk.unwrap_or(*drawn);
        println!("--data and disk {disk} die; the mirrors are on {mirrors:?}");
        ledger.expect_fault(Fault::FailedDisk);
        store.data(0).die()?;
        store.disk(0, disk).die()?;
        store.lose_data(0)?;
        ledger.stop_load().await?;

        store.start().await?;
        let s3 = store.s3(0).retrying(Fault::Restart);
        ledger.write(&s3).await?;
        ledger.check(&s3).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn three_machines_survive_a_dead_machine_and_then_four_dead_disks() -> anyhow::Result<()> {
    let seed = seed::announce("three_machines_survive_a_dead_machine_and_then_four_dead_disks");
    let mut random = seed::generator(seed, 1);
    for victim in index::sample(&mut random, 3, seed::ci_or_all(1, 3)) {
        let Some(mut store) = DiskStore::plan(3, &[Medium::MOUNT; 4])? else {
            return Ok(());
        };
        let gateway = (victim + 1) % 3;
        let mut ledger = start_under_load(&mut store, gateway, seed).await?;
        println!("machine {victim} dies");
        ledger.expect_fault(Fault::Kill);
        store.kill(victim)?;
        check_serving(&store, gateway, &mut ledger, Fault::Kill).await?;

        store.start().await?;
        let admin = store.admin(gateway);
        admin.wait_until_converted(settle::deadline()).await?;
        admin.wait_until_replicated(settle::deadline()).await?;
        wait_until_machine_may_fail(&store).await?;
        ledger.start_load(&store.s3(gateway));
        ledger.wait_for_writes(WRITES).await?;
        let disks = index::sample(&mut random, 12, 4).into_vec();
        println!("disks {disks:?} die");
        ledger.expect_fault(Fault::FailedDisk);
        for disk in disks {
            store.disk(disk / 4, disk % 4).die()?;
        }
        check_serving(&store, gateway, &mut ledger, Fault::FailedDisk).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn one_machine_grows_into_three_that_survive_the_first() -> anyhow::Result<()> {
    let seed = seed::announce("one_machine_grows_into_three_that_survive_the_first");
    let Some(mut store) = DiskStore::plan(1, &[Medium::MOUNT; 6])? else {
        return Ok(());
    };
    // A server without --address changes its address when it grows. Concurrent tests cannot share the default one.
    let [alone, grown] = [9, 1].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
    store.set_flag(0, "--address", alone);
    let mut ledger = start_under_load(&mut store, 0, seed).await?;
    ledger.expect_fault(Fault::Restart);
    store.stop(0).await?;
    ledger.stop_load().await?;
    let peers = store.nodes.peers();
    store.set_flag(0, "--peers", peers);
    store.set_flag(0, "--address", grown);
    store.start().await?;
    ledger.write(&store.s3(0).retrying(Fault::Restart)).await?;

    // After that restart, no request may fail until the first machine dies.
    ledger.start_load(&store.s3(0));
    store.add_machine(&[Medium::MOUNT; 4])?;
    store.add_machine(&[Medium::MOUNT; 2])?;
    store.start().await?;
    wait_until_machine_may_fail(&store).await?;
    let mut ports = Vec::new();
    for machine in &store.nodes.machines {
        ports.push(process::listening_sockets(machine.daemon.pid()?)?);
    }
    ensure!(
        ports[0] > 0 && ports == [ports[0]; 3],
        "machines with 6, 4 and 2 disks have {ports:?} ports"
    );

    // The gateway may have written more chunks before it had space on the new machines.
    ledger.stop_load().await?;
    wait_until_machine_may_fail(&store).await?;
    store.kill(0)?;
    ledger.write(&store.s3(1).retrying(Fault::Kill)).await?;
    ledger.check(&store.s3(1)).await?;

    // The first machine was the leader. The new one knows the error counts only from the nodes' reports.
    settle::until(settle::deadline(), async || {
        let disks: Vec<Value> = store.admin(1).get("/v1/disks")?;
        let reported = disks.iter().map(|disk| disk["errors"].is_u64());
        ensure!(reported.eq((0..12).map(|disk| disk >= 6)), "{disks:?}");
        Ok(())
    })
    .await
}
