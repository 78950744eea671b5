//! A vendor joins with a token, and its operator inspects it on its own server.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::cluster::{AgentPlan, Node, Plan};
use ullage_integration::daemon::{output_within, ullage};

use super::fixture::{Fixture, TIMEOUT, plan};

const TOKEN_FILE: &str = "join-token";

#[tokio::test(flavor = "multi_thread")]
async fn token_admits_one_vendor_until_it_expires() -> anyhow::Result<()> {
    let one_copy = Plan {
        copies: 1,
        ..plan(vec![AgentPlan::default()], "")
    };
    let mut store = Fixture::start("tokens", one_copy).await?;
    let used_file = store.cluster.agents[0].directory.join(TOKEN_FILE);
    let used = std::fs::read_to_string(&used_file)?;
    let expired = store.admin.run(&["invite", "vendor", "--ttl", "1s"])?;
    tokio::time::sleep(Duration::from_secs(3)).await;

    let index = store.cluster.add_agent(&AgentPlan::default())?;
    let agent = &mut store.cluster.agents[index];
    let token_file = agent.directory.join(TOKEN_FILE);
    let valid = std::fs::read_to_string(&token_file)?;
    for (kind, token) in [("used", used), ("expired", expired)] {
        std::fs::write(&token_file, token)?;
        agent.spawn()?;
        let status = agent.daemon.wait_exit(TIMEOUT).await.context(kind)?;
        let log = agent.daemon.log_tail();
        let last_line = log.lines().last().unwrap_or_default();
        ensure!(
            !status.success() && last_line.contains("invitation"),
            "{kind}: {log}"
        );
    }
    std::fs::write(&token_file, valid)?;
    agent.restart().await?;

    // A registered vendor no longer needs its token.
    store.cluster.agents[0].kill()?;
    std::fs::remove_file(used_file)?;
    store.cluster.agents[0].restart().await?;
    store.cluster.wait_for_vendors(2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_lists_its_copies_running_or_stopped_and_logs_json() -> anyhow::Result<()> {
    let environment = [("ULLAGE_LOG", "info"), ("ULLAGE_LOG_FORMAT", "json")];
    let json_logs = Plan {
        copies: 1,
        environment: environment
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        ..plan(vec![AgentPlan::default()], "")
    };
    let mut store = Fixture::start("inspection", json_logs).await?;
    store.store(3).await?;
    let copies = store.admin.fat_copies(&store.vendor("vendor-1")?.vendor)?;
    ensure!(copies.len() == 3, "{copies:?}");
    let agent = &mut store.cluster.agents[0];
    let running = show(agent)?;
    agent.stop().await?;
    for table in [running, show(agent)?] {
        let chunks: Vec<&str> = table.lines().filter_map(|line| line.split(' ').next()).collect();
        let listed = copies.iter().all(|copy| chunks.contains(&copy.chunk.0.as_str()));
        ensure!(listed, "not all of {copies:?} are listed in\n{table}");
    }

    let log = agent.daemon.log()?;
    ensure!(log.contains("INFO"), "{log}");
    for line in log.lines() {
        let parsed = serde_json::from_str::<Value>(line);
        ensure!(
            parsed.is_ok_and(|value| value.is_object()),
            "not a JSON object: {line}"
        );
    }
    Ok(())
}

fn show(agent: &Node) -> anyhow::Result<String> {
    let mut command = ullage(&[])?;
    command
        .args(["vendor-agent", "--show", "--config"])
        .arg(agent.settings());
    let output = output_within(&mut command, TIMEOUT)?;
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout)?)
}
