//! Owners' traffic limits, and vendors that are allowed to be offline for longer than the default.

use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::{Admin, Status};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan, SHORT_VENDOR_TIMEOUTS};
use ullage_integration::content::Content;
use ullage_integration::http1::{Body, http_status};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::{metrics, seed, settle};

const BUCKET: &str = "limits";
const TIMEOUT: Duration = Duration::from_secs(90);
/// One chunk that is too large to be stored in the metadata.
const OBJECT_BYTES: u64 = 100_000;
const MONTHLY_BYTES: u64 = 10_000_000_000;

struct Store {
    cluster: Cluster,
    admin: Admin,
    s3: S3,
    seed: u64,
}

fn agent(settings: &str) -> AgentPlan {
    AgentPlan {
        devices: 1,
        settings: settings.to_owned(),
        ..AgentPlan::default()
    }
}

impl Store {
    async fn start(test: &str, copies: u32, agents: Vec<AgentPlan>) -> anyhow::Result<Self> {
        let cluster = Cluster::start(Plan {
            metads: 1,
            gateways: 1,
            copies,
            agents,
            metad_settings: SHORT_VENDOR_TIMEOUTS.to_owned(),
            ..Plan::default()
        })
        .await?;
        let (admin, s3) = (cluster.admin(0), cluster.s3(0));
        s3.create_bucket(BUCKET).await?;
        Ok(Self {
            cluster,
            admin,
            s3,
            seed: seed::announce(test),
        })
    }

    async fn add_agent(&mut self) -> anyhow::Result<()> {
        let index = self.cluster.add_agent(&agent(""))?;
        self.cluster.agents[index].restart().await?;
        self.cluster.wait_for_vendors(index + 1).await
    }

    async fn put(&self, fault: Option<Fault>, key: &str, bytes: u64) -> anyhow::Result<()> {
        let body = Body::Content(Content::new(self.seed, key, bytes));
        settle::during(fault, TIMEOUT, async || {
            self.s3.put(BUCKET, key, body).await?.expect(200)
        })
        .await?;
        Ok(())
    }

    async fn check(&self, fault: Fault, key: &str, bytes: u64) -> anyhow::Result<()> {
        let content = Content::new(self.seed, key, bytes);
        settle::during(fault, TIMEOUT, async || self.s3.check(BUCKET, key, content).await).await
    }

    fn name(&self, agent: usize) -> &str {
        &self.cluster.agents[agent].name
    }

    /// Returns the agent's entry in `vendor list`.
    fn vendor(&self, agent: usize) -> anyhow::Result<Value> {
        let vendors: Vec<Value> = self.admin.get("/v1/vendors")?;
        let found = vendors.into_iter().find(|row| row["name"] == self.name(agent));
        found.context("the vendor is not listed")
    }

    /// Returns the agents that have a good copy of a single-chunk object.
    fn holders(&self, key: &str) -> anyhow::Result<BTreeSet<usize>> {
        let vendors = self.admin.vendors()?.into_iter();
        let names: BTreeMap<_, _> = vendors.map(|row| (row.vendor, row.name)).collect();
        let chunks = self.admin.fat_show(BUCKET, key)?.chunks;
        let copies = chunks.iter().flat_map(|chunk| &chunk.copies);
        let good = copies.filter(|copy| copy.state == "good");
        good.map(|copy| {
            self.cluster
                .agent_named(names.get(&copy.vendor).context("unknown vendor")?)
        })
        .collect()
    }

    async fn wait_for_holders(&self, key: &str, agents: &[usize]) -> anyhow::Result<()> {
        settle::until(TIMEOUT, async || {
            let holders = self.holders(key)?;
            ensure!(holders.iter().eq(agents), "{key} is stored at {holders:?}");
            Ok(())
        })
        .await
    }

