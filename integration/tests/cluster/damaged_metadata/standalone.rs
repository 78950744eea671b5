//! A store with one replica stops, keeps the evidence, and continues only when the operator accepts the loss.

use super::{BUCKET, copy, damage_inline_object, damage_record, files, key, put_back, read, write};
use anyhow::{Context as _, ensure};
use std::fs;
use std::path::Path;
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::process::visit_files;
use ullage_integration::retry::Fault;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, settle};

async fn store_with(objects: u32) -> anyhow::Result<Standalone> {
    let store = Standalone::start(Options::single()).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    write(&store.s3()?, 0..objects).await?;
    Ok(store)
}

/// Starts the store, which must exit with an error that names `path` and a way to recover.
async fn ensure_stops(store: &mut Standalone, path: &Path) -> anyhow::Result<()> {
    let earlier = store.log()?.len();
    store.spawn()?;
    let status = store.wait_exit(ready_deadline()).await?;
    let log = store.log()?.split_off(earlier);
    ensure!(
        !status.success() && log.contains(&*path.to_string_lossy()) && log.contains("--restore-from"),
        "{status}: {log}"
    );
    Ok(())
}

async fn accept_loss(store: &mut Standalone, expected: &str) -> anyhow::Result<()> {
    let mut command = ullage(&[])?;
    command
        .args(["standalone", "--accept-loss", "--data"])
        .arg(store.data());
    let output = output_within(&mut command, ready_deadline())?;
    ensure!(
        output.status.success() && String::from_utf8_lossy(&output.stdout).contains(expected),
        "{output:?}"
    );
    store.restart().await
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_bit_in_the_log_stops_the_store_until_the_loss_is_accepted() -> anyhow::Result<()> {
    let mut store = store_with(100).await?;
    store.kill()?;
    let metad = layout::metad(store.data());
    let file = damage_record(&metad.join("raft-log"), "log", 50)?;
    let evidence = fs::read(&file)?;
    ensure_stops(&mut store, &file).await?;
    ensure_stops(&mut store, &file).await?;

    // On a slow machine the first scrub has flushed the state beyond the damaged entry, and nothing would be lost.
    fs::remove_dir_all(metad.join("state"))?;
    accept_loss(&mut store, "are lost").await?;
    ensure!(fs::read(metad.join("before-recovery").join(file.strip_prefix(&metad)?))? == evidence);
    let admin = Admin::for_standalone(&store)?;
    settle::until(settle::deadline(), async || {
        admin
            .status()?
            .finding("copies_quarantined")
            .map(drop)
            .context("no copy is quarantined")
    })
    .await?;
    ensure!(
        admin.local_fat(&admin.vendors()?[0].vendor)?.len() == 99,
        "copies were erased"
    );
    let s3 = store.s3()?;
    read(&s3, 0..50).await?;
    write(&s3.retrying(Fault::Restore), 100..103).await?;
    read(&s3, 100..103).await
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_tail_starts_without_help_but_a_truncated_log_does_not() -> anyhow::Result<()> {
    let mut store = store_with(5).await?;
    let metad = layout::metad(store.data());
    let newest = || {
        files(&metad.join("raft-log"), "log")
            .pop()
            .context("no write-ahead file")
    };
    // An incomplete header, and a record with a wrong checksum.
    for tail in [&[1, 2, 3][..], &[1, 2, 3, 4, 2, 0, 1, 9, 9]] {
        store.kill()?;
        let torn = [&fs::read(newest()?)?, tail].concat();
        fs::write(newest()?, &torn)?;
        store.restart().await?;
        read(&store.s3()?, 0..5).await?;
        let kept = files(&metad.join("torn-log"), "log")
            .pop()
            .context("the tail was not kept")?;
        ensure!(fs::read(kept)? == torn);
    }
    let file = newest()?;
    let length = file.metadata()?.len();
    write(&store.s3()?, 5..6).await?;
    store.kill()?;
    fs::File::options().write(true).open(&file)?.set_len(length)?;
    ensure_stops(&mut store, &file).await
}

#[tokio::test(flavor = "multi_thread")]
async fn older_or_missing_metadata_directory_is_refused() -> anyhow::Result<()> {
    let mut store = store_with(3).await?;
    let metad = layout::metad(store.data());
    let [older, newer] = ["older", "newer"].map(|name| store.data().with_extension(name));
    store.stop().await?;
    copy(&metad, &older)?;
    store.restart().await?;
    write(&store.s3()?, 3..4).await?;
    store.kill()?;

    fs::rename(&metad, &newer)?;
    ensure_stops(&mut store, &metad).await?;
    fs::create_dir(&metad)?;
    ensure_stops(&mut store, &metad).await?;
    put_back(&older, &metad)?;
    ensure_stops(&mut store, &metad.join("raft-log")).await?;
    put_back(&newer, &metad)?;
    store.restart().await?;
    read(&store.s3()?, 0..4).await?;

    // A recovery gives the replica a new ID.
    store.stop().await?;
    copy(&metad, &older)?;
    accept_loss(&mut store, "log is complete").await?;
    store.kill()?;
    put_back(&older, &metad)?;
    ensure_stops(&mut store, &metad).await
}

#[tokio::test(flavor = "multi_thread")]
async fn damaged_state_is_found_without_requests_and_rebuilt_from_the_log() -> anyhow::Result<()> {
    for damage in [damage_inline_object, |metad: &Path| {
        damage_record(&metad.join("state"), "sst", 10)
    }] {
        let mut store = store_with(20).await?;
        store.s3()?.delete(BUCKET, &key(19)).await?;
        store.stop().await?;
        let file = damage(&layout::metad(store.data()))?;
        // RocksDB does not name a blob file in its error.
        let directory = file
            .parent()
            .filter(|_| file.extension().is_some_and(|kind| kind == "blob"));
        ensure_stops(&mut store, directory.unwrap_or(&file)).await?;
        accept_loss(&mut store, "log is complete").await?;
        store.s3()?.get(BUCKET, &key(19)).await?.expect(404)?;
        read(&store.s3()?, 0..19).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_to_small_files_is_recovered_without_loss() -> anyhow::Result<()> {
    let mut store = store_with(0).await?;
    let metad = layout::metad(store.data());
    let mut s3 = store.s3()?;
    for (number, (name, offset)) in (0..).zip([
        ("state/pointer", 6),
        ("ullage-metad", 50),
        ("raft-log/CURRENT", 12),
    ]) {
        write(&s3, number..number + 1).await?;
        store.kill()?;
        let file = metad.join(name);
        ullage_integration::faults::flip_bit(&file, offset, 1)?;
        ensure_stops(&mut store, file.parent().context("no parent")?).await?;
        accept_loss(&mut store, "log is complete").await?;
        read(&store.s3()?, 0..number + 1).await?;
        s3 = store.s3()?.retrying(Fault::Restore);
        fs::remove_dir_all(metad.join("before-recovery"))?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_record_type_stops_the_store_instead_of_hanging_it() -> anyhow::Result<()> {
    /// The header of an empty record with a type of recycled files.
    const HEADER: [u8; 7] = [1, 2, 3, 4, 0, 0, 5];
    let mut store = store_with(0).await?;
    let metad = layout::metad(store.data());
    let mut s3 = store.s3()?;
    for (number, (database, kind)) in (0..).zip([
        ("state/db-1", "MANIFEST-"),
        ("raft-log", ".log"),
        ("raft-log", "MANIFEST-"),
    ]) {
        write(&s3, number..number + 1).await?;
        store.kill()?;
        let mut found = Vec::new();
        visit_files(&metad.join(database), &mut |path| found.push(path.to_owned()));
        found.retain(|path| path.to_string_lossy().contains(kind));
        let file = found.into_iter().max().context(kind)?;
        let mut damaged = fs::read(&file)?;
        damaged.resize(damaged.len().next_multiple_of(32 * 1024), 0);
        damaged.extend(HEADER);
        fs::write(&file, &damaged)?;
        ensure_stops(&mut store, &file).await?;
        accept_loss(&mut store, "log is complete").await?;
        read(&store.s3()?, 0..number + 1).await?;
        s3 = store.s3()?.retrying(Fault::Restore);
        let kept = metad.join("before-recovery");
        ensure!(fs::read(kept.join(file.strip_prefix(&metad)?))? == damaged);
        fs::remove_dir_all(kept)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_settings_file_is_named_and_can_be_written_again() -> anyhow::Result<()> {
    let mut store = store_with(1).await?;
    store.stop().await?;
    let file = store.data().join("store.toml");
    let settings = fs::read_to_string(&file)?;
    fs::remove_file(&file)?;
    store.spawn()?;
    ensure!(!store.wait_exit(ready_deadline()).await?.success());
    let log = store.log()?;
    ensure!(log.contains(&format!("{} is missing", file.display())), "{log}");
    for line in settings.lines() {
        let (name, _) = line.split_once(" = ").context("not a setting")?;
        ensure!(log.contains(&format!("`{name} = ")), "{log}");
    }
    fs::write(&file, settings)?;
    store.restart().await?;
    read(&store.s3()?, 0..1).await
}
