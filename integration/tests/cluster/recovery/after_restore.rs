//! What a store does and reports between a restore and the operator's last command.

use super::bucket::mark_time;
use super::preview::wait_for_report;
use crate::controls::has_line;
use crate::health::advice;
use crate::operations::fixture::{BUCKET, Fixture, TIMEOUT, json, lost_keys, metric, plan};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::fs;
use std::process::Command;
use ullage_admin_api::encryption::GetKek;
use ullage_integration::admin_json::{Admin, Finding, Status};
use ullage_integration::clients::repository;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::daemon::{output_within, ready_deadline, ullage};
use ullage_integration::disks::{DiskStore, Ledger, Medium};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, content_md5};
use ullage_integration::standalone::{Options, Standalone};
use ullage_integration::vendor_backup::wait_for_backup;
use ullage_integration::{layout, preview, seed, settle};
use ullage_metad_health::commands;
use ullage_model::codec::OLDEST_SERVED_LEVEL;
use ullage_model::health::Code;

const CHECKING: &str = "restore_checking";
const REVIEW: &str = "restore_needs_review";
const VERSIONING: &str = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
const OBJECT_LOCK: &str =
    "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>";
const DELETE_LOST: [&str; 3] = ["fat", "delete-lost", "--yes"];
const COMPLETE: [&str; 3] = ["vendor", "delete-quarantined", "--yes"];

