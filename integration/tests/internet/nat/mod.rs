//! Outbound-only vendors behind real NAT routers and emulated network links.

mod emulation;

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::DEFAULT_CLASS;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, EmulatedLink, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, settle};

const BUCKET: &str = "home";
const OBJECT_BYTES: u64 = 300_000;

/// Skips the test if this machine cannot create network namespaces.
fn is_skipped(test: &str) -> bool {
    let reason = Placement::Namespaces.unavailable();
    reason.inspect(|reason| skip(test, reason)).is_some()
}

/// Starts a cluster in which each vendor is behind its own router.
async fn start(vendors: usize, copies: u32) -> anyhow::Result<Cluster> {
    let home_vendor = AgentPlan {
        devices: 1,
        link: Some(EmulatedLink::mbit(100, 20, 30)),
        nat: true,
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: vec![home_vendor; vendors],
        copies,
        placement: Placement::Namespaces,
        ..Plan::default()
    })
    .await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

fn content(key: &str) -> Content {
    Content::new(1, key, OBJECT_BYTES)
}

async fn put(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    let put = cluster.s3(0).put(BUCKET, key, Body::Content(content(key))).await;
    put.map(drop).with_context(|| format!("write {key}"))
}

async fn check(cluster: &Cluster, key: &str) -> anyhow::Result<()> {
    cluster.s3(0).check(BUCKET, key, content(key)).await
}

#[tokio::test]
async fn stores_reads_and_repairs_between_vendors_behind_different_routers() -> anyhow::Result<()> {
    if is_skipped("stores_reads_and_repairs_between_vendors_behind_different_routers") {
        return Ok(());
    }
    let mut cluster = start(3, 2).await?;
    let admin = cluster.admin(0);
    let keys = ["a", "b", "c"];
    for key in keys {
        put(&cluster, key).await?;
        check(&cluster, key).await?;
    }
    admin.wait_until_replicated(settle::deadline()).await?;

    // One of the two holders of an object is lost, so the other must supply the third vendor.
    let holders = admin.fat_show(BUCKET, "a")?.chunks.remove(0).copies;
    let mut vendors = admin.vendors()?;
    vendors.sort_by_key(|vendor| holders.iter().position(|copy| copy.vendor == vendor.vendor));
    let [target, source, lost] = &vendors[..] else {
        anyhow::bail!("expected three vendors: {vendors:?}");
    };
    let index = cluster.agent_named(&lost.name)?;
    cluster.agents[index].kill()?;
    admin.run(&["vendor", "remove", &lost.name, "--force", "--yes"])?;
    settle::until(settle::deadline(), async || {
        for key in keys {
            let copies = admin.fat_show(BUCKET, key)?.chunks.remove(0).copies;
            let holds = |vendor| copies.iter().any(|copy| &copy.vendor == vendor);
            ensure!(
                holds(&source.vendor) && holds(&target.vendor),
                "{key} has {copies:?}"
            );
        }
        let chunks = admin.status()?.chunks.context("chunks are not counted")?;
        ensure!(chunks.are_healthy(), "{chunks:?}");
        Ok(())
    })
    .await?;

    // The repaired copies are now the only ones.
    let index = cluster.agent_named(&source.name)?;
    cluster.agents[index].kill()?;
    for key in keys {
        settle::during(Fault::Kill, settle::deadline(), async || {
            check(&cluster, key).await
        })
        .await?;
    }
    check_repair_to_private_address(&mut cluster, &target.name, &source.name).await
}

async fn relayed_bytes(cluster: &Cluster) -> anyhow::Result<f64> {
    let page = cluster.gateways[0].daemon.metrics().await?;
    metrics::sum(&page, "ullage_gateway_relayed_bytes_total", "").context("no bytes were relayed")
}

/// Replaces the vendor `lost` with one that the gateway can reach but `holder` cannot, like a vendor inside Kubernetes.
async fn check_repair_to_private_address(
    cluster: &mut Cluster,
    holder: &str,
    lost: &str,
) -> anyhow::Result<()> {
    let relayed_before = relayed_bytes(cluster).await?;
    let inside = cluster.add_agent(&AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    })?;
    let router = cluster.agents[cluster.agent_named(holder)?].host.nat()?;
    router.block(cluster.agents[inside].address.ip())?;
    cluster.agents[inside].restart().await?;
    let admin = cluster.admin(0);
    admin.run(&["vendor", "remove", lost, "--force", "--yes"])?;
    settle::until(settle::deadline(), async || {
        let mut vendors = admin.vendors()?.into_iter();
        let target = vendors.find(|vendor| vendor.name == cluster.agents[inside].name);
        let target = target.context("the new vendor is not listed")?.vendor;
        let copies = admin.fat_show(BUCKET, "a")?.chunks.remove(0).copies;
        ensure!(copies.iter().any(|copy| copy.vendor == target), "{copies:?}");
        ensure!(
            relayed_bytes(cluster).await? > relayed_before,
            "the copy was not relayed"
        );
        Ok(())
    })
    .await
}

/// Waits until the first object is readable, a new one is stored, and the cluster is healthy.
async fn wait_for_recovery(cluster: &Cluster, event: &str) -> anyhow::Result<()> {
    let recovered = settle::during(Fault::Partition, settle::deadline(), async || {
        put(cluster, event).await?;
        check(cluster, event).await?;
        check(cluster, "first").await?;
        let status = cluster.admin(0).status()?;
        ensure!(status.healthy, "{:?}", status.findings);
        Ok(())
    });
    recovered.await.with_context(|| format!("after {event}"))
}

#[tokio::test]
async fn vendors_reconnect_after_address_change_expired_mapping_and_gateway_restart() -> anyhow::Result<()> {
    if is_skipped("vendors_reconnect_after_address_change_expired_mapping_and_gateway_restart") {
        return Ok(());
    }
    let mut cluster = start(2, 2).await?;
    // A write needs both vendors, so it shows that both have reconnected.
    cluster.admin(0).run(&[
        "class",
        "set",
        DEFAULT_CLASS,
        "--copies",
        "2",
        "--write-quorum",
        "2",
    ])?;
    put(&cluster, "first").await?;

    // A vendor needs half a minute to notice either event, so both happen at once.
    let address = cluster.unused_address()?;
    cluster.agents[0].host.nat()?.change_public_address(address)?;
    cluster.agents[1].host.nat()?.expire_mappings()?;
    wait_for_recovery(&cluster, "lost-mappings").await?;

    cluster.gateways[0].kill()?;
    cluster.gateways[0].restart().await?;
    wait_for_recovery(&cluster, "gateway-restart").await
}
