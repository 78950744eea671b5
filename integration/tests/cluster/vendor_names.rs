//! Logs and admin API errors show a vendor's name next to its id. Suggested commands never interpret the name.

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

#[tokio::test(flavor = "multi_thread")]
async fn suggested_command_selects_the_vendor_whose_name_looks_like_arguments() -> anyhow::Result<()> {
    let mut cluster = Cluster::prepare(Plan {
        metads: 1,
        agents: vec![AgentPlan::default(), AgentPlan::default()],
        gateways: 1,
        copies: 1,
        metad_settings: "vendors.heartbeat_ms = 200\nvendors.stale_ms = 2000".to_owned(),
        ..Plan::default()
    })?;
    for (agent, name) in cluster.agents.iter_mut().zip(["v0", "v0 --force"]) {
        agent.environment.push(variable("ULLAGE_NAME", name));
    }
    cluster.start_all().await?;
    cluster.agents[1].kill()?;
    let admin = cluster.admin(0);
    let command = settle::until(TIMEOUT, async || {
        let status = succeeds(&admin, "status").await?;
        let findings = status["findings"].as_array().into_iter().flatten();
        let command = findings
            .filter(|finding| finding["subject"]["name"] == "v0 --force")
            .filter_map(|finding| {
                finding["next_step"]
                    .as_str()?
                    .split('`')
                    .nth(1)?
                    .strip_prefix("ullage admin ")
            })
            .find(|command| command.starts_with("vendor remove"));
        command.map(str::to_owned).with_context(|| status.to_string())
    })
    .await?;
    succeeds(&admin, &command).await?;
    let vendors: Vec<Value> = serde_json::from_value(succeeds(&admin, "vendor list --all").await?)?;
    let removed = vendors.iter().filter(|vendor| vendor["state"] == "revoked");
    let removed: Vec<_> = removed.map(|vendor| vendor["name"].as_str()).collect();
    ensure!(removed == [Some("v0 --force")], "`{command}` removed {removed:?}");
    Ok(())
}
