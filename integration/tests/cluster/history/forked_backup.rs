//! A server keeps serving after a rollback, because the only current disk is missing, and takes a new full backup. A restore with
//! that disk lets the operator choose between the two histories.

use super::{Snapshot, check_after_restore, start};
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::PathBuf;
use ullage_integration::daemon::{output_within, ready_deadline};
use ullage_integration::disks::{DiskStore, Ledger};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{preview, process, settle};

const DISKS: usize = 4;

struct Fork {
    store: DiskStore,
    /// The objects that both histories have.
    ledger: Ledger,
    /// The disk with the first history.
    late: usize,
    advised_time: String,
    message: String,
}

#[tokio::test(flavor = "multi_thread")]
async fn advised_time_restores_the_first_history() -> anyhow::Result<()> {
    let mut fork = Fork::create(false).await?;
    fork.store.set_flag(0, "--restore-until", &fork.advised_time);
    fork.expect_restore_of("first").await
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_without_the_late_disk_keeps_the_second_history() -> anyhow::Result<()> {
    let mut fork = Fork::create(false).await?;
    let flag = format!("--disk={}", fork.store.path(0, fork.late).display());
    fork.store
        .machine(0)
        .arguments
        .retain(|argument| *argument != flag);
    fork.expect_restore_of("second").await
}

#[tokio::test(flavor = "multi_thread")]
async fn fork_on_another_owners_disk_is_reported_and_the_other_time_keeps_the_second_history()
-> anyhow::Result<()> {
    let mut fork = Fork::create(true).await?;
    let (_, rest) = fork
        .message
        .split_once("use the time ")
        .context("no second time")?;
    let time = rest.split_inclusive('Z').next().context("no time")?;
    fork.store.set_flag(0, "--restore-until", time);
    fork.expect_restore_of("second").await
}

impl Fork {
    async fn create(is_late_disk_a_friends: bool) -> anyhow::Result<Self> {
        let (mut store, ledger) = start(1, DISKS).await?;
        let mirror = store.wait_for_mirror().await?;
        wait_for_backup(&store.admin(0))?;
        let late = (0..DISKS)
            .find(|disk| *disk != mirror && !full_backups(&store, &[*disk]).is_empty())
            .context("only the mirror's disk has a backup")?;
        if is_late_disk_a_friends {
            store
                .admin(0)
                .run(&["vendor", "set-owner", &store.name(0, late), "bob"])?;
        }
        let others = Vec::from_iter((0..DISKS).filter(|disk| *disk != late));
        let snapshot = Snapshot::take(&mut store, 0, &others)?;
        store.s3(0).create_bucket("first").await?;
        wait_for_backup(&store.admin(0))?;
        store.stop(0).await?;

        snapshot.put_back()?;
        store.disk(0, late).unmount()?;
        store.set_flag(0, "--vendors-dead-ms", 10_000);
        store.start_machine(0).await?;
        let s3 = store.s3(0).retrying(Fault::Kill);
        s3.create_bucket("second").await?;
        // The second history's log must pass the end of the first.
        for _ in 0..200 {
            s3.put("second", "key", Body::Bytes(b"small")).await?;
        }
        wait_for_backup(&store.admin(0))?;
        store.stop(0).await?;
        full_backups(&store, &others)
            .iter()
            .try_for_each(fs::remove_file)?;
        store.start_machine(0).await?;
        settle::until(settle::deadline(), async || {
            ensure!(
                !full_backups(&store, &others).is_empty(),
                "there is no new full backup"
            );
            Ok(())
        })
        .await?;
        wait_for_backup(&store.admin(0))?;
        store.disk(0, late).mount()?;
        store.wait_for_finding(0, "metadata_rolled_back").await?;
        store.stop(0).await?;

        store.set_flag(0, "--restore-from", "vendors");
        let output = output_within(&mut store.machine(0).command()?, ready_deadline())?;
        let message = String::from_utf8(output.stderr)?;
        ensure!(message.contains("mixes two histories"), "{message}");
        let (_, time) = message
            .rsplit_once("set restore_until to ")
            .context("no next step")?;
        Ok(Self {
            store,
            ledger,
            late,
            advised_time: time.split_inclusive('Z').next().context("no time")?.to_owned(),
            message,
        })
    }

    async fn expect_restore_of(&mut self, history: &str) -> anyhow::Result<()> {
        self.store.start_machine(0).await?;
        preview::accept(&self.store.admin(0)).await?;
        check_after_restore(&self.store, &mut self.ledger).await?;
        ensure!(
            !self.store.machine(0).data.join("metad/before-restore-2").exists(),
            "the failed attempt has moved a replica aside"
        );
        for bucket in ["first", "second"] {
            let response = self
                .store
                .s3(0)
                .send(&Request::object("HEAD", bucket, ""), Body::Empty)
                .await?;
            response.expect(if bucket == history { 200 } else { 404 })?;
        }
        Ok(())
    }
}

fn full_backups(store: &DiskStore, disks: &[usize]) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for disk in disks {
        process::visit_files(
            &store.path(0, *disk).join("ullage-disk/device/backup"),
            &mut |file| found.push(file.to_owned()),
        );
    }
    found.retain(|file| file.extension().is_some_and(|extension| extension == "full"));
    found
}
