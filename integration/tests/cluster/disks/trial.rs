//! A trial store keeps its metadata and all its disks on one small file system.

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::content::Content;
use ullage_integration::disks::{DiskStore, Medium};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{seed, settle};
use ullage_model::limits::{CHUNK_BYTES_DEFAULT, FRAME_BYTES};

const MIB: u64 = 1 << 20;
const BUCKET: &str = "trial";
const SMALL: Medium = Medium::Ext4 { mib: 256 };
const ANNOUNCED_BYTES_MIN: u64 = 32 * MIB;

#[tokio::test(flavor = "multi_thread")]
async fn node_with_one_disk_stores_and_overwrites_what_it_announces() -> anyhow::Result<()> {
    fill_node(1).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_with_several_disks_stores_and_overwrites_what_it_announces() -> anyhow::Result<()> {
    for disks in [4, 2].into_iter().take(seed::ci_or_all(1, 2)) {
        fill_node(disks).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_stores_and_overwrites_what_it_announces() -> anyhow::Result<()> {
    let Some(mount) = DiskStore::plan(1, &[SMALL])? else {
        return Ok(());
    };
    let options = Options::default().at(&mount.path(0, 0).join("data"));
    let store = Standalone::start(options).await?;
    let admin = Admin::for_standalone(&store)?;
    admin.wait_until_healthy(settle::deadline()).await?;
    let announced = admin.health()?["usable_bytes"]
        .as_u64()
        .context("usable_bytes is missing")?;
    write_and_overwrite(&store.s3()?, &admin, announced).await
}

async fn fill_node(disks: usize) -> anyhow::Result<()> {
    // The test's only mount holds everything.
    let Some(mut store) = DiskStore::plan(1, &[SMALL])? else {
        return Ok(());
    };
    let root = store.path(0, 0);
    store.machine(0).data = root.join("data");
    store.remove_flag(0, "--disk");
    for disk in 0..disks {
        let path = root.join(format!("disk{disk}"));
        std::fs::create_dir(&path)?;
        store
            .machine(0)
            .arguments
            .push(format!("--disk={}", path.display()));
    }
    store.start_machine(0).await?;
    store.wait_for_disks(disks).await?;
    let admin = store.admin(0);
    let announced = settle::until(settle::deadline(), async || {
        let status = admin.health()?;
        ensure!(
            status["healthy"] == true && status["protection"]["checking"] == false,
            "{status}"
        );
        status["protection"]["usable_bytes"]
            .as_u64()
            .context("usable_bytes is missing")
    })
    .await?;
    write_and_overwrite(&store.s3(0), &admin, announced).await?;

    // This chunk is larger than a segment here, and an odd number of frames gives its record a length like that of a summary.
    for key in 1..CHUNK_BYTES_DEFAULT / MIB {
        store.s3(0).delete(BUCKET, &key.to_string()).await?;
    }
    let chunk = Body::Content(Content::new(0, "0", CHUNK_BYTES_DEFAULT - FRAME_BYTES));
    store
        .s3(0)
        .retrying(Fault::FullDisk)
        .put(BUCKET, "0", chunk)
        .await?;
    store.stop(0).await?;
    store.start_machine(0).await?;
    store.wait_for_disks(disks).await?;
    let log = store.log(0)?;
    ensure!(!log.contains("replay found damaged bytes"), "{log}");
    Ok(())
}

async fn write_and_overwrite(s3: &S3, admin: &Admin, announced: u64) -> anyhow::Result<()> {
    println!("{} MiB are announced", announced / MIB);
    ensure!(
        announced >= ANNOUNCED_BYTES_MIN,
        "only {announced} bytes are announced"
    );
    // A full store responds with 503 while it erases the overwritten data. A 507 is not retried.
    let s3 = s3.retrying(Fault::FullDisk);
    s3.create_bucket(BUCKET).await?;
    let keys = Vec::from_iter((0..announced / MIB).map(|number| number.to_string()));
    let rounds = seed::ci_or_all(3, 8);
    for round in 0..rounds {
        for key in &keys {
            let written = s3
                .put(BUCKET, key, Body::Content(Content::new(round, key, MIB)))
                .await;
            written.with_context(|| format!("write {key} in round {round}: {:?}", admin.vendors()))?;
        }
        let status = admin.status()?;
        ensure!(
            status.finding("class_unwritable").is_none(),
            "{:?}",
            status.findings
        );
    }
    for key in &keys {
        s3.check(BUCKET, key, Content::new(rounds - 1, key, MIB)).await?;
    }
    let status = admin.status()?;
    ensure!(status.healthy, "{:?}", status.findings);
    Ok(())
}
