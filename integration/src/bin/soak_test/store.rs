//! The cluster under test: three nodes, and an outbound-only vendor and an off-site friend behind NAT, each in its own network namespace.

use crate::ledger::within_timeout;
use crate::load::{BUCKET, Load};
use anyhow::{Context as _, bail, ensure};
use serde_json::Value;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};
use ullage_admin_api::off_site::OffSite;
use ullage_admin_api::scrubs::{Scrub, StartedScrub};
use ullage_integration::admin_json::{Admin, Id, Member, Vendor};
use ullage_integration::cluster::{Host, Network, Placement};
use ullage_integration::content::Content;
use ullage_integration::credentials::Credentials;
use ullage_integration::daemon::{Daemon, binary, isolated_command};
use ullage_integration::disks::{Disk, Medium};
use ullage_integration::http1::{Body, http_get};
use ullage_integration::retry::Fault;
use ullage_integration::s3::S3;
use ullage_integration::{faults, metrics, settle};

pub const NODES: usize = 3;
/// The index of the outbound-only vendor's machine.
pub const HOME: usize = NODES;
/// The index of the friend's machine, which joins after the upgrade.
pub const FRIEND: usize = HOME + 1;
/// Inline objects may take a 64th of a disk. On smaller disks, most of the small objects would go to vendors instead.
pub const DISK: Medium = Medium::Ext4 { mib: 4096 };
/// The friend holds a whole copy of all data, and of what was deleted since the announced time.
const FRIEND_DISK: Medium = Medium::Ext4 { mib: 6144 };
pub const DISKS_PER_NODE: usize = 3;
pub const HEAL_TIMEOUT: Duration = Duration::from_secs(600);
const METAD_PORT: u16 = 9310;
const S3_PORT: u16 = 9000;
pub const ADMIN_PORT: u16 = 9001;
const VENDOR_PORT: u16 = 9330;
/// With the defaults, the caches and the Raft log would take longer than the run to reach their limits.
const SMALL_LIMITS: [&str; 4] = [
    "--metadata-memory=512MiB",
    "--index-memory=16MiB",
    "--raft-keep-log-bytes=16MiB",
    "--raft-snapshot-after-bytes=16MiB",
];
/// openraft logs this error when a message arrives while its node is shutting down.
const SHUTDOWN_ERROR: &str = ": raft stopped";
/// A gateway logs these errors while it is cut off from vendors or the leader. The failed request shows whether an outage explains
/// them. Any other cause of an internal error has its own line.
const OUTAGE_ERRORS: [&str; 3] = [
    "no copy of a chunk can be read",
    "internal error error=the request may or may not have been applied",
    "S3 request failed with InternalError",
];
/// A replay or a compaction logs these errors when it meets bits that were flipped long before.
const FLIP_ERRORS: [&str; 2] = [
    "damaged bytes between",
    "has live pieces that the scan did not find",
];

pub struct Machine {
    // Declared first, so that the process is killed before its disks are unmounted.
    pub daemon: Daemon,
    pub disks: Vec<Disk>,
    /// The indexes of the disks on which bits have been flipped.
    pub flipped_disks: BTreeSet<usize>,
    pub host: Host,
    pub data: PathBuf,
    pub binary: PathBuf,
    arguments: Vec<String>,
    checked_log_bytes: usize,
}

pub struct Store {
    pub machines: Vec<Machine>,
    pub directory: PathBuf,
    credentials: Credentials,
    network: Network,
}

impl Machine {
    fn new(directory: &Path, name: &str, host: Host, binary: &Path, arguments: Vec<String>) -> Self {
        let data = directory.join(name);
        Self {
            daemon: Daemon::new(name.to_owned(), data.with_extension("log"), host.at(ADMIN_PORT)),
            disks: Vec::new(),
            flipped_disks: BTreeSet::new(),
            host,
            data,
            binary: binary.to_owned(),
            arguments,
            checked_log_bytes: 0,
        }
    }

    pub fn spawn(&mut self) -> anyhow::Result<()> {
        let mut command = self.host.command_with_shared_mounts(&self.binary)?;
        command.args(&self.arguments).arg("--data").arg(&self.data);
        command.args(["--name", self.daemon.name()]);
        command.arg(format!("--admin-listen={}", self.host.at(ADMIN_PORT)));
        self.daemon.spawn(command)
    }

    /// Mounts a disk, which `flag` passes to the process from its next start.
    pub fn add_disk(&mut self, flag: &str, medium: Medium) -> anyhow::Result<()> {
        let path = self.data.with_extension(format!("disk{}", self.disks.len()));
        self.arguments.push(format!("{flag}={}", path.display()));
        self.disks.push(Disk::create(path, medium)?);
        Ok(())
    }

