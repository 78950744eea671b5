//! Tests the README's single server on the data directory and the four disks that a release has written.
//!
//! The data was recorded with a clock in the past, at other paths and another address. Its certificates and retention periods
//! have therefore always expired, and these tests do not change with the date.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use ullage_admin_api::deletion_delay::DeletionDelay;
use ullage_integration::clients::Client;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::nodes::{S3_PORT, root_credentials};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{faults, preview, settle};
use ullage_model::codec::FORMAT_LEVEL;
use ullage_model::fat::ledger::DAY_MS;

use super::inventory::{Bucket, Inventory};
use super::{content, releases, run_upgrade};

pub const INVENTORY: &str = "node-inventory.json";
/// The length of the object `shards/large`, which has a shard on every disk.
pub const LARGE_BYTES: u64 = 300_000;
const ARCHIVE: &str = "node.tar.gz";
pub const DISKS: usize = 4;

#[tokio::test(flavor = "multi_thread")]
async fn single_server_serves_aws_and_survives_the_loss_of_its_data_directory_after_finalizing()
-> anyhow::Result<()> {
    for release in releases_with_disks()? {
        let mut store = unpack(&release)?;
        start_and_check(&mut store, &release).await?;
        let address = (store.machine(0).ip, S3_PORT).into();
        if let Some(aws) = Client::for_address("released_data", "aws", address, &store.nodes.credentials) {
            let (work, expected) = (store.nodes.directory(), content("large", LARGE_BYTES));
            aws.run(work, &["s3", "cp", "s3://shards/large", "download"])?;
            aws.run(work, &["s3", "mb", "s3://today"])?;
            aws.run(work, &["s3", "cp", "download", "s3://today/upload"])?;
            store.s3(0).check("today", "upload", expected).await?;
        }
        let mut ledger = finalize_and_write(&store).await?;
        store.lose_data(0)?;
        start_and_check(&mut store, &release).await?;
        ledger.check(&store.s3(0)).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rebuilds_its_data_directory_from_a_released_mirror() -> anyhow::Result<()> {
    for release in releases_with_disks()? {
        let mut store = unpack(&release)?;
        store.lose_data(0)?;
        start_and_check(&mut store, &release).await?;
        finalize_and_write(&store).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_a_released_vendor_backup() -> anyhow::Result<()> {
    for release in releases_with_disks()? {
        let mut store = unpack(&release)?;
        store.lose_data(0)?;
        for disk in 0..DISKS {
            fs::remove_dir_all(store.path(0, disk).join("ullage-disk/metadata"))?;
        }
        store.set_flag(0, "--restore-from", "vendors");
        store.machine(0).spawn()?;
        wait_for_complete_preview(&store).await?;
        check_inventory(&store.s3(0).retrying(Fault::Restore), &release, "in the preview").await?;
        preview::accept(&store.admin(0)).await?;
        start_and_check(&mut store, &release).await?;
        finalize_and_write(&store).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn finalizing_raises_the_default_deletion_delay_and_says_so() -> anyhow::Result<()> {
    for release in releases_with_disks()? {
        let mut store = unpack(&release)?;
        start_and_check(&mut store, &release).await?;
        let admin = store.admin(0);
        let delay_days =
            || anyhow::Ok(admin.get::<DeletionDelay>("/v1/deletion-delay")?.total.delay_ms / DAY_MS);
        assert_eq!(delay_days()?, 1);
        // The gateway of the killed release blocks finalizing until its session has expired.
        let text = settle::until(settle::deadline(), async || {
            let status = admin.run(&["upgrade", "status"])?;
            ensure!(
                status.contains("raises the deletion delay from 1 d to 14 d"),
                "{status}"
            );
            admin.run(&["upgrade", "finalize"])
        })
        .await?;
        ensure!(
            text.contains("has raised the deletion delay from 1 d to 14 d"),
            "{text}"
        );
        assert_eq!(delay_days()?, 14);
        ensure!(!admin.run(&["upgrade", "status"])?.contains("deletion delay"));
    }
    Ok(())
}

pub fn plan() -> anyhow::Result<DiskStore> {
    DiskStore::plan_in_memory(1, &[Medium::Directory; DISKS])?.context("directories need no privileges")
}

/// Returns each name in the archive, with its path in `store`.
pub fn files(store: &DiskStore) -> Vec<(String, PathBuf)> {
    let disks = (0..DISKS).map(|disk| (format!("disk-{disk}"), store.path(0, disk)));
    let others = [
        ("data".to_owned(), store.nodes.machines[0].data.clone()),
        ("secret".to_owned(), store.nodes.secret_file.clone()),
    ];
    disks.chain(others).collect()
}

pub async fn take_inventory(s3: &S3) -> anyhow::Result<Inventory> {
    let mut inventory = Inventory::default();
    for name in ["listed", "rules", "shards", "versions"] {
        inventory
            .buckets
            .insert(name.to_owned(), Bucket::take(s3, name).await?);
    }
    Ok(inventory)
}

pub fn releases_with_disks() -> anyhow::Result<Vec<PathBuf>> {
    let mut found = releases()?;
    found.retain(|release| release.join(ARCHIVE).exists());
    ensure!(!found.is_empty(), "none of the selected releases has {ARCHIVE}");
    Ok(found)
}

pub fn unpack(release: &Path) -> anyhow::Result<DiskStore> {
    unpack_archive(release, "node")
}

/// Whatever the archive has besides the server's files stays in the subdirectory `name` of the store's directory.
pub fn unpack_archive(release: &Path, name: &str) -> anyhow::Result<DiskStore> {
    println!("opening {name} of {}", release.display());
    let mut store = plan()?;
    let directory = store.nodes.directory();
    faults::run(
        Command::new("tar")
            .args(["--no-same-owner", "-xzf"])
            .arg(release.join(format!("{name}.tar.gz")))
            .arg("-C")
            .arg(directory),
    )?;
    for (file, path) in files(&store) {
        fs::rename(directory.join(name).join(file), path)?;
    }
    store.nodes.credentials = root_credentials(&store.nodes.secret_file)?;
    Ok(store)
}

pub async fn start_and_check(store: &mut DiskStore, release: &Path) -> anyhow::Result<()> {
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    check_inventory(&store.s3(0), release, "after the start").await
}

async fn check_inventory(s3: &S3, release: &Path, when: &str) -> anyhow::Result<()> {
    let recorded: Inventory = serde_json::from_slice(&fs::read(release.join(INVENTORY))?)?;
    recorded.assert_matches(&take_inventory(s3).await?, when)
}

/// Waits until no disk or friend is absent from the preview.
pub async fn wait_for_complete_preview(store: &DiskStore) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let report = preview::wait(&store.admin(0)).await?;
        ensure!(!report.needs.without_absent, "{:?}", report.absent);
        Ok(())
    })
    .await
}

/// Also checks that the backup on the vendors continues at the new format level.
pub async fn finalize_and_write(store: &DiskStore) -> anyhow::Result<Ledger> {
    let (admin, s3) = (store.admin(0), store.s3(0));
    // The gateway of the killed release blocks finalizing until its session has expired.
    settle::until(settle::deadline(), async || {
        let upgrade = run_upgrade(&admin, "finalize")?;
        ensure!(upgrade.format_level == FORMAT_LEVEL, "{upgrade:?}");
        Ok(())
    })
    .await?;
    let mut ledger = Ledger::create(&s3, 1).await?;
    ledger.put(&s3, LARGE_BYTES).await?;
    ledger.check(&s3).await?;
    wait_for_backup(&admin)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    Ok(ledger)
}