#[tokio::test(flavor = "multi_thread")]
async fn is_never_healthy_before_the_check_and_deletes_only_what_stays_lost() -> anyhow::Result<()> {
    let plan = Plan {
        metads: 3,
        copies: 1,
        ..plan(vec![AgentPlan::default()], "vendors.heartbeat_ms = 300")
    };
    // The backup must list an object that has been erased since.
    let mut store = Fixture::start("check_after_restore", plan.without_deletion_delay()).await?;
    store.store(3).await?;
    // The backup lists vendor-2 without copies.
    store.run(&["rebalance", "pause"]).await?;
    add_vendor(&mut store.cluster).await?;
    let directory = tempfile::tempdir()?;
    let backup = directory.path().join("backup").display().to_string();
    store.run(&["backup", &backup]).await?;

    store.store(1).await?;
    store.keys.pop();
    let deleted = store.keys.remove(0);
    store.s3.delete(BUCKET, &deleted).await?;
    store.cluster.settle(0).await?;
    store.run(&["rebalance", "resume"]).await?;
    store.run(&["vendor", "drain", "vendor-1"]).await?;
    store
        .wait_for_vendor("vendor-1", |row| row.room.used + row.room.erasing == 0)
        .await?;
    add_vendor(&mut store.cluster).await?;
    rotate_kek(&mut store).await?;

    for node in &mut store.cluster.metads {
        node.kill()?;
        fs::remove_dir_all(node.data())?;
        node.environment = vec![("ULLAGE_RESTORE_FROM".to_owned(), backup.clone())];
    }
    store
        .cluster
        .metads
        .iter_mut()
        .try_for_each(|node| node.spawn())?;
    // Two vendors fail too late to be declared lost, so the check has to wait for them.
    wait_for_report(&store.admin, |it| it.absent.is_empty()).await?;
    store.cluster.agents[0].pause()?;
    store.cluster.agents[1].pause()?;
    let report = preview::accept(&store.admin).await?;
    ensure!(report.absent.is_empty(), "{report:?}");
    store.cluster.agents[0].kill()?;
    store.cluster.agents[1].kill()?;
    let status = while_checking(&store.admin, "; waiting for vendor-1").await?;
    ensure!(status.finding("backup_missing").is_none(), "{status:?}");
    ensure!(store.admin.get::<Value>("/v1/status")?["last_backup"].is_string());

    // All three chunks are now known to be missing, but vendor-2 has two of them.
    store.cluster.agents[0].restart().await?;
    let searching = "searched for on 2 of 3 vendors; waiting for vendor-2";
    while_checking(&store.admin, searching).await?;
    let leader = replace_leader(&mut store.cluster).await?;
    while_checking(&store.admin, searching).await?;
    let gauge = async || metric(&store.cluster.metads[leader], "ullage_health_finding", CHECKING).await;
    ensure!(settle::until(TIMEOUT, gauge).await? > 0.0);
    let listed: Vec<Value> = store.admin.json(&["fat", "lost"])?;
    ensure!(
        listed.len() == 3 && listed.iter().all(|it| it["state"] == "unreadable"),
        "{listed:?}"
    );
    store
        .expect_rejection(&["fat", "delete-lost", "--yes", "--force"], "not known yet")
        .await?;

    store.cluster.agents[1].restart().await?;
    let lost = wait_for(&store.admin, "data_lost").await?;
    ensure!(
        lost.cause.starts_with("1 chunk ") && lost.next_step.contains("delete-lost"),
        "{lost:?}"
    );
    // If vendor-2 has counted as offline, its objects are listed as unreadable until its return is recorded.
    store
        .wait_for_vendor("vendor-2", |row| row.state == "alive")
        .await?;
    ensure!(lost_keys(&store.admin)? == [deleted.as_str()]);
    store.read_all_during(Fault::Restore).await?;
    let review = wait_for(&store.admin, REVIEW).await?;
    ensure!(
        review.next_step.contains("If vendor-3 had") && review.next_step.contains("kek rotate"),
        "{review:?}"
    );

    // The result of the check is replicated, so the next leader does not wait for vendor-3.
    store.cluster.agents[2].kill()?;
    replace_leader(&mut store.cluster).await?;
    wait_for(&store.admin, "vendor_offline").await?;
    store
        .expect_rejection(&DELETE_LOST, "may become readable again")
        .await?;
    store.cluster.agents[2].restart().await?;

    wait_for(&store.admin, "copies_quarantined").await?;
    store.cluster.agents[1].kill()?;
    store.cluster.agents[1].restart().await?;
    ensure!(store.admin.status()?.finding("copies_quarantined").is_some());

    let hold = |status: &str| format!("<LegalHold><Status>{status}</Status></LegalHold>");
    configure(&store, "", "versioning", VERSIONING).await?;
    configure(&store, "", "object-lock", OBJECT_LOCK).await?;
    configure(&store, &deleted, "legal-hold", &hold("ON")).await?;
    store.expect_rejection(&DELETE_LOST, "they are locked").await?;
    configure(&store, &deleted, "legal-hold", &hold("OFF")).await?;
    let totals = advice::run(&store.admin, Code::DataLost, commands::DELETE_LOST, &[]).await?;
    has_line(&totals, &["deleted", "1"])?;
    store.s3.get(BUCKET, &deleted).await?.expect(404)?;
    repeat_changes_after_the_backup(&store.admin).await?;
    store.run(&COMPLETE).await?;
    store.admin.wait_until_healthy(TIMEOUT).await?;
    ensure!(store.admin.status()?.finding(REVIEW).is_none());
    store.read_all_during(Fault::Restart).await
}

