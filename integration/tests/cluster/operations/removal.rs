//! Vendors leave the cluster: `vendor drain --force`, `cancel`, `check-empty`, `remove` and `revoke`.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Plan};
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{BUCKET, Fixture, TIMEOUT, lost_keys, plan};

/// A vendor is declared dead within seconds, but its chunks are not re-replicated for ten minutes.
const SLOW_REPAIR: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\nvendors.dead_ms = 4000";
/// Long enough to move a few small copies.
const MOVE_TIME: Duration = Duration::from_secs(3);

#[tokio::test(flavor = "multi_thread")]
async fn forced_drain_stops_at_the_write_quorum_and_can_be_cancelled() -> anyhow::Result<()> {
    let three_copies = Plan {
        copies: 3,
        ..plan(vec![AgentPlan::default(); 3], "")
    };
    let mut store = Fixture::start("forced_drain", three_copies).await?;
    store.store(3).await?;
    store.wait_for_holders(|holders| holders.len() == 3).await?;
    let check_empty = ["vendor", "check-empty", "vendor-", "--from", "3"];
    store
        .expect_rejection(&check_empty, "vendor drain vendor-3")
        .await?;
    store
        .expect_rejection(&["vendor", "drain", "vendor-3"], "3 copies")
        .await?;

    store.run(&["vendor", "drain", "vendor-3", "--force"]).await?;
    store.run(&check_empty).await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;

    // Two copies are the write quorum of this class, so the next vendor keeps its copies.
    store.run(&["vendor", "drain", "vendor-2", "--force"]).await?;
    tokio::time::sleep(MOVE_TIME).await;
    let second = store.vendor("vendor-2")?;
    let copies = store.admin.fat_copies(&second.vendor)?;
    ensure!(
        copies.len() == 3 && second.room.used > 0,
        "{second:?}: {copies:?}"
    );

    for name in ["vendor-2", "vendor-3"] {
        store.run(&["vendor", "cancel", name]).await?;
    }
    store.wait_for_holders(|holders| holders.len() == 3).await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.read_all().await
}

#[tokio::test(flavor = "multi_thread")]
async fn remove_and_revoke_repair_immediately_and_only_force_discards_last_copy() -> anyhow::Result<()> {
    let mut store = Fixture::start("removal", plan(vec![AgentPlan::default(); 5], SLOW_REPAIR)).await?;
    store.store(4).await?;

    let lost = store.holders(&store.keys[0])?.pop_first().context("no copy")?;
    let agent = store.cluster.agent_named(&lost)?;
    store.cluster.agents[agent].kill()?;
    store.run(&["vendor", "remove", &lost]).await?;
    store
        .wait_for_holders(|holders| holders.len() == 2 && !holders.contains(&lost))
        .await
        .context("after the removal")?;

    let revoked = store.holders(&store.keys[0])?.pop_first().context("no copy")?;
    store.run(&["vendor", "revoke", "--yes", &revoked]).await?;
    store.store_during(Fault::VendorOutage, 2).await?;
    store
        .wait_for_holders(|holders| holders.len() == 2 && !holders.contains(&revoked))
        .await
        .context("after the revocation")?;
    store.admin.wait_until_healthy(TIMEOUT).await?;

    lose_last_copy(&mut store).await?;
    store.read_all_during(Fault::VendorOutage).await
}

#[tokio::test(flavor = "multi_thread")]
async fn remove_does_not_rely_on_a_vendor_that_has_just_gone_offline() -> anyhow::Result<()> {
    let stay_stale = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\nvendors.dead_ms = 300000";
    let mut store = Fixture::start("stale_holders", plan(vec![AgentPlan::default(); 2], stay_stale)).await?;
    store.store(1).await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    for agent in &mut store.cluster.agents {
        agent.kill()?;
    }
    for name in ["vendor-1", "vendor-2"] {
        store.wait_for_vendor(name, |row| row.state == "stale").await?;
    }
    store
        .expect_rejection(&["vendor", "remove", "vendor-1"], "no other copy")
        .await
}

/// Follows the runbook for lost data, with a vendor that never returns.
async fn lose_last_copy(store: &mut Fixture) -> anyhow::Result<()> {
    store.run(&["class", "set", "SINGLE", "--copies", "1"]).await?;
    let key = store.store_in("SINGLE").await?;
    store.keys.pop();
    let holder = store.holders(&key)?.pop_first().context("no copy")?;
    let agent = store.cluster.agent_named(&holder)?;
    store.cluster.agents[agent].kill()?;
    store.wait_for_vendor(&holder, |row| row.state == "dead").await?;
    store
        .expect_rejection(&["vendor", "remove", &holder], "no other copy")
        .await?;

    store
        .run(&["vendor", "remove", &holder, "--force", "--yes"])
        .await?;
    settle::during(Fault::Kill, TIMEOUT, async || {
        let lost = lost_keys(&store.admin)?;
        ensure!(lost == [key.as_str()], "{lost:?}");
        store.s3.get(BUCKET, &key).await?.expect(500)
    })
    .await?;
    store.s3.delete(BUCKET, &key).await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}
