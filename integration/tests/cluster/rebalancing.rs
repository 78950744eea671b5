//! Rebalancing fills a new vendor within the rules of each class. The operator can pause and rate-limit both
//! rebalancing and repair.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde::Deserialize;
use ullage_integration::admin_json::{Admin, Id};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::Request;
use ullage_integration::{seed, settle};
use ullage_metad_health::commands;
use ullage_model::health::Code;

use crate::health::advice;

const BUCKET: &str = "cellar";
const MIB: u64 = 1 << 20;
/// The limit that the tests set, in bytes per second. Every object is one chunk of 1 MiB.
const RATE: u64 = 2 * MIB;
/// How long a state must last to count as stable: several iterations of the leader's moves task.
const STABLE: Duration = Duration::from_secs(3);
/// Classes that must keep their copies off the new vendor, each for a different reason.
const PINNED: [(&str, [&str; 2]); 5] = [
    ("REGION", ["--regions", "here"]),
    ("ZONES", ["--zones", "2"]),
    ("PRICE", ["--max-price", "5"]),
    ("DEVICES", ["--device-class", "ssd"]),
    ("LATENCY", ["--max-latency", "10s"]),
];

/// The output of `repair status` or `rebalance status`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
struct Moves {
    paused: bool,
    limit_bytes_per_second: Option<u64>,
    in_flight: u64,
    moved_copies: u64,
}

/// Retries a command until it succeeds, because the leader may change at any time.
async fn run(admin: &Admin, arguments: &[&str]) -> anyhow::Result<String> {
    settle::until(settle::deadline(), async || admin.run(arguments)).await
}

async fn moves(admin: &Admin, kind: &str) -> anyhow::Result<Moves> {
    Ok(serde_json::from_str(
        &run(admin, &["--json", kind, "status"]).await?,
    )?)
}

async fn wait_for_finding(admin: &Admin, code: &str, cause: Option<&str>) -> anyhow::Result<()> {
    settle::until(settle::deadline(), async || {
        let status = admin.status()?;
        let is_as_expected = match (status.finding(code), cause) {
            (Some(finding), Some(cause)) => finding.cause.contains(cause),
            (finding, cause) => finding.is_none() && cause.is_none(),
        };
        ensure!(is_as_expected, "{:?}", status.findings);
        Ok(())
    })
    .await
}

async fn store(
    cluster: &Cluster,
    seed: u64,
    class: &str,
    count: u64,
) -> anyhow::Result<Vec<(String, Content)>> {
    let (s3, headers) = (cluster.s3(0), [("x-amz-storage-class", class)]);
    let mut objects = Vec::new();
    for number in 0..count {
        let key = format!("{class}/{number}");
        let content = Content::new(seed, &key, MIB);
        let request = Request::object("PUT", BUCKET, &key).headers(&headers);
        s3.send(&request, Body::Content(content)).await?.expect(200)?;
        objects.push((key, content));
    }
    Ok(objects)
}

/// Returns the vendors that have a good copy of an object.
async fn holders(admin: &Admin, key: &str) -> anyhow::Result<BTreeSet<Id>> {
    let object = settle::until(settle::deadline(), async || admin.fat_show(BUCKET, key)).await?;
    let copies = object.chunks.into_iter().flat_map(|chunk| chunk.copies);
    Ok(copies
        .filter(|copy| copy.state == "good")
        .map(|copy| copy.vendor)
        .collect())
}

/// Returns a vendor's id and the number of copies that it holds.
async fn vendor(admin: &Admin, name: &str) -> anyhow::Result<(Id, u64)> {
    let vendors = settle::until(settle::deadline(), async || admin.vendors()).await?;
    let row = vendors
        .into_iter()
        .find(|row| row.name == name)
        .context("unknown vendor")?;
    Ok((row.vendor, row.room.used / MIB))
}

