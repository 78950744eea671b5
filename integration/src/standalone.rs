//! Runs `ullage standalone` as a child process: the real binary, on free ports and with its own directory.
//! Tests can start, wait for, kill and restart it.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use tempfile::TempDir;

use crate::credentials::Credentials;
use crate::daemon::{Daemon, NO_DELETION_DELAY, binary, isolated_command, ready_deadline};
use crate::s3::S3;

/// Maximum number of start attempts, because another process can take a free port before the server binds it.
const START_ATTEMPTS: usize = 5;

/// The options for starting a standalone server. The defaults match those of the command line.
#[derive(Clone, Debug)]
pub struct Options {
    /// The `ullage` binary. Defaults to the one under test.
    pub binary: Option<PathBuf>,
    /// Number of vendors.
    pub vendors: u32,
    /// Number of devices per vendor.
    pub devices_per_vendor: u32,
    /// Number of copies of each chunk.
    pub copies: u32,
    /// Capacity of each device, in bytes. If `None`, the command line's default applies.
    pub device_capacity: Option<u64>,
    /// The data directory. Defaults to a temporary one.
    pub data: Option<PathBuf>,
    /// Additional environment variables.
    pub environment: Vec<(String, String)>,
    /// Additional arguments.
    pub arguments: Vec<String>,
    /// A program such as strace, with its arguments, that wraps the binary.
    pub wrapper: Vec<String>,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            binary: None,
            vendors: 3,
            devices_per_vendor: 2,
            copies: 2,
            device_capacity: None,
            data: None,
            environment: Vec::new(),
            arguments: Vec::new(),
            wrapper: Vec::new(),
        }
    }
}

impl Options {
    /// One vendor, one device and one copy: the configuration for comparisons with other servers on a single
    /// disk.
    #[must_use]
    pub fn single() -> Self {
        Self {
            vendors: 1,
            devices_per_vendor: 1,
            copies: 1,
            ..Self::default()
        }
    }

    /// Adds [`NO_DELETION_DELAY`].
    #[must_use]
    pub fn without_deletion_delay(mut self) -> Self {
        self.arguments.push(NO_DELETION_DELAY.to_owned());
        self
    }

    /// Uses this data directory, which is not deleted when the test ends.
    #[must_use]
    pub fn at(self, data: &Path) -> Self {
        Self {
            data: Some(data.to_owned()),
            ..self
        }
    }
}

/// A running or stopped standalone server.
pub struct Standalone {
    options: Options,
    data: PathBuf,
    s3_address: SocketAddr,
    admin_address: SocketAddr,
    // Declared first, so that the process is killed before the directory below is deleted.
    daemon: Daemon,
    // Dropping this deletes the directory.
    _temporary: TempDir,
}

impl Standalone {
    /// Starts the server and waits until it is ready.
    ///
    /// # Errors
    /// If it exits or does not become ready in time. The error includes its log.
    pub async fn start(options: Options) -> anyhow::Result<Self> {
        let temporary = tempfile::Builder::new()
            .prefix("ullage-test-")
            .tempdir()
            .context("create a temporary directory")?;
        let data = options
            .data
            .clone()
            .unwrap_or_else(|| temporary.path().join("data"));
        let (s3_address, admin_address) = free_addresses()?;
        let log = temporary.path().join("standalone.log");
        let daemon = Daemon::new("standalone".to_owned(), log, admin_address);
        let mut started = Self {
            options,
            data,
            s3_address,
            admin_address,
            daemon,
            _temporary: temporary,
        };
        for attempt in 1.. {
            match started.restart().await {
                Ok(()) => break,
                Err(error) if attempt < START_ATTEMPTS && format!("{error:#}").contains("in use") => {
                    (started.s3_address, started.admin_address) = free_addresses()?;
                    started.daemon.set_health(started.admin_address);
                }
                Err(error) => return Err(error),
            }
        }
        Ok(started)
    }

    /// Starts the server with the default options.
    ///
    /// # Errors
    /// As for [`Standalone::start`].
    pub async fn start_default() -> anyhow::Result<Self> {
        Self::start(Options::default()).await
    }

    /// Restarts the server after a kill or a stop, with the same options, ports and directory.
    ///
    /// # Errors
    /// As for [`Standalone::start`].
    pub async fn restart(&mut self) -> anyhow::Result<()> {
        self.spawn()?;
        self.wait_ready(ready_deadline()).await
    }

    /// Replaces the additional environment variables for the next start.
    pub fn set_environment(&mut self, environment: Vec<(String, String)>) {
        self.options.environment = environment;
    }

    /// Starts the process without waiting for it to become ready.
    ///
    /// # Errors
    /// If it is already running or cannot be started.
    pub fn spawn(&mut self) -> anyhow::Result<()> {
        let command = command(&self.options, &self.data, self.s3_address, self.admin_address)?;
        self.daemon.spawn(command)
    }

    /// Waits until `/health/ready` returns 200.
    ///
    /// # Errors
    /// If the process exits first, or on timeout.
    pub async fn wait_ready(&mut self, limit: Duration) -> anyhow::Result<()> {
        self.daemon.wait_ready(limit).await
    }

