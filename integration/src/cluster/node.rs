//! One service of a cluster: its network location, its settings file, and how its process is started.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::network::Host;
use crate::daemon::{Daemon, isolated_command, ready_deadline};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Service {
    /// `ullage metad`.
    Metad,
    /// `ullage vendor-agent`.
    Agent,
    /// `ullage gateway`.
    Gateway,
}

impl Service {
    #[must_use]
    pub fn subcommand(self) -> &'static str {
        match self {
            Self::Metad => "metad",
            Self::Agent => "vendor-agent",
            Self::Gateway => "gateway",
        }
    }
}

/// A running or stopped service of a cluster.
pub struct Node {
    pub service: Service,
    /// Also used in the node's settings and log.
    pub name: String,
    pub host: Host,
    pub daemon: Daemon,
    /// The `ullage` binary for the next start.
    pub binary: PathBuf,
    /// Environment variables for the next start.
    pub environment: Vec<(String, String)>,
    /// A program such as strace, with its arguments, that wraps the binary at the next start.
    pub wrapper: Vec<String>,
    /// Additional arguments for the next start.
    pub arguments: Vec<String>,
    /// Contains the node's settings, data, devices and join token.
    pub directory: PathBuf,
    /// The address at which other services or S3 clients reach the node.
    pub address: SocketAddr,
}

impl Node {
    #[must_use]
    pub fn settings(&self) -> PathBuf {
        settings_path(&self.directory)
    }

    /// Replaces `old` with `new` in the node's settings file.
    ///
    /// # Errors
    /// If the file does not contain `old`, or cannot be read or written.
    pub fn edit_settings(&self, old: &str, new: &str) -> anyhow::Result<()> {
        let text = std::fs::read_to_string(self.settings())?;
        anyhow::ensure!(text.contains(old), "{old} not found in the settings: {text}");
        Ok(std::fs::write(self.settings(), text.replace(old, new))?)
    }

    #[must_use]
    pub fn data(&self) -> PathBuf {
        self.directory.join("data")
    }

    /// Starts the process without waiting for it to become ready.
    ///
    /// # Errors
    /// If it is already running or cannot be started.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        let wrapper: Vec<String> = self
            .host
            .wrapper()
            .into_iter()
            .chain(self.wrapper.clone())
            .collect();
        let mut command = isolated_command(&wrapper, &self.binary);
        command
            .arg(self.service.subcommand())
            .arg("--config")
            .arg(self.settings())
            .args(&self.arguments)
            .envs(self.environment.iter().map(|(name, value)| (name, value)));
        self.daemon.spawn(command)
    }

    /// Restarts the process after a kill or a stop, and waits until it is ready.
    ///
    /// # Errors
    /// If it exits or does not become ready in time. The error includes its log.
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.spawn()?;
        self.wait_ready(ready_deadline()).await
    }

    /// Waits until the service is ready.
    ///
    /// # Errors
    /// If the process exits first, or on timeout.
    pub async fn wait_ready(&mut self, limit: Duration) -> anyhow::Result<()> {
        self.daemon.wait_ready(limit).await
    }

    /// Sends SIGKILL. See [`Daemon::kill`].
    pub fn kill(&mut self) -> anyhow::Result<()> {
        self.daemon.kill()
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If it does not exit in time or its exit code is not 0.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.daemon.stop().await
    }

    /// Sends SIGSTOP.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.daemon.pause()
    }

    /// Sends SIGCONT.
    pub fn resume(&self) -> anyhow::Result<()> {
        self.daemon.resume()
    }
}

/// Returns the path of the settings file in a service's directory.
pub(super) fn settings_path(directory: &Path) -> PathBuf {
    directory.join("ullage.toml")
}
