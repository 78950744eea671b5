//! A whole zone is lost, and returns.

use anyhow::ensure;
use ullage_integration::cluster::{AgentPlan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, plan};

/// The only vendor in zone `c`.
const LOST: &str = "vendor-4";

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_without_a_zone_and_chunks_that_need_it_wait() -> anyhow::Result<()> {
    let agent = |zone: &str| AgentPlan {
        zone: Some(zone.to_owned()),
        ..AgentPlan::default()
    };
    let agents = ["a", "a", "b", "c"].map(agent).into();
    let mut store = Fixture::start("zones", plan(agents, SHORT_VENDOR_TIMEOUTS)).await?;
    for (class, count) in [("STANDARD", "2"), ("WIDE", "3")] {
        store
            .run(&["class", "set", class, "--copies", count, "--zones", count])
            .await?;
    }
    store.store(6).await?;
    let before = store.store_in("WIDE").await?;
    store.admin.wait_until_replicated(TIMEOUT).await?;

    store.cluster.agents[3].kill()?;
    store.store_during(Fault::Kill, 1).await?;
    let during = store.store_in_during(Fault::Kill, "WIDE").await?;
    store.wait_for_vendor(LOST, |row| row.plan == "given up").await?;
    // Every object has a copy in zone `b` and at least one in zone `a`.
    store
        .wait_for_holders(|holders| {
            holders.len() >= 2 && holders.contains("vendor-3") && !holders.contains(LOST)
        })
        .await?;
    settle::until(TIMEOUT, async || {
        let status = store.admin.get::<serde_json::Value>("/v1/status")?;
        let waiting = status["waiting"].as_array().into_iter().flatten();
        let chunks: u64 = waiting.filter_map(|reason| reason["chunks"].as_u64()).sum();
        ensure!(chunks == 2 && status["healthy"] == false, "{status}");
        Ok(())
    })
    .await?;
    store.read_all_during(Fault::Kill).await?;

    store.cluster.agents[3].restart().await?;
    settle::until(TIMEOUT, async || {
        for key in [&before, &during] {
            let holders = store.holders(key)?;
            let in_all_zones = holders.len() == 3 && holders.contains("vendor-3") && holders.contains(LOST);
            ensure!(in_all_zones, "{key} is stored at {holders:?}");
        }
        Ok(())
    })
    .await?;
    store.admin.wait_until_healthy(TIMEOUT).await
}
