//! Repair. Vendors die permanently, lose devices, are drained and return. Writes must continue, lost copies
//! must be re-replicated, and every acknowledged object must be readable.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "kept";
/// Slightly more than two chunks.
const BYTES: u64 = (8 << 20) + 17;
/// How soon writes must resume after a vendor is killed.
const RESUME_TIMEOUT: Duration = Duration::from_secs(5);
/// How long chunks may take to be fully replicated again.
const REPAIR_TIMEOUT: Duration = Duration::from_secs(120);

fn plan(agents: usize, copies: u32) -> Plan {
    let agent = AgentPlan {
        settings: "lost_after_s = 2".to_owned(),
        ..AgentPlan::default()
    };
    Plan {
        metads: 1,
        gateways: 1,
        agents: vec![agent; agents],
        copies,
        metad_settings: SHORT_VENDOR_TIMEOUTS.to_owned(),
        ..Plan::default()
    }
}

/// The objects that a test has stored, with their expected contents.
struct StoredObjects {
    s3: S3,
    seed: u64,
    objects: Vec<(String, Content)>,
}

impl StoredObjects {
    async fn new(cluster: &Cluster, seed: u64) -> anyhow::Result<Self> {
        let s3 = cluster.s3(0);
        s3.create_bucket(BUCKET).await?;
        Ok(Self {
            s3,
            seed,
            objects: Vec::new(),
        })
    }

    async fn add(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            let key = format!("object-{:03}", self.objects.len());
            let content = Content::new(self.seed, &key, BYTES);
            self.s3.put(BUCKET, &key, Body::Content(content)).await?;
            self.objects.push((key, content));
        }
        Ok(())
    }

    async fn check(&self, when: &str) -> anyhow::Result<()> {
        for (key, content) in &self.objects {
            let checked = self.s3.check(BUCKET, key, *content).await;
            checked.with_context(|| format!("{key}, {when}"))?;
        }
        Ok(())
    }
}

async fn wait_for_state(admin: &Admin, vendor: &str, state: &str) -> anyhow::Result<()> {
    settle::until(Duration::from_secs(30), async || {
        let vendors = admin.vendors_without_paths()?;
        let found = vendors
            .iter()
            .find(|row| row.name == vendor)
            .context("no such vendor")?;
        ensure!(found.state == state, "{vendor} is {}", found.state);
        Ok(())
    })
    .await
}

