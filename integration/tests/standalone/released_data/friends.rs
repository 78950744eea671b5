//! Tests a single server with an off-site copy, on the files that a release has written there and at its two friends.
//!
//! As in `node.rs`, the data was recorded in the past, at other paths and other addresses.

use std::path::PathBuf;
use std::time::UNIX_EPOCH;

use anyhow::{Context as _, ensure};
use ullage_admin_api::off_site::{GetOffSite, OffSite};
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::ullage;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::friend::Friend;
use ullage_integration::nodes::NODE_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::{faults, preview, settle};

use super::{content, node, releases};

pub const ARCHIVE: &str = "friends";
pub const BUCKET: &str = "photos";
/// An empty class that has no off-site copy.
pub const HOME_CLASS: &str = "SCRATCH";
/// Each friend's name, and the last byte of its address.
pub const FRIENDS: [(&str, u8); 2] = [("anna", 11), ("ben", 12)];

#[tokio::test(flavor = "multi_thread")]
async fn released_friends_restore_a_lost_server() -> anyhow::Result<()> {
    for release in releases_with_friends()? {
        let mut store = node::unpack_archive(&release, ARCHIVE)?;
        let mut friends = resume_friends(&store)?;
        destroy_and_restore(&mut store, &mut friends).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn off_site_copy_continues_after_finalizing() -> anyhow::Result<()> {
    for release in releases_with_friends()? {
        let mut store = node::unpack_archive(&release, ARCHIVE)?;
        let mut friends = resume_friends(&store)?;
        store.start().await?;
        wait_until_off_site(&store.admin(0)).await?;
        let mut ledger = node::finalize_and_write(&store).await?;
        wait_until_off_site(&store.admin(0)).await?;
        destroy_and_restore(&mut store, &mut friends).await?;
        settle::during(Fault::Restore, settle::deadline(), async || {
            ledger.check(&store.s3(0)).await
        })
        .await?;
    }
    Ok(())
}

/// Returns the keys and lengths of the recorded objects: an inline one, whole copies, and shards.
pub fn objects() -> impl Iterator<Item = (String, u64)> {
    let lengths = (9000..9012).chain([100, node::LARGE_BYTES]);
    lengths.map(|length| (format!("length-{length}"), length))
}

/// Waits until everything that has been written so far is off-site.
pub async fn wait_until_off_site(admin: &Admin) -> anyhow::Result<OffSite> {
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    settle::until(settle::deadline(), async || {
        let status = admin.call(&GetOffSite {}).await?;
        ensure!(
            status.safe_until_ms > Some(now_ms),
            "{status:#?}\n{:#?}",
            admin.findings()?
        );
        Ok(status)
    })
    .await
}

fn releases_with_friends() -> anyhow::Result<Vec<PathBuf>> {
    let mut found = releases()?;
    found.retain(|release| release.join(ARCHIVE).with_extension("tar.gz").exists());
    ensure!(!found.is_empty(), "none of the selected releases has friends");
    Ok(found)
}

fn resume_friends(store: &DiskStore) -> anyhow::Result<Vec<Friend>> {
    let address = format!("{}:{NODE_PORT}", store.nodes.ip(1));
    let resume = |(name, host): (&str, u8)| {
        let disk = store.nodes.directory().join(ARCHIVE).join(name);
        Friend::resume(
            name,
            store.nodes.ip(host),
            &disk,
            &["--cluster-address", &address],
        )
    };
    FRIENDS.into_iter().map(resume).collect()
}

/// Leaves only the secret file, restores the store from the friends, and reads the recorded objects before and after the acceptance.
async fn destroy_and_restore(store: &mut DiskStore, friends: &mut [Friend]) -> anyhow::Result<()> {
    store.lose_data(0)?;
    for disk in 0..node::DISKS {
        store.disk(0, disk).replace(Medium::Directory)?;
        faults::run(
            ullage(&[])?
                .args(["admin", "disk", "init", "--yes"])
                .arg(store.path(0, disk)),
        )?;
    }
    store.set_flag(0, "--restore-from", "off-site");
    store.machine(0).spawn()?;
    for friend in friends {
        friend.run(&[])?;
    }
    node::wait_for_complete_preview(store).await?;
    check_objects(store).await.context("in the preview")?;
    preview::accept(&store.admin(0)).await?;
    check_objects(store).await
}

async fn check_objects(store: &DiskStore) -> anyhow::Result<()> {
    let s3 = store.s3(0);
    settle::during(Fault::Restore, settle::deadline(), async || {
        for (key, length) in objects() {
            s3.check(BUCKET, &key, content(&key, length)).await?;
        }
        Ok(())
    })
    .await?;
    s3.get(BUCKET, "deleted").await?.expect(404).map(drop)
}
