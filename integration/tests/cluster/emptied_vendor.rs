//! A standalone store, and a node that grew from one, start without a vendor whose directory is empty, missing or unusable.

use super::backup::accept_complete_preview;
use super::nodes::BUCKET;
use super::operations::rollback::Snapshot;
use anyhow::{Context as _, ensure};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::http1::{Body, http_status};
use ullage_integration::nodes::Nodes;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{faults, layout, settle, vendor_backup};

async fn write(s3: &S3, keys: Range<u64>) -> anyhow::Result<()> {
    for key in keys {
        s3.put(
            BUCKET,
            &key.to_string(),
            Body::Content(Content::new(key, "object", 70_000)),
        )
        .await?;
    }
    Ok(())
}

async fn read(s3: &S3, keys: Range<u64>) -> anyhow::Result<()> {
    for key in keys {
        s3.check(BUCKET, &key.to_string(), Content::new(key, "object", 70_000))
            .await?;
    }
    Ok(())
}

/// Returns a killed store with the objects `0..4`, and the name of a vendor that has copies of them.
async fn killed_store(vendors: u32) -> anyhow::Result<(Standalone, String)> {
    let mut store = Standalone::start(Options {
        vendors,
        devices_per_vendor: 1,
        ..Options::default()
    })
    .await?;
    store.s3()?.create_bucket(BUCKET).await?;
    write(&store.s3()?, 0..4).await?;
    let name = Admin::for_standalone(&store)?.fullest_vendor()?.name;
    store.kill()?;
    Ok((store, name))
}

/// Leaves `directory` empty, and returns the new path of its contents.
fn unmount(directory: &Path) -> anyhow::Result<PathBuf> {
    let disk = directory.with_extension("disk");
    fs::rename(directory, &disk)?;
    fs::create_dir(directory)?;
    Ok(disk)
}

fn ensure_empty(directory: &Path) -> anyhow::Result<()> {
    ensure!(fs::read_dir(directory)?.count() == 0, "{directory:?} was filled");
    Ok(())
}

