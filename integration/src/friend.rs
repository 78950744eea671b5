//! Runs the vendor of another owner, who offers a disk with `ullage vendor join` and `run`.

use crate::daemon::{Daemon, output_within, ready_deadline, ullage};
use crate::{faults, settle};
use anyhow::{Context as _, ensure};
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;
use tempfile::TempDir;

const LISTEN_PORT: u16 = 19340;
const HEALTH_PORT: u16 = 19341;
/// Nothing listens here.
const CLOSED_PORT: u16 = 19342;

pub struct Friend {
    // Declared first, so that the process is killed before the directory is deleted.
    pub daemon: Daemon,
    /// The DIRECTORY argument of the commands.
    pub disk: PathBuf,
    /// The length of the log when the agent was last started.
    log_start: usize,
    wrapper: Vec<String>,
    directory: TempDir,
}

impl Friend {
    /// Joins with `name` as the name and zone, and waits until the agent offers its space. As behind NAT, the agent finds that the
    /// gateways cannot reach it, and becomes outbound-only.
    pub async fn join(name: &str, ip: Ipv4Addr, token: &str, flags: &[&str]) -> anyhow::Result<Self> {
        Self::join_inside(Vec::new(), name, ip, token, flags).await
    }

    /// As [`Friend::join`], but all commands run inside `wrapper`, such as `ip netns exec`.
    pub async fn join_inside(
        wrapper: Vec<String>,
        name: &str,
        ip: Ipv4Addr,
        token: &str,
        flags: &[&str],
    ) -> anyhow::Result<Self> {
        let mut friend = Self::plan(wrapper, name, ip)?;
        let mut command = friend.command(&["join", token])?;
        command.args(["--name", name, "--zone", name]).args(flags);
        command.args(address_flags(ip));
        friend.daemon.spawn(command)?;
        friend.wait_for_output("Offering").await?;
        Ok(friend)
    }

    /// Starts the agent at `ip` on a copy of `disk`, which has joined earlier, without waiting for it.
    pub fn resume(name: &str, ip: Ipv4Addr, disk: &Path, flags: &[&str]) -> anyhow::Result<Self> {
        let mut friend = Self::plan(Vec::new(), name, ip)?;
        faults::run(Command::new("cp").arg("-a").arg(disk).arg(&friend.disk))?;
        let mut command = friend.command(&["run"])?;
        command.args(flags).args(address_flags(ip));
        friend.daemon.spawn(command)?;
        Ok(friend)
    }

    fn plan(wrapper: Vec<String>, name: &str, ip: Ipv4Addr) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("ullage-friend-").tempdir()?;
        let health = SocketAddr::from((ip, HEALTH_PORT));
        Ok(Self {
            daemon: Daemon::new(name.to_owned(), directory.path().join("log"), health),
            disk: directory.path().join("disk"),
            log_start: 0,
            wrapper,
            directory,
        })
    }

    /// Returns `ullage vendor ARGUMENTS DIRECTORY`.
    pub fn command(&self, arguments: &[&str]) -> anyhow::Result<Command> {
        let mut command = ullage(&self.wrapper)?;
        command.arg("vendor").args(arguments).arg(&self.disk);
        Ok(command)
    }

    /// Kills the agent if it is running, and starts `ullage vendor run` with `flags`, without waiting for it.
    pub fn run(&mut self, flags: &[&str]) -> anyhow::Result<()> {
        if self.daemon.is_started() {
            self.daemon.kill()?;
        }
        self.log_start = self.daemon.log()?.len();
        self.daemon.spawn(self.command(&[&["run"], flags].concat())?)
    }

    /// Moves the directory of the stopped agent. The files get new inodes, as on another machine.
    pub fn move_disk(&mut self, name: &str) -> anyhow::Result<()> {
        let moved = self.directory.path().join(name);
        faults::run(Command::new("cp").arg("-a").arg(&self.disk).arg(&moved))?;
        Ok(std::fs::remove_dir_all(std::mem::replace(&mut self.disk, moved))?)
    }

    /// Waits until the agent has printed `text` since its last start, and returns that line.
    pub async fn wait_for_output(&self, text: &str) -> anyhow::Result<String> {
        settle::until(ready_deadline(), async || {
            let log = self.daemon.log()?.split_off(self.log_start);
            let line = log.lines().find(|line| line.contains(text)).map(str::to_owned);
            line.with_context(|| format!("no {text:?} in:\n{log}"))
        })
        .await
    }

    /// Waits until the output of `ullage vendor status --json` is current and satisfies `predicate`, and returns it.
    pub async fn wait_for_status(&self, predicate: impl Fn(&Value) -> bool) -> anyhow::Result<Value> {
        settle::until(settle::deadline(), async || {
            let output = output_within(&mut self.command(&["status", "--json"])?, ready_deadline())?;
            let status = serde_json::from_slice(&output.stdout).with_context(|| format!("{output:?}"))?;
            ensure!(output.status.success() && predicate(&status), "{status:#}");
            Ok(status)
        })
        .await
    }
}

fn address_flags(ip: Ipv4Addr) -> [String; 3] {
    [
        format!("--listen={ip}:{LISTEN_PORT}"),
        format!("--advertise={ip}:{CLOSED_PORT}"),
        format!("--admin-listen={ip}:{HEALTH_PORT}"),
    ]
}
