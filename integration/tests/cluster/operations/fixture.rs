//! A small cluster together with the objects that a test has stored in it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use ullage_integration::admin_json::{Admin, DEFAULT_CLASS, Vendor};
use ullage_integration::cluster::{AgentPlan, Cluster, Node, Plan};
use ullage_integration::content::Content;
use ullage_integration::http1::Body;
use ullage_integration::retry::Fault;
use ullage_integration::s3::{Request, S3};
use ullage_integration::{metrics, seed, settle};

pub const BUCKET: &str = "operations";
/// Every object is one chunk, and too large to be stored in the metadata.
pub const OBJECT_BYTES: u64 = 100_000;
/// How long to wait for any state that the cluster reaches automatically.
pub const TIMEOUT: Duration = Duration::from_secs(120);

/// Returns a plan with one metadata node, one gateway and two copies.
pub fn plan(agents: Vec<AgentPlan>, metad_settings: &str) -> Plan {
    Plan {
        metads: 1,
        gateways: 1,
        agents,
        metad_settings: metad_settings.to_owned(),
        ..Plan::default()
    }
}

/// Runs an admin command with `--json`.
pub fn json(admin: &Admin, arguments: &[&str]) -> anyhow::Result<Value> {
    let text = admin.run(&[&["--json"], arguments].concat())?;
    serde_json::from_str(&text).with_context(|| format!("{arguments:?}: {text}"))
}

/// Returns the keys that `fat lost` lists.
pub fn lost_keys(admin: &Admin) -> anyhow::Result<Vec<String>> {
    let lost = json(admin, &["fat", "lost"])?;
    let objects = lost.as_array().with_context(|| format!("not a list: {lost}"))?;
    let keys = objects.iter().filter_map(|object| object["key"].as_str());
    Ok(keys.map(str::to_owned).collect())
}

pub async fn metric(node: &Node, name: &str, labels: &str) -> anyhow::Result<f64> {
    let page = node.daemon.metrics().await?;
    metrics::sum(&page, name, labels).with_context(|| format!("{name}{{{labels}}} is missing"))
}

/// Waits until a metric is above 0.
pub async fn wait_for_metric(node: &Node, name: &str, labels: &str) -> anyhow::Result<()> {
    settle::until(TIMEOUT, async || {
        ensure!(metric(node, name, labels).await? > 0.0, "{name}{{{labels}}} is 0");
        Ok(())
    })
    .await
}

pub struct Fixture {
    pub cluster: Cluster,
    pub admin: Admin,
    pub s3: S3,
    pub seed: u64,
    /// The keys of the objects that must be readable.
    pub keys: Vec<String>,
}

impl Fixture {
    pub async fn start(test: &str, plan: Plan) -> anyhow::Result<Self> {
        Self::of(test, Cluster::start(plan).await?).await
    }

    /// Creates the bucket in a cluster that is running.
    pub async fn of(test: &str, cluster: Cluster) -> anyhow::Result<Self> {
        let (admin, s3) = (cluster.admin(0), cluster.s3(0));
        s3.create_bucket(BUCKET).await?;
        Ok(Self {
            cluster,
            admin,
            s3,
            seed: seed::announce(test),
            keys: Vec::new(),
        })
    }

    pub fn content(&self, key: &str) -> Content {
        Content::new(self.seed, key, OBJECT_BYTES)
    }

