//! Data directories on the volumes and file systems of ordinary deployments.

use anyhow::ensure;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::process::Command;
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{clients, faults, settle};

const BUCKET: &str = "volumes";

async fn write(store: &Standalone) -> anyhow::Result<Content> {
    let content = Content::new(1, "object", 700_000);
    store.s3()?.create_bucket(BUCKET).await?;
    store.s3()?.put(BUCKET, "object", Body::Content(content)).await?;
    Ok(content)
}

#[tokio::test(flavor = "multi_thread")]
async fn store_starts_on_new_volumes_and_after_fs_group() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path();
    for entry in [".snapshot", "metad/lost+found", "vendors/lost+found"] {
        fs::create_dir_all(data.join(entry))?;
    }
    let mut store = Standalone::start(Options::single().at(data)).await?;
    let content = write(&store).await?;
    store.stop().await?;
    ensure!(
        Command::new("chmod")
            .args(["-R", "g+rwX"])
            .arg(data)
            .status()?
            .success()
    );
    store.restart().await?;
    store.s3()?.check(BUCKET, "object", content).await?;
    ensure!(fs::metadata(data.join("kek"))?.mode() & 0o777 == 0o600);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn ballast_and_reserve_occupy_space_where_fallocate_reserves_none() -> anyhow::Result<()> {
    if clients::find("strace").is_none() {
        clients::skip("fallocate as on ZFS", "it needs strace");
        return Ok(());
    }
    let wrapper = "strace -D -f --seccomp-bpf -o /dev/null -e trace=fallocate -e inject=fallocate:retval=0";
    let wrapper = wrapper.split(' ').map(str::to_owned).collect();
    let store = Standalone::start(Options {
        wrapper,
        ..Options::single()
    })
    .await?;
    let content = write(&store).await?;
    store.s3()?.check(BUCKET, "object", content).await?;
    settle::until(settle::deadline(), async || {
        for (file, bytes) in [
            ("metad/ballast", 8 << 20),
            ("vendors/v1/d1/ullage-reserve", 1 << 18),
        ] {
            let blocks = faults::written_blocks(&store.data().join(file))?.len();
            ensure!(
                blocks * 4096 >= bytes,
                "{file} has only {blocks} blocks that are not zeros"
            );
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn databases_do_not_preallocate_on_btrfs() -> anyhow::Result<()> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Btrfs) {
        clients::skip("databases on Btrfs", &reason);
        return Ok(());
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Btrfs, directory.path(), 2 << 30)?;
    let mut store = Standalone::start(Options::single().at(disk.path())).await?;
    write(&store).await?;
    store.stop().await?;
    let mut grep = Command::new("grep");
    let found = grep
        .args(["-r", "--include=OPTIONS-*", "allow_fallocate="])
        .arg(disk.path())
        .output()?;
    let found = String::from_utf8(found.stdout)?;
    ensure!(
        ["/raft-log/", "/state/", "/vendors/"]
            .iter()
            .all(|it| found.contains(it)),
        "{found}"
    );
    ensure!(found.lines().all(|line| line.ends_with("=false")), "{found}");
    Ok(())
}
