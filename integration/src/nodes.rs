//! Runs a cluster of `ullage node` processes, optionally mixed with separate services. Each machine is a loopback address.

use crate::admin_json::Admin;
use crate::credentials::Credentials;
use crate::daemon::{Daemon, binary, isolated_command, output_within, ready_deadline, ullage};
use crate::http1::http_get;
use crate::s3::S3;
use crate::settle;
use anyhow::{Context as _, ensure};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

/// The first three machines store the metadata.
pub(crate) const PEERS: u8 = 3;
// These differ from the defaults, which another program may be listening at on all addresses.
pub const NODE_PORT: u16 = 19310;
pub const S3_PORT: u16 = 19000;
pub const ADMIN_PORT: u16 = 19001;
/// The distance from the port in `--address` to the health port of the node's vendor.
const VENDOR_HEALTH_OFFSET: u16 = 11;
const RESERVATION_PORT: u16 = 19002;
const RESERVATION_ATTEMPTS: usize = 20;

/// One process with a gateway.
pub struct Machine {
    pub ip: Ipv4Addr,
    pub data: PathBuf,
    /// The command line, except `--data` and the gateway's listeners.
    pub arguments: Vec<String>,
    /// The `ullage` binary for the next start.
    pub binary: PathBuf,
    /// A program and its arguments, to which the command line is appended.
    pub wrapper: Vec<String>,
    pub daemon: Daemon,
}

impl Machine {
    /// Returns the command that starts the process.
    pub fn command(&self) -> anyhow::Result<Command> {
        let mut command = isolated_command(&self.wrapper, &self.binary);
        command.args(&self.arguments).arg("--data").arg(&self.data);
        command.arg(format!("--listen={}:{S3_PORT}", self.ip));
        command.arg(format!("--admin-listen={}:{ADMIN_PORT}", self.ip));
        Ok(command)
    }

    /// Starts the process without waiting for it.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        self.daemon.spawn(self.command()?)
    }
}

pub struct Nodes {
    // Declared first, so that the processes are killed before the directory is deleted.
    pub machines: Vec<Machine>,
    pub secret_file: PathBuf,
    pub credentials: Credentials,
    subnet: [u8; 2],
    _subnet_reservation: TcpListener,
    directory: TempDir,
}

impl Nodes {
    /// Creates the secret file, and defines `count` nodes without starting them. The first takes over the `standalone` store.
    pub fn plan(count: usize, standalone: Option<&Path>) -> anyhow::Result<Self> {
        Self::plan_in(&tempfile::env::temp_dir(), count, standalone)
    }

