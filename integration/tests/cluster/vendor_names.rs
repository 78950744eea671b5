//! Logs and admin API errors show a vendor's name next to its id.

use crate::controls::{expect_rejection, has_line, succeeds};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::time::Duration;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::settle;

const TIMEOUT: Duration = Duration::from_secs(90);

fn variable(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn logs_and_errors_name_the_vendor() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        agents: vec![AgentPlan::default()],
        gateways: 1,
        copies: 1,
        metad_settings: "vendors.heartbeat_ms = 200\nvendors.stale_ms = 2000".to_owned(),
        ..Plan::default()
    })?;
    let agent = [variable("ULLAGE_NAME", "oak"), variable("ULLAGE_LOG", "info")];
    cluster.agents[0].environment.extend(agent);
    cluster.gateways[0]
        .environment
        .push(variable("ULLAGE_LOG_FORMAT", "json"));
    cluster.start_all().await?;
    let (admin, vendor_field) = (cluster.admin(0), "vendor=vendor-1 (oak)");
    has_line(&cluster.agents[0].daemon.log()?, &["registered", vendor_field])?;
    expect_rejection(
        &admin,
        "vendor approve-price oak",
        "vendor-1 (oak) has no price increase",
    )
    .await?;

    // In JSON logs the field values are unchanged, and the names are listed separately.
    succeeds(&admin, "vendor approve-price oak --price 0").await?;
    let log = cluster.gateways[0].daemon.log()?;
    let line = log.lines().find(|line| line.contains("vendor price approval"));
    let line: Value = serde_json::from_str(line.with_context(|| log.clone())?)?;
    ensure!(
        line["fields"]["vendor"] == "vendor-1" && line["vendor_names"]["vendor-1"] == "oak",
        "{line}"
    );

    // A metadata node that has never received a heartbeat from the vendor reads its name from the FAT.
    cluster.agents[0].kill()?;
    cluster.metads[0].kill()?;
    let logged = cluster.metads[0].daemon.log()?.len();
    cluster.metads[0].restart().await?;
    settle::until(TIMEOUT, async || {
        has_line(
            &cluster.metads[0].daemon.log()?[logged..],
            &["WARN", vendor_field],
        )
    })
    .await
}
