//! Repair moves copies in batches, reads a stripe once for all its missing shards, and reports the time left.

use anyhow::{Context as _, ensure};
use futures::{StreamExt as _, TryStreamExt as _};
use ullage_admin_api::repair::GetRepairOverview;
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "repaired";

/// A cluster whose first vendors have been replaced by empty ones. Repair is paused.
struct Degraded {
    cluster: Cluster,
    objects: Vec<(String, Content)>,
    /// The number of vendors that stored the objects.
    vendors: usize,
}

impl Degraded {
    async fn start(
        class: &[&str],
        vendors: usize,
        lost: usize,
        objects: Vec<(String, Content)>,
    ) -> anyhow::Result<Self> {
        let agent = AgentPlan {
            devices: 1,
            ..AgentPlan::default()
        };
        let mut cluster = Cluster::start(Plan {
            metads: 1,
            gateways: 1,
            agents: vec![agent.clone(); vendors],
            ..Plan::default()
        })
        .await?;
        let admin = cluster.admin(0);
        let s3 = cluster.s3(0);
        admin.run(&[&["class", "set", "STANDARD"], class].concat())?;
        s3.create_bucket(BUCKET).await?;
        let puts = futures::stream::iter(&objects)
            .map(|(key, content)| s3.put(BUCKET, key, Body::Content(*content)));
        puts.buffered(8).try_collect::<Vec<_>>().await?;
        admin.wait_until_converted(settle::deadline()).await?;
        admin.wait_until_replicated(settle::deadline()).await?;
        admin.run(&["repair", "pause"])?;
        admin.run(&["rebalance", "pause"])?;
        for index in 0..lost {
            let new = cluster.add_agent(&agent)?;
            cluster.agents[new].restart().await?;
            cluster.agents[index].kill()?;
            admin.run(&[
                "vendor",
                "remove",
                &format!("vendor-{}", index + 1),
                "--force",
                "--yes",
            ])?;
        }
        settle::until(settle::deadline(), async || {
            let online = admin
                .vendors()?
                .iter()
                .filter(|it| it.state == "alive" && it.plan == "stay")
                .count();
            ensure!(online == vendors, "{online} vendors are online");
            let last = admin.status()?.chunks.map(|chunks| chunks.last);
            ensure!(last == Some(objects.len() as u64), "{last:?} chunks are at risk");
            Ok(())
        })
        .await?;
        Ok(Self {
            cluster,
            objects,
            vendors,
        })
    }

    /// Adds up a metric of the new vendors.
    async fn total(&self, metric: &str, labels: &str) -> anyhow::Result<f64> {
        let mut total = 0.0;
        for agent in &self.cluster.agents[self.vendors..] {
            let page = agent.daemon.metrics().await?;
            total += metrics::sum(&page, metric, labels).with_context(|| format!("no {metric}"))?;
        }
        Ok(total)
    }

    /// Reads every object from the new vendors alone.
    async fn check_without(mut self, survivors: std::ops::Range<usize>) -> anyhow::Result<()> {
        for index in survivors {
            self.cluster.agents[index].kill()?;
        }
        let s3 = self.cluster.s3(0);
        for (key, content) in &self.objects {
            s3.check(BUCKET, key, *content).await?;
        }
        Ok(())
    }
}

fn objects(seed: u64, count: usize, bytes: u64) -> Vec<(String, Content)> {
    let keys = (0..count).map(|number| format!("object-{number}"));
    keys.map(|key| (key.clone(), Content::new(seed, &key, bytes)))
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_reports_time_left_and_shares_syncs_beside_a_client() -> anyhow::Result<()> {
    let seed = seed::announce("repair_reports_time_left_and_shares_syncs_beside_a_client");
    let store = Degraded::start(&["--copies", "2"], 2, 1, objects(seed, 300, 64 * 1024)).await?;
    let admin = store.cluster.admin(0);
    let time_left = async || anyhow::Ok(admin.call(&GetRepairOverview {}).await?.repair_time_left_ms);
    ensure!(time_left().await?.is_none(), "a paused repair has no end");

    // One chunk per second leaves about five minutes.
    admin.run(&["repair", "limit", "64KiB/s"])?;
    admin.run(&["repair", "resume"])?;
    settle::until(settle::deadline(), async || {
        let left = time_left().await?;
        ensure!(
            left.is_some_and(|ms| (200_000..450_000).contains(&ms)),
            "{left:?} ms are left"
        );
        Ok(())
    })
    .await?;
    let text = admin.run(&["status"])?;
    ensure!(
        text.contains("repair_time_left") && text.contains("minutes left"),
        "{text}"
    );

    let before = store.total("ullage_agent_fsyncs_total", "").await?;
    admin.run(&["repair", "limit", "none"])?;
    let s3 = store.cluster.s3(0);
    let client = async {
        for (key, content) in store.objects.iter().cycle() {
            s3.check(BUCKET, key, *content).await?;
        }
        anyhow::Ok(())
    };
    tokio::select! {
        read = client => read?,
        repaired = admin.wait_until_replicated(settle::deadline()) => { repaired?; }
    }
    let syncs = store.total("ullage_agent_fsyncs_total", "").await? - before;
    ensure!(syncs <= 100.0, "almost 300 copies took {syncs} syncs");
    println!("{syncs} syncs");
    ensure!(time_left().await?.is_none(), "the repair has finished");
    store.check_without(1..2).await
}

#[tokio::test(flavor = "multi_thread")]
async fn two_missing_shards_are_rebuilt_from_one_read() -> anyhow::Result<()> {
    let seed = seed::announce("two_missing_shards_are_rebuilt_from_one_read");
    let class = ["--data-shards", "2", "--parity-shards", "2"];
    let store = Degraded::start(&class, 4, 2, objects(seed, 6, 2_000_000)).await?;
    let admin = store.cluster.admin(0);
    admin.run(&["repair", "resume"])?;
    admin.wait_until_replicated(settle::deadline()).await?;
    let read = store
        .total("ullage_agent_rebuild_bytes_total", "direction=\"received\"")
        .await?;
    ensure!(
        (11e6..13e6).contains(&read),
        "rebuilding 12 MB of chunks read {read} bytes"
    );
    store.check_without(2..4).await
}
