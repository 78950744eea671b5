//! Rebuilds of shards between vendors that accept no connections.

use anyhow::{Context as _, ensure};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "coded";

#[tokio::test(flavor = "multi_thread")]
async fn outbound_only_vendor_rebuilds_from_outbound_only_sources() -> anyhow::Result<()> {
    let seed = seed::announce("outbound_only_vendor_rebuilds_from_outbound_only_sources");
    let agent = AgentPlan {
        devices: 1,
        outbound_only: true,
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; 4],
        ..Plan::default()
    })
    .await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    let gateway_metric = async |cluster: &Cluster, name: &str| {
        let page = cluster.gateways[0].daemon.metrics().await?;
        metrics::sum(&page, name, "").with_context(|| format!("no {name}"))
    };
    settle::until(settle::deadline(), async || {
        ensure!(gateway_metric(&cluster, "ullage_gateway_vendors_connected").await? >= 4.0);
        Ok(())
    })
    .await?;
    admin.run(&[
        "class",
        "set",
        "STANDARD",
        "--data-shards",
        "2",
        "--parity-shards",
        "1",
    ])?;
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed, "object", 1_500_000);
    s3.put(BUCKET, "object", Body::Content(content)).await?;
    admin.wait_until_replicated(settle::deadline()).await?;

    let copies = admin.fat_show(BUCKET, "object")?.chunks.remove(0).copies;
    let mut holders = admin.vendors()?;
    holders.retain(|row| copies.iter().any(|copy| copy.vendor == row.vendor));
    admin.run(&["vendor", "remove", &holders[0].name, "--force", "--yes"])?;
    settle::until(settle::deadline(), async || {
        let copies = admin.fat_show(BUCKET, "object")?.chunks.remove(0).copies;
        let good = copies
            .iter()
            .filter(|copy| copy.state == "good" && copy.vendor != holders[0].vendor);
        ensure!(good.count() == 3, "not rebuilt: {copies:?}");
        Ok(())
    })
    .await?;
    let relayed = gateway_metric(&cluster, "ullage_gateway_relayed_bytes_total").await?;
    ensure!(relayed >= 1_500_000.0, "only {relayed} bytes were relayed");

    // The read now depends on the rebuilt shard.
    let second = cluster
        .agents
        .iter_mut()
        .find(|agent| agent.name == holders[1].name);
    second.context("no such agent")?.kill()?;
    s3.check(BUCKET, "object", content).await?;
    Ok(())
}