    fn is_earlier_flip(&self, line: &str) -> bool {
        let is_named = |disk: &usize| line.contains(&*self.disks[*disk].path().to_string_lossy());
        FLIP_ERRORS.iter().any(|it| line.contains(it)) && self.flipped_disks.iter().any(is_named)
    }

    pub async fn metric(&self, name: &str) -> anyhow::Result<f64> {
        read_metric(self.host.at(ADMIN_PORT), name).await
    }
}

pub async fn read_metric(address: SocketAddr, name: &str) -> anyhow::Result<f64> {
    let (_, page) = within_timeout(http_get(address, "/metrics")).await?;
    metrics::sum(&page, name, "").with_context(|| format!("{address} does not report {name}"))
}

impl Store {
    pub async fn start(directory: &Path, binary: &Path) -> anyhow::Result<Self> {
        if let Some(reason) = Placement::Namespaces.unavailable().or_else(|| DISK.unavailable()) {
            bail!("cannot run on this machine: {reason}");
        }
        let secret_file = directory.join("node.secret");
        faults::run(
            isolated_command(&[], binary)
                .args(["keygen", "--node"])
                .arg(&secret_file),
        )?;
        let mut network = Network::new(Placement::Namespaces)?;
        let hosts = (0..NODES)
            .map(|_| network.add(0))
            .collect::<anyhow::Result<Vec<_>>>()?;
        let peers: Vec<String> = hosts.iter().map(|it| it.ip.to_string()).collect();
        let mut store = Self {
            machines: Vec::new(),
            directory: directory.to_owned(),
            credentials: ullage_integration::nodes::root_credentials(&secret_file)?,
            network,
        };
        for (index, host) in hosts.into_iter().enumerate() {
            let mut arguments = vec![
                "node".to_owned(),
                "--insecure=true".to_owned(),
                format!("--secret-file={}", secret_file.display()),
                format!("--peers={}", peers.join(",")),
                format!("--address={}", host.ip),
                format!("--listen={}", host.at(S3_PORT)),
                format!("--vendor-listen={}", host.at(VENDOR_PORT)),
            ];
            arguments.extend(SMALL_LIMITS.map(str::to_owned));
            let machine = Machine::new(directory, &format!("node-{index}"), host, binary, arguments);
            store.machines.push_mut(machine).spawn()?;
        }
        store.wait_until_healthy().await?;
        store
            .run("class set STANDARD --data-shards 2 --parity-shards 1")
            .await?;

        let token = store.admin(0).invite_vendor()?;
        store.add_vendor("home", binary, &token, DISK).await?;
        Ok(store)
    }

    /// Adds the friend, and turns the off-site copy on.
    pub async fn add_friend(&mut self) -> anyhow::Result<()> {
        let token = self.run("invite vendor --owner friend --off-site").await?;
        self.add_vendor("friend", &binary()?, token.trim(), FRIEND_DISK)
            .await?;
        self.run("class update STANDARD --off-site").await?;
        self.wait_until_off_site().await
    }

    async fn add_vendor(
        &mut self,
        name: &str,
        binary: &Path,
        token: &str,
        disk: Medium,
    ) -> anyhow::Result<()> {
        let token_file = self.directory.join(format!("{name}.token"));
        std::fs::write(&token_file, token)?;
        let arguments = vec![
            "vendor-agent".to_owned(),
            "--outbound-only=true".to_owned(),
            format!("--zone={name}"),
            "--index-memory=16MiB".to_owned(),
            format!("--join-token-file={}", token_file.display()),
        ];
        let host = self.network.add_behind_router(None, true)?;
        let machine = self
            .machines
            .push_mut(Machine::new(&self.directory, name, host, binary, arguments));
        machine.add_disk("--device", disk)?;
        machine.spawn()?;
        self.wait_until_healthy().await
    }

    /// Waits until the friend has everything that was written before this call.
    pub async fn wait_until_off_site(&self) -> anyhow::Result<()> {
        let now_ms = u64::try_from(SystemTime::UNIX_EPOCH.elapsed()?.as_millis())?;
        settle::until(HEAL_TIMEOUT, async || {
            let status: OffSite = self.admin(0).json(&["off-site", "status"])?;
            ensure!(status.safe_until_ms > Some(now_ms), "{}", status.summary);
            Ok(())
        })
        .await
    }

    pub fn gateways(&self) -> Vec<S3> {
        let nodes = self.machines[..NODES].iter();
        nodes
            .map(|it| S3::new(it.host.at(S3_PORT), self.credentials.clone()))
            .collect()
    }

    pub fn admin(&self, node: usize) -> Admin {
        Admin::new(self.machines[node].host.at(ADMIN_PORT), self.credentials.clone())
    }

    /// Repeats an idempotent `ullage admin` command until the cluster is ready to accept it.
    pub async fn run(&self, command: &str) -> anyhow::Result<String> {
        let arguments: Vec<&str> = command.split(' ').collect();
        settle::until(HEAL_TIMEOUT, async || self.admin(0).run(&arguments)).await
    }

