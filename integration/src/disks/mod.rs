//! Runs machines whose `ullage node` has `--disk` flags, on mounts that a test can break. Machines and disks are indexed from 0.

mod disk;
mod drive;
mod ledger;

pub use disk::{Disk, Medium};
pub use drive::Drive;
pub use ledger::{BUCKET, Ledger};

use crate::admin_json::{Admin, Finding, Vendor};
use crate::daemon::{ready_deadline, ullage};
use crate::nodes::{Machine, NODE_PORT, Nodes, PEERS};
use crate::preview::{self, Report};
use crate::s3::S3;
use crate::{clients, faults, seed, settle};
use anyhow::{Context as _, ensure};
use serde::Deserialize as _;
use serde_json::Value;
use std::fmt::Display;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

const MEMORY_DIRECTORY: &str = "/dev/shm";
/// Enough for the preallocated files of several concurrent stores.
const MEMORY_FREE_BYTES_MIN: u64 = 12 << 30;

pub struct DiskStore {
    // Declared first, because a process may be unable to exit while one of its disks hangs.
    disks: Vec<Vec<Disk>>,
    data: Vec<Disk>,
    _unmounter: Unmounter,
    pub nodes: Nodes,
}

impl DiskStore {
    /// Mounts the disks of `machines` equal machines, without starting them. A single machine gets no `--peers`.
    /// Returns `None`, and reports the test as skipped, if the disks cannot be created here.
    pub fn plan(machines: usize, media: &[Medium]) -> anyhow::Result<Option<Self>> {
        Self::plan_in(&tempfile::env::temp_dir(), machines, media)
    }

    /// As [`DiskStore::plan`], but in memory if there is enough, for tests that rely on a metadata mirror staying current. On the real
    /// disk, a concurrent test can stall a sync beyond the mirror's timeout at any moment, so no wait can ensure that.
    pub fn plan_in_memory(machines: usize, media: &[Medium]) -> anyhow::Result<Option<Self>> {
        let memory = rustix::fs::statvfs(MEMORY_DIRECTORY);
        if memory.is_ok_and(|it| it.f_bavail * it.f_frsize >= MEMORY_FREE_BYTES_MIN) {
            Self::plan_in(Path::new(MEMORY_DIRECTORY), machines, media)
        } else {
            Self::plan(machines, media)
        }
    }

    /// As [`DiskStore::plan`], but below `parent`.
    pub fn plan_in(parent: &Path, machines: usize, media: &[Medium]) -> anyhow::Result<Option<Self>> {
        if let Some(reason) = media.iter().find_map(|it| it.unavailable()) {
            clients::skip(
                std::thread::current().name().unwrap_or("a test with disks"),
                &reason,
            );
            return Ok(None);
        }
        let nodes = Nodes::plan_in(parent, 0, None)?;
        let mut store = Self {
            disks: Vec::new(),
            data: Vec::new(),
            _unmounter: Unmounter::start(nodes.directory())?,
            nodes,
        };
        // Syncing and deleting images on the real disk would stall the syncs of concurrent tests. The large runs do not fit into memory.
        if media.iter().any(|it| matches!(it, Medium::Ext4 { .. })) && seed::ci_or_all(true, false) {
            let images = store.nodes.directory().join(disk::IMAGES);
            std::fs::create_dir(&images)?;
            faults::run(Command::new("mount").args(["-t", "tmpfs", "images"]).arg(images))?;
        }
        for _ in 0..machines {
            store.add_machine(media)?;
        }
        if machines == 1 {
            store.remove_flag(0, "--peers");
        } else if machines == 2 {
            let peers = [1, 2].map(|number| format!("{}:{NODE_PORT}", store.nodes.ip(number)));
            store.set_flag_on_all("--peers", peers.join(","));
        }
        Ok(Some(store))
    }

    /// Defines another machine, whose `--peers` are the first three, and returns its index.
    pub fn add_machine(&mut self, media: &[Medium]) -> anyhow::Result<usize> {
        let machine = self.disks.len();
        let data = self.nodes.add_node()?.data.clone();
        self.data.push(Disk::create(data, Medium::Directory)?);
        self.disks.push(Vec::new());
        for medium in media {
            self.add_disk(machine, *medium)?;
        }
        Ok(machine)
    }

    /// Mounts another disk, adds it to the command line for the next start, and returns its index.
    pub fn add_disk(&mut self, machine: usize, medium: Medium) -> anyhow::Result<usize> {
        let disk = self.disks[machine].len();
        let path = self.path(machine, disk);
        self.machine(machine)
            .arguments
            .push(format!("--disk={}", path.display()));
        self.disks[machine].push(Disk::create(path, medium)?);
        Ok(disk)
    }

