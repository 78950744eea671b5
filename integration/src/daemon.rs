//! Runs a service as a child process with its own log file, and waits for, signals, kills and restarts it.
//! [`crate::standalone`] and [`crate::cluster`] decide which service runs and with which settings.

use std::fs::File;
use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Output, Stdio};
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use parking_lot::Mutex;
use rustix::process::Signal;

use crate::http1::{http_get, http_status};
use crate::metrics;
use crate::seed::number_from_env;

/// How often to poll while waiting for a state.
const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Number of log lines shown when a test fails.
const LOG_LINES: usize = 80;

/// The log tails of dropped daemons. Used only outside the test harness, where output is not captured.
static SAVED_LOG_TAILS: OnceLock<Mutex<Vec<String>>> = OnceLock::new();

/// Runs a program outside the test harness, and prints the daemons' log tails only if it fails.
///
/// # Errors
/// Returns the error of `run`.
pub fn with_logs_on_failure<T>(run: impl FnOnce() -> anyhow::Result<T>) -> anyhow::Result<T> {
    let tails = SAVED_LOG_TAILS.get_or_init(Mutex::default);
    let result = run();
    if result.is_err() {
        for tail in tails.lock().iter() {
            eprintln!("{tail}");
        }
    }
    result
}

/// A running or stopped service process.
pub struct Daemon {
    name: String,
    log: PathBuf,
    health: SocketAddr,
    child: Option<Child>,
}

impl Daemon {
    /// Creates a daemon without starting it. `health` is the address that will serve `/health/ready` and
    /// `/metrics`.
    #[must_use]
    pub fn new(name: String, log: PathBuf, health: SocketAddr) -> Self {
        Self {
            name,
            log,
            health,
            child: None,
        }
    }

    /// Returns the name that is used in messages.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Changes the address for health checks and metrics. Call this before the next start.
    pub fn set_health(&mut self, health: SocketAddr) {
        self.health = health;
    }