/// Returns the number of copies that the FAT lists at a vendor.
fn copies_at(admin: &Admin, vendor: &str) -> anyhow::Result<usize> {
    let vendors = admin.vendors_without_paths()?;
    let found = vendors
        .iter()
        .find(|row| row.name == vendor)
        .context("no such vendor")?;
    Ok(admin.fat_copies(&found.vendor)?.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn writes_continue_and_chunks_are_re_replicated_after_vendor_loss() -> anyhow::Result<()> {
    let seed = seed::announce("writes_continue_and_chunks_are_re_replicated_after_vendor_loss");
    let mut cluster = Cluster::start(plan(3, 3)).await?;
    let admin = cluster.admin(0);
    let mut stored = StoredObjects::new(&cluster, seed).await?;
    stored.add(4).await?;
    let chunks = admin.wait_until_replicated(REPAIR_TIMEOUT).await?;
    ensure!(chunks.full == 12, "{chunks:?}");

    cluster.agents[0].kill()?;
    let killed = Instant::now();
    stored.add(4).await.context("with two of three vendors")?;
    ensure!(
        killed.elapsed() < RESUME_TIMEOUT * 2,
        "4 writes took {:?}",
        killed.elapsed()
    );
    settle::until(REPAIR_TIMEOUT, async || {
        let status = admin.status()?;
        ensure!(
            !status.healthy && status.finding("data_under_replicated").is_some(),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    wait_for_state(&admin, "vendor-1", "dead").await?;
    stored.check("with two of three vendors").await?;

    // The vendor returns with its old copies, and receives the ones that it missed.
    cluster.agents[0].restart().await?;
    let chunks = admin
        .wait_until_replicated(REPAIR_TIMEOUT)
        .await
        .context("after the vendor's return")?;
    ensure!(chunks.full == 24, "{chunks:?}");

    // Another vendor is lost permanently, and a new one replaces it.
    let rejection = admin.run(&["vendor", "remove", "vendor-2"]);
    ensure!(
        rejection.is_err(),
        "an online vendor that holds copies was removed"
    );
    cluster.agents[1].kill()?;
    let fourth = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[fourth].restart().await?;
    // Removal succeeds as soon as the vendor is unresponsive, because the others have copies of all its
    // chunks.
    settle::until(REPAIR_TIMEOUT, async || {
        admin.run(&["vendor", "remove", "vendor-2"]).map(drop)
    })
    .await?;
    settle::until(REPAIR_TIMEOUT, async || {
        let left = copies_at(&admin, "vendor-2")?;
        ensure!(
            left == 0,
            "the FAT still lists {left} copies at the removed vendor"
        );
        Ok(())
    })
    .await?;
    admin
        .wait_until_replicated(REPAIR_TIMEOUT)
        .await
        .context("after a new vendor joined")?;
    stored.check("after the vendor was replaced").await?;
    let history = admin.run(&["fat", "history", &format!("{BUCKET}/{}", stored.objects[0].0)])?;
    ensure!(
        history.contains("repair") && history.contains("vendor-4"),
        "{history}"
    );

    // A vendor loses one of its devices.
    let device = cluster.devices(2).into_iter().next().context("no device")?;
    let vendor = admin
        .vendors_without_paths()?
        .into_iter()
        .find(|row| row.name == "vendor-3");
    let vendor = vendor.context("no such vendor")?.vendor;
    let old_copies = admin.fat_copies(&vendor)?;
    // Rename first, so that the vendor cannot create files in the directory while it is being deleted.
    let gone = device.with_extension("gone");
    std::fs::rename(&device, &gone)?;
    std::fs::remove_dir_all(&gone)?;
    // Repair may finish between two polls, so check for new copies instead of for under-replicated chunks.
    settle::until(REPAIR_TIMEOUT, async || {
        let copies = admin.fat_copies(&vendor)?;
        ensure!(
            copies.iter().any(|copy| !old_copies.contains(copy)),
            "no copy has been re-replicated"
        );
        Ok(())
    })
    .await?;
    admin
        .wait_until_replicated(REPAIR_TIMEOUT)
        .await
        .context("after a device was lost")?;
    stored.check("after a device was lost").await
}

#[tokio::test(flavor = "multi_thread")]
async fn drained_vendor_can_be_switched_off() -> anyhow::Result<()> {
    let seed = seed::announce("drained_vendor_can_be_switched_off");
    let mut cluster = Cluster::start(plan(3, 2)).await?;
    let admin = cluster.admin(0);
    let mut stored = StoredObjects::new(&cluster, seed).await?;
    stored.add(8).await?;
    admin.wait_until_replicated(REPAIR_TIMEOUT).await?;
    ensure!(copies_at(&admin, "vendor-1")? > 0);
    let response = admin.run(&["vendor", "drain", "vendor-1"])?;
    ensure!(response.contains("drain"), "{response}");
    let rejection = admin.run(&["vendor", "drain", "vendor-2"]);
    let rejection = format!(
        "{:#}",
        rejection
            .err()
            .context("a drain that leaves one vendor for two copies was accepted")?
    );
    ensure!(rejection.contains("2 copies"), "{rejection}");
    settle::until(REPAIR_TIMEOUT, async || {
        let left = copies_at(&admin, "vendor-1")?;
        ensure!(left == 0, "{left} copies are left");
        Ok(())
    })
    .await?;
    cluster.agents[0].stop().await?;
    stored.check("without the drained vendor").await?;
    stored.add(2).await.context("without the drained vendor")?;
    let chunks = admin.wait_until_replicated(REPAIR_TIMEOUT).await?;
    ensure!(chunks.full == 30, "{chunks:?}");
    admin.run(&["vendor", "remove", "vendor-1"])?;
    admin.wait_until_healthy(REPAIR_TIMEOUT).await
}

#[tokio::test(flavor = "multi_thread")]
async fn data_survives_sequential_loss_of_a_third_of_the_vendors() -> anyhow::Result<()> {
    let seed = seed::announce("data_survives_sequential_loss_of_a_third_of_the_vendors");
    let mut cluster = Cluster::start(plan(6, 2)).await?;
    let admin = cluster.admin(0);
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let mut writers = traffic::Plan {
        writers: 3,
        keys_per_writer: 12,
        attempts: 4,
        pause: Duration::from_millis(seed::ci_or_all(200, 50)),
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let mut history = History::default();
    for (round, victim) in [4_usize, 1].into_iter().enumerate() {
        let traffic = Traffic::start(&s3, &writers, round as u64, &history);
        settle::until(Duration::from_secs(60), async || {
            let done = traffic.acknowledged();
            ensure!(done > 40, "only {done} operations were acknowledged");
            Ok(())
        })
        .await?;
        traffic.expect_fault(Fault::Kill);
        cluster.agents[victim].kill()?;
        wait_for_state(&admin, &format!("vendor-{}", victim + 1), "dead").await?;
        let before = traffic.acknowledged();
        settle::until(Duration::from_secs(60), async || {
            ensure!(
                traffic.acknowledged() > before + 20,
                "writes are not making progress"
            );
            Ok(())
        })
        .await?;
        // Objects written in the meantime must also be fully replicated once the writers stop.
        history = traffic.finish().await?;
        // The next round begins during the recovery from this one.
        writers.fault = Some(Fault::Kill);
        settle::until(REPAIR_TIMEOUT, async || {
            let vendors = admin.vendors_without_paths()?;
            let dead = vendors
                .iter()
                .find(|row| row.name == format!("vendor-{}", victim + 1));
            let plan = dead.map(|row| row.plan.as_str());
            ensure!(plan == Some("given up"), "the vendor's plan is {plan:?}");
            // Its chunks count as fully replicated until the vendor scan has reached them.
            let status = admin.status()?;
            ensure!(status.finding("placement_scan_running").is_none(), "{status:?}");
            Ok(())
        })
        .await?;
        admin
            .wait_until_replicated(REPAIR_TIMEOUT)
            .await
            .with_context(|| format!("after the vendor loss in round {round}"))?;
    }
    validate::check(&s3, BUCKET, &mut history).await?;
    let missing = s3
        .send(&Request::object("GET", BUCKET, "nothing"), Body::Empty)
        .await?;
    ensure!(missing.status() == 404);
    Ok(())
}