    /// Waits until each code has a finding whose cause or next step contains its text.
    async fn wait_for_findings(&self, expected: &[(&str, &str)]) -> anyhow::Result<Status> {
        settle::until(TIMEOUT, async || {
            let status = self.admin.status()?;
            for (code, text) in expected {
                let mut findings = status.findings.iter().filter(|finding| finding.code == *code);
                let found =
                    findings.any(|finding| finding.cause.contains(text) || finding.next_step.contains(text));
                ensure!(found, "no {code} with {text:?}: {status:?}");
            }
            Ok(status)
        })
        .await
    }

    async fn agent_metric(&self, agent: usize, name: &str, labels: &str) -> anyhow::Result<f64> {
        let page = self.cluster.agents[agent].daemon.metrics().await?;
        metrics::sum(&page, name, labels).with_context(|| format!("{name} is missing"))
    }

    /// Restarts an agent with one field of its saved traffic usage changed, and waits until the gateway has
    /// seen the resulting `state`.
    async fn restart_with_usage(
        &mut self,
        agent: usize,
        (field, value): (&str, u64),
        state: &str,
    ) -> anyhow::Result<()> {
        let node = &mut self.cluster.agents[agent];
        node.stop().await?;
        let path = node.data().join("traffic");
        let mut usage: Value = serde_json::from_slice(&std::fs::read(&path)?)?;
        usage[field] = value.into();
        std::fs::write(&path, usage.to_string())?;
        node.restart().await?;
        settle::until(TIMEOUT, async || {
            let vendor = self.vendor(agent)?;
            ensure!(
                vendor["state"] == "alive" && vendor["traffic"]["state"] == state,
                "{vendor}"
            );
            let paths = self.admin.paths()?;
            let path = paths
                .iter()
                .find(|path| path.vendor.0.parse::<u64>().ok() == vendor["vendor"].as_u64());
            let reason = path.context("no path")?.discarded.clone().unwrap_or_default();
            ensure!(reason.contains("monthly") == (state != "normal"), "{paths:?}");
            Ok(())
        })
        .await
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rate_limits_apply_to_writes_reads_and_moves_and_usage_survives_crash() -> anyhow::Result<()> {
    const BYTES: u64 = 1_500_000;
    // The time that 1.5 MB takes at 4 Mbit/s, less the allowed burst.
    const MIN_DURATION: Duration = Duration::from_millis(2800);
    let limited = AgentPlan {
        outbound_only: true,
        ..agent(
            "upload_rate = \"4 Mbit/s\"\ndownload_rate = \"4000kbps\"\nmonthly_traffic = \"10GB\"\nshutdown_timeout_s = 0",
        )
    };
    let mut store = Store::start("rates", 1, vec![limited]).await?;
    store.put(None, "first", OBJECT_BYTES).await?;

    let content = Content::new(store.seed, "large", BYTES);
    let started = Instant::now();
    store
        .s3
        .put(BUCKET, "large", Body::Content(content))
        .await?
        .expect(200)?;
    ensure!(
        started.elapsed() >= MIN_DURATION,
        "written in {:?}",
        started.elapsed()
    );
    let started = Instant::now();
    let read = || store.s3.check(BUCKET, "large", content);
    tokio::try_join!(read(), read())?;
    ensure!(
        started.elapsed() >= 2 * MIN_DURATION,
        "read twice in {:?}",
        started.elapsed()
    );

    let table = store.admin.run(&["vendor", "list"])?;
    ensure!(table.contains("up 4 Mbit/s, down 4 Mbit/s"), "{table}");
    // Up to 1 MiB may remain unsaved.
    let saved_bytes = 3 * BYTES - (1 << 20);
    let used = |usage: &Value| {
        ["sent_bytes", "received_bytes"]
            .iter()
            .filter_map(|name| usage[name].as_u64())
            .sum::<u64>()
    };
    settle::until(TIMEOUT, async || {
        let traffic = &store.vendor(0)?["traffic"];
        ensure!(traffic["sent_bytes"].as_u64() > Some(2 * BYTES), "{traffic}");
        ensure!(traffic["received_bytes"].as_u64() > Some(BYTES), "{traffic}");
        let saved = serde_json::from_slice(&std::fs::read(store.cluster.agents[0].data().join("traffic"))?)?;
        ensure!(used(&saved) > saved_bytes, "{saved}");
        let page = store.cluster.metads[0].daemon.metrics().await?;
        let limit = metrics::sum(&page, "ullage_metad_vendor_month_traffic_bytes", "kind=\"limit\"");
        ensure!(limit.is_some_and(|limit| limit > 9e9), "{limit:?}");
        Ok(())
    })
    .await?;
    store.cluster.agents[0].kill()?;
    store.cluster.agents[0].restart().await?;
    let restored_bytes = store
        .agent_metric(0, "ullage_agent_month_traffic_bytes", "")
        .await?;
    ensure!(
        restored_bytes > f64::from(u32::try_from(saved_bytes)?),
        "{restored_bytes}"
    );

    store.add_agent().await?;
    let started = Instant::now();
    store.admin.run(&["vendor", "drain", store.name(0)])?;
    store.wait_for_holders("large", &[1]).await?;
    ensure!(
        started.elapsed() >= MIN_DURATION,
        "moved in {:?}",
        started.elapsed()
    );
    store.check(Fault::Restart, "large", BYTES).await
}

#[tokio::test(flavor = "multi_thread")]
async fn vendor_near_monthly_limit_is_avoided_and_keeps_reserve_for_urgent_repair() -> anyhow::Result<()> {
    let limited = agent("monthly_traffic = \"10GB\"\nshutdown_timeout_s = 0");
    let mut store = Store::start("monthly", 2, vec![limited; 2]).await?;
    let used = |percent: u64| ("sent_bytes", MONTHLY_BYTES / 100 * percent);
    store.put(None, "old", OBJECT_BYTES).await?;
    store.wait_for_holders("old", &[0, 1]).await?;

    store.restart_with_usage(0, used(85), "near_limit").await?;
    let expected = [
        ("vendor_near_traffic_limit", "takes no new data"),
        ("class_unwritable", "1 near the monthly traffic limit"),
    ];
    ensure!(!store.wait_for_findings(&expected).await?.healthy);
    for _ in 0..20 {
        store.check(Fault::Restart, "old", OBJECT_BYTES).await?;
    }
    // On a busy machine a few reads are hedged.
    let reads = store.agent_metric(0, "ullage_agent_reads_total", "").await?;
    ensure!(
        reads < 10.0,
        "{reads} of 20 reads went to the vendor near its limit"
    );
    store.add_agent().await?;
    store.put(Some(Fault::Restart), "new", OBJECT_BYTES).await?;
    store.wait_for_holders("new", &[1, 2]).await?;

    store.restart_with_usage(0, used(96), "at_limit").await?;
    store.restart_with_usage(1, used(101), "exhausted").await?;
    let expected = [
        ("vendor_at_traffic_limit", "urgent repair"),
        ("data_unreadable", "1 chunk has copies only on"),
    ];
    ensure!(!store.wait_for_findings(&expected).await?.healthy);
    store.s3.get(BUCKET, "old").await?.expect(503)?;
    ensure!(
        store.holders("old")?.iter().eq(&[0, 1]),
        "a rejected read was treated as damage"
    );
    store.check(Fault::Restart, "new", OBJECT_BYTES).await?;

    // Both objects are now on their last copy. The vendor at its limit sends one and receives the other.
    store.cluster.agents[1].kill()?;
    for key in ["old", "new"] {
        store.wait_for_holders(key, &[0, 2]).await?;
        store.check(Fault::Kill, key, OBJECT_BYTES).await?;
    }

    store.restart_with_usage(0, ("year", 2020), "normal").await?;
    store
        .put(Some(Fault::Restart), "next month", OBJECT_BYTES)
        .await?;
    store.wait_for_holders("next month", &[0, 2]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_health_fails_while_every_vendor_is_at_its_monthly_limit() -> anyhow::Result<()> {
    let limited = agent("monthly_traffic = \"10GB\"\nshutdown_timeout_s = 0");
    let mut store = Store::start("monthly-health", 2, vec![limited; 2]).await?;
    store.put(None, "object", OBJECT_BYTES).await?;
    store.wait_for_holders("object", &[0, 1]).await?;
    for (vendor, percent, state, expected) in [
        (0, 96, "at_limit", 200),
        (1, 96, "at_limit", 503),
        (0, 85, "near_limit", 200),
    ] {
        let used = ("sent_bytes", MONTHLY_BYTES / 100 * percent);
        store.restart_with_usage(vendor, used, state).await?;
        // The restart itself can cause a 503, so the status must outlast the gateway's next check of its vendors.
        settle::until(TIMEOUT, async || {
            for _ in 0..5 {
                tokio::time::sleep(Duration::from_secs(1)).await;
                let status = http_status(store.s3.address(), "/minio/health/cluster").await?;
                ensure!(status == expected, "{status} with vendor {vendor} {state}");
            }
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn repair_waits_for_a_vendor_with_its_own_timeout_unless_one_copy_is_left() -> anyhow::Result<()> {
    let mut store = Store::start("lost-after", 3, vec![agent(""); 3]).await?;
    store.put(None, "object", OBJECT_BYTES).await?;
    store.wait_for_holders("object", &[0, 1, 2]).await?;
    store.add_agent().await?;
    store.add_agent().await?;
    let set = |store: &Store, agent, time| {
        store
            .admin
            .run(&["vendor", "set", store.name(agent), "--lost-after", time])
    };
    let rejection = set(&store, 0, "31d").err().context("31 days were accepted")?;
    ensure!(rejection.to_string().contains("at most 30 days"), "{rejection}");
    for agent in [0, 1] {
        set(&store, agent, "14h")?;
    }
    let table = store.admin.run(&["vendor", "list"])?;
    ensure!(table.contains("lost after 14h"), "{table}");

    let postponed = [
        ("vendor_offline", "declared lost in 13 hours"),
        ("data_under_replicated", "expected back"),
    ];
    store.cluster.agents[0].kill()?;
    let status = store.wait_for_findings(&postponed).await?;
    ensure!(status.finding("vendor_lost").is_none(), "{status:?}");
    let vendor = store.vendor(0)?;
    ensure!(
        vendor["plan"] == "stay" && vendor["lost_in_ms"].is_u64(),
        "{vendor}"
    );
    store.wait_for_holders("object", &[1, 2]).await?;
    settle::until(TIMEOUT, async || {
        let page = store.cluster.metads[0].daemon.metrics().await?;
        for name in [
            "ullage_metad_vendor_expected_back",
            "ullage_metad_postponed_chunks",
        ] {
            let value = metrics::sum(&page, name, "");
            ensure!(
                value.is_some_and(|value| (value - 1.0).abs() < 0.5),
                "{name} is {value:?}"
            );
        }
        Ok(())
    })
    .await?;

    // The vendor returns, as it would in the morning, and its copy is valid again. Then it goes offline for
    // another night.
    store.cluster.agents[0].restart().await?;
    store.wait_for_holders("object", &[0, 1, 2]).await?;
    store.cluster.agents[0].kill()?;
    store.wait_for_holders("object", &[1, 2]).await?;

    // The last copy is re-replicated once. Further repair waits for the two offline vendors.
    store.cluster.agents[1].kill()?;
    settle::until(TIMEOUT, async || {
        let holders = store.holders("object")?;
        ensure!(holders.len() == 2 && !holders.contains(&1), "{holders:?}");
        Ok(())
    })
    .await?;
    store.wait_for_findings(&postponed).await?;

    set(&store, 0, "default")?;
    // The vendor has already been offline for longer than this.
    set(&store, 1, "6s")?;
    store.wait_for_holders("object", &[2, 3, 4]).await?;
    let lost = [("vendor_lost", store.name(0)), ("vendor_lost", store.name(1))];
    store.wait_for_findings(&lost).await?;
    store.check(Fault::Kill, "object", OBJECT_BYTES).await
}
