//! Nodes, gateways and vendors that are started from a copy of another's data directory.

use super::node_faults::set_flag;
use super::nodes::{BUCKET, ensure_rejected, wait_for_log};
use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::path::Path;
use std::process::Command;
use ullage_integration::content::Content;
use ullage_integration::daemon::{Daemon, NO_DELETION_DELAY, ready_deadline, ullage};
use ullage_integration::http1::{Body, http_status};
use ullage_integration::nodes::{NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::{metrics, settle};

const REJECTED: &str = "another agent with the same key is registered";
/// A vendor that is started again logs this when it finds its marker.
const REJECTED_EARLIER: &str = "this agent was rejected earlier";

#[tokio::test(flavor = "multi_thread")]
async fn original_keeps_serving_beside_cloned_nodes() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    nodes.machines[3]
        .arguments
        .push("--vendor-region=cloned".to_owned());
    nodes.start(4).await?;
    store_only_in_cloned_region(&nodes).await?;
    let mut writer = Writer::default();
    writer.put(&nodes.s3(3)).await?;
    let renamed = clone_machine(&mut nodes, 3)?;
    nodes.machines[renamed]
        .arguments
        .retain(|it| !it.starts_with("--name"));
    nodes.machines[renamed]
        .arguments
        .push("--name=renamed".to_owned());
    let same_name = clone_machine(&mut nodes, 3)?;
    for clone in [renamed, same_name] {
        nodes.machines[clone].spawn()?;
    }
    for clone in [renamed, same_name] {
        nodes.machines[clone].daemon.wait_ready(ready_deadline()).await?;
    }
    let gateways = [3, renamed, same_name].map(|index| nodes.s3(index));
    writer
        .put_until(&gateways, || {
            for clone in [renamed, same_name] {
                ensure!(nodes.machines[clone].daemon.log()?.contains(REJECTED));
            }
            ensure_finding(&nodes, "vendor_cloned", "node-4")?;
            ensure_finding(&nodes, "gateway_cloned", "node-4:")
        })
        .await?;
    for clone in [renamed, same_name] {
        nodes.machines[clone].daemon.kill()?;
    }
    ensure_first_session(&nodes.machines[3].daemon).await?;
    writer.check(&nodes.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_does_not_restart_a_cloned_vendor_without_its_marker() -> anyhow::Result<()> {
    const NOT_RECORDED: &str = "cannot record that this agent was rejected as a clone";
    let mut nodes = Nodes::plan(4, None)?;
    nodes.start(4).await?;
    let unmarked = clone_machine(&mut nodes, 3)?;
    let marked = clone_machine(&mut nodes, 3)?;
    // The marker is written through this temporary file.
    std::fs::create_dir(nodes.machines[unmarked].data.join("vendor/cloned.tmp"))?;
    nodes.machines[unmarked].spawn()?;
    wait_for_log(&nodes.machines[unmarked].daemon, NOT_RECORDED).await?;

    // This clone is restarted and rejected a second time. That takes twice as long as another rejection of the first would.
    nodes.machines[marked].spawn()?;
    wait_for_log(&nodes.machines[marked].daemon, REJECTED_EARLIER).await?;
    let marker = nodes.machines[marked].data.join("vendor/cloned");
    std::fs::remove_file(&marker)?;
    settle::until(ready_deadline(), async || {
        ensure!(marker.exists(), "the clone has not been rejected again");
        Ok(())
    })
    .await?;
    let unmarked = &mut nodes.machines[unmarked].daemon;
    let log = unmarked.log()?;
    ensure!(log.matches(NOT_RECORDED).count() == 1, "{log}");
    unmarked.stop().await
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_vendor_beside_a_disk_keeps_the_device_from_a_sighup() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    nodes.start(4).await?;
    // A clone is a way to make a running vendor fail. It is copied before the disk is added, which only one node can open.
    let clone = clone_machine(&mut nodes, 3)?;
    let [disk, device, settings] = ["disk", "added-device", "node.toml"].map(|it| nodes.directory().join(it));
    std::fs::write(&settings, "")?;
    let original = &mut nodes.machines[3];
    original.daemon.stop().await?;
    set_flag(original, "--disk", disk.display());
    set_flag(original, "--config", settings.display());
    original.spawn()?;
    nodes.wait_until_serving([3]).await?;
    std::fs::write(&settings, format!("[[device]]\npath = {device:?}\n"))?;
    nodes.machines[3].daemon.signal(Signal::HUP)?;
    wait_for_ready_devices(&nodes, 2).await?;

    nodes.machines[3].daemon.pause()?;
    nodes.machines[clone].spawn()?;
    wait_for_ready_devices(&nodes, 1).await?;
    nodes.wait_until_serving([clone]).await?;
    nodes.machines[3].daemon.resume()?;
    wait_for_log(&nodes.machines[3].daemon, REJECTED_EARLIER).await?;

    nodes.machines[clone].daemon.kill()?;
    std::fs::remove_file(nodes.machines[3].data.join("vendor/cloned"))?;
    wait_for_ready_devices(&nodes, 2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn second_node_cannot_open_a_disk_or_device_that_is_in_use() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    let flags = ["disk", "device"].map(|flag| format!("--{flag}={}", nodes.directory().join(flag).display()));
    for (machine, flag) in nodes.machines.iter_mut().zip(&flags) {
        machine.arguments.push(flag.clone());
    }
    nodes.start(3).await?;
    for flag in flags {
        let second = nodes.add_node()?;
        second.arguments.push(flag.clone());
        second.spawn()?;
        ensure!(!second.daemon.wait_exit(ready_deadline()).await?.success());
        let log = second.daemon.log()?;
        ensure!(log.contains("is in use by another process"), "{flag}: {log}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cloned_peer_exits_and_leaves_the_original_reachable() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.machines[2]
        .arguments
        .push("--vendor-region=cloned".to_owned());
    nodes.start(3).await?;
    store_only_in_cloned_region(&nodes).await?;
    let clone = clone_machine(&mut nodes, 2)?;
    let peers = format!(
        "--peers={},{}:{NODE_PORT}",
        nodes.peers(),
        nodes.machines[clone].ip
    );
    let gateways = [nodes.s3(0), nodes.s3(2)];
    let clone = &mut nodes.machines[clone];
    clone.arguments.retain(|it| !it.starts_with("--peers"));
    clone.arguments.push(peers);
    clone.spawn()?;
    let mut writer = Writer::default();
    writer
        .put_until(&gateways, || has_exited(&mut clone.daemon))
        .await?;
    let log = clone.daemon.log()?;
    ensure!(log.contains("clone"), "{log}");
    ensure_first_session(&nodes.machines[2].daemon).await?;
    // A new gateway knows only the address that is registered now.
    nodes.add_gateway()?.spawn()?;
    nodes.machines[4].daemon.wait_ready(ready_deadline()).await?;
    writer.check(&nodes.s3(4)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn rejected_outbound_only_clone_stays_out_until_the_operator_chooses_it() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    for machine in &mut nodes.machines {
        let port = format!("{}:{}", machine.ip, NODE_PORT + 100);
        machine.arguments.extend([
            format!("--vendor-listen={port}"),
            format!("--vendor-advertise={port}"),
        ]);
    }
    nodes.start(3).await?;
    let directory = |number: u8| nodes.directory().join(format!("agent-{number}"));
    let command = |number: u8| {
        let mut command = ullage(&[])?;
        command.args([
            "vendor-agent",
            "--outbound-only",
            "--name=home",
            "--region=cloned",
        ]);
        command.arg("--data").arg(directory(number).join("data"));
        command.arg("--device").arg(directory(number).join("disk"));
        command.arg("--join-key-file").arg(&nodes.secret_file);
        command.arg(format!("--metad={}", nodes.peers()));
        command.arg(format!("--admin-listen={}:{NODE_PORT}", nodes.ip(number)));
        anyhow::Ok(command)
    };
    let [mut original, mut clone] = [10, 11].map(|number| {
        Daemon::new(
            format!("agent-{number}"),
            directory(number).with_extension("log"),
            (nodes.ip(number), NODE_PORT).into(),
        )
    });
    std::fs::create_dir_all(directory(10).join("disk"))?;
    original.spawn(command(10)?)?;
    original.wait_ready(ready_deadline()).await?;
    store_only_in_cloned_region(&nodes).await?;
    // The gateway holds this write until the vendor has connected to it.
    nodes
        .s3(0)
        .put(BUCKET, "first", Body::Content(content("first")))
        .await?;
    snapshot(&original, &directory(10), &directory(11))?;
    clone.spawn(command(11)?)?;
    let mut writer = Writer::default();
    writer
        .put_until(&[nodes.s3(0)], || {
            has_exited(&mut clone)?;
            ensure_finding(&nodes, "vendor_cloned", "home")
        })
        .await?;
    ensure!(clone.wait_exit(ready_deadline()).await?.code() == Some(2));
    ensure!(clone.log()?.contains(REJECTED));
    writer.check(&nodes.s3(0)).await?;

    original.kill()?;
    let marker = directory(11).join("data/cloned");
    ensure_rejected(&mut command(11)?, &marker.display().to_string())?;
    std::fs::remove_file(marker)?;
    clone.spawn(command(11)?)?;
    clone.wait_ready(ready_deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_clone_and_returning_original_report_the_copies_that_they_lack() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    nodes.machines[3]
        .arguments
        .push("--vendor-region=cloned".to_owned());
    nodes.start(4).await?;
    store_only_in_cloned_region(&nodes).await?;
    let mut writer = Writer::default();
    writer.put(&nodes.s3(3)).await?;
    let clone = clone_machine(&mut nodes, 3)?;
    for _ in 0..2 {
        writer.put(&nodes.s3(3)).await?;
    }
    nodes.machines[3].daemon.pause()?;
    nodes.machines[clone].spawn()?;
    nodes.wait_until_serving([clone]).await?;
    nodes
        .s3(clone)
        .retrying(Fault::Pause)
        .put(BUCKET, "taken", Body::Content(content("taken")))
        .await?;
    settle::until(settle::deadline(), async || {
        ensure_finding(&nodes, "data_lost", "2 chunks")
    })
    .await?;
    nodes.machines[clone].daemon.kill()?;
    nodes.machines[3].daemon.resume()?;
    settle::until(settle::deadline(), async || {
        let unverified = std::fs::read_to_string(nodes.machines[3].data.join("vendor/lost"))?;
        ensure!(unverified == "[]", "devices {unverified} are not verified yet");
        ensure_finding(&nodes, "data_lost", "1 chunk")
    })
    .await?;
    writer.check(&nodes.s3(0)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cloned_majority_is_reported_and_cannot_take_over_the_third_node() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    // If the third node obeyed the clones, it would then erase the object that they delete.
    for machine in &mut nodes.machines {
        machine.arguments.push(NO_DELETION_DELAY.to_owned());
    }
    nodes.machines[2]
        .arguments
        .push("--vendor-region=cloned".to_owned());
    nodes.start(3).await?;
    store_only_in_cloned_region(&nodes).await?;
    nodes
        .s3(0)
        .put(BUCKET, "kept", Body::Content(content("kept")))
        .await?;
    // The third node stops first, so that it has seen nothing which the clones lack.
    nodes.machines[2].daemon.kill()?;
    let clones = [clone_machine(&mut nodes, 0)?, clone_machine(&mut nodes, 1)?];
    for original in &mut nodes.machines[..2] {
        original.daemon.kill()?;
    }
    let peers = [4, 5, 3].map(|host| format!("{}:{NODE_PORT}", nodes.ip(host)));
    for clone in clones {
        set_flag(&mut nodes.machines[clone], "--peers", peers.join(","));
        nodes.machines[clone].spawn()?;
    }
    nodes.wait_until_serving(clones).await?;
    nodes
        .s3(clones[0])
        .retrying(Fault::Kill)
        .delete(BUCKET, "kept")
        .await?;
    settle::until(settle::deadline(), async || {
        let members = nodes.admin(clones[0]).members()?.members;
        let has_moved = members.iter().all(|it| peers.contains(&it.address));
        ensure!(has_moved, "the clones' addresses are not recorded yet");
        Ok(())
    })
    .await?;

    // The third node returns after the originals. None of them starts an election, so the clone calls first.
    for machine in &mut nodes.machines[..3] {
        set_flag(machine, "--raft-election-min-ms", 600_000);
        set_flag(machine, "--raft-election-max-ms", 700_000);
        machine.spawn()?;
        let health = (machine.ip, NODE_PORT + 1).into();
        settle::until(ready_deadline(), async || {
            ensure!(http_status(health, "/health/live").await? == 200);
            Ok(())
        })
        .await?;
    }
    wait_for_log(&nodes.machines[2].daemon, "have the same ID").await?;
    // After a restart, and with all originals offline, the third node also rejects the clone's other leader.
    for original in &mut nodes.machines[..3] {
        original.daemon.kill()?;
    }
    let log = nodes.machines[2].daemon.log()?;
    let successor = &peers[usize::from(log.contains(&format!("{} and ", peers[0])))];
    settle::until(ready_deadline(), async || {
        let admin = nodes.admin(clones[0]);
        let members = admin.members()?.members;
        let member = members.iter().find(|it| it.address == *successor);
        let member = member.context("the clone's address is not recorded")?;
        if !member.leads {
            admin.run(&["metad", "transfer", &member.node.0])?;
        }
        ensure!(member.leads, "the leader has not changed");
        let third = &mut nodes.machines[2];
        if !third.daemon.is_started() {
            third.spawn()?;
        }
        let is_rejected = third.daemon.log()?[log.len()..].contains(&format!("{successor} and "));
        ensure!(is_rejected, "the third node has not rejected {successor}");
        Ok(())
    })
    .await?;
    for clone in clones {
        nodes.machines[clone].daemon.pause()?;
    }
    for original in &mut nodes.machines[..2] {
        original.arguments.retain(|it| !it.starts_with("--raft-election"));
        original.spawn()?;
    }
    nodes.wait_until_serving([0, 1, 2]).await?;
    for clone in clones {
        nodes.machines[clone].daemon.resume()?;
    }
    settle::until(settle::deadline(), async || {
        ensure_finding(&nodes, "metadata_cloned", &peers[2])
    })
    .await?;

    // A vendor of the clone presents the clone's history to the original.
    nodes.machines[clones[0]].daemon.kill()?;
    wait_for_log(&nodes.machines[clones[1]].daemon, REJECTED).await?;
    nodes.machines[clones[1]].daemon.kill()?;
    let s3 = nodes.s3(2).retrying(Fault::Kill);
    s3.put(BUCKET, "later", Body::Content(content("later"))).await?;
    settle::during(Fault::Kill, ready_deadline(), async || {
        s3.check(BUCKET, "kept", content("kept")).await
    })
    .await
}

/// Writes objects without retries, so that any 5xx response fails the test.
#[derive(Default)]
struct Writer {
    keys: Vec<String>,
}

impl Writer {
    async fn put_until(
        &mut self,
        gateways: &[S3],
        mut condition: impl FnMut() -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            for s3 in gateways {
                if let Err(error) = self.put(s3).await {
                    return Ok(Err(error));
                }
            }
            condition().map(Ok)
        })
        .await?
    }

    async fn put(&mut self, s3: &S3) -> anyhow::Result<()> {
        let key = self.keys.len().to_string();
        s3.put(BUCKET, &key, Body::Content(content(&key))).await?;
        self.keys.push(key);
        Ok(())
    }

    async fn check(&self, s3: &S3) -> anyhow::Result<()> {
        for key in &self.keys {
            s3.check(BUCKET, key, content(key)).await?;
        }
        Ok(())
    }
}

/// Returns contents that are too large to be stored inline.
fn content(key: &str) -> Content {
    Content::new(1, key, 150_000)
}

/// With a single copy, no other vendor can hide that a chunk went to the wrong agent.
async fn store_only_in_cloned_region(nodes: &Nodes) -> anyhow::Result<()> {
    // Only the gateway that receives the change applies it at once.
    for index in 0..nodes.machines.len() {
        nodes.admin(index).run(&[
            "class",
            "set",
            "STANDARD",
            "--yes",
            "--copies=1",
            "--regions=cloned",
        ])?;
    }
    nodes.s3(0).create_bucket(BUCKET).await?;
    Ok(())
}

/// Defines a machine with a copy of another's data and settings, but its own address. Returns its index.
fn clone_machine(nodes: &mut Nodes, original: usize) -> anyhow::Result<usize> {
    let mut arguments = nodes.machines[original].arguments.clone();
    let clone = nodes.add_node()?;
    arguments.retain(|it| !it.starts_with("--address"));
    arguments.push(format!("--address={}:{NODE_PORT}", clone.ip));
    clone.arguments = arguments;
    let data = clone.data.clone();
    let original = &nodes.machines[original];
    snapshot(&original.daemon, &original.data, &data)?;
    Ok(nodes.machines.len() - 1)
}

fn snapshot(daemon: &Daemon, from: &Path, to: &Path) -> anyhow::Result<()> {
    daemon.freeze()?;
    let output = Command::new("cp").arg("-a").args([from, to]).output();
    daemon.resume()?;
    let output = output?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

fn has_exited(daemon: &mut Daemon) -> anyhow::Result<()> {
    ensure!(daemon.has_exited()?, "the clone is still running");
    Ok(())
}

fn ensure_finding(nodes: &Nodes, code: &str, text: &str) -> anyhow::Result<()> {
    let status = nodes.admin(0).status()?;
    let found = status
        .finding(code)
        .with_context(|| format!("no {code}: {status:?}"))?;
    ensure!(found.cause.contains(text), "{found:?}");
    Ok(())
}

/// Waits until the main vendor of the fourth node reports `count` devices that are ready.
async fn wait_for_ready_devices(nodes: &Nodes, count: usize) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        let vendors = nodes.admin(0).vendors()?;
        let vendor = vendors.iter().find(|it| it.name == "node-4").context("node-4")?;
        let ready = vendor.devices.iter().filter(|it| it.state == "ready");
        ensure!(ready.count() == count, "{vendor:?}");
        Ok(())
    })
    .await
}

async fn ensure_first_session(gateway: &Daemon) -> anyhow::Result<()> {
    let sessions = metrics::sum(&gateway.metrics().await?, "ullage_gateway_sessions_total", "");
    ensure!(
        sessions == Some(1.0),
        "the gateway has opened {sessions:?} sessions"
    );
    Ok(())
}
