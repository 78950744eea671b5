//! The machine of a disk's owner, on which `ullage vendor` runs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use serde_json::Value;
use tempfile::TempDir;
use ullage_integration::cluster::Host;
use ullage_integration::daemon::{Daemon, binary, output_within, ready_deadline};
use ullage_integration::settle;

/// The exit status of an agent whose vendor is no longer a member.
const REMOVED: i32 = 77;
/// The state of a listening socket in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";

pub struct Machine {
    pub host: Host,
    /// The most recently started agent.
    pub agent: Daemon,
    /// The DIRECTORY argument of the commands.
    pub disk: String,
    processes: u32,
    directory: TempDir,
}

impl Machine {
    pub fn new(host: Host) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("ullage-owner-").tempdir()?;
        Ok(Self {
            agent: Daemon::new("agent".to_owned(), directory.path().join("log"), host.at(0)),
            disk: directory.path().join("disk").display().to_string(),
            host,
            processes: 0,
            directory,
        })
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    pub fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = self.host.command(&binary()?);
        command.arg("vendor").args(arguments);
        Ok(command)
    }

    /// Starts `command` in the background, with its own log file.
    pub fn spawn(&mut self, command: Command) -> anyhow::Result<Daemon> {
        self.processes += 1;
        let name = format!("process-{}", self.processes);
        let mut process = Daemon::new(name.clone(), self.file(&name), self.host.at(0));
        process.spawn(command)?;
        Ok(process)
    }

    /// Starts the agent with `command`, and returns its output once it offers its space.
    pub async fn start_with(&mut self, command: Command) -> anyhow::Result<String> {
        self.agent = self.spawn(command)?;
        Self::wait_for(&self.agent, "Metrics:").await
    }

    pub async fn join(&mut self, token: &str, flags: &[&str]) -> anyhow::Result<String> {
        let command = self.command(&[&["join", token, &self.disk], flags].concat())?;
        self.start_with(command).await
    }

    /// Returns the addresses of the agent's listening TCP sockets, in the hexadecimal form of
    /// `/proc/net/tcp`.
    pub fn listening_addresses(&self) -> anyhow::Result<BTreeSet<String>> {
        let process = PathBuf::from(format!("/proc/{}", self.agent.pid()?));
        let open: BTreeSet<PathBuf> = std::fs::read_dir(process.join("fd"))?
            .filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok())
            .collect();
        let mut tables = std::fs::read_to_string(process.join("net/tcp"))?;
        // This table is missing if IPv6 is disabled.
        tables.push_str(&std::fs::read_to_string(process.join("net/tcp6")).unwrap_or_default());
        let own = tables.lines().filter_map(|line| {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let (address, state, inode) = (*fields.get(1)?, *fields.get(3)?, *fields.get(9)?);
            let socket = PathBuf::from(format!("socket:[{inode}]"));
            (state == TCP_LISTEN && open.contains(&socket)).then(|| address.to_owned())
        });
        Ok(own.collect())
    }

    pub fn start_leaving(&mut self) -> anyhow::Result<Daemon> {
        let command = self.command(&["leave", &self.disk])?;
        self.spawn(command)
    }

    /// Returns the output of `process` once it contains `text`.
    pub async fn wait_for(process: &Daemon, text: &str) -> anyhow::Result<String> {
        settle::until(settle::deadline(), async || {
            let log = process.log()?;
            ensure!(log.contains(text), "no {text:?} in:\n{log}");
            Ok(log)
        })
        .await
    }

    /// Runs a command to completion, and checks its exit status and that it prints `text`.
    pub fn expect(&self, arguments: &[&str], status: i32, text: &str) -> anyhow::Result<String> {
        let output = output_within(&mut self.command(arguments)?, settle::deadline())?;
        let printed = String::from_utf8([output.stdout, output.stderr].concat())?;
        let is_expected = output.status.code() == Some(status) && printed.contains(text);
        ensure!(
            is_expected,
            "{arguments:?} exited with {}:\n{printed}",
            output.status
        );
        Ok(printed)
    }

    /// Runs `status --json` inside the vendor's directory.
    pub fn status(&self) -> anyhow::Result<Value> {
        let mut command = self.command(&["status", "--json"])?;
        let output = output_within(command.current_dir(Path::new(&self.disk)), ready_deadline())?;
        serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))
    }

    pub async fn wait_for_status(&self, predicate: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        settle::until(settle::deadline(), async || {
            let status = self.status()?;
            ensure!(predicate(&status), "{status:#}");
            Ok(status)
        })
        .await
    }

    /// Waits until the agent stops because its vendor was removed, and checks that it prints `text`.
    pub async fn expect_removal(&mut self, text: &str) -> anyhow::Result<()> {
        let status = self.agent.wait_exit(settle::deadline()).await?;
        let log = self.agent.log()?;
        ensure!(
            status.code() == Some(REMOVED) && log.contains(text),
            "{status}:\n{log}"
        );
        self.expect(&["run", &self.disk], REMOVED, text).map(drop)
    }
}
