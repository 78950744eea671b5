//! Tests what distinguishes the start of a standalone store from that of other nodes.

use crate::beginner_mistakes::{check, command};
use anyhow::{Context as _, ensure};
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;
use ullage_integration::admin_json::Admin;
use ullage_integration::clients::repository;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, settle};

/// The state of a listening TCP socket in `/proc/net/tcp`.
const LISTEN: &str = "0A";

/// Returns the ports on which the process `pid` accepts TCP connections or UDP datagrams.
fn open_ports(pid: u32) -> anyhow::Result<BTreeSet<u16>> {
    let descriptors = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten();
    let files = BTreeSet::from_iter(descriptors.filter_map(|it| fs::read_link(it.path()).ok()));
    let mut ports = BTreeSet::new();
    for table in ["tcp", "tcp6", "udp", "udp6"] {
        // The tables of IPv6 are missing where it is disabled.
        let text = fs::read_to_string(format!("/proc/{pid}/net/{table}")).unwrap_or_default();
        for line in text.lines().skip(1) {
            let fields = Vec::from_iter(line.split_whitespace());
            let socket = format!("socket:[{}]", fields[9]);
            if files.contains(Path::new(&socket)) && (table.starts_with("udp") || fields[3] == LISTEN) {
                let (_, port) = fields[1].split_once(':').context("no port")?;
                ports.insert(u16::from_str_radix(port, 16)?);
            }
        }
    }
    Ok(ports)
}

#[tokio::test(flavor = "multi_thread")]
async fn opens_only_the_s3_port_and_the_admin_port() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let expected = [store.s3_address().port(), store.admin_address().port()];
    assert_eq!(open_ports(store.pid()?)?, expected.into());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn status_says_that_no_drive_may_fail() -> anyhow::Result<()> {
    let store = Standalone::start_default().await?;
    let admin = Admin::for_standalone(&store)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    let status = admin.run(&["status"])?;
    for text in [
        "2 copies on 3 disks in 1 machine\n",
        "data: 0 failed disks; metadata: 0 failed disks\n",
    ] {
        ensure!(status.contains(text), "{status}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn start_with_another_layout_adds_no_vendor_and_keeps_the_files() -> anyhow::Result<()> {
    let mut store = Standalone::start_default().await?;
    store.stop().await?;
    let data = store.data().to_owned();
    let files = || ["store.toml", "credentials", "endpoint.toml"].map(|name| fs::read(data.join(name)).ok());
    let before = files();
    let mut start = command(
        "standalone --data . --listen 127.0.0.1:0 --admin-listen 127.0.0.1:0 --vendors 5 --copies 3",
    )?;
    start
        .current_dir(&data)
        .env("ULLAGE_ROOT_ACCESS_KEY", "another-root-key")
        .env("ULLAGE_ROOT_SECRET_KEY", "q7Vd2LxN9cRt4WbK8mZs1HfJ6pYg3AeU");
    check(&mut start, 2, &["of this store has 2 copies"])?;
    assert_eq!(files(), before);
    ensure!(!layout::vendors(&data).join("v4").exists());
    store.restart().await
}

#[tokio::test(flavor = "multi_thread")]
async fn start_reports_why_old_metadata_cannot_be_raised() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let archive = repository().join("integration/tests/released/18f8af2/data.tar.gz");
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(archive);
    ensure!(tar.current_dir(&directory).status()?.success(), "{tar:?} failed");
    let data = directory.path().join("data");
    let obstacle = layout::metad(&data).join("before-upgrade.partial");
    fs::create_dir(&obstacle)?;
    let started = Standalone::start(Options::default().at(&data)).await;
    let error = format!(
        "{:#}",
        started.err().context("the store started without a backup")?
    );
    ensure!(
        error.contains("ullage: the metadata node failed") && error.contains("cannot save a backup as"),
        "{error}"
    );

    fs::remove_dir(obstacle)?;
    let store = Standalone::start(Options::default().at(&data)).await?;
    Admin::for_standalone(&store)?
        .wait_until_replicated(settle::deadline())
        .await
        .map(drop)
}