    /// Stores `count` more objects in the default class.
    pub async fn store(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.store_in(DEFAULT_CLASS).await?;
        }
        Ok(())
    }

    /// As [`Fixture::store`], but waits until the cluster has recovered from `fault`.
    pub async fn store_during(&mut self, fault: Fault, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.store_in_during(fault, DEFAULT_CLASS).await?;
        }
        Ok(())
    }

    /// Stores one more object and returns its key.
    pub async fn store_in(&mut self, class: &str) -> anyhow::Result<String> {
        self.store_in_during(None, class).await
    }

    pub async fn store_in_during(
        &mut self,
        fault: impl Into<Option<Fault>>,
        class: &str,
    ) -> anyhow::Result<String> {
        let key = format!("{class}-{}", self.keys.len());
        let headers = [("x-amz-storage-class", class)];
        let request = Request::object("PUT", BUCKET, &key).headers(&headers);
        let body = Body::Content(self.content(&key));
        settle::during(fault, TIMEOUT, async || {
            self.s3.send(&request, body).await?.expect(200)
        })
        .await?;
        self.keys.push(key.clone());
        Ok(key)
    }

    /// Reads every object and compares its bytes.
    pub async fn read_all(&self) -> anyhow::Result<()> {
        for key in &self.keys {
            self.s3.check(BUCKET, key, self.content(key)).await?;
        }
        Ok(())
    }

    pub async fn read_all_during(&self, fault: Fault) -> anyhow::Result<()> {
        for key in &self.keys {
            let read = async || self.s3.check(BUCKET, key, self.content(key)).await;
            settle::during(fault, TIMEOUT, read)
                .await
                .with_context(|| key.clone())?;
        }
        Ok(())
    }

    pub fn vendor(&self, name: &str) -> anyhow::Result<Vendor> {
        let found = self.admin.vendors()?.into_iter().find(|row| row.name == name);
        found.with_context(|| format!("{name} is not listed"))
    }

    /// Returns a vendor's row in `vendor audits`.
    pub fn audits(&self, name: &str) -> anyhow::Result<Value> {
        let all = self.admin.get::<Value>("/v1/audits")?;
        let mut rows = all.as_array().into_iter().flatten();
        let found = rows.find(|row| row["name"] == name);
        found.cloned().with_context(|| format!("{name} is not in {all}"))
    }

    /// Waits until a vendor's row in `vendor list` satisfies `expected`.
    pub async fn wait_for_vendor(
        &self,
        name: &str,
        expected: impl Fn(&Vendor) -> bool,
    ) -> anyhow::Result<()> {
        settle::until(TIMEOUT, async || {
            let vendor = self.vendor(name)?;
            ensure!(expected(&vendor), "{vendor:?}");
            Ok(())
        })
        .await
    }

    /// Returns the names of the vendors that have a good copy of an object.
    pub fn holders(&self, key: &str) -> anyhow::Result<BTreeSet<String>> {
        let vendors = self.admin.vendors()?.into_iter();
        let names: BTreeMap<_, _> = vendors.map(|row| (row.vendor, row.name)).collect();
        let chunks = self.admin.fat_show(BUCKET, key)?.chunks;
        let copies = chunks.iter().flat_map(|chunk| &chunk.copies);
        let good = copies.filter(|copy| copy.state == "good");
        good.map(|copy| names.get(&copy.vendor).cloned().context("unknown vendor"))
            .collect()
    }

    /// Waits until the holders of every object satisfy `expected`.
    pub async fn wait_for_holders(&self, expected: impl Fn(&BTreeSet<String>) -> bool) -> anyhow::Result<()> {
        for key in &self.keys {
            settle::until(TIMEOUT, async || {
                let holders = self.holders(key)?;
                ensure!(expected(&holders), "{key} is stored at {holders:?}");
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// Waits until `status` reports that the store is not healthy.
    pub async fn wait_until_unhealthy(&self) -> anyhow::Result<()> {
        settle::until(TIMEOUT, async || {
            let status = self.admin.status()?;
            ensure!(!status.healthy, "{status:?}");
            Ok(())
        })
        .await
    }

    /// Runs an admin command that can be repeated, until it succeeds.
    pub async fn run(&self, arguments: &[&str]) -> anyhow::Result<Value> {
        settle::until(TIMEOUT, async || json(&self.admin, arguments)).await
    }

    /// Waits until an admin command is rejected with a message that contains `reason`. It must never succeed.
    pub async fn expect_rejection(&self, arguments: &[&str], reason: &str) -> anyhow::Result<()> {
        let refused = settle::until(TIMEOUT, async || match self.admin.run(arguments) {
            Ok(_) => Ok(false),
            Err(error) if format!("{error:#}").contains(reason) => Ok(true),
            Err(error) => Err(error),
        });
        ensure!(refused.await?, "{arguments:?} was accepted");
        Ok(())
    }
}
