//! Each fault must produce a finding within 30 s that names the right machine and appears in `status`,
//! `doctor`, the metric and an alert. The finding must clear when the fault ends. The table below lists the
//! findings, and each test causes one fault.

pub(crate) mod advice;
mod catching_up;
mod dead_disk;
mod drill;
mod prometheus;
mod replication;

use anyhow::{Context as _, ensure};
use ullage_admin_api::deletion_delay::GetDeletionDelay;
use ullage_integration::clients::skip;
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::daemon::ready_deadline;
use ullage_integration::faults::{FileSystem, LoopFileSystem, corrupt_all_frames};
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::{layout, seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use drill::{Drill, Row};

const fn row(code: Code, alert: &'static str) -> Row {
    Row { code, alert }
}

const UNWRITABLE: Row = row(Code::ClassUnwritable, "UllageHealthFinding");
const SPACE_LOW: Row = row(Code::SpaceLow, "UllageRoomLow");
const BELOW_KEEP_FREE: Row = row(Code::DeviceBelowKeepFree, "UllageHealthFinding");
const DAMAGED: Row = row(Code::DeviceDamaged, "UllageCopiesDamaged");
const UNREADABLE: Row = row(Code::DataUnreadable, "UllageHealthFinding");
const OFFLINE: Row = row(Code::VendorOffline, "UllageHealthFinding");
const UNREACHABLE: Row = row(Code::VendorUnreachable, "UllageHealthFinding");
const ISOLATED: Row = row(Code::GatewayIsolated, "UllageHealthFinding");
const DISK_FULL: Row = row(Code::MetadataDiskFull, "UllageMetadataDiskFull");
const NODE_OFFLINE: Row = row(Code::MetadataNodeOffline, "UllageMetadataQuorumAtRisk");
const LOST: Row = row(Code::VendorLost, "UllageVendorDead");
const NO_QUORUM: Row = row(Code::MetadataNoQuorum, "UllageMetadataNoLeader");
const NO_GATEWAY: Row = row(Code::NoGateway, "UllageGatewayAbsent");
const PRICE: Row = row(Code::VendorPriceIncrease, "UllageHealthFinding");

/// The subjects of a finding about the store as a whole.
const CLUSTER: &[&str] = &[""];
const BUCKET: &str = "watched";
const DEVICE_BYTES: u64 = 512 << 20;

fn plan(metads: usize, vendors: usize) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        device_capacity: DEVICE_BYTES,
        ..AgentPlan::default()
    };
    Plan {
        metads,
        gateways: 1,
        agents: vec![agent; vendors],
        ..Plan::default()
    }
}

/// Stores objects that are too large to be kept inline, and returns their keys and contents.
async fn store(cluster: &Cluster, count: usize) -> anyhow::Result<Vec<(String, Content)>> {
    let seed = seed::announce("health");
    cluster.s3(0).create_bucket(BUCKET).await?;
    let mut objects = Vec::new();
    for number in 0..count {
        let key = format!("object-{number}");
        let content = Content::new(seed, &key, 60_000);
        put(None, cluster, &key, content).await?;
        objects.push((key, content));
    }
    Ok(objects)
}

async fn put(fault: Option<Fault>, cluster: &Cluster, key: &str, content: Content) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    settle::during(fault, ready_deadline(), async || {
        s3.put(BUCKET, key, Body::Content(content)).await.map(drop)
    })
    .await
}

async fn check_all(fault: Fault, cluster: &Cluster, objects: &[(String, Content)]) -> anyhow::Result<()> {
    let s3 = cluster.s3(0);
    for (key, content) in objects {
        settle::during(fault, ready_deadline(), async || {
            s3.check(BUCKET, key, *content).await
        })
        .await?;
    }
    Ok(())
}

fn restart_with(node: &mut Node, old: &str, new: &str) -> anyhow::Result<()> {
    node.kill()?;
    node.edit_settings(old, new)?;
    node.spawn()
}

/// The setting with which `agent` listens on its advertised port, and one that leaves that port closed.
fn listen_settings(agent: &Node) -> (String, String) {
    let setting = |address| format!("listen = \"{address}\"");
    (setting(agent.address), setting(agent.host.at(9329)))
}

