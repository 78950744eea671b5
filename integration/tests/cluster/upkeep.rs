//! Copies that stay: vendors die for good, lose devices, are drained and come back; writes go on, what was lost is made
//! again, and everything that was acknowledged is read back.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use ullage_integration::admin_json::Admin;
use ullage_integration::cluster::{AgentPlan, Cluster, IMPATIENT, Plan};
use ullage_integration::content::Content;
use ullage_integration::history::History;
use ullage_integration::http1::Body;
use ullage_integration::s3::{Request, S3};
use ullage_integration::traffic::{self, Traffic};
use ullage_integration::{seed, settle, validate};

const BUCKET: &str = "kept";
/// Two chunks and a bit.
const BYTES: u64 = (8 << 20) + 17;
/// How soon writes must go on after a vendor was killed.
const RESUMED_WITHIN: Duration = Duration::from_secs(5);
/// How long chunks may take to be whole again.
const WHOLE_WITHIN: Duration = Duration::from_secs(120);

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
        metad_settings: IMPATIENT.to_owned(),
        ..Plan::default()
    }
}

/// Objects with what they hold.
struct Stored {
    s3: S3,
    seed: u64,
    objects: Vec<(String, Content)>,
}

impl Stored {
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
        let vendors = admin.vendors()?;
        let found = vendors
            .iter()
            .find(|row| row.name == vendor)
            .context("no such vendor")?;
        ensure!(found.state == state, "{vendor} is {}", found.state);
        Ok(())
    })
    .await
}

