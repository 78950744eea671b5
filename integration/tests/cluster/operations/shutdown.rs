//! Which vendors stop after SIGTERM, and which wait for others.

use std::time::Instant;

use anyhow::ensure;
use rustix::process::Signal;
use ullage_integration::cluster::AgentPlan;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, json, plan};

const SHORT_TIMEOUT_S: u64 = 3;
/// Longer than [`TIMEOUT`], so a vendor that stops in time had the leader's approval.
const LONG_TIMEOUT_S: u64 = 600;

#[tokio::test(flavor = "multi_thread")]
async fn one_zone_stops_together_and_the_next_waits_until_its_timeout() -> anyhow::Result<()> {
    let agent = |(zone, timeout_s): (&str, u64)| AgentPlan {
        zone: Some(zone.to_owned()),
        settings: format!("shutdown_patience_s = {timeout_s}"),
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
    store.admin.wait_until_well(TIMEOUT).await?;

    for agent in &store.cluster.agents[..2] {
        agent.daemon.signal(Signal::TERM)?;
    }
    for agent in &mut store.cluster.agents[..2] {
        let status = agent.daemon.wait_exit(TIMEOUT).await?;
        ensure!(status.success(), "{}: {status}", agent.name);
    }

    store.cluster.agents[2].daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let status = json(&store.admin, &["status"])?;
        let mut leaving = status["leaving"].as_array().into_iter().flatten();
        ensure!(leaving.any(|name| name == "vendor-3"), "{status}");
        Ok(())
    })
    .await?;
    store.read_all().await?;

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