    /// Returns the vendors that have not been removed.
    pub fn vendors(&self) -> anyhow::Result<Vec<Vendor>> {
        let mut vendors = self.admin(0).vendors_without_paths()?;
        vendors.retain(|it| it.plan != "removed");
        Ok(vendors)
    }

    pub fn member(&self, node: usize) -> anyhow::Result<Member> {
        let address = self.machines[node].host.at(METAD_PORT).to_string();
        let mut members = self.admin(node).members()?.members.into_iter();
        members
            .find(|it| it.voter && it.address == address)
            .with_context(|| format!("{address} is not a voter"))
    }

    pub async fn make_leader(&self, node: usize) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            let member = self.member(node)?;
            if !member.leads {
                self.admin(node).run(&["metad", "transfer", &member.node.0])?;
            }
            ensure!(member.leads, "node-{node} does not become the leader");
            Ok(())
        })
        .await
    }

    /// Waits until the store is healthy and every gateway serves. From then on, no request may fail.
    pub async fn wait_until_healed(&mut self, load: &Load) -> anyhow::Result<()> {
        self.wait_until_healthy().await?;
        let content = Content::new(load.seed, "probe", 1 << 20);
        for s3 in &load.gateways {
            settle::during(Fault::Restart, settle::deadline(), async || {
                within_timeout(s3.put(BUCKET, "probe", Body::Content(content))).await?;
                within_timeout(s3.check(BUCKET, "probe", content)).await
            })
            .await?;
        }
        load.end_outage();
        Ok(())
    }

    /// Waits until all nodes vote and have caught up, all vendors are online, and no chunk lacks a copy.
    async fn wait_until_healthy(&mut self) -> anyhow::Result<()> {
        for machine in &mut self.machines {
            machine.daemon.wait_ready(settle::deadline()).await?;
        }
        let status: Value =
            settle::until(settle::deadline(), async || self.admin(0).get("/v1/status")).await?;
        let target = status["applied_index"]
            .as_f64()
            .context("the status has no applied index")?;
        settle::until(HEAL_TIMEOUT, async || {
            let status = self.admin(0).status()?;
            let is_replicated = status
                .chunks
                .is_some_and(|it| it.degraded + it.last + it.lost + it.unreadable == 0);
            ensure!(status.healthy && is_replicated, "{}", status.summary);
            for vendor in self.vendors()? {
                ensure!(vendor.state == "alive", "{vendor:?}");
            }
            for (node, machine) in self.machines[..NODES].iter().enumerate() {
                self.member(node)?;
                let applied = machine.metric("ullage_metad_raft_applied_index").await?;
                ensure!(applied >= target, "node-{node} has not caught up");
            }
            Ok(())
        })
        .await
    }

    /// Scrubs a vendor, and returns the number of damaged copies.
    pub async fn scrub(&self, vendor: &Id) -> anyhow::Result<u64> {
        let started: StartedScrub =
            serde_json::from_str(&self.run(&format!("--json vendor scrub {vendor}")).await?)?;
        settle::until(HEAL_TIMEOUT, async || {
            let scrub: Scrub = self.admin(0).get(&format!("/v1/vendors/{vendor}/scrub"))?;
            let has_finished = scrub.devices.iter().all(|it| it.state == "finished");
            ensure!(scrub.request >= started.request && has_finished, "{scrub:?}");
            Ok(scrub.devices.iter().map(|it| it.damaged).sum())
        })
        .await
    }

    /// Reports the panics and errors that were logged since the last call. Errors are expected if a machine's storage was `damaged`.
    pub fn check_logs(&mut self, load: &Load, damaged: Option<usize>) -> anyhow::Result<()> {
        for (index, machine) in self.machines.iter_mut().enumerate() {
            let log = machine.daemon.log()?;
            for line in log[machine.checked_log_bytes..].lines() {
                let is_expected = line.contains(SHUTDOWN_ERROR)
                    || OUTAGE_ERRORS.iter().any(|it| line.contains(it))
                    || machine.is_earlier_flip(line);
                let is_error = line.contains(" ERROR ") && !is_expected;
                if line.contains("panicked") || (is_error && damaged != Some(index)) {
                    load.problem(format!("{} logged: {line}", machine.daemon.name()));
                }
            }
            machine.checked_log_bytes = log.len();
        }
        Ok(())
    }

    /// Saves the cluster's view of itself beside the logs.
    pub fn save_state(&self) -> anyhow::Result<()> {
        for name in ["status", "vendors", "disks", "metad"] {
            let path = format!("/v1/{name}");
            let Some(state) = (0..NODES).find_map(|node| self.admin(node).get::<Value>(&path).ok()) else {
                break;
            };
            std::fs::write(self.directory.join(format!("{name}.json")), format!("{state:#}"))?;
        }
        Ok(())
    }
}
