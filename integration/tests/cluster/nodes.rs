//! `ullage node`, as docs/getting-started/cluster.md describes it.

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::process::Command;
use ullage_integration::content::Content;
use ullage_integration::daemon::{Daemon, output_within, ready_deadline, ullage};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::nodes::{ADMIN_PORT, NODE_PORT, Nodes};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{faults, layout, metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

pub(super) const BUCKET: &str = "nodes";
/// An inline object, a single chunk, and several chunks.
const SIZES: [u64; 3] = [1000, 700_000, 9_000_000];

pub(super) async fn write(s3: &S3, prefix: &str) -> anyhow::Result<()> {
    for size in SIZES {
        let (key, content) = (format!("{prefix}/{size}"), Content::new(1, prefix, size));
        let response = s3.put(BUCKET, &key, Body::Content(content)).await?;
        ensure!(response.etag() == content.md5_hex(), "{key} has the wrong ETag");
    }
    Ok(())
}

pub(super) async fn read(s3: &S3, prefix: &str) -> anyhow::Result<()> {
    for size in SIZES {
        s3.check(BUCKET, &format!("{prefix}/{size}"), Content::new(1, prefix, size))
            .await?;
    }
    Ok(())
}

pub(super) async fn agent_metric(
    nodes: &Nodes,
    index: usize,
    name: &str,
    labels: &str,
) -> anyhow::Result<f64> {
    let (_, page) = http_get((nodes.machines[index].ip, ADMIN_PORT).into(), "/metrics").await?;
    Ok(metrics::sum(&page, name, labels).unwrap_or_default())
}

pub(super) fn ensure_rejected(command: &mut Command, expected: &str) -> anyhow::Result<()> {
    let output = output_within(command, ready_deadline())?;
    let message = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.code() == Some(2) && message.contains(expected),
        "{expected}: {output:?}"
    );
    Ok(())
}

pub(super) async fn wait_for_log(daemon: &Daemon, text: &str) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        ensure!(daemon.log()?.contains(text), "the log lacks {text:?}");
        Ok(())
    })
    .await
}

fn append(file: &Path, line: &str) -> anyhow::Result<()> {
    let mut file = std::fs::File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(file)?;
    Ok(writeln!(file, "{line}")?)
}