/// An ext4 file system of 512 MiB, with the directory of its image.
fn small_disk(test: &str) -> anyhow::Result<Option<(LoopFileSystem, tempfile::TempDir)>> {
    if let Some(reason) = LoopFileSystem::unavailable(FileSystem::Ext4) {
        skip(test, &reason);
        return Ok(None);
    }
    let directory = tempfile::tempdir()?;
    let disk = LoopFileSystem::create(FileSystem::Ext4, directory.path(), 512 << 20)?;
    Ok(Some((disk, directory)))
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_file_system_filled_by_other_files() -> anyhow::Result<()> {
    let Some(disk) = small_disk("reports_file_system_filled_by_other_files")? else {
        return Ok(());
    };
    let mut cluster = Cluster::prepare(plan(1, 2))?;
    for agent in &cluster.agents {
        let device = disk.0.path().join(&agent.name);
        std::fs::create_dir(&device)?;
        let old = format!(
            "path = {:?}\ncapacity = {DEVICE_BYTES}",
            agent.directory.join("d1")
        );
        agent.edit_settings(&old, &format!("path = {device:?}"))?;
    }
    cluster.start_all().await?;
    let objects = store(&cluster, 4).await?;
    let mut drill = Drill::begin(&cluster).await?;

    disk.0.fill(4 << 20)?;
    // The vendors first erase the objects that `doctor` has deleted, which can free more than `keep_free`.
    settle::until(settle::deadline(), async || {
        let status = cluster.admin(0).status()?;
        let finding = status.finding(UNWRITABLE.code.name());
        finding.map(drop).context("space is still being freed")
    })
    .await?;
    let file = disk.0.fill(4 << 20)?;
    let expected: [(Row, &[&str]); 3] = [
        (UNWRITABLE, &["STANDARD"]),
        (SPACE_LOW, CLUSTER),
        (BELOW_KEEP_FREE, &["vendor-1", "vendor-2"]),
    ];
    drill.expect(&cluster, &expected).await?;
    // `status` reads the space before the findings, so the first status that has the findings can still show
    // the old space.
    settle::until(ready_deadline(), async || {
        let free = cluster.admin(0).status()?.room.free;
        ensure!(free == 0, "{free} bytes are counted as free");
        Ok(())
    })
    .await?;
    check_all(Fault::FullDisk, &cluster, &objects).await?;

    std::fs::remove_file(file)?;
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_damage_found_by_read() -> anyhow::Result<()> {
    // At this rate the scrub, and with it the finding, lasts until the agent restarts without the setting.
    const SLOW_SCRUB: &str = "urgent_scrub_rate = '100B/s'";
    let mut plan = plan(1, 2);
    plan.agents[0].settings = SLOW_SCRUB.to_owned();
    let mut cluster = Cluster::start(plan).await?;
    let objects = store(&cluster, 16).await?;
    let mut drill = Drill::begin(&cluster).await?;

    let mut random = seed::generator(seed::announce("reports_damage_found_by_read"), 1);
    for segment in layout::segment_files(&cluster.devices(0)[0]) {
        corrupt_all_frames(&segment, &mut random)?;
    }
    // With the other vendor down, the read has to use the damaged copy.
    cluster.agents[1].kill()?;
    let (key, content) = &objects[0];
    ensure!(cluster.s3(0).check(BUCKET, key, *content).await.is_err());
    cluster.agents[1].spawn()?;
    drill.expect(&cluster, &[(DAMAGED, &["vendor-1"])]).await?;

    restart_with(&mut cluster.agents[0], SLOW_SCRUB, "")?;
    drill.end(&cluster).await?;
    // The copies that no client has read were repaired too.
    cluster.agents[1].kill()?;
    check_all(Fault::Kill, &cluster, &objects).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_offline_vendors_and_unreadable_data() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 4)).await?;
    let objects = store(&cluster, 8).await?;
    let admin = cluster.admin(0);
    admin.run(&["rebalance", "pause"])?;
    let mut drill = Drill::begin(&cluster).await?;

    let key = &objects[0].0;
    let copies = admin.fat_show(BUCKET, key)?.chunks.remove(0).copies;
    let vendors = admin.vendors()?;
    let holders = vendors
        .iter()
        .filter(|vendor| copies.iter().any(|copy| copy.vendor == vendor.vendor));
    let names: Vec<&str> = holders.map(|vendor| vendor.name.as_str()).collect();
    for name in &names {
        let index = cluster.agent_named(name)?;
        cluster.agents[index].kill()?;
    }
    drill
        .expect(&cluster, &[(OFFLINE, &names), (UNREADABLE, CLUSTER)])
        .await?;
    let vendors = advice::run(&admin, Code::DataUnreadable, commands::VENDORS, &[]).await?;
    ensure!(names.iter().all(|name| vendors.contains(name)), "{vendors}");
    let lost = advice::paste(&admin, Code::DataUnreadable, commands::LOST, &[]).await?;
    settle::until(ready_deadline(), async || {
        let status = cluster.admin(0).health()?;
        ensure!(status["chunks"]["unreadable"].as_u64() > Some(0), "{status}");
        let listed = lost.run()?;
        ensure!(listed.contains(key), "{listed}");
        Ok(())
    })
    .await?;

    cluster.restart_all().await?;
    drill.end(&cluster).await?;
    check_all(Fault::Restart, &cluster, &objects).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_vendor_with_closed_advertised_port() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 3)).await?;
    store(&cluster, 4).await?;
    let mut drill = Drill::begin(&cluster).await?;

    // An empty vendor might leave the store healthy.
    let name = cluster.admin(0).fullest_vendor()?.name;
    let index = cluster.agent_named(&name)?;
    let agent = &mut cluster.agents[index];
    let (open, closed) = listen_settings(agent);
    restart_with(agent, &open, &closed)?;
    drill.expect(&cluster, &[(UNREACHABLE, &[&name])]).await?;
    settle::until(ready_deadline(), async || {
        let free = cluster.admin(0).status()?.room.free;
        ensure!(free <= 2 * DEVICE_BYTES, "{free} bytes are counted as free");
        let log = cluster.agents[index].daemon.log()?;
        ensure!(
            log.contains(UNREACHABLE.code.name()),
            "the vendor's log does not report the finding"
        );
        Ok(())
    })
    .await?;

    restart_with(&mut cluster.agents[index], &closed, &open)?;
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_isolated_gateway_when_all_vendor_ports_are_closed() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 2)).await?;
    let mut drill = Drill::begin(&cluster).await?;

    for agent in &mut cluster.agents {
        let (open, closed) = listen_settings(agent);
        restart_with(agent, &open, &closed)?;
    }
    drill.expect_in_metrics(&cluster, &[ISOLATED]).await?;
    settle::until(ready_deadline(), async || {
        let status = cluster.admin(0).status()?;
        ensure!(
            !status.healthy && status.finding(ISOLATED.code.name()).is_some(),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    let paths = advice::run(&cluster.admin(0), Code::GatewayIsolated, commands::PATHS, &[]).await?;
    ensure!(
        paths.contains("vendor-1") && paths.contains("vendor-2"),
        "{paths}"
    );

    for agent in &mut cluster.agents {
        let (open, closed) = listen_settings(agent);
        restart_with(agent, &closed, &open)?;
    }
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_full_disk_on_leader() -> anyhow::Result<()> {
    let Some(disk) = small_disk("reports_full_disk_on_leader")? else {
        return Ok(());
    };
    let mut cluster = Cluster::prepare(plan(3, 2))?;
    let node = &cluster.metads[0];
    let address = node.address.to_string();
    node.edit_settings(
        &format!("{:?}", node.data()),
        &format!("{:?}", disk.0.path().join("data")),
    )?;
    cluster.start_all().await?;
    let objects = store(&cluster, 1).await?;
    let mut drill = Drill::begin(&cluster).await?;
    settle::until(settle::deadline(), async || {
        let members = cluster.admin(0).members()?.members;
        if let Some(member) = members
            .iter()
            .find(|member| member.address == address && !member.leads)
        {
            cluster.admin(0).run(&["metad", "transfer", &member.node.0])?;
        }
        ensure!(cluster.leader(0)? == 0, "another node is the leader");
        Ok(())
    })
    .await?;

    let file = disk.0.fill(24 << 20)?;
    drill.expect(&cluster, &[(DISK_FULL, &[&address])]).await?;
    put(Some(Fault::FullDisk), &cluster, "later", objects[0].1).await?;
    settle::until(ready_deadline(), async || {
        ensure!(cluster.leader(0)? != 0, "the full node is still the leader");
        Ok(())
    })
    .await?;

    std::fs::remove_file(file)?;
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_lost_vendors_offline_metadata_node_and_lost_quorum() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(Plan {
        metad_settings: SHORT_VENDOR_TIMEOUTS.to_owned(),
        ..plan(3, 4)
    })
    .await?;
    let objects = store(&cluster, 4).await?;
    let mut drill = Drill::begin(&cluster).await?;

    // Empty vendors might leave the store healthy.
    let fullest = cluster.admin(0).fullest_vendor()?.name;
    let other = if fullest == "vendor-1" {
        "vendor-2"
    } else {
        "vendor-1"
    };
    let names = [fullest.as_str(), other];
    for name in names {
        let index = cluster.agent_named(name)?;
        cluster.agents[index].kill()?;
    }
    drill.expect(&cluster, &[(LOST, &names[..])]).await?;

    // Kill the followers, so that the last node is a leader that has to notice that it is alone.
    let leader = cluster.wait_for_leader(0).await?;
    let [first, second] = [1, 2].map(|offset| (leader + offset) % cluster.metads.len());
    cluster.metads[first].kill()?;
    let address = cluster.metads[first].address.to_string();
    drill.expect(&cluster, &[(NODE_OFFLINE, &[&address])]).await?;

    cluster.metads[second].kill()?;
    drill.expect(&cluster, &[(NO_QUORUM, CLUSTER)]).await?;
    settle::until(ready_deadline(), async || {
        let members = cluster.admin(0).members()?.members;
        ensure!(
            members.len() == 3 && members.iter().all(|member| !member.leads),
            "{members:?}"
        );
        Ok(())
    })
    .await
    .context("`metad list` without a quorum")?;

    cluster.restart_all().await?;
    drill.end(&cluster).await?;
    check_all(Fault::Restart, &cluster, &objects).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_that_no_gateway_is_running() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 2)).await?;
    let mut drill = Drill::begin(&cluster).await?;

    cluster.gateways[0].kill()?;
    drill.expect_in_metrics(&cluster, &[NO_GATEWAY]).await?;
    let doctor = drill::admin(&cluster, &["doctor"])?;
    ensure!(!doctor.status.success(), "{doctor:?}");

    cluster.restart_all().await?;
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_vendor_price_increase() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 2)).await?;
    let mut drill = Drill::begin(&cluster).await?;

    restart_with(&mut cluster.agents[1], "price = 0", "price = 1000000000000000")?;
    drill.expect(&cluster, &[(PRICE, &["vendor-2"])]).await?;

    advice::follow(
        &cluster.admin(0),
        Code::VendorPriceIncrease,
        commands::APPROVE_PRICE,
    )
    .await?;
    drill.end(&cluster).await
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_ends_pauses_and_a_probation_without_audits() -> anyhow::Result<()> {
    let cluster = Cluster::start(Plan {
        metad_settings: "vendors.audits_per_day = 0".to_owned(),
        ..plan(1, 3)
    })
    .await?;
    store(&cluster, 1).await?;
    let admin = cluster.admin(0);
    admin.run(&["repair", "pause"])?;
    advice::follow(&admin, Code::RepairPaused, commands::RESUME_REPAIR).await?;
    admin.run(&["rebalance", "pause"])?;
    advice::follow(&admin, Code::RebalancingPaused, commands::RESUME_REBALANCING).await?;
    admin.run(&["vendor", "probation", "vendor-1", "--audits", "5"])?;
    advice::follow(&admin, Code::ProbationStalled, commands::END_PROBATION).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn advice_adds_a_vendor_narrows_a_class_and_delays_deletions() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(plan(1, 3).without_deletion_delay()).await?;
    let admin = cluster.admin(0);
    admin.run(&["class", "set", "STANDARD", "--data-shards=3", "--parity-shards=1"])?;
    let token = advice::run(&admin, Code::ClassDegraded, commands::INVITE, &[]).await?;
    let added = cluster.add_agent(&AgentPlan::default())?;
    std::fs::write(cluster.agents[added].directory.join("join-token"), token)?;
    cluster.agents[added].restart().await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    admin.run(&["class", "set", "STANDARD", "--data-shards=4", "--parity-shards=1"])?;
    advice::run(&admin, Code::ClassDegraded, commands::SET_SHARDS, &["3", "1"]).await?;
    admin.wait_until_healthy(settle::deadline()).await?;

    admin.run(&["backup", "disable", "--yes"])?;
    advice::run(&admin, Code::VendorBackupDisabled, commands::DELAY_DELETION, &[]).await?;
    let delay = admin.call(&GetDeletionDelay {}).await?.total;
    ensure!(delay.delay_ms == 14 * 24 * 3_600_000, "{delay:?}");
    Ok(())
}
