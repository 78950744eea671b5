//! `ullage admin backup --follow`, and restoring what it has stored.

mod encryption;
mod place;
mod relay;
mod rollback;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant, SystemTime};

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Plan};
use ullage_integration::content::Content;
use ullage_integration::daemon::Daemon;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::{layout, metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use super::fixture::{BUCKET, Fixture, TIMEOUT, json, metric, plan};
use super::restore::wait_for_findings;
use crate::backup::{accept_complete_preview, start_and_accept};
use crate::health::advice;
use place::{LAG, Place, now, wait_for_log, wait_until_backed_up};
use relay::Relay;

/// The log holds about 25 of the objects of [`put_inline`].
const SHORT_LOG: &str = "raft.keep_log_bytes = 110000\nraft.snapshot_after_bytes = 16384";

#[tokio::test(flavor = "multi_thread")]
async fn every_object_survives_the_loss_of_all_metadata_nodes() -> anyhow::Result<()> {
    let mut store = Fixture::start(
        "backup_drill",
        Plan {
            metads: 3,
            ..two_vendors("")
        },
    )
    .await?;
    store.store(seed::ci_or_all(10, 46)).await?;
    let mut place = Place::new(store.cluster.kek())?;
    place.use_new_key("key")?;
    let mut follower = follow(&store, &place, &[])?;
    backed_up(&store).await?;
    store.store(seed::ci_or_all(10, 40)).await?;

    follower.kill()?;
    store.store(seed::ci_or_all(10, 40)).await?;
    let _follower = follow(&store, &place, &[])?;
    backed_up(&store).await?;
    let leader = store.cluster.wait_for_leader(0).await?;
    store.cluster.metads[leader].kill()?;
    store.store_during(Fault::Kill, seed::ci_or_all(10, 44)).await?;
    let written = Instant::now();
    backed_up(&store).await?;
    let lag = written.elapsed();
    ensure!(
        lag < Duration::from_secs(10),
        "the backup took {lag:?} to catch up"
    );
    assert_eq!(place.full_backups()?.len(), 1);

    restore(&mut store, &place).await?;
    store.read_all_during(Fault::Restore).await?;
    // The follower stores nothing of the preview, and moves on to the new incarnation without a restart.
    store.store_during(Fault::Restore, 1).await?;
    backed_up(&store).await?;
    assert_eq!(place.full_backups()?.len(), 2);
    assert_eq!(place.verify(&[])?["epoch"], 2);
    assert_eq!(files_that_name_the_bucket(&place)?, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn restore_until_returns_to_an_earlier_state_and_abandons_the_rest() -> anyhow::Result<()> {
    let mut store = Fixture::start("backup_until", two_vendors("")).await?;
    let place = Place::new(store.cluster.kek())?;
    let mut follower = follow(&store, &place, &[])?;
    backed_up(&store).await?;
    // The follower is down, so the chosen time is in the middle of a segment that is stored later.
    follower.stop().await?;
    store.store(2).await?;
    put_inline(&store.s3, "deleted", 1).await?;
    // The log is dated to the second, and to the disadvantage of the latest writes.
    tokio::time::sleep(Duration::from_secs(4)).await;
    let until = now()?.iso8601();
    store.s3.delete(BUCKET, "deleted-0").await?;
    put_inline(&store.s3, "abandoned", 1).await?;
    let _follower = follow(&store, &place, &[])?;
    backed_up(&store).await?;
    let (abandoned, before_restore) = (place.verify(&[])?, now()?.iso8601());
    place.expect_rejection(&["--until", "yesterday"], "the earliest time")?;
    place.expect_rejection(&["--until", "2999-01-01 12:00"], "in the future")?;

    let setting = format!("\nrestore_until = {until}\npeers = ");
    store.cluster.metads[0].edit_settings("\npeers = ", &setting)?;
    restore(&mut store, &place).await?;
    store.store_during(Fault::Restore, 1).await?;
    backed_up(&store).await?;
    store.cluster.metads[0].edit_settings(&setting, "\npeers = ")?;
    restore(&mut store, &place).await?;
    store.read_all_during(Fault::Restore).await?;
    store.s3.check(BUCKET, "deleted-0", inline("deleted-0")).await?;
    store.s3.get(BUCKET, "abandoned-0").await?.expect(404)?;
    assert_eq!(
        place.verify(&["--until", &before_restore])?["backup"],
        abandoned["backup"]
    );

    // Without a full backup of the new timeline, the abandoned one must not be restored silently.
    backed_up(&store).await?;
    store.cluster.kill_all()?;
    place.full_backups()?[1..].iter().try_for_each(fs::remove_file)?;
    place
        .expect_rejection(&[], "the cluster was restored at")
        .map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn torn_damaged_and_missing_segments_are_named() -> anyhow::Result<()> {
    let mut store = standalone().await?;
    let mut place = place_of(&store)?;
    for has_own_key in [false, true] {
        if has_own_key {
            place.use_new_key("key")?;
            place.expect_rejection(&[], "neither was found")?;
        }
        let mut follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
        wait_for_log(&follower, "full backup complete").await?;
        for prefix in ["first", "second"] {
            put_inline(&store.s3()?, prefix, 20).await?;
            wait_until_backed_up(async || store.metrics().await).await?;
        }
        follower.stop().await?;
        let segments = place.segments()?;
        let [victim, next] = segments.last_chunk().context("too few segments")?;
        let bytes = fs::read(victim)?;
        let mut flipped = bytes.clone();
        flipped[bytes.len() / 2] ^= 1;
        for content in [&flipped, &bytes[..bytes.len() - 1], &[], &fs::read(next)?] {
            fs::write(victim, content)?;
            verify_advice(&place, &place.expect_rejection(&[], name(victim)?)?)?;
        }
        fs::remove_file(victim)?;
        let message = place.expect_rejection(&[], "are missing")?;
        ensure!(message.contains(name(next)?), "{message}");
        verify_advice(&place, &message)?;
        fs::write(victim, bytes)?;
        ensure!(place.verify(&[])?["segments"].as_u64() >= Some(2));
    }
    expect_key_is_required(&store, &mut place).await?;
    let last = place.segments()?.pop().context("no segment")?;
    fs::write(&last, &fs::read(&last)?[..100])?;
    let failure = restore_standalone(&mut store, &place)
        .await
        .err()
        .context("a torn segment was restored")?;
    ensure!(format!("{failure:#}").contains(name(&last)?), "{failure:#}");
    place.use_new_key("other-key")?;
    place.expect_rejection(&[], "another key")?;
    place.key_file = None;
    place.kek_file = None;
    place.expect_rejection(&[], "is encrypted").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn log_is_stored_during_a_slow_full_backup_and_a_gap_starts_another() -> anyhow::Result<()> {
    let mut store = Fixture::start("backup_gap", two_vendors(SHORT_LOG)).await?;
    let (target, relay, place) = place_in_bucket(store.cluster.kek()).await?;
    relay.faults.stalls_full_backups.store(true, SeqCst);
    relay.faults.rejects_deletes.store(true, SeqCst);
    let follower = follow(&store, &place, &["--keep", "1"])?;
    wait_for_log(&follower, "following the log").await?;
    for round in 0..5 {
        let before = stored(&target, ".ullage-log").await?;
        put_inline(&store.s3, &format!("during-{round}"), 10).await?;
        settle::until(TIMEOUT, async || {
            ensure!(stored(&target, ".ullage-log").await? != before, "no new segment");
            Ok(())
        })
        .await?;
    }
    ensure!(metric(&store.cluster.metads[0], LAG, "").await.is_err());
    relay.faults.stalls_full_backups.store(false, SeqCst);
    backed_up(&store).await?;
    ensure!(place.verify(&[])?["segments"].as_u64() >= Some(4));

    follower.pause()?;
    let expired = stored(&target, "").await?;
    put_inline(&store.s3, "gap", 100).await?;
    settle::until(TIMEOUT, async || {
        let bytes = metric(&store.cluster.metads[0], "ullage_metad_raft_log_bytes", "").await?;
        ensure!(bytes < 200_000.0, "the log still has {bytes} bytes");
        Ok(())
    })
    .await?;
    follower.resume()?;
    wait_for_log(&follower, "has purged the log").await?;
    wait_for_findings(&store, "backup_", &[("backup_failing", "warning")]).await?;
    relay.faults.rejects_deletes.store(false, SeqCst);
    wait_for_findings(&store, "backup_", &[]).await?;
    settle::until(TIMEOUT, async || {
        let left = stored(&target, "").await?;
        ensure!(!left.iter().any(|key| expired.contains(key)), "{left:?}");
        Ok(())
    })
    .await?;
    store.store(1).await?;
    backed_up(&store).await?;
    restore(&mut store, &place).await?;
    store.read_all_during(Fault::Restore).await?;
    assert_eq!(store.s3.list_keys(BUCKET, "").await?.len(), 151);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_catches_up_after_an_outage_of_the_bucket() -> anyhow::Result<()> {
    /// More than fits into one segment.
    const OBJECTS: usize = 4200;
    let mut store = standalone().await?;
    let (target, relay, mut place) = place_in_bucket(layout::kek(store.data())).await?;
    place.use_new_key("key")?;
    let mut follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_until_backed_up(async || store.metrics().await).await?;
    // A working backup must not hide the outage.
    let other_place = place_of(&store)?;
    let mut other = other_place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_for_log(&other, "full backup complete").await?;
    relay.faults.is_down.store(true, SeqCst);
    put_inline(&store.s3()?, "outage", OBJECTS).await?;
    let admin = Admin::for_standalone(&store)?;
    settle::until(TIMEOUT, async || {
        admin
            .status()?
            .finding("backup_lagging")
            .filter(|finding| finding.cause.contains("s3://"))
            .map(drop)
            .context("no finding")
    })
    .await?;
    other.stop().await?;
    ensure!(metrics::sum(&store.metrics().await?, LAG, "") >= Some(30.0));
    advice::run(&admin, Code::BackupLagging, commands::STOP_MONITORING, &[]).await?;
    ensure!(admin.status()?.finding("backup_lagging").is_none());
    relay.faults.is_down.store(false, SeqCst);
    wait_until_backed_up(async || store.metrics().await).await?;
    follower.kill()?;
    assert_eq!(stored(&target, ".ullage-backup").await?.len(), 1);

    restore_standalone(&mut store, &place).await?;
    assert_eq!(store.s3()?.list_keys(BUCKET, "").await?.len(), OBJECTS);
    expect_key_is_required(&store, &mut place).await?;
    store
        .s3()?
        .check(BUCKET, "outage-4199", inline("outage-4199"))
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_restarts_a_follower_that_has_died() -> anyhow::Result<()> {
    let store = standalone().await?;
    let (admin, place) = (Admin::for_standalone(&store)?, place_of(&store)?);
    let mut follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_until_backed_up(async || store.metrics().await).await?;
    follower.kill()?;
    let shell = advice::paste(
        &admin,
        Code::BackupLagging,
        commands::FOLLOW_BACKUP,
        &[&place.location],
    )
    .await?;
    follower.spawn(shell.command())?;
    wait_until_backed_up(async || store.metrics().await).await?;
    ensure!(admin.status()?.finding("backup_lagging").is_none());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn two_followers_share_a_place_but_two_clusters_do_not() -> anyhow::Result<()> {
    let (mut store, other) = (standalone().await?, standalone().await?);
    let place = place_of(&store)?;
    let follow = |store: &Standalone| {
        place.follow(
            store.admin_address(),
            &store.credentials()?,
            &["--keep", "2", "--full-every", "5s"],
        )
    };
    let followers = [follow(&store)?, follow(&store)?];
    wait_until_backed_up(async || store.metrics().await).await?;
    let first = place.full_backups()?.remove(0);
    for prefix in ["a", "b", "c"] {
        put_inline(&store.s3()?, prefix, 5).await?;
        wait_until_backed_up(async || store.metrics().await).await?;
    }
    settle::until(TIMEOUT, async || {
        let kept = place.full_backups()?;
        ensure!(kept.len() == 2 && !first.exists(), "{kept:?}");
        Ok(())
    })
    .await?;
    drop(followers);
    let mut intruder = follow(&other)?;
    assert_eq!(intruder.wait_exit(TIMEOUT).await?.code(), Some(2));
    wait_for_log(&intruder, "another cluster").await?;
    restore_standalone(&mut store, &place).await?;
    assert_eq!(store.s3()?.list_keys(BUCKET, "").await?.len(), 15);

    // A single backup leaves the chain alone, and is restored once it is newer. Its name has whole seconds.
    settle::until(TIMEOUT, async || {
        let single = json(
            &Admin::for_standalone(&store)?,
            &["backup", &place.location, "--keep", "1"],
        )?;
        ensure!(place.verify(&[])?["backup"] == single["backup"]);
        Ok(())
    })
    .await?;
    ensure!(place.full_backups()?.len() >= 3);
    Admin::for_standalone(&other)?.run(&["backup", &place.location])?;
    place.expect_rejection(&[], "several clusters").map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_store_adds_no_files_and_a_deleted_full_backup_is_replaced() -> anyhow::Result<()> {
    let store = standalone().await?;
    let place = place_of(&store)?;
    let follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_for_log(&follower, "full backup complete").await?;
    put_inline(&store.s3()?, "last", 1).await?;
    settle::until(TIMEOUT, async || {
        let before = place.segments()?;
        // Long enough for a gateway to renew its session.
        for _ in 0..4 {
            wait_until_backed_up(async || store.metrics().await).await?;
        }
        ensure!(place.segments()? == before, "the idle store got new segments");
        Ok(())
    })
    .await?;
    let full = place.full_backups()?.remove(0);
    let partial = full.with_added_extension("0123abcd.new");
    fs::File::open(&full)?.set_modified(SystemTime::UNIX_EPOCH)?;
    fs::rename(full, &partial)?;
    settle::until(TIMEOUT, async || place.verify(&[])).await?;
    ensure!(!partial.exists(), "an abandoned partial file was kept");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn lag_stays_below_ten_seconds_under_load_and_a_deleted_segment_is_replaced() -> anyhow::Result<()> {
    let store = standalone().await?;
    let place = place_of(&store)?;
    let follower = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    wait_until_backed_up(async || store.metrics().await).await?;
    let (s3, started) = (store.s3()?, Instant::now());
    while started.elapsed() < Duration::from_secs(15) {
        put_inline(&s3, "load", 32).await?;
        let lag = metrics::sum(&store.metrics().await?, LAG, "").context("no lag is reported")?;
        ensure!(lag < 10.0, "the backup is {lag} s behind");
        tokio::time::sleep(Duration::from_millis(seed::ci_or_all(200, 0))).await;
    }
    place.segments()?.iter().try_for_each(fs::remove_file)?;
    wait_for_log(&follower, "has been deleted").await?;
    wait_until_backed_up(async || store.metrics().await).await?;
    ensure!(place.verify(&[])?["segments"].as_u64() >= Some(1));
    ensure!(
        !store.log()?.contains("/v1/backup/progress"),
        "progress reports are audited"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn full_place_is_reported_and_pruned_without_a_new_full_backup() -> anyhow::Result<()> {
    let store = standalone().await?;
    let (target, relay, mut place) = place_in_bucket(layout::kek(store.data())).await?;
    let (admin, keys) = (Admin::for_standalone(&store)?, store.credentials()?);
    relay.faults.rejects_puts.store(true, SeqCst);
    let mut follower = place.follow(store.admin_address(), &keys, &["--full-every", "5s"])?;
    settle::until(TIMEOUT, async || {
        ensure!(admin.status()?.finding("backup_failing").is_some());
        Ok(())
    })
    .await?;
    ensure!(metrics::sum(&store.metrics().await?, LAG, "").is_none());
    relay.faults.rejects_puts.store(false, SeqCst);
    settle::until(TIMEOUT, async || {
        ensure!(stored(&target, ".ullage-backup").await?.len() >= 2);
        Ok(())
    })
    .await?;
    follower.stop().await?;

    // With a new key, the stored chain cannot be continued.
    place.use_new_key("key")?;
    relay.faults.rejects_puts.store(true, SeqCst);
    let _follower = place.follow(store.admin_address(), &keys, &["--keep", "1"])?;
    settle::until(TIMEOUT, async || {
        ensure!(stored(&target, ".ullage-backup").await?.len() == 1);
        Ok(())
    })
    .await
}

fn two_vendors(metad_settings: &str) -> Plan {
    plan(vec![AgentPlan::default(); 2], metad_settings)
}

fn follow(store: &Fixture, place: &Place, flags: &[&str]) -> anyhow::Result<Daemon> {
    place.follow(store.cluster.admin_address(0), store.cluster.credentials(), flags)
}

/// A forgotten key must not switch the backup to other keys.
async fn expect_key_is_required(store: &Standalone, place: &mut Place) -> anyhow::Result<()> {
    let key_file = place.key_file.take();
    let mut keyless = place.follow(store.admin_address(), &store.credentials()?, &[])?;
    place.key_file = key_file;
    assert_eq!(keyless.wait_exit(TIMEOUT).await?.code(), Some(2));
    wait_for_log(&keyless, "Add --key-file").await
}

async fn backed_up(store: &Fixture) -> anyhow::Result<()> {
    let node = store.cluster.metads.iter().find(|node| node.daemon.is_started());
    let node = node.context("no metadata node is running")?;
    wait_until_backed_up(async || node.daemon.metrics().await).await
}

/// Loses all metadata nodes, and restores them while the other services keep running.
async fn restore(store: &mut Fixture, place: &Place) -> anyhow::Result<()> {
    let nodes = &mut store.cluster.metads;
    for node in nodes.iter_mut().filter(|node| node.daemon.is_started()) {
        node.kill()?;
    }
    for node in nodes {
        fs::remove_dir_all(node.data())?;
        node.environment = place.restore_environment();
    }
    start_and_accept(&mut store.cluster).await
}

async fn standalone() -> anyhow::Result<Standalone> {
    let store = Standalone::start(Options::single()).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    Ok(store)
}

async fn restore_standalone(store: &mut Standalone, place: &Place) -> anyhow::Result<()> {
    store.kill()?;
    fs::remove_dir_all(layout::metad(store.data()))?;
    store.set_environment(place.restore_environment());
    store.restart().await?;
    accept_complete_preview(&Admin::for_standalone(store)?).await
}

fn place_of(store: &Standalone) -> anyhow::Result<Place> {
    Place::new(layout::kek(store.data()))
}

async fn place_in_bucket(kek_file: PathBuf) -> anyhow::Result<(Standalone, Relay, Place)> {
    let target = standalone().await?;
    let (relay, keys) = (Relay::start(target.s3_address()).await?, target.credentials()?);
    let variables = [
        ("AWS_ENDPOINT_URL", format!("http://{}", relay.address)),
        ("AWS_ACCESS_KEY_ID", keys.access_key),
        ("AWS_SECRET_ACCESS_KEY", keys.secret_key),
    ];
    let place = Place {
        location: format!("s3://{BUCKET}/env=prod"),
        environment: variables.map(|(name, value)| (name.to_owned(), value)).to_vec(),
        ..Place::new(kek_file)?
    };
    Ok((target, relay, place))
}

async fn stored(target: &Standalone, suffix: &str) -> anyhow::Result<Vec<String>> {
    let mut keys = target.s3()?.list_keys(BUCKET, "").await?;
    keys.retain(|key| key.ends_with(suffix));
    Ok(keys)
}

fn inline(key: &str) -> Content {
    Content::new(0, key, 4096)
}

/// Stores objects whose data is in the metadata, and therefore in the log.
async fn put_inline(s3: &S3, prefix: &str, count: usize) -> anyhow::Result<()> {
    let keys = futures::stream::iter(0..count).map(|number| Ok(format!("{prefix}-{number}")));
    keys.try_for_each_concurrent(16, async |key| {
        s3.put(BUCKET, &key, Body::Content(inline(&key))).await.map(drop)
    })
    .await
}

fn files_that_name_the_bucket(place: &Place) -> anyhow::Result<usize> {
    let mut count = 0;
    for file in [place.full_backups()?, place.segments()?].concat() {
        count += usize::from(String::from_utf8_lossy(&fs::read(file)?).contains(BUCKET));
    }
    Ok(count)
}

/// Checks that the time at the end of an error message can be restored.
fn verify_advice(place: &Place, message: &str) -> anyhow::Result<()> {
    let time = message.split_whitespace().next_back().context("no message")?;
    let report = place.verify(&["--until", time])?;
    let reached = report["time"].as_str().context("no time")?;
    assert_eq!(reached.replace(".000Z", "Z"), time.replace(".000Z", "Z"));
    Ok(())
}

fn name(path: &Path) -> anyhow::Result<&str> {
    path.file_name()
        .and_then(|name| name.to_str())
        .context("no file name")
}
