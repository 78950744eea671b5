//! A model of a spinning disk: ext4 on a loop device, on a FUSE file that delays and counts requests.
//!
//! Each disk is served by its own process, which unmounts it when its standard input is closed. The disk is therefore removed even if
//! the benchmark is killed.

mod fuse;
mod head;
pub mod server;

pub use head::Counts;

use anyhow::{Context as _, ensure};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};
use ullage_model::units::parse_bytes;

const MODEL_DIRECTORY: &str = "model";
const MOUNT_DIRECTORY: &str = "mount";

#[derive(clap::Args)]
pub struct Settings {
    /// The kernel's read-ahead for the disk.
    #[arg(long, default_value = "128KiB", value_parser = parse_bytes)]
    read_ahead: u64,
    /// Seconds that the disk needs to spin up [default: it never spins down].
    #[arg(long)]
    spin_up_s: Option<u64>,
    /// Seconds without a request after which the disk spins down, if --spin-up-s is given.
    #[arg(long, default_value_t = 60)]
    spin_down_after_s: u64,
    /// File to which a line is appended for each disk request [default: none].
    #[arg(long)]
    trace: Option<PathBuf>,
}

impl Settings {
    fn standby(&self) -> Option<head::Standby> {
        self.spin_up_s.map(|seconds| head::Standby {
            after: Duration::from_secs(self.spin_down_after_s),
            spin_up: Duration::from_secs(seconds),
        })
    }

    pub fn open_trace(&self) -> anyhow::Result<Option<File>> {
        let open = |path| File::options().create(true).append(true).open(path);
        self.trace
            .as_ref()
            .map(open)
            .transpose()
            .context("cannot open the --trace file")
    }
}

/// A mounted disk. Drop the processes that use it first.
pub struct ModelledDisk {
    server: Child,
    directory: TempDir,
}

impl ModelledDisk {
    pub fn mount(capacity_bytes: u64, settings: &Settings) -> anyhow::Result<Self> {
        let directory = tempfile::Builder::new().prefix("disk-").tempdir()?;
        let mut command = Command::new("/proc/self/exe");
        command
            .arg0("bench")
            .args(["spinning-disk", "--until-eof", "--directory"])
            .arg(directory.path());
        command.arg(format!("--capacity={capacity_bytes}"));
        command.arg(format!("--read-ahead={}", settings.read_ahead));
        if let Some(seconds) = settings.spin_up_s {
            command.arg(format!("--spin-up-s={seconds}"));
            command.arg(format!("--spin-down-after-s={}", settings.spin_down_after_s));
        }
        if let Some(trace) = &settings.trace {
            command.arg("--trace").arg(trace);
        }
        // In its own process group, the disk does not receive Ctrl-C, and so outlives the stores on it.
        command
            .process_group(0)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped());
        let server = command.spawn().context("cannot start the modelled disk")?;
        let mut disk = Self { server, directory };
        let output = disk
            .server
            .stdout
            .take()
            .context("the modelled disk has no output")?;
        let is_mounted = BufReader::new(output).read_line(&mut String::new())? > 0;
        ensure!(
            is_mounted,
            "cannot mount the modelled disk; its error is printed above"
        );
        Ok(disk)
    }

    pub fn path(&self) -> PathBuf {
        self.directory.path().join(MOUNT_DIRECTORY)
    }

    pub fn counts(&self) -> anyhow::Result<Counts> {
        let text = std::fs::read(self.directory.path().join(MODEL_DIRECTORY).join("counts"));
        Ok(serde_json::from_slice(
            &text.context("cannot read the modelled disk's counts")?,
        )?)
    }

    pub fn sync(&self) -> anyhow::Result<()> {
        rustix::fs::syncfs(File::open(self.path())?).context("cannot sync the modelled disk")
    }

    /// Drops the contents of this disk's files from the page cache. Inodes and directories stay cached.
    pub fn evict(&self) -> anyhow::Result<()> {
        self.sync()?;
        crate::peers::evict(&self.path())
    }
}

impl Drop for ModelledDisk {
    fn drop(&mut self) {
        // Waiting closes the server's standard input first.
        if let Err(error) = self.server.wait() {
            eprintln!("cannot wait for the modelled disk to be unmounted: {error}");
        }
    }
}

/// Returns a future that completes on SIGINT, SIGTERM or SIGHUP. From this call on, they no longer end the process.
pub fn stop_signal() -> anyhow::Result<impl Future<Output = ()>> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut hangup = signal(SignalKind::hangup())?;
    Ok(async move {
        tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            _ = hangup.recv() => {}
        }
    })
}

/// Runs a command that must succeed, and returns its trimmed output.
pub fn output_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command
        .output()
        .with_context(|| format!("cannot run {command:?}"))?;
    ensure!(
        output.status.success(),
        "{command:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
