//! By default, an external backup is encrypted under the store's own secrets, although the job has only the root keys.

use std::fs;

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::retry::Fault;
use ullage_integration::single_server::SingleServer;
use ullage_integration::standalone::Standalone;
use ullage_integration::{layout, preview, settle};
use ullage_metad::backup::Reader;
use ullage_node::backups::catalog::ChainFile;

use super::place::{Place, wait_for_log, wait_until_backed_up};
use super::{files_that_name_the_bucket, inline, place_of, put_inline, restore_standalone, standalone};
use crate::operations::fixture::{BUCKET, TIMEOUT};

const NEW_SECRET: &str = "00112233445566778899aabbccddeeff00112233445566778899aabbccddeeff";

#[tokio::test(flavor = "multi_thread")]
async fn backup_reveals_no_name_and_the_kek_restores_it_without_the_cluster_secret() -> anyhow::Result<()> {
    let mut server = SingleServer::start(&[]).await?;
    server.s3().create_bucket(BUCKET).await?;
    put_inline(&server.s3(), "diagnosis", 1).await?;
    let mut place = Place::new(server.secret_file().to_owned())?;
    server.admin().run(&["backup", &place.location])?;
    let file = fs::read(place.full_backups()?.remove(0))?;
    let text = String::from_utf8_lossy(&file);
    ensure!(
        !text.contains("diagnosis") && !text.contains(BUCKET),
        "the backup has plain names"
    );

    // The root keys verify it through the gateway, and the secret file does so without one.
    server.admin().run(&["backup", "verify", &place.location])?;
    let mut verify = ullage(&[])?;
    verify.args(["admin", "--endpoint", &server.address().to_string(), "--data"]);
    verify
        .arg(server.data())
        .args(["backup", "verify", &place.location]);
    let output = output_within(&mut verify, TIMEOUT)?;
    ensure!(output.status.success(), "{output:?}");
    place.verify(&[])?;
    place.kek_file = None;
    place.expect_rejection(&[], "secret file")?;

    let secrets = fs::read_to_string(server.secret_file())?;
    let lost = secrets
        .lines()
        .find_map(|line| line.strip_prefix("cluster_secret = "));
    let secrets = secrets.replace(lost.context("no cluster secret")?, NEW_SECRET);
    fs::write(server.secret_file(), secrets)?;
    let source = format!("--restore-from={}", place.location);
    server.replace_at_new_address(&[&source, "--restore-after-rotation"])?;
    preview::accept(&server.admin()).await?;
    settle::during(Fault::Restore, TIMEOUT, async || {
        let keys = server.s3().list_keys(BUCKET, "").await?;
        ensure!(keys == ["diagnosis-0"], "{keys:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread")]
async fn continuous_backup_follows_a_rotation_of_the_kek() -> anyhow::Result<()> {
    let mut store = standalone().await?;
    let mut place = place_of(&store)?;
    let mut follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_for_log(&follower, "full backup complete").await?;
    let kek_file = layout::kek(store.data());
    let old_file = place.directory.path().join("old.kek");
    fs::copy(&kek_file, &old_file)?;

    store.stop().await?;
    fs::write(
        &kek_file,
        format!("{}{NEW_SECRET}\n", fs::read_to_string(&old_file)?),
    )?;
    store.restart().await?;
    Admin::for_standalone(&store)?.run(&["kek", "rotate"])?;
    put_inline(&store.s3()?, "rotated", 1).await?;
    wait_for_second_full_backup(&store, &place).await?;
    put_inline(&store.s3()?, "last", 1).await?;
    wait_until_backed_up(async || store.metrics().await).await?;
    follower.stop().await?;
    assert_eq!(files_that_name_the_bucket(&place)?, 0);
    place.kek_file = Some(old_file);
    place.expect_rejection(&[], "neither was found")?;

    fs::write(&kek_file, NEW_SECRET)?;
    restore_standalone(&mut store, &place).await?;
    store.s3()?.check(BUCKET, "last-0", inline("last-0")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn unencrypted_backup_of_an_earlier_release_restores_and_is_superseded() -> anyhow::Result<()> {
    let mut store = standalone().await?;
    let place = place_of(&store)?;
    put_inline(&store.s3()?, "early", 1).await?;
    let store_plain_backup = |store: &Standalone| {
        let backup = Admin::for_standalone(store)?.plain_backup()?;
        let name = ChainFile::full(Reader::open(&backup[..])?.header())?;
        let path = format!("{}/{name}", place.location);
        fs::write(&path, backup)?;
        anyhow::Ok(path)
    };
    let first = store_plain_backup(&store)?;
    place.expect_rejection(&[], "not encrypted")?;
    restore_standalone(&mut store, &place).await?;
    store.s3()?.check(BUCKET, "early-0", inline("early-0")).await?;
    fs::remove_file(first)?;

    store_plain_backup(&store)?;
    let _follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    put_inline(&store.s3()?, "late", 1).await?;
    wait_for_second_full_backup(&store, &place).await?;
    assert_eq!(files_that_name_the_bucket(&place)?, 1);
    place.verify(&[]).map(drop)
}

async fn wait_for_second_full_backup(store: &Standalone, place: &Place) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        let files = place.full_backups()?;
        ensure!(files.len() == 2, "{files:?}");
        Ok(())
    })
    .await?;
    wait_until_backed_up(async || store.metrics().await).await
}
