//! A rehearsal and a real restore of a current server, from a friend who runs the released version.

use anyhow::{Context as _, ensure};
use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use ullage_admin_api::off_site::GetOffSite;
use ullage_integration::daemon::ullage;
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::friend::Friend;
use ullage_integration::retry::Fault;
use ullage_integration::{faults, preview, settle};

const DISKS: usize = 4;
/// An object of this size exists only in the metadata.
const INLINE_BYTES: u64 = 100;
const LARGE_BYTES: u64 = 300_000;
/// The friend's files that the store relies on. Every start of the agent changes others, such as its index.
const RELIED_ON: [&str; 6] = [
    "data/credentials",
    "data/key",
    "data/witness",
    "device/backup",
    "device/segments",
    "device/ullage-stamp",
];

/// Checks that the friend gives a preview only its metadata backup, and follows nothing but an accepted restore.
pub(crate) async fn check(released: &Path) -> anyhow::Result<()> {
    let mut store = DiskStore::plan_in_memory(1, &[Medium::Directory; DISKS])?
        .context("directories need no privileges")?;
    store.start().await?;
    let admin = store.admin(0);
    admin.wait_until_healthy(settle::deadline()).await?;
    let mut friend = invite(&store, released).await?;
    admin.run(&["class", "update", "STANDARD", "--off-site"])?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    let inline = ledger.put(&store.s3(0), INLINE_BYTES).await?;
    let large = ledger.put(&store.s3(0), LARGE_BYTES).await?;
    wait_until_off_site(&store).await?;

    // The agent saves some files only when it stops.
    store.stop(0).await?;
    friend.daemon.stop().await?;
    let before = relied_on(&friend)?;
    friend.run(&[])?;
    rehearse(&mut store, &inline, &large).await?;
    friend.daemon.stop().await?;
    let after = relied_on(&friend)?;
    let is_changed = |path: &&PathBuf| match (before.get(*path), after.get(*path)) {
        // Every start of the agent replaces the preallocated zeros of its last segment with a summary. New records would go into a new one.
        (Some(before), Some(after)) if path.extension() == Some("seg".as_ref()) => {
            let written = before
                .iter()
                .rposition(|byte| *byte != 0)
                .map_or(0, |last| last + 1);
            !after.starts_with(&before[..written])
        }
        (before, after) => before != after,
    };
    let changed = BTreeSet::from_iter(before.keys().chain(after.keys()).filter(is_changed));
    ensure!(changed.is_empty(), "the preview has changed {changed:?}");

    friend.run(&[])?;
    store.start().await?;
    write_and_wait_until_off_site(&store, &mut ledger).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    store.lose_data(0)?;
    for disk in 0..DISKS {
        store.disk(0, disk).replace(Medium::Directory)?;
        init_disk(&store.path(0, disk))?;
    }
    store.set_flag(0, "--restore-from", "off-site");
    store.machine(0).spawn()?;
    preview::accept(&admin).await?;
    settle::during(Fault::Restore, settle::deadline(), async || {
        ledger.check(&store.s3(0)).await
    })
    .await?;
    store.wait_for_disks(DISKS).await?;
    write_and_wait_until_off_site(&store, &mut ledger).await?;
    println!("a released friend is unchanged by a preview, and follows an accepted restore");
    Ok(())
}

async fn invite(store: &DiskStore, released: &Path) -> anyhow::Result<Friend> {
    let token = store
        .admin(0)
        .run(&["invite", "vendor", "--owner", "anna", "--off-site"])?;
    // The harness appends the current binary and its arguments, and the script replaces that binary.
    let released = released.display().to_string();
    let wrapper = ["sh", "-c", r#"shift; exec "$0" "$@""#, &released];
    let wrapper = wrapper.map(str::to_owned).to_vec();
    Friend::join_inside(
        wrapper,
        "anna",
        store.nodes.ip(11),
        token.trim(),
        &["--capacity", "1GiB"],
    )
    .await
}

/// Runs a preview on a spare machine that has the address of the stopped server, and discards it.
async fn rehearse(store: &mut DiskStore, inline: &str, large: &str) -> anyhow::Result<()> {
    let spare_data = store.nodes.directory().join("spare-data");
    let spare_disk = store.nodes.directory().join("spare-disk");
    std::fs::create_dir(&spare_disk)?;
    init_disk(&spare_disk)?;
    let arguments = store.machine(0).arguments.clone();
    let data = std::mem::replace(&mut store.machine(0).data, spare_data);
    store.set_flag(0, "--disk", spare_disk.display());
    store.set_flag(0, "--restore-from", "off-site");
    store.machine(0).spawn()?;

    let report = preview::wait(&store.admin(0)).await?;
    ensure!(
        report.objects == Some(2),
        "the preview has {:?} objects",
        report.objects
    );
    let s3 = store.s3(0);
    s3.retrying(Fault::Restore)
        .get(BUCKET, inline)
        .await?
        .expect(200)?;
    let status = s3.get(BUCKET, large).await?.status();
    ensure!(
        status >= 500,
        "a read of the released friend's data got status {status}"
    );

    store.stop(0).await?;
    store.machine(0).arguments = arguments;
    store.machine(0).data = data;
    Ok(())
}

/// Also reads the metadata and the chunks back from the friend.
async fn write_and_wait_until_off_site(store: &DiskStore, ledger: &mut Ledger) -> anyhow::Result<()> {
    ledger
        .put(&store.s3(0).retrying(Fault::Restart), LARGE_BYTES)
        .await?;
    wait_until_off_site(store).await?;
    settle::until(settle::deadline(), async || {
        store.admin(0).run(&["off-site", "check"]).map(drop)
    })
    .await
}

async fn wait_until_off_site(store: &DiskStore) -> anyhow::Result<()> {
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    settle::until(settle::deadline(), async || {
        let status = store.admin(0).call(&GetOffSite {}).await?;
        ensure!(status.safe_until_ms > Some(now_ms), "{status:#?}");
        Ok(())
    })
    .await
}

/// A restore does not otherwise use a directory that is not a mount point.
fn init_disk(path: &Path) -> anyhow::Result<()> {
    faults::run(ullage(&[])?.args(["admin", "disk", "init", "--yes"]).arg(path))
}

/// Returns the contents of each file at or below the paths in [`RELIED_ON`].
fn relied_on(friend: &Friend) -> anyhow::Result<BTreeMap<PathBuf, Vec<u8>>> {
    let roots = RELIED_ON.map(|name| friend.disk.join(name));
    ensure!(
        roots.iter().all(|root| root.exists()),
        "one of {roots:?} is missing"
    );
    let mut files = super::files(&friend.disk)?;
    files.retain(|path, _| roots.iter().any(|root| path.starts_with(root)));
    Ok(files)
}
