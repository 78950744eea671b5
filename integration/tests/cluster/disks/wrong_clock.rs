//! A node that has booted with a wrong clock works normally once the clock is corrected.

use crate::health::advice;
use crate::operations::lifecycle_clock::expiration_rules;
use crate::recovery::bucket::mark_time;
use anyhow::ensure;
use std::time::UNIX_EPOCH;
use ullage_integration::clients::skip;
use ullage_integration::daemon::{Daemon, ready_deadline};
use ullage_integration::disks::{BUCKET, DiskStore, Ledger, Medium};
use ullage_integration::faults::{build_clock_skew_library, clock_skew_environment};
use ullage_integration::http1::{Body, Connection, http_get};
use ullage_integration::nodes::ADMIN_PORT;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{metrics, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;
use ullage_s3_protocol::time::UnixMs;

const DAY_S: i64 = 24 * 3600;
const DISKS: usize = 2;

#[derive(PartialEq)]
enum Correction {
    WhileRunning,
    AtRestart,
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_after_a_boot_with_the_clock_ahead() -> anyhow::Result<()> {
    boot_with_wrong_clock(30 * DAY_S, Correction::AtRestart).await
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_a_clock_that_is_set_back() -> anyhow::Result<()> {
    boot_with_wrong_clock(30 * DAY_S, Correction::WhileRunning).await
}

#[tokio::test(flavor = "multi_thread")]
async fn follows_a_clock_that_starts_in_1970() -> anyhow::Result<()> {
    let now_s = i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    boot_with_wrong_clock(-now_s, Correction::WhileRunning).await
}

#[tokio::test(flavor = "multi_thread")]
async fn backups_that_were_taken_with_the_clock_ahead_stay_usable_and_are_renewed() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; DISKS])? else {
        return Ok(());
    };
    let Some(library) = build_clock_skew_library(store.nodes.directory())? else {
        skip("a boot with a wrong clock", "no C compiler");
        return Ok(());
    };
    let ahead = clock_skew_environment(&library, &(30 * DAY_S).to_string());
    let mut command = store.machine(0).command()?;
    command.envs(ahead.clone());
    command.arg(crate::create_store_in(30 * DAY_S)?);
    store.machine(0).daemon.spawn(command)?;
    store.machine(0).daemon.wait_ready(ready_deadline()).await?;
    let place = store.nodes.directory().join("place");
    std::fs::create_dir(&place)?;
    let (address, client) = (store.s3(0).address(), store.admin(0));
    let admin = |arguments: &[&str], clock: &[(String, String)]| {
        let mut command = client.command(arguments)?;
        command.envs(clock.to_vec());
        anyhow::Ok(command)
    };
    let follow = ["backup", &place.to_string_lossy(), "--follow"];
    let mut follower = Daemon::new("backup".to_owned(), place.with_extension("log"), address);
    let wait_for_full_backups = async |count| {
        settle::until(ready_deadline(), async || {
            let files = std::fs::read_dir(&place)?.flatten();
            let found = files
                .filter(|it| it.path().extension().is_some_and(|it| it == "ullage-backup"))
                .count();
            ensure!(found == count, "there are {found} full backups");
            Ok(())
        })
        .await
    };
    let single = place.with_extension("ullage-backup");
    ensure!(
        admin(&["backup", &single.to_string_lossy()], &ahead)?
            .status()?
            .success()
    );
    follower.spawn(admin(&follow, &ahead)?)?;
    wait_for_full_backups(1).await?;
    follower.kill()?;
    settle::until(ready_deadline(), async || {
        ensure!(std::fs::read_dir(store.path(0, 0).join("ullage-disk/device/backup"))?.count() > 1);
        Ok(())
    })
    .await?;
    store.stop(0).await?;

    store.start().await?;
    let finding = store.wait_for_finding(0, "backup_old").await?;
    ensure!(finding.cause.contains("dated in the future"), "{finding:?}");
    follower.spawn(admin(&follow, &[])?)?;
    wait_for_full_backups(2).await?;
    store.wait_for_no_finding(0, "backup_old").await?;

    let s3 = store.s3(0);
    let mut ledger = Ledger::create(&s3, 1).await?;
    let key = ledger.put(&s3, 100).await?;
    let time = mark_time(&store.admin(0)).await?;
    s3.delete(BUCKET, &key).await?;
    store
        .admin(0)
        .run(&["bucket", "recover", BUCKET, "--at", &time])?;
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn object_that_was_written_in_1970_does_not_expire_when_the_clock_is_corrected() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; DISKS])? else {
        return Ok(());
    };
    let Some(library) = build_clock_skew_library(store.nodes.directory())? else {
        skip("a boot with a wrong clock", "no C compiler");
        return Ok(());
    };
    store.start().await?;
    let s3 = store.s3(0);
    s3.create_bucket(BUCKET).await?;
    // An anonymous client can write whatever its clock says.
    let policy = format!(
        r#"{{"Statement": [{{"Effect": "Allow", "Principal": "*", "Action": "s3:PutObject", "Resource": "arn:aws:s3:::{BUCKET}/*"}}]}}"#
    );
    let rules = "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>\
        <Expiration><Days>365</Days></Expiration></Rule></LifecycleConfiguration>";
    for (setting, body) in [("policy", policy.as_str()), ("lifecycle", rules)] {
        let query = [(setting, "")];
        let request = Request::object("PUT", BUCKET, "").query(&query);
        let response = s3.send(&request, Body::Bytes(body.as_bytes())).await?;
        ensure!(response.head.status < 300, "{setting}: {}", response.head.status);
    }
    store.stop(0).await?;

    let offset_s = -i64::try_from(UNIX_EPOCH.elapsed()?.as_secs())?;
    let mut command = store.machine(0).command()?;
    command.envs(clock_skew_environment(&library, &offset_s.to_string()));
    let start = store.log(0)?.len();
    store.machine(0).daemon.spawn(command)?;
    store.machine(0).daemon.wait_ready(ready_deadline()).await?;
    wait_for_lines(&store, start, "the store's clock has gone back", 1).await?;
    let mut connection = Connection::open(s3.address()).await?;
    let head = s3.anonymous_head_bytes(&Request::object("PUT", BUCKET, "key"), 1);
    connection.send(head, Body::Bytes(b"x")).await?;
    let status = connection.read_head(false).await?.status;
    ensure!(status == 200, "{status}");
    store.stop(0).await?;

    store.start().await?;
    let today = UnixMs::from_seconds(UNIX_EPOCH.elapsed()?.as_secs()).iso8601();
    let admin = store.admin(0);
    admin.run(&["confirm-date", &today[..10], "--count-downtime", "--yes"])?;
    crate::operations::lifecycle_clock::wait_until_idle(&admin).await?;
    s3.get(BUCKET, "key").await?.expect(200).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_corrects_a_date_that_was_confirmed_with_the_clock_ahead() -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; DISKS])? else {
        return Ok(());
    };
    let Some(library) = build_clock_skew_library(store.nodes.directory())? else {
        skip("a boot with a wrong clock", "no C compiler");
        return Ok(());
    };
    let now_s = UNIX_EPOCH.elapsed()?.as_secs();
    let [today, later] = [0, 30 * DAY_S.unsigned_abs()].map(|it| UnixMs::from_seconds(now_s + it).iso8601());
    let ahead = clock_skew_environment(&library, &(30 * DAY_S).to_string());
    let mut command = store.machine(0).command()?;
    command.envs(ahead.clone()).env("ULLAGE_LOG", "info");
    command.arg(format!("--create-store-at={later}"));
    store.machine(0).daemon.spawn(command)?;
    store.machine(0).daemon.wait_ready(ready_deadline()).await?;
    wait_for_lines(&store, 0, "disk is in use", DISKS).await?;
    let mut confirm = store.admin(0).command(&["confirm-date", &later[..10]])?;
    let confirmed = confirm.envs(ahead).output()?;
    ensure!(confirmed.status.success(), "{confirmed:?}");
    store.stop(0).await?;

    store.start().await?;
    let (s3, rules) = (store.s3(0), expiration_rules([("old", 365)]));
    s3.create_bucket(BUCKET).await?;
    let request = Request::object("PUT", BUCKET, "").query(&[("lifecycle", "")]);
    s3.send(&request, Body::Bytes(rules.as_bytes()))
        .await?
        .expect(200)?;
    let admin = store.admin(0);
    advice::run(
        &admin,
        Code::LifecycleClockUnconfirmed,
        commands::CONFIRM_DATE,
        &[&today[..10]],
    )
    .await?;
    store.wait_for_no_finding(0, "lifecycle_clock_unconfirmed").await
}

