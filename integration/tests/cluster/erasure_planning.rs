//! Health findings, rolling restarts, reservations and what-if estimates for erasure-coded classes.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use rustix::process::Signal;
use serde_json::Value;
use ullage_integration::admin_json::{Admin, Finding};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::s3::Request;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "coded";
const MIB: u64 = 1 << 20;
const TIMEOUT: Duration = Duration::from_secs(60);
/// Vendors soon count as offline, but are not declared lost while a test runs.
const QUICK_OUTAGES: &str = "vendors.heartbeat_ms = 300\nvendors.stale_ms = 3000";

/// Starts a cluster with one vendor for each of `zones`, and sets STANDARD to `data` + `parity` shards.
async fn start(zones: &[&str], (data, parity): (&str, &str)) -> anyhow::Result<Cluster> {
    let agent = |zone: &&str| AgentPlan {
        devices: 1,
        zone: Some((*zone).to_owned()),
        settings: "shutdown_timeout_s = 120".to_owned(),
        ..AgentPlan::default()
    };
    let cluster = Cluster::start(Plan {
        metads: 1,
        gateways: 1,
        agents: zones.iter().map(agent).collect(),
        metad_settings: QUICK_OUTAGES.to_owned(),
        ..Plan::default()
    })
    .await?;
    let shards = ["--data-shards", data, "--parity-shards", parity];
    let set = ["class", "set", "STANDARD", "--chunk", "1MiB"];
    cluster.admin(0).run(&[&set[..], &shards].concat())?;
    cluster.s3(0).create_bucket(BUCKET).await?;
    Ok(cluster)
}

/// Stores an object whose first chunk has `shards` shards. A write gets fewer if a vendor responds late, and is
/// then repeated.
async fn put(cluster: &Cluster, key: &str, content: Content, shards: usize) -> anyhow::Result<()> {
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    settle::until(TIMEOUT, async || {
        s3.put(BUCKET, key, Body::Content(content)).await?.expect(200)?;
        let stored = admin.fat_show(BUCKET, key)?.chunks.remove(0).copies.len();
        ensure!(stored == shards, "{key} has {stored} shards");
        Ok(())
    })
    .await?;
    admin.wait_until_replicated(TIMEOUT).await.map(drop)
}

/// Returns the index of the agent that holds each shard of an object's first chunk. Placement is random.
fn agents_by_shard(cluster: &Cluster, key: &str) -> anyhow::Result<Vec<usize>> {
    let admin = cluster.admin(0);
    let vendors = admin.vendors()?;
    let mut copies = admin.fat_show(BUCKET, key)?.chunks.remove(0).copies;
    copies.sort_by_key(|copy| copy.shard);
    let agents = copies.iter().map(|copy| {
        let row = vendors.iter().find(|it| it.vendor == copy.vendor);
        cluster.agent_named(&row.context("no such vendor")?.name)
    });
    agents.collect()
}

async fn wait_for_finding(admin: &Admin, code: &str, text: &str) -> anyhow::Result<Finding> {
    settle::until(TIMEOUT, async || {
        let findings = admin.findings()?;
        let all = format!("{findings:?}");
        let found = findings
            .into_iter()
            .find(|it| it.code == code && it.cause.contains(text));
        found.with_context(|| format!("no {code} with {text:?} in {all}"))
    })
    .await
}

fn what_if(admin: &Admin, arguments: &[&str]) -> anyhow::Result<Value> {
    Ok(serde_json::from_str(
        &admin.run(&[&["--json", "fat", "what-if"], arguments].concat())?,
    )?)
}

