//! Services renew the certificates with which they authenticate to each other.
//!
//! A certificate is valid for 14 days from the day before it was issued, and is renewed halfway. To obtain old certificates, the
//! services start with their clocks set back.

use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::ensure;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment, switched_fault};
use ullage_integration::retry::Fault;
use ullage_integration::settle;

use super::fixture::{Fixture, TIMEOUT, metric, plan};

const DAY_S: u32 = 24 * 3600;
/// The first certificate has expired. The second is due for renewal ten seconds later, when its vendor runs again.
const AGES_S: [u32; 2] = [20 * DAY_S, 6 * DAY_S - 10];

#[tokio::test(flavor = "multi_thread")]
async fn vendors_renew_certificates_that_are_due_or_have_expired() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(library) = build_clock_skew_library(directory.path())? else {
        skip(
            "vendors_renew_certificates_that_are_due_or_have_expired",
            "no C compiler",
        );
        return Ok(());
    };
    let join_key = directory.path().join("join-key");
    let generated = output_within(ullage(&[])?.arg("keygen").arg(&join_key), TIMEOUT)?;
    ensure!(generated.status.success(), "{generated:?}");
    let setting = format!("join_key_file = {join_key:?}");
    let mut cluster = Cluster::prepare(plan(vec![AgentPlan::default(); 2], &setting))?;

    cluster.metads[0]
        .arguments
        .push(crate::create_store_in(-i64::from(AGES_S[0]))?);
    for (agent, age_s) in cluster.agents.iter_mut().zip(AGES_S) {
        let token = format!("join_token_file = {:?}", agent.directory.join("join-token"));
        agent.edit_settings(&token, &setting)?;
        let metad = &mut cluster.metads[0];
        for node in [&mut *metad, &mut *agent] {
            node.environment = clock_skew_environment(&library, &format!("-{age_s}"));
            node.restart().await?;
            node.environment.clear();
        }
        let days = days_left(agent, "agent").await?;
        ensure!(days < 8.0, "the old certificate is valid for {days} days");
        agent.kill()?;
        metad.kill()?;
    }

    // Only the vendors' own keys can authorize the renewal.
    for node in cluster.metads.iter().chain(&cluster.agents) {
        node.edit_settings(&setting, "")?;
    }
    cluster.restart_all().await?;
    for agent in &cluster.agents {
        settle::until(TIMEOUT, async || {
            let days = days_left(agent, "agent").await?;
            ensure!(days > 12.0, "{}: valid for {days} days", agent.name);
            Ok(())
        })
        .await?;
    }
    cluster.wait_for_vendors(2).await?;
    let mut store = Fixture::of("certificates", cluster).await?;
    store.run(&["class", "set", "STANDARD", "--copies", "2"]).await?;
    store.store_during(Fault::Restart, 2).await?;
    store.read_all_during(Fault::Restart).await
}

/// Returns the days from the real time until a service's certificate expires.
async fn days_left(node: &Node, service: &str) -> anyhow::Result<f64> {
    let name = format!("ullage_{service}_certificate_expiry_timestamp_seconds");
    let expiry = metric(node, &name, "use=\"cluster\"").await?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs_f64();
    Ok((expiry - now) / f64::from(DAY_S))
}

#[tokio::test(flavor = "multi_thread")]
async fn running_metadata_node_and_gateway_renew_their_certificates() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let Some(mut environment) = switched_fault(directory.path(), "CLOCK_FILE")? else {
        skip("certificate renewal", "no C compiler");
        return Ok(());
    };
    environment.push(("CLOCK_WEEKS_BEHIND".to_owned(), "2".to_owned()));
    let mut cluster = Cluster::prepare(Plan {
        gateways: 2,
        ..plan(Vec::new(), "")
    })?;
    cluster.metads[0]
        .arguments
        .push(crate::create_store_in(-14 * i64::from(DAY_S))?);
    for node in [&mut cluster.metads[0], &mut cluster.gateways[0]] {
        node.environment.clone_from(&environment);
        node.restart().await?;
    }

    let clock = std::fs::File::create(directory.path().join("CLOCK_FILE"))?;
    // A certificate expires 13 days after it was issued. The first ones expired yesterday in real time.
    for (weeks_passed, expected_days) in [(0, -1.0), (1, 6.0), (2, 13.0)] {
        clock.set_len(weeks_passed)?;
        for (node, service) in [(&cluster.metads[0], "metad"), (&cluster.gateways[0], "gateway")] {
            settle::until(TIMEOUT, async || {
                let days = days_left(node, service).await?;
                ensure!((days - expected_days).abs() < 0.5, "{service}: {days} days left");
                Ok(())
            })
            .await?;
        }
    }

    // New connections use the new certificates: first the metadata node's, then the gateway's.
    cluster.gateways[1].restart().await?;
    cluster.metads[0].kill()?;
    cluster.metads[0].environment.clear();
    cluster.metads[0].restart().await?;
    let admin = cluster.admin(0);
    settle::until(TIMEOUT, async || admin.members().map(drop)).await
}
