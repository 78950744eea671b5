//! A vendor's price increase waits for the operator's approval, also when the vendor rejoins a restored cluster.

use crate::backup::start_and_accept;
use crate::controls::{expect_rejection, has_line, succeeds};
use crate::health::advice;
use anyhow::{Context as _, ensure};
use serde_json::json;
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::settle;
use ullage_metad_health::commands;
use ullage_model::health::Code;

const TIMEOUT: Duration = Duration::from_secs(90);
const HUGE: u64 = 1_000_000_000_000_000;

fn agent() -> AgentPlan {
    AgentPlan {
        price: 10,
        ..AgentPlan::default()
    }
}

async fn start() -> anyhow::Result<Cluster> {
    Cluster::start(Plan {
        metads: 1,
        agents: vec![agent()],
        gateways: 1,
        copies: 1,
        ..Plan::default()
    })
    .await
}

async fn restart_with(cluster: &mut Cluster, price: u64) -> anyhow::Result<()> {
    let agent = &mut cluster.agents[0];
    agent.kill()?;
    agent.environment.retain(|(name, _)| name != "ULLAGE_PRICE");
    agent
        .environment
        .push(("ULLAGE_PRICE".to_owned(), price.to_string()));
    agent.restart().await
}

/// Waits until a vendor has this price and this pending request, and a finding about it has the text `finding`.
async fn expect(
    admin: &Admin,
    name: &str,
    (price, requested): (u64, Option<u64>),
    finding: Option<&str>,
) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let vendors = succeeds(admin, "vendor list").await?;
        let mut vendors = vendors.as_array().into_iter().flatten();
        let vendor = vendors.find(|it| it["name"] == name).context("not listed")?;
        ensure!(
            vendor["price"] == price && vendor["requested_price"] == json!(requested),
            "{vendor}"
        );
        let mut findings = admin.findings()?.into_iter();
        let found = findings.find(|it| it.code == "vendor_price_increase" && it.subject.name == name);
        let matches = match (&found, finding) {
            (Some(found), Some(text)) => found.cause.contains(text),
            (found, text) => found.is_none() && text.is_none(),
        };
        ensure!(matches, "found {found:?}, expected {finding:?}");
        Ok(())
    })
    .await
}

/// Returns the price of every line of the settlement.
async fn billed(admin: &Admin) -> anyhow::Result<Vec<u64>> {
    let settlement = succeeds(admin, "settlement").await?;
    let lines = settlement.as_array().context("the settlement is not a list")?;
    Ok(lines
        .iter()
        .filter_map(|line| line["price_micro"].as_u64())
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn price_increase_waits_for_approval() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let (admin, s3, name) = (cluster.admin(0), cluster.s3(0), "vendor-1");
    ensure!(succeeds(&admin, "vendor price-approval").await?["required"] == true);
    succeeds(&admin, "class update STANDARD --max-price 15").await?;
    s3.create_bucket("cellar").await?;

    restart_with(&mut cluster, 20).await?;
    expect(&admin, name, (10, Some(20)), Some("from 10 to 20")).await?;
    has_line(&admin.run(&["vendor", "list"])?, &[name, "10 (requests 20)"])?;
    // The class allows the old price only.
    let content = Content::new(1, "key", 100_000);
    settle::during(Fault::Restart, TIMEOUT, async || {
        s3.put("cellar", "key", Body::Content(content)).await
    })
    .await?;

    restart_with(&mut cluster, HUGE).await?;
    expect(
        &admin,
        name,
        (10, Some(HUGE)),
        Some("until the increase is approved"),
    )
    .await?;
    expect_rejection(&admin, "vendor approve-price vendor-1", "more than once").await?;
    expect_rejection(&admin, "vendor approve-price vendor-1 --price 20", "not 20").await?;

    restart_with(&mut cluster, 10).await?;
    expect(&admin, name, (10, None), None).await?;
    expect_rejection(&admin, "vendor approve-price vendor-1", "no price increase").await?;
    // The first line of the settlement may not have been written yet.
    let prices = settle::until(TIMEOUT, async || {
        let prices = billed(&admin).await?;
        ensure!(!prices.is_empty(), "nothing has been billed");
        Ok(prices)
    })
    .await?;
    ensure!(prices.iter().all(|price| *price == 10), "{prices:?}");

    restart_with(&mut cluster, 12).await?;
    succeeds(&admin, "vendor approve-price vendor-1 --price 12").await?;
    expect(&admin, name, (12, None), None).await?;
    settle::until(TIMEOUT, async || {
        let prices = billed(&admin).await?;
        ensure!(prices.contains(&10) && prices.contains(&12), "{prices:?}");
        Ok(())
    })
    .await?;

    succeeds(&admin, "vendor price-approval automatic").await?;
    restart_with(&mut cluster, 14).await?;
    expect(&admin, name, (14, None), Some("accepted automatically")).await?;
    advice::run(&admin, Code::VendorPriceIncrease, commands::REQUIRE_APPROVAL, &[]).await?;
    succeeds(&admin, "vendor approve-price vendor-1").await?;
    expect(&admin, name, (14, None), None).await?;
    restart_with(&mut cluster, 15).await?;
    expect(
        &admin,
        name,
        (14, Some(15)),
        Some("until the increase is approved"),
    )
    .await?;

    let log = cluster.metads[0].daemon.log()?;
    has_line(
        &log,
        &["vendor price increase", "previous=10 requested=20", "pending"],
    )?;
    has_line(
        &log,
        &["vendor price increase", "previous=12 requested=14", "accepted"],
    )?;
    has_line(
        &cluster.gateways[0].daemon.log()?,
        &["vendor price approval", "price=12", "done"],
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_rejoining_after_restore_needs_price_approval() -> anyhow::Result<()> {
    let mut cluster = start().await?;
    let admin = cluster.admin(0);
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup").display().to_string();
    admin.run(&["backup", &backup])?;
    let added = cluster.add_agent(&agent())?;
    cluster.agents[added].restart().await?;
    expect(&admin, "vendor-2", (10, None), None).await?;

    let metad = &mut cluster.metads[0];
    metad.kill()?;
    std::fs::remove_dir_all(metad.data())?;
    metad.environment.push(("ULLAGE_RESTORE_FROM".to_owned(), backup));
    start_and_accept(&mut cluster).await?;
    expect(&admin, "vendor-2", (0, Some(10)), Some("from 0 to 10")).await?;
    expect(&admin, "vendor-1", (10, None), None).await?;
    succeeds(&admin, "vendor approve-price vendor-2 --price 10").await?;
    expect(&admin, "vendor-2", (10, None), None).await
}