    /// Confirms a blank path with `ullage admin disk init`.
    pub fn init_disk(&self, machine: usize, disk: usize) -> anyhow::Result<()> {
        let arguments = ["admin", "disk", "init", "--yes"];
        faults::run(ullage(&[])?.args(arguments).arg(self.path(machine, disk)))
    }

    pub fn set_flag(&mut self, machine: usize, flag: &str, value: impl Display) {
        self.remove_flag(machine, flag);
        self.machine(machine).arguments.push(format!("{flag}={value}"));
    }

    pub fn set_flag_on_all(&mut self, flag: &str, value: impl Display) {
        for machine in 0..self.disks.len() {
            self.set_flag(machine, flag, &value);
        }
    }

    pub fn remove_flag(&mut self, machine: usize, flag: &str) {
        self.machine(machine)
            .arguments
            .retain(|it| it.split('=').next() != Some(flag));
    }

    /// Starts the machines that are not running, and waits until all disks that the test has not broken are online.
    pub async fn start(&mut self) -> anyhow::Result<()> {
        self.nodes.spawn()?;
        for machine in &mut self.nodes.machines {
            machine.daemon.wait_ready(ready_deadline()).await?;
        }
        self.wait_for_disks(self.disks.iter().flatten().filter(|it| it.works()).count())
            .await
    }

    /// As [`DiskStore::start`], for machines that give a preview. Accepts it through the first machine, and returns its report.
    pub async fn start_and_accept(&mut self) -> anyhow::Result<Report> {
        self.nodes.spawn()?;
        let report = preview::accept(&self.admin(0)).await?;
        // The other machines restart a moment later.
        let peers = self.nodes.machines.len().min(PEERS.into());
        self.admin(0).wait_for_voters(peers).await?;
        self.start().await?;
        Ok(report)
    }

    /// Starts one machine, and waits only until its gateway is ready.
    pub async fn start_machine(&mut self, machine: usize) -> anyhow::Result<()> {
        self.machine(machine).spawn()?;
        self.machine(machine).daemon.wait_ready(ready_deadline()).await
    }

    pub async fn stop(&mut self, machine: usize) -> anyhow::Result<()> {
        self.machine(machine).daemon.stop().await
    }

    pub fn kill(&mut self, machine: usize) -> anyhow::Result<()> {
        self.machine(machine).daemon.kill()
    }

    /// Kills the machine if it is running, and gives it an empty `--data`.
    pub fn lose_data(&mut self, machine: usize) -> anyhow::Result<()> {
        if self.machine(machine).daemon.is_started() {
            self.kill(machine)?;
        }
        let data = self.data(machine);
        data.replace(data.medium())
    }

    /// Exchanges two disks, each given as a machine and a disk.
    pub fn swap(&mut self, first: (usize, usize), second: (usize, usize)) -> anyhow::Result<()> {
        let paths = [first, second].map(|(machine, disk)| self.path(machine, disk));
        let mut found = self
            .disks
            .iter_mut()
            .flatten()
            .filter(|it| paths.iter().any(|path| path == it.path()));
        let (first, second) = found
            .next()
            .zip(found.next())
            .context("two different disks are needed")?;
        first.swap(second)
    }

    /// Waits until `disk list` shows exactly `count` disks as online.
    pub async fn wait_for_disks(&self, count: usize) -> anyhow::Result<()> {
        let admin = self.running_admin()?;
        settle::until(ready_deadline(), async || {
            let disks: Vec<Value> = admin.get("/v1/disks")?;
            // Until the node's first report, which has the error counts, the states are those from before its restart.
            ensure!(
                self.disks.len() > 1 || disks.iter().any(|it| it["errors"].is_u64()),
                "the node has not reported its disks"
            );
            let online = disks.iter().filter(|it| it["state"] == "online").count();
            ensure!(
                online == count,
                "{online} disks are online instead of {count}: {}",
                Value::from(disks)
            );
            Ok(())
        })
        .await
    }

    /// Waits until a disk of a single server has a metadata mirror, and returns its index.
    pub async fn wait_for_mirror(&self) -> anyhow::Result<usize> {
        settle::until(settle::deadline(), async || {
            let disks: Vec<Value> = self.admin(0).get("/v1/disks")?;
            let mirror = disks.iter().position(|disk| disk["metadata_mirror"] == true);
            mirror.context("no disk has a mirror")
        })
        .await
    }

    /// Waits until the machine serves, and neither loads nor shows a preview. Returns the ID of the preview that was accepted last.
    pub async fn wait_for_no_preview(&self, machine: usize) -> anyhow::Result<Option<String>> {
        settle::until(settle::deadline(), async || {
            let report = preview::status(&self.admin(machine)).await?;
            ensure!(report.state == "none", "{report:?}");
            Ok(report.id)
        })
        .await
    }

