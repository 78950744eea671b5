//! Accidents that leave several histories of a store with `--disk` and default settings: docs/operating/metadata-rollback.md.

mod accepted_copy;
mod cluster;
mod forked_backup;
mod single_server;

use anyhow::{Context as _, ensure};
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::retry::Fault;
use ullage_integration::{process, settle};
use ullage_protocol::stamp_file::{self, Slot};

/// An object that exists only in the metadata, and a stripe.
const LENGTHS: [u64; 2] = [1000, 600_000];
const ADVICE: &str = "`--restore-from vendors`";

async fn start(machines: usize, disks: usize) -> anyhow::Result<(DiskStore, Ledger)> {
    let mut store = DiskStore::plan_in_memory(machines, &vec![Medium::Directory; disks])?
        .context("directories are always available")?;
    store.start().await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    write(&store, 0, &mut ledger).await?;
    Ok((store, ledger))
}

async fn write(store: &DiskStore, machine: usize, ledger: &mut Ledger) -> anyhow::Result<()> {
    for length in LENGTHS {
        ledger
            .put(&store.s3(machine).retrying(Fault::Kill), length)
            .await?;
    }
    Ok(())
}

async fn check(store: &DiskStore, machine: usize, ledger: &mut Ledger) -> anyhow::Result<()> {
    ledger.check(&store.s3(machine).retrying(Fault::Kill)).await
}

/// As [`check`] on the first machine, whose vendors may still be starting.
async fn check_after_restore(store: &DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    settle::during(Fault::Restore, settle::deadline(), async || {
        check(store, 0, ledger).await
    })
    .await
}

/// Writes a small object, and waits until each of the `disks` has a stamp that is later than all snapshots so far. That write sends them no copy.
async fn write_until_stamped(
    store: &DiskStore,
    ledger: &mut Ledger,
    disks: &[PathBuf],
) -> anyhow::Result<()> {
    let status: serde_json::Value = store.admin(0).get("/v1/status")?;
    let applied = status["applied_index"]
        .as_u64()
        .with_context(|| format!("no applied index in {status}"))?;
    ledger.put(&store.s3(0).retrying(Fault::Kill), LENGTHS[0]).await?;
    settle::until(settle::deadline(), async || {
        for disk in disks {
            let slot = Slot::newest(&fs::read(disk.join("ullage-disk/device").join(stamp_file::FILE))?);
            ensure!(
                slot.is_some_and(|slot| slot.seen.position.index > applied),
                "{disk:?} has an old stamp"
            );
        }
        Ok(())
    })
    .await
}

/// Copies of a machine's `--data` and of some of its disks, taken while it runs.
struct Snapshot(Vec<PathBuf>);

impl Snapshot {
    fn take(store: &mut DiskStore, machine: usize, disks: &[usize]) -> anyhow::Result<Self> {
        let mut paths: Vec<_> = disks.iter().map(|disk| store.path(machine, *disk)).collect();
        paths.push(store.machine(machine).data.clone());
        store.machine(machine).daemon.freeze()?;
        paths
            .iter()
            .try_for_each(|path| copy(path, &path.with_extension("snapshot")))?;
        store.machine(machine).daemon.resume()?;
        Ok(Self(paths))
    }

    fn put_back(&self) -> anyhow::Result<()> {
        for path in &self.0 {
            fs::remove_dir_all(path)?;
            copy(&path.with_extension("snapshot"), path)?;
        }
        Ok(())
    }
}

fn copy(from: &Path, to: &Path) -> anyhow::Result<()> {
    ensure!(Command::new("cp").arg("-aT").args([from, to]).status()?.success());
    Ok(())
}

/// Returns the size and the modification time of each file below `directory`.
fn files(directory: &Path) -> BTreeMap<PathBuf, (u64, std::time::SystemTime)> {
    let mut found = BTreeMap::new();
    process::visit_files(directory, &mut |file| {
        let metadata = fs::metadata(file).expect("stat");
        found.insert(
            file.to_owned(),
            (metadata.len(), metadata.modified().expect("a time")),
        );
    });
    assert!(!found.is_empty(), "{directory:?} is empty");
    found
}
