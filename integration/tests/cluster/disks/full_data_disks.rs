//! The data disks fill up. That must cost neither the metadata's protection nor another account's deleted data.

use crate::health::advice;
use crate::recovery::bucket::mark_time;
use anyhow::{Context as _, ensure};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

const MIB: u64 = 1 << 20;
const FULL: &str = "data_disks_full";
/// An object of this size exists only in the metadata.
const INLINE_BYTES: u64 = 4000;

#[tokio::test(flavor = "multi_thread")]
async fn small_writes_are_refused_while_the_mirror_and_the_backup_are_current() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::Ext4 { mib: 200 }; 2])? else {
        return Ok(());
    };
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 1).await?;
    s3.create_bucket("large").await?;
    // The backup's reserve grows with the small objects, by up to 20 MiB, and deleting this must leave space for a lease too.
    // The empty store has only about 45 MiB.
    let large = Content::new(1, "large", 28 * MIB);
    s3.put("large", "large", Body::Content(large)).await?;
    ledger.fill(&s3, MIB, store.raw_bytes()?).await?;

    // The space that the chunks have left is too small for one of them.
    let stored = ledger.fill(&s3, INLINE_BYTES, 8 * MIB).await?;
    println!(
        "{} small objects were stored on the full disks",
        stored / INLINE_BYTES
    );
    let advice = store.wait_for_finding(0, FULL).await?.next_step;
    ensure!(advice.contains("Delete large objects"), "{advice}");
    let disks = advice::run(&store.admin(0), Code::DataDisksFull, commands::DISKS, &[]).await?;
    ensure!(disks.contains(&*store.path(0, 0).to_string_lossy()), "{disks}");
    wait_for_backup(&store.admin(0))?;
    for code in ["metadata_mirror_degraded", "device_below_keep_free"] {
        ensure!(
            store.admin(0).status()?.finding(code).is_none(),
            "{code} is reported"
        );
    }
    ensure!(
        !store.log(0)?.contains("mirror has failed"),
        "a mirror was dropped"
    );

    s3.delete("large", "large").await?;
    store.wait_for_no_finding(0, FULL).await?;
    ledger.put(&s3, INLINE_BYTES).await?;
    store.lose_data(0)?;
    store.start().await?;
    ledger.check(&s3.retrying(Fault::Kill)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn mirror_leaves_a_full_disk_and_writes_continue() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan_in_memory(1, &[Medium::Ext4 { mib: 256 }; 3])? else {
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    let mirrors = || -> anyhow::Result<Vec<String>> {
        let disks: Vec<serde_json::Value> = store.admin(0).get("/v1/disks")?;
        let mirrors = disks.iter().filter(|disk| disk["metadata_mirror"] == true);
        Ok(mirrors
            .filter_map(|disk| Some(disk["path"].as_str()?.to_owned()))
            .collect())
    };
    let full = settle::until(settle::deadline(), async || {
        mirrors()?.pop().context("no disk has a mirror")
    })
    .await?;
    let filler = tempfile::tempfile_in(&full)?;
    let free = rustix::fs::statvfs(full.as_str())?;
    let bytes = free.f_bavail * free.f_frsize - 64 * MIB;
    rustix::fs::fallocate(&filler, rustix::fs::FallocateFlags::empty(), 0, bytes)?;
    settle::until(settle::deadline(), async || {
        let found = mirrors()?;
        ensure!(!found.is_empty() && !found.contains(&full), "{found:?}");
        Ok(())
    })
    .await?;
    ledger.put(&store.s3(0), INLINE_BYTES).await?;
    ensure!(
        !store.log(0)?.contains("mirror has failed"),
        "a mirror was dropped"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_for_disks_that_are_too_small_is_not_to_delete_objects() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Ext4 { mib: 64 }; 2])? else {
        return Ok(());
    };
    store.start_machine(0).await?;
    let advice = store.wait_for_finding(0, FULL).await?.next_step;
    ensure!(advice.contains("at least 200 MiB"), "{advice}");
    for finding in store.admin(0).findings()? {
        ensure!(!finding.next_step.contains("objects"), "{finding:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn account_that_overwrites_most_loses_its_retained_data_first() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Ext4 { mib: 256 }; 2])? else {
        return Ok(());
    };
    store.start().await?;
    let admin = store.admin(0);
    let create_account = |name: &str| {
        let credentials = Credentials {
            access_key: format!("{}KEY", name.to_uppercase()),
            secret_key: format!("the secret of {name}"),
        };
        let keys = [
            "--access-key",
            &credentials.access_key,
            "--secret-key",
            &credentials.secret_key,
        ];
        admin.run(&[&["account", "create", name][..], &keys].concat())?;
        anyhow::Ok(S3::new(store.s3(0).address(), credentials))
    };
    let (quiet, busy) = (create_account("quiet")?, create_account("busy")?);
    admin.run(&["account", "quota", "busy", "--bytes", "20MiB"])?;

    // Both the first account, which has no totals of its own, and a later one delete an object.
    let deleted = Content::new(1, "deleted", MIB);
    let victims = [(store.s3(0), BUCKET), (quiet, "quiet")];
    for (s3, bucket) in &victims {
        s3.create_bucket(bucket).await?;
        s3.put(bucket, "key", Body::Content(deleted)).await?;
    }
    let time = mark_time(&admin).await?;
    for (s3, bucket) in &victims {
        s3.delete(bucket, "key").await?;
    }

    let busy = busy.retrying(Fault::FullDisk);
    busy.create_bucket("busy").await?;
    for round in 0..seed::ci_or_all(20, 60) {
        let content = Content::new(round, "key", 9 * MIB);
        match round % 2 {
            0 => busy.put("busy", "key", Body::Content(content)).await?,
            _ => busy.put_multipart("busy", "key", content, 5 * MIB).await?,
        };
    }
    store.wait_for_finding(0, "deleted_data_erased_early").await?;

    for (s3, bucket) in &victims {
        admin.run(&["bucket", "recover", bucket, "--at", &time])?;
        s3.check(bucket, "key", deleted).await?;
    }
    Ok(())
}