    /// Waits for the process to exit, without signalling it.
    ///
    /// # Errors
    /// If it is still running after `limit`.
    pub async fn wait_exit(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        self.daemon.wait_exit(limit).await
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

    /// Returns the process id, which is the wrapper's if the wrapper keeps running.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn pid(&self) -> anyhow::Result<u32> {
        self.daemon.pid()
    }

    /// Returns an S3 client with the root credentials and its own connections.
    ///
    /// # Errors
    /// If the credentials file cannot be read.
    pub fn s3(&self) -> anyhow::Result<S3> {
        Ok(S3::new(self.s3_address, self.credentials()?))
    }

    /// Reads the root credentials from the server's data directory.
    ///
    /// # Errors
    /// If the file is missing or has no default profile.
    pub fn credentials(&self) -> anyhow::Result<Credentials> {
        read_credentials(&self.data.join("credentials"))
    }

    /// Returns the data directory.
    #[must_use]
    pub fn data(&self) -> &Path {
        &self.data
    }

    #[must_use]
    pub fn s3_address(&self) -> SocketAddr {
        self.s3_address
    }

    #[must_use]
    pub fn admin_address(&self) -> SocketAddr {
        self.admin_address
    }

    /// Fetches the `/metrics` page.
    pub async fn metrics(&self) -> anyhow::Result<String> {
        self.daemon.metrics().await
    }

    /// See [`Daemon::check_no_server_errors`].
    pub async fn check_no_server_errors(&self) -> anyhow::Result<()> {
        self.daemon.check_no_server_errors().await
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        self.daemon.log_tail()
    }

    /// Returns the whole log since the first start.
    pub fn log(&self) -> anyhow::Result<String> {
        self.daemon.log()
    }
}

/// Builds the command that starts a standalone server.
///
/// # Errors
/// If the binary is not found.
pub fn command(
    options: &Options,
    data: &Path,
    s3_address: SocketAddr,
    admin_address: SocketAddr,
) -> anyhow::Result<Command> {
    let binary = options.binary.clone().map_or_else(binary, Ok)?;
    let mut command = isolated_command(&options.wrapper, &binary);
    command.arg("standalone").arg("--data").arg(data);
    command.args(["--vendors", &options.vendors.to_string()]);
    command.args(["--devices-per-vendor", &options.devices_per_vendor.to_string()]);
    // A store refuses to start with another number than its own, which a test may have changed.
    if options.copies != Options::default().copies
        && (options.vendors == 1 || !data.join("store.toml").exists())
    {
        command.args(["--copies", &options.copies.to_string()]);
    }
    if let Some(bytes) = options.device_capacity {
        command.args(["--device-capacity", &bytes.to_string()]);
    }
    command.args([
        "--listen",
        &s3_address.to_string(),
        "--admin-listen",
        &admin_address.to_string(),
    ]);
    command.args(&options.arguments);
    command.envs(options.environment.iter().map(|(name, value)| (name, value)));
    Ok(command)
}

/// Returns two loopback addresses with free ports. The ports stay free while the server is not listening,
/// because outgoing connections use 127.0.0.1 as their source address and never this IP address.
///
/// # Errors
/// If no port is free.
pub fn free_addresses() -> anyhow::Result<(SocketAddr, SocketAddr)> {
    let ip = Ipv4Addr::new(127, 16, rand::random(), rand::random_range(1..=254));
    // Bind both at the same time, so that they get different ports.
    let first = TcpListener::bind((ip, 0)).context("find a free port")?;
    let second = TcpListener::bind((ip, 0)).context("find a free port")?;
    Ok((first.local_addr()?, second.local_addr()?))
}

/// Reads the default profile from a file in the AWS credentials format.
///
/// # Errors
/// If the file cannot be read or a key is missing.
pub fn read_credentials(path: &Path) -> anyhow::Result<Credentials> {
    let text = std::fs::read_to_string(path).with_context(|| format!("read {}", path.display()))?;
    let mut in_default = false;
    let mut credentials = Credentials {
        access_key: String::new(),
        secret_key: String::new(),
    };
    for line in text.lines().map(str::trim) {
        match line
            .split_once('=')
            .map(|(name, value)| (name.trim(), value.trim()))
        {
            None if line.starts_with('[') => in_default = line == "[default]",
            Some(("aws_access_key_id", value)) if in_default => credentials.access_key = value.to_owned(),
            Some(("aws_secret_access_key", value)) if in_default => credentials.secret_key = value.to_owned(),
            _ => {}
        }
    }
    let complete = !credentials.access_key.is_empty() && !credentials.secret_key.is_empty();
    ensure!(complete, "{} has no complete [default] profile", path.display());
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_only_default_profile() {
        let directory = tempfile::tempdir().expect("directory");
        let path = directory.path().join("credentials");
        let other = "[other]\naws_access_key_id = X\naws_secret_access_key = Y\n";
        std::fs::write(&path, other).expect("write");
        assert!(read_credentials(&path).is_err());
        let text =
            format!("# comment\n[default]\naws_access_key_id=A\naws_secret_access_key = b=c/d+\n{other}");
        std::fs::write(&path, text).expect("write");
        let credentials = read_credentials(&path).expect("credentials");
        assert_eq!(
            (credentials.access_key.as_str(), credentials.secret_key.as_str()),
            ("A", "b=c/d+")
        );
    }
}