#[tokio::test(flavor = "multi_thread")]
async fn stripes_written_without_one_vendor_survive_the_loss_of_another_zone() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_zone_loss"), "object", MIB);
    let mut cluster = start(&["a", "a", "b", "b", "c", "c"], ("4", "2")).await?;
    let s3 = cluster.s3(0);
    put(&cluster, "complete", content, 6).await?;

    cluster.agents[5].kill()?;
    // The first write discovers the failure while it sends, and the second knows of it beforehand.
    s3.put(BUCKET, "first", Body::Content(content))
        .await?
        .expect(200)?;
    wait_for_finding(&cluster.admin(0), "vendor_offline", "vendor-6").await?;
    s3.put(BUCKET, "second", Body::Content(content))
        .await?
        .expect(200)?;

    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    for key in ["first", "second"] {
        s3.check(BUCKET, key, content).await.context(key)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_offline_vendors_before_and_after_stripes_become_unreadable() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_offline"), "object", MIB);
    let mut cluster = start(&["a", "b", "c", "d", "e", "f"], ("4", "2")).await?;
    let admin = cluster.admin(0);
    put(&cluster, "object", content, 6).await?;
    let holders = agents_by_shard(&cluster, "object")?;

    cluster.agents[holders[5]].kill()?;
    cluster.agents[holders[4]].kill()?;
    wait_for_finding(
        &admin,
        "class_degraded",
        "needs 6 vendors for 4+2 shards, and 4 vendors",
    )
    .await?;
    let status = admin.status()?;
    ensure!(
        !status.healthy && status.finding("data_unreadable").is_none(),
        "{status:?}"
    );

    // Without the first shard, a read fails before its response has started.
    cluster.agents[holders[0]].kill()?;
    wait_for_finding(
        &admin,
        "data_unreadable",
        "1 chunk has all copies or too many shards",
    )
    .await?;
    let listed: Value = serde_json::from_str(&admin.run(&["--json", "fat", "lost"])?)?;
    ensure!(
        listed[0]["key"] == "object" && listed[0]["state"] == "unreadable",
        "{listed}"
    );
    cluster.s3(0).get(BUCKET, "object").await?.expect(503)?;

    cluster.agents[holders[1]].kill()?;
    cluster.agents[holders[2]].kill()?;
    wait_for_finding(&admin, "class_unwritable", "5 offline").await?;
    let small = Body::Content(content.part(0, 40_000));
    let request = Request::object("PUT", BUCKET, "other");
    cluster.s3(0).send(&request, small).await?.expect(503).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn stripe_without_enough_shards_serves_only_the_ranges_that_remain() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_partial"), "object", MIB);
    let mut cluster = start(&["a", "b", "c", "d", "e", "f"], ("4", "2")).await?;
    put(&cluster, "object", content, 6).await?;
    for &agent in &agents_by_shard(&cluster, "object")?[3..] {
        cluster.agents[agent].kill()?;
    }
    wait_for_finding(&cluster.admin(0), "data_unreadable", "1 chunk").await?;

    let s3 = cluster.s3(0);
    let read = async |range: &str| {
        let headers = [("range", range)];
        let request = Request::object("GET", BUCKET, "object").headers(&headers);
        s3.send(&request, Body::Empty).await
    };
    let intact = MIB / 4 * 3;
    read(&format!("bytes={intact}-")).await?.expect(503)?;
    let response = read(&format!("bytes=0-{}", intact - 1)).await?.expect(206)?;
    ensure!(response.body == content.part(0, intact).to_vec(), "wrong bytes");

    // The response starts with the first shard, and is cut short at the missing one.
    let whole = s3.get(BUCKET, "object").await.map(|it| it.status());
    let outcome = format!("{whole:?}");
    ensure!(outcome.contains("before the end of the body"), "{outcome}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn reports_too_few_zones_until_the_class_opts_out() -> anyhow::Result<()> {
    let cluster = start(&["a", "a", "b"], ("2", "1")).await?;
    let admin = cluster.admin(0);
    let finding = wait_for_finding(&admin, "class_degraded", "2+1 shards").await?;
    ensure!(
        finding
            .next_step
            .contains("3 shards with at most 1 per zone need at least 3 zones"),
        "{finding:?}"
    );
    ensure!(!admin.status()?.healthy);
    advice::run(&admin, Code::ClassDegraded, commands::SET_ONE_ZONE, &[]).await?;
    admin.wait_until_healthy(TIMEOUT).await
}

/// Restarts a vendor that has received SIGTERM as soon as it exits, as a service manager would.
async fn restart_after_exit(agent: &mut Node) -> anyhow::Result<()> {
    let status = agent.daemon.wait_exit(TIMEOUT).await?;
    ensure!(status.success(), "a vendor exited with {status}");
    agent.restart().await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendors_of_a_zone_with_more_than_m_shards_restart_one_at_a_time() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_restart"), "object", MIB);
    let mut cluster = start(&["a", "a", "b"], ("2", "1")).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    admin.run(&["class", "update", "STANDARD", "--zones", "1"])?;
    put(&cluster, "object", content, 3).await?;
    // The class now limits shards per zone again, but the stored stripe still has two in zone a.
    admin.run(&["class", "update", "STANDARD", "--zones", "0"])?;

    let [first, second, _] = &mut cluster.agents[..] else {
        anyhow::bail!("expected three vendors")
    };
    first.stop().await?;
    second.daemon.signal(Signal::TERM)?;
    settle::until(TIMEOUT, async || {
        let vendors = admin.run(&["--json", "vendor", "list"])?;
        ensure!(vendors.contains(" is offline"), "no vendor is waiting: {vendors}");
        Ok(())
    })
    .await?;
    let is_done = AtomicBool::new(false);
    let restarts = async {
        first.restart().await?;
        restart_after_exit(second).await?;
        is_done.store(true, Ordering::Relaxed);
        Ok(())
    };
    let reads = async {
        while !is_done.load(Ordering::Relaxed) {
            s3.check(BUCKET, "object", content).await?;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(restarts, reads).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn reservation_and_what_if_count_shards_instead_of_copies() -> anyhow::Result<()> {
    const BYTES: u64 = 16 * MIB;
    let content = Content::new(seed::announce("erasure_planning_space"), "object", BYTES);
    let cluster = start(&["a", "a", "b", "b", "c", "c"], ("4", "2")).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));

    let reservation = admin.reservation(&["reserve", "create", "--size", "16MiB", "--for", "1h"])?;
    // Each vendor holds a quarter of the data, and two chunks of headroom.
    let shares: Vec<u64> = reservation.vendors.iter().map(|it| it.reserved / MIB).collect();
    ensure!(shares == [6; 6], "{reservation:?}");
    let headers = [("x-ullage-reservation", reservation.reservation.as_str())];
    let request = Request::object("PUT", BUCKET, "object").headers(&headers);
    s3.send(&request, Body::Content(content)).await?.expect(200)?;
    admin.wait_until_replicated(TIMEOUT).await?;
    let after = admin.reservation(&["reserve", "show", &reservation.reservation])?;
    ensure!(after.used > BYTES * 8 / 10 && after.short == 0, "{after:?}");

    let estimate = what_if(&admin, &["--bytes", "100MiB", "--without", "vendor-1"])?;
    let layout = &estimate["layout"];
    ensure!(
        layout["vendor_losses"] == 2 && layout["zone_losses"] == 1,
        "{estimate}"
    );
    ensure!(
        layout["repair_factor"] == 4 && layout["space_percent"] == 155,
        "{estimate}"
    );
    ensure!(
        layout["repair_bytes"].as_u64().map(|bytes| bytes / MIB) == Some(16),
        "{estimate}"
    );
    ensure!(
        layout["usable_bytes"] == 0,
        "five vendors hold no full stripe: {estimate}"
    );
    let summary = estimate["summary"].to_string();
    ensure!(
        summary.contains("needs 6 vendors, but 5 are eligible") && !summary.contains("no space"),
        "{summary}"
    );

    let estimate = what_if(&admin, &["--data-shards", "2", "--parity-shards", "1"])?;
    let conversion = &estimate["layout"]["conversion"];
    ensure!(conversion["chunks"] == 16, "{estimate}");
    ensure!(
        conversion["written_bytes"].as_u64().map(|bytes| bytes / MIB) == Some(24),
        "{estimate}"
    );
    let text = admin.run(&["fat", "what-if", "--copies", "3"])?;
    ensure!(text.contains("Converting 16 stored chunks"), "{text}");
    ensure!(
        admin
            .run(&["fat", "what-if", "--data-shards", "1", "--parity-shards", "1"])
            .is_err()
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_that_lacks_one_vendor_keeps_all_parity_shards() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_five"), "object", MIB);
    let mut cluster = start(&["a", "a", "b", "b", "c"], ("4", "2")).await?;
    put(&cluster, "object", content, 5).await?;
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    cluster.s3(0).check(BUCKET, "object", content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_of_shards_and_copies_continue_while_one_of_three_required_zones_is_offline()
-> anyhow::Result<()> {
    let seed = seed::announce("erasure_planning_zone_outage");
    let mut cluster = start(&["a", "a", "b", "b", "c", "c"], ("4", "2")).await?;
    let (admin, s3) = (cluster.admin(0), cluster.s3(0));
    admin.run(&["class", "update", "STANDARD", "--zones", "3"])?;
    admin.run(&["class", "set", "COPIES", "--copies", "3", "--zones", "3"])?;
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    wait_for_finding(&admin, "class_degraded", "4 vendors in 2 zones").await?;
    for (class, bytes) in [
        ("STANDARD", MIB),
        ("STANDARD", 100_000),
        ("STANDARD", 40_000),
        ("COPIES", MIB),
    ] {
        let (content, headers) = (Content::new(seed, class, bytes), [("x-amz-storage-class", class)]);
        let request = Request::object("PUT", BUCKET, class).headers(&headers);
        s3.send(&request, Body::Content(content)).await?.expect(200)?;
        s3.check(BUCKET, class, content).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn what_if_places_every_shard_of_the_removed_vendors() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_two_removed"), "object", MIB);
    let cluster = start(&["a", "b", "c", "d"], ("2", "1")).await?;
    let admin = cluster.admin(0);
    put(&cluster, "object", content, 3).await?;
    let mut holders = admin.vendors()?;
    holders.retain(|vendor| vendor.room.used > 0);
    let arguments = ["--without", &holders[0].name, "--without", &holders[1].name];
    let estimate = what_if(&admin, &arguments)?;
    ensure!(
        estimate["moves"]["short"]["no other eligible vendor is online"] == 1,
        "{estimate}"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_do_not_leave_a_shard_for_a_drained_vendor() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_drained"), "object", MIB);
    let mut cluster = start(&["a", "a", "b", "b", "c", "c"], ("4", "2")).await?;
    cluster
        .admin(0)
        .run(&["vendor", "drain", &cluster.agents[5].name, "--force"])?;
    put(&cluster, "object", content, 5).await?;
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    cluster.s3(0).check(BUCKET, "object", content).await
}

#[tokio::test(flavor = "multi_thread")]
async fn only_repair_exceeds_the_zone_limit_and_only_until_another_zone_is_available() -> anyhow::Result<()> {
    let content = Content::new(seed::announce("erasure_planning_zone_limit"), "object", MIB);
    let mut cluster = start(&["a", "a", "b", "c"], ("2", "1")).await?;
    let admin = cluster.admin(0);
    put(&cluster, "object", content, 3).await?;
    let mut zone_a = admin.vendors()?;
    zone_a.retain(|it| cluster.agents[..2].iter().any(|agent| agent.name == it.name));
    let expect_in_zone_a = async |expected| {
        let mut shards = admin.fat_show(BUCKET, "object")?.chunks.remove(0).copies;
        shards.retain(|shard| shard.state == "good" && zone_a.iter().any(|it| it.vendor == shard.vendor));
        ensure!(shards.len() == expected, "{shards:?}");
        Ok(())
    };

    let last = cluster.agents[3].name.clone();
    admin.run(&["vendor", "drain", &last, "--force"])?;
    wait_for_finding(&admin, "repair_blocked", "zone").await?;
    expect_in_zone_a(1).await?;

    cluster.agents[3].kill()?;
    admin.run(&["vendor", "remove", &last, "--force", "--yes"])?;
    settle::until(TIMEOUT, async || expect_in_zone_a(2).await).await?;

    let new = cluster.add_agent(&AgentPlan {
        zone: Some("d".to_owned()),
        ..AgentPlan::default()
    })?;
    cluster.agents[new].restart().await?;
    settle::until(TIMEOUT, async || expect_in_zone_a(1).await).await?;
    cluster.agents[0].kill()?;
    cluster.agents[1].kill()?;
    cluster.s3(0).check(BUCKET, "object", content).await
}