    pub async fn wait_for_finding(&self, machine: usize, code: &str) -> anyhow::Result<Finding> {
        settle::until(settle::deadline(), async || {
            let findings = self.admin(machine).findings()?;
            let found = findings.iter().find(|it| it.code == code).cloned();
            found.with_context(|| format!("{code} is not among {findings:?}"))
        })
        .await
    }

    pub async fn wait_for_no_finding(&self, machine: usize, code: &str) -> anyhow::Result<()> {
        settle::until(settle::deadline(), async || {
            let status = self.admin(machine).status()?;
            ensure!(status.finding(code).is_none(), "{:?}", status.findings);
            Ok(())
        })
        .await
    }

    /// Waits until a line of the log contains `text`, and returns the last such line.
    pub async fn wait_for_log(&self, machine: usize, text: &str) -> anyhow::Result<String> {
        settle::until(ready_deadline(), async || {
            let log = self.log(machine)?;
            let line = log.lines().rfind(|line| line.contains(text)).map(str::to_owned);
            line.with_context(|| format!("the log lacks {text:?}"))
        })
        .await
    }

    /// Returns the banners and logs of all of the machine's starts.
    pub fn log(&self, machine: usize) -> anyhow::Result<String> {
        self.nodes.machines[machine].daemon.log()
    }

    /// Returns the newest vendor at the disk's path.
    pub fn vendor(&self, machine: usize, disk: usize) -> anyhow::Result<Vendor> {
        let path = self.path(machine, disk);
        let vendors: Vec<Value> = self.running_admin()?.get("/v1/vendors")?;
        let at_path = vendors.iter().filter(|it| it["path"].as_str() == path.to_str());
        let newest = at_path.max_by_key(|it| it["vendor"].as_u64());
        Ok(Vendor::deserialize(
            newest.with_context(|| format!("{path:?} has no vendor"))?,
        )?)
    }

    /// Returns the total size of the disks' file systems.
    pub fn raw_bytes(&self) -> anyhow::Result<u64> {
        self.disks.iter().flatten().map(Disk::size_bytes).sum()
    }

    /// Returns the mount point. No path is a prefix of another, so tests can search texts for them.
    #[must_use]
    pub fn path(&self, machine: usize, disk: usize) -> PathBuf {
        self.nodes.directory().join(format!("m{machine}d{disk:02}"))
    }

    /// Returns `MACHINE:PATH`.
    #[must_use]
    pub fn name(&self, machine: usize, disk: usize) -> String {
        format!(
            "{}:{}",
            self.nodes.machines[machine].daemon.name(),
            self.path(machine, disk).display()
        )
    }

    pub fn machine(&mut self, machine: usize) -> &mut Machine {
        &mut self.nodes.machines[machine]
    }

    pub fn disk(&mut self, machine: usize, disk: usize) -> &mut Disk {
        &mut self.disks[machine][disk]
    }

    /// Returns the disk of `--data`, which is a [`Medium::Directory`] until it is replaced.
    pub fn data(&mut self, machine: usize) -> &mut Disk {
        &mut self.data[machine]
    }

    #[must_use]
    pub fn s3(&self, machine: usize) -> S3 {
        self.nodes.s3(machine)
    }

    #[must_use]
    pub fn admin(&self, machine: usize) -> Admin {
        self.nodes.admin(machine)
    }

    fn running_admin(&self) -> anyhow::Result<Admin> {
        let running = self.nodes.machines.iter().position(|it| it.daemon.is_started());
        Ok(self.admin(running.context("no machine is running")?))
    }
}

impl Drop for DiskStore {
    /// Keeps the nodes from filling their logs with errors while the disks are unmounted.
    fn drop(&mut self) {
        for machine in self.nodes.machines.iter().filter(|it| it.daemon.is_started()) {
            if let Err(error) = machine.daemon.pause() {
                eprintln!("{error:#}");
            }
        }
    }
}

/// A process that unmounts everything below a directory when its standard input is closed, which also happens if the test is
/// killed. It has its own process group, because Ctrl-C and the test runner signal the test's whole group.
struct Unmounter(Child);

impl Unmounter {
    const SCRIPT: &str = r#"read -r _
        findmnt --list --noheadings --output TARGET | while read -r target; do
            case $target in "$0"/*) umount --lazy --no-canonicalize "$target" ;; esac
        done"#;

    fn start(directory: &Path) -> anyhow::Result<Self> {
        let mut command = Command::new("sh");
        command.args(["-c", Self::SCRIPT]).arg(directory.canonicalize()?);
        Ok(Self(command.stdin(Stdio::piped()).process_group(0).spawn()?))
    }
}

impl Drop for Unmounter {
    fn drop(&mut self) {
        // This closes its standard input first.
        if let Err(error) = self.0.wait() {
            eprintln!("cannot wait for the unmounter: {error}");
        }
    }
}
