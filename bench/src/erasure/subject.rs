//! One of the two clusters that are compared, and the operator's actions on it.

use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use tokio::runtime::Runtime;
use ullage_integration::admin_json::{Admin, DEFAULT_CLASS};
use ullage_integration::cluster::{AgentPlan, Cluster, Plan};
use ullage_integration::process::{read_sparse, visit_files};
use ullage_integration::{metrics, settle};

use super::report::Repair;
use crate::run::PreparedWorkload;
use crate::target::Target;
use crate::workload::Spec;

const VENDORS: usize = 8;
/// How long to wait for repair, conversion or garbage collection.
const TIMEOUT: Duration = Duration::from_secs(1800);
/// Two clusters that store the same objects in the same layout use the same space to within this many bytes,
/// which is less than the conversion of one chunk frees.
const SPACE_TOLERANCE_BYTES: u64 = 1 << 20;
/// A vendor that writes nothing updates its traffic metric only every five seconds.
const TRAFFIC_METRIC_DELAY: Duration = Duration::from_secs(6);

pub struct Subject<'a> {
    pub target: Target,
    runtime: &'a Runtime,
    cluster: Cluster,
    admin: Admin,
}

impl<'a> Subject<'a> {
    /// Starts a cluster with three copies and enough space for objects of `stored_bytes`.
    pub fn start(runtime: &'a Runtime, label: &str, stored_bytes: u64) -> anyhow::Result<Self> {
        let agent = AgentPlan {
            devices: 1,
            device_capacity: (2 * stored_bytes).max(4 << 30),
            ..AgentPlan::default()
        };
        // Each round must find the disk as empty as the first did.
        let mut cluster = runtime.block_on(Cluster::start(
            Plan {
                metads: 1,
                gateways: 1,
                agents: vec![agent; VENDORS],
                copies: 3,
                ..Plan::default()
            }
            .without_deletion_delay(),
        ))?;
        let target = Target {
            label: label.to_owned(),
            // CPU time is not measured, because vendors are killed between the rounds.
            pids: Vec::new(),
            ..Target::from_cluster(&mut cluster)?
        };
        Ok(Self {
            target,
            runtime,
            admin: cluster.admin(0),
            cluster,
        })
    }

    pub fn use_erasure_coding(&self) -> anyhow::Result<()> {
        let shards = ["--data-shards", "4", "--parity-shards", "2"];
        let arguments = [&["class", "set", DEFAULT_CLASS], &shards[..]].concat();
        self.admin.run(&arguments).map(drop)
    }

    pub fn gateway_pid(&self) -> anyhow::Result<u32> {
        self.cluster.gateways[0].daemon.pid()
    }

    pub fn used_bytes(&self) -> anyhow::Result<u64> {
        Ok(self.admin.status()?.room.used)
    }

    /// Stores the objects that `spec` reads. Also returns the bytes that they take on the vendors' disks.
    pub fn store(&self, spec: &Spec) -> anyhow::Result<(PreparedWorkload, u64)> {
        let before = self.written_bytes()?;
        let workload = PreparedWorkload::new(&self.target, spec, "stored")?;
        self.wait_until_healthy()?;
        Ok((workload, self.written_bytes()?.saturating_sub(before)))
    }

    pub fn wait_for_deletions(&self) -> anyhow::Result<()> {
        self.runtime.block_on(settle::until(TIMEOUT, async || {
            let status = self.admin.status()?;
            let done = status.room.erasing == 0 && status.release_queue == 0;
            ensure!(done, "garbage collection is still pending: {status:?}");
            Ok(())
        }))
    }

    /// Runs `measure` while the two fullest vendors are down, and restarts them before they are declared lost.
    pub fn with_two_vendors_down<T>(
        &mut self,
        measure: impl FnOnce() -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let mut vendors = self.admin.vendors()?;
        vendors.sort_by_key(|vendor| std::cmp::Reverse(vendor.room.used));
        let mut down = Vec::new();
        for vendor in vendors.iter().take(2) {
            let agent = self.cluster.agent_named(&vendor.name)?;
            self.cluster.agents[agent].kill()?;
            down.push(agent);
        }
        let measured = measure()?;
        for agent in down {
            self.runtime.block_on(self.cluster.agents[agent].restart())?;
        }
        self.runtime.block_on(self.cluster.wait_for_vendors(VENDORS))?;
        self.wait_until_healthy()?;
        Ok(measured)
    }

