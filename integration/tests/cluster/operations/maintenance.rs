//! `vendor maintenance` delays the repair of an offline vendor's chunks.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::retry::Fault;

use super::fixture::{Fixture, TIMEOUT, plan};

/// With [`SHORT_VENDOR_TIMEOUTS`], a vendor is declared lost one second after it is declared dead. This leaves time for a repair too.
const LONGER_THAN_REPAIR_DELAY: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread")]
async fn maintenance_delays_repair_until_it_is_cancelled_or_expires() -> anyhow::Result<()> {
    let mut store = Fixture::start(
        "maintenance",
        plan(vec![AgentPlan::default(); 3], SHORT_VENDOR_TIMEOUTS),
    )
    .await?;
    store.store(4).await?;
    // The second command replaces the hour with two seconds, which then expire.
    for (command, options) in [("cancel", &[][..]), ("maintenance", &["--for", "2s"])] {
        let name = store.holders(&store.keys[0])?.pop_first().context("no copy")?;
        let agent = store.cluster.agent_named(&name)?;
        let announced = store
            .run(&["vendor", "maintenance", &name, "--for", "1h"])
            .await?;
        ensure!(announced["maintenance_until"].is_string(), "{announced}");
        store.cluster.agents[agent].kill()?;
        store.wait_for_vendor(&name, |row| row.state == "dead").await?;
        tokio::time::sleep(LONGER_THAN_REPAIR_DELAY).await;
        store
            .wait_for_vendor(&name, |row| row.plan == "maintenance")
            .await?;
        let holders = store.holders(&store.keys[0])?;
        ensure!(
            holders.contains(&name),
            "repaired during maintenance: {holders:?}"
        );
        store.read_all_during(Fault::Kill).await?;

        store
            .run(&[&["vendor", command, &name], options].concat())
            .await?;
        store
            .wait_for_holders(|holders| holders.len() == 2 && !holders.contains(&name))
            .await
            .with_context(|| format!("after {command} {options:?}"))?;

        // The vendor returns, and deletes the copies that are now surplus.
        store.cluster.agents[agent].restart().await?;
        store.cluster.wait_for_vendors(3).await?;
        store.cluster.settle(0).await?;
        store.wait_for_holders(|holders| holders.len() == 2).await?;
        store.admin.wait_until_healthy(TIMEOUT).await?;
    }
    store.read_all_during(Fault::Kill).await
}
