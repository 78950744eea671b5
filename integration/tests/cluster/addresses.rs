//! Nodes whose addresses change, and the health checks of a cluster that has no quorum or no vendors in the meantime.

use super::node_faults::set_flag;
use anyhow::ensure;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT, Nodes, S3_PORT};
use ullage_integration::retry::Fault;
use ullage_integration::{metrics, settle};

const BUCKET: &str = "addresses";

#[tokio::test(flavor = "multi_thread")]
async fn nodes_keep_their_identity_and_data_when_addresses_change() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    for machine in &mut nodes.machines {
        machine.arguments.retain(|it| !it.starts_with("--name"));
    }
    nodes.start(3).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    let content = Content::new(1, "object", 700_000);
    nodes.s3(0).put(BUCKET, "first", Body::Content(content)).await?;
    let before = identities(&nodes, [1, 2, 3])?;

    for machine in &mut nodes.machines[1..] {
        machine.daemon.kill()?;
    }
    wait_for_health_checks(&nodes, 503).await?;
    let (status, _) = http_get((nodes.ip(1), ADMIN_PORT).into(), "/health/ready").await?;
    ensure!(status == 200, "Kubernetes would cut off the admin API");
    nodes.start(3).await?;
    wait_for_health_checks(&nodes, 200).await?;

    for (case, hosts) in [("new", [11, 12, 13]), ("swapped", [12, 13, 11])] {
        let addresses = hosts.map(|host| address(&nodes, host));
        for (machine, address) in nodes.machines.iter_mut().zip(&addresses) {
            machine.daemon.kill()?;
            set_flag(machine, "--address", address);
            set_flag(machine, "--peers", addresses.join(","));
        }
        nodes.start(3).await?;
        settle::until(ready_deadline(), async || {
            let after = identities(&nodes, hosts)?;
            ensure!(after == before, "{case}: {after:?} instead of {before:?}");
            Ok(())
        })
        .await?;
        nodes
            .s3(1)
            .retrying(Fault::Kill)
            .put(BUCKET, case, Body::Content(content))
            .await?;
        for key in ["first", case] {
            let read = async || nodes.s3(2).check(BUCKET, key, content).await;
            settle::during(Fault::Kill, ready_deadline(), read).await?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn gateway_follows_vendors_that_join_move_and_fail() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: Vec::new(),
        // The leader does not notice the outage, as if only the gateway's network had failed.
        metad_settings: "vendors.stale_ms = 120000\nvendors.dead_ms = 240000".to_owned(),
        ..Plan::default()
    })
    .await?;
    wait_for_gateway_health(&cluster, 503, "the cluster has no vendors; add one").await?;
    for _ in 0..2 {
        cluster.add_agent(&AgentPlan::default())?;
    }
    cluster.restart_all().await?;
    wait_for_gateway_health(&cluster, 200, "ready").await?;
    cluster.wait_for_vendors(2).await?;
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let content = Content::new(1, "object", 200_000);
    s3.put(BUCKET, "first", Body::Content(content)).await?;

    // Nothing else is sent to the gateway before the PUT, because it could refresh the vendors' addresses.
    for agent in &mut cluster.agents {
        agent.kill()?;
        let old = agent.address;
        agent.address.set_port(old.port() + 100);
        for setting in ["listen", "advertise"] {
            let line = |address| format!("{setting} = \"{address}\"");
            agent.edit_settings(&line(old), &line(agent.address))?;
        }
    }
    cluster.restart_all().await?;
    s3.put(BUCKET, "moved", Body::Content(content)).await?;
    cluster.admin(0).wait_until_replicated(settle::deadline()).await?;

    for agent in &mut cluster.agents {
        agent.kill()?;
    }
    let cause = "every vendor is unreachable, not ready or without an online device, or is at its monthly traffic limit; run `ullage admin status`";
    wait_for_gateway_health(&cluster, 503, cause).await?;
    let (status, _) = http_get(cluster.admin_address(0), "/health/ready").await?;
    ensure!(status == 200, "Kubernetes would cut off the admin API");

    cluster.agents[0].restart().await?;
    wait_for_gateway_health(&cluster, 200, "ready").await?;
    s3.check(BUCKET, "first", content).await
}

async fn wait_for_gateway_health(cluster: &Cluster, status: u16, text: &str) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        for (address, path) in [
            (cluster.admin_address(0), "/health/cluster"),
            (cluster.gateways[0].address, "/minio/health/cluster"),
            (cluster.gateways[0].address, "/minio/health/cluster/read"),
        ] {
            let response = http_get(address, path).await?;
            ensure!(
                response == (status, format!("{text}\n")),
                "{path} returned {response:?}"
            );
        }
        Ok(())
    })
    .await
}

fn address(nodes: &Nodes, host: u8) -> String {
    format!("{}:{NODE_PORT}", nodes.ip(host))
}

/// Maps the ID of each voter to its position in `hosts`, and that of each vendor to its name.
fn identities(nodes: &Nodes, hosts: [u8; 3]) -> anyhow::Result<BTreeMap<String, String>> {
    let admin = nodes.admin(0);
    let voters = admin
        .members()?
        .members
        .into_iter()
        .filter(|it| it.voter)
        .map(|member| {
            let position = hosts
                .iter()
                .position(|host| address(nodes, *host) == member.address);
            (member.node.0, format!("{position:?}"))
        });
    let vendors = admin.vendors()?.into_iter().map(|it| (it.vendor.0, it.name));
    Ok(voters.chain(vendors).collect())
}

async fn wait_for_health_checks(nodes: &Nodes, expected: u16) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        for (port, path) in [
            (NODE_PORT + 1, "/health/ready"),
            (ADMIN_PORT, "/health/cluster"),
            (S3_PORT, "/minio/health/cluster"),
            (S3_PORT, "/minio/health/cluster/read"),
        ] {
            let (status, _) = http_get(SocketAddr::from((nodes.ip(1), port)), path).await?;
            ensure!(status == expected, "{path} on port {port} returned {status}");
        }
        let (_, page) = http_get((nodes.ip(1), ADMIN_PORT).into(), "/metrics").await?;
        let has_leader = metrics::sum(&page, "ullage_metad_raft_has_leader", "");
        ensure!(
            has_leader == Some(f64::from(expected == 200)),
            "raft_has_leader is {has_leader:?}"
        );
        Ok(())
    })
    .await
}