/// Resumes `kind`, and checks the limit at every poll until `progress` reports `copies` moves.
async fn resume_within_limit(
    admin: &Admin,
    kind: &str,
    copies: u64,
    progress: impl AsyncFn() -> anyhow::Result<u64>,
) -> anyhow::Result<()> {
    let resumed = Instant::now();
    run(admin, &[kind, "resume"]).await?;
    loop {
        let moved = progress().await?;
        let elapsed = resumed.elapsed();
        // Two seconds of allowance may be saved up. One chunk may start on credit, and one more after a leader change.
        let allowed = u128::from(RATE) * (elapsed.as_millis() + 2000) / 1000 + u128::from(2 * MIB);
        ensure!(
            u128::from(moved * MIB) <= allowed,
            "{moved} MiB moved in {elapsed:?}"
        );
        if moved >= copies {
            return Ok(());
        }
        ensure!(elapsed < settle::deadline(), "only {moved} copies have moved");
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

fn plan(metads: usize, vendors: usize) -> Plan {
    let agent = AgentPlan {
        devices: 1,
        // 192 MiB of this is usable.
        device_capacity: 320 * MIB,
        ..AgentPlan::default()
    };
    Plan {
        metads,
        agents: vec![agent; vendors],
        gateways: 1,
        metad_settings: "vendors.heartbeat_ms = 300".to_owned(),
        ..Plan::default()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rebalancing_fills_new_vendor_within_class_rules_and_rate_limit() -> anyhow::Result<()> {
    let seed = seed::announce("rebalancing_fills_new_vendor_within_class_rules_and_rate_limit");
    let mut cluster = Cluster::start(plan(3, 2)).await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    // These are stored first, so rebalancing must get past copies that cannot move.
    let mut pinned = Vec::new();
    for (class, rule) in PINNED {
        run(
            &admin,
            &[
                &["class", "set", class, "--copies", "2", "--chunk", "1MiB"][..],
                &rule,
            ]
            .concat(),
        )
        .await?;
        pinned.extend(store(&cluster, seed, class, 6).await?);
    }
    let movable = store(&cluster, seed, "STANDARD", 24).await?;

    run(&admin, &["rebalance", "pause"]).await?;
    run(&admin, &["rebalance", "limit", "2MiB/s"]).await?;
    let index = cluster.add_agent(&AgentPlan {
        devices: 1,
        device_capacity: 4096 * MIB,
        device_class: "hdd".to_owned(),
        region: "there".to_owned(),
        // A vendor without a zone does not count towards the number of zones.
        zone: Some(String::new()),
        price: 10,
        ..AgentPlan::default()
    })?;
    cluster.agents[index].restart().await?;
    let leader = cluster.wait_for_leader(0).await?;
    cluster.metads[leader].kill()?;
    wait_for_finding(&admin, "rebalancing_paused", Some("paused")).await?;
    cluster.wait_for_vendors(3).await?;
    tokio::time::sleep(STABLE).await;
    let status: serde_json::Value = serde_json::from_str(&run(&admin, &["--json", "status"]).await?)?;
    let expected = serde_json::json!({ "paused": true, "limit_bytes_per_second": RATE });
    ensure!(
        status["rebalance"] == expected && status["repair"]["paused"] == false,
        "{status}"
    );
    let (new, received) = vendor(&admin, "vendor-3").await?;
    ensure!(received == 0, "{received} copies moved during the pause");

    resume_within_limit(&admin, "rebalance", 14, async || {
        Ok(vendor(&admin, "vendor-3").await?.1)
    })
    .await?;
    for name in ["vendor-1", "vendor-2"] {
        ensure!(vendor(&admin, name).await?.1 < 54, "no copy has moved off {name}");
    }
    wait_for_finding(&admin, "rebalancing_paused", None).await?;
    run(&admin, &["rebalance", "limit", "none"]).await?;
    // The pinned copies keep vendor-2 more than ten percentage points fuller than the new vendor, so every
    // movable chunk must move.
    for (key, _) in &movable {
        settle::until(settle::deadline(), async || {
            let holders = holders(&admin, key).await?;
            ensure!(
                holders.len() == 2 && holders.contains(&new),
                "{key} is stored at {holders:?}"
            );
            Ok(())
        })
        .await?;
    }
    let ended = settle::until(settle::deadline(), async || {
        let before = moves(&admin, "rebalance").await?;
        tokio::time::sleep(STABLE).await;
        ensure!(
            before.in_flight == 0 && moves(&admin, "rebalance").await? == before,
            "copies are still moving"
        );
        Ok(before)
    })
    .await?;
    ensure!(ended.moved_copies <= 24, "some chunks moved twice: {ended:?}");

    for (key, _) in &pinned {
        ensure!(!holders(&admin, key).await?.contains(&new), "{key} has moved");
    }
    cluster.settle(0).await?;
    // Only two metadata nodes run, so reads fail while either of them is slow.
    let s3 = cluster.s3(0);
    for (key, content) in &movable {
        settle::during(Fault::Kill, settle::deadline(), async || {
            s3.check(BUCKET, key, *content).await
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_obeys_its_pause_and_limit_but_not_those_of_rebalancing() -> anyhow::Result<()> {
    const OBJECTS: u64 = 14;
    let seed = seed::announce("repair_obeys_its_pause_and_limit_but_not_those_of_rebalancing");
    let mut cluster = Cluster::start(plan(1, 2)).await?;
    let admin = cluster.admin(0);
    cluster.s3(0).create_bucket(BUCKET).await?;
    let objects = store(&cluster, seed, "STANDARD", OBJECTS).await?;
    for (rate, cause) in [("0", "stopped with `pause`"), ("fast", "such as 50MiB/s")] {
        let error = admin.run(&["repair", "limit", rate]).err().context("accepted")?;
        ensure!(error.to_string().contains(cause), "{error}");
    }
    run(&admin, &["rebalance", "pause"]).await?;
    run(&admin, &["rebalance", "limit", "1B/s"]).await?;
    run(&admin, &["repair", "pause"]).await?;
    let printed = advice::run(&admin, Code::RepairPaused, commands::LIMIT_REPAIR, &["2MiB"]).await?;
    ensure!(
        printed.contains("only one copy left") && printed.contains("2.0 MiB/s"),
        "{printed}"
    );
    for _ in 0..2 {
        let index = cluster.add_agent(&AgentPlan::default())?;
        cluster.agents[index].restart().await?;
    }
    cluster.agents[0].kill()?;
    run(&admin, &["vendor", "remove", "vendor-1", "--force", "--yes"]).await?;
    wait_for_finding(&admin, "repair_paused", Some("with only one copy left: 14")).await?;
    tokio::time::sleep(STABLE).await;
    let paused = moves(&admin, "repair").await?;
    ensure!(
        paused.paused && paused.moved_copies + paused.in_flight == 0,
        "{paused:?}"
    );
    ensure!(paused.limit_bytes_per_second == Some(RATE), "{paused:?}");
    let status = admin.status()?;
    ensure!(
        !status.healthy && status.finding("repair_blocked").is_none(),
        "{status:?}"
    );

    resume_within_limit(&admin, "repair", OBJECTS, async || {
        Ok(admin.get::<Moves>("/v1/repair")?.moved_copies)
    })
    .await?;
    wait_for_finding(&admin, "repair_paused", None).await?;

    // Rebalancing is still paused.
    run(&admin, &["repair", "limit", "none"]).await?;
    run(&admin, &["vendor", "drain", "vendor-2"]).await?;
    settle::until(settle::deadline(), async || {
        ensure!(
            vendor(&admin, "vendor-2").await?.1 == 0,
            "the drain has not finished"
        );
        Ok(())
    })
    .await?;
    for (key, content) in &objects {
        cluster.s3(0).check(BUCKET, key, *content).await?;
    }
    let log = cluster.gateways[0].daemon.log()?;
    for line in [
        "repair paused",
        "repair resumed",
        "repair limit changed",
        "rebalance paused",
    ] {
        ensure!(log.contains(line), "the audit log has no line with {line:?}");
    }
    Ok(())
}