fn ensure_reported(admin: &Admin, name: &str) -> anyhow::Result<()> {
    let status = admin.status()?;
    let finding = status
        .finding("vendor_offline")
        .with_context(|| format!("{status:?}"))?;
    let steps = [format!("vendors/{name}"), format!("vendor remove {name}")];
    ensure!(
        !status.healthy && steps.iter().all(|step| finding.next_step.contains(step)),
        "{status:?}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_serves_without_a_vendor_and_one_command_restores_redundancy() -> anyhow::Result<()> {
    let (mut store, name) = killed_store(3).await?;
    let admin = Admin::for_standalone(&store)?;
    let directory = layout::vendors(store.data()).join(&name);
    unmount(&directory)?;
    store.restart().await?;
    ensure_reported(&admin, &name)?;
    write(&store.s3()?, 4..8).await?;
    read(&store.s3()?, 0..8).await?;

    admin.run(&["vendor", "remove", &name])?;
    admin.wait_until_healthy(settle::deadline()).await?;
    ensure!(admin.wait_until_replicated(settle::deadline()).await?.full == 8);
    store.kill()?;
    store.restart().await?;
    read(&store.s3()?, 0..8).await?;
    ensure_empty(&directory)
}

#[tokio::test(flavor = "multi_thread")]
async fn returned_contents_count_again_and_rebuild_a_replaced_vendor() -> anyhow::Result<()> {
    let (mut store, _) = killed_store(2).await?;
    let admin = Admin::for_standalone(&store)?;
    let [first, second] = ["v1", "v2"].map(|name| layout::vendors(store.data()).join(name));
    let serves_without = async |store: &mut Standalone, name: &str| {
        store.kill()?;
        store.restart().await?;
        ensure_reported(&admin, name)?;
        read(&store.s3()?, 0..4).await
    };
    let disk = unmount(&first)?;
    fs::remove_dir(&first)?;
    store.restart().await?;
    ensure_reported(&admin, "v1")?;
    ensure!(!first.exists());

    // A damaged key, and then the valid key that a failed start of an earlier release leaves behind.
    fs::create_dir(&first)?;
    for key in ["damaged".to_owned(), "ab".repeat(32)] {
        fs::write(first.join("key"), key)?;
        serves_without(&mut store, "v1").await?;
    }

    store.kill()?;
    unmount(&second)?;
    store.spawn()?;
    ensure!(!store.wait_exit(ready_deadline()).await?.success());
    ensure!(
        store.log()?.contains("no vendor can start"),
        "{}",
        store.log_tail()
    );

    fs::remove_dir_all(&first)?;
    fs::rename(disk, &first)?;
    store.restart().await?;
    ensure_reported(&admin, "v2")?;
    read(&store.s3()?, 0..4).await?;
    ensure_empty(&second)?;

    admin.run(&["vendor", "remove", "v2"])?;
    store.kill()?;
    fs::create_dir(second.join("d1"))?;
    store.restart().await?;
    ensure!(admin.wait_until_replicated(settle::deadline()).await?.full == 4);
    admin.wait_until_healthy(settle::deadline()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn running_store_leaves_an_empty_directory_alone_and_restarts_the_vendor_that_returns()
-> anyhow::Result<()> {
    let (mut store, name) = killed_store(3).await?;
    let admin = Admin::for_standalone(&store)?;
    let directory = layout::vendors(store.data()).join(&name);
    let disk = unmount(&directory)?;
    store.restart().await?;
    ensure_reported(&admin, &name)?;
    fs::rename(disk, &directory)?;
    admin.wait_until_healthy(settle::deadline()).await?;

    // The vendor's open files move with the directory, so it would keep serving unless the store stopped it.
    let disk = directory.with_extension("disk");
    fs::rename(&directory, &disk)?;
    settle::until(settle::deadline(), async || {
        ensure!(store.log()?.contains("stopping its vendor until it returns"));
        ensure_reported(&admin, &name)
    })
    .await?;
    fs::create_dir(&directory)?;
    write(&store.s3()?, 4..8).await?;
    // The store checks the directory every second.
    tokio::time::sleep(Duration::from_secs(3)).await;
    ensure_empty(&directory)?;

    fs::rename(disk, &directory)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    ensure!(admin.vendors()?.len() == 3);
    read(&store.s3()?, 0..8).await
}

#[tokio::test(flavor = "multi_thread")]
async fn running_store_does_not_open_a_vendor_that_is_being_copied_back() -> anyhow::Result<()> {
    let (mut store, name) = killed_store(3).await?;
    let admin = Admin::for_standalone(&store)?;
    let directory = layout::vendors(store.data()).join(&name);
    let disk = unmount(&directory)?;
    store.restart().await?;
    ensure_reported(&admin, &name)?;
    fs::copy(disk.join("key"), directory.join("key"))?;
    settle::until(settle::deadline(), async || {
        ensure!(
            store
                .log()?
                .contains("restart the store when the copy is complete")
        );
        Ok(())
    })
    .await?;
    ensure!(fs::read_dir(&directory)?.count() == 1);

    let mut copy = std::process::Command::new("cp");
    ensure!(copy.arg("-aT").args([&disk, &directory]).status()?.success());
    store.kill()?;
    store.restart().await?;
    admin.wait_until_healthy(settle::deadline()).await?;
    read(&store.s3()?, 0..4).await
}

#[tokio::test(flavor = "multi_thread")]
async fn advised_restore_keeps_the_writes_that_a_rollback_has_lost() -> anyhow::Result<()> {
    let (mut store, _) = killed_store(3).await?;
    let (admin, metad) = (Admin::for_standalone(&store)?, layout::metad(store.data()));
    let high_water = store.data().join("metad-high-water");
    let (older, older_mark) = (Snapshot::of(&metad)?, fs::read(&high_water)?);
    store.restart().await?;
    write(&store.s3()?, 4..8).await?;
    vendor_backup::wait_for_backup(&admin)?;
    store.kill()?;
    older.put_back(&metad)?;
    fs::write(&high_water, older_mark)?;
    store.restart().await?;
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let finding = status.finding("metadata_rolled_back");
        let is_advised = finding.is_some_and(|it| it.next_step.contains("`--restore-from vendors` added"));
        ensure!(is_advised, "{status:?}");
        Ok(())
    })
    .await?;

    store.kill()?;
    store.set_environment(vec![("ULLAGE_RESTORE_FROM".to_owned(), "vendors".to_owned())]);
    store.restart().await?;
    accept_complete_preview(&admin).await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        read(&store.s3()?, 0..8).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn files_that_are_copied_in_wait_for_the_next_start() -> anyhow::Result<()> {
    for is_emptied in [true, false] {
        let (mut store, name) = killed_store(3).await?;
        let admin = Admin::for_standalone(&store)?;
        let directory = layout::vendors(store.data()).join(&name);
        let backup = tempfile::tempdir()?;
        let copy = |from: &Path, to: &Path| faults::run(Command::new("cp").arg("-aT").args([from, to]));
        copy(&directory, backup.path())?;
        match is_emptied {
            true => drop(unmount(&directory)?),
            false => fs::write(directory.join("key"), "damaged")?,
        }
        store.restart().await?;
        ensure_reported(&admin, &name)?;
        // Lets the store see the directory in this state, which it checks every second.
        tokio::time::sleep(Duration::from_secs(2)).await;

        copy(backup.path(), &directory)?;
        settle::until(settle::deadline(), async || {
            ensure!(
                store
                    .log()?
                    .contains("restart the store when the copy is complete")
            );
            Ok(())
        })
        .await?;
        ensure_reported(&admin, &name)?;
        store.stop().await?;
        store.restart().await?;
        admin.wait_until_healthy(settle::deadline()).await?;
        read(&store.s3()?, 0..4).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn node_serves_without_a_vendor_of_its_former_store() -> anyhow::Result<()> {
    let (store, name) = killed_store(2).await?;
    let directory = layout::vendors(store.data()).join(&name);
    let disk = unmount(&directory)?;
    let mut nodes = Nodes::plan(1, Some(store.data()))?;
    let serves = async |nodes: &mut Nodes| {
        nodes.start_until_joined(2).await?;
        settle::until(settle::deadline(), async || {
            ensure_reported(&nodes.admin(0), &name)
        })
        .await?;
        settle::during(Fault::Restart, settle::deadline(), async || {
            read(&nodes.s3(0), 0..4).await
        })
        .await?;
        nodes.machines[0].daemon.kill()
    };
    serves(&mut nodes).await?;
    ensure_empty(&directory)?;
    fs::write(directory.join("key"), "damaged")?;
    serves(&mut nodes).await?;

    fs::remove_dir_all(&directory)?;
    fs::rename(disk, &directory)?;
    nodes.start_until_joined(3).await?;
    ensure!(
        nodes
            .admin(0)
            .wait_until_replicated(settle::deadline())
            .await?
            .full
            == 4
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn store_without_devices_is_unhealthy_and_its_vendors_recover_from_the_devices_alone()
-> anyhow::Result<()> {
    let (mut store, _) = killed_store(2).await?;
    store.restart().await?;
    let admin = Admin::for_standalone(&store)?;
    let directories = ["v1", "v2"].map(|name| layout::vendors(store.data()).join(name));
    for directory in &directories {
        fs::rename(directory.join("d1"), directory.with_extension("disk"))?;
    }
    settle::until(settle::deadline(), async || {
        ensure!(http_status(store.s3_address(), "/minio/health/cluster").await? == 503);
        let status = admin.status()?;
        let finding = status.finding("device_failed").context("no finding")?;
        ensure!(
            !finding.next_step.contains("SIGHUP"),
            "that signal stops a standalone store"
        );
        Ok(())
    })
    .await?;
    // Files that are still open would remain readable.
    store.kill()?;
    store.restart().await?;
    assert_eq!(store.s3()?.get(BUCKET, "0").await?.head.status, 503);

    store.kill()?;
    for directory in &directories {
        fs::remove_dir_all(directory)?;
        fs::create_dir(directory)?;
        fs::rename(directory.with_extension("disk"), directory.join("d1"))?;
    }
    // A rejected start must not make the vendors look intact to the next one.
    for _ in 0..2 {
        store.spawn()?;
        ensure!(!store.wait_exit(ready_deadline()).await?.success());
    }
    let log = store.log()?;
    ensure!(
        log.contains("no vendor can confirm") && log.contains("--accept-loss"),
        "{log}"
    );
    let mut accept = ullage(&[])?;
    accept
        .args(["standalone", "--accept-loss", "--data"])
        .arg(store.data());
    let output = output_within(&mut accept, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    store.restart().await?;
    ensure!(http_status(store.s3_address(), "/minio/health/cluster").await? == 200);
    read(&store.s3()?, 0..4).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    // Beside an intact vendor, no approval is needed.
    store.kill()?;
    let disk = unmount(&directories[0])?;
    fs::rename(disk.join("d1"), directories[0].join("d1"))?;
    store.restart().await?;
    read(&store.s3()?, 0..4).await?;
    admin.wait_until_healthy(settle::deadline()).await
}
