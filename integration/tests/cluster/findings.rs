//! Tests what the leader's health checks count, name and ignore. The `health` tests follow individual faults
//! through `status`, `doctor` and the alerts.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::{Admin, Finding, Reservation};
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::faults::{FileSystem, LoopFileSystem};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{metrics, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "evaluated";
const TIMEOUT: Duration = Duration::from_secs(120);

fn plan(metads: usize, vendors: usize) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        ..AgentPlan::default()
    };
    Plan {
        metads,
        gateways: 1,
        agents: vec![agent; vendors],
        ..Plan::default()
    }
}

/// Returns a single-chunk body that is too large to be stored inline.
fn content(test: &str) -> Content {
    Content::new(seed::announce(test), "object", 60_000)
}

/// Repeats an S3 request until it returns `status`.
async fn send(
    fault: Option<Fault>,
    cluster: &Cluster,
    request: Request<'_>,
    content: Option<Content>,
    status: u16,
) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    settle::during(fault, TIMEOUT, async || {
        let body = content.map_or(Body::Empty, Body::Content);
        s3.send(&request, body).await?.expect(status).map(drop)
    })
    .await
}

async fn put(
    fault: Option<Fault>,
    cluster: &Cluster,
    key: &str,
    class: &str,
    content: Content,
) -> anyhow::Result<()> {
    let headers = [("x-amz-storage-class", class)];
    send(
        fault,
        cluster,
        Request::object("PUT", BUCKET, key).headers(&headers),
        Some(content),
        200,
    )
    .await
}

async fn run(admin: &Admin, arguments: &[&str]) -> anyhow::Result<String> {
    settle::until(TIMEOUT, async || admin.run(arguments)).await
}

/// Waits until the findings whose codes start with `prefix` are exactly `expected`, each as `CODE SUBJECT`.
async fn expect(admin: &Admin, prefix: &str, expected: &[String]) -> anyhow::Result<Vec<Finding>> {
    settle::until(TIMEOUT, async || {
        let mut findings = admin.findings()?;
        findings.retain(|finding| finding.code.starts_with(prefix));
        let actual: BTreeSet<String> = findings
            .iter()
            .map(|it| format!("{} {}", it.code, it.subject.name))
            .collect();
        ensure!(
            actual == expected.iter().cloned().collect(),
            "expected {expected:?}: {findings:?}"
        );
        Ok(findings)
    })
    .await
}

/// Returns the keys that `fat lost` lists, all of which must be unreadable rather than lost.
fn listed_as_unreadable(admin: &Admin) -> anyhow::Result<BTreeSet<String>> {
    let objects: Vec<Value> = serde_json::from_str(&admin.run(&["--json", "fat", "lost"])?)?;
    ensure!(
        objects.iter().all(|object| object["state"] == "unreadable"),
        "{objects:?}"
    );
    Ok(objects
        .iter()
        .filter_map(|object| object["key"].as_str().map(str::to_owned))
        .collect())
}