    /// Starts the process without waiting for it to become ready.
    ///
    /// # Errors
    /// If it is already running or cannot be started.
    pub fn spawn(&mut self, mut command: Command) -> anyhow::Result<()> {
        ensure!(self.child.is_none(), "{} is already running", self.name);
        let log = File::options()
            .create(true)
            .append(true)
            .open(&self.log)
            .context("open the log")?;
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("duplicate the log's file descriptor")?)
            .stderr(log);
        self.child = Some(command.spawn().with_context(|| format!("start {command:?}"))?);
        Ok(())
    }

    /// Waits until `/health/ready` returns 200.
    ///
    /// # Errors
    /// If the process exits first, or on timeout.
    pub async fn wait_ready(&mut self, limit: Duration) -> anyhow::Result<()> {
        self.wait_health("/health/ready", limit).await
    }

    /// Waits until `/health/live` returns 200, which means that the service is running but may not be ready
    /// yet.
    ///
    /// # Errors
    /// If the process exits first, or on timeout.
    pub async fn wait_live(&mut self, limit: Duration) -> anyhow::Result<()> {
        self.wait_health("/health/live", limit).await
    }

    async fn wait_health(&mut self, path: &str, limit: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.exit_status()? {
                self.child = None;
                bail!(
                    "{} exited with {status} before {path} returned 200:\n{}",
                    self.name,
                    self.log_tail()
                );
            }
            // A service that accepts the connection but never responds must not hang the test.
            let response = tokio::time::timeout(limit, http_status(self.health, path)).await;
            if matches!(response, Ok(Ok(200))) {
                return Ok(());
            }
            ensure!(
                Instant::now() < deadline,
                "{}: {path} did not return 200 within {limit:?}:\n{}",
                self.name,
                self.log_tail()
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Waits for the process to exit, without signalling it.
    ///
    /// # Errors
    /// If it is still running after `limit`.
    pub async fn wait_exit(&mut self, limit: Duration) -> anyhow::Result<ExitStatus> {
        let deadline = Instant::now() + limit;
        loop {
            if let Some(status) = self.exit_status()? {
                self.child = None;
                return Ok(status);
            }
            ensure!(
                Instant::now() < deadline,
                "{} is still running after {limit:?}:\n{}",
                self.name,
                self.log_tail()
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Sends SIGKILL and waits for the process to exit. Its files keep everything that was written to the
    /// kernel. This also succeeds if the process has already exited, for example because its disk failed.
    ///
    /// # Errors
    /// If it was not started.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut child = self.child.take().with_context(|| self.not_running())?;
        child.kill().with_context(|| format!("kill {}", self.name))?;
        child.wait().with_context(|| format!("wait for {}", self.name))?;
        Ok(())
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Errors
    /// If it does not exit in time or its exit code is not 0.
    pub async fn stop(&mut self) -> anyhow::Result<()> {
        self.signal(Signal::TERM)?;
        let status = self.wait_exit(ready_deadline()).await?;
        ensure!(
            status.success(),
            "{} exited with {status}:\n{}",
            self.name,
            self.log_tail()
        );
        Ok(())
    }

    /// Sends SIGSTOP, which freezes the process but leaves its connections open.
    pub fn pause(&self) -> anyhow::Result<()> {
        self.signal(Signal::STOP)
    }

    /// As [`Daemon::pause`], but waits until every thread has finished its system call, so that no file changes afterwards.
    pub fn freeze(&self) -> anyhow::Result<()> {
        self.pause()?;
        let started = Instant::now();
        for thread in std::fs::read_dir(format!("/proc/{}/task", self.pid()?))? {
            let stat = thread?.path().join("stat");
            // The file is missing if the thread has exited.
            while std::fs::read_to_string(&stat).is_ok_and(|stat| !stat.contains(") T ")) {
                ensure!(
                    started.elapsed() < ready_deadline(),
                    "{stat:?}: the thread has not stopped"
                );
                std::thread::sleep(POLL_INTERVAL);
            }
        }
        Ok(())
    }

    /// Sends SIGCONT, which resumes the process after [`Daemon::pause`].
    pub fn resume(&self) -> anyhow::Result<()> {
        self.signal(Signal::CONT)
    }

    /// Sends a signal.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        let pid = i32::try_from(self.pid()?)
            .ok()
            .and_then(rustix::process::Pid::from_raw)
            .context("invalid process id")?;
        rustix::process::kill_process(pid, signal).with_context(|| format!("signal {}", self.name))
    }

    /// Returns the process id, which is the wrapper's if the wrapper keeps running.
    ///
    /// # Errors
    /// If the process is not running.
    pub fn pid(&self) -> anyhow::Result<u32> {
        Ok(self.child.as_ref().with_context(|| self.not_running())?.id())
    }

    /// Returns whether the process was started and has not been stopped through this handle.
    #[must_use]
    pub fn is_started(&self) -> bool {
        self.child.is_some()
    }

    /// Fetches the `/metrics` page.
    pub async fn metrics(&self) -> anyhow::Result<String> {
        let (status, body) = http_get(self.health, "/metrics").await?;
        ensure!(status == 200, "/metrics of {} returned {status}", self.name);
        Ok(body)
    }

    /// Checks that no S3 request to this gateway has got a retryable server error. Many clients cannot be kept from retrying.
    pub async fn check_no_server_errors(&self) -> anyhow::Result<()> {
        let page = self.metrics().await?;
        let count = |status: u16| {
            metrics::sum(
                &page,
                "ullage_gateway_requests_total",
                &format!("status=\"{status}\""),
            )
        };
        ensure!(count(200).is_some(), "the store has counted no requests");
        for status in [500, 502, 503, 504] {
            let errors = count(status).unwrap_or_default();
            ensure!(
                errors == 0.0,
                "{errors} requests got status {status}:\n{}",
                self.log_tail()
            );
        }
        Ok(())
    }

    /// Returns the last lines of the log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        let text = std::fs::read(&self.log)
            .map(|bytes| String::from_utf8_lossy(&bytes).into_owned())
            .unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_LINES)..].join("\n")
    }

    /// Returns the whole log since the first start.
    pub fn log(&self) -> anyhow::Result<String> {
        std::fs::read_to_string(&self.log).with_context(|| format!("read the log of {}", self.name))
    }

    /// Returns whether the process has exited on its own.
    ///
    /// # Errors
    /// If it was not started.
    pub fn has_exited(&mut self) -> anyhow::Result<bool> {
        Ok(self.exit_status()?.is_some())
    }

    fn exit_status(&mut self) -> anyhow::Result<Option<ExitStatus>> {
        let context = format!("wait for {}", self.name);
        let not_running = self.not_running();
        self.child
            .as_mut()
            .context(not_running)?
            .try_wait()
            .context(context)
    }

    fn not_running(&self) -> String {
        format!("{} is not running", self.name)
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // Ignore errors, because nothing can be done about a child that cannot be killed.
            let _ = child.kill();
            let _ = child.wait();
        }
        let tail = format!("--- the last lines of {}'s log:\n{}", self.name, self.log_tail());
        match SAVED_LOG_TAILS.get() {
            Some(tails) if !std::thread::panicking() => tails.lock().push(tail),
            // The test harness captures this output and shows it only if the test fails.
            _ => eprintln!("{tail}"),
        }
    }
}

/// Makes a new store erase deleted data within seconds instead of after two weeks. Use it only if the erasure is under test.
pub const NO_DELETION_DELAY: &str = "--initial-deletion-delay-ms=0";

