//! Another program fills the disk of `--data`, and takes all space that the node frees.

use anyhow::ensure;
use std::fs::File;
use std::io::Write as _;
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::settle;

const OTHER: &str = "other";
const FINDING: &str = "metadata_disk_full";
const FILL_INTERVAL: Duration = Duration::from_millis(20);

#[tokio::test(flavor = "multi_thread")]
async fn serves_reads_and_deletes_until_space_returns() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Ext4 { mib: 512 }; 2])? else {
        return Ok(());
    };
    store.data(0).replace(Medium::Ext4 { mib: 256 })?;
    let mut command = store.machine(0).command()?;
    command.env("ULLAGE_LOG", "info");
    store.machine(0).daemon.spawn(command)?;
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 1).await?;
    ledger.put(&s3, 100).await?;
    ledger.put(&s3, 100_000).await?;
    s3.create_bucket(OTHER).await?;
    for key in ["first", "second"] {
        s3.put(OTHER, key, Body::Bytes(b"small")).await?;
    }

    let filler = keep_full(store.data(0).path())?;
    // The first scrub flushes the state. On a slow machine, it has done so already.
    settle::until(ready_deadline(), async || {
        let log = store.log(0)?;
        ensure!(
            log.contains("scrub found no damage") || log.contains("cannot scrub"),
            "no scrub has run"
        );
        Ok(())
    })
    .await?;
    check_while_full(&store, &mut ledger, "first").await?;

    store.kill(0)?;
    store.start_machine(0).await?;
    check_while_full(&store, &mut ledger, "second").await?;
    store.stop(0).await?;
    store.start_machine(0).await?;

    drop(filler);
    settle::during(Fault::FullDisk, settle::deadline(), async || {
        ledger.put(&s3, 100_000).await
    })
    .await?;
    store.wait_for_no_finding(0, FINDING).await?;
    store.admin(0).wait_until_healthy(settle::deadline()).await?;
    store.kill(0)?;
    store.start().await?;
    let s3 = s3.retrying(Fault::Kill);
    ledger.check(&s3).await?;
    ensure!(
        s3.list_keys(OTHER, "").await?.is_empty(),
        "a deleted object is back"
    );
    ensure!(
        !store.log(0)?.contains("rebuilding the metadata"),
        "the log has lost entries"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn full_node_of_a_cluster_starts_and_votes() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(3, &[Medium::Ext4 { mib: 512 }])? else {
        return Ok(());
    };
    store.data(0).replace(Medium::Ext4 { mib: 256 })?;
    store.start().await?;
    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 1).await?;
    ledger.put(&s3, 100_000).await?;
    let marker = store.machine(0).data.join("metad/ullage-metad");
    settle::until(ready_deadline(), async || {
        let members = store.admin(0).members()?.members;
        ensure!(members.iter().filter(|it| it.voter).count() == 3, "{members:?}");
        ensure!(
            !std::fs::read_to_string(&marker)?.contains("format 1\n"),
            "the format level is not recorded"
        );
        Ok(())
    })
    .await?;
    store.kill(0)?;

    let filler = keep_full(store.data(0).path())?;
    store.start_machine(0).await?;
    settle::during(Fault::FullDisk, ready_deadline(), async || {
        ledger.put(&s3, 100).await
    })
    .await?;
    store.kill(1)?;
    settle::during(Fault::Kill, ready_deadline(), async || ledger.check(&s3).await).await?;
    drop(filler);
    settle::during(Fault::FullDisk, ready_deadline(), async || {
        ledger.put(&s3, 100).await
    })
    .await?;
    ledger.check(&s3.retrying(Fault::FullDisk)).await
}

async fn check_while_full(store: &DiskStore, ledger: &mut Ledger, deleted: &str) -> anyhow::Result<()> {
    let s3 = store.s3(0);
    settle::during(Fault::FullDisk, ready_deadline(), async || {
        s3.delete(OTHER, deleted).await?;
        ensure!(
            store.admin(0).status()?.finding(FINDING).is_some(),
            "{FINDING} is not reported"
        );
        s3.send(&Request::object("PUT", OTHER, deleted), Body::Bytes(b"new"))
            .await?
            .expect(507)?;
        ledger.check(&s3).await
    })
    .await
}

/// Keeps the file system of `directory` full until the result is dropped.
fn keep_full(directory: &Path) -> anyhow::Result<mpsc::Sender<()>> {
    let fill = |mut file: &File| {
        for bytes in [1 << 18, 512] {
            while file.write_all(&vec![0; bytes]).is_ok() {}
        }
    };
    let file = tempfile::tempfile_in(directory)?;
    fill(&file);
    let (sender, stop) = mpsc::channel();
    std::thread::spawn(move || {
        while stop.recv_timeout(FILL_INTERVAL) == Err(RecvTimeoutError::Timeout) {
            fill(&file);
        }
    });
    Ok(sender)
}