fn holders(admin: &Admin, key: &str) -> anyhow::Result<BTreeSet<String>> {
    let copies = admin.fat_show(BUCKET, key)?.chunks.remove(0).copies;
    let mut vendors = admin.vendors()?;
    vendors.retain(|vendor| copies.iter().any(|copy| copy.vendor == vendor.vendor));
    Ok(vendors.into_iter().map(|vendor| vendor.name).collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn counts_and_lists_exactly_the_objects_at_two_offline_vendors() -> anyhow::Result<()> {
    let content = content("counts_and_lists_exactly_the_objects_at_two_offline_vendors");
    let mut cluster = Cluster::start(plan(3, 4)).await?;
    let admin = cluster.admin(0);
    run(&admin, &["rebalance", "pause"]).await?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    let keys: Vec<String> = (0..12).map(|number| format!("object-{number}")).collect();
    for key in &keys {
        put(None, &cluster, key, "STANDARD", content).await?;
    }
    let offline = settle::until(TIMEOUT, async || holders(&admin, &keys[0])).await?;
    for name in &offline {
        let index = cluster.agent_named(name)?;
        cluster.agents[index].kill()?;
    }
    let mut affected = BTreeSet::new();
    for key in &keys {
        let holders = settle::until(TIMEOUT, async || holders(&admin, key)).await?;
        affected.extend(holders.is_subset(&offline).then(|| key.clone()));
    }
    let wait_for = async |affected: &BTreeSet<String>| {
        settle::until(TIMEOUT, async || {
            let chunks = admin
                .status()?
                .chunks
                .context("the leader has not counted the chunks yet")?;
            let counts = (chunks.unreadable, chunks.unreadable_is_lower_bound, chunks.lost);
            ensure!(
                counts == (affected.len() as u64, false, 0),
                "{affected:?}: {chunks:?}"
            );
            let listed = listed_as_unreadable(&admin)?;
            ensure!(listed == *affected, "listed {listed:?}, expected {affected:?}");
            Ok(())
        })
        .await
    };
    wait_for(&affected).await?;
    // Its advice to keep the offline vendors must be displayed.
    let unreadable = expect(&admin, "data_unreadable", &["data_unreadable ".to_owned()]).await?;
    assert_eq!(unreadable[0].caused_by, None);

    // A new leader must not report a healthy store in the meantime, and must count the same chunks.
    run(&admin, &["metad", "transfer"]).await?;
    let status = settle::until(TIMEOUT, async || admin.status()).await?;
    ensure!(!status.healthy, "{status:?}");
    wait_for(&affected).await?;
    settle::until(TIMEOUT, async || {
        let leader = &cluster.metads[cluster.leader(0)?].daemon;
        let page = leader.metrics().await?;
        let value = |code: &str| metrics::sum(&page, "ullage_health_finding", &format!("code=\"{code}\""));
        let values = ["vendor_offline", "data_unreadable", "data_lost"].map(value);
        ensure!(values == [Some(2.0), Some(1.0), Some(0.0)], "{values:?}");
        ensure!(
            leader.log()?.contains("data_unreadable"),
            "the leader has not logged the finding"
        );
        Ok(())
    })
    .await?;

    send(
        None,
        &cluster,
        Request::object("DELETE", BUCKET, &keys[0]),
        None,
        204,
    )
    .await?;
    affected.remove(&keys[0]);
    wait_for(&affected).await?;

    cluster.restart_all().await?;
    wait_for(&BTreeSet::new()).await?;
    admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_classes_in_use_affect_health_and_planned_work_is_named() -> anyhow::Result<()> {
    let content = content("only_classes_in_use_affect_health_and_planned_work_is_named");
    let mut cluster = Cluster::start(plan(1, 4)).await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    run(&admin, &["class", "set", "UNUSED", "--copies", "5"]).await?;
    // Every upload to such a bucket fails, although the class holds no chunk.
    let document = tempfile::NamedTempFile::new()?;
    for (class, findings) in [
        ("UNUSED", &["class_unwritable UNUSED".to_owned()][..]),
        ("STANDARD", &[]),
    ] {
        std::fs::write(
            &document,
            format!("buckets: [{{name: {BUCKET}, storage_class: {class}}}]"),
        )?;
        run(&admin, &["apply", &document.path().to_string_lossy()]).await?;
        expect(&admin, "class_", findings).await?;
    }
    run(&admin, &["class", "set", "WIDE", "--copies", "4"]).await?;
    put(None, &cluster, "wide", "WIDE", content).await?;
    run(&admin, &["class", "set", "WIDE", "--copies", "5"]).await?;
    expect(&admin, "class_", &["class_unwritable WIDE".to_owned()]).await?;
    expect(&admin, "data_", &["data_under_replicated ".to_owned()]).await?;
    let blocked = expect(&admin, "repair_", &["repair_blocked ".to_owned()]).await?;
    assert_eq!(blocked[0].caused_by.as_deref(), Some("class_unwritable"));
    let classes = advice::run(&admin, Code::RepairBlocked, commands::CLASSES, &[]).await?;
    ensure!(classes.contains("WIDE"), "{classes}");
    advice::run(&admin, Code::ClassUnwritable, commands::SET_COPIES, &["4"]).await?;
    admin.wait_until_healthy(TIMEOUT).await?;

    expect(&admin, "backup_", &[]).await?;
    run(&admin, &["backup", "disable", "--yes"]).await?;
    expect(&admin, "backup_", &["backup_missing ".to_owned()]).await?;
    let backups = tempfile::tempdir()?;
    let directory = backups.path().to_string_lossy();
    advice::run(&admin, Code::BackupMissing, commands::BACK_UP, &[&directory]).await?;
    expect(&admin, "backup_", &[]).await?;
    advice::follow(&admin, Code::VendorBackupDisabled, commands::ENABLE_BACKUP).await?;

    run(&admin, &["vendor", "maintenance", "vendor-1", "--for", "1h"]).await?;
    cluster.agents[0].kill()?;
    expect(&admin, "vendor_", &["vendor_in_maintenance vendor-1".to_owned()]).await?;
    let degraded = expect(&admin, "class_", &["class_degraded WIDE".to_owned()]).await?;
    assert_eq!(degraded[0].caused_by.as_deref(), Some("vendor_in_maintenance"));

    send(
        None,
        &cluster,
        Request::object("DELETE", BUCKET, "wide"),
        None,
        204,
    )
    .await?;
    expect(&admin, "class_", &[]).await?;

    // A class is also in use while a lifecycle rule moves objects to it.
    run(
        &admin,
        &[
            "class",
            "set",
            "GLACIER",
            "--copies",
            "2",
            "--device-class",
            "tape",
        ],
    )
    .await?;
    let rules =
        b"<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter></Filter><Transition><Days>30</Days>\
        <StorageClass>GLACIER</StorageClass></Transition></Rule></LifecycleConfiguration>";
    let md5 = ullage_integration::s3::content_md5(rules);
    let (query, headers) = ([("lifecycle", "")], [("content-md5", md5.as_str())]);
    let request = Request::object("PUT", BUCKET, "").query(&query).headers(&headers);
    let s3 = cluster.s3(0);
    settle::until(TIMEOUT, async || {
        s3.send(&request, Body::Bytes(rules)).await?.expect(200)
    })
    .await?;
    let findings = expect(&admin, "class_", &["class_unwritable GLACIER".to_owned()]).await?;
    // The vendor in maintenance has nothing to do with it.
    ensure!(
        findings[0].cause.contains("without the device class") && findings[0].caused_by.is_none(),
        "{findings:?}"
    );
    send(
        None,
        &cluster,
        Request::object("DELETE", BUCKET, "").query(&query),
        None,
        204,
    )
    .await?;

    advice::follow(&admin, Code::VendorInMaintenance, commands::CANCEL_VENDOR).await?;
    cluster.restart_all().await?;
    run(&admin, &["vendor", "drain", "vendor-2", "--force"]).await?;
    expect(&admin, "vendor_", &["vendor_drained vendor-2".to_owned()]).await?;
    settle::until(TIMEOUT, async || {
        ensure!(
            cluster.agents[1].daemon.log()?.contains("vendor_drained"),
            "the vendor has not logged its finding"
        );
        Ok(())
    })
    .await?;
    advice::follow(&admin, Code::VendorDrained, commands::REMOVE_VENDOR).await?;
    admin.wait_until_healthy(TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn write_waits_for_the_last_space_if_a_killed_gateway_has_leased_it() -> anyhow::Result<()> {
    let small = content("write_waits_for_the_last_space");
    let mut plan = Plan {
        gateways: 2,
        ..plan(1, 2).without_deletion_delay()
    };
    for agent in &mut plan.agents {
        agent.device_capacity = 200 << 20;
    }
    let mut cluster = Cluster::start(plan).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0).retrying(Fault::FullDisk));
    s3.create_bucket(BUCKET).await?;
    for number in 0.. {
        let key = number.to_string();
        let body = Body::Content(Content::new(1, &key, 4 << 20));
        if s3
            .send(&Request::object("PUT", BUCKET, &key), body)
            .await?
            .status()
            == 507
        {
            break;
        }
    }
    s3.delete(BUCKET, "0").await?;
    cluster.settle(0).await?;
    // There is space for one lease, most of which stays unused.
    cluster.s3(1).put(BUCKET, "first", Body::Content(small)).await?;
    cluster.gateways[1].kill()?;
    admin.wait_until_healthy(TIMEOUT).await?;

    // This client does not retry.
    cluster.s3(0).put(BUCKET, "second", Body::Content(small)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reservation_waits_for_the_space_that_a_killed_gateway_has_leased() -> anyhow::Result<()> {
    let small = content("reservation_waits_for_the_space");
    let mut plan = Plan {
        gateways: 2,
        ..plan(1, 2).without_deletion_delay()
    };
    for agent in &mut plan.agents {
        (agent.devices, agent.device_capacity) = (1, 400 << 20);
    }
    let mut cluster = Cluster::start(plan).await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    let reserve = |mib: u64| {
        admin.output(&[
            "--json",
            "reserve",
            "create",
            "--size",
            &format!("{mib}MiB"),
            "--for",
            "1h",
        ])
    };
    // This finds nearly the largest reservation that fits.
    let mut size_mib = 400;
    let largest = loop {
        let output = reserve(size_mib)?;
        if output.status.success() {
            break serde_json::from_slice::<Reservation>(&output.stdout)?;
        }
        size_mib = size_mib.checked_sub(8).context("no reservation fits")?;
    };
    admin.run(&["reserve", "return", &largest.reservation])?;
    cluster.s3(1).put(BUCKET, "first", Body::Content(small)).await?;
    cluster.gateways[1].kill()?;
    admin.wait_until_healthy(TIMEOUT).await?;

    let mut waits = 0;
    loop {
        let output = reserve(size_mib - 8)?;
        let error = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            return Ok(());
        }
        waits += 1;
        ensure!(waits < 10 && error.contains("leases that end soon"), "{error}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disks_on_a_majority_of_metadata_nodes_stop_writes_but_not_reads() -> anyhow::Result<()> {
    const TEST: &str = "full_disks_on_a_majority_of_metadata_nodes_stop_writes_but_not_reads";
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(TEST, &reason);
        return Ok(());
    }
    let (content, directory) = (content(TEST), tempfile::tempdir()?);
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 2 << 30)?;
    let mut cluster = Cluster::prepare(plan(3, 2))?;
    let mut expected = Vec::new();
    for node in &cluster.metads[..2] {
        let (old, new) = (
            format!("{:?}", node.data()),
            format!("{:?}", disk.path().join(&node.name)),
        );
        node.edit_settings(&old, &new)?;
        expected.push(format!("metadata_disk_full {}", node.address));
    }
    cluster.start_all().await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    put(None, &cluster, "before", "STANDARD", content).await?;

    // A node counts as full below about 240 MiB here, and releases its ballast below a quarter of that.
    let filler = disk.fill(120 << 20)?;
    settle::until(TIMEOUT, async || {
        ensure!(cluster.leader(0)? == 2, "a node with a full disk is the leader");
        let findings = expect(&admin, "metadata_", &expected).await?;
        ensure!(
            findings.iter().all(|it| it.cause.contains("writes are refused")),
            "{findings:?}"
        );
        Ok(())
    })
    .await?;
    send(
        Some(Fault::FullDisk),
        &cluster,
        Request::object("PUT", BUCKET, "during"),
        Some(content),
        507,
    )
    .await?;

    // If the only node with free space is down, a full node must be elected after all.
    cluster.metads[2].kill()?;
    let s3 = cluster.s3(0);
    settle::during(Fault::Kill, TIMEOUT, async || {
        s3.check(BUCKET, "before", content).await
    })
    .await?;
    send(
        Some(Fault::Kill),
        &cluster,
        Request::object("DELETE", BUCKET, "before"),
        None,
        204,
    )
    .await?;

    std::fs::remove_file(filler)?;
    cluster.restart_all().await?;
    put(Some(Fault::Restart), &cluster, "after", "STANDARD", content).await?;
    admin.wait_until_healthy(TIMEOUT).await
}
