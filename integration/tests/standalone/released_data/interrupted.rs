//! A server of release 0.3.0 is raised before it serves. These tests disturb each step of that.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::ensure;
use ullage_integration::clients::repository;
use ullage_integration::disks::DiskStore;
use ullage_integration::settle;
use ullage_model::codec::OLDEST_SERVED_LEVEL;

use super::BEFORE_UPGRADE;
use super::node::{DISKS, finalize_and_write, start_and_check, unpack};

fn release() -> PathBuf {
    repository().join("integration/tests/released/0a861b6")
}

fn is_raised(metad: &Path) -> bool {
    fs::read_to_string(metad.join("ullage-metad"))
        .is_ok_and(|it| it.contains(&format!("format {OLDEST_SERVED_LEVEL}\n")))
}

/// Returns, for each mirror on the disks, whether it is encrypted.
fn mirrors(store: &DiskStore) -> Vec<bool> {
    let directories =
        (0..DISKS).flat_map(|disk| fs::read_dir(store.path(0, disk).join("ullage-disk/metadata")));
    let logs = directories
        .flatten()
        .flatten()
        .flat_map(|entry| fs::read(entry.path().join("log")));
    logs.map(|log| log.starts_with(b"ullage mirror 2")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn raise_survives_a_kill_at_each_step() -> anyhow::Result<()> {
    type HasReached = fn(&DiskStore, &Path) -> bool;
    let steps: [(&str, HasReached); 4] = [
        ("the backup has begun", |_, metad| {
            metad.join(BEFORE_UPGRADE).with_extension("partial").exists()
                || metad.join(BEFORE_UPGRADE).exists()
        }),
        ("the backup is saved", |_, metad| {
            metad.join(BEFORE_UPGRADE).exists()
        }),
        ("the level is raised", |_, metad| is_raised(metad)),
        ("a mirror is encrypted", |store, _| mirrors(store).contains(&true)),
    ];
    for (step, has_reached) in steps {
        println!("killing the server once {step}");
        let mut store = unpack(&release())?;
        let metad = store.machine(0).data.join("metad");
        ensure!(!has_reached(&store, &metad), "{step} before the start");
        store.machine(0).spawn()?;
        let deadline = Instant::now() + settle::deadline();
        while !has_reached(&store, &metad) {
            ensure!(Instant::now() < deadline, "timed out waiting until {step}");
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        store.machine(0).daemon.kill()?;

        start_and_check(&mut store, &release()).await?;
        settle::until(settle::deadline(), async || {
            let mirrors = mirrors(&store);
            ensure!(
                is_raised(&metad) && mirrors.contains(&true) && !mirrors.contains(&false),
                "{mirrors:?}"
            );
            Ok(())
        })
        .await?;
        ensure!(metad.join(BEFORE_UPGRADE).exists());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_raised_until_the_backup_can_be_saved() -> anyhow::Result<()> {
    let mut store = unpack(&release())?;
    let metad = store.machine(0).data.join("metad");
    let obstacle = metad.join(BEFORE_UPGRADE);
    fs::create_dir(&obstacle)?;
    store.machine(0).spawn()?;
    let daemon = &store.nodes.machines[0].daemon;
    settle::until(settle::deadline(), async || {
        ensure!(
            daemon
                .log()?
                .contains("cannot upgrade the metadata of an older release: cannot save a backup as")
        );
        Ok(())
    })
    .await?;
    store.machine(0).daemon.kill()?;
    ensure!(!is_raised(&metad));

    fs::remove_dir(&obstacle)?;
    start_and_check(&mut store, &release()).await?;
    finalize_and_write(&store).await.map(drop)
}
