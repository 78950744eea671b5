//! Runs the store that docs/getting-started/single-server.md recommends: one `ullage node` with four disks and default settings.
//! The disks are ordinary directories, as in a trial, so it needs no privileges. Tests that break disks use [`crate::disks`].

use crate::admin_json::Admin;
use crate::clients::Client;
use crate::credentials::Credentials;
use crate::daemon::{Daemon, ready_deadline};
use crate::nodes::{ADMIN_PORT, NODE_PORT, Nodes, S3_PORT};
use crate::s3::{DEFAULT_REGION, S3};
use crate::settle;
use anyhow::ensure;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

const DISKS: usize = 4;
/// The layout that the store chooses for that many disks.
const LAYOUT: &str = "3+1 shards";

/// A running or stopped server. Dropping it kills the process and deletes its files.
pub struct SingleServer {
    /// Additional environment variables for the next start.
    pub environment: Vec<(String, String)>,
    region: String,
    nodes: Nodes,
}

impl SingleServer {
    /// Starts a new store. Each of `flags` has the form `--name=value`, and changes only what the test is about.
    pub async fn start(flags: &[&str]) -> anyhow::Result<Self> {
        let mut server = Self::plan(flags)?;
        server.restart().await?;
        Ok(server)
    }

    /// As [`SingleServer::start`], but does not start the process, so that a test can first use its address.
    pub fn plan(flags: &[&str]) -> anyhow::Result<Self> {
        let mut nodes = Nodes::plan(0, None)?;
        let mut arguments = vec![
            "node".to_owned(),
            format!("--secret-file={}", nodes.secret_file.display()),
            format!("--address={}:{NODE_PORT}", nodes.ip(1)),
        ];
        for number in 1..=DISKS {
            let path = nodes.directory().join(format!("disk-{number}"));
            arguments.push(format!("--disk={}", path.display()));
        }
        arguments.extend(flags.iter().copied().map(str::to_owned));
        nodes.add(arguments)?;
        let region = flags.iter().find_map(|flag| flag.strip_prefix("--region="));
        Ok(Self {
            environment: Vec::new(),
            region: region.unwrap_or(DEFAULT_REGION).to_owned(),
            nodes,
        })
    }

    /// Runs the process inside `wrapper` from its next start on.
    pub fn wrap(&mut self, wrapper: Vec<String>) {
        self.nodes.machines[0].wrapper = wrapper;
    }

    /// Starts the stopped process, and waits until it writes to all disks. It is ready as soon as one disk is online.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.spawn()?;
        self.daemon_mut().wait_ready(ready_deadline()).await?;
        settle::until(ready_deadline(), async || {
            let protection = &self.admin().health()?["protection"];
            ensure!(
                protection["disks_online"] == DISKS
                    && protection["written_as"] == LAYOUT
                    && protection["checking"] != true,
                "{protection}"
            );
            Ok(())
        })
        .await
    }

    /// Starts the process without waiting for it.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        let mut command = self.nodes.machines[0].command()?;
        command.envs(self.environment.iter().cloned());
        self.daemon_mut().spawn(command)
    }

    /// Kills the process, deletes everything except the secret file, and starts it with empty disks at a new address, without
    /// waiting for it. `flags`, such as `--restore-from=vendors`, are added to the command line.
    pub fn replace_at_new_address(&mut self, flags: &[&str]) -> anyhow::Result<()> {
        let ip = self.nodes.ip(self.ip().octets()[3] + 1);
        let admin = self.admin();
        let machine = &mut self.nodes.machines[0];
        if machine.daemon.is_started() {
            machine.daemon.kill()?;
        }
        std::fs::remove_dir_all(&machine.data)?;
        for argument in &mut machine.arguments {
            if let Some(disk) = argument.strip_prefix("--disk=") {
                std::fs::remove_dir_all(disk)?;
                std::fs::create_dir(disk)?;
                // A restore does not use a directory that is not a mount point without this.
                admin.run(&["disk", "init", disk])?;
            } else if argument.starts_with("--address=") {
                *argument = format!("--address={ip}:{NODE_PORT}");
            }
        }
        machine.arguments.extend(flags.iter().copied().map(str::to_owned));
        machine.ip = ip;
        machine.daemon.set_health((ip, ADMIN_PORT).into());
        self.spawn()
    }

    fn ip(&self) -> Ipv4Addr {
        self.nodes.machines[0].ip
    }

    /// Returns the address in `--address`.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        (self.ip(), NODE_PORT).into()
    }

    /// Returns an IP address that is reserved for this test, for another machine. Each `number` below 100 gives a different one.
    #[must_use]
    pub fn spare_ip(&self, number: u8) -> Ipv4Addr {
        self.nodes.ip(100 + number)
    }

    #[must_use]
    pub fn daemon(&self) -> &Daemon {
        &self.nodes.machines[0].daemon
    }

    pub fn daemon_mut(&mut self) -> &mut Daemon {
        &mut self.nodes.machines[0].daemon
    }

    /// Returns the directory of `--data`.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.nodes.machines[0].data
    }

    #[must_use]
    pub fn secret_file(&self) -> &Path {
        &self.nodes.secret_file
    }

    /// Returns the root credentials.
    #[must_use]
    pub fn credentials(&self) -> &Credentials {
        &self.nodes.credentials
    }

    #[must_use]
    pub fn s3_address(&self) -> SocketAddr {
        (self.ip(), S3_PORT).into()
    }

    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        (self.ip(), ADMIN_PORT).into()
    }

    /// Returns an S3 client with the root credentials and its own connections.
    #[must_use]
    pub fn s3(&self) -> S3 {
        S3::in_region(self.s3_address(), self.credentials().clone(), &self.region)
    }

    #[must_use]
    pub fn admin(&self) -> Admin {
        Admin::in_region(self.admin_address(), self.credentials().clone(), &self.region)
    }

    /// Returns a third-party tool, configured for this store. See [`Client::for_address`].
    #[must_use]
    pub fn client(&self, test: &str, program: &str) -> Option<Client> {
        Client::for_address(test, program, self.s3_address(), self.credentials())
    }

    /// Returns one version of a third-party tool, configured for this store. See [`Client::version`].
    #[must_use]
    pub fn client_version(&self, test: &str, program: &str, version: (&str, &str)) -> Option<Client> {
        Client::version(test, program, version, self.s3_address(), self.credentials())
    }

    /// See [`Daemon::check_no_server_errors`].
    pub async fn check_no_server_errors(&self) -> anyhow::Result<()> {
        self.daemon().check_no_server_errors().await
    }
}