/// Copies that a vendor has by the FAT.
fn copies_at(admin: &Admin, vendor: &str) -> anyhow::Result<usize> {
    let vendors = admin.vendors()?;
    let found = vendors
        .iter()
        .find(|row| row.name == vendor)
        .context("no such vendor")?;
    Ok(admin.fat_copies(&found.vendor)?.len())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lost_vendor_stops_no_write_and_its_copies_are_made_again() -> anyhow::Result<()> {
    let seed = seed::announce("a_lost_vendor_stops_no_write_and_its_copies_are_made_again");
    let mut cluster = Cluster::start(plan(3, 3)).await?;
    let admin = cluster.admin(0);
    let mut stored = Stored::new(&cluster, seed).await?;
    stored.add(4).await?;
    let whole = admin.wait_until_well(WHOLE_WITHIN).await?;
    ensure!(whole.full == 12, "{whole:?}");

    cluster.agents[0].kill()?;
    let killed = Instant::now();
    stored.add(4).await.context("with two vendors of three")?;
    ensure!(
        killed.elapsed() < RESUMED_WITHIN * 2,
        "4 writes took {:?}",
        killed.elapsed()
    );
    settle::until(WHOLE_WITHIN, async || {
        let status = admin.status()?;
        ensure!(
            !status.healthy && status.finding("data_under_replicated").is_some(),
            "{status:?}"
        );
        Ok(())
    })
    .await?;
    wait_for_state(&admin, "vendor-1", "dead").await?;
    stored.check("with two vendors of three").await?;

    // It comes back with what it had, and gets what it missed.
    cluster.agents[0].restart().await?;
    let whole = admin
        .wait_until_well(WHOLE_WITHIN)
        .await
        .context("after the vendor's return")?;
    ensure!(whole.full == 24, "{whole:?}");

    // Another one is gone for good, and a new one takes its place.
    let refused = admin.run(&["vendor", "remove", "vendor-2"]);
    ensure!(refused.is_err(), "it has copies, and is there");
    cluster.agents[1].kill()?;
    let fourth = cluster.add_agent(&AgentPlan::default())?;
    cluster.agents[fourth].restart().await?;
    // As soon as it is not heard any more: the others have copies of all that it had.
    settle::until(WHOLE_WITHIN, async || {
        admin.run(&["vendor", "remove", "vendor-2"]).map(drop)
    })
    .await?;
    settle::until(WHOLE_WITHIN, async || {
        let left = copies_at(&admin, "vendor-2")?;
        ensure!(
            left == 0,
            "{left} copies are still said to be at the vendor that was removed"
        );
        Ok(())
    })
    .await?;
    admin
        .wait_until_well(WHOLE_WITHIN)
        .await
        .context("after a new vendor has come")?;
    stored.check("after all").await?;
    let history = admin.run(&["fat", "history", &format!("{BUCKET}/{}", stored.objects[0].0)])?;
    ensure!(
        history.contains("repair") && history.contains("vendor-4"),
        "{history}"
    );

    // Everybody loses a device now and then.
    let device = cluster.devices(2).into_iter().next().context("no device")?;
    let vendor = admin.vendors()?.into_iter().find(|row| row.name == "vendor-3");
    let vendor = vendor.context("no such vendor")?.vendor;
    let had = admin.fat_copies(&vendor)?;
    // In one step, so that the vendor makes no file in it meanwhile.
    let gone = device.with_extension("gone");
    std::fs::rename(&device, &gone)?;
    std::fs::remove_dir_all(&gone)?;
    // Chunks may be whole again between two looks. What stays to be seen is that they have new copies.
    settle::until(WHOLE_WITHIN, async || {
        let has = admin.fat_copies(&vendor)?;
        ensure!(
            has.iter().any(|copy| !had.contains(copy)),
            "no copy is made again"
        );
        Ok(())
    })
    .await?;
    admin
        .wait_until_well(WHOLE_WITHIN)
        .await
        .context("after a device was lost")?;
    stored.check("after a device was lost").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_drained_vendor_can_be_switched_off() -> anyhow::Result<()> {
    let seed = seed::announce("a_drained_vendor_can_be_switched_off");
    let mut cluster = Cluster::start(plan(3, 2)).await?;
    let admin = cluster.admin(0);
    let mut stored = Stored::new(&cluster, seed).await?;
    stored.add(8).await?;
    admin.wait_until_well(WHOLE_WITHIN).await?;
    ensure!(copies_at(&admin, "vendor-1")? > 0);
    let answer = admin.run(&["vendor", "drain", "vendor-1"])?;
    ensure!(answer.contains("drain"), "{answer}");
    let refused = admin.run(&["vendor", "drain", "vendor-2"]);
    let refused = format!(
        "{:#}",
        refused.err().context("one vendor is too few for two copies")?
    );
    ensure!(refused.contains("2 copies"), "{refused}");
    settle::until(WHOLE_WITHIN, async || {
        let left = copies_at(&admin, "vendor-1")?;
        ensure!(left == 0, "{left} copies are left");
        Ok(())
    })
    .await?;
    cluster.agents[0].stop().await?;
    stored.check("without the drained vendor").await?;
    stored.add(2).await.context("without the drained vendor")?;
    let chunks = admin.wait_until_well(WHOLE_WITHIN).await?;
    ensure!(chunks.full == 30, "{chunks:?}");
    admin.run(&["vendor", "remove", "vendor-1"])?;
    admin.wait_until_healthy(WHOLE_WITHIN).await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_third_of_the_vendors_dies_one_after_the_other() -> anyhow::Result<()> {
    let seed = seed::announce("a_third_of_the_vendors_dies_one_after_the_other");
    let mut cluster = Cluster::start(plan(6, 2)).await?;
    let admin = cluster.admin(0);
    let s3 = cluster.s3(0);
    s3.create_bucket(BUCKET).await?;
    let writers = traffic::Plan {
        writers: 3,
        keys_per_writer: 12,
        attempts: 4,
        pause: Duration::from_millis(50),
        ..traffic::Plan::varied(BUCKET, seed)
    };
    let mut history = History::default();
    for (round, victim) in [4_usize, 1].into_iter().enumerate() {
        let traffic = Traffic::start(&s3, &writers, round as u64, &history);
        settle::until(Duration::from_secs(60), async || {
            let done = traffic.acknowledged();
            ensure!(done > 40, "{done} operations are acknowledged");
            Ok(())
        })
        .await?;
        cluster.agents[victim].kill()?;
        wait_for_state(&admin, &format!("vendor-{}", victim + 1), "dead").await?;
        let before = traffic.acknowledged();
        settle::until(Duration::from_secs(60), async || {
            ensure!(traffic.acknowledged() > before + 20, "writes do not go on");
            Ok(())
        })
        .await?;
        // What is stored meanwhile is whole as well, once nobody stores any more.
        history = traffic.finish().await?;
        settle::until(WHOLE_WITHIN, async || {
            let vendors = admin.vendors()?;
            let dead = vendors
                .iter()
                .find(|row| row.name == format!("vendor-{}", victim + 1));
            let plan = dead.map(|row| row.plan.as_str());
            ensure!(plan == Some("given up"), "the vendor's plan is {plan:?}");
            Ok(())
        })
        .await?;
        admin
            .wait_until_well(WHOLE_WITHIN)
            .await
            .with_context(|| format!("after death {round}"))?;
    }
    validate::check(&s3, BUCKET, &mut history).await?;
    let missing = s3
        .send(&Request::object("GET", BUCKET, "nothing"), Body::Empty)
        .await?;
    ensure!(missing.status() == 404);
    Ok(())
}