#[tokio::test(flavor = "multi_thread")]
async fn three_nodes_replace_a_lost_machine_and_rotate_their_key_in_a_rolling_restart() -> anyhow::Result<()>
{
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    write(&nodes.s3(0), "before").await?;
    let mut list = ullage(&[])?;
    list.args(["admin", "--data"])
        .arg(&nodes.machines[2].data)
        .args(["vendor", "list"]);
    let listed = output_within(&mut list, ready_deadline())?;
    ensure!(
        String::from_utf8_lossy(&listed.stdout).contains("node-2"),
        "{listed:?}"
    );

    nodes.machines[0].daemon.kill()?;
    write(&nodes.s3(1).retrying(Fault::Kill), "during").await?;
    read(&nodes.s3(2), "before").await?;

    append(&nodes.secret_file, &format!("kek = {}", "5a".repeat(32)))?;
    std::fs::remove_dir_all(&nodes.machines[0].data)?;
    nodes.machines[0].spawn()?;
    wait_for_log(&nodes.machines[0].daemon, "vendor remove node-1").await?;
    settle::until(ready_deadline(), async || {
        nodes.admin(1).run(&["vendor", "remove", "node-1"])
    })
    .await?;
    nodes.start(3).await?;
    for index in [1, 2] {
        nodes.machines[index].daemon.stop().await?;
        nodes.start(3).await?;
    }
    // The session of the lost gateway blocks the rotation until it expires.
    settle::until(settle::deadline(), async || {
        let sessions = nodes.admin(0).status()?.sessions;
        ensure!(sessions <= 3, "{sessions} sessions");
        nodes.admin(0).run(&["kek", "rotate"])
    })
    .await?;
    read(&nodes.s3(0), "during").await?;
    read(&nodes.s3(1), "before").await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_reads_its_own_copies_without_a_socket_unless_they_are_damaged() -> anyhow::Result<()> {
    let seed = seed::announce("node_reads_its_own_copies");
    let mut nodes = Nodes::plan(3, None)?;
    nodes.start(3).await?;
    nodes
        .admin(0)
        .run(&["class", "set", "STANDARD", "--copies", "3", "--write-quorum", "3"])?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    write(&nodes.s3(0), "a").await?;

    // A busy machine may hedge some reads. Without the preference, a third of these 60 segments would be local.
    let bytes = 5.0 * 9_700_000.0;
    settle::until(settle::deadline(), async || {
        let before = agent_metric(&nodes, 1, "ullage_agent_read_bytes_total", "").await?;
        for _ in 0..5 {
            read(&nodes.s3(1), "a").await?;
        }
        let local = agent_metric(&nodes, 1, "ullage_agent_read_bytes_total", "").await? - before;
        ensure!(local >= bytes, "only {local} of {bytes} bytes were read locally");
        Ok(())
    })
    .await?;
    // The traffic meter is exported periodically, so wait for two updates.
    let traffic = async || agent_metric(&nodes, 1, "ullage_agent_month_traffic_bytes", "sent").await;
    for _ in 0..2 {
        let before = traffic().await?;
        settle::until(settle::deadline(), async || {
            (traffic().await? > before).then_some(()).context("no update")
        })
        .await?;
    }
    let sent = traffic().await?;
    ensure!(
        sent < bytes / 2.0,
        "the vendor sent {sent} bytes over the network"
    );

    for file in layout::segment_files(&nodes.machines[1].data.join("device")) {
        faults::corrupt_all_frames(&file, &mut seed::generator(seed, 0))?;
    }
    read(&nodes.s3(1), "a").await?;
    ensure!(agent_metric(&nodes, 1, "ullage_agent_device_errors_total", "damaged").await? > 0.0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_and_separate_services_form_one_cluster() -> anyhow::Result<()> {
    let mut nodes = Nodes::plan(4, None)?;
    nodes.add_gateway()?;
    let ip = nodes.machines.remove(2).ip;
    let secrets = std::fs::read_to_string(&nodes.secret_file)?;
    let file = nodes.directory().join("without-kek");
    for line in secrets
        .lines()
        .filter(|it| it.starts_with("cluster_secret") || it.starts_with("join_key"))
    {
        append(&file, line)?;
    }
    let (file, peers, directory) = (file.display(), nodes.peers(), nodes.directory().to_owned());
    let mut daemons = Vec::new();
    for (service, port, arguments) in [
        (
            "metad",
            NODE_PORT,
            format!("--peers={peers} --cluster-secret-file={file}"),
        ),
        (
            "vendor-agent",
            NODE_PORT + 10,
            format!("--metad={peers} --name=separate --device=disk"),
        ),
    ] {
        let common = format!(
            "--data={service} --listen={ip}:{port} --admin-listen={ip}:{} --join-key-file={file}",
            port + 1
        );
        let mut command = ullage(&[])?;
        command
            .current_dir(&directory)
            .arg(service)
            .args(common.split(' '))
            .args(arguments.split(' '));
        let mut daemon = Daemon::new(
            service.to_owned(),
            directory.join(format!("{service}.log")),
            (ip, port + 1).into(),
        );
        daemon.spawn(command)?;
        daemons.push(daemon);
    }
    let settings = directory.join("node.toml");
    append(&settings, "")?;
    nodes.machines[0]
        .arguments
        .push(format!("--config={}", settings.display()));
    nodes.start(4).await?;
    let admin = nodes.admin(3);
    ensure!(admin.members()?.members.len() == 3 && !nodes.machines[2].data.join("metad").exists());
    admin.run(&[
        "class",
        "set",
        "STANDARD",
        "--data-shards",
        "2",
        "--parity-shards",
        "2",
    ])?;
    nodes.s3(0).create_bucket(BUCKET).await?;
    for (writer, reader) in [(0, 3), (3, 2)] {
        write(&nodes.s3(writer), &writer.to_string()).await?;
        read(&nodes.s3(reader), &writer.to_string()).await?;
    }

    // A disk is added while the node runs, and the default device stays.
    append(
        &settings,
        &format!("[[device]]\npath = {:?}", directory.join("second-disk")),
    )?;
    nodes.machines[0].daemon.signal(Signal::HUP)?;
    settle::until(settle::deadline(), async || {
        let vendor = admin
            .vendors()?
            .into_iter()
            .find(|it| it.name == "node-1")
            .context("node-1")?;
        ensure!(
            vendor.devices.iter().filter(|it| it.state == "ready").count() == 2,
            "{vendor:?}"
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_becomes_a_cluster_that_survives_its_machine() -> anyhow::Result<()> {
    let mut store = Standalone::start(Options::default()).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    write(&store.s3()?, "old").await?;
    let mut nodes = Nodes::plan(3, Some(store.data()))?;
    ensure_rejected(&mut nodes.machines[0].command()?, "in use by another process")?;
    store.stop().await?;
    let mut unrelated = Nodes::plan(1, None)?;
    unrelated.machines[0].data = store.data().to_owned();
    ensure_rejected(&mut unrelated.machines[0].command()?, "--from-standalone")?;
    ensure!(store.data().join("store.toml").exists());

    // With the wrong directory, even the first peer waits instead of bootstrapping a second cluster.
    nodes.machines[0].data = nodes.directory().join("mistyped");
    let mut mistyped = nodes.machines[0].command()?;
    mistyped.env("ULLAGE_LOG", "ullage_metad=debug");
    nodes.machines[0].daemon.spawn(mistyped)?;
    nodes.machines[1].spawn()?;
    nodes.machines[2].spawn()?;
    wait_for_log(&nodes.machines[0].daemon, "refusing to create an empty one").await?;
    nodes.machines[0].daemon.stop().await?;
    nodes.machines[0].data = store.data().to_owned();

    nodes.start_until_joined(6).await?;
    let admin = nodes.admin(1);
    let with_old_keys = S3::new(nodes.s3(1).address(), store.credentials()?);
    // The old vendors count as alive from before the restart, even if they are still enrolling.
    settle::during(Fault::Restart, ready_deadline(), async || {
        read(&with_old_keys, "old").await
    })
    .await?;
    settle::until(settle::deadline(), async || {
        let members = admin.members()?;
        ensure!(
            !members.joint && members.members.iter().filter(|it| it.voter).count() == 3,
            "{members:?}"
        );
        Ok(())
    })
    .await?;
    let status = admin.status()?;
    ensure!(
        !status.healthy && status.finding("standalone_vendor_remains").is_some(),
        "{status:?}"
    );
    let vendors = ["v1", "v2", "v3"];
    for vendor in vendors {
        advice::run(
            &admin,
            Code::StandaloneVendorRemains,
            commands::DRAIN_VENDOR,
            &[vendor],
        )
        .await?;
    }
    for vendor in vendors {
        admin.run(&["vendor", "drain", "--wait", vendor])?;
    }
    for vendor in vendors {
        advice::run(
            &admin,
            Code::StandaloneVendorRemains,
            commands::REMOVE_VENDOR,
            &[vendor],
        )
        .await?;
    }
    write(&nodes.s3(0).retrying(Fault::VendorOutage), "new").await?;
    admin.wait_until_replicated(settle::deadline()).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    nodes.machines[0].daemon.stop().await?;
    read(&with_old_keys, "old").await?;
    read(&with_old_keys, "new").await?;
    let restarted = store
        .restart()
        .await
        .err()
        .context("a standalone store opened the directory of a node")?;
    ensure!(restarted.to_string().contains("ullage node"), "{restarted}");
    std::fs::remove_dir_all(layout::vendors(store.data()))?;
    std::fs::remove_file(layout::kek(store.data()))?;
    std::fs::remove_file(layout::credentials(store.data()))?;
    nodes.start(3).await?;
    read(&nodes.s3(0), "old").await
}

#[test]
fn node_explains_mistakes_and_exits() -> anyhow::Result<()> {
    let nodes = Nodes::plan(4, None)?;
    let [first, second, third, unlisted] = &nodes.machines[..] else {
        unreachable!()
    };
    let _taken = std::net::TcpListener::bind((first.ip, NODE_PORT))?;
    ensure_rejected(
        &mut first.command()?,
        &format!("cannot listen on {}:{NODE_PORT}", first.ip),
    )?;
    std::fs::create_dir_all(second.data.join("photos"))?;
    ensure_rejected(&mut second.command()?, "does not belong to Ullage")?;
    for directory in ["gateway", "metad"] {
        std::fs::create_dir_all(unlisted.data.join(directory))?;
    }
    std::fs::write(unlisted.data.join("metad/ullage-metad"), "")?;
    ensure_rejected(&mut unlisted.command()?, "--peers does not list")?;
    std::fs::write(&nodes.secret_file, "ab".repeat(32))?;
    ensure_rejected(&mut third.command()?, "NAME = VALUE")?;
    ensure!(!third.data.exists());
    Ok(())
}
