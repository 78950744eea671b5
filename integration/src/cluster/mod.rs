//! A cluster of separate processes of the real binary: metadata nodes, vendor agents with their devices, and
//! gateways. Each has its own settings file, directory and address. The cluster is started in the order that
//! docs/examples/cluster describes: `ullage keygen`, metadata nodes, gateways, an invitation for each vendor,
//! and agents.

mod delay_proxy;
mod link;
mod nat;
mod network;
mod node;
pub mod plain_tcp;
mod plan;

pub use link::{EmulatedLink, LinkBytes, MAX_QUEUE_DELAY};
pub use nat::Nat;
pub use network::{BandwidthLimit, Direction, Host, Network, Placement};
pub use node::{Node, Service};
pub use plan::{AgentPlan, Plan, SHORT_VENDOR_TIMEOUTS};

use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::admin_json::{Admin, DEFAULT_CLASS, Member};
use crate::clients::Client;
use crate::credentials::Credentials;
use crate::daemon::{Daemon, binary, output_within, ready_deadline, ullage};
use crate::process::{disk_bytes, read_sparse};
use crate::s3::S3;
use crate::settle;
use delay_proxy::DelayProxy;
use node::settings_path;
use plan::{
    AGENT_ADMIN_PORT, AGENT_PORT, GATEWAY_ADMIN_PORT, JOIN_TOKEN, METAD_ADMIN_PORT, METAD_PORT, S3_PORT,
    Secrets, agent_toml, device_path, gateway_toml, metad_toml,
};

/// A running or stopped cluster. Dropping it kills the processes and deletes their files.
pub struct Cluster {
    /// The first [`Plan::metads`] of these nodes bootstrapped the cluster.
    pub metads: Vec<Node>,
    pub agents: Vec<Node>,
    pub gateways: Vec<Node>,
    plan: Plan,
    root: Credentials,
    /// The delay proxies to start for distant vendors: listen address, vendor address and one-way delay.
    pending_proxies: Vec<(SocketAddr, SocketAddr, Duration)>,
    delay_proxies: Vec<DelayProxy>,
    // Declared after the nodes, so that the processes are killed before their network and files are removed.
    network: Network,
    directory: TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until every service is ready.
    ///
    /// # Errors
    /// If a service exits or does not become ready in time. The error includes its log.
    pub async fn start(plan: Plan) -> anyhow::Result<Self> {
        let mut cluster = Self::prepare(plan)?;
        cluster.start_all().await?;
        Ok(cluster)
    }

    /// Starts the default cluster: 3 metadata nodes, 4 vendors with 2 devices each, and 2 gateways.
    pub async fn start_default() -> anyhow::Result<Self> {
        Self::start(Plan::default()).await
    }