    /// Permanently removes the fullest vendor, and waits until its data has been replaced.
    pub fn lose_vendor(&mut self) -> anyhow::Result<Repair> {
        let vendor = self.admin.fullest_vendor()?;
        let lost = self.cluster.agent_named(&vendor.name)?;
        let (sent_before, used_before) = (self.sent_bytes(lost)?, self.used_bytes()?);
        self.cluster.agents[lost].kill()?;
        let started = Instant::now();
        self.admin
            .run(&["vendor", "remove", &vendor.name, "--force", "--yes"])?;
        self.runtime.block_on(settle::until(TIMEOUT, async || {
            let others = self.admin.vendors()?.into_iter();
            let others = others.filter(|other| other.name != vendor.name);
            let used: u64 = others.map(|other| other.room.used).sum();
            ensure!(
                used + SPACE_TOLERANCE_BYTES / 2 >= used_before,
                "only {used} of {used_before} bytes are stored again"
            );
            Ok(())
        }))?;
        let seconds = started.elapsed().as_secs_f64();
        self.wait_until_healthy()?;
        Ok(Repair {
            lost_bytes: vendor.room.used,
            seconds,
            sent_bytes: self.sent_bytes(lost)?.saturating_sub(sent_before),
        })
    }

    /// Changes the class to 4+2, and returns the time until the objects use only `coded_bytes`.
    pub fn convert(&self, coded_bytes: u64) -> anyhow::Result<Duration> {
        let started = Instant::now();
        self.use_erasure_coding()?;
        self.runtime.block_on(settle::until(TIMEOUT, async || {
            let used = self.used_bytes()?;
            ensure!(
                used <= coded_bytes + SPACE_TOLERANCE_BYTES,
                "the objects use {used} bytes, but should use {coded_bytes} after the conversion"
            );
            Ok(())
        }))?;
        Ok(started.elapsed())
    }

    /// Returns the bytes written to the files of all devices. Their disk usage would include the unused part of
    /// each device's preallocated segment, which does not grow with the data.
    fn written_bytes(&self) -> anyhow::Result<u64> {
        let mut files = Vec::new();
        for device in (0..VENDORS).flat_map(|agent| self.cluster.devices(agent)) {
            visit_files(&device, &mut |file| files.push(file.to_owned()));
        }
        let mut total = 0;
        for file in files {
            let extents = read_sparse(&file).with_context(|| format!("cannot read {}", file.display()))?;
            total += extents.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>();
        }
        Ok(total)
    }

    fn wait_until_healthy(&self) -> anyhow::Result<()> {
        let healthy = self.admin.wait_until_replicated(TIMEOUT);
        self.runtime.block_on(healthy).map(drop)
    }

    /// Returns the bytes that all vendors except `lost` have sent over the network.
    fn sent_bytes(&self, lost: usize) -> anyhow::Result<u64> {
        const METRIC: &str = "ullage_agent_month_traffic_bytes";
        std::thread::sleep(TRAFFIC_METRIC_DELAY);
        let mut total = 0.0;
        for (_, agent) in self
            .cluster
            .agents
            .iter()
            .enumerate()
            .filter(|(at, _)| *at != lost)
        {
            let page = self.runtime.block_on(agent.daemon.metrics())?;
            let sent = metrics::sum(&page, METRIC, "direction=\"sent\"");
            total += sent.with_context(|| format!("{} does not report {METRIC}", agent.name))?;
        }
        #[allow(
            clippy::cast_possible_truncation,
            clippy::cast_sign_loss,
            reason = "the metric is a count of bytes"
        )]
        Ok(total as u64)
    }
}
