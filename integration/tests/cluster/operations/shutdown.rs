//! After SIGTERM, a vendor either stops or waits for other vendors.

use std::time::Instant;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use ullage_integration::cluster::AgentPlan;
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, plan, wait_for_metric};

const SHORT_TIMEOUT_S: u64 = 3;
/// Longer than [`TIMEOUT`], so a vendor that stops in time had the leader's approval.
const LONG_TIMEOUT_S: u64 = 600;

#[tokio::test(flavor = "multi_thread")]
async fn one_zone_stops_together_and_the_next_waits_until_its_timeout() -> anyhow::Result<()> {
    let agent = |(zone, timeout_s): (&str, u64)| AgentPlan {
        zone: Some(zone.to_owned()),
        settings: format!("shutdown_timeout_s = {timeout_s}"),
        ..AgentPlan::default()
    };
    let agents = [
        ("a", LONG_TIMEOUT_S),
        ("a", LONG_TIMEOUT_S),
        ("b", LONG_TIMEOUT_S),
        ("b", SHORT_TIMEOUT_S),
    ];
    let mut store = Fixture::start("shutdown", plan(agents.map(agent).into(), "")).await?;
    store
        .run(&["class", "set", "STANDARD", "--copies", "2", "--zones", "2"])
        .await?;
    store.store(4).await?;
    store.admin.wait_until_replicated(TIMEOUT).await?;

    for agent in &store.cluster.agents[..2] {
        agent.daemon.signal(Signal::TERM)?;
    }
    for agent in &mut store.cluster.agents[..2] {
        let status = agent.daemon.wait_exit(TIMEOUT).await?;
        ensure!(status.success(), "{}: {status}", agent.name);
    }

    store.cluster.agents[2].daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let status = store.admin.get::<serde_json::Value>("/v1/status")?;
        let mut leaving = status["leaving"].as_array().into_iter().flatten();
        ensure!(leaving.any(|name| name == "vendor-3"), "{status}");
        Ok(())
    })
    .await?;
    store.read_all_during(Fault::VendorOutage).await?;

    let signalled = Instant::now();
    store.cluster.agents[3].stop().await?;
    let waited = signalled.elapsed();
    ensure!(waited.as_secs() >= SHORT_TIMEOUT_S, "stopped after {waited:?}");
    ensure!(
        !store.cluster.agents[2].daemon.has_exited()?,
        "vendor-3 stopped while the other zone was offline"
    );

    // Without a gateway, no client depends on the vendor.
    store.cluster.gateways[0].stop().await?;
    let status = store.cluster.agents[2].daemon.wait_exit(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_with_the_last_copy_waits_for_repair_after_sigterm() -> anyhow::Result<()> {
    let agent = AgentPlan {
        settings: format!("shutdown_timeout_s = {LONG_TIMEOUT_S}"),
        ..AgentPlan::default()
    };
    let mut store = Fixture::start("last_copy", plan(vec![agent; 3], "")).await?;
    let key = store.store_in("STANDARD").await?;
    store.wait_for_holders(|holders| holders.len() == 2).await?;
    store.run(&["repair", "pause"]).await?;
    let holders = Vec::from_iter(store.holders(&key)?);
    let [removed, last] = &holders[..] else {
        anyhow::bail!("stored at {holders:?}");
    };

    // A removed vendor does not count as offline, so the last copy is the only reason to wait.
    let index = store.cluster.agent_named(removed)?;
    store.cluster.agents[index].kill()?;
    store.run(&["vendor", "remove", removed]).await?;
    wait_for_metric(&store.cluster.metads[0], "ullage_metad_chunks", "copies=\"last\"").await?;

    let index = store.cluster.agent_named(last)?;
    store.cluster.agents[index].daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let log = store.cluster.agents[index].daemon.log()?;
        ensure!(log.contains("no spare copy"), "{log}");
        let vendors = store.admin.get::<serde_json::Value>("/v1/vendors")?;
        ensure!(vendors.to_string().contains("no spare copy"), "{vendors}");
        Ok(())
    })
    .await?;
    store.read_all_during(Fault::VendorOutage).await?;

    store.run(&["repair", "resume"]).await?;
    let status = store.cluster.agents[index].daemon.wait_exit(TIMEOUT).await?;
    ensure!(status.success(), "{status}");
    store
        .read_all_during(Fault::VendorOutage)
        .await
        .context("reading from the third vendor")
}