    /// Creates the network, directories, secrets and settings without starting any process, so that a test
    /// can first change a node's wrapper or environment.
    pub fn prepare(plan: Plan) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("ullage-cluster-")
            .tempdir()
            .context("create a temporary directory")?;
        let network = Network::new(plan.placement)?;
        let key = || hex::encode(rand::random::<[u8; 16]>());
        let root = Credentials {
            access_key: format!("ROOT{}", key()[..16].to_uppercase()),
            secret_key: key(),
        };
        let mut cluster = Self {
            metads: Vec::new(),
            agents: Vec::new(),
            gateways: Vec::new(),
            plan,
            root,
            pending_proxies: Vec::new(),
            delay_proxies: Vec::new(),
            network,
            directory,
        };
        for secret in [cluster.cluster_secret(), cluster.kek()] {
            keygen(&secret)?;
        }
        let metads = (0..cluster.plan.metads)
            .map(|_| cluster.network.add(0))
            .collect::<anyhow::Result<Vec<Host>>>()?;
        for host in metads.clone() {
            cluster.prepare_metad(host, &metads)?;
        }
        for _ in 0..cluster.plan.gateways {
            cluster.prepare_gateway()?;
        }
        for agent in cluster.plan.agents.clone() {
            cluster.prepare_agent(&agent)?;
        }
        Ok(cluster)
    }

    /// Starts all services in the order that an operator would, and waits until they are ready.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn start_all(&mut self) -> anyhow::Result<()> {
        let limit = ready_deadline();
        for metad in &mut self.metads {
            metad.spawn()?;
        }
        for metad in &mut self.metads {
            metad.wait_ready(limit).await?;
        }
        for gateway in &mut self.gateways {
            gateway.spawn()?;
        }
        for gateway in &mut self.gateways {
            gateway.wait_ready(limit).await?;
        }
        // Wait until the new cluster reports its chunk counts. Older releases may never report them.
        let under_test = binary()?;
        if self.metads.iter().all(|node| node.binary == under_test) {
            self.admin(0).wait_until_replicated(limit).await?;
        }
        for (advertised, vendor, delay) in std::mem::take(&mut self.pending_proxies) {
            self.delay_proxies
                .push(DelayProxy::open(advertised, vendor, delay).await?);
        }
        for index in 0..self.agents.len() {
            self.invite(index)?;
            self.agents[index].spawn()?;
            // Vendors register one at a time, so that the one named `vendor-2` always gets ID 2.
            self.agents[index].wait_ready(limit).await?;
        }
        let copies = self.plan.copies.to_string();
        self.admin(0)
            .run(&["class", "set", DEFAULT_CLASS, "--copies", &copies])?;
        self.wait_for_vendors(self.agents.len()).await
    }

    /// Starts all stopped processes at once, and waits until every service is ready.
    ///
    /// # Errors
    /// As for [`Cluster::start`].
    pub async fn restart_all(&mut self) -> anyhow::Result<()> {
        for node in self.nodes_mut() {
            if !node.daemon.is_started() {
                node.spawn()?;
            }
        }
        for node in self.nodes_mut() {
            node.wait_ready(ready_deadline()).await?;
        }
        Ok(())
    }

    /// Sends SIGKILL to every running process.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        for node in self.nodes_mut() {
            if node.daemon.is_started() {
                node.kill()?;
            }
        }
        Ok(())
    }

    /// Prepares an additional metadata node and returns its index. `ullage admin metad add` makes it a
    /// member.
    pub fn add_metad(&mut self) -> anyhow::Result<usize> {
        let peers: Vec<Host> = self.metads.iter().map(|node| node.host.clone()).collect();
        let host = self.network.add(0)?;
        self.prepare_metad(host, &peers[..self.plan.metads.min(peers.len())])?;
        Ok(self.metads.len() - 1)
    }

    /// Prepares and invites an additional vendor, and returns its index.
    pub fn add_agent(&mut self, agent: &AgentPlan) -> anyhow::Result<usize> {
        self.prepare_agent(agent)?;
        let index = self.agents.len() - 1;
        self.invite(index)?;
        Ok(index)
    }

    /// Adds a host behind a home router without starting anything on it. See [`Host::command`].
    ///
    /// # Errors
    /// As for [`Network::add_behind_router`].
    pub fn add_host(&mut self, link: Option<EmulatedLink>, nat: bool) -> anyhow::Result<Host> {
        self.network.add_behind_router(link, nat)
    }

    /// Reserves an address for [`Nat::change_public_address`].
    ///
    /// # Errors
    /// If none is left.
    pub fn unused_address(&mut self) -> anyhow::Result<Ipv4Addr> {
        self.network.unused_address()
    }

    pub fn nodes_mut(&mut self) -> impl Iterator<Item = &mut Node> {
        self.metads
            .iter_mut()
            .chain(&mut self.agents)
            .chain(&mut self.gateways)
    }

    /// Returns the root credentials.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.root
    }

    /// Returns an S3 client for one gateway, with root credentials and its own connections.
    #[must_use]
    pub fn s3(&self, gateway: usize) -> S3 {
        S3::new(self.gateways[gateway].address, self.root.clone())
    }

    /// Returns a runner for `ullage admin` that uses one gateway.
    #[must_use]
    pub fn admin(&self, gateway: usize) -> Admin {
        Admin::new(self.admin_address(gateway), self.root.clone())
    }

    /// Returns a third-party tool, configured for one gateway. If it is not installed, reports the test as
    /// skipped and returns `None`.
    ///
    /// # Panics
    /// If the tool is missing and `CI=true`.
    #[must_use]
    pub fn client(&self, test: &str, program: &str, gateway: usize) -> Option<Client> {
        Client::for_address(test, program, self.gateways[gateway].address, &self.root)
    }

    /// Returns the address of a gateway's admin API.
    #[must_use]
    pub fn admin_address(&self, gateway: usize) -> SocketAddr {
        self.gateways[gateway].host.at(GATEWAY_ADMIN_PORT)
    }

    /// Returns the index of the metadata leader, as reported by a gateway.
    ///
    /// # Errors
    /// If there is currently no leader.
    pub fn leader(&self, gateway: usize) -> anyhow::Result<usize> {
        let members = self.admin(gateway).members()?;
        let leader = members.members.iter().find(|member| member.leads);
        let leader = leader.with_context(|| format!("there is no leader: {members:?}"))?;
        self.metad_index(leader)
    }

    /// Returns the index of `member` in `metads`.
    pub fn metad_index(&self, member: &Member) -> anyhow::Result<usize> {
        let found = self
            .metads
            .iter()
            .position(|node| node.address.to_string() == member.address);
        found.with_context(|| format!("{member:?} is not one of the test's metadata nodes"))
    }

    /// Returns the index in `agents` of the vendor with this name.
    pub fn agent_named(&self, name: &str) -> anyhow::Result<usize> {
        let found = self.agents.iter().position(|node| node.name == name);
        found.with_context(|| format!("{name} is not one of the test's vendors"))
    }

    /// Waits until `metad list` shows a leader, and returns its index.
    pub async fn wait_for_leader(&self, gateway: usize) -> anyhow::Result<usize> {
        settle::until(ready_deadline(), async || self.leader(gateway)).await
    }

    /// Waits until exactly `count` vendors are alive.
    pub async fn wait_for_vendors(&self, count: usize) -> anyhow::Result<()> {
        settle::until(ready_deadline(), async || {
            let vendors = self.admin(0).vendors()?;
            let alive = vendors.iter().filter(|vendor| vendor.state == "alive").count();
            ensure!(
                alive == count,
                "{alive} vendors are alive, expected {count}: {vendors:?}"
            );
            Ok(())
        })
        .await
    }

    /// Returns the directories of a vendor's devices.
    #[must_use]
    pub fn devices(&self, agent: usize) -> Vec<PathBuf> {
        let directory = &self.agents[agent].directory;
        (1..=u32::MAX)
            .map(|number| device_path(directory, number))
            .take_while(|path| path.exists())
            .collect()
    }

    /// Returns the total disk usage of all vendors' devices, in bytes.
    #[must_use]
    pub fn device_bytes(&self) -> u64 {
        let devices = (0..self.agents.len()).flat_map(|agent| self.devices(agent));
        devices.map(|device| disk_bytes(&device)).sum()
    }

    /// Returns the size of all blocks in segment files that contain data. Unlike [`Self::device_bytes`], it
    /// excludes preallocated space, so it reveals a leak that is smaller than a segment.
    pub fn segment_data_bytes(&self) -> anyhow::Result<u64> {
        const EMPTY_BLOCK: [u8; 4096] = [0; 4096];
        let devices = (0..self.agents.len()).flat_map(|agent| self.devices(agent));
        let mut total = 0;
        for file in devices.flat_map(|device| crate::layout::segment_files(&device)) {
            for (_, range) in read_sparse(&file)? {
                let blocks = range
                    .chunks(EMPTY_BLOCK.len())
                    .filter(|block| *block != EMPTY_BLOCK);
                total += blocks.map(|block| block.len() as u64).sum::<u64>();
            }
        }
        Ok(total)
    }

    /// Returns whether deleted data leaves the segments at once. Except on ext4, XFS and tmpfs, it stays until a compaction.
    pub fn punches_holes(&self) -> anyhow::Result<bool> {
        let magic_number = rustix::fs::statfs(&self.devices(0)[0])?.f_type;
        Ok(matches!(magic_number, 0xef53 | 0x5846_5342 | 0x0102_1994))
    }

    /// Waits until no deletion or garbage collection is pending, and every local FAT lists the same copies as the FAT.
    /// Deleted objects keep their copies unless the cluster is planned [without a delay](Plan::without_deletion_delay).
    ///
    /// # Errors
    /// On timeout. The error describes the condition that was still not met.
    pub async fn settle(&self, gateway: usize) -> anyhow::Result<()> {
        let admin = self.admin(gateway);
        settle::until(settle::deadline(), async || {
            let status = admin.status()?;
            let quiet = status.room.erasing == 0 && status.release_queue == 0;
            ensure!(
                quiet,
                "deletion or garbage collection is still pending: {status:?}"
            );
            admin.compare_local_fats()
        })
        .await
    }

    /// Returns the path of the cluster secret.
    #[must_use]
    pub fn cluster_secret(&self) -> PathBuf {
        self.directory.path().join("cluster.secret")
    }

    /// Returns the path of the key-encryption key.
    #[must_use]
    pub fn kek(&self) -> PathBuf {
        self.directory.path().join("kek")
    }

    fn prepare_metad(&mut self, host: Host, peers: &[Host]) -> anyhow::Result<()> {
        let name = format!("metad-{}", self.metads.len() + 1);
        let directory = self.create_directory(&name)?;
        let text = metad_toml(
            &self.plan,
            &directory.join("data"),
            &host,
            &self.cluster_secret(),
            peers,
        );
        let node = self.node(Service::Metad, name, directory, host, &text)?;
        self.metads.push(node);
        Ok(())
    }

    fn prepare_gateway(&mut self) -> anyhow::Result<()> {
        let name = format!("gateway-{}", self.gateways.len() + 1);
        let directory = self.create_directory(&name)?;
        let host = self.network.add(0)?;
        let (cluster_secret, kek) = (self.cluster_secret(), self.kek());
        let secrets = Secrets {
            cluster_secret: &cluster_secret,
            kek: &kek,
            root: &self.root,
        };
        let text = gateway_toml(
            &self.plan,
            &directory.join("data"),
            &host,
            &self.metad_hosts(),
            &secrets,
        );
        let node = self.node(Service::Gateway, name, directory, host, &text)?;
        self.gateways.push(node);
        Ok(())
    }

    fn prepare_agent(&mut self, agent: &AgentPlan) -> anyhow::Result<()> {
        let name = format!("vendor-{}", self.agents.len() + 1);
        let directory = self.create_directory(&name)?;
        let host = if agent.link.is_some() || agent.nat {
            ensure!(
                agent.routers == 0,
                "a vendor with an emulated link or NAT cannot have additional routers"
            );
            self.add_host(agent.link, agent.nat)?
        } else {
            self.network.add(agent.routers)?
        };
        for device in 1..=agent.devices {
            create_directory(&device_path(&directory, device))?;
        }
        let advertised = match agent.round_trip {
            Duration::ZERO => host.at(AGENT_PORT),
            round_trip => {
                let advertised = self.network.add(0)?.at(AGENT_PORT);
                self.pending_proxies
                    .push((advertised, host.at(AGENT_PORT), round_trip / 2));
                advertised
            }
        };
        let text = agent_toml(agent, &name, &directory, (&host, advertised), &self.metad_hosts());
        let node = self.node(Service::Agent, name, directory, host, &text)?;
        self.agents.push(node);
        Ok(())
    }

    fn node(
        &self,
        service: Service,
        name: String,
        directory: PathBuf,
        host: Host,
        settings: &str,
    ) -> anyhow::Result<Node> {
        let (port, health) = match service {
            Service::Metad => (METAD_PORT, METAD_ADMIN_PORT),
            Service::Agent => (AGENT_PORT, AGENT_ADMIN_PORT),
            Service::Gateway => (S3_PORT, GATEWAY_ADMIN_PORT),
        };
        std::fs::write(settings_path(&directory), settings).context("write settings")?;
        let log = directory.join("log");
        Ok(Node {
            service,
            daemon: Daemon::new(name.clone(), log, host.at(health)),
            address: host.at(port),
            name,
            host,
            binary: binary()?,
            environment: self.plan.environment.clone(),
            wrapper: Vec::new(),
            arguments: Vec::new(),
            directory,
        })
    }

    /// Requests a join token for a vendor and writes it to the file that its settings specify.
    fn invite(&self, agent: usize) -> anyhow::Result<()> {
        let token = self.admin(0).invite_vendor()?;
        let path = self.agents[agent].directory.join(JOIN_TOKEN);
        std::fs::write(&path, token).with_context(|| format!("write {}", path.display()))
    }

    fn metad_hosts(&self) -> Vec<Host> {
        self.metads.iter().map(|node| node.host.clone()).collect()
    }

    fn create_directory(&self, name: &str) -> anyhow::Result<PathBuf> {
        let path = self.directory.path().join(name);
        create_directory(&path)?;
        Ok(path)
    }
}

fn create_directory(path: &Path) -> anyhow::Result<()> {
    std::fs::create_dir(path).with_context(|| format!("create {}", path.display()))
}

/// Runs `ullage keygen`.
fn keygen(path: &Path) -> anyhow::Result<()> {
    let mut command = ullage(&[])?;
    command.arg("keygen").arg(path);
    let output = output_within(&mut command, ready_deadline())?;
    ensure!(
        output.status.success(),
        "ullage keygen: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(())
}