/// Returns a command that runs `program`. If `wrapper` (a program and its arguments) is not empty, the
/// command runs `program` under it.
#[must_use]
pub fn wrapped_command(wrapper: &[String], program: &Path) -> Command {
    match wrapper.split_first() {
        None => Command::new(program),
        Some((wrapper, arguments)) => {
            let mut command = Command::new(wrapper);
            command.args(arguments).arg(program);
            command
        }
    }
}

/// Returns a command that runs the `ullage` binary, optionally under a wrapper, without inheriting `ULLAGE_*`
/// and `AWS_*` variables.
///
/// # Errors
/// If the binary is not found.
pub fn ullage(wrapper: &[String]) -> anyhow::Result<Command> {
    Ok(isolated_command(wrapper, &binary()?))
}

/// Returns a command that runs `program`, optionally under a wrapper, without inheriting `ULLAGE_*` and
/// `AWS_*` variables.
#[must_use]
pub fn isolated_command(wrapper: &[String], program: &Path) -> Command {
    let mut command = wrapped_command(wrapper, program);
    // The binary must work without the larger stacks that Cargo configures for unoptimised tests.
    command.env_remove("RUST_MIN_STACK");
    for (name, _) in
        std::env::vars().filter(|(name, _)| name.starts_with("ULLAGE_") || name.starts_with("AWS_"))
    {
        command.env_remove(name);
    }
    command
}

/// Returns the path of the `ullage` binary: `ULLAGE_BIN`, or the one that Cargo has built for this test. Other
/// programs, such as the benchmark, use the one in their own directory.
///
/// # Errors
/// If there is none. The error explains how to build it.
pub fn binary() -> anyhow::Result<PathBuf> {
    if let Some(path) = std::env::var_os("ULLAGE_BIN") {
        let path = PathBuf::from(path);
        ensure!(path.is_file(), "ULLAGE_BIN={} is not a file", path.display());
        return Ok(path);
    }
    if let Some(path) = std::env::var_os("CARGO_BIN_EXE_ullage") {
        return Ok(path.into());
    }
    let this = std::env::current_exe().context("find this executable")?;
    let path = this.with_file_name("ullage");
    ensure!(
        path.is_file(),
        "{} does not exist: run `make build` first, or set ULLAGE_BIN",
        path.display()
    );
    Ok(path)
}

/// Runs a command to completion, and kills it if it takes longer than `limit`.
///
/// # Errors
/// If it cannot be started or does not exit in time.
pub fn output_within(command: &mut Command, limit: Duration) -> anyhow::Result<Output> {
    let mut child = command
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let child = child
        .as_mut()
        .map_err(|error| anyhow::anyhow!("start {command:?}: {error}"))?;
    let (mut stdout, mut stderr) = (child.stdout.take(), child.stderr.take());
    let drain = |pipe: Option<&mut dyn Read>| {
        let mut bytes = Vec::new();
        pipe.map_or(Ok(0), |pipe| pipe.read_to_end(&mut bytes))
            .map(|_| bytes)
    };
    let deadline = Instant::now() + limit;
    std::thread::scope(|scope| {
        // Drain both pipes while the command runs, so that it never blocks on a full pipe.
        let out = scope.spawn(move || drain(stdout.as_mut().map(|pipe| pipe as &mut dyn Read)));
        let err = scope.spawn(move || drain(stderr.as_mut().map(|pipe| pipe as &mut dyn Read)));
        let status = loop {
            match child.try_wait().context("wait for a command")? {
                Some(status) => break Some(status),
                None if Instant::now() >= deadline => break None,
                None => std::thread::sleep(POLL_INTERVAL),
            }
        };
        if status.is_none() {
            child.kill().context("kill a command")?;
            child.wait().context("wait for a command")?;
        }
        let joined = |thread: std::thread::ScopedJoinHandle<'_, std::io::Result<Vec<u8>>>| {
            thread
                .join()
                .map_err(|_| anyhow::anyhow!("a reader panicked"))?
                .context("read a command's output")
        };
        let (stdout, stderr) = (joined(out)?, joined(err)?);
        let status = status.with_context(|| {
            format!(
                "{command:?} was still running after {limit:?}:\n{}",
                String::from_utf8_lossy(&stderr)
            )
        })?;
        Ok(Output {
            status,
            stdout,
            stderr,
        })
    })
}

/// Returns the timeout for starting or stopping a service: `ULLAGE_TEST_READY_SECONDS`, or one minute by
/// default.
#[must_use]
pub fn ready_deadline() -> Duration {
    Duration::from_secs(number_from_env("ULLAGE_TEST_READY_SECONDS", 60))
}