#[tokio::test(flavor = "multi_thread")]
async fn restores_in_place_only_once_and_replaces_a_disk_again() -> anyhow::Result<()> {
    let seed = seed::announce("restore_in_place");
    let mut store = DiskStore::plan_in_memory(1, &[Medium::Directory; 3])?.context("no directories")?;
    store.start().await?;
    let s3 = store.s3(0).retrying(Fault::Restore);
    let mut ledger = Ledger::create(&s3, seed).await?;
    for _ in 0..6 {
        ledger.put(&s3, 300_000).await?;
    }
    let backups = tempfile::tempdir()?;
    store
        .admin(0)
        .run(&["backup", &backups.path().to_string_lossy()])?;
    s3.create_bucket("later").await?;
    store.kill(0)?;
    store.disk(0, 0).replace(Medium::Directory)?;
    let mut init = ullage(&[])?;
    init.args(["admin", "disk", "init", "--yes"])
        .arg(store.path(0, 0));
    let output = output_within(&mut init, ready_deadline())?;
    ensure!(output.status.success(), "{output:?}");
    store.start().await?;
    store.admin(0).wait_until_healthy(TIMEOUT).await?;

    let until = mark_time(&store.admin(0)).await?;
    store.kill(0)?;
    store.set_flag(0, "--restore-from", backups.path().display());
    store.set_flag(0, "--restore-until", until);
    store.start_machine(0).await?;
    let admin = store.admin(0);
    preview::accept(&admin).await?;
    admin.wait_until_healthy(TIMEOUT).await?;
    s3.get("later", "").await?.expect(404)?;
    settle::until(TIMEOUT, async || json(&admin, &COMPLETE)).await?;
    store.wait_for_no_finding(0, "disk_draining").await?;

    ledger.put(&s3, 300_000).await?;
    store.kill(0)?;
    store.start().await?;
    ledger.check(&s3).await
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_restore_to_an_earlier_time_leaves_the_store_as_it_was() -> anyhow::Result<()> {
    let directory = tempfile::tempdir()?;
    let data = directory.path().join("data");
    let restore = |until: &str| Options {
        arguments: ["--restore-from=vendors", "--restore-until", until]
            .map(str::to_owned)
            .into(),
        ..Options::default().at(&data)
    };
    let mut store = Standalone::start(Options::default().at(&data)).await?;
    store.s3()?.create_bucket(BUCKET).await?;
    wait_for_backup(&Admin::for_standalone(&store)?)?;
    store.kill()?;

    for (until, reason) in [("10m ago", "needs a date"), ("2100-01-01", "in the future")] {
        let error = Standalone::start(restore(until)).await.err().context(until)?;
        ensure!(format!("{error:#}").contains(reason), "{error:#}");
    }
    ensure!(Standalone::start(restore("2020-01-01")).await.is_err());
    let mut store = Standalone::start(Options::default().at(&data)).await?;
    store.s3()?.list_keys(BUCKET, "").await?;
    let until = mark_time(&Admin::for_standalone(&store)?).await?;
    store.kill()?;

    let store = Standalone::start(restore(&until)).await?;
    let admin = Admin::for_standalone(&store)?;
    preview::accept(&admin).await?;
    admin.wait_until_healthy(TIMEOUT).await?;
    ensure!(admin.status()?.finding(REVIEW).is_some());
    store.s3()?.list_keys(BUCKET, "").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_from_before_an_upgrade_is_restored_and_raised_without_changing_the_file() -> anyhow::Result<()>
{
    for release in ["41c315c", "18f8af2", "816675d"] {
        let directory = tempfile::tempdir()?;
        let archive = repository().join(format!("integration/tests/released/{release}/data.tar.gz"));
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf"]).arg(archive);
        ensure!(tar.current_dir(&directory).status()?.success(), "{tar:?} failed");
        let data = directory.path().join("data");
        let backup = directory.path().join("backup").display().to_string();
        let mut store = Standalone::start(Options::default().at(&data)).await?;
        let keys = store.s3()?.list_keys("plain", "").await?;
        store.kill()?;
        fs::rename(layout::metad(&data).join("before-upgrade.ullage-backup"), &backup)?;
        let saved = fs::read(&backup)?;
        fs::remove_dir_all(layout::metad(&data))?;

        let options = Options {
            arguments: vec!["--restore-from".to_owned(), backup.clone()],
            ..Options::default().at(&data)
        };
        let store = Standalone::start(options).await?;
        let admin = Admin::for_standalone(&store)?;
        preview::accept(&admin).await?;
        assert_eq!(store.s3()?.list_keys("plain", "").await?, keys);
        ensure!(fs::read(&backup)? == saved, "the restore has changed the backup");
        // A background task copies the level to the marker.
        settle::until(TIMEOUT, async || {
            let marker = fs::read_to_string(layout::metad(&data).join("ullage-metad"))?;
            ensure!(
                marker.contains(&format!("format {OLDEST_SERVED_LEVEL}\n")),
                "{marker}"
            );
            Ok(())
        })
        .await?;
        advice::run(&admin, Code::UpgradeUnfinalized, commands::FINALIZE, &[]).await?;
        ensure!(admin.status()?.finding("upgrade_unfinalized").is_none());
        admin.wait_until_healthy(TIMEOUT).await?;
    }
    Ok(())
}

/// Follows the review's advice about the KEK, and about vendor-3, which joined after the backup.
async fn repeat_changes_after_the_backup(admin: &Admin) -> anyhow::Result<()> {
    // The rotation is refused until every gateway has announced the new key.
    settle::until(TIMEOUT, async || {
        let gateways = admin.call(&GetKek {}).await?.gateways;
        ensure!(gateways.iter().all(|it| it.next_kek.is_some()), "{gateways:?}");
        Ok(())
    })
    .await?;
    let rotation = advice::run(admin, Code::RestoreNeedsReview, commands::ROTATE_KEK, &[]).await?;
    ensure!(rotation.contains("The rotation is complete"), "{rotation}");

    advice::run(
        admin,
        Code::RestoreNeedsReview,
        commands::START_PROBATION,
        &["vendor-3", "100"],
    )
    .await?;
    advice::run(
        admin,
        Code::RestoreNeedsReview,
        commands::SET_OWNER,
        &["vendor-3", "anna"],
    )
    .await?;
    has_line(
        &admin.run(&["vendor", "list"])?,
        &["vendor-3", "anna (assigned)", "/100"],
    )?;
    let review = wait_for(admin, REVIEW).await?;
    ensure!(!review.next_step.contains("vendor-3"), "{review:?}");
    Ok(())
}

/// Waits until the check shows `progress`. Every response until then must report the check, and no final loss.
async fn while_checking(admin: &Admin, progress: &str) -> anyhow::Result<Status> {
    settle::until(TIMEOUT, async || {
        let status = admin.status()?;
        // The gateway omits all health fields if it loses the leader during the request.
        ensure!(!status.summary.is_empty(), "the leader reports no health");
        assert!(
            !status.healthy && status.finding("data_lost").is_none(),
            "{status:?}"
        );
        let checking = status.finding(CHECKING).expect("the check is not reported");
        ensure!(checking.cause.contains(progress), "{checking:?}");
        Ok(status)
    })
    .await
}

async fn wait_for(admin: &Admin, code: &str) -> anyhow::Result<Finding> {
    settle::until(TIMEOUT, async || {
        let status = admin.status()?;
        status
            .finding(code)
            .cloned()
            .with_context(|| format!("no {code}: {status:?}"))
    })
    .await
}

async fn configure(store: &Fixture, key: &str, resource: &str, document: &str) -> anyhow::Result<()> {
    let digest = content_md5(document.as_bytes());
    let headers = [("content-md5", digest.as_str())];
    let query = [(resource, "")];
    let request = Request::object("PUT", BUCKET, key)
        .query(&query)
        .headers(&headers);
    let s3 = store.s3.retrying(Fault::Restart);
    s3.send(&request, Body::Bytes(document.as_bytes()))
        .await?
        .expect(200)
        .map(drop)
}

async fn add_vendor(cluster: &mut Cluster) -> anyhow::Result<()> {
    let added = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[added].restart().await?;
    cluster.wait_for_vendors(added + 1).await
}

async fn replace_leader(cluster: &mut Cluster) -> anyhow::Result<usize> {
    for node in &mut cluster.metads {
        node.wait_ready(ready_deadline()).await?;
    }
    cluster.admin(0).wait_for_voters(3).await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].stop().await?;
    cluster.metads[leader].restart().await?;
    cluster.wait_for_leader(0).await
}

/// Rotates the KEK, and leaves both keys in the gateway's file.
async fn rotate_kek(store: &mut Fixture) -> anyhow::Result<()> {
    let file = store.cluster.kek();
    fs::write(
        &file,
        format!("{}\n{}", fs::read_to_string(&file)?, "5a".repeat(32)),
    )?;
    store.cluster.gateways[0].stop().await?;
    store.cluster.gateways[0].restart().await?;
    store.run(&["kek", "rotate"]).await.map(drop)
}
