//! Upgrades the cluster under load, as the manual describes. The nodes start without `--disk`, and get their disks
//! after the upgrade is finalized. Their first vendors are then drained and removed, and the data is converted from 2+1 to 4+2.
//! Finally, a friend joins and receives the off-site copy.

use crate::faults::kill_all;
use crate::load::Load;
use crate::store::{DISK, DISKS_PER_NODE, HEAL_TIMEOUT, HOME, Machine, NODES, Store};
use anyhow::ensure;
use ullage_admin_api::upgrade::Upgrade;
use ullage_integration::daemon::binary;
use ullage_integration::settle;
use ullage_model::codec::FORMAT_LEVEL;

pub async fn run(store: &mut Store, load: &Load) -> anyhow::Result<()> {
    load.runs_until(load.duration / 60).await;
    store.make_leader(0).await?;
    for index in [2, HOME, 1, 0] {
        restart(store, load, index, "with the new release", |machine| {
            machine.binary = binary()?;
            Ok(())
        })
        .await?;
    }
    let levels: Upgrade = serde_json::from_str(&store.run("--json upgrade finalize").await?)?;
    ensure!(
        levels.format_level == FORMAT_LEVEL,
        "the upgrade was not finalized: {levels:?}"
    );

    for node in 0..NODES {
        restart(store, load, node, "with disks", |machine| {
            (0..DISKS_PER_NODE).try_for_each(|_| machine.add_disk("--disk", DISK))
        })
        .await?;
    }
    load.log("moving the data to the disks");
    // A write gets 503 if its class or one of its vendors changes meanwhile.
    load.begin_outage();
    store
        .run("class set STANDARD --data-shards 4 --parity-shards 2")
        .await?;
    for node in 0..NODES {
        store.run(&format!("vendor drain node-{node}")).await?;
    }
    store.run("deletion-delay set 30s --yes").await?;
    for node in 0..NODES {
        store.run(&format!("vendor remove node-{node}")).await?;
    }
    for node in 0..NODES {
        restart(store, load, node, "without its first vendor", |machine| {
            std::fs::remove_dir_all(machine.data.join("vendor"))?;
            Ok(std::fs::remove_dir_all(machine.data.join("device"))?)
        })
        .await?;
    }
    store.admin(0).wait_until_converted(HEAL_TIMEOUT).await?;
    settle::until(settle::deadline(), async || {
        let vendors = store.vendors()?;
        let in_use = vendors.iter().filter(|it| it.room.used > 0).count();
        ensure!(
            in_use == NODES * DISKS_PER_NODE + 1,
            "a vendor stores nothing: {vendors:?}"
        );
        Ok(())
    })
    .await?;
    load.log("adding a friend");
    store.add_friend().await?;
    kill_all(store, load).await
}

async fn restart(
    store: &mut Store,
    load: &Load,
    index: usize,
    purpose: &str,
    change: fn(&mut Machine) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    load.wait_for_writes().await?;
    let machine = &mut store.machines[index];
    load.log(format!("restarting {} {purpose}", machine.daemon.name()));
    load.begin_outage();
    machine.daemon.stop().await?;
    change(machine)?;
    machine.spawn()?;
    store.wait_until_healed(load).await?;
    store.check_logs(load, None)
}