async fn boot_with_wrong_clock(offset_s: i64, correction: Correction) -> anyhow::Result<()> {
    let Some(mut store) = DiskStore::plan(1, &[Medium::Directory; DISKS])? else {
        return Ok(());
    };
    let Some(library) = build_clock_skew_library(store.nodes.directory())? else {
        skip("a boot with a wrong clock", "no C compiler");
        return Ok(());
    };
    store.start().await?;
    let mut ledger = Ledger::create(&store.s3(0), 1).await?;
    ledger.put(&store.s3(0), 100_000).await?;
    store.stop(0).await?;

    let corrected = store.nodes.directory().join("clock-corrected");
    let mut command = store.machine(0).command()?;
    command.envs(clock_skew_environment(&library, &offset_s.to_string()));
    command
        .env("CLOCK_CORRECTED_FILE", &corrected)
        .env("ULLAGE_LOG", "info");
    let start = store.log(0)?.len();
    store.machine(0).daemon.spawn(command)?;
    store.machine(0).daemon.wait_ready(ready_deadline()).await?;
    wait_for_lines(&store, start, "disk is in use", DISKS).await?;

    if correction == Correction::AtRestart {
        store.kill(0)?;
        store.start_machine(0).await?;
    } else {
        std::fs::write(corrected, "")?;
        // Open connections would hide invalid certificates.
        wait_for_lines(&store, start, "renewed the certificate", DISKS + 2).await?;
    }
    let (_, page) = http_get((store.nodes.ip(1), ADMIN_PORT).into(), "/metrics").await?;
    let expiry_s = metrics::sum(&page, "ullage_metad_certificate_expiry_timestamp_seconds", "");
    let days_left = (expiry_s.unwrap_or(0.0) - UNIX_EPOCH.elapsed()?.as_secs_f64()) / DAY_S as f64;
    ensure!((12.0..14.0).contains(&days_left), "{days_left} days");
    store.wait_for_disks(DISKS).await?;
    let s3 = store.s3(0).retrying(Fault::ClockSkew);
    ledger.put(&s3, 100_000).await?;
    ledger.check(&s3).await?;
    wait_for_backup(&store.admin(0))?;
    store.admin(0).wait_until_healthy(settle::deadline()).await
}

async fn wait_for_lines(store: &DiskStore, start: usize, text: &str, count: usize) -> anyhow::Result<()> {
    settle::until(ready_deadline(), async || {
        let found = store.log(0)?[start..].matches(text).count();
        ensure!(found >= count, "the log has {text:?} only {found} times");
        Ok(())
    })
    .await
}
