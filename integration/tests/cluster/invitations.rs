//! Inviting a vendor behind NAT to a cluster of nodes, as docs/offering-a-disk/internet-vendors.md describes it.

use super::nodes::{BUCKET, read, wait_for_log, write};
use anyhow::{Context as _, ensure};
use std::net::TcpListener;
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{Daemon, ready_deadline, ullage};
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT, Nodes};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{metrics, settle};

const VENDOR_PORT: u16 = NODE_PORT + 20;

/// Returns the token and the advice of an invitation for which all gateways have been checked.
async fn invite(admin: &Admin) -> anyhow::Result<(String, String)> {
    settle::until(ready_deadline(), async || {
        let output = admin.output(&["invite", "vendor", "--owner", "friend"])?;
        let advice = String::from_utf8(output.stderr)?;
        ensure!(
            output.status.success() && !advice.contains("on every gateway"),
            "{advice}"
        );
        Ok((String::from_utf8(output.stdout)?.trim().to_owned(), advice))
    })
    .await
}

fn join(nodes: &Nodes, token: &str) -> anyhow::Result<Daemon> {
    let directory = nodes.directory().join("friend");
    let health = (nodes.ip(100), ADMIN_PORT).into();
    let mut friend = Daemon::new("friend".to_owned(), directory.with_extension("log"), health);
    let mut command = ullage(&[])?;
    command.args(["vendor", "join", token]).arg(directory);
    command.args(["--name=friend", "--outbound-only", "--keep-free=1MiB"]);
    command.arg(format!("--admin-listen={health}"));
    friend.spawn(command)?;
    Ok(friend)
}

/// Waits until the friend has a finding with `code`, and both it and the store are as `healthy` as expected.
async fn wait_for_verdict(admin: &Admin, code: &str, healthy: bool) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status
            .findings
            .iter()
            .find(|it| it.code == code && it.subject.name == "friend");
        let finding = finding.with_context(|| format!("{status:?}"))?;
        ensure!(
            status.healthy == healthy && finding.unhealthy != healthy,
            "{status:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn friend_joins_default_nodes_and_affects_health_only_while_the_store_depends_on_it()
-> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    let admin = nodes.admin(0);
    let (token, advice) = invite(&admin).await?;
    ensure!(
        advice.contains("loopback address") && !advice.contains("no vendor port"),
        "{advice}"
    );
    let mut friend = join(&nodes, &token)?;
    nodes.start(4).await?;
    for machine in &nodes.machines {
        ensure!(
            advice.contains(&format!("{}:{VENDOR_PORT}", machine.ip)),
            "{advice}"
        );
        settle::until(ready_deadline(), async || {
            let page = machine.daemon.metrics().await?;
            ensure!(metrics::sum(&page, "ullage_gateway_vendors_connected", "") > Some(0.0));
            Ok(())
        })
        .await?;
    }
    settle::until(ready_deadline(), async || {
        ensure!(wait_for_backup(&admin)?.to_string().contains("friend"));
        Ok(())
    })
    .await?;

    // Three other vendors hold the backup.
    friend.kill()?;
    wait_for_verdict(&admin, "vendor_offline", true).await?;
    // Two others are enough for writes, but not for the backup.
    admin.run(&["vendor", "revoke", "--yes", "node-3"])?;
    wait_for_verdict(&admin, "vendor_offline", false).await?;

    let _friend = join(&nodes, &token)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    admin.run(&["class", "update", "STANDARD", "--copies=3"])?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    settle::until(settle::deadline(), async || {
        write(&nodes.s3(0), "shared").await?;
        let vendors = admin.vendors()?;
        ensure!(
            vendors.iter().any(|it| it.name == "friend" && it.room.used > 0),
            "{vendors:?}"
        );
        read(&nodes.s3(1), "shared").await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_start_without_a_taken_port_and_wait_for_an_empty_vendor_only_if_writes_need_it()
-> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    let mut taken = Vec::new();
    for machine in &mut nodes.machines {
        taken.push(TcpListener::bind((machine.ip, VENDOR_PORT))?);
        machine.arguments.push("--shutdown-timeout-s=1h".to_owned());
    }
    nodes.add_gateway()?;
    nodes.start(3).await?;
    wait_for_log(&nodes.machines[0].daemon, "continuing without a vendor port").await?;
    let admin = nodes.admin(0);
    let (token, advice) = invite(&admin).await?;
    let warning = advice.lines().find(|line| line.contains("no vendor port"));
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    for machine in ["node-1", "node-2", "node-3", host.trim()] {
        ensure!(
            warning.is_some_and(|it| it.contains(&format!("{machine}:"))),
            "{advice}"
        );
    }

    let _friend = join(&nodes, &token)?;
    wait_for_verdict(&admin, "vendor_unreachable", true).await?;
    admin.run(&["class", "update", "STANDARD", "--copies=4", "--write-quorum=3"])?;
    wait_for_verdict(&admin, "vendor_unreachable", false).await?;

    let node = &mut nodes.machines[2].daemon;
    node.signal(rustix::process::Signal::TERM)?;
    // Only this line shows that the leader has refused the shutdown under the old write quorum.
    let is_refusal =
        |line: &str| line.contains("waiting for the leader's approval") && line.contains("friend is offline");
    settle::until(settle::deadline(), async || {
        ensure!(node.log()?.lines().any(is_refusal), "{}", node.log_tail());
        Ok(())
    })
    .await?;
    // The node may be the leader, and stop before it responds.
    settle::until(settle::deadline(), async || {
        admin.run(&["class", "update", "STANDARD", "--copies=2", "--write-quorum=2"])
    })
    .await?;
    ensure!(node.wait_exit(settle::deadline()).await?.success());
    Ok(())
}
