//! `ullage node` with a stalled disk, wrong settings, a removed replica, and lost metadata.

use super::backup::accept_complete_preview;
use super::nodes::{BUCKET, agent_metric, ensure_rejected, read, write};
use anyhow::ensure;
use std::time::Duration;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{Disk, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::{Machine, NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::{clients, settle};

pub(super) fn set_flag(machine: &mut Machine, flag: &str, value: impl std::fmt::Display) {
    machine.arguments.retain(|it| !it.starts_with(flag));
    machine.arguments.push(format!("{flag}={value}"));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_through_other_vendors_while_its_own_disk_hangs() -> anyhow::Result<()> {
    if let Some(reason) = Medium::Fuse.unavailable() {
        clients::skip("a node's hung disk", &reason);
        return Ok(());
    }
    let mut nodes = Nodes::plan(3, None)?;
    let mut mount = Disk::create(nodes.directory().join("disk"), Medium::Fuse)?;
    set_flag(&mut nodes.machines[0], "--device", mount.path().display());
    set_flag(&mut nodes.machines[0], "--upload-memory", "16MiB");
    nodes.start(3).await?;
    let (s3, admin) = (nodes.s3(0), nodes.admin(0));
    admin.run(&["class", "set", "STANDARD", "--copies=3", "--write-quorum=2"])?;
    s3.create_bucket(BUCKET).await?;
    write(&s3, "before").await?;
    admin.wait_until_replicated(settle::deadline()).await?;

    mount.hang().await?;
    // The hung vendor keeps these chunks. If they were the gateway's buffers, they would be all of its upload memory.
    let content = Content::new(1, "during", 24 << 20);
    let reading = async {
        // The kernel serves the files from its cache until their attributes expire.
        settle::until(settle::deadline(), async || {
            let remote = async || {
                let bytes = |node| agent_metric(&nodes, node, "ullage_agent_read_bytes_total", "");
                anyhow::Ok(bytes(1).await? + bytes(2).await?)
            };
            let before = remote().await?;
            // This is sooner than the vendor declares its device hung.
            let result = tokio::time::timeout(Duration::from_secs(10), read(&s3, "before")).await;
            ensure!(
                !matches!(result, Ok(Ok(()))) || remote().await? - before > 9e6,
                "the read was local"
            );
            Ok(result)
        })
        .await??
    };
    tokio::try_join!(s3.put(BUCKET, "during", Body::Content(content)), reading)?;
    s3.check(BUCKET, "during", content).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn new_node_with_wrong_secret_or_name_is_reported() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    let (admin, secret_file) = (nodes.admin(0), nodes.secret_file.clone());
    let other_cluster = Nodes::plan(0, None)?;
    let new = nodes.add_node()?;
    set_flag(new, "--secret-file", other_cluster.secret_file.display());
    ensure_rejected(&mut new.command()?, "with the join key in --secret-file")?;

    set_flag(new, "--secret-file", secret_file.display());
    set_flag(new, "--name", "node-2");
    new.spawn()?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status.finding("vendor_name_conflict");
        ensure!(
            finding.is_some_and(|it| it.cause.contains("node-2")),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    new.daemon.stop().await?;
    set_flag(new, "--name", "node-4");
    nodes.start(4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_copy_is_readable_as_soon_as_its_node_returns_at_another_address() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    set_flag(&mut nodes.machines[3], "--vendor-region", "new");
    nodes.start(4).await?;
    let (s3, admin) = (nodes.s3(0), nodes.admin(0));
    admin.run(&["class", "set", "STANDARD", "--yes", "--copies=1", "--regions=new"])?;
    s3.create_bucket(BUCKET).await?;
    write(&s3, "moved").await?;
    let moved = &mut nodes.machines[3];
    moved.daemon.kill()?;
    let (ip, port) = (moved.ip, NODE_PORT + 100);
    set_flag(moved, "--address", format!("{ip}:{port}"));
    moved.spawn()?;
    // An admin request could refresh the gateway's list of vendors, so only the vendor is polled.
    settle::until(ready_deadline(), async || {
        let (status, _) = http_get((ip, port + 11).into(), "/health/ready").await?;
        ensure!(status == 200, "the vendor is not ready");
        Ok(())
    })
    .await?;
    read(&s3, "moved").await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_current_objects_after_its_replica_is_removed() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    write(&nodes.s3(0), "before").await?;
    read(&nodes.s3(2), "before").await?;

    let address = format!("{}:{NODE_PORT}", nodes.machines[2].ip);
    nodes.admin(0).run(&["metad", "remove", &address])?;
    // The replica may have been the leader. A stale read would return 404, which is not retried.
    let member = nodes.s3(0).retrying(Fault::Restart);
    let removed = nodes.s3(2).retrying(Fault::Restart);
    write(&member, "member").await?;
    read(&removed, "member").await?;
    write(&removed, "removed").await?;
    read(&member, "removed").await?;
    read(&removed, "removed").await?;
    ensure!(nodes.admin(0).members()?.members.len() == 2);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_recover_from_lost_quorum_and_restore_a_backup() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    write(&nodes.s3(0), "first").await?;

    // A write that needs the survivor's vote proves that its log has the earlier ones.
    nodes.machines[2].daemon.kill()?;
    write(&nodes.s3(0).retrying(Fault::Kill), "second").await?;
    for machine in &mut nodes.machines[..2] {
        machine.daemon.kill()?;
    }
    for machine in &nodes.machines[1..] {
        std::fs::remove_dir_all(machine.data.join("metad"))?;
    }
    let address = format!("{}:{NODE_PORT}", nodes.ip(1));
    let mut recover = ullage(&[])?;
    recover.args([
        "metad",
        "--recover-alone",
        "--accept-loss",
        "--advertise",
        &address,
        "--peers",
        &address,
    ]);
    recover.arg("--data").arg(nodes.machines[0].data.join("metad"));
    recover.arg("--cluster-secret-file").arg(&nodes.secret_file);
    let output = output_within(&mut recover, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    nodes.start(3).await?;
    write(&nodes.s3(1).retrying(Fault::Restore), "recovered").await?;

    let backup = nodes.directory().join("metadata.backup").display().to_string();
    nodes.admin(1).run(&["backup", &backup])?;
    for machine in &mut nodes.machines {
        machine.daemon.kill()?;
        std::fs::remove_dir_all(machine.data.join("metad"))?;
    }
    set_flag(&mut nodes.machines[0], "--restore-from", backup);
    nodes.machines.iter_mut().try_for_each(Machine::spawn)?;
    accept_complete_preview(&nodes.admin(1)).await?;
    nodes.start(3).await?;
    write(&nodes.s3(2).retrying(Fault::Restore), "restored").await?;
    for prefix in ["first", "second", "recovered", "restored"] {
        read(&nodes.s3(2), prefix).await?;
    }
    Ok(())
}