    pub(crate) fn plan_in(parent: &Path, count: usize, standalone: Option<&Path>) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new()
            .prefix("ullage-nodes-")
            .tempdir_in(parent)?;
        let secret_file = directory.path().join("node.secret");
        let mut keygen = ullage(&[])?;
        keygen.args(["keygen", "--node"]).arg(&secret_file);
        if let Some(store) = standalone {
            keygen.arg("--from-standalone").arg(store);
        }
        let output = output_within(&mut keygen, ready_deadline())?;
        ensure!(output.status.success(), "{output:?}");
        let (subnet, reservation) = reserve_subnet()?;
        let mut nodes = Self {
            machines: Vec::new(),
            credentials: root_credentials(&secret_file)?,
            secret_file,
            subnet,
            _subnet_reservation: reservation,
            directory,
        };
        for _ in 0..count {
            nodes.add_node()?;
        }
        if let Some(store) = standalone {
            store.clone_into(&mut nodes.machines[0].data);
        }
        Ok(nodes)
    }

    /// Defines another node, whose vendor is called `node-N`. Machines are numbered from 1.
    pub fn add_node(&mut self) -> anyhow::Result<&mut Machine> {
        let arguments = vec![
            "node".to_owned(),
            format!("--secret-file={}", self.secret_file.display()),
            format!("--peers={}", self.peers()),
        ];
        let machine = self.add(arguments)?;
        machine
            .arguments
            .push(format!("--address={}:{NODE_PORT}", machine.ip));
        machine
            .arguments
            .push(format!("--name={}", machine.daemon.name()));
        Ok(machine)
    }

    /// Defines a separate gateway.
    pub fn add_gateway(&mut self) -> anyhow::Result<&mut Machine> {
        let mut arguments = vec!["gateway".to_owned(), format!("--metad={}", self.peers())];
        for secret in ["cluster-secret", "kek", "root-access-key", "root-secret-key"] {
            arguments.push(format!("--{secret}-file={}", self.secret_file.display()));
        }
        self.add(arguments)
    }

    pub(crate) fn add(&mut self, arguments: Vec<String>) -> anyhow::Result<&mut Machine> {
        let number = u8::try_from(self.machines.len() + 1)?;
        let (ip, name) = (self.ip(number), format!("node-{number}"));
        let data = self.directory().join(&name);
        let daemon = Daemon::new(name, data.with_extension("log"), (ip, ADMIN_PORT).into());
        Ok(self.machines.push_mut(Machine {
            ip,
            data,
            arguments,
            binary: binary()?,
            wrapper: Vec::new(),
            daemon,
        }))
    }

    /// Starts the machines that are not running, without waiting for them.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        let mut stopped = self.machines.iter_mut().filter(|it| !it.daemon.is_started());
        stopped.try_for_each(Machine::spawn)
    }

    /// Starts the machines that are not running, and waits until the cluster is healthy with this many `vendors`.
    pub async fn start(&mut self, vendors: usize) -> anyhow::Result<()> {
        self.start_until_joined(vendors).await?;
        self.wait_until_serving(0..self.machines.len()).await?;
        self.admin(0).wait_until_healthy(settle::deadline()).await
    }

    /// Waits until these machines and their vendors are ready. A vendor counts as online before it has reconciled its copies.
    pub async fn wait_until_serving(
        &mut self,
        indexes: impl IntoIterator<Item = usize>,
    ) -> anyhow::Result<()> {
        for index in indexes {
            let machine = &mut self.machines[index];
            machine.daemon.wait_ready(ready_deadline()).await?;
            let Some(address) = machine
                .arguments
                .iter()
                .find_map(|it| it.strip_prefix("--address="))
            else {
                continue;
            };
            let mut address: SocketAddr = address.parse()?;
            address.set_port(address.port() + VENDOR_HEALTH_OFFSET);
            settle::until(ready_deadline(), async || {
                let (status, _) = http_get(address, "/health/ready").await?;
                ensure!(
                    status == 200,
                    "the vendor of {} is not ready",
                    machine.daemon.name()
                );
                Ok(())
            })
            .await?;
        }
        Ok(())
    }

    /// As [`Nodes::start`], but the cluster may be unhealthy.
    pub async fn start_until_joined(&mut self, vendors: usize) -> anyhow::Result<()> {
        self.spawn()?;
        for machine in &mut self.machines {
            machine.daemon.wait_ready(ready_deadline()).await?;
        }
        settle::until(ready_deadline(), async || {
            let listed = self.admin(0).vendors()?;
            let alive = listed
                .iter()
                .filter(|it| it.state == "alive" && !it.devices.is_empty());
            ensure!(alive.count() == vendors, "{listed:?}");
            Ok(())
        })
        .await
    }

    #[must_use]
    pub fn ip(&self, number: u8) -> Ipv4Addr {
        Ipv4Addr::new(127, self.subnet[0], self.subnet[1], number)
    }

    /// Returns the addresses of the metadata nodes, separated by commas.
    #[must_use]
    pub fn peers(&self) -> String {
        let peers: Vec<String> = (1..=PEERS)
            .map(|number| format!("{}:{NODE_PORT}", self.ip(number)))
            .collect();
        peers.join(",")
    }

    #[must_use]
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    #[must_use]
    pub fn s3(&self, index: usize) -> S3 {
        S3::new(
            SocketAddr::from((self.machines[index].ip, S3_PORT)),
            self.credentials.clone(),
        )
    }

    #[must_use]
    pub fn admin(&self, index: usize) -> Admin {
        Admin::new(
            SocketAddr::from((self.machines[index].ip, ADMIN_PORT)),
            self.credentials.clone(),
        )
    }
}

/// Reads the root user's keys from a file of `ullage keygen --node`.
pub fn root_credentials(secret_file: &Path) -> anyhow::Result<Credentials> {
    let secrets = std::fs::read_to_string(secret_file)?;
    let value = |prefix: &'static str| {
        let found = secrets.lines().find_map(|line| line.strip_prefix(prefix));
        found
            .map(str::to_owned)
            .with_context(|| format!("the secret file lacks {prefix}"))
    };
    Ok(Credentials {
        access_key: value("root_access_key = ")?,
        secret_key: value("root_secret_key = ")?,
    })
}

/// Selects a loopback subnet that no concurrent cluster uses. It stays reserved while the listener is open.
fn reserve_subnet() -> anyhow::Result<([u8; 2], TcpListener)> {
    let reserved = (0..RESERVATION_ATTEMPTS).find_map(|_| {
        let subnet = [rand::random_range(240..=250), rand::random()];
        let address = (Ipv4Addr::new(127, subnet[0], subnet[1], 254), RESERVATION_PORT);
        Some((subnet, TcpListener::bind(address).ok()?))
    });
    reserved.context("no loopback subnet is free")
}
