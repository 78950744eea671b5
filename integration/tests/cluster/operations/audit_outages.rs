//! Audits excuse outages, and a distrusted vendor keeps its copies while a class depends on it.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::cluster::AgentPlan;
use ullage_integration::faults::corrupt_all_frames;
use ullage_integration::retry::Fault;
use ullage_integration::{layout, seed, settle};

use super::fixture::{Fixture, TIMEOUT, plan};

/// This vendor has a copy of every object, because there are two vendors and two copies.
const VENDOR: &str = "vendor-1";
/// Ten audits a second.
const SETTINGS: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000\nvendors.audits_per_day = 864000";

#[tokio::test(flavor = "multi_thread")]
async fn outages_are_excused_and_a_distrusted_vendor_stays_until_it_is_replaced() -> anyhow::Result<()> {
    let agent = AgentPlan {
        devices: 1,
        settings: "scrub_rate = 0".to_owned(),
        ..AgentPlan::default()
    };
    let mut store = Fixture::start("audit_outages", plan(vec![agent; 2], SETTINGS)).await?;
    store.store(6).await?;
    wait_for_more(&store, "passed").await?;

    store.cluster.agents[0].kill()?;
    wait_for_more(&store, "offline").await?;
    // The vendor starts before its disk is mounted.
    let device = store.cluster.devices(0).pop().context("no device")?;
    let unmounted = device.with_extension("unmounted");
    std::fs::rename(&device, &unmounted)?;
    store.cluster.agents[0].spawn()?;
    wait_for_more(&store, "cannot_tell").await?;
    // The kill has lost the unflushed index, so the vendor cannot list the missing copies.
    let chunks = store.admin.status()?.chunks.context("no chunk counts")?;
    ensure!(!chunks.are_healthy(), "{chunks:?}");
    std::fs::rename(&unmounted, &device)?;
    let row = wait_for_more(&store, "passed").await?;
    ensure!(row["wrong"] == 0 && row["distrusted"] == false, "{row}");

    // Damaged copies are rebuilt at the same vendor, so the test keeps damaging them.
    let mut random = seed::generator(store.seed, 1);
    settle::until(TIMEOUT, async || {
        for segment in layout::segment_files(&device) {
            corrupt_all_frames(&segment, &mut random)?;
        }
        let row = store.audits(VENDOR)?;
        ensure!(row["distrusted"] == true, "{row}");
        Ok(())
    })
    .await?;
    let key = store.store_in_during(Fault::FailedDisk, "STANDARD").await?;
    let (vendor, holders) = (store.vendor(VENDOR)?, store.holders(&key)?);
    ensure!(
        vendor.plan == "stay" && holders.contains(VENDOR),
        "{vendor:?}, {holders:?}"
    );

    let third = store.cluster.add_agent(&AgentPlan::default())?;
    store.cluster.agents[third].restart().await?;
    store
        .wait_for_vendor(VENDOR, |row| row.plan == "drain" && row.room.used == 0)
        .await?;
    store.run(&["vendor", "cancel", VENDOR]).await?;
    let row = store.audits(VENDOR)?;
    ensure!(row["distrusted"] == false, "{row}");
    store.admin.wait_until_healthy(TIMEOUT).await?;
    store.read_all_during(Fault::FailedDisk).await
}

/// Waits for five more audits with this outcome. Three wrong ones would make the vendor distrusted.
async fn wait_for_more(store: &Fixture, outcome: &str) -> anyhow::Result<Value> {
    let before = settle::until(TIMEOUT, async || store.audits(VENDOR)).await?;
    let before = before[outcome].as_u64().context("no such outcome")?;
    settle::until(TIMEOUT, async || {
        let row = store.audits(VENDOR)?;
        ensure!(row[outcome].as_u64() >= Some(before + 5), "{outcome}: {row}");
        Ok(row)
    })
    .await
}
