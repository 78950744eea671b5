//! A vendor that sends heartbeats while a firewall drops the gateways' connections to it.

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Direction, Placement, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::{seed, settle};
use ullage_model::health::Code;

const BUCKET: &str = "filtered";
/// A vendor that became healthy by mistake would not be declared lost again for 4 s, which polling notices.
const SETTINGS: &str = "vendors.stale_ms = 10000\nvendors.dead_ms = 12000\nvendors.lost_after_ms = 16000";

/// Returns the names of the vendors that are reported as unreachable.
fn unreachable(admin: &Admin) -> anyhow::Result<Vec<String>> {
    let findings = admin.findings()?.into_iter();
    let findings = findings.filter(|finding| finding.code == Code::VendorUnreachable.name());
    Ok(findings.map(|finding| finding.subject.name).collect())
}

fn is_declared_lost(admin: &Admin, name: &str) -> anyhow::Result<bool> {
    let status: Value = admin.get("/v1/status")?;
    let mut vendors = status["vendors"].as_array().context("no vendors")?.iter();
    let vendor = vendors.find(|vendor| vendor["name"] == name);
    Ok(vendor.context("no such vendor")?["plan"] == "given up")
}

/// Waits until `condition` holds. Fails if the vendor is no longer declared lost before then.
async fn stays_lost_until(
    admin: &Admin,
    name: &str,
    condition: impl Fn() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let stayed = settle::until(settle::deadline(), async || {
        let has_ended = condition();
        let is_lost = is_declared_lost(admin, name)?;
        if is_lost {
            has_ended?;
        }
        Ok(is_lost)
    });
    ensure!(
        stayed.await?,
        "{name} returned although no gateway has reached it"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn firewalled_vendor_is_offline_until_a_gateway_reaches_it() -> anyhow::Result<()> {
    let test = "firewalled_vendor_is_offline_until_a_gateway_reaches_it";
    let seed = seed::announce(test);
    if let Some(reason) = Placement::Namespaces.unavailable() {
        skip(test, &reason);
        return Ok(());
    }
    let agent = AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    };
    let mut cluster = Cluster::start(Plan {
        agents: vec![agent; 3],
        placement: Placement::Namespaces,
        metad_settings: SETTINGS.to_owned(),
        ..Plan::default()
    })
    .await?;
    let (s3, admin) = (cluster.s3(0), cluster.admin(0));
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(seed, "object", 60_000);
    s3.put(BUCKET, "object", Body::Content(content)).await?;
    let name = settle::until(settle::deadline(), async || admin.fullest_vendor())
        .await?
        .name;
    let filtered = cluster.agent_named(&name)?;
    // Another vendor is unreachable from only one gateway, which is no reason to take it out of service.
    let other = &cluster.agents[(filtered + 1) % 3];
    other.host.cut(&cluster.gateways[1].host, Direction::Both)?;
    for gateway in &cluster.gateways {
        cluster.agents[filtered]
            .host
            .cut(&gateway.host, Direction::Both)?;
    }

    let address = cluster.agents[filtered].address.to_string();
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status
            .finding(Code::VendorUnreachable.name())
            .context("no finding")?;
        ensure!(finding.cause.contains(&address) && !status.healthy, "{finding:?}");
        ensure!(status.finding(Code::VendorOffline.name()).is_none(), "{status:?}");
        let log = cluster.agents[filtered].daemon.log()?;
        ensure!(
            log.contains(Code::VendorUnreachable.name()),
            "the finding is not in the vendor's log"
        );
        ensure!(
            is_declared_lost(&admin, &name)?,
            "the vendor is not declared lost"
        );
        let table = admin.run(&["vendor", "list"])?;
        let row = table.lines().find(|row| row.contains(&address));
        ensure!(row.is_some_and(|row| row.contains("unreachable")), "{table}");
        Ok(())
    })
    .await?;
    settle::until(settle::deadline(), async || {
        let copies = admin.fat_show(BUCKET, "object")?.chunks.remove(0).copies;
        let good = copies.iter().filter(|copy| copy.state == "good").count();
        ensure!(good == 2, "not re-replicated: {copies:?}");
        Ok(())
    })
    .await?;

    cluster.agents[filtered].kill()?;
    cluster.agents[filtered].restart().await?;
    stays_lost_until(&admin, &name, || Ok(())).await?;
    let leader = cluster.wait_for_leader(0).await?;
    stays_lost_until(&admin, &name, || {
        if cluster.leader(0)? == leader {
            admin.run(&["metad", "transfer"])?;
        }
        ensure!(cluster.leader(0)? != leader, "the leader has not changed");
        Ok(())
    })
    .await?;
    stays_lost_until(&admin, &name, || {
        let reported = unreachable(&admin)?;
        ensure!(reported == [name.as_str()], "unreachable: {reported:?}");
        Ok(())
    })
    .await?;

    cluster.agents[filtered].host.heal()?;
    cluster.wait_for_vendors(3).await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    settle::during(Fault::Partition, settle::deadline(), async || {
        s3.check(BUCKET, "object", content).await
    })
    .await
}
