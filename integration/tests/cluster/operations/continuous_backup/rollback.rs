//! The continuous backup of a store whose metadata returns to an older state.

use anyhow::ensure;
use ullage_integration::admin_json::Admin;
use ullage_integration::daemon::{output_within, ullage};
use ullage_integration::standalone::Standalone;
use ullage_integration::{layout, settle};

use super::place::{Place, wait_for_log, wait_until_backed_up};
use super::{inline, place_of, put_inline, restore_standalone, standalone};
use crate::damaged_metadata::{damage_record, key};
use crate::operations::fixture::{BUCKET, TIMEOUT};
use crate::operations::rollback::Snapshot;

#[tokio::test(flavor = "multi_thread")]
async fn backup_never_continues_with_a_rolled_back_history() -> anyhow::Result<()> {
    let mut store = standalone().await?;
    let place = place_of(&store)?;
    store.kill()?;
    let older = Snapshot::of(store.data())?;
    store.restart().await?;
    let running = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_for_log(&running, "full backup complete").await?;
    put_inline(&store.s3()?, "lost", 5).await?;
    wait_until_backed_up(async || store.metrics().await).await?;
    running.pause()?;
    store.kill()?;
    older.put_back(store.data())?;
    store.restart().await?;
    // The new history overtakes the stored one, in the same term.
    put_inline(&store.s3()?, "forked", 150).await?;
    running.resume()?;
    let restarted = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    for follower in [&running, &restarted] {
        wait_for_log(follower, "was rolled back").await?;
    }
    drop(restarted);
    let admin = Admin::for_standalone(&store)?;
    settle::until(TIMEOUT, async || {
        ensure!(admin.status()?.finding("backup_failing").is_some());
        Ok(())
    })
    .await?;
    assert_eq!(place.verify(&[])?["epoch"], 0);
    let before_acceptance = super::now()?.iso8601();

    store.kill()?;
    accept_loss(&mut store).await?;
    wait_until_backed_up(async || store.metrics().await).await?;
    assert_eq!(place.verify(&[])?["epoch"], 1);

    drop(running);
    let environment = vec![("ULLAGE_RESTORE_UNTIL".to_owned(), before_acceptance)];
    restore_standalone(&mut store, &Place { environment, ..place }).await?;
    store.s3()?.get(BUCKET, "forked-0").await?.expect(404)?;
    store.s3()?.check(BUCKET, "lost-4", inline("lost-4")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_restores_the_writes_that_a_flipped_bit_in_the_log_has_lost() -> anyhow::Result<()> {
    let mut store = standalone().await?;
    let place = place_of(&store)?;
    let running = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_for_log(&running, "full backup complete").await?;
    put_inline(&store.s3()?, &key(1), 1).await?;
    put_inline(&store.s3()?, "lost", 5).await?;
    wait_until_backed_up(async || store.metrics().await).await?;
    store.kill()?;
    let metad = layout::metad(store.data());
    damage_record(&metad.join("raft-log"), "log", 1)?;
    store.spawn()?;
    ensure!(!store.wait_exit(TIMEOUT).await?.success());
    assert_eq!(place.verify(&[])?["epoch"], 0);

    let before_acceptance = super::now()?.iso8601();
    // The state may have been flushed beyond the damaged entry, and then nothing would be lost.
    std::fs::remove_dir_all(metad.join("state"))?;
    accept_loss(&mut store).await?;
    store.s3()?.get(BUCKET, "lost-4").await?.expect(404)?;
    wait_until_backed_up(async || store.metrics().await).await?;
    assert_eq!(place.verify(&[])?["epoch"], 1);

    drop(running);
    let environment = vec![("ULLAGE_RESTORE_UNTIL".to_owned(), before_acceptance)];
    restore_standalone(&mut store, &Place { environment, ..place }).await?;
    store.s3()?.check(BUCKET, "lost-4", inline("lost-4")).await
}

async fn accept_loss(store: &mut Standalone) -> anyhow::Result<()> {
    let mut command = ullage(&[])?;
    command
        .args(["standalone", "--accept-loss", "--data"])
        .arg(store.data());
    let output = output_within(&mut command, TIMEOUT)?;
    ensure!(output.status.success(), "{output:?}");
    store.restart().await
}
